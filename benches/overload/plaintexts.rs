//! Plaintexts that an attacker with the cluster key could send to waste decoding time.

/// Returns named inputs with a high decoding cost per byte (the smallest items, the deepest nesting, the most
/// elements), and two malformed ones.
pub fn hostile() -> Vec<(&'static str, Vec<u8>)> {
    let wrap_in_unknown_records = |item: &[u8]| {
        let mut content = vec![0x00, 0x46, 1, 2, 3, 4, 5, 6, 0x01, 0x01];
        while content.len() + item.len() <= 400 {
            content.extend_from_slice(item);
        }
        let mut bytes = vec![0x82, 0x01, 0x82];
        for _ in 0..2 {
            bytes.extend([0x82, 0x04, 0x59]);
            bytes.extend(u16::try_from(content.len()).unwrap().to_be_bytes());
            bytes.extend(&content);
        }
        bytes
    };
    let mut ids = vec![0x82, 0x09, 0x98, 160];
    (0..160u8).for_each(|id| ids.extend([0x46, 0, 0, 0, 0, 0, id]));
    vec![
        ("hostile: trailing small items", wrap_in_unknown_records(&[0x00])),
        ("hostile: trailing nested arrays", wrap_in_unknown_records(&[0x81, 0x81, 0x81, 0x81, 0x00])),
        ("hostile: a list of ids", ids),
        ("hostile: an oversized length", vec![0x82, 0x01, 0x9b, 0, 0, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff]),
        ("hostile: noise", (0..1_168u32).map(|byte| (byte.wrapping_mul(2_654_435_761) >> 24) as u8).collect()),
    ]
}
