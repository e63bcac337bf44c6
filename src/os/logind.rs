//! Decides whether a background process will outlive the user's login under systemd, and how to start one that does.
//!
//! That depends on the cgroup of the process:
//!
//! - In a *login session*, such as an ssh login, logind kills it at logout if `KillUserProcesses` applies.
//! - In a *unit*, such as a service or a desktop's terminal, it is killed when that unit stops.
//!
//! `systemd-run --user --scope` escapes both, by giving the process a *scope* of its own under the user's service
//! manager. That manager stops after the last logout, unless the user *lingers* (`loginctl enable-linger`).

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use std::time::Duration;
use std::{env, fs, io, process, thread};

use super::clock;
use super::process::{privileges, processes, tool};

/// The directory in which loginctl creates a file for each lingering user.
pub const LINGER_DIR: &str = "/var/lib/systemd/linger";

/// Exists if systemd is the init system.
const SYSTEMD_RUNTIME_DIR: &str = "/run/systemd/system";

/// If the runtime directory has this file, no process counts as part of a session or unit. Only the tests create it,
/// because they inherit the cgroup of the terminal or service that runs them.
const IGNORE_CGROUP_MARKER: &str = "peermon-tests-ignore-cgroup";

/// logind responds immediately if it is running.
const BUSCTL_TIMEOUT: Duration = Duration::from_secs(5);

const SCOPE_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The options with which `systemd-run` can create a scope here, or `None` if it cannot.
///
/// `OOMPolicy=continue` is tried first, because by default one out-of-memory kill stops the whole scope. Versions of
/// systemd that reject the property do not stop the scope, and need no option.
static SCOPE_OPTIONS: LazyLock<Option<&[&str]>> = LazyLock::new(|| {
    [&["--property=OOMPolicy=continue"][..], &[]].into_iter().find(|options| {
        let mut trial = Command::new("systemd-run");
        add_scope_args(&mut trial, options).args(["/bin/sh", "-c", ":"]);
        tool::run(&mut trial, tool::DEFAULT_TIMEOUT).is_ok_and(|output| output.status.success())
    })
});

/// Whether a process of this login can outlive it. On a desktop, see also [`desktop_logout_warning`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogoutPolicy {
    /// logind leaves it alone.
    Survives,
    /// In a scope of its own, it survives for as long as the user's service manager.
    SurvivesInUserScope,
    /// It is killed at logout (`KillUserProcesses`).
    Killed,
}

impl LogoutPolicy {
    /// Checks the login of this process.
    #[must_use]
    pub fn detect() -> Self {
        let user = processes::user_name(privileges::current_uid());
        let cgroup = read_cgroup("self");
        // A unit is stopped with all its processes, so a scope is safer. The exception is a system unit if the user
        // does not linger, because the scope might then end first.
        let should_leave_unit = is_under_user_manager(&cgroup) || is_in_system_unit(&cgroup) && is_lingering();
        if should_leave_unit && SCOPE_OPTIONS.is_some() {
            Self::SurvivesInUserScope
        } else if !is_in_login_session(&cgroup) || !is_killed_at_logout(&user, get_logind_property) {
            Self::Survives
        } else if is_lingering() {
            Self::SurvivesInUserScope
        } else {
            Self::Killed
        }
    }
}

/// A command that runs `program` beyond the end of this login, or `None` if logind would kill it.
#[must_use]
pub fn command_surviving_logout(program: &Path) -> Option<Command> {
    match LogoutPolicy::detect() {
        LogoutPolicy::Survives => Some(Command::new(program)),
        LogoutPolicy::SurvivesInUserScope => {
            let mut command = Command::new("systemd-run");
            add_user_scope_args(&mut command, program);
            Some(command)
        }
        LogoutPolicy::Killed => None,
    }
}

/// Whether `process`, an id or "self", belongs to a desktop or a service, and ends with it.
#[must_use]
pub fn is_in_unit(process: &str) -> bool {
    let cgroup = read_cgroup(process);
    is_under_user_manager(&cgroup) || is_in_system_unit(&cgroup)
}

/// Whether a process that [`command_surviving_logout`] starts outlives both the current unit and the login.
#[must_use]
pub fn can_leave_unit() -> bool {
    is_lingering() && SCOPE_OPTIONS.is_some()
}

/// Moves this process from a unit of the user's service manager to a scope that survives out-of-memory kills.
pub fn move_to_own_scope() -> io::Result<()> {
    if !is_under_user_manager(&read_cgroup("self")) {
        return Ok(());
    }

    let pid = process::id().to_string();
    let scope = format!("peermon-job-{pid}.scope");
    let manager = ["org.freedesktop.systemd1", "/org/freedesktop/systemd1", "org.freedesktop.systemd1.Manager"];
    let mut busctl = Command::new("busctl");
    busctl.env("XDG_RUNTIME_DIR", runtime_dir()).args(["--user", "call"]).args(manager);
    // After the D-Bus signature come the scope's name, the mode `fail`, two properties (`PIDs`, an array of one id, and
    // `OOMPolicy`, a string), and zero auxiliary units.
    busctl.args(["StartTransientUnit", "ssa(sv)a(sa(sv))", &scope, "fail"]);
    busctl.args(["2", "PIDs", "au", "1", &pid, "OOMPolicy", "s", "continue", "0"]);
    let reply = tool::run_ignoring_status(&mut busctl, tool::DEFAULT_TIMEOUT)?;
    // A systemd that rejects `OOMPolicy` does not stop scopes after an out-of-memory kill, so no move is needed.
    if reply.contains("OOMPolicy") {
        return Ok(());
    }
    // On success, systemd replies with the path of a job, which moves the process a little later.
    if !reply.contains("/job/") {
        return Err(io::Error::other(reply.trim()));
    }

    let deadline = clock::now().after(BUSCTL_TIMEOUT);
    while !read_cgroup("self").contains(&scope) {
        if clock::now() >= deadline {
            return Err(io::ErrorKind::TimedOut.into());
        }
        thread::sleep(SCOPE_POLL_INTERVAL);
    }
    Ok(())
}

/// Makes `systemd_run` execute `program` under the user's service manager.
pub fn add_user_scope_args(systemd_run: &mut Command, program: &Path) {
    add_scope_args(systemd_run, SCOPE_OPTIONS.unwrap_or_default()).arg(program);
}

fn add_scope_args<'a>(systemd_run: &'a mut Command, options: &[&str]) -> &'a mut Command {
    systemd_run.env("XDG_RUNTIME_DIR", runtime_dir());
    systemd_run.args(["--user", "--scope", "--quiet", "--collect"]).args(options).arg("--")
}

/// Advice for the user, if logging out of a desktop would end `other_pid` or what this process starts. A marker file
/// limits each piece of advice to once per login.
#[must_use]
pub fn desktop_logout_warning(other_pid: Option<i32>) -> Option<&'static str> {
    let is_first = |name| {
        !fs::File::create_new(runtime_dir().join(name)).is_err_and(|error| error.kind() == ErrorKind::AlreadyExists)
    };

    // Without lingering, the last logout ends everything that a desktop has started. With lingering, a program survives
    // if it can get a scope.
    let is_on_desktop = is_under_user_manager(&read_cgroup("self"));
    if !is_on_desktop && !other_pid.is_some_and(|pid| is_under_user_manager(&read_cgroup(&pid.to_string()))) {
        None
    } else if is_lingering() {
        if is_on_desktop && is_first("peermon-scope-checked") && SCOPE_OPTIONS.is_none() {
            Some("'systemd-run --user --scope' fails here, so submit from an ssh login")
        } else {
            None
        }
    } else {
        let remedy = if read_cgroup("self").contains("/tmux-spawn-") {
            "a detached tmux delays that at most until it exits; to prevent it, run 'loginctl enable-linger'"
        } else {
            "to prevent that, run 'loginctl enable-linger'"
        };
        is_first("peermon-linger-warned").then_some(remedy)
    }
}

/// The user's runtime directory. logind removes it when it stops the user's service manager.
fn runtime_dir() -> PathBuf {
    let configured = env::var_os("XDG_RUNTIME_DIR").filter(|dir| !dir.is_empty());
    configured.map_or_else(|| format!("/run/user/{}", privileges::current_uid()).into(), PathBuf::from)
}

fn is_lingering() -> bool {
    Path::new(LINGER_DIR).join(processes::user_name(privileges::current_uid())).exists()
}

fn read_cgroup(process: &str) -> String {
    if runtime_dir().join(IGNORE_CGROUP_MARKER).exists() {
        return String::new();
    }
    fs::read_to_string(format!("/proc/{process}/cgroup")).unwrap_or_default()
}

/// Whether `cgroup` belongs to the user's service manager, as a desktop's terminals and the panes of a tmux with
/// systemd support do. A login session never counts, although with cgroup v1 its other hierarchies can name the
/// manager.
fn is_under_user_manager(cgroup: &str) -> bool {
    !is_in_login_session(cgroup)
        && cgroup.split(['/', '\n']).any(|part| part.starts_with("user@") && part.ends_with(".service"))
}

/// Whether `cgroup` belongs to a unit of this system. In a container without systemd, the cgroup can name a unit of the
/// machine outside. That does not count, because a login would be in the same unit.
fn is_in_system_unit(cgroup: &str) -> bool {
    names_system_unit(cgroup) && Path::new(SYSTEMD_RUNTIME_DIR).exists()
}

/// Whether `cgroup` names a unit other than a login session. sshd's own unit does not count: without pam_systemd, every
/// login runs there.
fn names_system_unit(cgroup: &str) -> bool {
    let is_sshd = |part: &str| matches!(part.split(['.', '@']).next(), Some("ssh" | "sshd"));
    cgroup.contains(".slice/") && !is_in_login_session(cgroup) && !cgroup.split('/').any(is_sshd)
}

fn is_in_login_session(cgroup: &str) -> bool {
    cgroup.split(['/', '\n']).any(|part| part.starts_with("session-") && part.ends_with(".scope"))
}

/// logind's configuration, as busctl prints it.
fn get_logind_property(name: &str) -> String {
    let object = ["org.freedesktop.login1", "/org/freedesktop/login1", "org.freedesktop.login1.Manager"];
    let args = [&["get-property"], &object[..], &[name]].concat();
    tool::capture_output("busctl", &args, BUSCTL_TIMEOUT).unwrap_or_default().trim_end().to_owned()
}

fn is_killed_at_logout(user: &str, get_property: impl Fn(&str) -> String) -> bool {
    let contains_user = |list: &str| list.contains(&format!("\"{user}\""));
    // busctl prints an empty list as `as 0`, and a true flag as `b true`.
    let read_kill_only_users =
        || Some(get_property("KillOnlyUsers")).filter(|user_list| !user_list.is_empty() && user_list != "as 0");
    // Both lists override KillUserProcesses, and the exclusions come first (logind.conf(5)).
    !contains_user(&get_property("KillExcludeUsers"))
        && read_kill_only_users()
            .map_or_else(|| get_property("KillUserProcesses") == "b true", |users| contains_user(&users))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn services_are_distinguished_from_logins() {
        for (path, expected) in [
            ("/system.slice/jupyter-ada.service", true),
            ("/system.slice/slurmstepd.scope/job_7/step_batch", true),
            ("/system.slice/ssh.service", false),
            ("/system.slice/system-sshd.slice/sshd@3.service", false),
            ("/user.slice/user-7.slice/session-3.scope", false),
            ("/init.scope", false),
            ("/", false),
        ] {
            assert_eq!(names_system_unit(&format!("0::{path}\n")), expected, "{path}");
        }
    }

    #[test]
    fn logind_settings_determine_whether_logout_kills_processes() {
        for (kill, exclude, only, expected) in [
            ("b true", "as 1 \"root\"", "as 0", true),
            ("b true", "", "", true),
            ("b true", "as 2 \"root\" \"ada\"", "as 0", false),
            ("b true", "as 0", "as 1 \"ada\"", true),
            ("b true", "as 0", "as 1 \"bob\"", false),
            ("b false", "as 0", "as 0", false),
            ("b false", "as 0", "as 1 \"ada\"", true),
            ("b false", "as 1 \"ada\"", "as 1 \"ada\"", false),
            ("", "", "", false),
        ] {
            let get_property = |property: &str| match property {
                "KillUserProcesses" => kill.to_owned(),
                "KillExcludeUsers" => exclude.to_owned(),
                _ => only.to_owned(),
            };
            assert_eq!(is_killed_at_logout("ada", get_property), expected, "{kill} {exclude} {only}");
        }
        assert!(is_in_login_session("0::/user.slice/user-7.slice/session-3.scope\n"));
        assert!(!is_in_login_session("0::/system.slice/sshd.service\n"));
    }
}
