//! Inspects the visible processes on this host (their owners, names and sockets), and stops them.

use std::fs;
use std::io;
use std::thread;
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use procfs::process::{self as proc, FDTarget};

use super::identity::ProcessIdentity;
use super::privileges;
use super::status::read_status;
use crate::os::clock;

/// Maximum processes scanned in a search, more than a busy login host has.
const SCANNED_PROCESSES_MAX: usize = 20_000;

/// How long a process may take to exit after SIGTERM, and how often that is checked.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Process {
    /// Its id.
    pub pid: u32,
    /// Its command name, truncated to 15 bytes by the kernel.
    pub name: String,
}

/// The process that holds the socket with this inode. `None` if there is none, or if it belongs to another user and
/// this is not root.
#[must_use]
pub fn find_socket_holder(inode: u64) -> Option<Process> {
    let holder = visible_processes().find(|process| {
        process.fd().into_iter().flatten().flatten().any(|descriptor| descriptor.target == FDTarget::Socket(inode))
    })?;
    Some(Process { pid: holder.pid.cast_unsigned(), name: command_name(&holder).unwrap_or_default() })
}

/// Whether a process with this command name is running.
#[must_use]
pub fn is_running(name: &str) -> bool {
    visible_processes().any(|process| command_name(&process).as_deref() == Some(name))
}

fn visible_processes() -> impl Iterator<Item = proc::Process> {
    proc::all_processes().into_iter().flatten().flatten().take(SCANNED_PROCESSES_MAX)
}

/// Reads `comm`, because `stat` blocks while a process is stuck in exec.
pub(super) fn command_name(process: &proc::Process) -> Option<String> {
    Some(io::read_to_string(process.open_relative("comm").ok()?).ok()?.trim_end().to_owned())
}

/// The user that a process runs as. The owner of its `/proc` files is no guide: it is root for a non-dumpable process.
#[must_use]
pub fn process_uid(pid: u32) -> Option<u32> {
    let process = proc::Process::new(pid.cast_signed()).ok()?;
    Some(read_status(&process).ok()?.euid)
}

/// Whether a process was stopped (SIGSTOP, Ctrl-Z), and can be continued.
#[must_use]
pub fn is_stopped(pid: u32) -> bool {
    proc::Process::new(pid.cast_signed()).and_then(|process| process.stat()).is_ok_and(|stat| stat.state == 'T')
}

/// `ada`, or `user 1000` where the name is not known.
#[must_use]
pub fn user_name(uid: u32) -> String {
    privileges::name_of_user(uid).unwrap_or_else(|| format!("user {uid}"))
}

/// Whether a process exists and is not a zombie. If `/proc` hides it, a zombie counts until its parent reaps it.
#[must_use]
pub fn is_alive(pid: u32) -> bool {
    let exists = kill(Pid::from_raw(pid.cast_signed()), None) != Err(Errno::ESRCH);
    // Unlike `stat`, `status` does not block while the process is stuck in exec.
    exists && !fs::read_to_string(format!("/proc/{pid}/status")).is_ok_and(|status| status.contains("\nState:\tZ"))
}

/// Sends SIGTERM to process `pid` and waits until it has exited. SIGCONT lets a suspended process handle the signal.
pub fn terminate(pid: u32) -> io::Result<()> {
    let Some(process) = ProcessIdentity::from_pid(pid) else { return Ok(()) };
    for signal in [Signal::SIGTERM, Signal::SIGCONT] {
        match kill(Pid::from_raw(pid.cast_signed()), signal) {
            Ok(()) | Err(Errno::ESRCH) => {}
            Err(errno) => return Err(errno.into()),
        }
    }

    let start = clock::now();
    while process.is_running() {
        if clock::now().since(start) > EXIT_TIMEOUT {
            let message = format!("process {pid} did not exit within {} s of SIGTERM", EXIT_TIMEOUT.as_secs());
            return Err(io::Error::new(io::ErrorKind::TimedOut, message));
        }
        thread::sleep(EXIT_POLL_INTERVAL);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;

    use super::*;
    use crate::os::net::udp;

    #[test]
    fn finds_process_that_holds_socket() {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let address = socket.local_addr().unwrap();
        let udp_socket = udp::list_sockets()
            .into_iter()
            .find(|udp_socket| (udp_socket.address, udp_socket.port) == (address.ip(), address.port()));
        let holder = find_socket_holder(udp_socket.unwrap().inode).unwrap();
        assert_eq!(holder.pid, std::process::id());
        assert!(!holder.name.is_empty() && !is_stopped(holder.pid));
        assert_eq!(process_uid(holder.pid), Some(crate::os::process::privileges::current_uid()));
        assert_eq!(user_name(0), "root");
    }
}
