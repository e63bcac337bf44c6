//! The subset of canonical CBOR that metrics, gossip and the client protocol share. This module does no I/O.
//!
//! Untrusted input is checked against [`limits`] as it is decoded.

mod canonical;
pub mod limits;
mod values;

pub(crate) use canonical::{CborError, Reader, Writer, header_len};
pub(crate) use values::check_unique;

/// Decodes hexadecimal digits, ignoring white space.
#[cfg(test)]
pub(crate) fn decode_hex(text: &str) -> Vec<u8> {
    let digits: Vec<u32> =
        text.split_whitespace().flat_map(str::chars).map(|digit| digit.to_digit(16).unwrap()).collect();
    assert_eq!(digits.len() % 2, 0, "{text}");
    digits.chunks(2).map(|pair| (pair[0] << 4 | pair[1]) as u8).collect()
}
