//! Runs a local program with a timeout and captures its output.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

/// For a program that normally ends at once, but may have to wait for a busy host or file server.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);

/// The limit on each captured stream.
const OUTPUT_BYTES_MAX: usize = 1 << 20;

/// The polling interval for a program's exit after it closes stdout. It starts short, because the exit usually follows at once.
const EXIT_POLL_INTERVAL_MIN: Duration = Duration::from_micros(50);
const EXIT_POLL_INTERVAL_MAX: Duration = Duration::from_millis(2);

/// How long to wait for a killed program. One that is blocked in the kernel may never exit.
const KILL_TIMEOUT: Duration = Duration::from_millis(100);

/// The stdout of `program` with these arguments. `None` if it is missing, fails, or does not exit within `timeout`.
#[must_use]
pub fn capture_output(program: &str, args: &[&str], timeout: Duration) -> Option<String> {
    let output = run_with_input(Command::new(program).args(args), Stdio::null(), timeout).ok()?;
    output.status.success().then(|| String::from_utf8_lossy_owned(output.stdout))
}

/// Like [`Command::output`], but kills the program after `timeout` and then fails with [`ErrorKind::TimedOut`].
pub fn run(command: &mut Command, timeout: Duration) -> io::Result<Output> {
    capture(command.stdin(Stdio::null()).stderr(Stdio::piped()), timeout)?.into_output()
}

/// Like [`run`], with a standard input. Discards stderr, which a background process could keep open.
pub fn run_with_input(command: &mut Command, input: Stdio, timeout: Duration) -> io::Result<Output> {
    capture(command.stdin(input).stderr(Stdio::null()), timeout)?.into_output()
}

/// Returns stdout followed by stderr. Unlike [`run`], it works while another thread reaps all children.
pub fn run_ignoring_status(command: &mut Command, timeout: Duration) -> io::Result<String> {
    let captured = capture(command.stdin(Stdio::null()).stderr(Stdio::piped()), timeout)?;
    Ok(String::from_utf8_lossy_owned(captured.streams.concat()))
}

/// A program that has ended.
struct Captured {
    /// stdout and stderr.
    streams: [Vec<u8>; 2],
    status: io::Result<ExitStatus>,
}

impl Captured {
    fn into_output(self) -> io::Result<Output> {
        let [stdout, stderr] = self.streams;
        Ok(Output { status: self.status?, stdout, stderr })
    }
}

fn capture(command: &mut Command, timeout: Duration) -> io::Result<Captured> {
    let mut child = command.stdout(Stdio::piped()).spawn()?;
    let deadline = Instant::now() + timeout;

    let streams = read_streams(&mut child, deadline);
    if matches!(streams, Ok(Some(_))) {
        // It may close its streams without exiting.
        wait_for_exit_until(&mut child, deadline);
    }

    // `None` means that the program still runs, so it is killed. `Some(Err(_))` occurs if another thread has reaped it;
    // the output is then still usable.
    let status = child.try_wait().transpose();
    if status.is_none() && child.kill().is_ok() {
        wait_for_exit_until(&mut child, Instant::now() + KILL_TIMEOUT);
    }
    match (streams?, status) {
        (Some(streams), Some(status)) => Ok(Captured { streams, status }),
        _ => Err(timeout_error(timeout)),
    }
}

pub(crate) fn timeout_error(timeout: Duration) -> io::Error {
    io::Error::new(ErrorKind::TimedOut, format!("timed out after {} s", timeout.as_secs()))
}

/// Reads stdout and stderr to their ends, closing a stream that reaches the size limit. Returns `None` at the deadline.
fn read_streams(child: &mut Child, deadline: Instant) -> io::Result<Option<[Vec<u8>; 2]>> {
    let pipes = [child.stdout.take().map(OwnedFd::from), child.stderr.take().map(OwnedFd::from)];
    let mut streams = [Vec::new(), Vec::new()];
    let mut open: Vec<(File, &mut Vec<u8>)> =
        pipes.into_iter().zip(&mut streams).filter_map(|(pipe, bytes)| Some((pipe?.into(), bytes))).collect();

    while !open.is_empty() {
        let remaining = deadline.saturating_duration_since(Instant::now());
        let mut fds: Vec<_> = open.iter().map(|(pipe, _)| PollFd::new(pipe.as_fd(), PollFlags::POLLIN)).collect();
        match poll(&mut fds, PollTimeout::try_from(remaining).unwrap_or(PollTimeout::MAX)) {
            Err(Errno::EINTR) => continue,
            result => result?,
        };
        let Some(ready) = fds.iter().position(|fd| fd.any() == Some(true)) else { return Ok(None) };

        let (pipe, bytes) = &mut open[ready];
        let mut buffer = [0; 8192];
        let length = pipe.read(&mut buffer)?;
        bytes.extend_from_slice(&buffer[..length]);
        if length == 0 || bytes.len() >= OUTPUT_BYTES_MAX {
            open.remove(ready);
        }
    }
    Ok(Some(streams))
}

/// The exit status, if it exits in time.
pub(crate) fn wait_for_exit_until(child: &mut Child, deadline: Instant) -> Option<ExitStatus> {
    let mut interval = EXIT_POLL_INTERVAL_MIN;
    loop {
        if let Some(status) = child.try_wait().ok()? {
            return Some(status);
        }
        if Instant::now() >= deadline {
            return None;
        }
        thread::sleep(interval);
        interval = (interval * 2).min(EXIT_POLL_INTERVAL_MAX);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn captures_stdout_only_if_command_succeeds() {
        let timeout = Duration::from_secs(10);
        assert_eq!(capture_output("echo", &["well"], timeout).as_deref(), Some("well\n"));
        assert_eq!(capture_output("false", &[], timeout), None);
        assert_eq!(capture_output("/nonexistent/program", &[], timeout), None);
        assert_eq!(
            capture_output("sh", &["-c", "echo well; exec >&-; sleep 0.05"], timeout).as_deref(),
            Some("well\n")
        );
        assert_eq!(capture_output("sh", &["-c", "echo ill; exec >&-; exit 3"], timeout), None);
    }

    #[test]
    fn times_out_even_if_stdout_is_closed() {
        for script in ["exec sleep 60", "echo well; exec >&-; exec sleep 60"] {
            let started = Instant::now();
            assert_eq!(capture_output("sh", &["-c", script], Duration::from_millis(50)), None, "{script}");
            assert!(started.elapsed() < Duration::from_secs(30), "{script}");
        }
    }
}
