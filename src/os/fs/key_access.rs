//! Who may own and read each kind of key file, and the shell commands that install or repair one.

use std::path::Path;

use nix::unistd::{AccessFlags, access};

use crate::os::process::privileges::{self, DAEMON_USER, DNS_USER};
use crate::os::shell;

/// What a key is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyKind {
    /// The system daemon's cluster key.
    System,
    /// The TSIG key of the *DNS timer*, the service that runs `peermon dns-update` periodically.
    DnsTimer,
    /// Any key that one user keeps for their own commands or daemon.
    Private,
}

/// The trusted owners of a key file, besides root.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TrustedOwners {
    /// What the key is for.
    pub kind: KeyKind,
    /// The user of the key.
    pub uid: u32,
    /// The group that may read the key (group `peermon`), if it exists.
    pub gid: Option<u32>,
}

impl TrustedOwners {
    /// For a key of user `uid`.
    #[must_use]
    pub fn private(uid: u32) -> Self {
        Self { kind: KeyKind::Private, uid, gid: None }
    }

    /// For the system daemon's key, whichever user reads it.
    #[must_use]
    pub fn system() -> Self {
        let uid = privileges::uid_of_user(DAEMON_USER).unwrap_or(0);
        Self { kind: KeyKind::System, uid, gid: privileges::daemon_gid() }
    }

    /// For the DNS timer's key, if the timer's account exists.
    #[must_use]
    pub fn dns_timer() -> Option<Self> {
        Some(Self { kind: KeyKind::DnsTimer, uid: privileges::uid_of_user(DNS_USER)?, gid: None })
    }

    /// The right owner, as `chown` takes it, and the right mode.
    fn owner_and_mode(self) -> (String, u32) {
        match self.kind {
            // The daemon can read such a key, but not replace it.
            KeyKind::System if self.gid.is_some() => (format!("root:{DAEMON_USER}"), 0o640),
            KeyKind::DnsTimer => (DNS_USER.to_owned(), 0o600),
            KeyKind::System | KeyKind::Private => (self.uid.to_string(), 0o600),
        }
    }

    /// The command that corrects the owner and mode of `path`.
    #[must_use]
    pub fn repair_command(self, path: &Path, current_owner: u32) -> String {
        let (owner, mode) = self.owner_and_mode();
        let path = shell::quote_path(path);
        if self.kind == KeyKind::Private && current_owner == self.uid {
            return format!("{}chmod {mode:o} {path}", shell::same_user_prefix());
        }

        let sudo = shell::sudo_prefix();
        format!("{sudo}chown {owner} {path} && {sudo}chmod {mode:o} {path}")
    }

    /// The command that installs a copy of the key, called FILE, as `path`.
    #[must_use]
    pub fn install_command(self, path: &Path) -> String {
        format!("{} FILE {}", self.install_prefix(self.kind != KeyKind::Private), shell::quote_path(path))
    }

    /// The command that installs a copy of `source` as `path`.
    #[must_use]
    pub fn copy_command(self, source: &Path, path: &Path) -> String {
        let needs_root = self.kind != KeyKind::Private || access(source, AccessFlags::R_OK).is_err();
        format!("{} {} {}", self.install_prefix(needs_root), shell::quote_path(source), shell::quote_path(path))
    }

    fn install_prefix(self, needs_root: bool) -> String {
        let (owner, mode) = self.owner_and_mode();
        if !needs_root {
            return format!("{}install -m {mode:o}", shell::same_user_prefix());
        }
        format!("{}install -o {} -m {mode:o}", shell::sudo_prefix(), owner.replace(':', " -g "))
    }
}
