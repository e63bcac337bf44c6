//! Detects whether logind will kill processes at logout.

use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use super::process::{privileges, processes, tool};

/// The directory in which loginctl creates a file for each lingering user.
pub const LINGER_DIR: &str = "/var/lib/systemd/linger";

/// logind responds immediately if it is running.
const BUSCTL_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether a process of this login can outlive it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogoutPolicy {
    /// It survives.
    Survives,
    /// It survives if it runs under the user's service manager, which lingers.
    SurvivesInUserScope,
    /// It is killed at logout (`KillUserProcesses`).
    Killed,
}

impl LogoutPolicy {
    /// Checks the login of this process.
    #[must_use]
    pub fn detect() -> Self {
        let user = processes::user_name(privileges::current_uid());
        let cgroup = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        if !is_in_login_session(&cgroup) || !is_killed_at_logout(&user, get_logind_property) {
            Self::Survives
        } else if Path::new(LINGER_DIR).join(&user).exists() {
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

/// Makes `systemd_run` execute `program` under the user's service manager.
pub fn add_user_scope_args(systemd_run: &mut Command, program: &Path) {
    if env::var_os("XDG_RUNTIME_DIR").is_none_or(|dir| dir.is_empty()) {
        systemd_run.env("XDG_RUNTIME_DIR", format!("/run/user/{}", privileges::current_uid()));
    }
    systemd_run.args(["--user", "--scope", "--quiet", "--collect", "--"]).arg(program);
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
