//! Relays what ssh itself prints, and keeps the text of the login so that a failure can be explained.

use std::process::ChildStderr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use crossbeam::channel::{self, Receiver};

use super::streams::{SharedWriter, write_shared};
use crate::launch::job::frames;

/// Room for a long banner. Beyond it, nothing is held back or recorded.
const CAPTURED_BYTES_MAX: usize = 64 << 10;

/// What ssh prints when a shared connection is full and it opens its own, which is not an error.
const HARMLESS_MESSAGES: [&str; 2] = ["Session open refused by peer", "already exists, disabling multiplexing"];

/// ssh's error stream.
pub(super) struct SshMessages {
    record: Arc<Mutex<CapturedStderr>>,
    errors: SharedWriter,
    /// Disconnects at the end of the stream.
    ended: Receiver<()>,
}

struct CapturedStderr {
    text: Vec<u8>,
    /// Whether `text` has not been written yet.
    is_held_back: bool,
}

impl SshMessages {
    /// Unless ssh may prompt, its messages are held back until [`SshMessages::print_held_messages`].
    pub fn relay(mut stderr: ChildStderr, errors: SharedWriter, may_prompt: bool) -> Self {
        let record = Arc::new(Mutex::new(CapturedStderr { text: Vec::new(), is_held_back: !may_prompt }));
        let (running, ended) = channel::bounded(0);
        let relay = Self { record: Arc::clone(&record), errors: Arc::clone(&errors), ended: ended.clone() };
        thread::spawn(move || {
            while let Ok(Some(bytes)) = frames::read_chunk(&mut stderr) {
                relay.push(&bytes);
            }
            drop(running);
        });
        Self { record, errors, ended }
    }

    /// Writes what was held back, and from now on everything at once.
    pub fn print_held_messages(&self) {
        let mut record = self.record();
        if std::mem::take(&mut record.is_held_back) {
            let text = record.text.clone();
            drop(record);
            self.write(&text);
        }
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.record().text).into_owned()
    }

    pub fn await_end(&self, timeout: Duration) {
        let _ = self.ended.recv_timeout(timeout);
    }

    fn push(&self, bytes: &[u8]) {
        let mut record = self.record();
        if record.text.len() < CAPTURED_BYTES_MAX {
            record.text.extend(bytes);
            if record.is_held_back {
                return;
            }
        }
        drop(record);
        self.print_held_messages();
        self.write(bytes);
    }

    fn write(&self, bytes: &[u8]) {
        for line in bytes.split_inclusive(|byte| *byte == b'\n') {
            if !HARMLESS_MESSAGES.iter().any(|text| String::from_utf8_lossy(line).contains(text)) {
                let _ = write_shared(&self.errors, line);
            }
        }
    }

    fn record(&self) -> MutexGuard<'_, CapturedStderr> {
        self.record.lock().expect("a panic ends the process")
    }
}
