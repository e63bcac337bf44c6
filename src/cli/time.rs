//! Reads and prints times in the local time zone.

use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};

use super::exit::{Exit, Failure};
use crate::model::HistoryPeriod;
use crate::model::parse::{self, ValueError};
use crate::os::clock;

fn to_local_time(unix_seconds: u64) -> Option<ZonedDateTime> {
    Some(Timestamp::from_second(unix_seconds.try_into().ok()?).ok()?.to_zoned_datetime(TimeZone::system()))
}

fn now() -> ZonedDateTime {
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
        seconds_ago @ 0..=HistoryPeriod::MONTH_SECONDS => Ok(seconds_ago),
        _ => {
            Err(usage_error(ValueError::with_problem(text, "is too long ago: history covers at most 30 days; try 30d")))
        }
    }
}

/// Parses `--since` and `--until`. The default start is a day ago or, if the end is older than that, a day before the end.
pub(crate) fn parse_period(since: Option<&str>, until: Option<&str>) -> Result<HistoryPeriod, Failure> {
    let until_seconds = until.map_or(Ok(0), parse_seconds_ago)?;
    let since_seconds = match since {
        Some(since) => parse_seconds_ago(since)?,
        None if until_seconds < HistoryPeriod::DAY_SECONDS => HistoryPeriod::DAY_SECONDS,
        None => (until_seconds + HistoryPeriod::DAY_SECONDS).min(HistoryPeriod::MONTH_SECONDS),
    };

    if since_seconds < until_seconds {
        let hint = since.and_then(|since| overnight_hint(since, until_seconds));
        let [since, until] = [since_seconds, until_seconds].map(format_past_date_time);
        let message = format!("--since ({since}) is later than --until ({until})");
        return Err(Failure::new(Exit::Usage, message, hint.as_deref().unwrap_or("swap them, or give their dates")));
    }
    Ok(HistoryPeriod { since_seconds, until_seconds })
}

/// A time of day means its latest occurrence, so a range such as 22:00 to 06:00 is reversed while it is in progress.
fn overnight_hint(since: &str, until_seconds: u64) -> Option<String> {
    if !parse::time::is_time_of_day(since) {
        return None;
    }
    let until = to_local_time(clock::wall_seconds().saturating_sub(until_seconds))?;
    let start = format_local_time(parse::time::parse_past(since, &until).ok()?.as_second().unsigned_abs());
    Some(format!("omit --until to end now, or use --since {start} for the earlier period"))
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

/// Formats the local day and time of `seconds_ago`.
pub(crate) fn format_past_date_time(seconds_ago: u64) -> String {
    past_time_formatter(HistoryPeriod::MONTH_SECONDS)(seconds_ago)
}

/// Returns a function that formats "this many seconds ago" as the time that the local clock showed then. It includes
/// the date if `oldest_seconds` is more than a day.
pub(crate) fn past_time_formatter(oldest_seconds: u64) -> impl Fn(u64) -> String {
    let now = clock::wall_seconds();
    let layout = if oldest_seconds > HistoryPeriod::DAY_SECONDS { "%a %Y-%m-%d %H:%M:%S" } else { "%H:%M:%S" };
    move |seconds_ago| format_local_strftime(now.saturating_sub(seconds_ago), layout)
}
