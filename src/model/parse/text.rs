//! Decoding of text files, whichever editor or system wrote them.

use encoding_rs::UTF_8;
use zeroize::Zeroizing;

/// A line of a text file could not be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not valid UTF-8; save the file as UTF-8")]
pub struct EncodingError {
    /// The line number, from 1.
    pub line: usize,
}

/// Decodes UTF-8, or UTF-16 with a byte order mark, and converts CRLF and lone CR to LF. Invalid bytes become U+FFFD.
///
/// Byte order marks are dropped everywhere, because concatenated files have them in the middle.
#[must_use]
pub fn decode(bytes: &[u8]) -> String {
    // Neither buffer ever grows: that would leave a copy of a key in freed memory.
    let mut decoder = UTF_8.new_decoder();
    let capacity = decoder.max_utf8_buffer_length(bytes.len()).expect("the file fits in memory");
    let mut decoded = Zeroizing::new(String::with_capacity(capacity));
    let _ = decoder.decode_to_string(bytes, &mut decoded, true);

    let mut text = String::with_capacity(decoded.len());
    let mut is_after_carriage_return = false;
    for char in decoded.chars() {
        match char {
            '\u{feff}' => {}
            '\n' if is_after_carriage_return => {}
            '\r' => text.push('\n'),
            char => text.push(char),
        }
        is_after_carriage_return = char == '\r';
    }
    text
}

/// Like [`decode`], but allows invalid bytes only in `#` comments. It also rejects null bytes, which are what UTF-16
/// without a byte order mark turns into.
pub fn decode_checked(bytes: &[u8]) -> Result<String, EncodingError> {
    let text = decode(bytes);
    let has_invalid_bytes = str::from_utf8(bytes).is_err();

    for (content, line) in text.lines().zip(1..) {
        // A `#` inside quotes starts no comment.
        let before_hash = content.split('#').next().unwrap_or("");
        let is_in_quotes = ['"', '\''].iter().any(|quote| before_hash.matches(*quote).count() % 2 == 1);
        let values = if is_in_quotes { content } else { before_hash };

        if content.contains('\0') || has_invalid_bytes && values.contains(char::REPLACEMENT_CHARACTER) {
            return Err(EncodingError { line });
        }
    }
    Ok(text)
}

/// Encodes `text`, an edited copy of the file `original`, as UTF-8. A comment that [`decode`] could not read gets its
/// original bytes back.
#[must_use]
pub fn encode_edited(text: &str, original: &[u8]) -> Vec<u8> {
    let lines = original.split(|byte| b"\r\n".contains(byte));
    let comments = lines.filter_map(|line| line.splitn(2, |byte| *byte == b'#').nth(1));
    let mut unread_comments: Vec<&[u8]> = comments.filter(|comment| str::from_utf8(comment).is_err()).collect();

    let encode_line = |line: &str| {
        if let Some((content, comment)) = line.split_once('#')
            && let Some(index) = unread_comments.iter().position(|bytes| String::from_utf8_lossy(bytes) == comment)
        {
            return [content.as_bytes(), b"#", unread_comments.remove(index)].concat();
        }
        line.into()
    };
    text.split('\n').map(encode_line).collect::<Vec<_>>().join(&b'\n')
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
    fn latin1_is_allowed_only_in_comments() {
        assert_eq!(decode_checked(b"# B\xfcro\nnode1 # \xe4").unwrap(), "# B\u{fffd}ro\nnode1 # \u{fffd}");
        for bytes in [&b"a\nname = 'B\xfcro'"[..], b"a\nname = '#\xfc'", b"a\r\nnode1\xa0"] {
            assert_eq!(decode_checked(bytes), Err(EncodingError { line: 2 }), "{bytes:?}");
        }
        assert!(decode_checked("name = '\u{fffd}'".as_bytes()).is_ok());
    }

    #[test]
    fn utf16_needs_a_byte_order_mark() {
        for bytes in [b"#\0a\0", b"\0#\0a"] {
            assert_eq!(decode_checked(bytes), Err(EncodingError { line: 1 }));
        }
    }

    #[test]
    fn edit_keeps_latin1_comments() {
        let original = b"# \xfc\r\na = 1 # \xe4\r\n";
        let edited = decode(original).replace('1', "2");
        assert_eq!(encode_edited(&edited, original), b"# \xfc\na = 2 # \xe4\n");
    }

    proptest! {
        #![proptest_config(crate::model::parse::seeded_proptest_config())]

        #[test]
        fn decodes_any_encoding_and_line_ending(text in "[a-z#][a-z \u{fc}\u{4e2d}\u{1f600}\n]{0,30}", bom in "\u{feff}?", line_ending in "\n|\r\n|\r") {
            let lines = text.replace('\n', &line_ending);
            prop_assert_eq!(&decode((bom + &lines).as_bytes()), &text);
            let file_text = format!("\u{feff}{lines}");
            for order in [u16::to_le_bytes, u16::to_be_bytes] {
                prop_assert_eq!(&decode(&file_text.encode_utf16().flat_map(order).collect::<Vec<u8>>()), &text);
            }
        }
    }
}
