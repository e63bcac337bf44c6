//! POSIX shell quoting, so that suggested commands are safe whatever a path contains.

use std::path::Path;

/// Quotes `text` as one shell word.
#[must_use]
pub fn quote(text: &str) -> String {
    let is_plain = |character: char| character.is_ascii_alphanumeric() || "/._-+:@%,=".contains(character);
    if !text.is_empty() && text.chars().all(is_plain) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

/// Quotes each word, and joins them into a command line.
#[must_use]
pub fn join(words: &[String]) -> String {
    words.iter().map(|word| quote(word)).collect::<Vec<_>>().join(" ")
}

/// Quotes `path` as one shell word.
#[must_use]
pub fn quote_path(path: &Path) -> String {
    quote(&path.to_string_lossy())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_only_words_with_special_characters() {
        for (text, expected) in [
            ("make", "make"),
            ("-j8", "-j8"),
            ("HostName=10.0.0.1", "HostName=10.0.0.1"),
            ("/tmp/peermon-demo-7/peermon/1.sock", "/tmp/peermon-demo-7/peermon/1.sock"),
            ("", "''"),
            ("/tmp/my folder/1.sock", "'/tmp/my folder/1.sock'"),
            ("it's $(here)", r"'it'\''s $(here)'"),
            ("$HOME", "'$HOME'"),
            ("a;b", "'a;b'"),
            ("x >> /etc/shadow", "'x >> /etc/shadow'"),
            ("two\nlines", "'two\nlines'"),
        ] {
            assert_eq!(quote(text), expected);
        }
    }
}
