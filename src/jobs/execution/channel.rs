//! The supervisor's end of the connection to its *caller*, the submitting process, over standard input and output.
//!
//! Threads relay the job's streams, and deliver events to the supervisor's main loop. Once a job is detached, its
//! output goes only to its log.

use std::fs::File;
use std::io::{self, Read, Write};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

use crossbeam::channel::{Receiver, Sender};
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use serde_bytes::ByteBuf;

use crate::jobs::frames::{
    self, ControlMessage, HEARTBEAT_INTERVAL, JobEnd, SupervisorMessage, UNACKED_INPUT_CHUNKS_MAX, WindowSize,
    WorkerStopReason,
};
use crate::jobs::log;
use crate::jobs::mpi::StopStep;
use crate::jobs::mpi::server::MpiEvent;
use crate::os::process::background;
use crate::os::stdout::UnbufferedStdout;
use crate::os::threads;

/// The number of threads that are waiting for the caller to accept output.
static BLOCKED_OUTPUT_THREAD_COUNT: AtomicUsize = AtomicUsize::new(0);

/// The bytes of output that have been read from the job.
static RELAYED_BYTES: AtomicUsize = AtomicUsize::new(0);

static IS_START_PERMITTED: AtomicBool = AtomicBool::new(false);
static IS_CALLER_DISCONNECTED: AtomicBool = AtomicBool::new(false);
static IS_DETACHED: AtomicBool = AtomicBool::new(false);

pub(super) enum Event {
    CallerAlive,
    Disconnected,
    /// The caller asks to stop the job.
    Stop(Signal),
    /// The supervisor itself has received this signal.
    Signal(Signal),
    /// The caller permits the start. The processes of a job on several hosts connect to this port.
    Start(u16),
    Resize(WindowSize),
    /// The job is a worker of `peermon workers`, and must stop for this reason.
    Withdraw(WorkerStopReason),
    Mpi(MpiEvent),
    /// All hosts of an MPI job have reached this step.
    StopStep(StopStep),
    OutputClosed,
    /// The holder has released the job's resources, because its GPUs have been idle since the command ended.
    IdleTimeout,
    ChildEnded(Pid, JobEnd),
    /// The supervisor's last message has been written to the caller, or the write has failed.
    ReportSent,
}

/// Runs `task` on a thread and delivers its result.
pub(super) fn spawn_event_thread(events: &Sender<Event>, task: impl FnOnce(&Sender<Event>) -> Event + Send + 'static) {
    let events = events.clone();
    threads::spawn(move || events.send(task(&events)));
}

/// Sends a message, and copies output and warnings to the job's log, if it has one. Once the job is detached, it only
/// logs, and returns `NotConnected`.
pub(super) fn send_to_caller(report: &SupervisorMessage) -> io::Result<()> {
    match report {
        SupervisorMessage::Warning(text) => log::write_notice(text),
        SupervisorMessage::Stdout(bytes) | SupervisorMessage::Stderr(bytes) => log::write(bytes),
        _ => {}
    }

    // The lock keeps the frames of different threads apart, and keeps any from following the `Detached` frame.
    let _stdout_lock = io::stdout().lock();
    if IS_DETACHED.load(Ordering::SeqCst) {
        Err(io::ErrorKind::NotConnected.into())
    } else {
        frames::write(UnbufferedStdout, report)
    }
}

pub(super) fn is_start_permitted() -> bool {
    IS_START_PERMITTED.load(Ordering::SeqCst)
}

pub(super) fn is_caller_disconnected() -> bool {
    IS_CALLER_DISCONNECTED.load(Ordering::SeqCst)
}

/// Closes the channel. The log becomes the error stream, to which the holder writes its notices.
pub(super) fn detach() {
    let mut stdout = io::stdout().lock();
    // The job goes on even if the caller is gone.
    let _ = frames::write(&mut stdout, &SupervisorMessage::Detached);
    IS_DETACHED.store(true, Ordering::SeqCst);
    if let Err(error) = background::redirect_standard_streams(None, log::file()) {
        log::write_notice(&format!("cannot close the login's streams: {error}"));
    }
}

pub(super) fn warn(warning: &str) {
    let _ = send_to_caller(&SupervisorMessage::Warning(warning.to_owned()));
}

pub(super) fn send_heartbeats() {
    while send_to_caller(&SupervisorMessage::Heartbeat).is_ok() {
        thread::sleep(HEARTBEAT_INTERVAL);
    }
}

/// Sends one of the job's output streams to the caller.
pub(super) fn forward_output_to_caller(mut output: impl Read, to_message: fn(ByteBuf) -> SupervisorMessage) -> Event {
    while let Ok(Some(bytes)) = frames::read_output_chunk(&mut output) {
        BLOCKED_OUTPUT_THREAD_COUNT.fetch_add(1, Ordering::Relaxed);
        RELAYED_BYTES.fetch_add(bytes.len(), Ordering::Relaxed);
        // Keep reading if the caller is gone, so that the job can still print while it shuts down.
        let _ = send_to_caller(&to_message(bytes));
        BLOCKED_OUTPUT_THREAD_COUNT.fetch_sub(1, Ordering::Relaxed);
    }
    Event::OutputClosed
}

/// Whether output is waiting for the caller to accept it.
pub(super) fn is_output_blocked() -> bool {
    BLOCKED_OUTPUT_THREAD_COUNT.load(Ordering::Relaxed) > 0
}

pub(super) fn relayed_bytes() -> usize {
    RELAYED_BYTES.load(Ordering::Relaxed)
}

/// Passes the caller's input to the job. A chunk of `None` ends it.
///
/// The caller sends one chunk for each `WantInput`. Several are requested in advance, and one more after each write, so
/// the input that the job has not read stays bounded.
pub(super) fn write_input(mut stdin: File, chunks: &Receiver<Option<ByteBuf>>) -> io::Result<()> {
    (0..UNACKED_INPUT_CHUNKS_MAX).try_for_each(|_| send_to_caller(&SupervisorMessage::WantInput))?;

    // If the connection breaks, stdin stays open: the job must not take truncated input for complete.
    loop {
        match chunks.recv() {
            Ok(Some(bytes)) => stdin.write_all(&bytes).and_then(|()| send_to_caller(&SupervisorMessage::WantInput))?,
            Ok(None) => return Ok(()),
            Err(_) => thread::park(),
        }
    }
}

pub(super) fn read_control_messages(input: &Sender<Option<ByteBuf>>, events: &Sender<Event>) -> Event {
    while let Ok(message) = frames::read(io::stdin().lock()) {
        let _ = events.send(Event::CallerAlive);
        match message {
            ControlMessage::Heartbeat => {}
            ControlMessage::Input(bytes) => {
                let _ = input.send(Some(bytes));
            }
            ControlMessage::EndOfInput => {
                let _ = input.send(None);
            }
            ControlMessage::Start(port) => {
                IS_START_PERMITTED.store(true, Ordering::SeqCst);
                let _ = events.send(Event::Start(port));
            }
            ControlMessage::Resize(size) => {
                let _ = events.send(Event::Resize(size));
            }
            ControlMessage::HelperStatus(status) => {
                let _ = events.send(Event::Mpi(MpiEvent::Status(status)));
            }
            ControlMessage::StopStep(step) => {
                let _ = events.send(Event::StopStep(step));
            }
            ControlMessage::Retire => {
                let _ = events.send(Event::Withdraw(WorkerStopReason::Scaled));
            }
            ControlMessage::Stop(signal_number) => {
                let _ = events.send(Event::Stop(Signal::try_from(signal_number).unwrap_or(Signal::SIGTERM)));
            }
        }
    }

    IS_CALLER_DISCONNECTED.store(true, Ordering::SeqCst);
    // A job with a log is detached, so the loss of its caller does not matter once the start is permitted.
    if log::file().is_some() && is_start_permitted() { Event::CallerAlive } else { Event::Disconnected }
}
