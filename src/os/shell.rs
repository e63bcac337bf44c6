//! POSIX shell quoting, so that suggested commands are safe whatever a path contains.

use std::env;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use encoding_rs::{Encoding, UTF_8};

use super::process::{executable, privileges};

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

/// The prefix of a suggested command that needs root. It is empty only if this process runs as root and not through
/// sudo, because the user types the command in the shell from which this process was started.
#[must_use]
pub fn sudo_prefix() -> &'static str {
    if privileges::current_uid() == 0 { same_user_prefix() } else { "sudo " }
}

/// The prefix that gives a suggested command the privileges of this process.
#[must_use]
pub fn same_user_prefix() -> &'static str {
    if privileges::current_uid() == 0 && env::var_os("SUDO_USER").is_some() { "sudo " } else { "" }
}

/// A `mkdir` prefix for a command, if the file's directory is missing.
#[must_use]
pub fn mkdir_command_prefix(file: &Path, sudo: &str) -> String {
    let missing_dir = file.parent().filter(|dir| !dir.is_empty() && !dir.exists());
    missing_dir.map_or_default(|dir| format!("{sudo}mkdir -p {} && ", quote_path(dir)))
}

/// The command that appends `word` to `file` as a line, in the file's encoding. `word` is not quoted, so it must be
/// safe in a shell. `sudo` is the prefix that writing to the file needs.
#[must_use]
pub fn append_command(word: &str, file: &Path, sudo: &str) -> String {
    // Reading a pipe would block.
    let bytes = if file.is_file() { fs::read(file).unwrap_or_default() } else { Vec::new() };
    let print = match Encoding::for_bom(&bytes) {
        Some((encoding, _)) if encoding != UTF_8 => format!(r"printf '\n%s\n' {word} | iconv -t {}", encoding.name()),
        _ if bytes.is_empty() || bytes.ends_with(b"\n") => format!("echo {word}"),
        _ => format!(r"printf '\n%s\n' {word}"),
    };

    match sudo {
        "" => format!("{print} >> {}", quote_path(file)),
        sudo => format!("{print} | {sudo}tee -a {}", quote_path(file)),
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
    let executable = executable::installed_path().unwrap_or_default();
    let is_owned_by_root = executable.metadata().is_ok_and(|metadata| metadata.uid() == 0);
    if is_owned_by_root && executable != Path::new("/usr/bin/peermon") {
        format!("sudo {} {arguments}", quote_path(&executable))
    } else {
        format!("sudo peermon {arguments}")
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::os::fs::text_file;

    #[test]
    fn append_command_keeps_file_readable() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("machines.txt");
        for bytes in [&b"a\n"[..], b"a", b"a\r", b"\xff\xfea\0\r\0\n\0", b"\xff\xfea\0", b"\xfe\xff\0a\0\n"] {
            for prefix in ["", "env "] {
                fs::write(&file, bytes).unwrap();
                Command::new("sh").args(["-c", &append_command("b", &file, prefix)]).output().unwrap();
                let text = text_file::read(&file).unwrap();
                assert_eq!(text.split_whitespace().collect::<Vec<_>>(), ["a", "b"], "{bytes:?}");
            }
        }
    }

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
