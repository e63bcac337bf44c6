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

mod events;
mod output;
mod phases;
mod retire;
mod signals;
mod status;

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::process::Command;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crossbeam::channel::{Receiver, Sender, unbounded};
use nix::unistd::Pid;
use signal_hook::consts::SIGTERM;

use self::output::spawn_output_reader;
use self::phases::JobPhase;
use self::retire::build_retire_command;
use self::signals::{RECEIVED_SIGNAL, catch_signals, termination, wait_for_ending_signal};
use self::status::{HostHistory, StopCause};
use super::channel::{self, Event, send_to_caller, spawn_event_thread};
use super::descendants::{Descendants, has_children, reap_child};
use super::detach::{DetachedJob, StartFailureReport, Termination};
use super::job_pipe;
use super::oom::{self, OomWatch};
use super::priority::JobPriority;
use super::setup::{self, StartedJob, Streams};
use super::usage::UsageMonitor;
use crate::jobs::frames::{
    self, Detachment, JobEnd, JobRole, JobSpec, PROTOCOL_VERSION, STOPPED_EXIT_CODE, SUPERVISOR_BANNER,
    SupervisorMessage,
};
use crate::jobs::mpi::server::MpiServer;
use crate::jobs::records::JobStore;
use crate::jobs::report::{Intervention, JobReport};
use crate::jobs::sweep::RecentJob;
use crate::jobs::{paths, program_files};
use crate::model::Timestamp;
use crate::model::job::JobId;
use crate::os::process::background;
use crate::os::{clock, threads};

/// How often a job that is being stopped is checked.
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Time for systemd to signal all processes of a unit, which it does one by one.
const UNIT_SIGNAL_DELAY: Duration = Duration::from_millis(300);

/// Limits the wait for the GPUs' release. The holder may keep them for a process that the supervisor cannot see.
const GPU_RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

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
        stop_cause: None,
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
    let status = supervisor.final_status();
    supervisor.descendants.stop_cleanup_watchdog();

    // An idle timeout leaves the job's processes running, so their output needs a new reader.
    let is_output_in_use = supervisor.idle_output_limit.is_some() && supervisor.open_output_count > 0;
    match (status, detached_job) {
        (Some(status), Some(job)) => {
            let _ = supervisor.last_send_thread.take().map(JoinHandle::join);
            job.record_end(&status, termination(), supervisor.job_report());
        }
        (Some(status), None) => supervisor.report_job_end(status),
        (None, _) => {}
    }
    if is_output_in_use { output_copies.into_iter().try_for_each(spawn_output_reader) } else { Ok(()) }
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
    stop_cause: Option<StopCause>,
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
    }

    /// Returns `None` for a shell that is still running when its caller has gone.
    fn final_status(&mut self) -> Option<JobEnd> {
        // At a shutdown, systemd may signal the command first. Wait for our own signal if it would change the result.
        let end = self.history()?.apparent_end();
        let would_signal_matter = self.spec.detachment.is_some() || end == JobEnd::Exited(0);
        if would_signal_matter && RECEIVED_SIGNAL.get().is_none() && self.may_unit_be_stopping(&end) {
            thread::sleep(UNIT_SIGNAL_DELAY);
        }

        Some(self.history()?.status())
    }

    fn history(&self) -> Option<HostHistory> {
        Some(HostHistory {
            command_end: self.end.clone()?,
            stop_cause: self.stop_cause.clone(),
            termination: termination(),
            has_lost_work_on_gpus: self.has_lost_work_on_gpus(),
            runs_mpi_helper: self.spec.runs_mpi_helper(),
        })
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

    /// Whether systemd may be stopping the job's unit: the command died of `TERM`, or all processes were signalled.
    fn may_unit_be_stopping(&mut self, end: &JobEnd) -> bool {
        matches!(end, JobEnd::Signalled(SIGTERM) | JobEnd::Exited(STOPPED_EXIT_CODE))
            || self.descendants.were_all_signalled()
    }

    /// Sends the result. The caller then hangs up, which here does not end the job's background processes.
    fn report_job_end(mut self, status: JobEnd) {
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
        self.report(SupervisorMessage::Ended(status));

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
