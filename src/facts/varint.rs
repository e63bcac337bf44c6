//! Two compact encodings for the values of facts: integers without their leading zero bytes, so that zero takes no
//! bytes, and sizes in one byte (`amount`).

/// Writes the bytes, most significant first.
pub(super) fn write<R>(number: u32, consume: impl FnOnce(&[u8]) -> R) -> R {
    consume(&number.to_be_bytes()[number.leading_zeros() as usize / 8..])
}

/// Returns `None` if the encoding is longer than necessary.
pub(super) fn read(bytes: &[u8]) -> Option<u32> {
    if bytes.len() > 4 || bytes.first() == Some(&0) {
        return None;
    }
    Some(bytes.iter().fold(0, |number, byte| number << 8 | u32::from(*byte)))
}

/// A one-byte logarithmic encoding of sizes, with four steps per doubling. Code 0 stands for anything below 1 MiB, and
/// reads as zero. The scale starts at code 1: codes 1 to 5 are 1, 1.19, 1.41, 1.68 and 2 MiB. Sizes on the scale are
/// rounded down by up to a sixth.
pub(super) mod amount {
    /// The code of an unknown size.
    pub const UNKNOWN_SIZE_CODE: u8 = u8::MAX;

    /// The steps of the first doubling.
    const LOG_SCALE_BASE_SIZES: [u64; 4] = [1 << 20, 1_246_974, 1_482_910, 1_763_488];

    /// The code of the largest size, over 3 EiB, which exceeds any disk.
    const SIZE_CODE_MAX: u8 = 4 * 42;

    pub fn write(bytes: Option<u64>) -> u8 {
        bytes.map_or(UNKNOWN_SIZE_CODE, |bytes| {
            // Find the highest code whose size does not exceed `bytes`. For speed, search down from the last code of
            // its doubling: 3 MiB lies in the second doubling, whose codes are 5 to 8.
            let doublings = (bytes >> 20).checked_ilog2().map_or(0, |log| log as u8 + 1);
            (0..=SIZE_CODE_MAX.min(4 * doublings)).rev().find(|code| size_code_to_bytes(*code) <= bytes).unwrap_or(0)
        })
    }

    pub fn read(code: u8) -> Option<u64> {
        (code != UNKNOWN_SIZE_CODE).then(|| size_code_to_bytes(code.min(SIZE_CODE_MAX)))
    }

    fn size_code_to_bytes(code: u8) -> u64 {
        let Some(code) = code.checked_sub(1) else { return 0 };
        LOG_SCALE_BASE_SIZES[usize::from(code % 4)] << (code / 4)
    }

    /// Whether the size must be published again: it has doubled or halved (four codes), or become known or unknown.
    pub fn is_significant_change(published: u8, current: u8) -> bool {
        (published == UNKNOWN_SIZE_CODE) != (current == UNKNOWN_SIZE_CODE) || published.abs_diff(current) >= 4
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn varint_uses_minimal_length() {
        for (number, bytes) in
            [(0, &[][..]), (1, &[1]), (255, &[255]), (256, &[1, 0]), (u32::MAX, &[255, 255, 255, 255])]
        {
            write(number, |written| assert_eq!(written, bytes));
            assert_eq!(read(bytes), Some(number));
        }
        assert_eq!((read(&[0]), read(&[1, 2, 3, 4, 5])), (None, None));
    }

    #[test]
    fn byte_count_encoding_error_is_bounded() {
        assert_eq!(amount::read(amount::write(None)), None);
        assert_eq!(amount::read(amount::write(Some(1_000_000))), Some(0));
        for bytes in (20..62).flat_map(|shift| [1 << shift, (1 << shift) + 12_345, (3 << shift) / 2]) {
            let decoded = amount::read(amount::write(Some(bytes))).unwrap();
            assert!(decoded <= bytes && decoded as f64 >= bytes as f64 * 0.84, "{bytes}: {decoded}");
        }
        assert!(amount::read(amount::write(Some(u64::MAX))) >= Some(1 << 61));
    }
}
