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
const LAST_WORDS_TAKE: Duration = Duration::from_millis(150);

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
    Stamped,
    /// No prefix, for interactive use.
    Bare,
    /// The sd-daemon(3) priority. The journal adds the time.
    Journal,
}

impl Log {
    /// Installs the log as the global tracing subscriber.
    pub fn start(level: LogLevel, style: LogStyle, board: &StallTracker) -> io::Result<Self> {
        let log = Self { queue: LogQueue::start(board)?, style };
        let level = match level {
            LogLevel::Error => LevelFilter::ERROR,
            LogLevel::Warn => LevelFilter::WARN,
            LogLevel::Info => LevelFilter::INFO,
            LogLevel::Debug => LevelFilter::DEBUG,
        };
        let lines = tracing_subscriber::fmt()
            .with_max_level(level)
            .with_target(false)
            .with_ansi(false)
            .log_internal_errors(false)
            .with_writer(log.clone());
        // Fails only if a test starts two daemons in one process; the first subscriber stays.
        let _ = match style {
            LogStyle::Stamped => lines.try_init(),
            LogStyle::Bare | LogStyle::Journal => lines.without_time().try_init(),
        };
        Ok(log)
    }

    /// Redirects the log to a file.
    pub fn turn_to(&self, path: &Path) -> io::Result<()> {
        self.queue.turn_to(LogFile::open(path)?);
        Ok(())
    }

    /// Number of lines dropped because the output was blocked.
    pub fn dropped(&self) -> u64 {
        self.queue.dropped()
    }

    /// Flushes the log, with a short timeout.
    pub fn finish(&self) {
        self.queue.wait_until_written(LAST_WORDS_TAKE);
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
        self.queue.put([self.prefix.as_bytes(), bytes].concat());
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
            LogStyle::Stamped | LogStyle::Bare => "",
            LogStyle::Journal => priority(*meta.level()),
        };
        LogLine { queue: &self.queue, prefix }
    }
}

/// The syslog(3) priority prefix of a level.
fn priority(level: Level) -> &'static str {
    match level {
        Level::ERROR => "<3>",
        Level::WARN => "<4>",
        Level::INFO => "<6>",
        Level::DEBUG | Level::TRACE => "<7>",
    }
}

/// Logs a membership event. `allows` applies the rate limit to a line of the given length.
pub(super) fn tell(event: &Event, allows: impl FnOnce(usize) -> bool) {
    let line = match event {
        Event::Joined { name, address } => format!("joined: {name} ({address})"),
        Event::Left { name, address } => format!("left: {name} ({address})"),
        Event::Suspected { name, address, by } => {
            format!("suspected: {name} ({address}), missed heartbeats reported by {by}")
        }
        Event::Recovered { name, address } => format!("recovered: {name} ({address}) is responding again"),
        Event::Lost { name, address } => format!("lost: {name} ({address}), no report for six intervals"),
        Event::Isolated => {
            return warn!("isolated: no contact with any peer for 10 s; host data is becoming stale");
        }
        Event::Reconnected => return info!("reconnected: peers are reachable again"),
        Event::Twin => {
            return warn!(
                "duplicate address: another daemon uses this host's address and port, possibly a clone; give one of them another address"
            );
        }
    };
    if allows(line.len()) {
        info!("{line}");
    }
}

/// Logs how many lines the rate limit suppressed.
pub(super) fn tell_left_out(lines: u64) {
    if lines > 0 {
        info!("suppressed {lines} more host events in the last minute; see peermon events");
    }
}

/// Summarises rejected datagrams.
#[derive(Debug, Default)]
pub(super) struct RejectSummary {
    before: Vec<RejectCount>,
}

impl RejectSummary {
    /// Logs the increase in `rejects` since the last call, if any.
    pub fn tell(&mut self, rejects: Vec<RejectCount>) {
        let counted = |reason: &str| self.before.iter().find(|one| one.reason == reason).map_or(0, |one| one.count);
        let mut parts = Vec::new();
        for now in &rejects {
            let new = now.count.saturating_sub(counted(&now.reason));
            if new > 0 {
                let from = now.last_sender.map_or(String::new(), |sender| format!(" (last from {sender})"));
                parts.push(format!("{new} {}{from}", now.reason));
            }
        }
        if !parts.is_empty() {
            info!("rejected datagrams in the last minute: {}", parts.join(", "));
        }
        self.before = rejects;
    }
}
