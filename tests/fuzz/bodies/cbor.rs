//! Checks canonical CBOR with an independent codec.

use ciborium::Value;

/// Panics unless `bytes` are exactly one item in its shortest form.
pub fn check_canonical(bytes: &[u8]) {
    let mut rest = bytes;
    let value: Value = ciborium::from_reader(&mut rest).expect("accepted input is valid CBOR");
    assert!(rest.is_empty(), "{} bytes are left over", rest.len());
    let mut reencoded = Vec::new();
    ciborium::into_writer(&value, &mut reencoded).expect("writing to a Vec cannot fail");
    assert_eq!(reencoded, bytes, "accepted input was not in its shortest form");
}
