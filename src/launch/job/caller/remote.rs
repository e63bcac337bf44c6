//! The caller's side of a job: starts ssh, relays the streams and watches the connection.
//!
//! A [`RemoteJob`] installs no signal handlers and uses only the streams given to it, so one process can control several.

use std::io::{self, BufRead, BufReader, IsTerminal, Read, Write};
use std::process::{Child, ChildStdin, ChildStdout};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use crossbeam::channel::{self, Receiver, RecvTimeoutError, Sender};
use nix::sys::signal::{SigSet, Signal, kill};
use nix::unistd::Pid;

use super::bootstrap::NOT_FOUND_MARKER;
use super::transport;
use crate::launch::job::frames::{
    self, ControlMessage, GREETING, HEARTBEAT_INTERVAL, JobEnd, JobSpec, Report, Role, WithdrawalReason,
};
use crate::launch::ssh::command::SshCommand;
use crate::model::Timestamp;
use crate::os::clock;
use crate::scheduler::reservation::ledger::ARRIVAL_TIMEOUT;

/// The user is warned after this long without contact.
pub(crate) const WARN_AFTER: Duration = Duration::from_secs(15);

/// After this long without contact, gossip that the host is down is believed.
const OVERDUE_AFTER: Duration = Duration::from_secs(3);

/// Time beyond `lost_after` for a worker's login. Other jobs may prompt for a password, and get much longer.
const WORKER_LOGIN_TIMEOUT: Duration = Duration::from_secs(10);

/// How often a silent connection is checked.
pub(crate) const SILENCE_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Time beyond the grace period for the host to confirm that a stopped job has ended.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

/// Time for ssh to exit by itself once the job is over.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// Pause before retrying a stream that is not ready.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// Longest line of shell startup output that is searched for the greeting.
const MAX_LINE_BYTES: u64 = 1 << 20;

/// The job's standard streams.
pub(crate) struct Streams {
    pub input: Box<dyn Read + Send>,
    /// The input is a terminal, which cannot be read while the caller is in the background.
    pub is_terminal: bool,
    pub output: Box<dyn Write + Send>,
    pub errors: Box<dyn Write + Send>,
}

impl Streams {
    /// The streams of this process.
    pub fn inherited() -> Self {
        Self {
            input: Box::new(io::stdin()),
            is_terminal: io::stdin().is_terminal(),
            output: Box::new(io::stdout()),
            errors: Box::new(io::stderr()),
        }
    }
}

/// What happens while the job runs.
#[derive(Debug)]
pub(crate) enum Notice {
    Warning(String),
    /// The login has taken [`WARN_AFTER`].
    SlowLogin,
    Silent,
    Recovered,
    /// Repeated while heartbeats are missing. See [`JobHandle::report_host_down`].
    Overdue,
    /// The rank awaits [`JobHandle::start`]. The first rank offers a free port.
    Ready(Option<u16>),
    Started,
    Leaving(WithdrawalReason),
}

/// The result of [`RemoteJob::wait`].
#[derive(Debug)]
pub(crate) enum Outcome {
    Ended(JobEnd),
    /// The host has no suitable peermon. Nothing was started.
    NoSupervisor,
    /// ssh ended, with this exit code, before anything was started.
    NotConnected(Option<i32>),
    /// The login hung. Nothing was started.
    LoginTimedOut,
    /// The job was stopped before it started.
    Cancelled(Signal),
    /// The job was stopped because one of its local streams failed.
    StreamFailed(io::Error),
    Disconnected,
    TimedOut,
    HostDown,
}

enum Event {
    Greeted,
    Contact,
    /// The reader is writing output. A slow consumer can block it for any length of time.
    Writing,
    Notice(Notice),
    Order(ControlMessage),
    HostDown,
    StreamFailed(io::Error),
    Stop(Signal),
    Finished(Outcome),
}

/// Controls a job from another thread.
#[derive(Clone)]
pub(crate) struct JobHandle(Sender<Event>);

impl JobHandle {
    /// Sends `signal` to the job's process group, and `KILL` after the grace period. Returns false if the job is over.
    pub fn stop(&self, signal: Signal) -> bool {
        self.0.send(Event::Stop(signal)).is_ok()
    }

    /// Lets a rank that is ready start.
    pub fn start(&self, port: u16) {
        let _ = self.0.send(Event::Order(ControlMessage::Start(port)));
    }

    /// Withdraws a worker.
    pub fn retire(&self) {
        let _ = self.0.send(Event::Order(ControlMessage::Retire));
    }

    /// Gives the job up, unless its connection shows that the host is alive.
    pub fn report_host_down(&self) {
        let _ = self.0.send(Event::HostDown);
    }
}

type SharedWriter = Arc<Mutex<Box<dyn Write + Send>>>;

/// A job on another host.
pub(crate) struct RemoteJob {
    ssh: Child,
    spec: JobSpec,
    sender: Sender<Event>,
    events: Receiver<Event>,
    orders: Sender<ControlMessage>,
    /// Taken when the supervisor has greeted. Until then, shell startup files could consume what is sent.
    uplink: Option<(ChildStdin, Receiver<ControlMessage>)>,
    /// Disconnects when ssh's own messages have been relayed.
    ssh_done: Receiver<()>,
}

impl RemoteJob {
    pub fn start(ssh: SshCommand, spec: JobSpec, streams: Streams) -> io::Result<Self> {
        let mut ssh = transport::open(ssh, spec.nice)?;
        let pipes = ssh.stdin.take().zip(ssh.stdout.take()).zip(ssh.stderr.take());
        let ((stdin, stdout), mut stderr) = pipes.expect("all three are piped");
        let ((sender, events), (orders, queued_orders)) = (channel::unbounded(), channel::unbounded());
        let ((permit_sender, permits), (ssh_done_sender, ssh_done)) = (channel::unbounded(), channel::unbounded());
        let Streams { input, is_terminal, output, errors } = streams;
        let (output, errors) = (Arc::new(Mutex::new(output)), Arc::new(Mutex::new(errors)));
        let reader = Reader { events: sender.clone(), permit_sender, output, errors: Arc::clone(&errors) };
        thread::spawn(move || reader.events.send(Event::Finished(reader.run(BufReader::new(stdout)))));
        thread::spawn(move || {
            while let Ok(Some(bytes)) = frames::read_chunk(&mut stderr) {
                let _ = write_shared(&errors, &bytes);
            }
            drop(ssh_done_sender);
        });
        let (input_orders, input_events) = (orders.clone(), sender.clone());
        thread::spawn(move || {
            if let Err(error) = forward_input(input, is_terminal, &permits, &input_orders) {
                let _ = input_events.send(Event::StreamFailed(error));
            }
        });
        Ok(Self { ssh, spec, sender, events, orders, uplink: Some((stdin, queued_orders)), ssh_done })
    }

    pub fn handle(&self) -> JobHandle {
        JobHandle(self.sender.clone())
    }

    /// Waits for the end of the job, then closes the connection.
    pub fn wait(mut self, notify: impl FnMut(Notice)) -> Outcome {
        let outcome = self.monitor(notify);
        if !matches!(outcome, Outcome::Cancelled(_) | Outcome::LoginTimedOut | Outcome::TimedOut | Outcome::HostDown) {
            let _ = self.ssh_done.recv_timeout(EXIT_TIMEOUT);
        }
        // HUP lets ssh restore the terminal if it is prompting. Under nohup only KILL works.
        let _ = kill(Pid::from_raw(self.ssh.id().cast_signed()), Signal::SIGHUP);
        let _ = self.ssh_done.recv_timeout(EXIT_TIMEOUT);
        let _ = self.ssh.kill();
        match (outcome, self.ssh.wait()) {
            (Outcome::NotConnected(_), Ok(status)) => Outcome::NotConnected(status.code()),
            (outcome, _) => outcome,
        }
    }

    fn monitor(&mut self, mut notify: impl FnMut(Notice)) -> Outcome {
        let (mut last_contact, mut is_silent) = (Some(clock::now()), false);
        let (mut stopped_at, mut failure): (Option<Timestamp>, _) = (None, None);
        loop {
            let (event, now) = (self.events.recv_timeout(SILENCE_POLL_INTERVAL), clock::now());
            let is_overdue = last_contact.is_some_and(|last_contact| now.since(last_contact) >= OVERDUE_AFTER);
            match event {
                Ok(Event::Greeted) => {
                    (last_contact, is_silent) = (Some(now), false);
                    self.open_uplink();
                }
                Ok(Event::Contact) => last_contact = Some(now),
                Ok(Event::Writing) => last_contact = None,
                Ok(Event::Notice(notice)) => notify(notice),
                Ok(Event::Order(order)) => drop(self.orders.send(order)),
                Ok(Event::HostDown) if is_overdue => return Outcome::HostDown,
                Err(_) if is_overdue => notify(Notice::Overdue),
                Ok(Event::StreamFailed(error)) if failure.is_none() => {
                    failure = Some(error);
                    self.handle().stop(Signal::SIGTERM);
                }
                Ok(Event::Stop(signal)) if self.uplink.is_some() => return Outcome::Cancelled(signal),
                Ok(Event::Stop(signal)) => {
                    let _ = self.orders.send(ControlMessage::Stop(signal as i32));
                    stopped_at.get_or_insert(now);
                }
                Ok(Event::Finished(outcome)) => return failure.map_or(outcome, Outcome::StreamFailed),
                Ok(Event::StreamFailed(_) | Event::HostDown) | Err(_) => {}
            }
            let silence = last_contact.map_or(Duration::ZERO, |last_contact| now.since(last_contact));
            let is_logging_in = self.uplink.is_some();
            let is_unconfirmed = stopped_at.is_some_and(|time| now.since(time) >= self.spec.grace + CONFIRM_TIMEOUT);
            if is_logging_in && silence >= self.login_timeout() {
                return Outcome::LoginTimedOut;
            }
            if !is_logging_in && silence >= self.spec.lost_after || is_unconfirmed {
                return Outcome::TimedOut;
            }
            if is_silent != (silence >= WARN_AFTER) {
                is_silent = !is_silent;
                notify(match (is_logging_in, is_silent) {
                    (true, _) => Notice::SlowLogin,
                    (false, true) => Notice::Silent,
                    (false, false) => Notice::Recovered,
                });
            }
        }
    }

    fn login_timeout(&self) -> Duration {
        let extra = match self.spec.role {
            Role::Worker { .. } => WORKER_LOGIN_TIMEOUT,
            Role::Single | Role::Rank { .. } => ARRIVAL_TIMEOUT,
        };
        self.spec.lost_after + extra
    }

    fn open_uplink(&mut self) {
        let Some((mut ssh, orders)) = self.uplink.take() else { return };
        let spec = self.spec.clone();
        thread::spawn(move || -> io::Result<()> {
            frames::write(&mut ssh, &spec)?;
            loop {
                match orders.recv_timeout(HEARTBEAT_INTERVAL) {
                    Err(RecvTimeoutError::Disconnected) => return Ok(()),
                    order => frames::write(&mut ssh, &order.unwrap_or(ControlMessage::Heartbeat))?,
                }
            }
        });
    }
}

/// Reads the supervisor's frames.
struct Reader {
    events: Sender<Event>,
    permit_sender: Sender<()>,
    output: SharedWriter,
    errors: SharedWriter,
}

impl Reader {
    fn run(&self, mut ssh: BufReader<ChildStdout>) -> Outcome {
        if let Err(outcome) = self.await_greeting(&mut ssh) {
            return outcome;
        }
        let _ = self.events.send(Event::Greeted);
        let notify = |notice| drop(self.events.send(Event::Notice(notice)));
        while let Ok(report) = frames::read(&mut ssh) {
            match report {
                Report::Heartbeat => {}
                Report::WantInput => drop(self.permit_sender.send(())),
                Report::Stdout(bytes) => self.write(&self.output, &bytes),
                Report::Stderr(bytes) => self.write(&self.errors, &bytes),
                Report::Warning(text) => notify(Notice::Warning(text)),
                Report::Ready(port) => notify(Notice::Ready(port)),
                Report::Started => notify(Notice::Started),
                Report::Leaving(reason) => notify(Notice::Leaving(reason)),
                Report::Ended(end) => return Outcome::Ended(end),
            }
            let _ = self.events.send(Event::Contact);
        }
        Outcome::Disconnected
    }

    /// Sends what the login shell prints to the error stream, so that it cannot corrupt the job's output.
    fn await_greeting(&self, ssh: &mut impl BufRead) -> Result<(), Outcome> {
        loop {
            let mut line = Vec::new();
            if ssh.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut line).unwrap_or(0) == 0 {
                return Err(Outcome::NotConnected(None));
            }
            if line.trim_ascii_end().ends_with(GREETING.as_bytes()) {
                return Ok(());
            }
            if line.trim_ascii_end().ends_with(NOT_FOUND_MARKER.as_bytes()) {
                return Err(Outcome::NoSupervisor);
            }
            let _ = write_shared(&self.errors, &line);
        }
    }

    fn write(&self, writer: &SharedWriter, bytes: &[u8]) {
        let _ = self.events.send(Event::Writing);
        if let Err(error) = write_shared(writer, bytes) {
            let _ = self.events.send(Event::StreamFailed(error));
        }
    }
}

fn write_shared(writer: &SharedWriter, bytes: &[u8]) -> io::Result<()> {
    write_blocking(&mut *writer.lock().expect("a panic ends the process"), bytes)
}

/// Writes and flushes all of `bytes`, even if the stream is non-blocking.
pub(super) fn write_blocking(mut writer: impl Write, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        match retry_until_ready(|| writer.write(bytes))? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            written => bytes = &bytes[written..],
        }
    }
    retry_until_ready(|| writer.flush())
}

/// Another program that shares a stream can make it non-blocking.
fn retry_until_ready<T>(mut operation: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match operation() {
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {
                thread::sleep(RETRY_DELAY);
            }
            result => return result,
        }
    }
}

fn forward_input(
    mut input: impl Read,
    is_terminal: bool,
    permits: &Receiver<()>,
    orders: &Sender<ControlMessage>,
) -> io::Result<()> {
    // With TTIN blocked, a background read fails instead of stopping the process and its heartbeats.
    SigSet::from(Signal::SIGTTIN).thread_block()?;
    for () in permits {
        let chunk = loop {
            match retry_until_ready(|| frames::read_chunk(&mut input)) {
                Err(_) if is_terminal => thread::sleep(HEARTBEAT_INTERVAL),
                result => break result?,
            }
        };
        let is_last = chunk.is_none();
        if orders.send(chunk.map_or(ControlMessage::EndOfInput, ControlMessage::Input)).is_err() || is_last {
            break;
        }
    }
    Ok(())
}
