//! The command line that finds peermon on the target host and starts it.
//!
//! sshd passes it to the user's login shell, which may be csh or fish. It is therefore one line of single-quoted words
//! without quotes, `!` or double backslashes inside, and hands over to `/bin/sh` at once.

use std::ffi::OsString;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;

use crate::config::paths::PROGRAM_LOCATIONS;
use crate::launch::gpu_env::{Devices, escaped};
use crate::launch::job::target::takeover::Ticket;
use crate::launch::ssh::handover::own_executable;

/// What `peermon hold protocol` prints. A later build that adds a version prints both.
pub(crate) const PROTOCOL: &str = "peermon-hold-1.";

/// The line printed in place of the supervisor's greeting if no suitable program was found.
pub(super) const NOT_FOUND: &str = "peermon-not-found";

/// Runs `command` in the user's shell, or a login shell if it is empty, with the reservation held.
pub(crate) fn session(ticket: &Ticket, devices: &Devices, command: &[OsString]) -> String {
    let joined = command.iter().map(|word| word.as_bytes()).collect::<Vec<_>>().join(&b' ');
    let warning = "smarterSSH: warning: found no current peermon on $(uname -n); the GPUs are reserved only briefly";
    script(
        "",
        r#"shell -- "$(printf %b "$1")" "$(printf %b "$2")" "$(printf %b "$3")""#,
        &format!(r#"echo "{warning}" >&2; eval "$(printf %b "$3")""#),
        &[ticket.to_json().as_bytes(), &joined, devices.command(command).as_bytes()],
    )
}

/// Starts a supervisor, which reads the job from its standard input.
pub(crate) fn supervisor(nice: u8) -> String {
    let wrapper = if nice == 0 { String::new() } else { format!("nice -n {nice} ") };
    script(&wrapper, "supervise", &format!("echo {NOT_FOUND}"), &[])
}

/// The caller's own path is tried last, and only if the file has the same owner there: in `/tmp` anyone could create it.
fn script(wrapper: &str, action: &str, otherwise: &str, arguments: &[&[u8]]) -> String {
    let own = own_executable().unwrap_or_default();
    let owner = fs::metadata(&own).map_or(0, |metadata| metadata.uid());
    let attempt = format!(
        r#"case $("$peermon" hold protocol </dev/null 2>&1) in (*{PROTOCOL}*) exec {wrapper}"$peermon" hold {action};; esac"#
    );
    let words = [own.as_os_str().as_bytes()].into_iter().chain(arguments.iter().copied());
    let words: Vec<String> = words.map(|word| format!("'{}'", escaped(word))).collect();
    format!(
        "exec /bin/sh -c 'attempt() {{ {attempt}; }}; for peermon in {PROGRAM_LOCATIONS}; do attempt \"$@\"; done; \
         peermon=$(printf %b \"$0\"); [ \"$(stat -Lc %u \"$peermon\" 2>&1)\" = {owner} ] && attempt \"$@\"; {otherwise}' {}",
        words.join(" ")
    )
}
