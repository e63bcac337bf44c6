//! The caller's side of a job: starts ssh, relays the streams and watches the connection.
//!
//! A [`RemoteJob`] installs no signal handlers and uses only the streams given to it, so one process can control several.

use std::io::{self, BufReader, PipeWriter};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use crossbeam::atomic::AtomicCell;
use crossbeam::channel::{self, Receiver, RecvTimeoutError, Sender};
use nix::sys::signal::Signal;

use super::reader::{ReaderActivity, SupervisorMessageReader};
use super::session::{SessionStreams, SshSession};
use super::ssh_messages::SshMessages;
use super::streams::{Streams, forward_input};
use super::transport::Transport;
use crate::launch::job::frames::{
    self, ControlMessage, HEARTBEAT_INTERVAL, JobEnd, JobRole, JobSpec, WindowSize, WorkerStopReason,
};
use crate::launch::job::records::HostProcess;
use crate::launch::ssh::login_error::LoginError;
use crate::model::Timestamp;
use crate::os::clock;
use crate::scheduler::reservation::ledger::JOB_START_TIMEOUT;

/// The user is warned after this long without contact.
pub(crate) const NO_RESPONSE_WARNING_AFTER: Duration = Duration::from_secs(15);

/// After this long without contact, gossip that the host is down is believed.
const HEARTBEAT_OVERDUE_AFTER: Duration = Duration::from_secs(3);

/// Time beyond `lost_after` for a worker's login. Other jobs may prompt for a password, and get much longer.
const WORKER_LOGIN_TIMEOUT: Duration = Duration::from_secs(10);

/// How often a silent connection is checked.
pub(super) const NO_RESPONSE_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Time beyond the grace period for the host to confirm that a stopped job has ended.
const STOP_CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

/// A stopped job is given up if its output has been blocked for this long. The host still ends it.
const STALLED_OUTPUT_TIMEOUT: Duration = Duration::from_secs(2);

/// Time for ssh to exit by itself once the job is over.
const SSH_EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// What happens while the job runs.
#[derive(Debug)]
pub(crate) enum JobNotice {
    Warning(String),
    /// The login has taken [`NO_RESPONSE_WARNING_AFTER`].
    SlowLogin,
    Silent,
    Recovered,
    /// Repeated while heartbeats are missing. See [`JobHandle::report_host_down`].
    Overdue,
    /// The supervisor that will keep a detached job.
    Owner(HostProcess),
    /// The rank or detached job awaits [`JobHandle::start`]. The first rank offers a free port.
    Ready(Option<u16>),
    Started,
    Leaving(WorkerStopReason),
}

/// The result of [`RemoteJob::wait`].
#[derive(Debug)]
pub(crate) enum JobOutcome {
    Ended(JobEnd),
    /// The command has started, and its supervisor keeps it.
    Detached,
    /// The host has no suitable peermon. Nothing was started.
    NoSupervisor,
    /// ssh ended before anything was started.
    NotConnected {
        code: Option<i32>,
        error: LoginError,
        ssh_could_prompt_user: bool,
    },
    /// The connection broke after the login, but before the command was allowed to start.
    Interrupted,
    /// An earlier job's connection failed before the command was allowed to start. A new login may work.
    StaleConnection,
    /// The login hung. Nothing was started.
    LoginTimedOut,
    /// The job was stopped before it started, or its end could not be awaited because its output is blocked.
    Cancelled(Signal),
    /// The job was stopped because one of its local streams failed.
    StreamFailed(io::Error),
    Disconnected,
    TimedOut,
    HostDown,
    Rebooted,
}

pub(super) enum Event {
    Greeted,
    /// The supervisor will not start the command without [`ControlMessage::Start`].
    AwaitsPermission,
    /// ssh ended before the supervisor greeted.
    LoginFailed,
    JobNotice(JobNotice),
    Send(ControlMessage),
    /// Ends the wait with this outcome, if the connection is silent too.
    GiveUp(JobOutcome),
    /// Ends the wait if the connection is silent and the command cannot have started.
    AbandonLogin,
    StreamFailed(io::Error),
    Stop(Signal),
    Finished(JobOutcome),
}

/// Controls a job from another thread.
#[derive(Clone)]
pub(crate) struct JobHandle(Sender<Event>);

impl JobHandle {
    /// The handle of a job that is over.
    #[cfg(test)]
    pub(super) fn disconnected() -> Self {
        Self(channel::unbounded().0)
    }

    /// Gives the job up if its connection is silent and its command cannot have started.
    pub(super) fn abandon_login(&self) {
        let _ = self.0.send(Event::AbandonLogin);
    }

    /// Sends `signal` to the job's processes, and `KILL` after the grace period. Returns false if the job is over.
    pub fn stop(&self, signal: Signal) -> bool {
        self.0.send(Event::Stop(signal)).is_ok()
    }

    /// Lets a rank or a detached job that is ready start.
    pub fn start(&self, port: u16) {
        let _ = self.0.send(Event::Send(ControlMessage::Start(port)));
    }

    /// Changes the size of the job's terminal. Returns false if the job is over.
    pub(super) fn resize(&self, size: WindowSize) -> bool {
        self.0.send(Event::Send(ControlMessage::Resize(size))).is_ok()
    }

    /// Withdraws a worker.
    pub fn request_worker_shutdown(&self) {
        let _ = self.0.send(Event::Send(ControlMessage::Retire));
    }

    /// Gives the job up, unless its connection shows that the host is alive.
    pub fn report_host_down(&self) {
        let _ = self.0.send(Event::GiveUp(JobOutcome::HostDown));
    }

    /// Like [`JobHandle::report_host_down`], for a host that has rebooted since the job started.
    pub(super) fn report_reboot(&self) {
        let _ = self.0.send(Event::GiveUp(JobOutcome::Rebooted));
    }
}

/// A job on another host.
pub(crate) struct RemoteJob {
    ssh: SshSession,
    spec: JobSpec,
    sender: Sender<Event>,
    events: Receiver<Event>,
    control_sender: Sender<ControlMessage>,
    /// Taken when the supervisor has greeted. Until then, shell startup files could consume what is sent.
    unopened_control_channel: Option<(PipeWriter, Receiver<ControlMessage>)>,
    reader_activity: Arc<AtomicCell<ReaderActivity>>,
    ssh_messages: SshMessages,
    ssh_could_prompt_user: bool,
    /// Whether the command is known not to have started, although the supervisor has greeted.
    awaits_start_permission: bool,
}

impl RemoteJob {
    /// Logs in. `on_start` runs before the job's first output, with the supervisor's version and the job's handle.
    pub(super) fn start(
        transport: &Transport,
        spec: JobSpec,
        streams: Streams,
        on_start: impl FnOnce(u8, JobHandle) + Send + 'static,
    ) -> io::Result<Self> {
        let (ssh, SessionStreams { stdin, stdout, stderr }) = transport.spawn_supervisor_over_ssh(&spec)?;
        let ((sender, events), (control_sender, queued)) = (channel::unbounded(), channel::unbounded());
        let (permit_sender, permits) = channel::unbounded();
        let Streams { input, is_terminal, output, stderr_writer: errors } = streams;
        let (output, errors) = (Arc::new(Mutex::new(output)), Arc::new(Mutex::new(errors)));
        let ssh_messages = SshMessages::relay(stderr, Arc::clone(&errors), transport.may_prompt);
        let reader_activity = Arc::new(AtomicCell::new(ReaderActivity::contact()));
        let reader = SupervisorMessageReader {
            activity: Arc::clone(&reader_activity),
            events: sender.clone(),
            input_ready_sender: permit_sender,
            output,
            stderr_writer: errors,
        };
        let handle = JobHandle(sender.clone());
        thread::spawn(move || reader.run(BufReader::new(stdout), |version| on_start(version, handle)));
        let (input_outbox, input_events) = (control_sender.clone(), sender.clone());
        thread::spawn(move || {
            if let Err(error) = forward_input(input, is_terminal, &permits, &input_outbox) {
                let _ = input_events.send(Event::StreamFailed(error));
            }
        });
        Ok(Self {
            ssh,
            awaits_start_permission: needs_explicit_start(&spec),
            spec,
            sender,
            events,
            control_sender,
            unopened_control_channel: Some((stdin, queued)),
            reader_activity,
            ssh_messages,
            ssh_could_prompt_user: transport.may_prompt,
        })
    }

    pub fn handle(&self) -> JobHandle {
        JobHandle(self.sender.clone())
    }

    /// Waits for the end of the job, then closes the connection.
    pub fn wait(mut self, notify: impl FnMut(JobNotice)) -> JobOutcome {
        let (is_reused, is_open) = (self.ssh.is_reused(), self.ssh.wait_until_open());
        let outcome = if is_open { self.monitor_until_job_ends(notify) } else { None };
        let is_abandoned = !is_open
            || matches!(
                outcome,
                Some(
                    JobOutcome::Cancelled(_)
                        | JobOutcome::LoginTimedOut
                        | JobOutcome::TimedOut
                        | JobOutcome::HostDown
                        | JobOutcome::Rebooted
                )
            );
        let code = self.ssh.close(is_abandoned, || self.ssh_messages.wait_for_stderr_eof(SSH_EXIT_TIMEOUT));
        let outcome = match outcome {
            None | Some(JobOutcome::Interrupted) if is_reused => JobOutcome::StaleConnection,
            Some(outcome) => outcome,
            None => {
                let error = LoginError::from_messages(&self.ssh_messages.text());
                JobOutcome::NotConnected { code, error, ssh_could_prompt_user: self.ssh_could_prompt_user }
            }
        };
        // A network error becomes part of peermon's own message, and a cancelled login's errors would mislead.
        if !matches!(outcome, JobOutcome::Cancelled(_) | JobOutcome::NotConnected { error: LoginError::Network(_), .. })
        {
            self.ssh_messages.print_deferred_messages();
        }
        outcome
    }

    /// Returns `None` if ssh has ended before the supervisor greeted.
    fn monitor_until_job_ends(&mut self, mut notify: impl FnMut(JobNotice)) -> Option<JobOutcome> {
        let mut is_silent = false;
        let (mut stop, mut failure): (Option<(Signal, Timestamp)>, _) = (None, None);
        let outcome = loop {
            let (event, now) = (self.events.recv_timeout(NO_RESPONSE_POLL_INTERVAL), clock::now());
            let ReaderActivity { last_contact, is_writing } = self.reader_activity.load();
            let is_overdue = !is_writing && now.since(last_contact) >= HEARTBEAT_OVERDUE_AFTER;
            match event {
                Ok(Event::LoginFailed) => return None,
                Ok(Event::Greeted) => {
                    is_silent = false;
                    self.open_control_channel();
                }
                Ok(Event::AwaitsPermission) => self.awaits_start_permission = true,
                Ok(Event::JobNotice(JobNotice::Ready(_))) if !needs_explicit_start(&self.spec) => {
                    self.send(ControlMessage::Start(0));
                }
                Ok(Event::JobNotice(notice)) => notify(notice),
                Ok(Event::Send(message)) => self.send(message),
                Ok(Event::GiveUp(outcome)) if is_overdue => break outcome,
                Ok(Event::AbandonLogin) if is_overdue && self.cannot_have_started() => break JobOutcome::Interrupted,
                Err(_) if is_overdue => notify(JobNotice::Overdue),
                Ok(Event::StreamFailed(error)) if failure.is_none() => {
                    failure = Some(error);
                    self.handle().stop(Signal::SIGTERM);
                }
                Ok(Event::Stop(signal)) if self.unopened_control_channel.is_some() => {
                    break JobOutcome::Cancelled(signal);
                }
                Ok(Event::Stop(signal)) => {
                    self.send(ControlMessage::Stop(signal as i32));
                    stop.get_or_insert((signal, now));
                }
                Ok(Event::Finished(outcome)) => break outcome,
                Ok(Event::StreamFailed(_) | Event::GiveUp(_) | Event::AbandonLogin) | Err(_) => {}
            }
            let silence = if is_writing { Duration::ZERO } else { now.since(last_contact) };
            let is_logging_in = self.unopened_control_channel.is_some();
            if let Some((signal, stopped_at)) = stop {
                let is_stop_confirmation_overdue = now.since(stopped_at) >= self.spec.grace + STOP_CONFIRM_TIMEOUT;
                if is_writing
                    && (is_stop_confirmation_overdue
                        || now.since(stopped_at.max(last_contact)) >= STALLED_OUTPUT_TIMEOUT)
                {
                    break JobOutcome::Cancelled(signal);
                } else if is_stop_confirmation_overdue {
                    break if self.awaits_start_permission {
                        JobOutcome::Cancelled(signal)
                    } else {
                        JobOutcome::TimedOut
                    };
                }
            }
            if silence >= if is_logging_in { self.login_timeout() } else { self.spec.lost_after } {
                break if is_logging_in { JobOutcome::LoginTimedOut } else { JobOutcome::TimedOut };
            }
            if is_silent != (silence >= NO_RESPONSE_WARNING_AFTER) {
                is_silent = !is_silent;
                notify(match (is_logging_in, is_silent) {
                    (true, _) => JobNotice::SlowLogin,
                    (false, true) => JobNotice::Silent,
                    (false, false) => JobNotice::Recovered,
                });
            }
        };
        Some(match (failure, outcome) {
            (Some(error), _) => JobOutcome::StreamFailed(error),
            (None, JobOutcome::Disconnected | JobOutcome::TimedOut | JobOutcome::HostDown | JobOutcome::Rebooted)
                if self.cannot_have_started() =>
            {
                JobOutcome::Interrupted
            }
            (None, outcome) => outcome,
        })
    }

    fn cannot_have_started(&self) -> bool {
        self.awaits_start_permission || self.unopened_control_channel.is_some()
    }

    fn send(&mut self, message: ControlMessage) {
        self.awaits_start_permission &= !matches!(message, ControlMessage::Start(_));
        let _ = self.control_sender.send(message);
    }

    fn login_timeout(&self) -> Duration {
        let extra = match self.spec.role {
            JobRole::Worker { .. } => WORKER_LOGIN_TIMEOUT,
            JobRole::Single | JobRole::Rank { .. } => JOB_START_TIMEOUT,
        };
        self.spec.lost_after + extra
    }

    fn open_control_channel(&mut self) {
        let Some((mut ssh, queued)) = self.unopened_control_channel.take() else { return };
        self.ssh_messages.print_deferred_messages();
        let spec = self.spec.clone();
        thread::spawn(move || -> io::Result<()> {
            frames::write(&mut ssh, &spec)?;
            loop {
                match queued.recv_timeout(HEARTBEAT_INTERVAL) {
                    Err(RecvTimeoutError::Disconnected) => return Ok(()),
                    message => frames::write(&mut ssh, &message.unwrap_or(ControlMessage::Heartbeat))?,
                }
            }
        });
    }
}

/// Whether the command waits for [`JobHandle::start`], whatever the supervisor's version.
fn needs_explicit_start(spec: &JobSpec) -> bool {
    matches!(spec.role, JobRole::Rank { .. }) || spec.detachment.is_some()
}
