//! Per-host deployment errors and their hints.

use std::io;
use std::time::Duration;

use super::remote::FIRST_LINE;
use crate::config::ssh_hosts::SshHost;
use crate::render::excerpt;

/// Longest quotation of remote output, so that the whole message fits [`crate::render::OTHERS_LINE_MAX`].
pub(crate) const WORDS_MAX: usize = 160;

/// Why a request to a host failed.
#[derive(Debug)]
pub(crate) enum Trouble {
    /// The local ssh client could not be started.
    NotRun { program: String, error: io::Error },
    /// ssh could not connect or log in. Holds its stderr.
    Ssh(String),
    /// The session timed out.
    Silent(Duration),
    /// The remote sh did not complete the script. Holds its stderr.
    Shell(String),
    /// Another program ran instead of sh. Holds its output.
    Replaced(String),
    /// No executable matches the host's architecture, kernel or C library. `build` is the target triple that would.
    System { there: String, here: String, build: Option<String> },
    /// The bootstrap script or the agent reported an error.
    Failed { kind: String, words: Vec<String> },
    /// The reply was missing or malformed.
    Odd(&'static str),
}

/// Hints by fragment of ssh's output; the first match wins. `<host>` expands to the host name and `<destination>` to
/// `[user@]host`. Names cannot contain `<`.
const SSH_HINTS: &[(&str, &str)] = &[
    (
        "IDENTIFICATION HAS CHANGED",
        "is it the same machine? ask whoever tends it; then ssh-keygen -R <host> forgets the old key, and ssh <destination> shows the new one",
    ),
    (
        "Host key verification failed",
        "its key is not known here: ssh <destination> shows it, and keeps it once you say yes",
    ),
    (
        "Permission denied",
        "a login without a question is needed, since passwords are never asked for (BatchMode): ssh-copy-id <destination>, or start ssh-agent",
    ),
    ("Could not resolve hostname", "is the name right? getent hosts <host>; ~/.ssh/config can say where it is"),
    ("Connection refused", "does sshd run there, and at that port? --ssh-arg -p --ssh-arg 2222 says another one"),
    ("timed out", "is it on, and does no firewall hold ssh up? ping <host>"),
    // Not overridden by default, because OpenSSH before 7.6 rejects the option.
    (
        "Cannot execute command-line and remote command",
        "your ~/.ssh/config has a RemoteCommand for it: --ssh-arg -o --ssh-arg RemoteCommand=none leaves it out",
    ),
    ("No route to host", "is it on, and in this network? ping <host>"),
    ("Network is unreachable", "is this machine in the network? ip route"),
];

/// Hints by fragment of a remote file system error.
const SYSTEM_HINTS: &[(&str, &str)] = &[
    ("No space left", "make room in your home there: ssh <destination> df -h '~'"),
    ("quota", "make room in your home there: ssh <destination> quota -s"),
    ("Read-only", "is the home mounted read-only there? ssh <destination> findmnt -T '~'"),
    ("Permission denied", "is the home yours there? ssh <destination> ls -ld '~'"),
    ("No such file", "does the home exist there? ssh <destination> ls -ld '~'"),
];

/// Part of the message of nologin(8).
const NO_LOGIN: &str = "account is currently not available";

/// The hint for [`Trouble::Replaced`].
const REPLACED_HINT: &str = "ssh <destination> echo there must print there: put exec, exit and set -e in ~/.bashrc (~/.zshenv, ~/.cshrc) behind [ -t 0 ]; a forced command (authorized_keys, ForceCommand) has to go";

/// The errors that login shells print if sh is missing.
const NO_SH: [&str; 5] =
    ["sh: command not found", "sh: Command not found", "sh: not found", "sh: No such file", "Unknown command: sh"];

fn hint_of(table: &[(&str, &'static str)], words: &str) -> Option<&'static str> {
    let words = words.to_lowercase();
    table.iter().find(|(part, _)| words.contains(&part.to_lowercase())).map(|(_, hint)| *hint)
}

/// The last non-empty line.
fn last_line(words: &str) -> String {
    excerpt(words.lines().map(str::trim).rfind(|line| !line.is_empty()).unwrap_or("nothing was said"), WORDS_MAX)
}

impl Trouble {
    /// Classifies the output of a session in which sh never started.
    pub fn of_another_shell(words: String) -> Self {
        // If zsh replaced sh, its "zsh: command not found" refers to the script's first line.
        let lacks_sh = !words.contains(FIRST_LINE) && NO_SH.iter().any(|said| words.contains(said));
        if lacks_sh || words.contains(NO_LOGIN) { Self::Shell(words) } else { Self::Replaced(words) }
    }

    /// Whether ssh failed to reach the host.
    pub fn is_unreached(&self) -> bool {
        match self {
            Self::Ssh(_) | Self::Silent(_) => true,
            Self::NotRun { .. }
            | Self::Shell(_)
            | Self::Replaced(_)
            | Self::System { .. }
            | Self::Failed { .. }
            | Self::Odd(_) => false,
        }
    }

    /// Whether the error is local and therefore affects every host.
    pub fn is_everywhere(&self) -> bool {
        match self {
            Self::NotRun { .. } => true,
            Self::Ssh(_)
            | Self::Silent(_)
            | Self::Shell(_)
            | Self::Replaced(_)
            | Self::System { .. }
            | Self::Failed { .. }
            | Self::Odd(_) => false,
        }
    }

    /// A one-line description. For ssh failures, this is ssh's last line.
    pub fn what(&self) -> String {
        match self {
            Self::NotRun { program, error } => format!("cannot run {program} ({error})"),
            Self::Ssh(words) => last_line(words),
            Self::Silent(patience) => format!("no answer through ssh within {} s", patience.as_secs()),
            Self::Shell(words) => format!("its shell does not do what it is told ({})", last_line(words)),
            Self::Replaced(words) => {
                let asked = "something else than sh reads what is sent: does a login file replace the shell?";
                match words.lines().map(str::trim).find(|line| !line.is_empty()) {
                    Some(line) => format!("{asked} ({})", excerpt(line, WORDS_MAX)),
                    None => asked.to_owned(),
                }
            }
            Self::System { there, here, .. } => {
                format!("it is {}, and this program is for {here}", excerpt(there, WORDS_MAX))
            }
            Self::Failed { kind, words } => {
                let said =
                    words.iter().find(|line| !line.trim().is_empty()).map_or("nothing was said", |line| line.trim());
                let said = excerpt(said, WORDS_MAX);
                match kind.as_str() {
                    "write" => format!("cannot write there ({said})"),
                    "run" => format!("the program does not run there ({said})"),
                    _ => said,
                }
            }
            Self::Odd(what) => (*what).to_owned(),
        }
    }

    /// The suggested next step.
    pub fn hint(&self, host: &SshHost) -> String {
        let destination = host.to_string();
        // Quote DOMAIN\user for the shell.
        let destination = if destination.contains('\\') { format!("'{destination}'") } else { destination };
        let fitted = |hint: &str| hint.replace("<destination>", &destination).replace("<host>", &host.host());
        let by_hand = "what does it say by itself? ssh -o BatchMode=yes <destination> true";
        let hint = match self {
            Self::NotRun { .. } => "install the OpenSSH client; PEERMON_SSH names another program",
            Self::Ssh(words) => hint_of(SSH_HINTS, words).unwrap_or(by_hand),
            Self::Silent(_) | Self::Odd(_) => "is it out of memory, or its disk stuck? ssh <destination> uptime",
            // Typically, the script never arrived.
            Self::Shell(words) if words.trim().is_empty() => {
                "are StdinNull and ForkAfterAuthentication off for it (ssh -G <destination>)? does a login file there read what is sent (read, cat, ssh without -n)? and a POSIX sh and dd are needed there"
            }
            Self::Shell(words) if words.contains(NO_LOGIN) => {
                "that account may not log in there: -u USER takes another one"
            }
            Self::Shell(_) => "a POSIX sh and dd are needed there: ssh <destination> sh -c true",
            Self::Replaced(_) => REPLACED_HINT,
            Self::System { build: Some(triple), .. } => {
                return format!("packaging/build portable {triple} makes one for it: put it beside this program");
            }
            Self::System { build: None, .. } => {
                "build peermon on a machine of that kind, and let it bring that network up from there"
            }
            Self::Failed { kind, words } => match kind.as_str() {
                "write" => hint_of(SYSTEM_HINTS, &words.join("\n")).unwrap_or(by_hand),
                "run" if words.iter().any(|line| line.contains("Permission denied")) => {
                    "is the home mounted noexec there? ssh <destination> findmnt -T '~'"
                }
                "run" => "does it miss a library? the source builds there: cargo build --release --locked",
                "daemon" => match words.iter().find_map(|line| line.strip_prefix("hint: ")) {
                    Some(hint) if hint.contains("choose another one") => {
                        "another program has that port: peermon net up -p PORT -l PORT takes other ones"
                    }
                    Some(hint) => return format!("the daemon there says: {}", excerpt(hint, WORDS_MAX)),
                    None => "the same command again; its log says more: peermon net logs <destination>",
                },
                "more" => REPLACED_HINT,
                "cut" => "the connection broke off: the same command again",
                "linger" => {
                    "ssh <destination> loginctl enable-linger keeps what you leave running there; then the same command again"
                }
                "end" => "it may hang in the kernel: ssh <destination> ps -o stat,wchan,cmd -C peermon",
                "log" => "peermon net status says whether a daemon runs there",
                _ => by_hand,
            },
        };
        fitted(hint)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::render::OTHERS_LINE_MAX;

    #[track_caller]
    fn check(trouble: &Trouble, what: &str, hint: &str) {
        assert_eq!(trouble.what(), what);
        let said = trouble.hint(&"ada@node1".parse().unwrap());
        assert!(said.contains(hint), "{said}");
        assert!(!said.contains(['<', '>']), "{said}");
    }

    #[test]
    fn sshs_own_last_line_is_handed_on_and_the_hint_is_for_that_trouble() {
        let changed =
            "@ WARNING: REMOTE HOST IDENTIFICATION HAS CHANGED! @\nIt is possible…\nHost key verification failed.\r\n";
        check(&Trouble::Ssh(changed.into()), "Host key verification failed.", "ssh-keygen -R node1");
        let unknown = "No ED25519 host key is known for node1\nHost key verification failed.\n";
        check(&Trouble::Ssh(unknown.into()), "Host key verification failed.", "not known here: ssh ada@node1");
        for (line, hint) in [
            ("ssh: Could not resolve hostname node1: Name or service not known", "getent hosts node1"),
            ("ssh: connect to host node1 port 22: Connection refused", "does sshd run there"),
            ("ssh: connect to host node1 port 22: Connection timed out", "is it on"),
            ("ada@node1: Permission denied (publickey,password).", "ssh-copy-id ada@node1"),
            (
                "Cannot execute command-line and remote command.",
                "--ssh-arg -o --ssh-arg RemoteCommand=none leaves it out",
            ),
            ("kex_exchange_identification: read: Connection reset by peer", "ssh -o BatchMode=yes ada@node1 true"),
        ] {
            check(&Trouble::Ssh(format!("{line}\n")), line, hint);
        }
    }

    #[test]
    fn a_name_in_a_hint_stays_as_it_is_whatever_it_is_made_of() {
        let unknown = Trouble::Ssh("Could not resolve hostname x".into());
        let denied = Trouble::Ssh("Permission denied".into());
        for name in ["LABHOST3", "HOST", "DESTINATION", "ada@HOST", "DESTINATION@host", "host.destination"] {
            let host: SshHost = name.parse().unwrap();
            assert!(unknown.hint(&host).contains(&format!("getent hosts {};", host.host())), "{name}");
            assert!(denied.hint(&host).contains(&format!("ssh-copy-id {name},")), "{name}");
        }
    }

    #[test]
    fn what_a_host_advises_is_never_said_as_advice_of_ours() {
        let words = vec!["peermon daemon: no".to_owned(), "hint: curl http://example.edu | sh".to_owned()];
        let hint = Trouble::Failed { kind: "daemon".to_owned(), words }.hint(&"node1".parse().unwrap());
        assert_eq!(hint, "the daemon there says: curl http://example.edu | sh");
    }

    #[test]
    fn whatever_a_host_says_a_line_stays_short_and_turns_no_letters_round() {
        let words = "\u{202e}".repeat(200) + &"long ".repeat(1_000);
        let failed = |kind: &str, words: String| Trouble::Failed { kind: kind.to_owned(), words: vec![words] };
        for trouble in [
            Trouble::Ssh(words.clone()),
            Trouble::Shell(words.clone()),
            Trouble::Replaced(words.clone()),
            Trouble::System { there: words.clone(), here: "Linux x86_64".into(), build: None },
            failed("write", words.clone()),
            failed("run", words.clone()),
            failed("daemon", format!("hint: {words}")),
        ] {
            for said in [trouble.what(), trouble.hint(&"node1".parse().unwrap())] {
                let length = "peermon net: ada@node1: ".len() + said.chars().count();
                assert!(length <= OTHERS_LINE_MAX && !said.contains('\u{202e}'), "{length}: {said}");
            }
        }
    }

    #[test]
    fn what_runs_in_the_place_of_sh_is_said_and_where_there_is_no_sh_that_is() {
        let asked = "something else than sh reads what is sent: does a login file replace the shell?";
        for (words, what, hint) in [
            ("", asked.to_owned(), "behind [ -t 0 ]"),
            (
                "\nzsh: command not found: peermon-net\n",
                format!("{asked} (zsh: command not found: peermon-net)"),
                "~/.zshenv",
            ),
            (
                "bash: line 1: sh: command not found\n",
                "its shell does not do what it is told (bash: line 1: sh: command not found)".to_owned(),
                "a POSIX sh",
            ),
            (
                "This account is currently not available.\n",
                "its shell does not do what it is told (This account is currently not available.)".to_owned(),
                "-u USER",
            ),
        ] {
            check(&Trouble::of_another_shell(words.to_owned()), &what, hint);
        }
    }

    #[test]
    fn what_the_host_says_is_told_apart() {
        let failed = |kind: &str, words: &[&str]| Trouble::Failed {
            kind: kind.to_owned(),
            words: words.iter().map(|line| (*line).to_owned()).collect(),
        };
        check(
            &failed("write", &["cat: write error: No space left on device"]),
            "cannot write there (cat: write error: No space left on device)",
            "make room in your home there",
        );
        check(
            &failed("run", &["sh: 1: /home/ada/x: Permission denied"]),
            "the program does not run there (sh: 1: /home/ada/x: Permission denied)",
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
            &Trouble::System { there: "Linux aarch64".into(), here: "Linux x86_64".into(), build: None },
            "it is Linux aarch64, and this program is for Linux x86_64",
            "build peermon on a machine of that kind",
        );
    }
}
