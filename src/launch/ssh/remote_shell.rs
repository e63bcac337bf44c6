//! Builds the command line that finds and starts peermon on another host.
//!
//! sshd passes it to the user's login shell, which may be csh or fish. It is therefore one line of single-quoted words
//! without quotes, `!` or double backslashes inside, and hands over to `/bin/sh` at once.

use std::fmt::Write;

/// Shell words for the places where another host may have peermon: PATH, the installers' and that of `peermon net up`.
const EXECUTABLE_LOCATIONS: &str = concat!(
    r#"peermon /usr/local/bin/peermon /usr/bin/peermon "$HOME/.local/bin/peermon" "$HOME/.cargo/bin/peermon" "#,
    r#""${XDG_DATA_HOME:-$HOME/.local/share}/peermon/net/bin/peermon""#,
);

/// A script that runs `attempt` with `$peermon` set to each location that exists. `attempt` must `exec` if it succeeds.
pub(crate) fn script_trying_each_executable(attempt_script: &str) -> String {
    format!(
        r#"for peermon in {EXECUTABLE_LOCATIONS}; do command -v "$peermon" >/dev/null || continue; {attempt_script}; done"#
    )
}

/// Runs `script` in `/bin/sh`. The arguments become `$0`, `$1` and so on, to be decoded with `printf %b`.
pub(crate) fn command_line<'a>(script: &str, arguments: impl IntoIterator<Item = &'a [u8]>) -> String {
    debug_assert!(!script.contains(['\'', '!', '\n']), "{script}");
    let quoted = arguments.into_iter().map(|argument| format!(" '{}'", escape_for_printf(argument)));
    [format!("exec /bin/sh -c '{script}'")].into_iter().chain(quoted).collect()
}

/// Escapes, for `printf %b`, every byte that some shell interprets between single quotes.
pub(crate) fn escape_for_printf(text: &[u8]) -> String {
    let mut escaped = String::new();
    for byte in text {
        match byte {
            b'\'' | b'\\' | b'!' | 0..=0x1f | 0x7f.. => write!(escaped, r"\0{byte:03o}").expect("cannot fail"),
            byte => escaped.push(char::from(*byte)),
        }
    }
    escaped
}
