//! Human-readable numbers.

/// Formats hundredths, such as a load, with two decimal places.
pub fn format_hundredths(number: u64) -> String {
    format!("{}.{:02}", number / 100, number % 100)
}

/// `1 host`, `2 hosts`.
pub(crate) fn format_host_count(count: usize) -> String {
    if count == 1 { "1 host".to_owned() } else { format!("{count} hosts") }
}

/// Memory, from MiB: `512 MiB`, `5.9 GiB`, `128 GiB`, `1.5 TiB`.
pub fn format_mib(mib: u32) -> String {
    format_bytes(u64::from(mib) << 20)
}

/// Like [`format_mib`], but only if the text is less than that of `limit_mib`.
pub fn format_mib_below(mib: u32, limit_mib: u32) -> Option<String> {
    let text = format_mib(mib);
    (mib < limit_mib && text != format_mib(limit_mib)).then_some(text)
}

/// Formats bytes in the largest unit that gives at least 1: `17 B`, `1.5 KiB`, `128 MiB`.
pub fn format_bytes(bytes: u64) -> String {
    if bytes < 1024 {
        return format!("{bytes} B");
    }

    // The size in tenths of a unit of `2^shift` bytes, rounded. 10,240 tenths make the next unit.
    let tenths_of_unit = |shift: u32| (u128::from(bytes) * 10 + (1 << (shift - 1))) >> shift;
    let mut shift = 10;
    let mut unit = "KiB";
    for larger_unit in ["MiB", "GiB", "TiB"] {
        if tenths_of_unit(shift) < 10_240 {
            break;
        }
        shift += 10;
        unit = larger_unit;
    }

    // Values with three integer digits need no decimals.
    match tenths_of_unit(shift) {
        tenths_of_unit @ 0..1000 => format!("{}.{} {unit}", tenths_of_unit / 10, tenths_of_unit % 10),
        tenths_of_unit => format!("{} {unit}", (tenths_of_unit + 5) / 10),
    }
}

/// An age, from hundredths of a second: `1.5 s`, then as [`format_duration`].
pub fn format_age(hundredths: u64) -> String {
    // Round up, so that data never looks fresher than it is.
    let tenths_of_unit = hundredths.div_ceil(10);
    if tenths_of_unit < 1000 {
        format!("{}.{} s", tenths_of_unit / 10, tenths_of_unit % 10)
    } else {
        format_duration(hundredths / 100)
    }
}

/// A span, from seconds, in its two largest units: `45 s`, `2 min 5 s`, `3 h 12 min`, `12 d 4 h`.
pub fn format_duration(seconds: u64) -> String {
    const SECONDS_PER_MINUTE: u64 = 60;
    const SECONDS_PER_HOUR: u64 = 60 * SECONDS_PER_MINUTE;
    const SECONDS_PER_DAY: u64 = 24 * SECONDS_PER_HOUR;

    match seconds {
        0..SECONDS_PER_MINUTE => format!("{seconds} s"),
        SECONDS_PER_MINUTE..SECONDS_PER_HOUR => {
            format!("{} min {} s", seconds / SECONDS_PER_MINUTE, seconds % SECONDS_PER_MINUTE)
        }
        SECONDS_PER_HOUR..SECONDS_PER_DAY => {
            format!("{} h {} min", seconds / SECONDS_PER_HOUR, seconds % SECONDS_PER_HOUR / SECONDS_PER_MINUTE)
        }
        _ => format!("{} d {} h", seconds / SECONDS_PER_DAY, seconds % SECONDS_PER_DAY / SECONDS_PER_HOUR),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_and_durations_use_readable_units() {
        assert_eq!([0, 7, 120, 12_345].map(format_hundredths), ["0.00", "0.07", "1.20", "123.45"]);
        assert_eq!(
            [0, 7, 512, 1023, 1024, 6042, 131_072, 1_048_575, 1_572_864, u32::MAX].map(format_mib),
            [
                "0 B", "7.0 MiB", "512 MiB", "1023 MiB", "1.0 GiB", "5.9 GiB", "128 GiB", "1.0 TiB", "1.5 TiB",
                "4096 TiB"
            ]
        );
        assert_eq!(
            [0, 1, 150, 9990, 9991, 12_500].map(format_age),
            ["0.0 s", "0.1 s", "1.5 s", "99.9 s", "1 min 39 s", "2 min 5 s"]
        );
        assert_eq!(
            [0, 59, 60, 3599, 3600, 86_399, 86_400, 1_051_200].map(format_duration),
            ["0 s", "59 s", "1 min 0 s", "59 min 59 s", "1 h 0 min", "23 h 59 min", "1 d 0 h", "12 d 4 h"]
        );
        assert_eq!(
            [0, 1023, 1024, 1536, 3 << 30, u64::MAX].map(format_bytes),
            ["0 B", "1023 B", "1.0 KiB", "1.5 KiB", "3.0 GiB", "16777216 TiB"]
        );
    }
}
