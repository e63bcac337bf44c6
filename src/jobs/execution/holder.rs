//! The *holder*: a background process that keeps a job's GPUs, CPUs and memory reserved. It starts just before the job,
//! and renews the reservation every second until the job's last process has ended.
//!
//! The holder also ends the job at its time limit, or on `USR1` or `TERM`, and watches its use of the GPUs. It lets the
//! reservation of idle GPUs *lapse* (releases them early). If the holder is killed, its [`Standby`] takes over.

use std::env;
use std::ffi::{OsStr, OsString};
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::ops::ControlFlow;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::CommandExt;
use std::process::{self, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use nix::fcntl::OFlag;
use nix::sys::signal::Signal;
use procfs::process::{Process, Stat};
use serde::{Deserialize, Serialize};
use signal_hook::consts::{SIGTERM, SIGUSR1};

use super::ending::{self, IDLE_TIMEOUT_SIGNAL, TIME_LIMIT_SIGNAL};
use super::gpu_locks::{JobGpuLocks, LockOutcome};
use super::gpu_watch::{GpuAllowance, GpuWatch};
use super::hold::{DaemonAddress, HoldReply};
use super::job_pipe;
use super::processes::JobProcesses;
use super::standby::Standby;
use super::usage::published::GpuFindings;
use super::wrong_gpu::WrongGpuCheck;
use crate::cli::render::units::format_duration;
use crate::client::Client;
use crate::config::Environment;
use crate::config::client::read_settings_files;
use crate::jobs::control::administrator;
use crate::jobs::log;
use crate::jobs::report::Intervention;
use crate::jobs::ticket::ReservationTicket;
use crate::model::Timestamp;
use crate::model::gpu_id::GpuId;
use crate::model::reservation::{GpuProcess, HoldReservationAnswer};
use crate::os::process::background::{self, RESERVATION_VAR};
use crate::os::process::identity::ProcessIdentity;
use crate::os::{clock, threads};

/// Short enough that a restarted daemon learns of the job before it grants any resources again.
pub(super) const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);

/// Carries the holder's instructions. Other users can read a command line, and must not learn the job's name.
const CONFIG_VAR: &str = "PEERMON_HOLDER";

/// The default of `[ssh] gpu_idle_timeout`.
const DEFAULT_IDLE_TIMEOUT: Duration = Duration::from_mins(30);

/// Why a shell's program was killed, if the shell's reservation has lapsed.
const LAPSED_SHELL_REASON: &str = "this shell's GPU reservation has lapsed, and another user has reserved the GPU; \
    to get one again, leave the shell and start a new one with --gpu";

/// The GPUs of a login can lapse while its shell is open. Those of a command can lapse only after it has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum JobKind {
    Command,
    Login,
}

/// What the job's first process, its *leader*, is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum LeaderKind {
    /// It runs the command for `peermon run`.
    Supervisor,
    /// The user's shell, for `smarterSSH --gpu`.
    Shell,
}

/// Whether the daemon has answered a hold request. Only a job that reserves nothing starts before that.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum DaemonContact {
    Unanswered,
    Answered(DaemonAddress),
}

impl DaemonContact {
    fn connect(&self) -> Option<Client> {
        match self {
            Self::Unanswered => None,
            Self::Answered(address) => address.connect().ok(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Generation {
    /// This holder starts before the job.
    First,
    /// An earlier holder was killed, and the job is already running.
    Replacement,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct JobTerminationConfig {
    pub kind: JobKind,
    pub leader_kind: LeaderKind,
    pub has_terminal: bool,
    /// Time from `TERM` to `KILL`.
    pub grace: Duration,
}

/// The holder's instructions.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ReservationHolderConfig {
    ticket: ReservationTicket,
    control: JobTerminationConfig,
    /// The job's first process.
    leader: ProcessIdentity,
    /// The request number in the job's environment, which identifies its processes. Unlike the ticket's number, it
    /// stays the same when the GPUs lapse.
    marker: u64,
    daemon: DaemonContact,
    /// The GPUs that the job was given. They stay the same when their reservation lapses.
    gpu_ids: Vec<GpuId>,
    gpu_allowance: GpuAllowance,
    idle_timeout: Duration,
    /// When the job's first holder started, on the boot clock.
    started_micros: i64,
    generation: Generation,
    /// The log of a detached job.
    log: Option<OsString>,
}

impl ReservationHolderConfig {
    pub fn from_environment() -> io::Result<Self> {
        Ok(serde_json::from_str(
            &env::var(CONFIG_VAR).map_err(|error| io::Error::other(format!("{CONFIG_VAR}: {error}")))?,
        )?)
    }

    pub fn into_replacement(self) -> Self {
        Self { generation: Generation::Replacement, ..self }
    }

    pub fn job_processes(&self) -> JobProcesses {
        JobProcesses::new(self.leader, self.control.leader_kind, self.marker)
    }

    fn age_seconds(&self) -> u64 {
        clock::now().since(Timestamp::from_micros(self.started_micros)).as_secs()
    }

    /// Adds a line to the log of a detached job. It must name the job, because another may be using the log by now.
    fn append_to_log(&self, message: &str) {
        let Some(log) = &self.log else { return };
        let line = format!("peermon: {message}\n");
        // The user may have removed the log since the job ended.
        let _ = OpenOptions::new().append(true).open(log).and_then(|mut log| log.write_all(line.as_bytes()));
    }

    pub fn build_hold_subcommand(&self, name: &str) -> io::Result<Command> {
        let mut command = Command::new("/proc/self/exe");
        command.arg0("peermon").args(["hold", name, &self.ticket.job_id().to_string()]).current_dir("/");
        command.env(CONFIG_VAR, serde_json::to_string(self)?);
        background::set_background_process_env(&mut command);
        Ok(command)
    }
}

/// The leader of the job whose holder or standby is the process `pid`.
pub(super) fn read_leader(pid: i32) -> Option<ProcessIdentity> {
    #[derive(Deserialize)]
    struct Instructions {
        leader: ProcessIdentity,
    }

    let variables = Process::new(pid).and_then(|process| process.environ()).ok()?;
    let instructions: Instructions = serde_json::from_str(variables.get(OsStr::new(CONFIG_VAR))?.to_str()?).ok()?;
    Some(instructions.leader)
}

/// Starts a holder for this process and its descendants, and marks `command` as part of the job.
pub(super) fn start_reservation_holder(
    ticket: ReservationTicket,
    control: JobTerminationConfig,
    daemon: DaemonContact,
    (gpu_ids, gpu_allowance): (Vec<GpuId>, GpuAllowance),
    command: &mut Command,
    warn: impl Fn(&str),
) -> io::Result<LockOutcome> {
    command.env(RESERVATION_VAR, ticket.request.to_string());

    let idle_timeout = if ticket.has_gpus() { read_idle_timeout(&warn) } else { None };
    let config = ReservationHolderConfig {
        marker: ticket.request,
        ticket,
        control,
        leader: ProcessIdentity::from_pid(process::id()).ok_or_else(|| io::Error::other("/proc is not readable"))?,
        daemon,
        gpu_ids,
        gpu_allowance,
        idle_timeout: idle_timeout.unwrap_or(DEFAULT_IDLE_TIMEOUT),
        started_micros: clock::now().as_micros(),
        generation: Generation::First,
        log: log::path().map(OsString::from),
    };

    // `peermon hold watch` runs `renew_until_job_ends`, which forks the holder and lets the intermediate process exit.
    // The holder reports on its output whether it has locked the GPUs. The job keeps `writer` open, so that the holder
    // sees the pipe close when the job ends.
    let (reader, writer) = io::pipe()?;
    let mut intermediate_process =
        config.build_hold_subcommand("watch")?.stdin(reader).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    let mut output = intermediate_process.stdout.take().expect("stdout is piped");
    let outcome = LockOutcome::receive(&mut output);
    intermediate_process.wait()?;
    let outcome = outcome.ok_or_else(|| io::Error::other("the reservation holder did not start"))?;

    job_pipe::keep_open(&writer)?;
    // Keep the output, so that a supervisor can wait for the release of the GPUs. After `Taken`, the holder has already
    // released them.
    if config.ticket.has_gpus() && outcome != LockOutcome::Taken {
        job_pipe::watch_gpu_holder(output);
    }
    Ok(outcome)
}

fn read_idle_timeout(warn: impl Fn(&str)) -> Option<Duration> {
    match read_settings_files(&Environment::of_process()) {
        Ok((settings, _)) => settings.ssh.gpu_idle_timeout.map(|timeout| timeout.0),
        Err(error) => {
            warn(&format!("ignoring the settings: {error}"));
            None
        }
    }
}

/// Holds the reservation. Standard input is the pipe that the job inherits.
pub(crate) fn renew_until_job_ends() -> io::Result<()> {
    let config = ReservationHolderConfig::from_environment()?;
    if config.generation == Generation::First {
        leave_job()?;
    }

    // Otherwise `ps` and `top` would show the name "exe".
    nix::sys::prctl::set_name(c"peermon-hold")?;
    let received_signal = Arc::new(AtomicUsize::new(0));
    for signal in [SIGUSR1, SIGTERM] {
        signal_hook::flag::register_usize(signal, Arc::clone(&received_signal), signal as usize)?;
    }

    let mut job = config.job_processes();
    let (outcome, gpu_locks) = JobGpuLocks::take(&config.gpu_ids, &config.ticket);
    let mut holder = ReservationHolder::new(config.clone(), gpu_locks);
    // A job of another network has locked one of the GPUs, so this one must not start. A replacement holder carries on,
    // because its job is already running.
    if outcome == LockOutcome::Taken && config.generation == Generation::First {
        holder.release();
        return outcome.send(io::stdout());
    }

    // Renew before the job starts. A job that reserves nothing need not wait for a daemon that has not answered.
    if matches!(config.daemon, DaemonContact::Answered(_)) {
        holder.renew();
    }
    outcome.send(io::stdout())?;
    holder.keep_standby_running();

    while job.is_running_after_wait(RENEWAL_INTERVAL) {
        let signal = received_signal.swap(0, Ordering::Relaxed);
        if let Some(limit) = holder.newly_reached_time_limit() {
            holder.end_at_time_limit(&job, limit);
        } else if signal == SIGTERM as usize && config.control.leader_kind == LeaderKind::Supervisor {
            // The host may be shutting down, which the supervisor must not record as a cancellation.
            holder.end_on_request(&job, Signal::SIGTERM);
        } else if signal != 0 {
            // `USR1` is a cancellation, and so is `TERM` if the job has no supervisor.
            let is_by_root = administrator::has_cancelled(config.ticket.job_id());
            holder.write_to_job_stderr(if is_by_root {
                Intervention::Administrator.message()
            } else {
                "the job was cancelled"
            });
            holder.end_on_request(&job, Signal::SIGUSR1);
        } else if holder.renew_and_check_gpus(&job).is_break() {
            break;
        }

        // A process that cannot be found cannot be ended, and would keep the reservation for ever.
        if holder.phase != HolderPhase::Renewing && !job.has_visible_process() {
            break;
        }
        holder.keep_standby_running();
    }

    if matches!(holder.config.daemon, DaemonContact::Unanswered) {
        // The daemon has never answered, and releases only a reservation that has been renewed. A leftover `--mem-free`
        // reservation would delay the next job by a minute.
        holder.renew();
    }
    holder.release();

    // This comes last, because the log's file server may hang.
    if holder.phase == HolderPhase::LeftoversTimedOut {
        let id = config.ticket.job_id();
        config.append_to_log(&format!("the time limit ended processes that job {id} had left in the background"));
    }

    // The supervisor waits for the output to close, and need not wait for the standby to end.
    background::redirect_standard_streams(None, None)
}

/// The holder must be neither a child of the job nor in its session. This forks, so no thread may exist yet.
fn leave_job() -> io::Result<()> {
    const KEEP_DIRECTORY: bool = true;
    const KEEP_STREAMS: bool = true;

    background::close_reservation_pipes();
    Ok(nix::unistd::daemon(KEEP_DIRECTORY, KEEP_STREAMS)?)
}

/// Whether the holder has ended the job, and why. The last two phases are final.
#[derive(Clone, Copy, PartialEq, Eq)]
enum HolderPhase {
    Renewing,
    /// A signal has asked for the job's end.
    Stopped,
    TimedOut,
    /// The time limit has ended processes that outlived the job's leader.
    LeftoversTimedOut,
}

/// What has become of the job's command. Its GPUs cannot lapse while it is running.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CommandState {
    Running,
    /// It has ended, and the supervisor waits for its output to close.
    OutputOpen,
    /// Its leader has ended, or the job is a login and so has no command.
    Absent,
}

struct ReservationHolder {
    config: ReservationHolderConfig,
    gpu_locks: JobGpuLocks,
    /// Has a copy of `config`, and is therefore dropped when that changes.
    standby: Option<Standby>,
    renewed_at: Timestamp,
    command_last_alive_at: Timestamp,
    phase: HolderPhase,
    wrong_gpu_check: WrongGpuCheck,
    gpu_watch: GpuWatch,
    /// From the last sample. The daemon learns of them at the next renewal.
    foreign_pids: Vec<u32>,
}

impl ReservationHolder {
    fn new(config: ReservationHolderConfig, gpu_locks: JobGpuLocks) -> Self {
        let now = clock::now();
        Self {
            wrong_gpu_check: WrongGpuCheck::new(now, &config.ticket),
            gpu_watch: GpuWatch::default(),
            foreign_pids: Vec::new(),
            config,
            gpu_locks,
            standby: None,
            renewed_at: now,
            command_last_alive_at: now,
            phase: HolderPhase::Renewing,
        }
    }

    /// A failure is retried after the next renewal.
    fn keep_standby_running(&mut self) {
        if !self.standby.as_mut().is_some_and(Standby::is_running) {
            self.standby = Standby::spawn(&self.config).ok();
        }
    }

    /// Returns the daemon's reply, if there is one.
    fn renew(&mut self) -> Option<HoldReply> {
        self.renewed_at = clock::now();
        self.gpu_locks.renew(&self.config.gpu_ids, &self.config.ticket);

        let age_seconds = u32::try_from(self.config.age_seconds()).unwrap_or(u32::MAX);
        let ReservationHolderConfig { ticket, control, leader, daemon, .. } = &mut self.config;
        // The daemon lists this pid as the one to signal for a cancellation: the supervisor while it runs, and
        // otherwise this holder. Either ends the whole job.
        let has_supervisor = control.leader_kind == LeaderKind::Supervisor && leader.is_running();
        let leader_pid = if has_supervisor { leader.pid } else { process::id() };
        let address = match daemon {
            DaemonContact::Answered(address) => address.clone(),
            DaemonContact::Unanswered => DaemonAddress::from_client(&ticket.daemon.find_and_connect().ok()?.0).ok()?,
        };
        let foreign_pids = self.foreign_pids.clone();
        let reply =
            address.hold(ticket.renewal_request(age_seconds), ticket.hosted_job(leader_pid), foreign_pids).ok()?;

        // Apply the host's time limit only from the daemon's first answer, so that a new limit spares running jobs.
        if matches!(daemon, DaemonContact::Unanswered) {
            *daemon = DaemonContact::Answered(address);
            self.standby = None;
            if let Some(notice) = reply.apply_max_job_time(ticket) {
                self.write_to_job_stderr(&notice);
            }
        }

        Some(reply)
    }

    /// Renews the reservation, and checks the job's use of the GPUs. Breaks if the holder has nothing left to do.
    ///
    /// The GPUs lapse after `idle_timeout` without GPU use and without a running command.
    fn renew_and_check_gpus(&mut self, job: &JobProcesses) -> ControlFlow<()> {
        if let GpuAllowance::Lapsed(gpus) = self.config.gpu_allowance
            && !self.config.leader.is_running()
        {
            // The shell has ended. What it has left behind may be a tmux server that serves later jobs.
            if !self.config.ticket.needs_holder() {
                return ControlFlow::Break(());
            }
            self.config.gpu_allowance = GpuAllowance::Whole(gpus);
            self.standby = None;
        }

        let reply = self.renew();
        let other_users_gpus = reply.as_ref().map_or(0, |reply| reply.limits.other_users_gpus);
        let has_gpus = self.config.ticket.has_gpus();
        if !has_gpus && other_users_gpus == 0 {
            return ControlFlow::Continue(());
        }

        let gpu_processes = self.list_gpu_processes().unwrap_or_default();
        self.enforce_gpu_allowance(job, &gpu_processes, other_users_gpus);
        if !has_gpus {
            return ControlFlow::Continue(());
        }
        if let Some(warning) = self.wrong_gpu_check.run_if_due(job, &gpu_processes) {
            self.write_to_job_stderr(&warning);
        }

        let gpu_idle_time = match reply.map(|reply| reply.answer) {
            Some(HoldReservationAnswer::Held { idle_seconds, .. }) => Some(Duration::from_secs(idle_seconds.into())),
            _ => None,
        };
        let now = clock::now();
        let command = self.command_state();
        if command == CommandState::Running {
            self.command_last_alive_at = now;
        } else if gpu_idle_time.is_some_and(|gpu_idle_time| {
            gpu_idle_time.min(now.since(self.command_last_alive_at)) >= self.config.idle_timeout
        }) {
            return self.release_idle_gpus(command);
        }
        ControlFlow::Continue(())
    }

    /// Returns `None` if there are none, if the daemon is down, or if its list would be misread. A daemon in another
    /// container has other process ids, and the GPUs get other slots if one is lost or divided while the job runs.
    fn list_gpu_processes(&self) -> Option<Vec<GpuProcess>> {
        let mut daemon = self.config.daemon.connect()?;
        let processes = daemon.gpu_processes().ok().filter(|processes| !processes.is_empty())?;

        let current_ids = daemon.gpu_ids().ok()?;
        let are_slots_unchanged = self.config.gpu_ids.iter().all(|id| current_ids.contains(id));
        (are_slots_unchanged && daemon.is_on_this_machine().ok()?).then_some(processes)
    }

    /// Records the job's use of the GPUs, and kills the processes that take what is not the job's.
    fn enforce_gpu_allowance(&mut self, job: &JobProcesses, listed: &[GpuProcess], other_users_gpus: u32) {
        let allowance = self.config.gpu_allowance;
        let gpu_use = self.gpu_watch.measure(clock::now(), job, listed, allowance, other_users_gpus);
        self.foreign_pids = gpu_use.foreign_pids;
        if let Some(mib) = gpu_use.most_mib {
            self.record_findings(GpuFindings { peak_bytes: Some(u64::from(mib) << 20), offence: None });
        }

        for (offence, processes) in gpu_use.offences {
            if matches!(allowance, GpuAllowance::Lapsed(_)) {
                self.kill(&processes, LAPSED_SHELL_REASON);
            } else {
                // The supervisor must learn of the offence first, because the job may end at once.
                self.record_findings(GpuFindings { peak_bytes: None, offence: Some(offence) });
                self.kill(&processes, &offence.explain());
            }
        }
    }

    fn record_findings(&self, findings: GpuFindings) {
        let _ = findings.add_to_file(self.config.ticket.job_id(), self.config.leader.pid);
    }

    /// Gives the user the reason, and then kills the processes.
    fn kill(&self, processes: &[Stat], reason: &str) {
        let names: Vec<String> =
            processes.iter().map(|stat| format!("{} ({})", stat.pid, stat.comm.escape_debug())).collect();
        let message = format!("killing process {}: {reason}", names.join(", "));
        let processes: Vec<ProcessIdentity> = processes.iter().filter_map(ProcessIdentity::from_stat).collect();
        if self.config.leader.is_running() {
            self.write_to_job_stderr(&message);
        } else if self.config.log.is_some() {
            // The log's file server may hang.
            let config = self.config.clone();
            let message = format!("job {}: {message}", config.ticket.job_id());
            threads::run_with_timeout(RENEWAL_INTERVAL, move || config.append_to_log(&message));
        } else {
            processes.iter().for_each(|process| self.write_to_stderr_of(*process, &message));
        }

        processes.into_iter().for_each(|process| ending::signal(process, Signal::SIGKILL));
    }

    fn command_state(&self) -> CommandState {
        let ReservationHolderConfig { leader, control, .. } = &self.config;
        if !leader.is_running() || control.kind == JobKind::Login {
            CommandState::Absent
        } else if control.leader_kind == LeaderKind::Supervisor && job_pipe::has_command_ended() {
            CommandState::OutputOpen
        } else {
            CommandState::Running
        }
    }

    /// Lets the GPU reservation lapse. Breaks if the holder has nothing left to do.
    ///
    /// A supervisor that still waits for the command's output is told to finish, and the CPUs and memory are then
    /// released too.
    fn release_idle_gpus(&mut self, command: CommandState) -> ControlFlow<()> {
        self.warn_reservation_lapsed();
        // What the job keeps becomes a new reservation, with a new request number.
        let remainder = if command == CommandState::OutputOpen {
            ending::signal(self.config.leader, IDLE_TIMEOUT_SIGNAL);
            self.config.ticket.without_resources()
        } else {
            self.config.ticket.without_gpus()
        };
        let gpus = self.config.ticket.devices;
        let is_shell_open = self.config.control.kind == JobKind::Login && self.config.leader.is_running();
        if !is_shell_open && !remainder.needs_holder() {
            return ControlFlow::Break(());
        }

        self.standby = None;
        self.release();
        self.config.ticket = remainder;
        self.config.gpu_allowance = if is_shell_open { GpuAllowance::Lapsed(gpus) } else { GpuAllowance::Whole(gpus) };
        self.renew();
        ControlFlow::Continue(())
    }

    /// If this request fails, the daemon releases the reservation once the job's processes have ended.
    fn release(&mut self) {
        // The locks go first, because the daemon may grant the GPUs again at once.
        self.gpu_locks = JobGpuLocks::default();
        if let Some(mut daemon) = self.config.daemon.connect() {
            let _ = daemon.release_reservation(self.config.ticket.request);
        }
    }

    /// The time limit in seconds, if the job has reached it and has not been ended for that yet.
    fn newly_reached_time_limit(&self) -> Option<u64> {
        if matches!(self.phase, HolderPhase::TimedOut | HolderPhase::LeftoversTimedOut) {
            return None;
        }
        self.config.ticket.time_limit_seconds().map(u64::from).filter(|limit| self.config.age_seconds() >= *limit)
    }

    fn end_at_time_limit(&mut self, job: &JobProcesses, limit: u64) {
        self.write_to_job_stderr(&format!("the time limit of {} has been reached", format_duration(limit)));

        let had_leader_ended = !self.config.leader.is_running();
        let has_signalled = self.end_job(job, TIME_LIMIT_SIGNAL);
        self.phase =
            if had_leader_ended && has_signalled { HolderPhase::LeftoversTimedOut } else { HolderPhase::TimedOut };
    }

    fn end_on_request(&mut self, job: &JobProcesses, supervisor_signal: Signal) {
        self.end_job(job, supervisor_signal);
        if self.phase == HolderPhase::Renewing {
            self.phase = HolderPhase::Stopped;
        }
    }

    /// Returns whether it signalled any process other than a supervisor.
    fn end_job(&mut self, job: &JobProcesses, supervisor_signal: Signal) -> bool {
        ending::end_job(job, self.config.leader, self.config.control, supervisor_signal, || {
            if clock::now().since(self.renewed_at) >= RENEWAL_INTERVAL {
                self.renew();
            }
        })
    }

    fn warn_reservation_lapsed(&self) {
        let idle = match self.config.idle_timeout.as_secs() {
            seconds @ ..120 => format!("{seconds} seconds"),
            seconds => format!("{} minutes", seconds / 60),
        };
        self.write_to_job_stderr(&format!(
            "your GPU reservation has lapsed after {idle} without use. Other jobs may now get these GPUs."
        ));
    }

    /// Writes a line to the error stream of the job's first process. After a logout there is none.
    fn write_to_job_stderr(&self, message: &str) {
        self.write_to_stderr_of(self.config.leader, message);
    }

    fn write_to_stderr_of(&self, process: ProcessIdentity, message: &str) {
        let flags = OFlag::O_NOCTTY | OFlag::O_NONBLOCK;
        let stream =
            OpenOptions::new().append(true).custom_flags(flags.bits()).open(format!("/proc/{}/fd/2", process.pid));
        if let Ok(mut stream) = stream
            && process.is_running()
        {
            // A terminal may be in raw mode and in the middle of a line.
            let (start, end) = if self.config.control.has_terminal { ("\r\n", "\r\n") } else { ("", "\n") };
            let _ = stream.write_all(format!("{start}peermon: {message}{end}").as_bytes());
        }
    }
}
