//! Runs a local program with a timeout and captures its output.

use std::io::Read;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use crossbeam::channel;

/// The limit on captured output.
const OUTPUT_BYTES_MAX: u64 = 1 << 20;

/// The polling interval for a program's exit after it closes stdout. It has usually exited by then.
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The stdout of `program` with these arguments. `None` if it is missing, fails, or does not exit within `timeout`.
#[must_use]
pub fn capture_output(program: &str, args: &[&str], timeout: Duration) -> Option<String> {
    let mut command = Command::new(program);
    command.args(args).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
    let deadline = Instant::now() + timeout;
    let mut child = command.spawn().ok()?;
    let mut stdout = child.stdout.take()?;
    let (sender, receiver) = channel::unbounded();
    thread::spawn(move || {
        let mut bytes = Vec::new();
        let _ = stdout.by_ref().take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes);
        let _ = sender.send(bytes);
    });
    let output = receiver.recv_timeout(timeout).ok();
    // It may close stdout without exiting.
    let exit_status = output.is_some().then(|| wait_for_exit_until(&mut child, deadline)).flatten();
    if exit_status.is_none() {
        let _ = child.kill();
        // Do not wait for it: a process that is blocked in the kernel may never exit.
        let _ = child.try_wait();
    }
    let bytes = output.filter(|_| exit_status.is_some_and(|status| status.success()))?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

/// The exit status, if it exits in time.
pub(crate) fn wait_for_exit_until(child: &mut Child, deadline: Instant) -> Option<ExitStatus> {
    loop {
        if let Some(status) = child.try_wait().ok()? {
            return Some(status);
        }
        if Instant::now() >= deadline {
            return None;
        }
        thread::sleep(EXIT_POLL_INTERVAL);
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
