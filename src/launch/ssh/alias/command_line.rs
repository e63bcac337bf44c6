//! Splits the arguments of ssh(1) as ssh does.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;

const OPTIONS_WITH_VALUE: &[u8] = b"BbcDEeFIiJLlmOoPpQRSWw";

#[derive(Default)]
pub(super) struct SshCommandLine<'a> {
    options: Vec<(u8, Option<&'a OsStr>)>,
    pub destination_index: Option<usize>,
}

impl<'a> SshCommandLine<'a> {
    pub fn parse(arguments: &'a [OsString]) -> Self {
        let mut parsed = Self::default();
        let mut words = arguments.iter().map(|word| word.as_bytes()).enumerate();
        while let Some((index, word)) = words.next() {
            if word == b"--" {
                parsed.destination_index = parsed.destination_index.or(words.next().map(|(index, _)| index));
                break;
            }

            let Some(mut letters) = word.strip_prefix(b"-") else {
                // Options can follow the destination. The next other word starts the command.
                if parsed.destination_index.is_some() {
                    break;
                }
                parsed.destination_index = Some(index);
                continue;
            };

            while let Some((&letter, rest)) = letters.split_first() {
                if OPTIONS_WITH_VALUE.contains(&letter) {
                    let value = if rest.is_empty() { words.next().map(|(_, word)| word) } else { Some(rest) };
                    parsed.options.push((letter, value.map(OsStr::from_bytes)));
                    break;
                }
                parsed.options.push((letter, None));
                letters = rest;
            }
        }
        parsed
    }

    /// The value of the last `-F`.
    pub fn config_file(&self) -> Option<&'a OsStr> {
        self.options.iter().rfind(|(letter, _)| *letter == b'F').and_then(|(_, value)| *value)
    }

    /// Whether ssh only prints its configuration (`-G`) or controls a master (`-O`).
    pub fn opens_no_connection(&self) -> bool {
        self.options.iter().any(|(letter, _)| matches!(letter, b'G' | b'O'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split_args(line: &str) -> Vec<OsString> {
        line.split(' ').map(OsString::from).collect()
    }

    #[test]
    fn finds_destination_and_config_file() {
        for (line, destination_index, config_file) in [
            ("lab", Some(0), None),
            ("-qF a lab", Some(2), Some("a")),
            ("-4Fa lab", Some(1), Some("a")),
            ("-F a -F b lab", Some(4), Some("b")),
            ("-F a lab -qF b grep -F c", Some(2), Some("b")),
            ("-E -Fa -oForwardAgent=no lab", Some(3), None),
            ("-l lab -- lab -F a", Some(3), None),
            ("lab -- -F a", Some(0), None),
            ("-F", None, None),
            ("--", None, None),
        ] {
            let arguments = split_args(line);
            let parsed = SshCommandLine::parse(&arguments);
            assert_eq!(parsed.destination_index, destination_index, "{line}");
            assert_eq!(parsed.config_file(), config_file.map(OsStr::new), "{line}");
        }
    }

    #[test]
    fn detects_ssh_options_that_open_no_connection() {
        for line in [
            "-G lab",
            "-F config -G lab",
            "-vG lab",
            "-p 22 -4G -- lab",
            "lab -G",
            "-O check lab",
            "-Oexit lab",
            "lab -vO stop",
        ] {
            assert!(SshCommandLine::parse(&split_args(line)).opens_no_connection(), "{line}");
        }
        for line in
            ["lab", "-F G lab", "-oG=1 lab", "-p22 lab make -j8", "-l G -- lab G", "-x -- lab sftp", "-tt lab ls -l"]
        {
            assert!(!SshCommandLine::parse(&split_args(line)).opens_no_connection(), "{line}");
        }
    }
}
