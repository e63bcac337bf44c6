//! Identifies a process in a way that survives the reuse of its id.

use std::num::ParseIntError;
use std::os::unix::fs::MetadataExt;
use std::str::FromStr;
use std::sync::OnceLock;
use std::{fmt, fs, io};

use procfs::process::{Process, Stat};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::os::to_io_error;

const PID_NAMESPACE_LINK: &str = "/proc/self/ns/pid";

/// A process's id and start time, which together are unique within a PID namespace. The text form is `PID.START`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ProcessIdentity {
    /// The process id.
    pub pid: u32,
    /// The start time, in clock ticks since boot.
    pub start_time: u64,
}

impl ProcessIdentity {
    /// The identity of process `pid`, or `None` if it does not exist or is a zombie.
    #[must_use]
    pub fn from_pid(pid: u32) -> Option<Self> {
        Self::from_stat(&Process::new(pid.cast_signed()).ok()?.stat().ok()?)
    }

    /// Returns `None` for a zombie, unless only its main thread has exited.
    #[must_use]
    pub fn from_stat(stat: &Stat) -> Option<Self> {
        if matches!(stat.state, 'Z' | 'X') && stat.num_threads <= 1 {
            return None;
        }
        Some(Self { pid: stat.pid.cast_unsigned(), start_time: stat.starttime })
    }

    /// Whether this process, and not a later one with the same id, is running.
    #[must_use]
    pub fn is_running(self) -> bool {
        Self::from_pid(self.pid) == Some(self)
    }
}

impl fmt::Display for ProcessIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.pid, self.start_time)
    }
}

impl FromStr for ProcessIdentity {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (pid, start_time) = text.split_once('.').unwrap_or((text, ""));
        Ok(Self { pid: pid.parse()?, start_time: start_time.parse()? })
    }
}

/// Identifies this process's PID namespace. It differs between machines and containers, which may share a home
/// directory.
pub fn pid_namespace_id() -> io::Result<String> {
    let boot_id = procfs::sys::kernel::random::boot_id().map_err(to_io_error)?;
    Ok(format!("{}-{}", boot_id.split('-').next().unwrap_or_default(), pid_namespace_inode()?))
}

/// The inode number of this process's PID namespace. It is taken from the link's text, because under gVisor `stat` gives
/// each process a different number.
pub(crate) fn pid_namespace_inode() -> io::Result<u64> {
    let link = fs::read_link(PID_NAMESPACE_LINK)?;
    let digits: String = link.to_string_lossy().chars().filter(char::is_ascii_digit).collect();
    digits.parse().map_err(io::Error::other)
}

/// A value that two processes share only if they have the same kernel, process ids, network and root directory. The mount and
/// UTS namespaces do not count, because systemd gives a hardened service its own.
pub fn machine_identity() -> io::Result<&'static [u8]> {
    /// The root directory may be on NFS, so a daemon examines it only once.
    static IDENTITY: OnceLock<Vec<u8>> = OnceLock::new();
    if let Some(identity) = IDENTITY.get() {
        return Ok(identity);
    }

    let mut hash = Sha256::new();
    hash.update(procfs::sys::kernel::random::boot_id().map_err(to_io_error)?);
    hash.update(fs::metadata(PID_NAMESPACE_LINK)?.dev().to_be_bytes());
    hash.update(pid_namespace_inode()?.to_be_bytes());
    for path in ["/proc/self/ns/net", "/"] {
        let metadata = fs::metadata(path)?;
        hash.update(metadata.dev().to_be_bytes());
        hash.update(metadata.ino().to_be_bytes());
    }
    Ok(IDENTITY.get_or_init(|| hash.finalize().to_vec()))
}

#[cfg(test)]
mod tests {
    use std::process::{self, Command};

    use nix::sys::wait::{Id, WaitPidFlag, waitid};
    use nix::unistd::Pid;

    use super::*;

    #[test]
    fn process_identity_round_trips_through_text() {
        let identity = ProcessIdentity { pid: 77, start_time: 13_001 };
        assert_eq!((identity.to_string().as_str(), "77.13001".parse()), ("77.13001", Ok(identity)));
        for text in ["", "77", "77.", "self.1", "77.1.2"] {
            assert!(text.parse::<ProcessIdentity>().is_err(), "{text}");
        }
    }

    #[test]
    fn process_counts_as_exited_if_its_pid_is_reused() {
        let identity = ProcessIdentity::from_pid(process::id()).unwrap();
        assert!(identity.is_running());
        assert!(!ProcessIdentity { start_time: identity.start_time + 1, ..identity }.is_running());
        assert!(!ProcessIdentity { pid: 99_999_999, ..identity }.is_running());
    }

    #[test]
    fn zombie_has_no_identity() {
        let mut child = Command::new("true").spawn().unwrap();
        waitid(Id::Pid(Pid::from_raw(child.id().cast_signed())), WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT).unwrap();
        assert_eq!(ProcessIdentity::from_pid(child.id()), None);
        child.wait().unwrap();
    }

    #[test]
    fn namespace_id_includes_boot_id() {
        assert!(pid_namespace_id().unwrap().len() > 9, "{:?}", pid_namespace_id());
    }
}
