//! The daemon's log.
//!
//! Remote input cannot flood it: rejected datagrams are summarised once a minute, and [`rate_limit`] bounds the lines
//! about peers.

pub(super) mod queue;
pub(super) mod rate_limit;

use std::io;
use std::path::Path;
use std::time::Duration;

use tracing::level_filters::LevelFilter;
use tracing::{Level, Metadata, info, warn};
use tracing_subscriber::fmt::MakeWriter;

use super::stalls::StallTracker;
use crate::cluster::gossip::Event;
use crate::config::values::LogLevel;
use crate::model::RejectCount;
use queue::{LogFile, LogQueue};

/// Flush timeout at exit, in case the output is blocked.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(150);

/// Writes to stderr, or to a file once the daemon has detached. Logging never blocks.
#[derive(Clone, Debug)]
pub(super) struct Log {
    queue: LogQueue,
    style: LogStyle,
}

/// The prefix of each line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LogStyle {
    /// The time.
    Timestamped,
    /// No prefix, for interactive use.
    NoPrefix,
    /// The sd-daemon(3) priority. The journal adds the time.
    Journal,
}

impl Log {
    /// Installs the log as the global tracing subscriber.
    pub fn start(level: LogLevel, style: LogStyle, stalls: &StallTracker) -> io::Result<Self> {
        let log = Self { queue: LogQueue::start(stalls)?, style };
        let level = match level {
            LogLevel::Error => LevelFilter::ERROR,
            LogLevel::Warn => LevelFilter::WARN,
            LogLevel::Info => LevelFilter::INFO,
            LogLevel::Debug => LevelFilter::DEBUG,
        };
        let subscriber = tracing_subscriber::fmt()
            .with_max_level(level)
            .with_target(false)
            .with_ansi(false)
            .log_internal_errors(false)
            .with_writer(log.clone());

        // Fails only if a test starts two daemons in one process; the first subscriber stays.
        let _ = match style {
            LogStyle::Timestamped => subscriber.try_init(),
            LogStyle::NoPrefix | LogStyle::Journal => subscriber.without_time().try_init(),
        };
        Ok(log)
    }

    /// Redirects the log to a file.
    pub fn redirect_to(&self, path: &Path) -> io::Result<()> {
        self.queue.redirect_to(LogFile::open(path)?);
        Ok(())
    }

    /// Number of lines dropped because the output was blocked.
    pub fn dropped_line_count(&self) -> u64 {
        self.queue.dropped()
    }

    /// Flushes the log, with a short timeout.
    pub fn flush(&self) {
        self.queue.wait_until_written(FLUSH_TIMEOUT);
    }
}

/// The writer for a single line.
#[derive(Debug)]
pub(super) struct LogLine<'a> {
    queue: &'a LogQueue,
    prefix: &'static str,
}

impl io::Write for LogLine<'_> {
    /// Called once with the complete line.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.queue.push([self.prefix.as_bytes(), bytes].concat());
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'a> MakeWriter<'a> for Log {
    type Writer = LogLine<'a>;

    fn make_writer(&'a self) -> LogLine<'a> {
        LogLine { queue: &self.queue, prefix: "" }
    }

    fn make_writer_for(&'a self, meta: &Metadata<'_>) -> LogLine<'a> {
        let prefix = match self.style {
            LogStyle::Timestamped | LogStyle::NoPrefix => "",
            LogStyle::Journal => journal_priority_prefix(*meta.level()),
        };
        LogLine { queue: &self.queue, prefix }
    }
}

/// The syslog(3) priority prefix of a level.
fn journal_priority_prefix(level: Level) -> &'static str {
    match level {
        Level::ERROR => "<3>",
        Level::WARN => "<4>",
        Level::INFO => "<6>",
        Level::DEBUG | Level::TRACE => "<7>",
    }
}

/// Logs a membership event. `rate_limit_allows` decides whether a line of the given length may be logged.
pub(super) fn log_event(event: &Event, rate_limit_allows: impl FnOnce(usize) -> bool) {
    let line = match event {
        Event::Joined { name, address } => format!("joined: {name} ({address})"),
        Event::Left { name, address } => format!("left: {name} ({address})"),
        Event::Suspected { name, address, accuser: reporter } => {
            format!("suspected: {name} ({address}), missed heartbeats reported by {reporter}")
        }
        Event::Recovered { name, address } => format!("recovered: {name} ({address}) is responding again"),
        Event::Lost { name, address } => format!("lost: {name} ({address}), no report for six intervals"),
        Event::Isolated => {
            return warn!("isolated: no contact with any peer for 10 s; host data is becoming stale");
        }
        Event::Reconnected => return info!("reconnected: peers are reachable again"),
        Event::DuplicateId => {
            return warn!(
                "duplicate address: another daemon uses this host's address and port, possibly a clone; give one of them another address"
            );
        }
    };

    if rate_limit_allows(line.len()) {
        info!("{line}");
    }
}

/// Logs how many lines the rate limit suppressed.
pub(super) fn log_suppressed_line_count(lines: u64) {
    if lines > 0 {
        info!("suppressed {lines} more host events in the last minute; see peermon events");
    }
}

/// Summarises rejected datagrams.
#[derive(Debug, Default)]
pub(super) struct RejectedDatagramLogger {
    previous: Vec<RejectCount>,
}

impl RejectedDatagramLogger {
    /// Logs the increase in `rejects` since the last call, if any.
    pub fn log_new_rejections(&mut self, rejects: Vec<RejectCount>) {
        let previous_count =
            |reason: &str| self.previous.iter().find(|reject| reject.reason == reason).map_or(0, |reject| reject.count);
        let mut parts = Vec::new();
        for current in &rejects {
            let new_rejection_count = current.count.saturating_sub(previous_count(&current.reason));
            if new_rejection_count > 0 {
                let sender_suffix = current.last_sender.map_or_default(|sender| format!(" (last from {sender})"));
                parts.push(format!("{new_rejection_count} {}{sender_suffix}", current.reason));
            }
        }

        if !parts.is_empty() {
            info!("rejected datagrams in the last minute: {}", parts.join(", "));
        }
        self.previous = rejects;
    }
}
