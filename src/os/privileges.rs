//! Becoming user `peermon`, wholly and for good.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use nix::errno::Errno;
use nix::sys::prctl;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::unistd::{
    Gid, Group, Uid, User, getgroups, getresgid, getresuid, getuid, setgroups, setresgid, setresuid, setuid,
};

/// As whom the host's own daemon runs.
pub const USER: &str = "peermon";

/// A user that exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Account {
    /// Its number.
    pub uid: u32,
    /// Its group.
    pub gid: u32,
}

/// Why privileges were not dropped. The process must end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DropError {
    /// The kernel refused a step.
    #[error("cannot become user {USER}: {step}: {errno}")]
    Refused {
        /// Which step.
        step: &'static str,
        /// Why.
        errno: Errno,
    },
    /// All steps were taken, and something is left.
    #[error("became user {USER}, but {0}")]
    NotWhole(&'static str),
}

/// This process's user.
#[must_use]
pub fn own_uid() -> u32 {
    getuid().as_raw()
}

/// Whether `path` belongs to this user: itself, not what a link there leads to.
#[must_use]
pub fn owns(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok_and(|file| file.uid() == own_uid())
}

/// User `peermon`; `None` where there is none.
#[must_use]
pub fn account() -> Option<Account> {
    let user = User::from_name(USER).ok().flatten()?;
    Some(Account { uid: user.uid.as_raw(), gid: user.gid.as_raw() })
}

/// As whom the machine runs programs in facts.d.
const PROGRAMS_USER: &str = "peermon-facts";

/// That user's id, where there is one.
#[must_use]
pub fn runner_of_programs() -> Option<u32> {
    User::from_name(PROGRAMS_USER).ok().flatten().map(|user| user.uid.as_raw())
}

/// Group `peermon`, whose members may read the host's key.
#[must_use]
pub fn group() -> Option<u32> {
    Group::from_name(USER).ok().flatten().map(|group| group.gid.as_raw())
}

/// Whose members may say that this host takes no work. Nobody is in it unless an administrator makes it.
const ADMINS: &str = "peermon-admin";

/// That group's id, where there is one.
#[must_use]
pub fn admins() -> Option<u32> {
    Group::from_name(ADMINS).ok().flatten().map(|group| group.gid.as_raw())
}

/// Gives up root for `account`: groups, group, user, and the way back; then looks whether that is so. Before any
/// thread is started.
pub fn drop_to(account: Account) -> Result<(), DropError> {
    let (uid, gid) = (Uid::from_raw(account.uid), Gid::from_raw(account.gid));
    let refused = |step| move |errno| DropError::Refused { step, errno };
    // Whose socket it will make.
    let admins = admins().map(Gid::from_raw);
    let groups: Vec<Gid> = std::iter::once(gid).chain(admins).collect();
    setgroups(&groups).map_err(refused("setgroups"))?;
    setresgid(gid, gid, gid).map_err(refused("setresgid"))?;
    setresuid(uid, uid, uid).map_err(refused("setresuid"))?;
    prctl::set_no_new_privs().map_err(refused("no_new_privs"))?;
    check(uid, gid, &groups)
}

/// Whose eyes this process's memory, in which the network's key will be, is kept from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeptFrom {
    /// From all but root: also from other processes of the same user.
    Everybody,
    /// From the disk alone: other processes of the same user can read the key's file, and may look.
    Dumps,
}

/// Keeps it from them. A kernel that refuses ends no daemon.
pub fn close_memory(from: KeptFrom) {
    // One byte is as good as nothing, and tells programs that take dumps through a pipe too (core(5)).
    let least = |(_, hard): (u64, u64)| hard.min(1);
    if let Ok(limits) = getrlimit(Resource::RLIMIT_CORE)
        && limits != (least(limits), least(limits))
    {
        let _ = setrlimit(Resource::RLIMIT_CORE, least(limits), least(limits));
    }
    match from {
        KeptFrom::Everybody => drop(prctl::set_dumpable(false)),
        KeptFrom::Dumps => {}
    }
}

fn check(uid: Uid, gid: Gid, allowed: &[Gid]) -> Result<(), DropError> {
    let users = getresuid().map_err(|errno| DropError::Refused { step: "getresuid", errno })?;
    let groups = getresgid().map_err(|errno| DropError::Refused { step: "getresgid", errno })?;
    let supplementary = getgroups().map_err(|errno| DropError::Refused { step: "getgroups", errno })?;
    if [users.real, users.effective, users.saved] != [uid; 3] {
        return Err(DropError::NotWhole("a previous user id remains"));
    }
    if [groups.real, groups.effective, groups.saved] != [gid; 3]
        || supplementary.iter().any(|group| !allowed.contains(group))
    {
        return Err(DropError::NotWhole("a previous group id remains"));
    }
    if !uid.is_root() && setuid(Uid::from_raw(0)).is_ok() {
        return Err(DropError::NotWhole("root privileges can be regained"));
    }
    let status = procfs::process::Process::myself().and_then(|process| process.status());
    match status {
        Ok(status) if status.capprm | status.capeff | status.capamb.unwrap_or(0) != 0 => {
            Err(DropError::NotWhole("capabilities remain"))
        }
        // Without /proc the checks above must do.
        Ok(_) | Err(_) => Ok(()),
    }
}
