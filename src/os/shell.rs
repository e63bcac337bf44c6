//! POSIX shell quoting, so that suggested commands are safe whatever a path contains.

use std::env;
use std::os::unix::fs::MetadataExt;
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

/// The command line that runs peermon as root. It has the full path, because sudo does not search /usr/local/bin on RHEL.
/// It never names a user's own copy, which root should not run.
#[must_use]
pub fn sudo_peermon(arguments: &str) -> String {
    let executable = env::current_exe().unwrap_or_default();
    let is_owned_by_root = executable.metadata().is_ok_and(|metadata| metadata.uid() == 0);
    if is_owned_by_root && executable != Path::new("/usr/bin/peermon") {
        format!("sudo {} {arguments}", quote_path(&executable))
    } else {
        format!("sudo peermon {arguments}")
    }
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
