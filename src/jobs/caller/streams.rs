//! The local ends of a job's standard streams.

use std::io::{self, IsTerminal, Read, Write};
use std::sync::{Arc, Mutex};
use std::thread;

use crossbeam::channel::{Receiver, Sender};
use nix::sys::signal::{SigSet, Signal};

use crate::jobs::frames::{self, ControlMessage, HEARTBEAT_INTERVAL};
use crate::os::blocking::Blocking;
use crate::os::stdout::UnbufferedStdout;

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
            input: Box::new(Blocking(io::stdin())),
            is_terminal: io::stdin().is_terminal(),
            output: Box::new(Blocking(UnbufferedStdout)),
            stderr_writer: Box::new(Blocking(io::stderr())),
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
    write_flushed(&mut *writer.lock().expect("a panic ends the process"), bytes)
}

pub(super) fn write_flushed(mut writer: impl Write, bytes: &[u8]) -> io::Result<()> {
    writer.write_all(bytes)?;
    writer.flush()
}

/// Sends one chunk of input each time that the job's host requests one.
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
            match frames::read_chunk(&mut input) {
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
