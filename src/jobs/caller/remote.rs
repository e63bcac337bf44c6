//! The caller's side of a job: starts its supervisor, relays the streams and watches the connection.
//!
//! A [`RemoteJob`] installs no signal handlers and uses only the streams given to it, so one process can control several.
//!
//! The *supervisor* runs the command on the job's host. After the login it greets with a banner, receives the
//! `JobSpec`, reports that it is ready, and starts the command on `ControlMessage::Start`. Both sides send heartbeats,
//! and give the job up after `lost_after` of silence.
//!
//! The outcome tells whether the command may have started. A job is tried again only if it certainly has not.

use std::io::{self, BufReader, PipeWriter};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use crossbeam::atomic::AtomicCell;
use crossbeam::channel::{self, Receiver, RecvTimeoutError, Sender};
use nix::sys::signal::Signal;

use super::reader::{ReaderActivity, SupervisorMessageReader};
use super::session::{Session, SessionStreams};
use super::ssh_messages::SshMessages;
use super::streams::{Streams, forward_input};
use super::transport::Transport;
use super::trust::Distrust;
use crate::jobs::frames::{
    self, ControlMessage, HEARTBEAT_INTERVAL, JobEnd, JobRole, JobSpec, WindowSize, WorkerStopReason,
};
use crate::jobs::mpi::{HelperCommand, HelperStatus, StopStep};
use crate::jobs::records::HostProcess;
use crate::launch::ssh::login_error::LoginError;
use crate::model::Timestamp;
use crate::os::clock;
use crate::scheduler::reservation::ledger::JOB_START_TIMEOUT;

/// The user is warned after this long without contact.
pub(crate) const NO_RESPONSE_WARNING_DELAY: Duration = Duration::from_secs(15);

/// The `lost_after` of a local job. Its socket closes when either side ends, so silence only means that one is suspended.
pub(super) const NEVER_LOST: Duration = Duration::from_secs(u32::MAX as u64);

/// After this long without contact, gossip that the host is down is believed.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(3);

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

/// Printed if a job loses a connection that it shared with the user's own ssh. Jobs use such a connection by default,
/// because a new login may need a password or a second factor.
const SHARED_CONNECTION_WARNING: &str = "the job shared the connection of another ssh login (ControlMaster), and ends if that \
    ssh does; to keep jobs independent, use --detach or -o ControlPath=none";

/// What happens while the job runs.
#[derive(Debug)]
pub(crate) enum JobNotice {
    Warning(String),
    /// The login has taken [`NO_RESPONSE_WARNING_DELAY`].
    SlowLogin,
    ContactLost,
    ContactRestored,
    /// Repeated while heartbeats are missing. See [`JobHandle::report_host_down`].
    HeartbeatOverdue,
    /// The supervisor that will keep a detached job.
    Owner(HostProcess),
    /// The rank or detached job awaits [`JobHandle::start`]. The first rank offers a free port.
    Ready(Option<u16>),
    Started,
    /// The host is withdrawing this worker, for example because it was drained.
    Leaving(WorkerStopReason),
    /// MPI wants to run a command on another of the job's hosts.
    HelperCommand(HelperCommand),
    /// The host has come this far in stopping an MPI job.
    StopStep(StopStep),
}

/// The result of [`RemoteJob::wait`].
#[derive(Debug)]
pub(crate) enum JobOutcome {
    Ended(JobEnd),
    /// The command has started, and its supervisor keeps it.
    Detached,
    /// The host has no suitable peermon. Nothing was started.
    NoSupervisor,
    /// The host must not get the job's environment. Nothing was sent.
    Untrusted(Distrust),
    /// ssh ended before anything was started.
    NotConnected {
        code: Option<i32>,
        error: LoginError,
        was_ssh_prompt_allowed: bool,
    },
    /// The connection broke after the login, but before the command was allowed to start.
    Interrupted,
    /// An earlier job's connection failed before the command was allowed to start. A new login may work.
    StaleConnection,
    /// The login hung. Nothing was started.
    LoginTimedOut,
    /// The job was stopped before it started, or its end could not be awaited because its output is blocked.
    Cancelled(Signal),
    /// This host has stopped its part of an MPI job, as it does when it shuts down.
    RanksStopped,
    /// The job was stopped because one of its local streams failed.
    StreamFailed(io::Error),
    Disconnected,
    TimedOut,
    HostDown,
    Rebooted,
}

pub(super) enum Event {
    BannerReceived,
    /// ssh ended before the supervisor greeted.
    LoginFailed,
    JobNotice(JobNotice),
    Send(ControlMessage),
    /// Ends the wait with this outcome, if the connection is silent too.
    AbandonIfUnresponsive(JobOutcome),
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
    /// Gives the job up if its connection is silent and its command cannot have started.
    pub(super) fn abandon_login(&self) {
        let _ = self.0.send(Event::AbandonLogin);
    }

    /// Sends `signal` to the job's processes, and `KILL` after the grace period. Returns false if the job is over.
    pub fn stop(&self, signal: Signal) -> bool {
        self.0.send(Event::Stop(signal)).is_ok()
    }

    /// Stops MPI's helper after the job's command has succeeded. Unlike [`JobHandle::stop`], this leaves a silent host
    /// all of `lost_after`, because its report decides whether the job has succeeded.
    pub(super) fn dismiss_helper(&self) {
        let _ = self.0.send(Event::Send(ControlMessage::Stop(Signal::SIGTERM as i32)));
    }

    /// Lets a rank or a detached job that is ready start.
    pub fn start(&self, port: u16) {
        let _ = self.0.send(Event::Send(ControlMessage::Start(port)));
    }

    /// Changes the size of the job's terminal. Returns false if the job is over.
    pub(super) fn resize(&self, size: WindowSize) -> bool {
        self.0.send(Event::Send(ControlMessage::Resize(size))).is_ok()
    }

    /// Answers a [`JobNotice::HelperCommand`].
    pub(super) fn send_helper_status(&self, status: HelperStatus) {
        let _ = self.0.send(Event::Send(ControlMessage::HelperStatus(status)));
    }

    /// Answers a [`JobNotice::StopStep`] once all hosts have reached that step.
    pub(super) fn confirm_stop_step(&self, step: StopStep) {
        let _ = self.0.send(Event::Send(ControlMessage::StopStep(step)));
    }

    /// Withdraws a worker.
    pub fn request_worker_shutdown(&self) {
        let _ = self.0.send(Event::Send(ControlMessage::Retire));
    }

    /// Gives the job up, unless its connection shows that the host is alive.
    pub fn report_host_down(&self) {
        let _ = self.0.send(Event::AbandonIfUnresponsive(JobOutcome::HostDown));
    }

    /// Like [`JobHandle::report_host_down`], for a host that has rebooted since the job started.
    pub(super) fn report_reboot(&self) {
        let _ = self.0.send(Event::AbandonIfUnresponsive(JobOutcome::Rebooted));
    }
}

/// A job under a supervisor, on this host or another.
pub(crate) struct RemoteJob {
    session: Session,
    spec: JobSpec,
    /// If set, the job ends once the login has worked, and `spec` is never sent. The login still takes place, because
    /// sshd penalises an unused probe, and because ssh's own errors explain more.
    refusal: Option<Distrust>,
    sender: Sender<Event>,
    events: Receiver<Event>,
    control_sender: Sender<ControlMessage>,
    /// Taken when the supervisor has greeted. Until then, shell startup files could consume what is sent.
    pending_control_channel: Option<(PipeWriter, Receiver<ControlMessage>)>,
    reader_activity: Arc<AtomicCell<ReaderActivity>>,
    ssh_messages: SshMessages,
    shares_connection: bool,
    was_ssh_prompt_allowed: bool,
    /// Whether `Start` has not been sent, so that the command cannot have run yet.
    is_awaiting_start_command: bool,
}

impl RemoteJob {
    /// Logs in. `on_start` runs before the job's first output, with the job's handle.
    pub(super) fn start(
        transport: &Transport,
        spec: JobSpec,
        refusal: Option<Distrust>,
        streams: Streams,
        on_start: impl FnOnce(JobHandle) + Send + 'static,
    ) -> io::Result<Self> {
        let (session, SessionStreams { stdin, stdout, stderr }) = transport.spawn_supervisor(&spec)?;
        let (sender, events) = channel::unbounded();
        let (control_sender, control_receiver) = channel::unbounded();
        let (input_request_tx, input_requests) = channel::unbounded();

        let Streams { input, is_terminal, output, stderr_writer: errors } = streams;
        let output = Arc::new(Mutex::new(output));
        let errors = Arc::new(Mutex::new(errors));
        let ssh_messages = SshMessages::relay(stderr, Arc::clone(&errors), transport.may_prompt());

        let reader_activity = Arc::new(AtomicCell::new(ReaderActivity::with_last_contact_now()));
        let reader = SupervisorMessageReader {
            activity: Arc::clone(&reader_activity),
            events: sender.clone(),
            input_request_sender: input_request_tx,
            output,
            stderr_writer: errors,
        };
        let handle = JobHandle(sender.clone());
        thread::spawn(move || reader.run(BufReader::new(stdout), || on_start(handle)));

        let input_control_sender = control_sender.clone();
        let input_event_sender = sender.clone();
        thread::spawn(move || {
            if let Err(error) = forward_input(input, is_terminal, &input_requests, &input_control_sender) {
                let _ = input_event_sender.send(Event::StreamFailed(error));
            }
        });

        Ok(Self {
            session,
            is_awaiting_start_command: true,
            spec,
            refusal,
            sender,
            events,
            control_sender,
            pending_control_channel: Some((stdin, control_receiver)),
            reader_activity,
            ssh_messages,
            shares_connection: transport.shares_connection(),
            was_ssh_prompt_allowed: transport.may_prompt(),
        })
    }

    pub fn handle(&self) -> JobHandle {
        JobHandle(self.sender.clone())
    }

    /// Waits for the end of the job, then closes the connection.
    pub fn wait(mut self, mut notify: impl FnMut(JobNotice)) -> JobOutcome {
        let is_local = self.session.is_local();
        let is_reused = self.session.is_reused();
        let is_open = self.session.wait_until_open();
        let outcome = if is_open { self.monitor_until_job_ends(&mut notify) } else { None };

        // If the session did not open or the job was given up, ssh may be stuck, so it gets no time to exit by itself.
        let should_force_close = !is_open
            || matches!(
                outcome,
                Some(
                    JobOutcome::Cancelled(_)
                        | JobOutcome::Untrusted(_)
                        | JobOutcome::LoginTimedOut
                        | JobOutcome::TimedOut
                        | JobOutcome::HostDown
                        | JobOutcome::Rebooted
                )
            );
        let code = self.session.close(should_force_close, || self.ssh_messages.wait_for_stderr_eof(SSH_EXIT_TIMEOUT));

        // `None` means that the supervisor never greeted.
        let outcome = match outcome {
            None | Some(JobOutcome::Interrupted) if is_reused => JobOutcome::StaleConnection,
            Some(outcome) => outcome,
            None if is_local => JobOutcome::Ended(JobEnd::SetupFailed("the job's supervisor did not start".to_owned())),
            None => {
                let error = LoginError::from_messages(&self.ssh_messages.text());
                JobOutcome::NotConnected { code, error, was_ssh_prompt_allowed: self.was_ssh_prompt_allowed }
            }
        };

        tracing::debug!("the session ended: {outcome:?}");

        // A network error becomes part of peermon's own message, and a cancelled login's errors would mislead.
        if !matches!(
            outcome,
            JobOutcome::Cancelled(_)
                | JobOutcome::Untrusted(_)
                | JobOutcome::NotConnected { error: LoginError::Network(_) | LoginError::Lookup(_), .. }
        ) {
            self.ssh_messages.print_deferred_messages();
        }
        if self.shares_connection && matches!(outcome, JobOutcome::Disconnected) {
            notify(JobNotice::Warning(SHARED_CONNECTION_WARNING.to_owned()));
        }
        outcome
    }

    /// Handles events until the job ends or is given up. Returns `None` if ssh has ended before the supervisor greeted.
    fn monitor_until_job_ends(&mut self, mut notify: impl FnMut(JobNotice)) -> Option<JobOutcome> {
        let mut is_contact_lost = false;
        let mut stop: Option<(Signal, Timestamp)> = None;
        let mut failure = None;

        let outcome = loop {
            let event = self.events.recv_timeout(NO_RESPONSE_POLL_INTERVAL);
            let now = clock::now();
            let activity = self.reader_activity.load();
            let ReaderActivity { last_contact_time, is_writing } = activity;
            // Silence does not count while the reader is blocked on the job's output, because it then reads no
            // heartbeats.
            let may_be_silent = is_writing || self.spec.lost_after == NEVER_LOST;
            let time_since_contact = if may_be_silent { Duration::ZERO } else { now.since(last_contact_time) };
            let is_heartbeat_overdue = time_since_contact >= HEARTBEAT_TIMEOUT;

            match event {
                Ok(Event::LoginFailed) => return None,
                Ok(Event::BannerReceived) => {
                    if let Some(distrust) = self.refusal.take() {
                        break JobOutcome::Untrusted(distrust);
                    }
                    is_contact_lost = false;
                    self.open_control_channel();
                }
                // An ordinary job starts as soon as it is ready. The port, here 0, matters only to ranks.
                Ok(Event::JobNotice(JobNotice::Ready(_))) if !needs_explicit_start(&self.spec) => {
                    self.send(ControlMessage::Start(0));
                }
                Ok(Event::JobNotice(notice)) => notify(notice),
                Ok(Event::Send(message)) => self.send(message),
                Ok(Event::AbandonIfUnresponsive(outcome)) if is_heartbeat_overdue => break outcome,
                Ok(Event::AbandonLogin) if is_heartbeat_overdue && self.is_awaiting_start_command => {
                    break JobOutcome::Interrupted;
                }
                Err(_) if is_heartbeat_overdue => notify(JobNotice::HeartbeatOverdue),
                Ok(Event::StreamFailed(error)) if failure.is_none() => {
                    failure = Some(error);
                    self.handle().stop(Signal::SIGTERM);
                }
                // Nothing runs before the supervisor's greeting, so there is no end to wait for.
                Ok(Event::Stop(signal)) if self.pending_control_channel.is_some() => {
                    break JobOutcome::Cancelled(signal);
                }
                Ok(Event::Stop(signal)) => {
                    self.send(ControlMessage::Stop(signal as i32));
                    stop.get_or_insert((signal, now));
                }
                Ok(Event::Finished(outcome)) => break outcome,
                Ok(Event::StreamFailed(_) | Event::AbandonIfUnresponsive(_) | Event::AbandonLogin) | Err(_) => {}
            }

            if let Some((signal, stopped_at)) = stop
                && let Some(outcome) = self.outcome_if_stop_is_overdue(signal, stopped_at, activity, now)
            {
                break outcome;
            }

            let is_logging_in = self.pending_control_channel.is_some();
            let timeout = if is_logging_in { self.login_timeout() } else { self.spec.lost_after };
            if time_since_contact >= timeout {
                break if is_logging_in { JobOutcome::LoginTimedOut } else { JobOutcome::TimedOut };
            }

            if is_contact_lost != (time_since_contact >= NO_RESPONSE_WARNING_DELAY) {
                is_contact_lost = !is_contact_lost;
                notify(match (is_logging_in, is_contact_lost) {
                    (true, _) => JobNotice::SlowLogin,
                    (false, true) => JobNotice::ContactLost,
                    (false, false) => JobNotice::ContactRestored,
                });
            }
        };

        // Contact that is lost before the command can have started is only `Interrupted`, which allows another attempt.
        Some(match (failure, outcome) {
            (Some(error), _) => JobOutcome::StreamFailed(error),
            (None, JobOutcome::Disconnected | JobOutcome::TimedOut | JobOutcome::HostDown | JobOutcome::Rebooted)
                if self.is_awaiting_start_command =>
            {
                JobOutcome::Interrupted
            }
            (None, outcome) => outcome,
        })
    }

    /// Gives up on a stopped job whose end is not confirmed in time, or whose output is blocked. Returns `None` until
    /// then.
    fn outcome_if_stop_is_overdue(
        &self,
        signal: Signal,
        stopped_at: Timestamp,
        activity: ReaderActivity,
        now: Timestamp,
    ) -> Option<JobOutcome> {
        let ReaderActivity { last_contact_time, is_writing } = activity;
        let is_stop_confirmation_overdue = now.since(stopped_at) >= self.spec.total_grace() + STOP_CONFIRM_TIMEOUT;
        let is_output_stalled = is_writing && now.since(stopped_at.max(last_contact_time)) >= STALLED_OUTPUT_TIMEOUT;
        if !is_stop_confirmation_overdue && !is_output_stalled {
            return None;
        }

        // `TimedOut` means that the job may still run. It does not apply if the command never started, or if blocked
        // output merely hides the confirmation.
        if is_writing || self.is_awaiting_start_command {
            Some(JobOutcome::Cancelled(signal))
        } else {
            Some(JobOutcome::TimedOut)
        }
    }

    fn send(&mut self, message: ControlMessage) {
        self.is_awaiting_start_command &= !matches!(message, ControlMessage::Start(_));
        let _ = self.control_sender.send(message);
    }

    /// How long a login may stay silent.
    fn login_timeout(&self) -> Duration {
        let base_timeout = match self.spec.role {
            JobRole::Worker { .. } => WORKER_LOGIN_TIMEOUT,
            // No user is typing a password, so `lost_after` is not added. The reservation would have expired by then.
            JobRole::Single | JobRole::Rank { .. } if !self.was_ssh_prompt_allowed => return JOB_START_TIMEOUT,
            JobRole::Single | JobRole::Rank { .. } => JOB_START_TIMEOUT,
        };
        self.spec.lost_after + base_timeout
    }

    fn open_control_channel(&mut self) {
        let Some((mut ssh, control_receiver)) = self.pending_control_channel.take() else { return };
        self.ssh_messages.print_deferred_messages();

        let spec = self.spec.clone();
        thread::spawn(move || -> io::Result<()> {
            frames::write(&mut ssh, &spec)?;
            loop {
                match control_receiver.recv_timeout(HEARTBEAT_INTERVAL) {
                    Err(RecvTimeoutError::Disconnected) => return Ok(()),
                    message => frames::write(&mut ssh, &message.unwrap_or(ControlMessage::Heartbeat))?,
                }
            }
        });
    }
}

/// Whether someone must call [`JobHandle::start`]. Other jobs start as soon as they are ready.
fn needs_explicit_start(spec: &JobSpec) -> bool {
    matches!(spec.role, JobRole::Rank { .. }) || spec.detachment.is_some()
}
