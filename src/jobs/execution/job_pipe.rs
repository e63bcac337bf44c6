//! The pipe by which the *holder*, the process that renews a job's reservation, notices the job's end.
//!
//! The job's processes inherit the writing end, and the other end is the holder's standard input. The job's supervisor
//! writes one byte when the command has ended. The byte is never read, so a holder's replacement sees it too.

use std::fs::File;
use std::io::{self, PipeWriter, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::process::ChildStdout;
use std::sync::{Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use rustix::io::{FdFlags, fcntl_dupfd_cloexec, fcntl_setfd};

use crate::os::process::background::RESERVATION_PIPE_FD_MIN;

static WRITER: Mutex<Option<File>> = Mutex::new(None);

/// The output of a holder that has GPUs. It closes once they are released.
static HOLDER_OUTPUT: OnceLock<ChildStdout> = OnceLock::new();

fn writer() -> MutexGuard<'static, Option<File>> {
    WRITER.lock().expect("a panic ends the process")
}

/// Keeps the pipe open in this process and in every program that it executes.
pub(super) fn keep_open(pipe: &PipeWriter) -> io::Result<()> {
    let duplicate = fcntl_dupfd_cloexec(pipe, RESERVATION_PIPE_FD_MIN)?;
    fcntl_setfd(&duplicate, FdFlags::empty())?;
    *writer() = Some(duplicate.into());
    Ok(())
}

/// Tells the holder that the command has ended. The write fails only if no holder is left.
pub(super) fn report_command_end() {
    if let Some(pipe) = writer().as_mut() {
        let _ = pipe.write_all(&[0]);
    }
}

/// Takes the supervisor out of the job, so that it no longer keeps the reservation.
pub(super) fn close() {
    *writer() = None;
}

/// Makes [`await_gpu_release`] wait for the holder that has this output.
pub(super) fn watch_gpu_holder(output: ChildStdout) {
    HOLDER_OUTPUT.get_or_init(|| output);
}

/// Closes the supervisor's end, and waits for the release of the job's GPUs. Otherwise the user's next job could find
/// them still reserved.
pub(super) fn await_gpu_release(timeout: Duration) {
    if let Some(output) = HOLDER_OUTPUT.get() {
        close();
        wait_for_hang_up(output.as_fd(), timeout);
    }
}

/// In the holder: whether the supervisor has reported the command's end.
pub(super) fn has_command_ended() -> bool {
    rustix::io::ioctl_fionread(io::stdin()).is_ok_and(|bytes| bytes > 0)
}

/// In the holder: waits until no process has the pipe open. Returns false after `timeout`.
pub(super) fn wait_until_closed(timeout: Duration) -> bool {
    wait_for_hang_up(io::stdin().as_fd(), timeout)
}

fn wait_for_hang_up(pipe: BorrowedFd<'_>, timeout: Duration) -> bool {
    let timeout = PollTimeout::try_from(timeout).unwrap_or(PollTimeout::MAX);
    // With no events requested, only a hang-up ends the poll.
    poll(&mut [PollFd::new(pipe, PollFlags::empty())], timeout) == Ok(1)
}
