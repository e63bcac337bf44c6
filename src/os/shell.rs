//! POSIX shell quoting, so that suggested commands are safe whatever a path contains.

use std::env;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::process::privileges;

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

/// The prefix of a suggested command that needs root. It is empty only if the user's shell is root's.
#[must_use]
pub fn sudo_prefix() -> &'static str {
    if privileges::current_uid() == 0 { same_user_prefix() } else { "sudo " }
}

/// The prefix that gives a suggested command the privileges of this process.
#[must_use]
pub fn same_user_prefix() -> &'static str {
    if privileges::current_uid() == 0 && env::var_os("SUDO_USER").is_some() { "sudo " } else { "" }
}

/// The command that appends `word` to `file`. `sudo` is the prefix that writing to it needs.
#[must_use]
pub fn append_command(word: &str, file: &Path, sudo: &str) -> String {
    match sudo {
        "" => format!("echo {word} >> {}", quote_path(file)),
        sudo => format!("echo {word} | {sudo}tee -a {}", quote_path(file)),
    }
}

/// Like [`sudo_peermon`], but without sudo in root's own shell.
#[must_use]
pub fn peermon_as_root(arguments: &str) -> String {
    if sudo_prefix().is_empty() { format!("peermon {arguments}") } else { sudo_peermon(arguments) }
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
