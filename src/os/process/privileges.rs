//! Looks up users and groups, and lets the system daemon drop root privileges permanently by switching to user
//! `peermon`. It also protects the memory that holds the cluster key.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use nix::errno::Errno;
use nix::sys::prctl;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::unistd::{
    Gid, Group, Uid, User, getgroups, getresgid, getresuid, getuid, setgroups, setresgid, setresuid, setuid,
};

use super::status::read_status;

/// The user that the system daemon runs as.
pub const DAEMON_USER: &str = "peermon";

/// The user that the DNS timer runs as.
pub const DNS_USER: &str = "peermon-dns";

/// A user that exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Account {
    /// Its user id.
    pub uid: u32,
    /// Its group id.
    pub gid: u32,
}

/// Why privileges were not dropped. The process must end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PrivilegeDropError {
    /// The kernel refused a step.
    #[error("cannot become user {DAEMON_USER}: {step}: {errno}")]
    Refused {
        /// Which step.
        step: &'static str,
        /// The error.
        errno: Errno,
    },
    /// All steps succeeded, but some privilege remains.
    #[error("became user {DAEMON_USER}, but {0}")]
    Incomplete(&'static str),
}

/// This process's user.
#[must_use]
pub fn current_uid() -> u32 {
    getuid().as_raw()
}

/// Whether this user owns `path` itself, without following a symbolic link.
#[must_use]
pub fn is_owned_by_current_user(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok_and(|file| file.uid() == current_uid())
}

/// Root's own home directory, if this process is root and `path` is in another user's directory, as under `sudo -E`.
#[must_use]
pub fn root_home_instead_of(path: &Path) -> Option<PathBuf> {
    if current_uid() != 0 || is_owned_by_current_user(path.ancestors().find(|path| path.exists())?) {
        return None;
    }
    Some(User::from_uid(Uid::from_raw(0)).ok()??.dir)
}

/// Whether the running executable belongs to user `uid`, other than root, who could therefore replace it.
#[must_use]
pub fn is_executable_owned_by(uid: u32) -> bool {
    uid != 0 && fs::metadata("/proc/self/exe").is_ok_and(|executable| executable.uid() == uid)
}

/// The id of the user called `name`, if there is one.
#[must_use]
pub fn uid_of_user(name: &str) -> Option<u32> {
    User::from_name(name).ok().flatten().map(|user| user.uid.as_raw())
}

/// The name of user `uid`, if there is one.
#[must_use]
pub fn name_of_user(uid: u32) -> Option<String> {
    User::from_uid(Uid::from_raw(uid)).ok().flatten().map(|user| user.name)
}

/// This process's user. Once found, it stays known during an outage of the user directory.
#[must_use]
pub fn current_user() -> Option<User> {
    static KNOWN: Mutex<Option<User>> = Mutex::new(None);

    let uid = Uid::from_raw(current_uid());
    let mut known = KNOWN.lock().expect("a panic ends the process");
    if known.as_ref().is_none_or(|user| user.uid != uid) {
        *known = User::from_uid(uid).ok().flatten();
    }
    known.clone()
}

/// Whether `name` is the login name of this process's user.
#[must_use]
pub fn is_current_user(name: &OsStr) -> bool {
    current_user().is_some_and(|own| name == own.name.as_str())
}

/// User `peermon`, or `None` if it does not exist.
#[must_use]
pub fn daemon_account() -> Option<Account> {
    let user = User::from_name(DAEMON_USER).ok().flatten()?;
    Some(Account { uid: user.uid.as_raw(), gid: user.gid.as_raw() })
}

/// The user that runs the system's programs in facts.d.
const FACT_SCRIPTS_USER: &str = "peermon-facts";

/// That user's id, if it exists.
#[must_use]
pub fn fact_scripts_uid() -> Option<u32> {
    uid_of_user(FACT_SCRIPTS_USER)
}

/// Group `peermon`, whose members may read the host's key.
#[must_use]
pub fn daemon_gid() -> Option<u32> {
    Group::from_name(DAEMON_USER).ok().flatten().map(|group| group.gid.as_raw())
}

/// The group whose members may drain this host. It exists only if an administrator creates it.
const ADMIN_GROUP: &str = "peermon-admin";

/// That group's id, if it exists.
#[must_use]
pub fn admin_gid() -> Option<u32> {
    Group::from_name(ADMIN_GROUP).ok().flatten().map(|group| group.gid.as_raw())
}

/// Switches to `account` permanently (supplementary groups, group and user), then verifies the result. Call this before
/// starting any thread.
pub fn drop_privileges_to(account: Account) -> Result<(), PrivilegeDropError> {
    let uid = Uid::from_raw(account.uid);
    let gid = Gid::from_raw(account.gid);
    let error_for_step = |step| move |errno| PrivilegeDropError::Refused { step, errno };

    // Keep the administrators' group, for which the daemon creates a socket.
    let admin_group = admin_gid().map(Gid::from_raw);
    // Keep group `peermon`, which may read the key. An account that was made for PeerMon 1.1 has a different primary
    // group.
    let key_group = daemon_gid().map(Gid::from_raw).filter(|group| *group != gid);
    let groups: Vec<Gid> = std::iter::once(gid).chain(key_group).chain(admin_group).collect();

    setgroups(&groups).map_err(error_for_step("setgroups"))?;
    setresgid(gid, gid, gid).map_err(error_for_step("setresgid"))?;
    setresuid(uid, uid, uid).map_err(error_for_step("setresuid"))?;
    prctl::set_no_new_privs().map_err(error_for_step("no_new_privs"))?;
    verify_privileges_dropped(uid, gid, &groups)
}

/// How far to protect the process memory, which will hold the cluster key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryProtection {
    /// From all users but root, including other processes of the same user.
    Full,
    /// Only from core dumps. Other processes of the same user can read the key file anyway.
    NoCoreDumps,
}

/// Applies the protection. A failure does not stop the daemon.
pub fn protect_memory(protection: MemoryProtection) {
    // A limit of one byte disables dumps, including those piped to a program (core(5)).
    let core_dump_limit = |(_, hard): (u64, u64)| hard.min(1);
    if let Ok(limits) = getrlimit(Resource::RLIMIT_CORE)
        && limits != (core_dump_limit(limits), core_dump_limit(limits))
    {
        let _ = setrlimit(Resource::RLIMIT_CORE, core_dump_limit(limits), core_dump_limit(limits));
    }

    match protection {
        MemoryProtection::Full => {
            let _ = prctl::set_dumpable(false);
        }
        MemoryProtection::NoCoreDumps => {}
    }
}

fn verify_privileges_dropped(uid: Uid, gid: Gid, allowed: &[Gid]) -> Result<(), PrivilegeDropError> {
    let uids = getresuid().map_err(|errno| PrivilegeDropError::Refused { step: "getresuid", errno })?;
    let groups = getresgid().map_err(|errno| PrivilegeDropError::Refused { step: "getresgid", errno })?;
    let supplementary_groups = getgroups().map_err(|errno| PrivilegeDropError::Refused { step: "getgroups", errno })?;

    if [uids.real, uids.effective, uids.saved] != [uid; 3] {
        return Err(PrivilegeDropError::Incomplete("a previous user id remains"));
    }
    if [groups.real, groups.effective, groups.saved] != [gid; 3]
        || supplementary_groups.iter().any(|group| !allowed.contains(group))
    {
        return Err(PrivilegeDropError::Incomplete("a previous group id remains"));
    }
    if !uid.is_root() && setuid(Uid::from_raw(0)).is_ok() {
        return Err(PrivilegeDropError::Incomplete("root privileges can be regained"));
    }

    let status = procfs::process::Process::myself().and_then(|process| read_status(&process));
    match status {
        Ok(status) if status.capprm | status.capeff | status.capamb.unwrap_or(0) != 0 => {
            Err(PrivilegeDropError::Incomplete("capabilities remain"))
        }
        // Without /proc the checks above must do.
        Ok(_) | Err(_) => Ok(()),
    }
}
