//! Relays what ssh itself prints, and keeps the text of the login so that a failure can be explained.

use std::io::PipeReader;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use crossbeam::channel::{self, Receiver};

use super::streams::{SharedWriter, lock_and_write};
use crate::jobs::frames;

/// Room for a long banner. Beyond it, nothing is held back or recorded.
const CAPTURED_BYTES_MAX: usize = 64 << 10;

/// What ssh prints when a shared connection is full and it opens its own, which is not an error.
const HARMLESS_MESSAGES: [&str; 2] = ["Session open refused by peer", "already exists, disabling multiplexing"];

/// ssh's error stream.
pub(super) struct SshMessages {
    captured_stderr: Arc<Mutex<CapturedStderr>>,
    stderr_writer: SharedWriter,
    /// Disconnects at the end of the stream.
    eof_receiver: Receiver<()>,
}

struct CapturedStderr {
    text: Vec<u8>,
    /// Whether `text` has not been written yet.
    is_printing_deferred: bool,
}

impl SshMessages {
    /// Unless ssh may prompt, its messages are held back until [`SshMessages::print_deferred_messages`].
    pub fn relay(mut stderr: PipeReader, stderr_writer: SharedWriter, may_prompt: bool) -> Self {
        let captured_stderr =
            Arc::new(Mutex::new(CapturedStderr { text: Vec::new(), is_printing_deferred: !may_prompt }));
        let (eof_guard, eof_receiver) = channel::bounded(0);
        let relay = Self {
            captured_stderr: Arc::clone(&captured_stderr),
            stderr_writer: Arc::clone(&stderr_writer),
            eof_receiver: eof_receiver.clone(),
        };

        thread::spawn(move || {
            while let Ok(Some(bytes)) = frames::read_chunk(&mut stderr) {
                relay.push(&bytes);
            }
            drop(eof_guard);
        });
        Self { captured_stderr, stderr_writer, eof_receiver }
    }

    /// Writes what was held back, and from now on everything at once.
    pub fn print_deferred_messages(&self) {
        let mut captured_stderr = self.captured_stderr();
        if std::mem::take(&mut captured_stderr.is_printing_deferred) {
            let text = captured_stderr.text.clone();
            drop(captured_stderr);
            self.write(&text);
        }
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.captured_stderr().text).into_owned()
    }

    pub fn wait_for_stderr_eof(&self, timeout: Duration) {
        let _ = self.eof_receiver.recv_timeout(timeout);
    }

    fn push(&self, bytes: &[u8]) {
        let mut captured_stderr = self.captured_stderr();
        if captured_stderr.text.len() < CAPTURED_BYTES_MAX {
            captured_stderr.text.extend(bytes);
            if captured_stderr.is_printing_deferred {
                return;
            }
        }
        drop(captured_stderr);

        self.print_deferred_messages();
        self.write(bytes);
    }

    fn write(&self, bytes: &[u8]) {
        for line in bytes.split_inclusive(|byte| *byte == b'\n') {
            if !HARMLESS_MESSAGES.iter().any(|text| String::from_utf8_lossy(line).contains(text)) {
                let _ = lock_and_write(&self.stderr_writer, line);
            }
        }
    }

    fn captured_stderr(&self) -> MutexGuard<'_, CapturedStderr> {
        self.captured_stderr.lock().expect("a panic ends the process")
    }
}
