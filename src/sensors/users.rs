//! Finds logged-in users and console sessions in systemd-logind's files, or in utmp on hosts without logind.
//!
//! logind's format is private, so any line may be missing; a session without a user is ignored. Greeters, lock screens
//! and service managers do not count as users. Idle time is not in these files and is not reported.
//!
//! After a logout, a session is *closing* for as long as something that it started still runs, such as tmux. It is then
//! no user and takes no seat, but `smarterSSH --recent` lists it.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use super::machine::{LocalMachine, read, try_read};
use super::source::{FileVersion, SingleEntryCache};
use super::utmp;
use crate::os::process::privileges;

/// The most sessions that are read; more than a campus login host has.
const SESSIONS_MAX: usize = 4_096;

/// The logged-in users.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LoggedInUsers {
    /// One name per user, sorted.
    pub(super) names: Vec<String>,
    /// Whether a user has the active session on a local seat.
    pub(super) is_console_in_use: bool,
    /// Whether a user has any session on a local seat. LightDM makes a locked session inactive.
    pub(super) is_seat_taken: bool,
    /// The most remote logins that any one user has. Many of them suggest an account that a class shares.
    pub(super) remote_logins_per_user_max: u32,
    /// By user name, the Unix time at which the oldest session began, including closing ones. Only logind has these.
    pub(super) oldest_session_starts: Arc<BTreeMap<String, u64>>,
}

/// One login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Login {
    /// The user id if known, so that aliases count as one user.
    pub user: String,
    pub name: String,
    /// Whether it is the active session of a local seat.
    pub is_at_console: bool,
    /// Whether it is on a local seat, active or not.
    pub has_seat: bool,
    pub is_remote: bool,
}

/// Reads the sessions again only after a change, because a login host has hundreds.
#[derive(Debug, Default)]
pub(super) struct LoginSessionReader(SingleEntryCache<FileVersion, LoggedInUsers>);

impl LoginSessionReader {
    /// `None` if the host does not record logins.
    pub fn read(&mut self, machine: &LocalMachine) -> Option<LoggedInUsers> {
        let dir = machine.run.join("systemd/sessions");
        // logind replaces a session's file on every change, which updates the directory's timestamp.
        if let Ok(stamp) = FileVersion::read(&dir) {
            return self.0.get_or_compute(stamp, || {
                let sessions = read_sessions(&dir)?;
                let oldest_session_starts = Arc::new(oldest_session_starts(&sessions, machine));
                Some(LoggedInUsers { oldest_session_starts, ..LoggedInUsers::from_logins(logins_of(&sessions)) })
            });
        }

        let utmp = machine.run.join("utmp");
        self.0
            .get_or_compute(FileVersion::read(&utmp).ok()?, || utmp::read_logins(&utmp).map(LoggedInUsers::from_logins))
    }
}

impl LocalMachine {
    /// Whether a user is at the console.
    #[must_use]
    pub fn has_console_user(&self) -> bool {
        LoginSessionReader::default().read(self).is_some_and(|users| users.is_console_in_use)
    }

    /// Whether a user other than that of this process is at the console.
    #[must_use]
    pub fn has_other_console_user(&self) -> bool {
        let sessions = read_sessions(&self.run.join("systemd/sessions"));
        let logins = sessions.as_deref().map(logins_of);
        let logins = logins.or_else(|| utmp::read_logins(&self.run.join("utmp"))).unwrap_or_default();
        logins.iter().any(|login| login.is_at_console && !privileges::is_current_user(login.name.as_ref()))
    }
}

impl LoggedInUsers {
    fn from_logins(mut logins: Vec<Login>) -> Self {
        // Each user's name is taken from the last login in the list, so logins that have only a numeric id go first.
        logins.sort_by_key(|login| login.name != login.user);

        let mut remote_logins: BTreeMap<&str, u32> = BTreeMap::new();
        for login in logins.iter().filter(|login| login.is_remote) {
            *remote_logins.entry(&login.user).or_default() += 1;
        }
        let remote_logins_per_user_max = remote_logins.into_values().max().unwrap_or(0);

        let is_console_in_use = logins.iter().any(|login| login.is_at_console);
        let is_seat_taken = logins.iter().any(|login| login.has_seat);
        let users: BTreeMap<String, String> = logins.into_iter().map(|login| (login.user, login.name)).collect();
        let mut names: Vec<String> = users.into_values().collect();
        names.sort_unstable();
        Self { names, is_console_in_use, is_seat_taken, remote_logins_per_user_max, ..Self::default() }
    }
}

/// The text of each session's file.
fn read_sessions(dir: &Path) -> Option<Vec<String>> {
    let files = fs::read_dir(dir).ok()?.flatten().take(SESSIONS_MAX);
    // The directory also holds FIFOs, and opening one would block.
    let files = files.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_file()));
    // Close the directory before opening its files, in case only one descriptor is free.
    let paths: Vec<PathBuf> = files.map(|entry| entry.path()).collect();

    let mut sessions = Vec::new();
    for path in paths {
        match try_read(&path) {
            Ok(text) => sessions.push(text),
            // The session has ended, or logind is still writing its file.
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied) => {}
            Err(_) => return None,
        }
    }
    Some(sessions)
}

/// Looks up a key in a session's file, as written by `session_save` in systemd's logind-session.c.
fn session_value<'a>(session: &'a str, key: &str) -> Option<&'a str> {
    session.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='))
}

fn is_user_session(session: &str) -> bool {
    let class = session_value(session, "CLASS").unwrap_or("user");
    class.starts_with("user") && class != "user-incomplete"
}

fn is_closing(session: &str) -> bool {
    session_value(session, "STATE") == Some("closing")
}

/// Omits the closing session that contains this process. The owner of a private network would otherwise find a session
/// on every host.
fn oldest_session_starts(sessions: &[String], machine: &LocalMachine) -> BTreeMap<String, u64> {
    let own_cgroup = LazyCell::new(|| read(&machine.proc.join("self/cgroup")).unwrap_or_default());

    let mut starts = BTreeMap::new();
    for session in sessions.iter().filter(|session| is_user_session(session)) {
        if is_closing(session)
            && let Some(scope) = session_value(session, "SCOPE")
            && own_cgroup.split(['/', '\n']).any(|part| part == scope)
        {
            continue;
        }

        let start_micros = session_value(session, "REALTIME").and_then(|micros| micros.parse::<u64>().ok());
        if let (Some(user), Some(start_micros)) = (session_value(session, "USER"), start_micros) {
            let oldest = starts.entry(user.to_owned()).or_insert(u64::MAX);
            *oldest = u64::min(*oldest, start_micros / 1_000_000);
        }
    }
    starts
}

fn logins_of(sessions: &[String]) -> Vec<Login> {
    sessions.iter().filter_map(|session| parse_session(session)).collect()
}

/// Parses a user's session, unless it is closing.
fn parse_session(text: &str) -> Option<Login> {
    let value = |key| session_value(text, key);
    if !is_user_session(text) || is_closing(text) {
        return None;
    }

    let user = value("UID").or_else(|| value("USER"))?;
    let is_remote = value("REMOTE") == Some("1");
    let has_seat = !is_remote && value("SEAT").is_some_and(|seat| !seat.is_empty());
    let is_active = value("ACTIVE") == Some("1") || value("ACTIVE").is_none() && value("STATE") == Some("active");
    Some(Login {
        user: user.to_owned(),
        name: value("USER").unwrap_or(user).to_owned(),
        is_at_console: has_seat && is_active,
        has_seat,
        is_remote,
    })
}

#[cfg(test)]
mod tests {
    use super::super::machine::SystemdSlice;
    use super::*;

    /// A graphical session on Debian 12 (systemd 252).
    const DESKTOP_SESSION: &str = "# This is private data. Do not parse.\nUID=1000\nUSER=ada\nACTIVE=1\nIS_DISPLAY=1\nSTATE=active\nREMOTE=0\nTYPE=wayland\nORIGINAL_TYPE=wayland\nCLASS=user\nSCOPE=session-2.scope\nSEAT=seat0\nTTY=tty2\nTTY_VALIDITY=from-pam\nSERVICE=gdm-password\nVTNR=2\nPOSITION=1\nLEADER=1234\nAUDIT=2\nREALTIME=1\nMONOTONIC=1\n";
    /// The greeter, before any login.
    const GREETER_SESSION: &str = "UID=117\nUSER=gdm\nACTIVE=1\nIS_DISPLAY=1\nSTATE=active\nREMOTE=0\nTYPE=wayland\nCLASS=greeter\nSEAT=seat0\nVTNR=1\n";
    /// An SSH session on Debian 13 (systemd 257) or Fedora. It has no seat and comes with a manager session.
    const SSH_SESSION: &str = "UID=1001\nUSER=bob\nACTIVE=1\nIS_DISPLAY=0\nSTATE=active\nREMOTE=1\nLEADER_FD_SAVED=1\nTYPE=tty\nORIGINAL_TYPE=tty\nCLASS=user\nTTY=pts/0\nREMOTE_HOST=192.0.2.7\nSERVICE=sshd\n";
    const USER_MANAGER_SESSION: &str = "UID=1001\nUSER=bob\nACTIVE=1\nIS_DISPLAY=0\nSTATE=active\nREMOTE=0\nTYPE=unspecified\nCLASS=manager\nSERVICE=systemd-user\n";
    /// Ubuntu's lock screen is a separate session, which makes the locked one inactive.
    const LOCK_SCREEN: &str = "UID=1000\nUSER=ada\nACTIVE=1\nSTATE=active\nCLASS=lock-screen\nSEAT=seat0\n";
    const LOCKED_DESKTOP: &str = "UID=1000\nUSER=ada\nACTIVE=0\nSTATE=online\nREMOTE=0\nCLASS=user\nSEAT=seat0\n";
    const CLOSING_SESSION: &str = "UID=1002\nUSER=eve\nACTIVE=0\nSTATE=closing\nREMOTE=1\nCLASS=user\n";

    #[track_caller]
    fn assert_logged_in_users(sessions: &[&str], names: &[&str], is_console_in_use: bool) {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("run/systemd/sessions");
        fs::create_dir_all(&dir).unwrap();
        for (number, text) in sessions.iter().enumerate() {
            fs::write(dir.join(number.to_string()), text).unwrap();
        }
        let found = LoginSessionReader::default()
            .read(&LocalMachine::new(root.path(), SystemdSlice::Host))
            .expect("the sessions directory exists");
        assert_eq!(
            (found.names.iter().map(String::as_str).collect::<Vec<_>>(), found.is_console_in_use),
            (names.to_vec(), is_console_in_use)
        );
    }

    #[test]
    fn counts_users_once_and_ignores_system_sessions() {
        assert_logged_in_users(&[], &[], false);
        assert_logged_in_users(&[GREETER_SESSION], &[], false);
        assert_logged_in_users(&[DESKTOP_SESSION, SSH_SESSION, USER_MANAGER_SESSION], &["ada", "bob"], true);
        assert_logged_in_users(&[SSH_SESSION, SSH_SESSION, USER_MANAGER_SESSION, CLOSING_SESSION], &["bob"], false);
        assert_logged_in_users(&[LOCK_SCREEN, LOCKED_DESKTOP], &["ada"], false);
    }

    #[test]
    fn inactive_session_takes_the_seat() {
        let is_seat_taken = |sessions: &[&str]| {
            LoggedInUsers::from_logins(sessions.iter().copied().filter_map(parse_session).collect()).is_seat_taken
        };
        assert!(is_seat_taken(&[GREETER_SESSION, LOCKED_DESKTOP]));
        assert!(!is_seat_taken(&[GREETER_SESSION, SSH_SESSION, USER_MANAGER_SESSION]));
        assert!(!is_seat_taken(&[&LOCKED_DESKTOP.replace("online", "closing")]));
    }

    #[test]
    fn counts_remote_logins_of_one_account() {
        let sessions =
            [[SSH_SESSION; 2].as_slice(), &[LOCKED_DESKTOP; 3], &[CLOSING_SESSION; 3], &["UID=7\nREMOTE=1\n"]];
        let logins = sessions.concat().into_iter().filter_map(parse_session).collect();
        assert_eq!(LoggedInUsers::from_logins(logins).remote_logins_per_user_max, 2);
    }

    #[test]
    fn tolerates_missing_session_fields() {
        assert_logged_in_users(&["USER=ada\nSEAT=seat0\nSTATE=active\n"], &["ada"], true);
        assert_logged_in_users(&["UID=1000\n", "UID=1000\nUSER=ada\n"], &["ada"], false);
        assert_logged_in_users(&["UID=1000\nUSER=ada\n", "UID=1000\n"], &["ada"], false);
        assert_logged_in_users(&["", "\u{e9}\0=\n", "CLASS=user\nACTIVE=1\n", "UID"], &[], false);
    }

    #[test]
    fn fifo_in_sessions_directory_does_not_block() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("run/systemd/sessions");
        fs::create_dir_all(&dir).unwrap();
        nix::unistd::mkfifo(&dir.join("1.ref"), nix::sys::stat::Mode::S_IRUSR).unwrap();
        assert_eq!(
            LoginSessionReader::default().read(&LocalMachine::new(root.path(), SystemdSlice::Host)),
            Some(LoggedInUsers::default())
        );
    }

    #[test]
    fn users_are_unknown_without_logind_or_utmp() {
        let root = tempfile::tempdir().unwrap();
        assert_eq!(LoginSessionReader::default().read(&LocalMachine::new(root.path(), SystemdSlice::Host)), None);
    }
}
