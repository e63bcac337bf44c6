//! Describes the parent process.

use std::ffi::OsString;
use std::io::{self, Read};
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

use procfs::process::Process;

use super::identity::ProcessIdentity;
use super::processes::command_name;
use crate::os::to_io_error;

/// The process that started this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParentProcess {
    /// Its id and start time.
    pub identity: ProcessIdentity,
    /// Its executable, if that is visible.
    pub executable: Option<PathBuf>,
    /// Its command name, truncated to 15 bytes by the kernel.
    pub name: String,
    /// Its arguments, without the program name.
    pub arguments: Vec<OsString>,
}

impl ParentProcess {
    /// The parent of this process.
    pub fn current() -> io::Result<Self> {
        let process = Process::new(nix::unistd::getppid().as_raw()).map_err(to_io_error)?;

        // `Process::cmdline` drops empty arguments and rejects those that are not UTF-8.
        let mut cmdline = Vec::new();
        process.open_relative("cmdline").map_err(to_io_error)?.read_to_end(&mut cmdline)?;
        let args = cmdline.split(|byte| *byte == 0).map(|arg| OsString::from_vec(arg.to_vec()));
        let mut arguments: Vec<OsString> = args.skip(1).collect();
        // Each argument is NUL-terminated.
        arguments.pop();

        Ok(Self {
            identity: ProcessIdentity::from_stat(&process.stat().map_err(to_io_error)?)
                .ok_or(io::ErrorKind::InvalidData)?,
            executable: process.exe().ok(),
            name: command_name(&process).unwrap_or_default(),
            arguments,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_parent_process() {
        let parent = ParentProcess::current().unwrap();
        assert_eq!(parent.identity.pid.cast_signed(), nix::unistd::getppid().as_raw());
        assert!(parent.executable.is_some() && !parent.name.is_empty() && parent.identity.is_running(), "{parent:?}");
    }
}
