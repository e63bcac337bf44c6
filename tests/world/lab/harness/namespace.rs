//! The network namespaces of the hosts that `hosts.bash` creates, as handles that a test thread can enter.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::os::fd::AsRawFd;
use std::path::Path;
use std::process::{self, Command, Stdio};

use nix::sched::{CloneFlags, setns};

const HOSTS_SCRIPT: &str = include_str!("../../hosts.bash");

/// The options of `unshare` that isolate the script and end everything that it started.
const ISOLATION: [&str; 6] = ["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"];

/// The network namespace of the calling thread.
const CURRENT_NETNS: &str = "/proc/thread-self/ns/net";

/// A network namespace. It disappears with this value and the processes in it, however this process exits.
#[derive(Debug)]
pub struct Namespace(File);

impl Namespace {
    /// Fails if this process lacks the privilege to create hosts.
    pub fn check_privilege() -> Result<(), String> {
        let output = Command::new("unshare").args(ISOLATION).arg("true").output();
        let output = output.map_err(|error| format!("unshare: {error}"))?;
        let reason = String::from_utf8_lossy(&output.stderr);
        if output.status.success() { Ok(()) } else { Err(format!("cannot create namespaces: {}", reason.trim_end())) }
    }

    /// Runs `script`, which creates the hosts `0..count` with the functions of `hosts.bash`. Returns the script's own
    /// namespace and those of the hosts. They outlive the script, which ends here.
    pub fn from_hosts_script(script: &str, count: usize, dir: &Path) -> (Self, Vec<Self>) {
        let mut shell = Command::new("unshare")
            .args(ISOLATION)
            .args(["bash", "-c", &format!("{HOSTS_SCRIPT}\n{script}\necho ready\nexec cat")])
            .env("LAB_DIR", dir)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("unshare is installed");
        let mut line = String::new();
        BufReader::new(shell.stdout.take().expect("stdout is piped")).read_line(&mut line).expect("the output is text");
        assert_eq!(line, "ready\n", "cannot create the hosts with:\n{script}");
        let process_dir = format!("/proc/{}", shell.id());
        let open = |path: String| Self(File::open(&path).unwrap_or_else(|error| panic!("{path}: {error}")));
        let open_host = |index: usize| {
            let holder = fs::read_to_string(dir.join(format!("{index}/holder"))).expect("the script created the host");
            open(format!("{process_dir}/root/proc/{}/ns/net", holder.trim()))
        };
        let namespaces = (open(format!("{process_dir}/ns/net")), (0..count).map(open_host).collect());
        // This closes the script's input first.
        shell.wait().expect("the script can be waited for");
        namespaces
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
