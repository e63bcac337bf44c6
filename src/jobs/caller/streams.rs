//! The local ends of a job's standard streams.

use std::io::{self, IsTerminal, Read, Write};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use crossbeam::channel::{Receiver, Sender};
use nix::sys::signal::{SigSet, Signal};

use crate::jobs::frames::{self, ControlMessage, HEARTBEAT_INTERVAL};
use crate::os::stdout::UnbufferedStdout;

/// Pause before retrying a stream that is not ready.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// The job's standard streams.
pub(crate) struct Streams {
    pub input: Box<dyn Read + Send>,
    /// The input is a terminal, which cannot be read while the caller is in the background.
    pub is_terminal: bool,
    pub output: Box<dyn Write + Send>,
    pub stderr_writer: Box<dyn Write + Send>,
}

impl Streams {
    /// The streams of this process.
    pub fn inherited() -> Self {
        Self {
            input: Box::new(io::stdin()),
            is_terminal: io::stdin().is_terminal(),
            output: Box::new(UnbufferedStdout),
            stderr_writer: Box::new(io::stderr()),
        }
    }

    /// No input, and output that is dropped.
    pub fn discarded() -> Self {
        Self {
            input: Box::new(io::empty()),
            is_terminal: false,
            output: Box::new(io::sink()),
            stderr_writer: Box::new(io::sink()),
        }
    }
}

pub(super) type SharedWriter = Arc<Mutex<Box<dyn Write + Send>>>;

pub(super) fn lock_and_write(writer: &SharedWriter, bytes: &[u8]) -> io::Result<()> {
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

/// Sends one chunk of input for each permit.
pub(super) fn forward_input(
    mut input: impl Read,
    is_terminal: bool,
    input_requests: &Receiver<()>,
    control_sender: &Sender<ControlMessage>,
) -> io::Result<()> {
    // With TTIN blocked, a background read fails instead of stopping the process and its heartbeats.
    SigSet::from(Signal::SIGTTIN).thread_block()?;

    for () in input_requests {
        let chunk = loop {
            match retry_until_ready(|| frames::read_chunk(&mut input)) {
                Err(_) if is_terminal => thread::sleep(HEARTBEAT_INTERVAL),
                result => break result?,
            }
        };

        let is_eof = chunk.is_none();
        if control_sender.send(chunk.map_or(ControlMessage::EndOfInput, ControlMessage::Input)).is_err() || is_eof {
            break;
        }
    }
    Ok(())
}
