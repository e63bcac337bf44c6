//! Reads and prints times in the local time zone.

use jiff::tz::TimeZone;
use jiff::{Timestamp, Zoned};

use super::exit::{Exit, Failure};
use crate::model::parse::{self, ValueError};
use crate::os::clock;

/// The longest history that a daemon keeps, in seconds.
const HISTORY_MAX: u64 = 24 * 3_600;

fn local(unix_seconds: u64) -> Option<Zoned> {
    Some(Timestamp::from_second(unix_seconds.try_into().ok()?).ok()?.to_zoned(TimeZone::system()))
}

fn now() -> Zoned {
    local(clock::wall_seconds()).unwrap_or_default()
}

fn invalid(error: ValueError) -> Failure {
    Failure::new(Exit::Usage, error, "")
}

/// Parses a time in the future and returns it as Unix time.
pub(crate) fn to_come(text: &str) -> Result<u64, Failure> {
    Ok(parse::time::future(text, &now()).map_err(invalid)?.as_second().unsigned_abs())
}

/// Parses a time within the history and returns how many seconds ago it was.
pub(crate) fn gone(text: &str) -> Result<u64, Failure> {
    let now = now();
    let then = parse::time::past(text, &now).map_err(invalid)?;
    match now.timestamp().as_second().abs_diff(then.as_second()) {
        ago @ 0..=HISTORY_MAX => Ok(ago),
        _ => Err(invalid(ValueError::about(text, "is too long ago: history covers at most 24 hours"))),
    }
}

fn format(unix_seconds: u64, layout: &str) -> String {
    local(unix_seconds).map_or_else(|| format!("@{unix_seconds}"), |at| at.strftime(layout).to_string())
}

/// Formats a Unix time as a local date and time.
pub(crate) fn shown(at: u64) -> String {
    format(at, "%Y-%m-%dT%H:%M")
}

/// Returns a function that formats "this many seconds ago" as the time that the local clock showed then.
pub(crate) fn clock_here() -> impl Fn(u64) -> String {
    let now = clock::wall_seconds();
    move |ago| format(now.saturating_sub(ago), "%H:%M:%S")
}
