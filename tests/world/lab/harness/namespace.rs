//! An isolated network namespace.

use std::fs::File;
use std::os::fd::AsRawFd;
use std::process;
use std::thread;

use nix::sched::{CloneFlags, setns, unshare};

/// The network namespace of the calling thread.
const CURRENT_NETNS: &str = "/proc/thread-self/ns/net";

/// A network namespace. It disappears with this value and the processes in it, however this process exits.
#[derive(Debug)]
pub struct Namespace(File);

impl Namespace {
    /// Creates a namespace with all interfaces down. Fails if this process lacks the privilege.
    pub fn new() -> Result<Self, String> {
        let creator = thread::spawn(|| {
            unshare(CloneFlags::CLONE_NEWNET).map_err(|errno| format!("cannot create a network namespace: {errno}"))?;
            File::open(CURRENT_NETNS).map(Self).map_err(|error| format!("{CURRENT_NETNS}: {error}"))
        });
        creator.join().expect("creating a namespace does not panic")
    }

    /// Runs `action` in the namespace. Sockets and processes that it creates stay there.
    pub fn within<T>(&self, action: impl FnOnce() -> T) -> T {
        let _guard = RestoreNamespace(File::open(CURRENT_NETNS).expect("every thread has a network namespace"));
        setns(&self.0, CloneFlags::CLONE_NEWNET).expect("the namespace can be entered");
        action()
    }

    /// The namespace's path for `ip`, which is valid while this value lives.
    pub fn path(&self) -> String {
        format!("/proc/{}/fd/{}", process::id(), self.0.as_raw_fd())
    }
}

/// Returns the thread to its previous namespace, even on a panic.
struct RestoreNamespace(File);

impl Drop for RestoreNamespace {
    fn drop(&mut self) {
        setns(&self.0, CloneFlags::CLONE_NEWNET).expect("the previous namespace can be entered");
    }
}
