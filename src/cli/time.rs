//! Reads and prints times in the local time zone.

use jiff::tz::TimeZone;
use jiff::{Timestamp, Zoned};

use super::exit::{Exit, Failure};
use crate::model::parse::{self, ValueError};
use crate::os::clock;

/// The longest history that a daemon keeps, in seconds.
const HISTORY_SECONDS_MAX: u64 = 24 * 3_600;

fn to_local_time(unix_seconds: u64) -> Option<Zoned> {
    Some(Timestamp::from_second(unix_seconds.try_into().ok()?).ok()?.to_zoned(TimeZone::system()))
}

fn now() -> Zoned {
    to_local_time(clock::wall_seconds()).unwrap_or_default()
}

fn usage_error(error: ValueError) -> Failure {
    Failure::new(Exit::Usage, error, "")
}

/// Parses a time in the future and returns it as Unix time.
pub(crate) fn parse_future_time(text: &str) -> Result<u64, Failure> {
    Ok(parse::time::parse_future(text, &now()).map_err(usage_error)?.as_second().unsigned_abs())
}

/// Parses a time within the history and returns how many seconds ago it was.
pub(crate) fn parse_seconds_ago(text: &str) -> Result<u64, Failure> {
    let now = now();
    let time = parse::time::parse_past(text, &now).map_err(usage_error)?;
    match now.timestamp().as_second().abs_diff(time.as_second()) {
        seconds_ago @ 0..=HISTORY_SECONDS_MAX => Ok(seconds_ago),
        _ => Err(usage_error(ValueError::with_problem(text, "is too long ago: history covers at most 24 hours"))),
    }
}

fn format_local_strftime(unix_seconds: u64, layout: &str) -> String {
    to_local_time(unix_seconds).map_or_else(|| format!("@{unix_seconds}"), |time| time.strftime(layout).to_string())
}

/// Formats a Unix time as a local date and time.
pub(crate) fn format_local_time(unix_seconds: u64) -> String {
    format_local_strftime(unix_seconds, "%Y-%m-%dT%H:%M")
}

/// Formats a Unix time with seconds and the local offset, such as `2026-03-01T14:05:09+01:00`.
pub(crate) fn format_rfc3339(unix_seconds: u64) -> String {
    format_local_strftime(unix_seconds, "%Y-%m-%dT%H:%M:%S%:z")
}

/// Returns a function that formats "this many seconds ago" as the time that the local clock showed then.
pub(crate) fn past_time_formatter() -> impl Fn(u64) -> String {
    let now = clock::wall_seconds();
    move |seconds_ago| format_local_strftime(now.saturating_sub(seconds_ago), "%H:%M:%S")
}
