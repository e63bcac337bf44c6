//! A daemon's process.

use std::fs::File;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// The interval between checks for the process's exit.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A process that is killed on drop.
#[derive(Debug)]
pub struct Daemon(Child);

impl Daemon {
    /// Starts the process with its stdout and stderr redirected to these files.
    pub fn start(mut command: Command, stdout: &Path, stderr: &Path) -> Self {
        let [stdout, stderr] = [stdout, stderr].map(|path| File::create(path).expect("the test directory is writable"));
        command.stdin(Stdio::null()).stdout(stdout).stderr(stderr);
        Self(command.spawn().expect("setpriv and peermon can be run"))
    }

    /// The process ID.
    pub fn pid(&self) -> u32 {
        self.0.id()
    }

    /// Sends a signal.
    pub fn signal(&self, signal: Signal) {
        let pid = i32::try_from(self.pid()).expect("process IDs fit in i32");
        // The process may already have exited.
        let _ = kill(Pid::from_raw(pid), signal);
    }

    /// Waits for the exit status. `None` if the process is still running after `timeout`.
    pub fn wait_timeout(&mut self, timeout: Duration) -> Option<ExitStatus> {
        let start = Instant::now();
        loop {
            let status = self.0.try_wait().expect("the child can be waited for");
            if status.is_some() || start.elapsed() > timeout {
                return status;
            }
            thread::sleep(POLL_INTERVAL);
        }
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
