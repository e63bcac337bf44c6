//! Sizes: `512M`, `1.5 GiB`, `32gb`. All units are powers of 1024, as in Slurm and systemd.

use super::{ValueError, excerpt, number};

/// The prefixes in order: each is 1024 times the previous one.
const UNIT_PREFIXES: [&str; 5] = ["K", "M", "G", "T", "P"];

/// Sizes stay below 2^63 bytes, so that two can be added.
const BYTES_MAX: f64 = 9e18;

/// A smaller amount of memory without a unit is almost certainly missing its unit.
const UNITLESS_MEMORY_BYTES_MIN: f64 = 1_048_576.0;

/// From here up, a number without a unit was more likely meant as MiB than as GiB.
const MIB_SUGGESTION_THRESHOLD: f64 = 1000.0;

/// Parses a size in bytes. A number without a unit is bytes.
pub fn bytes(text: &str) -> Result<u64, ValueError> {
    let invalid_size_error = || ValueError::expected(text, "a size (such as 512M or 2G)");
    let uppercase_text = text.trim().to_ascii_uppercase();
    let digits = uppercase_text.trim_end_matches(|char: char| char.is_ascii_alphabetic());
    let unit = &uppercase_text[digits.len()..];

    let power = match unit.trim_suffix('B') {
        "" => 0,
        unit => {
            let prefix = unit.trim_suffix('I');
            1 + UNIT_PREFIXES.iter().position(|known| *known == prefix).ok_or_else(invalid_size_error)?
        }
    };

    let bytes = number(digits).ok_or_else(invalid_size_error)? * (1_u64 << (10 * power)) as f64;
    if (0.0..BYTES_MAX).contains(&bytes) { Ok(bytes as u64) } else { Err(invalid_size_error()) }
}

/// Parses an amount of memory or disk space: like [`bytes`], but rejects a non-zero number below 1 MiB that has no unit.
pub fn parse_memory(text: &str) -> Result<u64, ValueError> {
    match number(text) {
        Some(bare) if bare > 0.0 && bare < UNITLESS_MEMORY_BYTES_MIN => {
            let unit = if bare < MIB_SUGGESTION_THRESHOLD { 'G' } else { 'M' };
            Err(ValueError::with_problem(
                text,
                format_args!("has no unit; did you mean {}{unit}?", excerpt(text.trim())),
            ))
        }
        Some(_) | None => bytes(text),
    }
}

/// Formats `bytes` in the largest unit that loses nothing: `32G`, `1536M`, `17B`.
#[must_use]
pub fn format_exact(bytes: u64) -> String {
    match (bytes.trailing_zeros() as usize / 10).min(UNIT_PREFIXES.len()) {
        power if power == 0 || bytes == 0 => format!("{bytes}B"),
        power => format!("{}{}", bytes >> (10 * power), UNIT_PREFIXES[power - 1]),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn parses_sizes_with_unit_suffixes() {
        for (text, expected) in
            [("0", 0), ("1000", 1000), ("512m", 512 << 20), ("1.5 KiB", 1536), ("1e9", 1_000_000_000)]
        {
            assert_eq!(bytes(text), Ok(expected), "{text}");
        }
        for text in ["", "G", "-1G", "2X", "nan", "inf", "1e30T", "1,5G", "2h", "5%", "1iB", "1 2G"] {
            assert!(bytes(text).is_err(), "{text}");
        }
    }

    #[test]
    fn small_memory_size_without_unit_is_rejected() {
        for (text, suggestion) in [("32", "32G"), ("0.5", "0.5G"), ("16000", "16000M")] {
            assert!(parse_memory(text).unwrap_err().to_string().ends_with(&format!("did you mean {suggestion}?")));
        }
        assert_eq!(["0", "32B", "1048576"].map(parse_memory), [Ok(0), Ok(32), Ok(1 << 20)]);
    }

    proptest! {
        #![proptest_config(crate::model::parse::seeded_proptest_config())]

        #[test]
        fn size_units_parse_in_any_case_and_spacing(count in 0..8000_u64, power in 1..=4_usize, lower: bool, space in " {0,2}", suffix in "[iI]?[bB]?") {
            let prefix = if lower { UNIT_PREFIXES[power - 1].to_lowercase() } else { UNIT_PREFIXES[power - 1].to_owned() };
            prop_assert_eq!(parse_memory(&format!("{space}{count}{space}{prefix}{suffix}{space}")), Ok(count << (10 * power)));
        }

        #[test]
        fn size_round_trips_through_exact_format(count in 0..1_u64 << 20, shift in 0..42) {
            prop_assert_eq!(parse_memory(&format_exact(count << shift)), Ok(count << shift));
        }

        #[test]
        fn size_without_digits_is_rejected(text in "[^0-9]{0,12}") {
            prop_assert!(bytes(&text).is_err());
        }
    }
}
