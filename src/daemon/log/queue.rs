//! A bounded log queue and its writer thread. Only that thread blocks on a full pipe, a stopped terminal or a hung file
//! system. Lines that do not fit are dropped and counted.

use std::collections::VecDeque;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::unistd;
use tracing::warn;

use crate::daemon::stalls::StallTracker;

/// Queue capacity in bytes, about an hour of a busy daemon's log.
const QUEUE_BYTES_MAX: usize = 128 << 10;

/// Size at which a detached daemon's log is rotated to `PORT.log.old`.
const ROTATE_AT_BYTES: u64 = 4 << 20;

const LOCK_POISONED_MESSAGE: &str = "a panic ends the process";

/// A handle to the queue.
#[derive(Clone, Debug)]
pub(crate) struct LogQueue(Arc<LogQueueState>);

#[derive(Debug, Default)]
struct LogQueueState {
    queued: Mutex<QueuedLines>,
    changed: Condvar,
    /// Lines dropped since startup. Atomic, so that reading it does not block logging.
    dropped: AtomicU64,
}

#[derive(Debug, Default)]
struct QueuedLines {
    items: VecDeque<LogItem>,
    bytes: usize,
    is_writing: bool,
    /// Lines dropped since the last warning about it.
    unreported_drops: u64,
}

#[derive(Debug)]
enum LogItem {
    Line(Vec<u8>),
    /// Write all later lines to this file.
    Redirect(LogFile),
}

/// Where lines are written.
#[derive(Debug)]
enum LogSink {
    Stderr,
    File(LogFile),
}

/// The log of a detached daemon.
#[derive(Debug)]
pub(crate) struct LogFile {
    path: PathBuf,
    file: File,
    length: u64,
}

impl LogQueue {
    /// Starts the writer on stderr. Writes in progress are registered in `stalls`.
    pub fn start(stalls: &StallTracker) -> io::Result<Self> {
        let queue = Self(Arc::default());
        let shared = Arc::clone(&queue.0);
        let stalls = stalls.clone();
        thread::Builder::new().name("log".to_owned()).spawn(move || writer_loop(&shared, &stalls))?;
        Ok(queue)
    }

    /// Queues a line, or drops it if the queue is full.
    pub fn push(&self, line: Vec<u8>) {
        let mut queued = self.0.lock_queued_lines();
        if queued.bytes + line.len() > QUEUE_BYTES_MAX {
            self.0.dropped.fetch_add(1, Ordering::Relaxed);
            queued.unreported_drops += 1;
            return;
        }

        queued.bytes += line.len();
        queued.items.push_back(LogItem::Line(line));
        self.0.changed.notify_all();
    }

    /// Redirects later lines to `file`.
    pub fn redirect_to(&self, file: LogFile) {
        self.0.lock_queued_lines().items.push_back(LogItem::Redirect(file));
        self.0.changed.notify_all();
    }

    /// Lines dropped since startup.
    pub fn dropped(&self) -> u64 {
        self.0.dropped.load(Ordering::Relaxed)
    }

    /// Waits up to `timeout` for the queue to empty.
    pub fn wait_until_written(&self, timeout: Duration) {
        let is_busy = |queued: &mut QueuedLines| queued.is_writing || !queued.items.is_empty();
        let wait_result = self.0.changed.wait_timeout_while(self.0.lock_queued_lines(), timeout, is_busy);
        drop(wait_result.expect(LOCK_POISONED_MESSAGE));
    }
}

impl LogQueueState {
    fn lock_queued_lines(&self) -> MutexGuard<'_, QueuedLines> {
        self.queued.lock().expect(LOCK_POISONED_MESSAGE)
    }

    fn wait_for_item(&self) -> LogItem {
        let queued = self.changed.wait_while(self.lock_queued_lines(), |queued| queued.items.is_empty());
        let mut queued = queued.expect(LOCK_POISONED_MESSAGE);
        queued.is_writing = true;
        queued.items.pop_front().expect("the queue is not empty after the wait")
    }

    /// Completes an item. Returns the number of dropped lines to report now.
    fn record_write_result(&self, item: &LogItem, is_written: bool) -> u64 {
        let mut queued = self.lock_queued_lines();
        queued.is_writing = false;
        if let LogItem::Line(line) = item {
            queued.bytes -= line.len();
            self.dropped.fetch_add(u64::from(!is_written), Ordering::Relaxed);
        }
        self.changed.notify_all();
        if is_written { std::mem::take(&mut queued.unreported_drops) } else { 0 }
    }
}

fn writer_loop(shared: &LogQueueState, stalls: &StallTracker) {
    let mut target = LogSink::Stderr;
    let mut description: Arc<str> = "writing the log to stderr".into();
    loop {
        let mut item = shared.wait_for_item();
        let is_written = match &mut item {
            LogItem::Redirect(_) => true,
            LogItem::Line(line) => {
                let _stall_guard = stalls.track_call(&description);
                target.write(line).is_ok()
            }
        };

        let dropped = shared.record_write_result(&item, is_written);
        if let LogItem::Redirect(file) = item {
            description = format!("writing the log to {}", file.path.display()).into();
            target = LogSink::File(file);
        }
        // The warning goes to the end of the queue, where the dropped lines would have been.
        if dropped > 0 {
            warn!("{dropped} log lines were dropped because the output was blocked");
        }
    }
}

impl LogSink {
    fn write(&mut self, line: &[u8]) -> io::Result<()> {
        match self {
            Self::Stderr => write_to_stderr(line),
            Self::File(log) => {
                if log.length > ROTATE_AT_BYTES {
                    *log = LogFile::open(&log.path)?;
                }
                log.length += line.len() as u64;
                log.file.write_all(line)
            }
        }
    }
}

/// Bypasses the lock of `io::stderr()`, which a blocked write would hold. Another process may have made the descriptor
/// nonblocking.
fn write_to_stderr(mut line: &[u8]) -> io::Result<()> {
    let stderr = io::stderr();
    while !line.is_empty() {
        match unistd::write(&stderr, line) {
            Ok(count) => line = &line[count..],
            Err(Errno::EINTR) => {}
            Err(Errno::EAGAIN) => {
                let _ =
                    poll(&mut [PollFd::new(std::os::fd::AsFd::as_fd(&stderr), PollFlags::POLLOUT)], PollTimeout::NONE);
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

impl LogFile {
    /// Rotates any existing log and creates a new one.
    pub fn open(path: &Path) -> io::Result<Self> {
        let _ = fs::rename(path, path.with_extension("log.old"));
        let file = OpenOptions::new().append(true).create_new(true).mode(0o600).open(path)?;
        Ok(Self { path: path.into(), file, length: 0 })
    }
}
