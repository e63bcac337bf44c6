//! Warns if `run --detach` is given standard input, which the job will not get.
//!
//! The input is never read, because it may belong to a `while read` loop around the command.

use std::fs::{self, File};
use std::io::{self, Seek};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::os::unix::process::parent_id;
use std::path::Path;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::unistd::getsid;

use crate::cli::console::Console;
use crate::jobs::records::JobStore;
use crate::model::job::JobId;
use crate::os::shell;

pub(super) fn warn_if_ignored(command: &[String], id: JobId, store: &JobStore, console: &Console) {
    let source = fs::read_link("/proc/self/fd/0").unwrap_or_default();
    if has_unreported_input(&source, id, store).unwrap_or(false) {
        let file = if source.is_file() { shell::quote_path(&source) } else { "FILE".to_owned() };
        console.warn(format_args!(
            "a detached job gets no standard input (in a 'while read' loop, that is harmless). \
             To read a file, submit:\n    sh -c {}",
            shell::quote(&format!("{} <{file}", shell::join(command)))
        ));
    }
}

fn has_unreported_input(source: &Path, id: JobId, store: &JobStore) -> io::Result<bool> {
    let mut input = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    let metadata = input.metadata()?;
    if metadata.is_file() {
        // Report only an unread file. A `while read` loop would have consumed the first line.
        return Ok(metadata.len() > 0 && input.stream_position()? == 0);
    }
    if metadata.file_type().is_char_device() {
        return Ok(false);
    }

    // `is_pending` means that the input is open but still empty.
    let is_pending = poll(&mut [PollFd::new(input.as_fd(), PollFlags::POLLIN)], PollTimeout::ZERO)? == 0;
    let has_input = if is_pending { is_own_pipeline(source)? } else { rustix::io::ioctl_fionread(&input)? > 0 };
    // A loop may submit many jobs with the same pipe. Remember the pipe, and warn only for the first job.
    Ok(has_input && store.replace_last_use((metadata.ino(), getsid(None)?), id).is_none())
}

/// Distinguishes `slow-command | peermon run` from the idle pipe that sshd or a calling program keeps open.
fn is_own_pipeline(source: &Path) -> io::Result<bool> {
    for entry in fs::read_dir(format!("/proc/{}/fd", parent_id()))? {
        if fs::read_link(entry?.path()).is_ok_and(|target| target == source) {
            return Ok(false);
        }
    }
    Ok(source.to_string_lossy().starts_with("pipe:"))
}
