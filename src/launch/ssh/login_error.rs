//! Recognises why a login failed from what ssh printed. ssh exits with 255 whatever the cause.

use std::env;
use std::os::unix::net::UnixStream;

use crate::cli::exit::Failure;
use crate::os::kerberos;

/// sshd's reason for disconnecting a client that has offered more keys than `MaxAuthTries` allows.
pub(crate) const TOO_MANY_KEYS_MESSAGE: &str = "Too many authentication failures";

/// The remedy for [`TOO_MANY_KEYS_MESSAGE`].
pub(crate) const TOO_MANY_KEYS_HINT: &str =
    "ssh offered too many keys; in ~/.ssh/config, set 'IdentitiesOnly yes' and name the right key with IdentityFile";

/// Messages about the network or a busy sshd, which may well be gone at the next attempt.
const NETWORK_ERROR_MESSAGES: [&str; 13] = [
    "Connection refused",
    "Connection reset",
    "timed out",
    "No route to host",
    "Network is unreachable",
    "Broken pipe",
    "Software caused connection abort",
    "Temporary failure in name resolution",
    "exchange_identification",
    "banner exchange",
    "closed by remote host",
    "not responding",
    "read from master failed",
];

/// How ssh and the connection helper begin such messages. A server's banner can contain the same phrases.
const MESSAGE_PREFIXES: [&str; 12] = [
    "ssh",
    "kex_",
    "banner exchange",
    "Connection ",
    "Timeout,",
    "client_loop",
    "packet_",
    "mux_",
    "channel ",
    "read",
    "Read ",
    "peermon",
];

pub(crate) const UNKNOWN_USER_MESSAGE: &str = "No user exists for uid";

/// How ssh begins to say that it cannot look up the caller or the host.
const LOOKUP_ERROR_PREFIXES: [&str; 2] = [UNKNOWN_USER_MESSAGE, "ssh: Could not resolve hostname"];

const UNKNOWN_HOST_KEY_HINT: &str = "is not known; run 'peermon ssh-config prepare' once to record all hosts' keys";

/// Whether the cause of `failure` is [`LoginError::UnknownHostKey`]. A queue stores only the text of a failed login.
pub(crate) fn is_unknown_host_key(failure: &Failure) -> bool {
    failure.hint.ends_with(UNKNOWN_HOST_KEY_HINT)
}

/// The cause of a failed login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LoginError {
    /// The connection failed, with this message.
    Network(String),
    /// The server closed the connection without a reason: either it is busy, or the account may not log in.
    Closed,
    /// The same behind a proxy. Since OpenSSH 9.5, a connection that sshd drops before its banner looks like this too.
    ClosedBehindProxy,
    /// ssh could not look up the caller or the host, and has contacted no server.
    Lookup(String),
    UnknownHostKey,
    ChangedHostKey,
    Denied,
    Other,
}

impl LoginError {
    pub fn from_messages(messages: &str) -> Self {
        let contains = |text| messages.contains(text);
        let network_error_line = messages
            .lines()
            .filter(|line| MESSAGE_PREFIXES.iter().any(|prefix| line.starts_with(prefix)))
            .find(|line| NETWORK_ERROR_MESSAGES.iter().any(|text| line.contains(text)));
        let lookup_error_line =
            messages.lines().find(|line| LOOKUP_ERROR_PREFIXES.iter().any(|prefix| line.starts_with(prefix)));

        if contains("IDENTIFICATION HAS CHANGED") || contains("REVOKED HOST KEY") || contains("revoked by file") {
            Self::ChangedHostKey
        } else if contains("Host key verification failed") {
            Self::UnknownHostKey
        } else if contains("Permission denied (") || contains(TOO_MANY_KEYS_MESSAGE) {
            Self::Denied
        } else if contains("administratively prohibited") || contains("not found") {
            // A jump host or a ProxyCommand that can never work.
            Self::Other
        } else if let Some(line) = network_error_line {
            Self::Network(line.trim().to_owned())
        } else if let Some(line) = lookup_error_line {
            Self::Lookup(line.trim().to_owned())
        } else if contains("Connection closed by UNKNOWN") {
            Self::ClosedBehindProxy
        } else if contains("Connection closed by") || messages.trim().is_empty() {
            Self::Closed
        } else {
            Self::Other
        }
    }

    /// Names the cause and the remedy. `could_prompt` says whether ssh was allowed to ask the user.
    pub fn hint(&self, host: &str, could_prompt: bool) -> String {
        let prepare_command_hint = "run 'peermon ssh-config prepare'";
        if *self == Self::Denied
            && let Some(problem) = kerberos::describe_unusable_ticket()
        {
            return format!("{problem}; if logins need it, run 'kinit', and otherwise {prepare_command_hint}");
        }

        match self {
            Self::UnknownHostKey => format!("the host key of {host} {UNKNOWN_HOST_KEY_HINT}"),
            Self::ChangedHostKey => {
                format!("the host key of {host} has changed; ask the administrator, then run 'ssh-keygen -R {host}'")
            }
            Self::Denied if is_ssh_agent_unreachable() => {
                "your ssh agent is gone: a forwarded agent ends with the login that \
                forwarded it; for unattended jobs, create a key on this host"
                    .to_owned()
            }
            Self::Denied if !could_prompt => {
                format!(
                    "ssh cannot ask for a password here, so it needs a key or an agent; {prepare_command_hint} to check all hosts"
                )
            }
            Self::Denied => format!("{host} refused the login; {prepare_command_hint} to check all hosts"),
            Self::Network(_) | Self::Lookup(_) | Self::Closed | Self::ClosedBehindProxy | Self::Other => {
                format!("check that 'ssh {host} true' works")
            }
        }
    }
}

fn is_ssh_agent_unreachable() -> bool {
    env::var_os("SSH_AUTH_SOCK").is_some_and(|socket| !socket.is_empty() && UnixStream::connect(socket).is_err())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn login_refusals_take_precedence_over_network_errors() {
        for (messages, expected) in [
            ("Host key verification failed.\r\n", LoginError::UnknownHostKey),
            (
                "@ WARNING: REMOTE HOST IDENTIFICATION HAS CHANGED! @\nHost key verification failed.",
                LoginError::ChangedHostKey,
            ),
            (
                "ada@gate: Permission denied (publickey).\r\nkex_exchange_identification: Connection closed",
                LoginError::Denied,
            ),
            ("Idle sessions are timed out.\nConnection closed by 192.0.2.1 port 22\r\n", LoginError::Closed),
            ("sh: 1: exec: proxy: not found\nkex_exchange_identification: Connection closed", LoginError::Other),
            ("", LoginError::Closed),
            ("No user exists for uid 2000\r\n", LoginError::Lookup("No user exists for uid 2000".into())),
            ("Connection closed by 192.0.2.1 port 22\r\n", LoginError::Closed),
            ("command-line: line 0: Bad configuration option: prot\r\n", LoginError::Other),
            (
                "Welcome\nread: Connection reset by peer\r\n",
                LoginError::Network("read: Connection reset by peer".into()),
            ),
        ] {
            assert_eq!(LoginError::from_messages(messages), expected, "{messages}");
        }
    }
}
