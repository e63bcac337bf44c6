//! Identifies a process among all hosts that share a home directory, across reboots and reused process ids.

use std::io;
use std::sync::LazyLock;

use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, gethostname};
use serde::{Deserialize, Serialize};

use crate::os::process::identity::{ProcessIdentity, pid_namespace_inode};

static CURRENT_PROCESS: LazyLock<Option<HostProcess>> = LazyLock::new(|| HostProcess::this_process().ok());

/// A process on some host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HostProcess {
    /// The kernel's host name, which may differ from the name that the daemon advertises.
    pub host: String,
    pub boot_id: String,
    /// The inode number of the PID namespace.
    pub pid_namespace: u64,
    pub pid: i32,
    /// The start time, in clock ticks since boot.
    pub start_ticks: u64,
}

/// The kernel's name for this host.
pub(crate) fn local_hostname() -> String {
    gethostname().unwrap_or_default().to_string_lossy().into_owned()
}

impl HostProcess {
    pub fn this_process() -> io::Result<Self> {
        Self::from_pid(std::process::id())
    }

    /// Identifies the process that now has this id on this host.
    pub fn from_pid(pid: u32) -> io::Result<Self> {
        let process = ProcessIdentity::from_pid(pid).ok_or(io::ErrorKind::NotFound)?;
        Ok(Self {
            host: local_hostname(),
            boot_id: procfs::sys::kernel::random::boot_id().map_err(io::Error::other)?,
            pid_namespace: pid_namespace_inode()?,
            pid: pid.cast_signed(),
            start_ticks: process.start_time,
        })
    }

    /// Whether the process was started under the kernel that is running here.
    pub fn is_of_this_boot(&self) -> bool {
        CURRENT_PROCESS.as_ref().is_some_and(|current| current.boot_id == self.boot_id)
    }

    /// Returns `None` for a process on another host or in another container.
    ///
    /// Another host with the same kernel name looks like an earlier boot of this one. Act on `Some(false)` only if the
    /// process is known to belong to this host.
    pub fn is_running(&self) -> Option<bool> {
        let current = CURRENT_PROCESS.as_ref()?;
        if self.boot_id != current.boot_id {
            return (self.host == current.host).then_some(false);
        }
        let process = ProcessIdentity { pid: self.pid.cast_unsigned(), start_time: self.start_ticks };
        (self.pid_namespace == current.pid_namespace).then(|| self.pid > 0 && process.is_running())
    }

    /// Signals the process if it is running here, and returns whether it did.
    pub fn signal(&self, signal: Signal) -> bool {
        self.is_running() == Some(true) && kill(Pid::from_raw(self.pid), signal).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;
    use std::process::Command;

    use super::*;

    #[test]
    fn process_liveness_check_uses_host_name_and_boot_id() {
        let own = HostProcess::this_process().unwrap();
        let rebooted = HostProcess { boot_id: "earlier".to_owned(), ..own.clone() };
        assert_eq!(own.is_running(), Some(true));
        assert_eq!(rebooted.is_running(), Some(false));
        assert_eq!(HostProcess { host: "elsewhere".to_owned(), ..rebooted }.is_running(), None);
        assert_eq!(HostProcess { host: "renamed".to_owned(), ..own.clone() }.is_running(), Some(true));
        assert_eq!(HostProcess { pid_namespace: own.pid_namespace + 1, ..own }.is_running(), None);
    }

    #[test]
    fn reused_pid_is_never_signalled() {
        let mut child = Command::new("sleep").arg("60").spawn().unwrap();
        let process = HostProcess::from_pid(child.id()).unwrap();
        assert!(!HostProcess { start_ticks: process.start_ticks - 1, ..process.clone() }.signal(Signal::SIGKILL));
        assert!(process.signal(Signal::SIGTERM));
        assert_eq!(child.wait().unwrap().signal(), Some(Signal::SIGTERM as i32));
        assert_eq!(process.is_running(), Some(false));
    }
}
