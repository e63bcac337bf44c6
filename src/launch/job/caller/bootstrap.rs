//! The command line that finds peermon on the target host and starts it.
//!
//! sshd passes it to the user's login shell, which may be csh or fish. It is therefore one line of single-quoted words
//! without quotes, `!` or double backslashes inside, and hands over to `/bin/sh` at once.

use std::ffi::OsString;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;

use crate::config::paths::EXECUTABLE_LOCATIONS;
use crate::launch::gpu_env::{Devices, escape_for_printf};
use crate::launch::job::target::takeover::Ticket;
use crate::launch::ssh::handover::peermon_executable;

/// What `peermon hold protocol` prints. A later build that adds a version prints both.
pub(crate) const PROTOCOL: &str = "peermon-hold-1.";

/// The line printed in place of the supervisor's greeting if no suitable program was found.
pub(super) const NOT_FOUND_MARKER: &str = "peermon-not-found";

/// Runs `command` in the user's shell, or a login shell if it is empty, with the reservation held.
pub(crate) fn session_command(ticket: &Ticket, devices: &Devices, command: &[OsString]) -> String {
    let user_command = command.iter().map(|arg| arg.as_bytes()).collect::<Vec<_>>().join(&b' ');
    let warning = "smarterSSH: warning: found no current peermon on $(uname -n); the GPUs are reserved only briefly";
    build_script(
        "",
        r#"shell -- "$(printf %b "$1")" "$(printf %b "$2")" "$(printf %b "$3")""#,
        &format!(r#"echo "{warning}" >&2; eval "$(printf %b "$3")""#),
        &[ticket.to_json().as_bytes(), &user_command, devices.remote_command(command).as_bytes()],
    )
}

/// Starts a supervisor, which reads the job from its standard input.
pub(crate) fn supervisor_command(nice: u8) -> String {
    let wrapper = if nice == 0 { String::new() } else { format!("nice -n {nice} ") };
    build_script(&wrapper, "supervise", &format!("echo {NOT_FOUND_MARKER}"), &[])
}

/// The caller's own path is tried last, and only if the file has the same owner there: in `/tmp` anyone could create it.
fn build_script(wrapper: &str, action: &str, fallback: &str, arguments: &[&[u8]]) -> String {
    let local_executable = peermon_executable().unwrap_or_default();
    let owner = fs::metadata(&local_executable).map_or(0, |metadata| metadata.uid());
    let attempt = format!(
        r#"case $("$peermon" hold protocol </dev/null 2>&1) in (*{PROTOCOL}*) exec {wrapper}"$peermon" hold {action};; esac"#
    );
    let args = [local_executable.as_os_str().as_bytes()].into_iter().chain(arguments.iter().copied());
    let args: Vec<String> = args.map(|arg| format!("'{}'", escape_for_printf(arg))).collect();
    format!(
        "exec /bin/sh -c 'attempt() {{ {attempt}; }}; for peermon in {EXECUTABLE_LOCATIONS}; do attempt \"$@\"; done; \
         peermon=$(printf %b \"$0\"); [ \"$(stat -Lc %u \"$peermon\" 2>&1)\" = {owner} ] && attempt \"$@\"; {fallback}' {}",
        args.join(" ")
    )
}
