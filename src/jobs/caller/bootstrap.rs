//! Builds the shell commands that ssh runs on a job's host. Each finds a compatible peermon there and executes
//! `peermon hold`, for example to start the job's supervisor.

use std::ffi::OsString;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;

use crate::jobs::frames::JobSpec;
use crate::jobs::ticket::ReservationTicket;
use crate::launch::gpu_env::SelectedGpus;
use crate::launch::ssh::handover::peermon_executable;
use crate::launch::ssh::remote_shell;
use crate::os::process::privileges;

/// What `peermon hold protocol` prints. A caller looks for one of these lines.
pub(crate) const PROTOCOL_PROBE_REPLY: &str = "peermon-hold-3.\npeermon-hold-4.\n";

/// The line that most jobs require.
const REQUIRED_PROTOCOL: &str = "peermon-hold-3.";

/// The line that a GPU share requires. A holder that lacks it would lock the whole GPU, and apply no limit.
const GPU_SHARE_PROTOCOL: &str = "peermon-hold-4.";

/// The line printed in place of the supervisor's greeting if no suitable program was found.
pub(super) const PEERMON_NOT_FOUND_MARKER: &str = "peermon-not-found";

/// Leaves the shell function if `$peermon` belongs to `$owner`, who is neither this user nor root and so must not run code here.
const SKIP_UNTRUSTED_EXECUTABLE_SCRIPT: &str = concat!(
    r#"file=$(command -v "$peermon"); "#,
    r#"[ -O "$file" ] || case $(stat -Lc %u:%U "$file" 2>&1) in (0:*) ;; (*:"$owner") return;; esac; "#,
);

/// Runs `command` in the user's shell, or a login shell if it is empty, with the reservation held.
pub(crate) fn reserved_gpu_shell_command(
    ticket: &ReservationTicket,
    devices: &SelectedGpus,
    command: &[OsString],
) -> String {
    // In the scripts, `$1` is the ticket and `$2` the user's command. `$3` is that command wrapped to select its GPUs,
    // which runs by itself if no peermon is found. The arguments arrive escaped, and `printf %b` decodes them.
    let user_command = command.iter().map(|arg| arg.as_bytes()).collect::<Vec<_>>().join(&b' ');
    let warning = "smarterSSH: warning: found no current peermon on $(uname -n); the GPUs are reserved only briefly";
    build_remote_launch_script(
        ticket.daemon.shared_network_owner(),
        required_protocol(ticket),
        "",
        r#"shell -- "$(printf %b "$1")" "$(printf %b "$2")" "$(printf %b "$3")""#,
        &format!(r#"echo "{warning}" >&2; eval "$(printf %b "$3")""#),
        &[ticket.to_json().as_bytes(), &user_command, devices.remote_command(command).as_bytes()],
    )
}

/// Starts a supervisor, which reads the job from its standard input.
pub(crate) fn supervisor_command(spec: &JobSpec) -> String {
    let command_prefix = if spec.nice == 0 { String::new() } else { format!("nice -n {} ", spec.nice) };
    let action = supervisor_step(spec);
    let fallback_script = format!("echo {PEERMON_NOT_FOUND_MARKER}");
    let protocol = spec.ticket.as_ref().map_or(REQUIRED_PROTOCOL, required_protocol);
    build_remote_launch_script(spec.shared_network_owner(), protocol, &command_prefix, action, &fallback_script, &[])
}

fn required_protocol(ticket: &ReservationTicket) -> &'static str {
    if ticket.is_gpu_share() { GPU_SHARE_PROTOCOL } else { REQUIRED_PROTOCOL }
}

/// The step of `peermon hold` that runs the job.
pub(super) fn supervisor_step(spec: &JobSpec) -> &'static str {
    if spec.log().is_some() { "supervise-detached" } else { "supervise" }
}

/// Starts `peermon hold job`. It prints nothing if no suitable program is found.
pub(crate) fn job_control_command(shared_network_owner: Option<&str>) -> String {
    build_remote_launch_script(shared_network_owner, REQUIRED_PROTOCOL, "", "job", "exit 0", &[])
}

/// The `stat` format and the expected output that identify user `uid` on another host, where that id may be someone else's.
fn stat_owner_check(uid: u32) -> (&'static str, String) {
    let is_shell_safe =
        |name: &String| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-@".contains(&byte));
    privileges::name_of_user(uid).filter(is_shell_safe).map_or_else(|| ("%u", uid.to_string()), |name| ("%U", name))
}

/// Builds a script that executes `peermon hold ACTION` with the first executable that reports `protocol`.
///
/// The caller's own path is used only if the file has the same owner on both hosts, because anyone could create it in
/// `/tmp`.
fn build_remote_launch_script(
    shared_network_owner: Option<&str>,
    protocol: &str,
    command_prefix: &str,
    action: &str,
    fallback_script: &str,
    arguments: &[&[u8]],
) -> String {
    let local_executable = peermon_executable().unwrap_or_default();
    let (owner_format, owner) = stat_owner_check(fs::metadata(&local_executable).map_or(0, |metadata| metadata.uid()));

    // The finished script runs in this order:
    //
    // - In a shared network, read its owner's name from `$1`. Shift it away, so that `arguments` start at `$1`.
    // - Define `attempt`, which executes `$peermon`, or returns if that is unsuitable.
    // - Attempt the usual locations, and then the caller's own path, which is `$0`.
    // - Run `fallback_script`.
    let exec_if_compatible_script = format!(
        r#"case $("$peermon" hold protocol </dev/null 2>&1) in (*{protocol}*) exec {command_prefix}"$peermon" hold {action};; esac"#
    );
    let executable_search_script = remote_shell::script_trying_each_executable(r#"attempt "$@""#);
    let (read_owner_script, skip) = if shared_network_owner.is_some() {
        (r#"owner=$(printf %b "$1"); shift; "#, SKIP_UNTRUSTED_EXECUTABLE_SCRIPT)
    } else {
        ("", "")
    };
    let script = format!(
        "{read_owner_script}attempt() {{ {skip}{exec_if_compatible_script}; }}; {executable_search_script}; \
         peermon=$(printf %b \"$0\"); [ \"$(stat -Lc {owner_format} \"$peermon\" 2>&1)\" = {owner} ] && attempt \"$@\"; {fallback_script}"
    );

    let leading_arguments =
        [local_executable.as_os_str().as_bytes()].into_iter().chain(shared_network_owner.map(str::as_bytes));
    remote_shell::command_line(&script, leading_arguments.chain(arguments.iter().copied()))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn callers_path_needs_the_same_owner() {
        let executable = peermon_executable().unwrap();
        let (_, owner) = stat_owner_check(fs::metadata(&executable).unwrap().uid());
        // `echo` stands in for peermon, so it reports the version "protocol".
        let quoted_path = format!("'{}'", remote_shell::escape_for_printf(executable.as_os_str().as_bytes()));
        let line = build_remote_launch_script(None, REQUIRED_PROTOCOL, "", "job", "echo skipped", &[])
            .replace(REQUIRED_PROTOCOL, "protocol")
            .replace(&quoted_path, "/bin/echo");

        for (remote_owner, expected) in [(owner.as_str(), "hold job\n"), ("another-owner", "skipped\n")] {
            // The other host has no installed peermon.
            let stand_ins = format!("-c 'command() {{ false; }}; stat() {{ echo {remote_owner}; }}; ");
            let output = Command::new("/bin/sh").args(["-c", &line.replacen("-c '", &stand_ins, 1)]).output().unwrap();
            assert_eq!(String::from_utf8_lossy(&output.stdout), expected);
        }
    }
}
