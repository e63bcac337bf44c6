//! Detects whether logind will kill processes at logout.

use std::fs;
use std::path::Path;
use std::time::Duration;

use super::process::{privileges, processes, tool};

/// The directory in which loginctl creates a file for each lingering user.
pub const LINGERING: &str = "/var/lib/systemd/linger";

/// logind responds immediately if it is running.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// Whether a process of this login can outlive it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outliving {
    /// It survives.
    ByItself,
    /// It survives if it runs under the user's service manager, which lingers.
    UnderManager,
    /// It is killed at logout (`KillUserProcesses`).
    Never,
}

impl Outliving {
    /// Checks the login of this process.
    #[must_use]
    pub fn of_login() -> Self {
        let user = processes::user_name(privileges::own_uid());
        let cgroup = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        if !is_in_session(&cgroup) || !ends_with_login(&user, property) {
            Self::ByItself
        } else if Path::new(LINGERING).join(&user).exists() {
            Self::UnderManager
        } else {
            Self::Never
        }
    }
}

fn is_in_session(cgroup: &str) -> bool {
    cgroup.split(['/', '\n']).any(|part| part.starts_with("session-") && part.ends_with(".scope"))
}

/// logind's configuration, as busctl prints it.
fn property(name: &str) -> String {
    let object = ["org.freedesktop.login1", "/org/freedesktop/login1", "org.freedesktop.login1.Manager"];
    let words = [&["get-property"], &object[..], &[name]].concat();
    tool::ask("busctl", &words, ANSWER_MAX).unwrap_or_default().trim_end().to_owned()
}

fn ends_with_login(user: &str, logind: impl Fn(&str) -> String) -> bool {
    let names = |list: &str| list.contains(&format!("\"{user}\""));
    let only = || Some(logind("KillOnlyUsers")).filter(|only| !only.is_empty() && only != "as 0");
    // Both lists override KillUserProcesses, and the exclusions come first (logind.conf(5)).
    !names(&logind("KillExcludeUsers"))
        && only().map_or_else(|| logind("KillUserProcesses") == "b true", |only| names(&only))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logind_ends_what_its_administrator_says() {
        for (kill, exclude, only, ends) in [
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
            let logind = |property: &str| match property {
                "KillUserProcesses" => kill.to_owned(),
                "KillExcludeUsers" => exclude.to_owned(),
                _ => only.to_owned(),
            };
            assert_eq!(ends_with_login("ada", logind), ends, "{kill} {exclude} {only}");
        }
        assert!(is_in_session("0::/user.slice/user-7.slice/session-3.scope\n"));
        assert!(!is_in_session("0::/system.slice/sshd.service\n"));
    }
}
