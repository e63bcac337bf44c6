//! The *supervisor* runs one job on the target host. It relays the job's streams, and ends the job if the *caller* (the
//! submitting process) asks or disappears. A detached job on one host outlives its caller, and writes to a log.
//!
//! A job can outlast its command. After a success, an ordinary job without a terminal stays open until its output
//! closes, as under ssh. A separate process, the *holder*, renews the reservation, and signals the time limit and idle
//! GPUs.
//!
//! A job is a single command, one *rank* of a command on several hosts, or a *worker* of `peermon workers`.
//!
//! Every write that can block has its own thread, so the main loop keeps its deadlines when the network is down.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::OnceLock;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crossbeam::channel::{Receiver, Sender, unbounded};
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use serde_bytes::ByteBuf;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use super::channel::{self, Event, send_to_caller, spawn_event_thread};
use super::descendants::{Descendants, ProcessScope, has_children, reap_child};
use super::detach::{DetachedJob, StartFailureReport, Termination};
use super::ending::{IDLE_TIMEOUT_SIGNAL, KILL_TIMEOUT, TIME_LIMIT_SIGNAL};
use super::mpi_stop::{MpiStop, MpiStopProgress};
use super::oom::{self, OomWatch};
use super::priority::JobPriority;
use super::setup::{self, StartedJob, Streams};
use super::usage::UsageMonitor;
use super::{containers, job_pipe, terminal};
use crate::config::Environment;
use crate::jobs::control::administrator;
use crate::jobs::frames::{
    self, CANCEL_SIGNAL, Detachment, JobEnd, JobRole, JobSpec, PROTOCOL_VERSION, STOPPED_EXIT_CODE, SUPERVISOR_BANNER,
    SupervisorMessage, WorkerStopReason,
};
use crate::jobs::log;
use crate::jobs::mpi::StopStep;
use crate::jobs::mpi::server::MpiServer;
use crate::jobs::records::JobStore;
use crate::jobs::report::{CONTAINER_WARNING, Intervention, JobReport};
use crate::jobs::sweep::RecentJob;
use crate::jobs::{paths, program_files};
use crate::model::Timestamp;
use crate::model::job::JobId;
use crate::os::process::background;
use crate::os::{clock, threads};

/// How often a job that is being stopped is checked.
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Time for the job's output to close by itself, for example while a `tee` writes its last lines.
const OUTPUT_CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The longest wait for a slow reader to take a terminal's last output. A background process may never stop writing.
const TERMINAL_DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// How often the list of processes that keep a job open is updated.
const OUTPUT_WRITERS_SCAN_INTERVAL: Duration = Duration::from_secs(10);

/// The output that the remaining processes of an ended job may still deliver to a slow reader: several times what their
/// pipes hold.
const OUTPUT_AFTER_END_BYTES_MAX: usize = 1 << 20;

/// Time for systemd to signal all processes of a unit, which it does one by one.
const UNIT_SIGNAL_DELAY: Duration = Duration::from_millis(300);

/// Limits the wait for the GPUs' release. The holder may keep them for a process that the supervisor cannot see.
const GPU_RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// The status that a shell gives a command which was killed with `KILL`.
const KILLED_EXIT_CODE: i32 = 137;

/// The first signal that this process has received.
static RECEIVED_SIGNAL: OnceLock<Signal> = OnceLock::new();

pub(crate) fn supervise() -> io::Result<()> {
    writeln!(io::stdout(), "{SUPERVISOR_BANNER}")?;
    let spec: JobSpec = frames::read(io::stdin().lock())?;
    let report_end = |end| send_to_caller(&SupervisorMessage::Ended(end));
    if spec.version < PROTOCOL_VERSION {
        return report_end(JobEnd::SetupFailed("upgrade peermon on the host that submits the job".to_owned()));
    }
    send_to_caller(&SupervisorMessage::Version(PROTOCOL_VERSION))?;

    background::preallocate_fd_table();
    threads::spawn(channel::send_heartbeats);
    let signals = catch_signals(&spec)?;
    let (sender, events) = unbounded();
    let (chunk_sender, chunks) = unbounded();
    spawn_event_thread(&sender, move |events| channel::read_control_messages(&chunk_sender, events));
    spawn_event_thread(&sender, move |events| wait_for_ending_signal(signals, events));

    let mut detached_job = match &spec.detachment {
        None => None,
        Some(Detachment::Check { log }) => {
            if let Some(warning) = program_files::find_differences(&spec) {
                channel::warn(&warning);
            }
            return report_end(paths::check(&spec, log.as_ref().map(Path::new)).err().unwrap_or(JobEnd::Exited(0)));
        }
        Some(Detachment::Job { record, store, host }) => {
            let host = host.as_ref().ok_or(io::ErrorKind::InvalidData)?;
            match DetachedJob::prepare(&spec, record, host, Path::new(store)) {
                Ok(job) => Some(job),
                Err(end) => return report_end(end),
            }
        }
    };

    let priority = JobPriority::of_job(&spec);
    priority.leave_callers_unit(&spec);
    let oom_watch = OomWatch::new();
    let StartedJob { pid, variables, streams, recent_job, mpi_server } =
        match setup::start(&spec, &priority, &sender, &events) {
            Ok(job) => job,
            Err(end) => {
                return match detached_job.map(|job| job.handle_failed_start(&end, termination())) {
                    None | Some(StartFailureReport::Send) => report_end(end),
                    Some(StartFailureReport::Withhold) => Ok(()),
                };
            }
        };

    let Streams { input, output, errors, output_stream_paths: output_paths } = streams;
    let descendants = Descendants::new(pid, output_paths)?;
    let mut supervisor = Supervisor {
        usage: UsageMonitor::start(descendants.tree, spec.ticket.clone().or_else(|| spec.ticket_without_gpus.clone())),
        descendants,
        oom_watch,
        intervention: None,
        is_host_out_of_memory: false,
        may_leave_container: false,
        retire: match &spec.role {
            JobRole::Worker { retire, .. } => retire.as_ref().map(|line| build_retire_command(line, variables, pid)),
            JobRole::Single | JobRole::Rank { .. } => None,
        },
        terminal: spec.terminal.map(|_| output.try_clone()).transpose()?,
        spec,
        pid,
        recent_job,
        sender,
        events,
        last_caller_frame_time: Some(clock::now()),
        open_output_count: 0,
        end: None,
        mpi_server,
        end_override: None,
        phase: JobPhase::Running,
        last_send_thread: None,
        store: None,
        next_writer_scan: None,
        has_named_output_writers: false,
        idle_output_limit: None,
    };

    let _ = send_to_caller(&SupervisorMessage::Started);
    if let Some(job) = &mut detached_job {
        drop(input);
        job.detach_from_caller();
        supervisor.store = job.store();
    } else {
        threads::spawn(move || channel::write_input(input, &chunks));
    }

    let output_copies: Vec<File> = errors.iter().chain([&output]).flat_map(File::try_clone).collect();
    supervisor.spawn_output_relay(Some(output), SupervisorMessage::Stdout);
    supervisor.spawn_output_relay(errors, SupervisorMessage::Stderr);
    supervisor.spawn_child_reaper();

    supervisor.run();
    // At a shutdown, systemd may signal the command first. Wait for our own signal if it would change the result.
    let has_exited_with_zero = supervisor.end == Some(JobEnd::Exited(0));
    let would_signal_matter = detached_job.is_some() || has_exited_with_zero;
    if would_signal_matter && RECEIVED_SIGNAL.get().is_none() && supervisor.may_unit_be_stopping() {
        thread::sleep(UNIT_SIGNAL_DELAY);
    }
    // A job that was stopped has not succeeded, even if its command answers TERM with 0.
    if has_exited_with_zero && termination() != Termination::Unsignalled {
        supervisor.end = Some(JobEnd::Exited(STOPPED_EXIT_CODE));
    }
    if supervisor.end == Some(JobEnd::Exited(0)) && supervisor.has_lost_work_on_gpus() {
        supervisor.end = Some(JobEnd::Exited(KILLED_EXIT_CODE));
    }
    // Callers take `TERM` for a helper's ordinary stop, because 3.1.0 reports it so. Here it had another cause.
    if supervisor.spec.runs_mpi_helper() && supervisor.end == Some(JobEnd::Signalled(SIGTERM)) {
        supervisor.end = Some(JobEnd::Exited(STOPPED_EXIT_CODE));
    }
    supervisor.descendants.stop_cleanup_watchdog();

    // An idle timeout leaves the job's processes running, so their output needs a new reader.
    let is_output_in_use = supervisor.idle_output_limit.is_some() && supervisor.open_output_count > 0;
    match detached_job.zip(supervisor.end.as_ref()) {
        Some((job, end)) => {
            let _ = supervisor.last_send_thread.take().map(JoinHandle::join);
            job.record_end(end, termination(), supervisor.job_report());
        }
        None => supervisor.report_job_end(),
    }
    if is_output_in_use { output_copies.into_iter().try_for_each(spawn_output_reader) } else { Ok(()) }
}

fn catch_signals(spec: &JobSpec) -> io::Result<Signals> {
    let signals =
        Signals::new([SIGINT, SIGTERM, CANCEL_SIGNAL as i32, TIME_LIMIT_SIGNAL as i32, IDLE_TIMEOUT_SIGNAL as i32])?;
    // A detached job inherits HUP as ignored, which a handler here would undo.
    if spec.log().is_none() {
        signals.add_signal(SIGHUP)?;
    }
    Ok(signals)
}

/// Passes idle timeouts on to the main loop, and returns at the first other signal.
fn wait_for_ending_signal(mut signals: Signals, events: &Sender<Event>) -> Event {
    let mut signals = signals.forever().flat_map(Signal::try_from);
    let signal = loop {
        match signals.next() {
            Some(IDLE_TIMEOUT_SIGNAL) => {
                let _ = events.send(Event::IdleTimeout);
            }
            signal => break signal.unwrap_or(Signal::SIGTERM),
        }
    };
    Event::Signal(*RECEIVED_SIGNAL.get_or_init(|| signal))
}

/// Leaves a reader on the job's output, so that its writers get no `SIGPIPE`. It copies to the log for as long as it can.
fn spawn_output_reader(output: File) -> io::Result<()> {
    let destination = log::file().map(File::try_clone).transpose()?.map_or_else(Stdio::null, Stdio::from);
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", "cat || exec cat >/dev/null"]).current_dir("/").process_group(0);
    background::set_background_process_env(&mut shell);
    shell.stdin(output).stdout(destination).stderr(Stdio::null()).spawn().map(drop)
}

fn termination() -> Termination {
    match RECEIVED_SIGNAL.get().copied() {
        None | Some(TIME_LIMIT_SIGNAL) => Termination::Unsignalled,
        Some(CANCEL_SIGNAL) => Termination::Cancelled,
        Some(signal) => Termination::Signalled(signal),
    }
}

fn build_retire_command(command_line: &OsStr, variables: Vec<(OsString, OsString)>, worker: Pid) -> Command {
    let mut shell = Command::new("/bin/sh");
    shell.arg("-c").arg(command_line).envs(variables).env("PEERMON_WORKER_PID", worker.to_string()).process_group(0);
    shell.env_remove(background::BACKGROUND_MARKER_VAR);
    shell.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    shell
}

/// A success normally goes from `Running` straight to `Done`. If processes must be ended, the job passes through
/// `Stopping`, possibly after `Closing`, `Retiring` or `StoppingMpi`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum JobPhase {
    /// The command is running, or has ended and left processes that still write to its output.
    Running,
    /// The command has failed, or is that of an MPI job and has ended. At the deadline, the processes that still have its
    /// output open are stopped. A slow reader postpones the deadline until the relayed bytes reach `output_limit`.
    Closing {
        deadline: Timestamp,
        output_limit: usize,
    },
    /// The `--retire` command is running.
    Retiring {
        pid: Pid,
        deadline: Timestamp,
    },
    /// MPI's ranks are being stopped before the other processes.
    StoppingMpi {
        stop: MpiStop,
        kill_at: Timestamp,
    },
    Stopping {
        scope: ProcessScope,
        kill_at: Timestamp,
    },
    /// Any remaining processes are left running.
    Done,
}

struct Supervisor {
    spec: JobSpec,
    /// The job's first process.
    pid: Pid,
    /// The job's entry among the user's recent jobs on this host, by which repeated failures are counted. It gets the
    /// command's result only if the job was not already being stopped.
    recent_job: Option<RecentJob>,
    descendants: Descendants,
    usage: UsageMonitor,
    oom_watch: OomWatch,
    intervention: Option<Intervention>,
    is_host_out_of_memory: bool,
    /// Whether a container's client, such as `docker`, had to be killed, so that its container may still be running.
    may_leave_container: bool,
    /// A worker's `--retire` command, which runs before the worker is signalled if it is stopped gracefully.
    retire: Option<Command>,
    /// The master of the job's terminal.
    terminal: Option<File>,
    sender: Sender<Event>,
    events: Receiver<Event>,
    /// When the last frame from the caller arrived; `None` once it is gone.
    last_caller_frame_time: Option<Timestamp>,
    open_output_count: u8,
    /// Set once the command itself has exited.
    end: Option<JobEnd>,
    /// Why the supervisor has ended the job: its time limit, a failure of MPI, or the ordinary stop of MPI's helper. This
    /// replaces the command's status.
    end_override: Option<JobEnd>,
    mpi_server: Option<MpiServer>,
    phase: JobPhase,
    /// The latest thread of `write_in_order`.
    last_send_thread: Option<JoinHandle<()>>,
    /// The store that has the record of a detached job.
    store: Option<JobStore>,
    /// When to look for the processes that keep the job open. `None` while the command is running.
    next_writer_scan: Option<Timestamp>,
    has_named_output_writers: bool,
    /// Set if the job ends because its GPUs are idle. No more output than this is waited for.
    idle_output_limit: Option<usize>,
}

impl Supervisor {
    fn run(&mut self) {
        while self.phase != JobPhase::Done {
            let timeout = if self.phase == JobPhase::Running { oom::POLL_INTERVAL } else { STOP_POLL_INTERVAL };
            self.handle_next_event(timeout);
            self.advance_phase(clock::now());
            if self.phase == JobPhase::Running
                && let Some(kill) = self.oom_watch.poll_if_due(&self.usage, self.end.is_none().then_some(self.pid))
            {
                self.note_intervention(kill);
            }
        }

        self.drain_output();
        if self.has_named_output_writers
            && let Some((store, id)) = self.note_location()
        {
            self.write_in_order(move || store.remove_note(id));
        }

        self.mpi_server = None;
        if let Some(end) = self.end_override.take() {
            self.end = Some(end);
        }
    }

    /// Records an out-of-memory kill or root's cancellation and tells the user, unless an equal or graver one is known.
    fn note_intervention(&mut self, intervention: Intervention) {
        if self.intervention < Some(intervention) {
            self.intervention = Some(intervention);
            self.is_host_out_of_memory = !self.usage.has_exceeded_memory() && !self.oom_watch.has_reached_group_limit();
            self.warn(intervention.explain(self.is_host_out_of_memory));
        }
    }

    fn check_for_oom_kill(&mut self, end: &JobEnd) {
        if let Some(kill) = self.oom_watch.explain_end(end, &self.usage) {
            self.note_intervention(kill);
        } else if oom::is_killed(end) && self.intervention == Some(Intervention::PossibleOomKill) {
            // An earlier suspicion must not appear as the cause of a plain `kill -9`.
            self.intervention = None;
        }
    }

    fn job_report(&self) -> Option<JobReport> {
        Some(JobReport {
            usage: self.usage.total()?,
            intervention: self.intervention,
            is_host_out_of_memory: self.is_host_out_of_memory,
            may_leave_container: self.may_leave_container,
            is_cancelled: termination() == Termination::Cancelled,
            gpu_offence: self.usage.gpu_findings().offence,
        })
    }

    /// Whether the holder has killed processes for their use of a GPU, so that the job has not succeeded. A shell or a
    /// worker goes on to other work, so its status says nothing about those processes.
    fn has_lost_work_on_gpus(&self) -> bool {
        let is_one_task = !self.spec.is_shell() && !matches!(self.spec.role, JobRole::Worker { .. });
        is_one_task && self.usage.gpu_findings().offence.is_some()
    }

    fn job_id(&self) -> Option<JobId> {
        Some(self.spec.ticket.as_ref().or(self.spec.ticket_without_gpus.as_ref())?.job_id())
    }

    /// Whether no process may outlast the phase `Closing`: a retry would wait for it, or it may be a rank of MPI.
    fn must_end_all_processes(&self) -> bool {
        let has_retries_left =
            matches!(&self.spec.detachment, Some(Detachment::Job { record, .. }) if record.has_retries_left());
        has_retries_left || self.spec.mpi.is_some()
    }

    /// Whether systemd may be stopping the job's unit: the command died of `TERM`, or all processes were signalled.
    fn may_unit_be_stopping(&mut self) -> bool {
        [Some(JobEnd::Signalled(SIGTERM)), Some(JobEnd::Exited(STOPPED_EXIT_CODE))].contains(&self.end)
            || self.descendants.were_all_signalled()
    }

    fn advance_phase(&mut self, now: Timestamp) {
        match self.phase {
            JobPhase::Closing { .. } if self.open_output_count == 0 && self.must_end_all_processes() => {
                self.stop_processes(ProcessScope::All, Signal::SIGTERM);
            }
            JobPhase::Running | JobPhase::Closing { .. } if self.end.is_some() && self.open_output_count == 0 => {
                self.phase = JobPhase::Done;
            }
            JobPhase::Running if self.next_writer_scan.is_some_and(|time| time <= now) => {
                self.next_writer_scan = Some(now.after(OUTPUT_WRITERS_SCAN_INTERVAL));
                self.report_output_writers();
            }
            JobPhase::Closing { output_limit, .. }
                if channel::is_output_blocked() && channel::relayed_bytes() < output_limit =>
            {
                self.phase = JobPhase::Closing { deadline: now.after(OUTPUT_CLOSE_TIMEOUT), output_limit };
            }
            JobPhase::Closing { deadline, .. } if deadline <= now => {
                if let Some(names) = self.descendants.name_output_writers() {
                    let result = if self.end == Some(JobEnd::Exited(0)) { "has finished" } else { "failed" };
                    self.warn(format!("the command {result}; ending {names}, which still had its output open"));
                }
                let scope = if self.must_end_all_processes() { ProcessScope::All } else { ProcessScope::OutputWriters };
                self.stop_processes(scope, Signal::SIGTERM);
            }
            JobPhase::Retiring { deadline, .. } if deadline <= now => {
                self.warn(format!("--retire did not finish within {:?} (--grace)", self.spec.grace));
                self.stop_processes(ProcessScope::All, Signal::SIGTERM);
            }
            JobPhase::StoppingMpi { kill_at, .. } if kill_at <= now => {
                self.phase = JobPhase::Stopping { scope: ProcessScope::All, kill_at };
            }
            JobPhase::StoppingMpi { ref mut stop, .. } => {
                match stop.advance(now, &self.descendants, self.last_caller_frame_time.is_some()) {
                    MpiStopProgress::Waiting => {}
                    MpiStopProgress::RanksEnded => self.report(SupervisorMessage::StopStep(StopStep::RanksEnded)),
                    // This is never `INT`, after which bash runs its next line if `mpirun` has exited by itself.
                    MpiStopProgress::Finished => self.stop_processes(ProcessScope::All, Signal::SIGTERM),
                }
            }
            JobPhase::Stopping { scope, .. } if self.end.is_some() && !self.descendants.is_running(scope) => {
                self.phase = JobPhase::Done;
            }
            JobPhase::Stopping { kill_at, .. } if self.end.is_some() && kill_at.after(KILL_TIMEOUT) <= now => {
                self.warn("some of the job's processes cannot be killed".to_owned());
                self.phase = JobPhase::Done;
            }
            JobPhase::Stopping { scope, kill_at } if kill_at <= now => self.kill_processes(scope),
            _ => {}
        }
    }

    /// Names the processes that keep the job running: once in its output, and each time in the note that `peermon jobs`
    /// shows.
    fn report_output_writers(&mut self) {
        let Some(names) = self.descendants.name_output_writers() else { return };
        let note = format!("the command has finished, but its output is held open by {names}");
        if !self.has_named_output_writers {
            self.has_named_output_writers = true;
            self.warn(note.clone());
        }

        if let Some((store, id)) = self.note_location() {
            // If this fails, the next scan tries again.
            self.write_in_order(move || {
                let _ = store.set_note(id, &note);
            });
        }
    }

    fn note_location(&self) -> Option<(JobStore, JobId)> {
        let id = self.job_id()?;
        Some((self.store.clone().or_else(|| JobStore::open(&Environment::of_process()).ok())?, id))
    }

    /// Ends a job that only its open output keeps running. No process is signalled.
    fn end_after_idle_timeout(&mut self) {
        if self.phase != JobPhase::Running || self.end.is_none() {
            return;
        }

        if let Some(names) = self.descendants.name_output_writers() {
            let discarded = if log::file().is_some() { "" } else { "; further output is discarded" };
            self.warn(format!("the job ends because its GPUs are idle, and leaves {names} running{discarded}"));
        }

        self.idle_output_limit = Some(channel::relayed_bytes().saturating_add(OUTPUT_AFTER_END_BYTES_MAX));
        self.phase = JobPhase::Done;
    }

    /// Relays the last output, for as long as a slow reader needs. A process outside the job may keep the output open.
    fn drain_output(&mut self) {
        let started = clock::now();
        let mut deadline = started.after(OUTPUT_CLOSE_TIMEOUT);
        while self.open_output_count > 0 && self.last_caller_frame_time.is_some() && clock::now() < deadline {
            self.handle_next_event(STOP_POLL_INTERVAL);
            let may_keep_draining = self.terminal.is_none() || clock::now().since(started) < TERMINAL_DRAIN_TIMEOUT;
            let is_below_limit = self.idle_output_limit.is_none_or(|limit| channel::relayed_bytes() < limit);
            if may_keep_draining && is_below_limit && channel::is_output_blocked() {
                deadline = clock::now().after(OUTPUT_CLOSE_TIMEOUT);
            }
        }
    }

    /// Sends the result. The caller then hangs up, which here does not end the job's background processes.
    fn report_job_end(mut self) {
        let Some(end) = self.end.take() else { return };
        if self.last_caller_frame_time.is_none() {
            return;
        }

        if !has_children() {
            job_pipe::await_gpu_release(GPU_RELEASE_TIMEOUT);
        }

        // Only a rank sends its usage, which the caller adds up. A detached job on one host records its own.
        let is_rank = matches!(self.spec.role, JobRole::Rank { .. });
        if let Some(usage) = self.job_report()
            && is_rank
        {
            self.report(SupervisorMessage::Usage(usage));
        }
        self.report(SupervisorMessage::Ended(end));

        let send_thread = self.last_send_thread.take();
        spawn_event_thread(&self.sender, move |_| {
            let _ = send_thread.map(JoinHandle::join);
            Event::ReportSent
        });
        while !matches!(
            self.events.recv_timeout(self.spec.lost_after),
            Ok(Event::ReportSent | Event::Disconnected) | Err(_)
        ) {}
    }

    /// Handles at most one event.
    fn handle_next_event(&mut self, timeout: Duration) {
        match self.events.recv_timeout(timeout) {
            Ok(Event::CallerAlive) => self.last_caller_frame_time = self.last_caller_frame_time.map(|_| clock::now()),
            Ok(Event::Disconnected) => self.last_caller_frame_time = None,
            Ok(Event::Stop(signal)) => self.stop_for_caller(signal),
            Ok(Event::Signal(TIME_LIMIT_SIGNAL)) => self.end_at_time_limit(),
            Ok(Event::Signal(CANCEL_SIGNAL)) => {
                if self.job_id().is_some_and(administrator::has_cancelled) {
                    self.note_intervention(Intervention::Administrator);
                } else {
                    self.warn("the job was cancelled".to_owned());
                }
                self.stop_job(Signal::SIGTERM);
            }
            Ok(Event::Signal(signal)) => {
                self.warn(format!("the job's supervisor received {signal}; ending the job"));
                // The first host of an MPI job must learn of this before `mpirun` exits.
                self.begin_mpi_stop(Signal::SIGTERM);
                thread::sleep(UNIT_SIGNAL_DELAY);
                // If systemd has signalled all processes, send no second TERM. It would end the processes that the job
                // has started to handle the first.
                if self.descendants.were_all_signalled() {
                    self.stop_processes(ProcessScope::All, Signal::SIGCONT);
                } else {
                    self.stop_job(Signal::SIGTERM);
                }
            }
            Ok(Event::Resize(size)) => {
                if let Some(master) = &self.terminal {
                    let _ = terminal::resize(master, size);
                }
            }
            Ok(Event::Withdraw(reason)) if self.phase == JobPhase::Running => self.stop_worker_gracefully(reason),
            Ok(Event::Mpi(event)) => match self.mpi_server.as_mut().map(|server| server.handle_event(event)) {
                Some(Ok(Some(command))) => self.report(SupervisorMessage::HelperCommand(command)),
                Some(Err(reason)) => self.end_after_mpi_failure(reason),
                Some(Ok(None)) | None => {}
            },
            Ok(Event::StopStep(step)) => {
                if let JobPhase::StoppingMpi { stop, .. } = &mut self.phase {
                    stop.step_of_other_hosts = Some(step);
                }
            }
            Ok(Event::IdleTimeout) => self.end_after_idle_timeout(),
            Ok(Event::OutputClosed) => self.open_output_count -= 1,
            Ok(Event::ChildEnded(pid, end)) => self.handle_exit(pid, end),
            Ok(Event::Start(_) | Event::Withdraw(_) | Event::ReportSent) | Err(_) => {}
        }

        self.stop_if_caller_is_gone();
    }

    /// MPI's helper has succeeded if nothing has stopped it before the caller.
    fn stop_for_caller(&mut self, signal: Signal) {
        if self.spec.runs_mpi_helper() && self.phase == JobPhase::Running {
            self.end_override = Some(JobEnd::Exited(0));
        }
        self.stop_job(signal);
    }

    fn stop_if_caller_is_gone(&mut self) {
        if self.spec.detachment.is_some() {
            // The log has taken the caller's place, and never goes away.
            self.last_caller_frame_time = Some(clock::now());
        }
        self.last_caller_frame_time =
            self.last_caller_frame_time.filter(|time| clock::now().since(*time) < self.spec.lost_after);
        if self.last_caller_frame_time.is_none()
            && !matches!(self.phase, JobPhase::StoppingMpi { .. } | JobPhase::Stopping { .. })
        {
            if self.spec.is_shell() {
                // Closing the terminal hangs the shell up, as under ssh, and spares what was started with nohup.
                self.phase = JobPhase::Done;
            } else {
                self.stop_job(Signal::SIGTERM);
            }
        }
    }

    /// If the command has ended by itself, the other processes of a worker or a failed rank are stopped at once. A
    /// failed job on one host, and the command of an MPI job, first gets a second for its output to close.
    fn handle_exit(&mut self, child: Pid, end: JobEnd) {
        if matches!(self.phase, JobPhase::Retiring { pid, .. } if pid == child) {
            if let JobEnd::Exited(code @ 1..) = end {
                self.warn(format!("--retire exited with status {code}"));
            }
            return self.stop_processes(ProcessScope::All, Signal::SIGTERM);
        }
        if child != self.pid {
            return;
        }

        if let Some(job) = self.recent_job.take()
            && self.phase == JobPhase::Running
        {
            job.finish(&end);
        }
        if self.phase == JobPhase::Running {
            self.check_for_oom_kill(&end);
        }

        let has_failed = end != JobEnd::Exited(0) && !self.spec.is_shell();
        self.end = Some(end);
        self.next_writer_scan = Some(clock::now().after(OUTPUT_CLOSE_TIMEOUT));
        job_pipe::report_command_end();

        match self.spec.role {
            _ if self.phase != JobPhase::Running => {}
            JobRole::Single if has_failed => self.wait_for_output_to_close(),
            JobRole::Rank { .. } if self.spec.runs_mpi_helper() => self.stop_job(Signal::SIGTERM),
            JobRole::Rank { .. } if self.spec.mpi.is_some() => self.wait_for_output_to_close(),
            JobRole::Single if self.terminal.is_some() => self.phase = JobPhase::Done,
            JobRole::Rank { .. } if has_failed => self.stop_processes(ProcessScope::All, Signal::SIGTERM),
            JobRole::Worker { .. } => self.stop_processes(ProcessScope::All, Signal::SIGTERM),
            JobRole::Single | JobRole::Rank { .. } => {}
        }
    }

    fn wait_for_output_to_close(&mut self) {
        let output_limit = channel::relayed_bytes().saturating_add(OUTPUT_AFTER_END_BYTES_MAX);
        self.phase = JobPhase::Closing { deadline: clock::now().after(OUTPUT_CLOSE_TIMEOUT), output_limit };
    }

    /// Does nothing if the job is already ending for another reason.
    fn end_after_mpi_failure(&mut self, reason: String) {
        if self.phase == JobPhase::Running {
            self.end_override = Some(JobEnd::MpiFailed(reason));
            self.stop_job(Signal::SIGTERM);
        }
    }

    /// Does nothing if the job is already ending for another reason.
    fn end_at_time_limit(&mut self) {
        if self.phase != JobPhase::Running {
            return;
        }

        self.end_override = Some(JobEnd::TimeLimit);
        if matches!(self.spec.role, JobRole::Worker { .. }) {
            self.stop_worker_gracefully(WorkerStopReason::TimeLimit);
        } else {
            self.stop_job(Signal::SIGTERM);
        }
    }

    fn stop_worker_gracefully(&mut self, reason: WorkerStopReason) {
        self.report(SupervisorMessage::Leaving(reason));
        let Some(mut retire) = self.retire.take() else {
            return self.stop_processes(ProcessScope::All, Signal::SIGTERM);
        };

        match retire.env("PEERMON_REASON", reason.name()).spawn() {
            Ok(mut child) => {
                let pid = Pid::from_raw(child.id().cast_signed());
                let deadline = clock::now().after(self.spec.grace);
                self.phase = JobPhase::Retiring { pid, deadline };
                self.spawn_output_relay(child.stdout.take(), SupervisorMessage::Stdout);
                self.spawn_output_relay(child.stderr.take(), SupervisorMessage::Stderr);
            }
            Err(error) => {
                self.warn(format!("cannot run --retire: {error}"));
                self.stop_processes(ProcessScope::All, Signal::SIGTERM);
            }
        }
    }

    /// Stops all processes, in steps if MPI is running.
    fn stop_job(&mut self, signal: Signal) {
        self.begin_mpi_stop(signal);
        match self.phase {
            JobPhase::StoppingMpi { .. } => {}
            // The hosts of an MPI job stop each other, and a second `TERM` would end what handles the first.
            JobPhase::Stopping { .. } if self.spec.mpi.is_some() && signal == Signal::SIGTERM => {}
            _ => self.stop_processes(ProcessScope::All, signal),
        }
    }

    /// Takes the first step in stopping a running MPI job, and tells the caller.
    fn begin_mpi_stop(&mut self, signal: Signal) {
        let stops_in_steps = self.spec.mpi.as_ref().is_some_and(|layout| layout.stops_in_steps);
        if !stops_in_steps || self.phase != JobPhase::Running {
            return;
        }

        let step = match MpiStop::begin(&self.spec, self.pid, &self.descendants, signal) {
            Some(stop) => {
                self.phase = JobPhase::StoppingMpi { stop, kill_at: clock::now().after(self.spec.grace) };
                StopStep::Begun
            }
            None => StopStep::RanksEnded,
        };
        self.report(SupervisorMessage::StopStep(step));
    }

    /// Sends `signal`, and then `CONT` so that suspended processes can handle it. `KILL` follows after `--grace`, which
    /// a further call with the same scope does not extend.
    fn stop_processes(&mut self, scope: ProcessScope, signal: Signal) {
        let kill_at = match self.phase {
            JobPhase::Done => return,
            JobPhase::StoppingMpi { kill_at, .. } => kill_at,
            JobPhase::Stopping { scope: current, kill_at } if current == scope => kill_at,
            _ => clock::now().after(self.spec.grace),
        };

        self.descendants.signal(scope, signal);
        self.descendants.signal(scope, Signal::SIGCONT);
        self.phase = JobPhase::Stopping { scope, kill_at };
    }

    fn kill_processes(&mut self, scope: ProcessScope) {
        let processes = self.descendants.running_processes_in_scope(scope);
        if !self.may_leave_container && processes.iter().any(|stat| containers::is_client(&stat.comm)) {
            self.may_leave_container = true;
            self.warn(CONTAINER_WARNING.to_owned());
        }
        self.descendants.signal(scope, Signal::SIGKILL);
    }

    fn spawn_output_relay(
        &mut self,
        output: Option<impl Read + Send + 'static>,
        to_message: fn(ByteBuf) -> SupervisorMessage,
    ) {
        if let Some(output) = output {
            spawn_event_thread(&self.sender, move |_| channel::forward_output_to_caller(output, to_message));
            self.open_output_count += 1;
        }
    }

    fn spawn_child_reaper(&self) {
        let child_exit_sender = self.sender.clone();
        threads::spawn(move || {
            std::iter::from_fn(reap_child)
                .try_for_each(|(pid, end)| child_exit_sender.send(Event::ChildEnded(pid, end)))
        });
    }

    fn warn(&mut self, warning: String) {
        self.report(SupervisorMessage::Warning(warning));
    }

    fn report(&mut self, report: SupervisorMessage) {
        self.write_in_order(move || {
            let _ = send_to_caller(&report);
        });
    }

    /// Runs `write` after the earlier ones, without blocking.
    fn write_in_order(&mut self, write: impl FnOnce() + Send + 'static) {
        let previous = self.last_send_thread.take();
        self.last_send_thread = Some(threads::spawn(move || {
            let _ = previous.map(JoinHandle::join);
            write();
        }));
    }
}
