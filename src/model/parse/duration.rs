//! Durations: `30`, `90s`, `1.5h`, `1h30m`, `2 min 5 s`. `m` and `M` are both minutes; there is no unit for months.

use std::time::Duration;

use super::{ValueError, number};

/// The spellings of each unit, and its length in seconds.
const UNITS: [(&[&str], f64); 6] = [
    (&["ms", "msec"], 0.001),
    (&["s", "sec", "secs", "second", "seconds"], 1.0),
    (&["m", "min", "mins", "minute", "minutes"], 60.0),
    (&["h", "hr", "hrs", "hour", "hours"], 3_600.0),
    (&["d", "day", "days"], 86_400.0),
    (&["w", "week", "weeks"], 604_800.0),
];

/// About 30,000 years. Any longer, and adding the duration to a clock could overflow.
const SECONDS_MAX: f64 = 1e12;

/// Parses a duration. A number without a unit is seconds.
pub fn parse(text: &str) -> Result<Duration, ValueError> {
    let duration = number(text)
        .or_else(|| sum_parts_in_seconds(text))
        .filter(|seconds| *seconds <= SECONDS_MAX)
        .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    duration.ok_or_else(|| ValueError::expected(text, "a duration (such as 30s, 10m or 1h30m)"))
}

/// Formats a time limit so that [`parse`] accepts it: `0s`, `500ms`, `90s`.
pub(crate) fn format_limit(limit: Duration) -> String {
    if limit.is_zero() { "0s".to_owned() } else { format!("{limit:?}") }
}

/// Parses a time as Slurm does: `M`, `M:S`, `H:M:S`, `D-H`, `D-H:M` or `D-H:M:S`.
#[must_use]
pub fn parse_slurm(text: &str) -> Option<Duration> {
    let mut parts = text.trim().rsplitn(2, '-');
    let clock = parts.next()?;
    let fields = parts.chain(clock.split(':'));
    let values: Vec<u32> = fields.map(|field| field.parse().ok()).collect::<Option<_>>()?;

    let units: &[u64] = match (text.contains('-'), values.len()) {
        (true, ..=4) => &[86_400, 3_600, 60, 1],
        (false, 3) => &[3_600, 60, 1],
        (false, ..=2) => &[60, 1],
        _ => return None,
    };
    Some(Duration::from_secs(values.into_iter().zip(units).map(|(value, unit)| u64::from(value) * unit).sum()))
}

/// Adds up the parts in seconds. Each needs a unit, because `1h30` could mean 30 minutes or 30 seconds more than an hour.
fn sum_parts_in_seconds(text: &str) -> Option<f64> {
    let lowercase_text = text.trim().to_ascii_lowercase();
    let mut rest = lowercase_text.trim_prefix('+');
    let mut seconds = 0.0;
    loop {
        let (digits, remainder) = split_leading_chars(rest, |char| char.is_ascii_digit() || char == '.');
        let (unit, remainder) = split_leading_chars(remainder, |char| char.is_ascii_alphabetic());
        seconds += number(digits)? * UNITS.iter().find(|(names, _)| names.contains(&unit))?.1;
        if remainder.is_empty() {
            return Some(seconds);
        }
        rest = remainder;
    }
}

/// The leading characters that satisfy `is_part`, and the rest without leading spaces.
fn split_leading_chars(text: &str, is_part: fn(char) -> bool) -> (&str, &str) {
    let rest = text.trim_start_matches(is_part);
    (&text[..text.len() - rest.len()], rest.trim_start())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn parses_durations_with_unit_suffixes() {
        for (text, seconds) in
            [("30", 30), ("30M", 1800), ("30min", 1800), ("2H", 7200), ("1.5d", 129_600), ("2000ms", 2), (".5h", 1800)]
        {
            assert_eq!(parse(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
        for text in ["", "s", "-1", "-1s", "nan", "inf", "1h30", "1 30m", "2G", "5%", "1mo", "1,5h", "1e19", "1:30"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    proptest! {
        #![proptest_config(crate::model::parse::seeded_proptest_config())]

        #[test]
        fn compound_duration_sums_its_parts(
            (hours, minutes, seconds) in (0..999_u64, 0..99_u64, 0..99_u64),
            (hour_unit, minute_unit, second_unit) in (" ?(h|H|Hours) ?", " ?(m|M|min) ?", " ?(s|S|SEC) ?"),
        ) {
            let expected = Duration::from_secs(hours * 3600 + minutes * 60 + seconds);
            prop_assert_eq!(parse(&format!("{hours}{hour_unit}{minutes}{minute_unit}{seconds}{second_unit}")), Ok(expected));
        }

        #[test]
        fn duration_without_digits_is_rejected(text in "[^0-9]{0,12}") {
            prop_assert!(parse(&text).is_err());
        }
    }
}
