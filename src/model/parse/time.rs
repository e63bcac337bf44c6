//! Points in time: `2h`, `18:00`, `tomorrow 8am`, `monday`, `2027-01-15`, `2027-01-15T08:00Z`, `@1800000000`.
//!
//! The caller supplies the current time and time zone. Days are calendar days, so `08:00` is 08:00 on the clock even across a
//! daylight saving change. A day without a time means its start.

use jiff::civil::{Date, Time};
use jiff::tz::{AmbiguousOffset, TimeZone};
use jiff::{Timestamp, ToSpan, ZonedDateTime};

use super::{ValueError, duration, excerpt, number};

const WEEKDAYS: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum TimeDirection {
    Future,
    Past,
}

/// Parses a time after `now`. A time of day or a weekday means its next occurrence.
pub fn parse_future(text: &str, now: &ZonedDateTime) -> Result<Timestamp, ValueError> {
    let times = candidate_times(text, now, TimeDirection::Future)
        .ok_or_else(|| invalid_time_error(text, "a time (such as 2h, 18:00, 'tomorrow 08:00' or YYYY-MM-DD)"))?;
    times
        .into_iter()
        .filter(|time| *time > now.timestamp())
        .min()
        .ok_or_else(|| ValueError::with_problem(text, "is in the past"))
}

/// Parses a time no later than `now`. A time of day or a weekday means its latest occurrence.
pub fn parse_past(text: &str, now: &ZonedDateTime) -> Result<Timestamp, ValueError> {
    let span = text.trim().trim_start_matches('-').trim_end_matches("ago").trim_end();
    if span.strip_suffix('M').and_then(number).is_some() {
        return Err(ValueError::with_problem(
            text,
            "could mean minutes or months; write 1m for a minute, or 30d for a month",
        ));
    }
    let times = candidate_times(text, now, TimeDirection::Past).ok_or_else(|| {
        invalid_time_error(text, "a time (such as 2h, 30d, 03:10, 'yesterday 22:00' or YYYY-MM-DDTHH:MM)")
    })?;
    let latest = times.into_iter().filter(|time| *time <= now.timestamp()).max();
    latest.ok_or_else(|| ValueError::with_problem(text, "is in the future"))
}

/// Whether `text` is a time without a day, such as `22:00` or `10 pm`.
pub(crate) fn is_time_of_day(text: &str) -> bool {
    time_of_day(&text.to_ascii_lowercase().replace(' ', "")).is_some()
}

fn invalid_time_error(text: &str, expected: &str) -> ValueError {
    if number(text).is_some_and(|number| number > 0.0) {
        return ValueError::with_problem(
            text,
            format_args!("has no unit; did you mean {0}m or {0}h?", excerpt(text.trim())),
        );
    }
    ValueError::expected(text, expected)
}

/// Every instant near `now` that `text` can mean. `18:00` gives one for each day within a week of today. Returns `None`
/// if `text` is not a time.
fn candidate_times(text: &str, now: &ZonedDateTime, direction: TimeDirection) -> Option<Vec<Timestamp>> {
    let text = text.trim().to_ascii_lowercase();
    if text == "now" {
        return Some(vec![now.timestamp()]);
    }

    let parse_unix_time = || Timestamp::from_second(text.strip_prefix('@')?.parse().ok()?).ok();
    let parse_with_utc_offset = || text.to_ascii_uppercase().replace(" +", "+").replace(" -", "-").parse().ok();
    match parse_relative(&text, now.timestamp(), direction).or_else(parse_unix_time).or_else(parse_with_utc_offset) {
        Some(time) => Some(vec![time]),
        None => match text.strip_suffix('z').or_else(|| text.strip_suffix("utc")) {
            Some(text) => parse_calendar_times(text, &now.with_time_zone(TimeZone::UTC)),
            None => parse_calendar_times(&text, now),
        },
    }
}

/// `2h`, `in 2h`, `now+2h`, `2h ago`, `-2h`. A bare number could be seconds or an hour of the day, so it is rejected.
fn parse_relative(text: &str, now: Timestamp, direction: TimeDirection) -> Option<Timestamp> {
    let text = text.trim_prefix("now").trim_start();
    let past_offset =
        text.strip_prefix('-').or_else(|| text.strip_suffix("ago")).map(|text| (text, TimeDirection::Past));
    let future_offset =
        text.strip_prefix('+').or_else(|| text.strip_prefix("in ")).map(|text| (text, TimeDirection::Future));
    let (text, direction) = past_offset.or(future_offset).unwrap_or((text, direction));
    if number(text).is_some() {
        return None;
    }

    let span = duration::parse(text).ok()?;
    match direction {
        TimeDirection::Future => now.checked_add(span).ok(),
        TimeDirection::Past => now.checked_sub(span).ok(),
    }
}

/// A day, a time of day or both, in the time zone of `now`.
fn parse_calendar_times(text: &str, now: &ZonedDateTime) -> Option<Vec<Timestamp>> {
    let text = text.replace(" am", "am").replace(" pm", "pm");
    // A `t` after a digit separates date and time, as in `2027-01-15t08:00`. Any other belongs to a word such as
    // `today`.
    let words: Vec<&str> = match text.split_once('t') {
        Some((date, time)) if date.ends_with(|char: char| char.is_ascii_digit()) => vec![date, time.trim()],
        Some(_) | None => text.split_whitespace().collect(),
    };

    let today = now.date();
    let parse_day_and_time = |day: &str, time: &str| candidate_dates(day, today).zip(time_of_day(time));
    let (days, time) = match words[..] {
        [word] => parse_day_and_time(word, "00:00")
            .or_else(|| Some((surrounding_days(today).collect(), time_of_day(word)?)))?,
        [first, second] => parse_day_and_time(first, second).or_else(|| parse_day_and_time(second, first))?,
        // This is the form that `peermon events` prints. The weekday must be that of the date.
        [weekday, date, time] => {
            let (days, time) = parse_day_and_time(date, time)?;
            if !candidate_dates(weekday, days[0])?.contains(&days[0]) {
                return None;
            }
            (days, time)
        }
        _ => return None,
    };

    let mut times = Vec::new();
    for day in days {
        let local = now.time_zone().to_ambiguous_timestamp(day.to_datetime(time));
        // When the clocks go back, an hour occurs twice.
        if matches!(local.offset(), AmbiguousOffset::Fold { .. }) {
            times.push(local.later().ok()?);
        }
        times.push(local.compatible().ok()?);
    }
    Some(times)
}

/// The days from a week before `today` to a week after.
fn surrounding_days(today: Date) -> impl Iterator<Item = Date> {
    (-7..=7_i32).filter_map(move |offset| today.checked_add(offset.days()).ok())
}

fn candidate_dates(word: &str, today: Date) -> Option<Vec<Date>> {
    if let Some(weekday) = WEEKDAYS.iter().position(|name| word.len() >= 3 && name.starts_with(word)) {
        return Some(
            surrounding_days(today).filter(|day| day.weekday().to_monday_zero_offset() as usize == weekday).collect(),
        );
    }

    let date = match word {
        "today" => Ok(today),
        "tomorrow" => today.tomorrow(),
        "yesterday" => today.yesterday(),
        // Without a four-digit year the order of the parts is ambiguous.
        _ if word.find('-') != Some(4) => return None,
        _ => Date::strptime("%Y-%m-%d", word),
    };
    Some(vec![date.ok()?])
}

fn time_of_day(word: &str) -> Option<Time> {
    let word = match word {
        "noon" => "12:00",
        "midnight" => "00:00",
        word => word,
    };
    ["%H:%M", "%H:%M:%S%.f", "%I%P", "%I:%M%P"].into_iter().find_map(|format| Time::strptime(format, word).ok())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// In 2027 the clocks go forward on 28 March and back on 31 October, both at 01:00 UTC.
    fn berlin_time_zone() -> TimeZone {
        TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap()
    }

    fn utc_to_berlin_time(utc: &str) -> ZonedDateTime {
        format!("2027-{utc}Z").parse::<Timestamp>().unwrap().to_zoned_datetime(berlin_time_zone())
    }

    #[test]
    fn future_times_parse_correctly_across_dst_change() {
        let saturday = utc_to_berlin_time("03-27T20:00");
        for (texts, expected) in [
            (
                &["08:00", "8:00", "8 AM", "Tomorrow 08:00", "8am tomorrow", "sun 8:00", "2027-03-28T08:00"][..],
                "03-28T06:00",
            ),
            (&["2027-3-28 8:00:00", "2027-03-28T06:00Z", "2027-03-28 07:00 +01:00", "06:00Z", "10H"], "03-28T06:00"),
            (&["30M", "30min", "in 30 minutes", "now+30m", "21:30", "9:30pm"], "03-27T20:30"),
            (&["tomorrow", "2027-03-28", "midnight"], "03-27T23:00"),
            (&["02:30"], "03-28T01:30"),
            (&["saturday"], "04-02T22:00"),
        ] {
            for text in texts {
                assert_eq!(parse_future(text, &saturday), Ok(utc_to_berlin_time(expected).timestamp()), "{text}");
            }
        }
        assert_eq!(
            parse_future("08:00", &utc_to_berlin_time("10-30T20:00")),
            Ok(utc_to_berlin_time("10-31T07:00").timestamp())
        );
    }

    #[test]
    fn ambiguous_dst_hour_resolves_to_nearest_instant() {
        assert_eq!(
            parse_future("02:30", &utc_to_berlin_time("10-31T00:45")),
            Ok(utc_to_berlin_time("10-31T01:30").timestamp())
        );
        assert_eq!(
            parse_past("02:30", &utc_to_berlin_time("10-31T01:15")),
            Ok(utc_to_berlin_time("10-31T00:30").timestamp())
        );
    }

    #[test]
    fn explicit_date_is_not_shifted_to_another_day() {
        let now = utc_to_berlin_time("06-01T12:00");
        for text in ["2027-06-01 09:00", "today 09:00", "2h ago"] {
            assert!(parse_future(text, &now).unwrap_err().to_string().contains("in the past"), "{text}");
        }
        assert!(parse_past("2027-06-01 18:00", &now).unwrap_err().to_string().contains("in the future"));
        assert_eq!(parse_past("18:00", &now), Ok(utc_to_berlin_time("05-31T16:00").timestamp()));
        for text in ["", "z", "18", "25:00", "2027-02-30", "01/02/2028", "01-02-28", "2G", "soon", "99999999999d"] {
            assert!(parse_future(text, &now).is_err() && parse_past(text, &now).is_err(), "{text}");
        }
    }

    proptest! {
        #![proptest_config(crate::model::parse::seeded_proptest_config())]

        #[test]
        fn printed_times_round_trip(change in prop::sample::select(vec!["03-28T01:00", "10-31T01:00"]), minutes in -1500..1500_i32) {
            let instant = (utc_to_berlin_time(change).timestamp() + minutes.minutes()).to_zoned_datetime(berlin_time_zone());
            for format in ["%Y-%m-%dT%H:%M", "%H:%M:%S", "%Y-%m-%dT%H:%M:%S%:z", "@%s"] {
                let text = instant.strftime(format).to_string();
                prop_assert_eq!(parse_future(&text, &(&instant - 50.minutes())), Ok(instant.timestamp()), "{}", text);
                prop_assert_eq!(parse_past(&text, &(&instant + 50.minutes())), Ok(instant.timestamp()), "{}", text);
            }
        }
    }
}
