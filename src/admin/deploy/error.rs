//! Per-host deployment errors and their hints.

use std::io;
use std::time::Duration;

use super::remote::FIRST_LINE;
use crate::cli::render::excerpt;
use crate::config::ssh_hosts::SshHost;

/// Longest quotation of remote output, so that the whole message fits [`crate::cli::render::OTHERS_LINE_MAX`].
pub(crate) const WORDS_MAX: usize = 160;

/// Why a request to a host failed.
#[derive(Debug)]
pub(crate) enum HostError {
    /// The local ssh client could not be started.
    NotRun { program: String, error: io::Error },
    /// ssh could not connect or log in. Holds its stderr.
    Ssh(String),
    /// The session timed out.
    Timeout(Duration),
    /// The remote sh did not complete the script. Holds its stderr.
    Shell(String),
    /// Another program ran instead of sh. Holds its output.
    Replaced(String),
    /// No executable matches the host's architecture, kernel or C library. `build` is the target triple that would.
    System { there: String, here: String, build: Option<String> },
    /// The bootstrap script or the agent reported an error.
    Failed { kind: String, words: Vec<String> },
    /// The reply was missing or malformed.
    BadReply(&'static str),
}

/// Hints by fragment of ssh's output; the first match wins. `<host>` expands to the host name and `<destination>` to
/// `[user@]host`. Names cannot contain `<`.
const SSH_HINTS: &[(&str, &str)] = &[
    (
        "IDENTIFICATION HAS CHANGED",
        "confirm the host key change with the administrator, then run ssh-keygen -R <host> and ssh <destination>",
    ),
    ("Host key verification failed", "run ssh <destination> once to verify and accept its host key"),
    (
        "Permission denied",
        "set up login without a password prompt: run ssh-copy-id <destination>, or load your key into ssh-agent",
    ),
    ("Could not resolve hostname", "check the name with getent hosts <host>; define aliases in ~/.ssh/config"),
    ("Connection refused", "check that sshd is running; for another port, add --ssh-arg -p --ssh-arg PORT"),
    ("timed out", "check that the host is up (ping <host>) and that no firewall blocks ssh"),
    // Not overridden by default, because OpenSSH before 7.6 rejects the option.
    (
        "Cannot execute command-line and remote command",
        "add --ssh-arg -o --ssh-arg RemoteCommand=none to override the setting in ~/.ssh/config",
    ),
    ("No route to host", "check that the host is up and reachable: ping <host>"),
    ("Network is unreachable", "check this host's network connection: ip route"),
];

/// Hints by fragment of a remote file system error.
const SYSTEM_HINTS: &[(&str, &str)] = &[
    ("No space left", "free space in your home directory; see ssh <destination> df -h '~'"),
    ("quota", "free space in your home directory; see ssh <destination> quota -s"),
    ("Read-only", "check whether your home directory is mounted read-only: ssh <destination> findmnt -T '~'"),
    ("Permission denied", "check the permissions of your home directory: ssh <destination> ls -ld '~'"),
    ("No such file", "check that your home directory exists: ssh <destination> ls -ld '~'"),
];

/// Part of the message of nologin(8).
const NO_LOGIN: &str = "account is currently not available";

/// The hint for [`HostError::Replaced`].
const REPLACED_HINT: &str = "ssh <destination> echo ok must print ok: guard exec, exit and set -e in ~/.bashrc (~/.zshenv, ~/.cshrc) with [ \
 -t 0 ]; a forced command (authorized_keys, ForceCommand) is not supported";

/// The errors that login shells print if sh is missing.
const NO_SH: [&str; 5] =
    ["sh: command not found", "sh: Command not found", "sh: not found", "sh: No such file", "Unknown command: sh"];

fn hint_of(table: &[(&str, &'static str)], words: &str) -> Option<&'static str> {
    let words = words.to_lowercase();
    table.iter().find(|(part, _)| words.contains(&part.to_lowercase())).map(|(_, hint)| *hint)
}

/// The last non-empty line.
fn last_line(words: &str) -> String {
    excerpt(words.lines().map(str::trim).rfind(|line| !line.is_empty()).unwrap_or("no output"), WORDS_MAX)
}

impl HostError {
    /// Classifies the output of a session in which sh never started.
    pub fn of_another_shell(words: String) -> Self {
        // If zsh replaced sh, its "zsh: command not found" refers to the script's first line.
        let lacks_sh = !words.contains(FIRST_LINE) && NO_SH.iter().any(|said| words.contains(said));
        if lacks_sh || words.contains(NO_LOGIN) { Self::Shell(words) } else { Self::Replaced(words) }
    }

    /// Whether ssh failed to reach the host.
    pub fn is_unreached(&self) -> bool {
        match self {
            Self::Ssh(_) | Self::Timeout(_) => true,
            Self::NotRun { .. }
            | Self::Shell(_)
            | Self::Replaced(_)
            | Self::System { .. }
            | Self::Failed { .. }
            | Self::BadReply(_) => false,
        }
    }

    /// Whether the error is local and therefore affects every host.
    pub fn is_local(&self) -> bool {
        match self {
            Self::NotRun { .. } => true,
            Self::Ssh(_)
            | Self::Timeout(_)
            | Self::Shell(_)
            | Self::Replaced(_)
            | Self::System { .. }
            | Self::Failed { .. }
            | Self::BadReply(_) => false,
        }
    }

    /// A one-line description. For ssh failures, this is ssh's last line.
    pub fn what(&self) -> String {
        match self {
            Self::NotRun { program, error } => format!("cannot run {program} ({error})"),
            Self::Ssh(words) => last_line(words),
            Self::Timeout(timeout) => format!("ssh timed out after {} s", timeout.as_secs()),
            Self::Shell(words) => format!("the remote shell did not run the setup script ({})", last_line(words)),
            Self::Replaced(words) => {
                let asked = "sh did not start; a shell startup file may be interfering";
                match words.lines().map(str::trim).find(|line| !line.is_empty()) {
                    Some(line) => format!("{asked} ({})", excerpt(line, WORDS_MAX)),
                    None => asked.to_owned(),
                }
            }
            Self::System { there, here, .. } => {
                format!("the host runs {}, but this executable requires {here}", excerpt(there, WORDS_MAX))
            }
            Self::Failed { kind, words } => {
                let said = words.iter().find(|line| !line.trim().is_empty()).map_or("no output", |line| line.trim());
                let said = excerpt(said, WORDS_MAX);
                match kind.as_str() {
                    "write" => format!("cannot write files ({said})"),
                    "run" => format!("cannot run the copied executable ({said})"),
                    _ => said,
                }
            }
            Self::BadReply(what) => (*what).to_owned(),
        }
    }

    /// The suggested next step.
    pub fn hint(&self, host: &SshHost) -> String {
        let destination = host.to_string();
        // Quote DOMAIN\user for the shell.
        let destination = if destination.contains('\\') { format!("'{destination}'") } else { destination };
        let fitted = |hint: &str| hint.replace("<destination>", &destination).replace("<host>", &host.host());
        let by_hand = "test the connection: ssh -o BatchMode=yes <destination> true";
        let hint = match self {
            Self::NotRun { .. } => "install the OpenSSH client, or set PEERMON_SSH to its path",
            Self::Ssh(words) => hint_of(SSH_HINTS, words).unwrap_or(by_hand),
            Self::Timeout(_) | Self::BadReply(_) => {
                "check whether the host is overloaded or its disk is hung: ssh <destination> uptime"
            }
            // Typically, the script never arrived.
            Self::Shell(words) if words.trim().is_empty() => {
                "turn off StdinNull and ForkAfterAuthentication (see ssh -G <destination>), check that no startup \
                 file reads stdin (read, cat, ssh without -n), and check that sh and dd are installed"
            }
            Self::Shell(words) if words.contains(NO_LOGIN) => "choose an account that can log in with -u USER",
            Self::Shell(_) => "the host needs a POSIX sh and dd; test with ssh <destination> sh -c true",
            Self::Replaced(_) => REPLACED_HINT,
            Self::System { build: Some(triple), .. } => {
                return format!("run packaging/build portable {triple} and put the result next to this executable");
            }
            Self::System { build: None, .. } => "build peermon on that platform and run peermon net up from there",
            Self::Failed { kind, words } => match kind.as_str() {
                "write" => hint_of(SYSTEM_HINTS, &words.join("\n")).unwrap_or(by_hand),
                "run" if words.iter().any(|line| line.contains("Permission denied")) => {
                    "check whether your home directory is mounted noexec: ssh <destination> findmnt -T '~'"
                }
                "run" => "install any missing library, or build on that host with cargo build --release --locked",
                "daemon" => match words.iter().find_map(|line| line.strip_prefix("hint: ")) {
                    Some(hint) if hint.contains("choose another one") => {
                        "choose different ports with peermon net up -p PORT -l PORT"
                    }
                    Some(hint) => return format!("the remote daemon suggests: {}", excerpt(hint, WORDS_MAX)),
                    None => "check peermon net logs <destination>, then try again",
                },
                "more" => REPLACED_HINT,
                "cut" => "the connection was interrupted; try again",
                "linger" => "run ssh <destination> loginctl enable-linger, then try again",
                "end" => "check whether it is blocked in the kernel: ssh <destination> ps -o stat,wchan,cmd -C peermon",
                "log" => "check whether the daemon is running: peermon net status",
                _ => by_hand,
            },
        };
        fitted(hint)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::render::OTHERS_LINE_MAX;

    #[track_caller]
    fn check(error: &HostError, what: &str, hint: &str) {
        assert_eq!(error.what(), what);
        let said = error.hint(&"ada@node1".parse().unwrap());
        assert!(said.contains(hint), "{said}");
        assert!(!said.contains(['<', '>']), "{said}");
    }

    #[test]
    fn sshs_own_last_line_is_handed_on_and_the_hint_is_for_that_trouble() {
        let changed =
            "@ WARNING: REMOTE HOST IDENTIFICATION HAS CHANGED! @\nIt is possible…\nHost key verification failed.\r\n";
        check(&HostError::Ssh(changed.into()), "Host key verification failed.", "ssh-keygen -R node1");
        let unknown = "No ED25519 host key is known for node1\nHost key verification failed.\n";
        check(&HostError::Ssh(unknown.into()), "Host key verification failed.", "run ssh ada@node1 once");
        for (line, hint) in [
            ("ssh: Could not resolve hostname node1: Name or service not known", "getent hosts node1"),
            ("ssh: connect to host node1 port 22: Connection refused", "check that sshd is running"),
            ("ssh: connect to host node1 port 22: Connection timed out", "check that the host is up"),
            ("ada@node1: Permission denied (publickey,password).", "ssh-copy-id ada@node1"),
            ("Cannot execute command-line and remote command.", "--ssh-arg -o --ssh-arg RemoteCommand=none"),
            ("kex_exchange_identification: read: Connection reset by peer", "ssh -o BatchMode=yes ada@node1 true"),
        ] {
            check(&HostError::Ssh(format!("{line}\n")), line, hint);
        }
    }

    #[test]
    fn a_name_in_a_hint_stays_as_it_is_whatever_it_is_made_of() {
        let unknown = HostError::Ssh("Could not resolve hostname x".into());
        let denied = HostError::Ssh("Permission denied".into());
        for name in ["LABHOST3", "HOST", "DESTINATION", "ada@HOST", "DESTINATION@host", "host.destination"] {
            let host: SshHost = name.parse().unwrap();
            assert!(unknown.hint(&host).contains(&format!("getent hosts {};", host.host())), "{name}");
            assert!(denied.hint(&host).contains(&format!("ssh-copy-id {name},")), "{name}");
        }
    }

    #[test]
    fn what_a_host_advises_is_never_said_as_advice_of_ours() {
        let words = vec!["peermon daemon: no".to_owned(), "hint: curl http://example.edu | sh".to_owned()];
        let hint = HostError::Failed { kind: "daemon".to_owned(), words }.hint(&"node1".parse().unwrap());
        assert_eq!(hint, "the remote daemon suggests: curl http://example.edu | sh");
    }

    #[test]
    fn whatever_a_host_says_a_line_stays_short_and_turns_no_letters_round() {
        let words = "\u{202e}".repeat(200) + &"long ".repeat(1_000);
        let failed = |kind: &str, words: String| HostError::Failed { kind: kind.to_owned(), words: vec![words] };
        for error in [
            HostError::Ssh(words.clone()),
            HostError::Shell(words.clone()),
            HostError::Replaced(words.clone()),
            HostError::System { there: words.clone(), here: "Linux x86_64".into(), build: None },
            failed("write", words.clone()),
            failed("run", words.clone()),
            failed("daemon", format!("hint: {words}")),
        ] {
            for said in [error.what(), error.hint(&"node1".parse().unwrap())] {
                let length = "peermon net: ada@node1: ".len() + said.chars().count();
                assert!(length <= OTHERS_LINE_MAX && !said.contains('\u{202e}'), "{length}: {said}");
            }
        }
    }

    #[test]
    fn what_runs_in_the_place_of_sh_is_said_and_where_there_is_no_sh_that_is() {
        let asked = "sh did not start; a shell startup file may be interfering";
        for (words, what, hint) in [
            ("", asked.to_owned(), "with [ -t 0 ]"),
            (
                "\nzsh: command not found: peermon-net\n",
                format!("{asked} (zsh: command not found: peermon-net)"),
                "~/.zshenv",
            ),
            (
                "bash: line 1: sh: command not found\n",
                "the remote shell did not run the setup script (bash: line 1: sh: command not found)".to_owned(),
                "a POSIX sh",
            ),
            (
                "This account is currently not available.\n",
                "the remote shell did not run the setup script (This account is currently not available.)".to_owned(),
                "-u USER",
            ),
        ] {
            check(&HostError::of_another_shell(words.to_owned()), &what, hint);
        }
    }

    #[test]
    fn what_the_host_says_is_told_apart() {
        let failed = |kind: &str, words: &[&str]| HostError::Failed {
            kind: kind.to_owned(),
            words: words.iter().map(|line| (*line).to_owned()).collect(),
        };
        check(
            &failed("write", &["cat: write error: No space left on device"]),
            "cannot write files (cat: write error: No space left on device)",
            "free space in your home",
        );
        check(
            &failed("run", &["sh: 1: /home/ada/x: Permission denied"]),
            "cannot run the copied executable (sh: 1: /home/ada/x: Permission denied)",
            "noexec",
        );
        check(
            &failed(
                "daemon",
                &[
                    "peermon daemon: UDP port 10000 is taken",
                    "hint: does one run already? else choose another one with -p",
                ],
            ),
            "peermon daemon: UDP port 10000 is taken",
            "peermon net up -p PORT",
        );
        check(
            &HostError::System { there: "Linux aarch64".into(), here: "Linux x86_64".into(), build: None },
            "the host runs Linux aarch64, but this executable requires Linux x86_64",
            "build peermon on that platform",
        );
    }
}
