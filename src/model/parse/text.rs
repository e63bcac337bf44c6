//! Decoding of text files, whichever editor or system wrote them.

/// The encoding of a text file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// UTF-8, with invalid bytes read as Latin-1.
    Utf8,
    /// UTF-16, little-endian.
    Utf16Le,
    /// UTF-16, big-endian.
    Utf16Be,
}

impl Encoding {
    /// UTF-16 is recognised by its byte order mark, or by an ASCII first character.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        match bytes {
            [0xff, 0xfe, ..] | [1..=0x7f, 0, ..] => Self::Utf16Le,
            [0xfe, 0xff, ..] | [0, 1..=0x7f, ..] => Self::Utf16Be,
            _ => Self::Utf8,
        }
    }

    /// Encodes `text`, without a byte order mark.
    #[must_use]
    pub fn encode(self, text: &str) -> Vec<u8> {
        match self {
            Self::Utf8 => text.into(),
            Self::Utf16Le => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            Self::Utf16Be => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        }
    }
}

/// Decodes a text file and converts CRLF and lone CR to LF.
///
/// Byte order marks are dropped everywhere, because concatenated files have them in the middle.
#[must_use]
pub fn decode(bytes: &[u8]) -> String {
    // Large enough never to grow: that would leave a copy of a key in freed memory.
    let mut text = String::with_capacity(2 * bytes.len() + 2);
    let mut is_after_carriage_return = false;
    let push = |char: char| {
        match char {
            '\u{feff}' => {}
            '\n' if is_after_carriage_return => {}
            '\r' => text.push('\n'),
            char => text.push(char),
        }
        is_after_carriage_return = char == '\r';
    };

    match Encoding::of(bytes) {
        Encoding::Utf16Le => decode_utf16_bytes(bytes, u16::from_le_bytes).for_each(push),
        Encoding::Utf16Be => decode_utf16_bytes(bytes, u16::from_be_bytes).for_each(push),
        Encoding::Utf8 => bytes
            .utf8_chunks()
            .flat_map(|chunk| chunk.valid().chars().chain(chunk.invalid().iter().map(|byte| char::from(*byte))))
            .for_each(push),
    }
    text
}

fn decode_utf16_bytes(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> impl Iterator<Item = char> {
    let units = bytes.chunks(2).map(move |pair| pair.try_into().map_or(char::REPLACEMENT_CHARACTER as u16, unit));
    char::decode_utf16(units).map(|char| char.unwrap_or(char::REPLACEMENT_CHARACTER))
}

/// The non-empty lines of `text`, numbered from 1, without `#` comments and surrounding spaces.
pub fn content_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    text.lines()
        .zip(1..)
        .map(|(line, number)| (number, line.split('#').next().unwrap_or("").trim()))
        .filter(|(_, line)| !line.is_empty())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn latin1_text_is_decoded() {
        assert_eq!(decode(b"# B\xfcro\nnode1"), "# B\u{fc}ro\nnode1");
    }

    proptest! {
        #![proptest_config(crate::model::parse::seeded_proptest_config())]

        #[test]
        fn decodes_any_encoding_and_line_ending(text in "[a-z#][a-z \u{fc}\u{4e2d}\u{1f600}\n]{0,30}", bom in "\u{feff}?", line_ending in "\n|\r\n|\r") {
            let file_text = bom + &text.replace('\n', &line_ending);
            prop_assert_eq!(&decode(file_text.as_bytes()), &text);
            for order in [u16::to_le_bytes, u16::to_be_bytes] {
                prop_assert_eq!(&decode(&file_text.encode_utf16().flat_map(order).collect::<Vec<u8>>()), &text);
            }
        }
    }
}
