//! A child process that does not outlive its test.

use std::fs::{self, File};
use std::process::{Child, Command};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::command::Outcome;
use super::wait::eventually;

/// A child process that is terminated when dropped.
#[derive(Debug)]
pub struct Process(pub Child);

impl Process {
    pub fn signal(&self, signal: Signal) {
        let _ = kill(Pid::from_raw(self.0.id().cast_signed()), signal);
    }

    /// Waits for the process to exit, and returns its exit code.
    #[track_caller]
    pub fn wait(&mut self) -> Option<i32> {
        eventually(|| self.0.try_wait().unwrap().ok_or_else(|| "the process is still running".to_owned())).code()
    }
}

/// Like `Command::output`, but fails the test if the command hangs.
#[track_caller]
pub fn output_within_deadline(command: &mut Command) -> Outcome {
    let dir = tempfile::tempdir().unwrap();
    let [stdout, stderr] = ["stdout", "stderr"].map(|name| dir.path().join(name));
    command.stdout(File::create(&stdout).unwrap()).stderr(File::create(&stderr).unwrap());

    let code = Process(command.spawn().unwrap()).wait();
    Outcome::new(fs::read_to_string(stdout).unwrap(), fs::read_to_string(stderr).unwrap(), code)
}

impl Drop for Process {
    fn drop(&mut self) {
        // The id of a process that has been reaped may already belong to another one.
        if matches!(self.0.try_wait(), Ok(None)) {
            self.signal(Signal::SIGTERM);
            // A test may have stopped it.
            self.signal(Signal::SIGCONT);
            let _ = self.0.wait();
        }
    }
}
