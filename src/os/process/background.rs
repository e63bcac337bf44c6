//! Keeps peermon's own background processes out of the job that happens to start them.
//!
//! A daemon that is started from a job's shell must neither keep the job's GPUs reserved nor end with the job.
//!
//! A process counts as part of a job if it has the job's environment variables, or has inherited the pipe of the
//! job's *holder*: the process that keeps the reservation until the job's last process ends. A background process drops
//! both.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::RawFd;
use std::process::Command;

use nix::fcntl::{FcntlArg, fcntl};
use procfs::process::{FDInfo, FDTarget, Process};

/// Set in every job. Its value identifies the job.
pub const JOB_MARKER_VAR: &str = "PEERMON_JOB";

/// Set in every job and GPU login. Its value is the id that `peermon jobs` shows.
pub const JOB_ID_VAR: &str = "PEERMON_JOB_ID";

/// Set in a job that has a holder. Its value is the request number.
pub const RESERVATION_VAR: &str = "PEERMON_RESERVATION";

/// Set to 1 in a background process. Neither it nor its descendants belong to a job.
pub const BACKGROUND_MARKER_VAR: &str = "PEERMON_BACKGROUND";

/// A job inherits its holder's pipe at or above this number, out of the way of shell redirections.
pub const RESERVATION_PIPE_FD_MIN: RawFd = 100;

/// Marks `command` as a background process. That process should call [`close_reservation_pipes`].
pub fn set_background_process_env(command: &mut Command) -> &mut Command {
    command
        .env_remove(JOB_MARKER_VAR)
        .env_remove(JOB_ID_VAR)
        .env_remove(RESERVATION_VAR)
        .env(BACKGROUND_MARKER_VAR, "1")
}

/// Grows the table of descriptors to include `RESERVATION_PIPE_FD_MIN`. Call this before starting threads, after which
/// the kernel needs about 10 ms to grow it.
pub fn preallocate_fd_table() {
    let _ = fcntl(io::stdin(), FcntlArg::F_DUPFD_CLOEXEC(RESERVATION_PIPE_FD_MIN)).and_then(nix::unistd::close);
}

/// Closes the holder pipes that this process has inherited. Call it at startup, before opening many files.
pub fn close_reservation_pipes() {
    close_files(|file| file.fd >= RESERVATION_PIPE_FD_MIN && matches!(file.target, FDTarget::Pipe(_)));
}

/// Closes everything but the standard streams, such as a lock of the user's script. Call it before opening any file.
pub fn close_inherited_files() {
    close_files(|file| file.fd > 2);
}

/// Replaces the three standard streams. The input, and any stream without a file, becomes `/dev/null`.
pub fn redirect_standard_streams(output: Option<&File>, errors: Option<&File>) -> io::Result<()> {
    let null = OpenOptions::new().read(true).write(true).open("/dev/null")?;
    nix::unistd::dup2_stdin(&null)?;
    nix::unistd::dup2_stdout(output.unwrap_or(&null))?;
    Ok(nix::unistd::dup2_stderr(errors.unwrap_or(&null))?)
}

fn close_files(should_close: impl Fn(&FDInfo) -> bool) {
    let open = Process::myself().and_then(|process| process.fd()).into_iter().flatten().flatten();
    for descriptor in open.filter(should_close).map(|file| file.fd).collect::<Vec<_>>() {
        let _ = nix::unistd::close(descriptor);
    }
}
