//! The pseudo-terminal of a job that was started with `-t`.

use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::process::Command;

use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::pty::{OpenptyResult, openpty};
use rustix::termios::{self, InputModes, OptionalActions, SpecialCodeIndex, Winsize};

use super::priority;
use crate::jobs::frames::{TerminalSpec, WindowSize};

/// Returns the master and the job's side of a new terminal.
pub(super) fn open_pseudo_terminal(spec: TerminalSpec) -> io::Result<(File, OwnedFd)> {
    let OpenptyResult { master, slave } = openpty(None, None)?;
    for descriptor in [&master, &slave] {
        fcntl(descriptor, FcntlArg::F_SETFD(FdFlag::FD_CLOEXEC))?;
    }

    let mut modes = termios::tcgetattr(&slave)?;
    modes.special_codes[SpecialCodeIndex::VERASE] = spec.erase;
    modes.input_modes.set(InputModes::IUTF8, spec.is_utf8);
    termios::tcsetattr(&slave, OptionalActions::Now, &modes)?;

    let master = File::from(master);
    resize(&master, spec.size)?;
    Ok((master, slave))
}

pub(super) fn resize(master: &File, WindowSize { rows, columns }: WindowSize) -> io::Result<()> {
    Ok(termios::tcsetwinsize(master, Winsize { ws_row: rows, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 })?)
}

/// A command that runs [`exec_in_new_session`] with the arguments that are appended to it.
pub(super) fn new_session_command() -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("peermon").args(["hold", "terminal", "--"]);
    command
}

/// Starts a session that is controlled by the terminal on standard input, and executes `program` in it. Returns only on
/// failure.
pub(crate) fn exec_in_new_session(program: &OsString, arguments: &[OsString], warn: impl Fn(&str)) -> io::Error {
    if let Err(error) = rustix::process::setsid().and_then(|_| rustix::process::ioctl_tiocsctty(io::stdin())) {
        return error.into();
    }

    let nice = rustix::process::getpriority_process(None).map_err(io::Error::from);
    if let Err(error) = nice.and_then(priority::set_session_nice) {
        warn(&format!("cannot lower the job's priority: {error}"));
    }
    Command::new(program).args(arguments).exec()
}
