//! Checks a job's directory, program and log without starting it.

use std::env;
use std::ffi::OsStr;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::unistd::{AccessFlags, access};

use super::frames::{JobEnd, JobSpec};

/// Returns the end that the job would meet on this host.
pub(super) fn check(spec: &JobSpec, log: Option<&Path>) -> Result<(), JobEnd> {
    check_directory(spec)?;
    check_program(spec)?;
    log.map_or(Ok(()), check_log).map_err(JobEnd::SetupFailed)
}

pub(super) fn check_directory(spec: &JobSpec) -> Result<(), JobEnd> {
    let result = access(&Path::new(&spec.directory).join("."), AccessFlags::X_OK);
    result.map_err(|error| JobEnd::NoDirectory(io::Error::from(error).to_string()))
}

fn check_program(spec: &JobSpec) -> Result<(), JobEnd> {
    let job_env_value = |name: &OsStr| spec.variables.iter().rfind(|(key, _)| key == name).map(|(_, value)| value);
    let program = spec.command.first().ok_or(JobEnd::NotFound)?;
    if job_env_value(format!("BASH_FUNC_{}%%", program.display()).as_ref()).is_some() {
        return Ok(());
    }
    let directories: Vec<PathBuf> = match job_env_value("PATH".as_ref()) {
        _ if program.as_bytes().contains(&b'/') => vec![PathBuf::new()],
        Some(path) => env::split_paths(path).collect(),
        None => return Ok(()),
    };
    let mut end = JobEnd::NotFound;
    for path in directories.iter().map(|directory| Path::new(&spec.directory).join(directory).join(program)) {
        match access(&path, AccessFlags::X_OK) {
            Ok(()) if !path.is_dir() => return Ok(()),
            _ if path.exists() => end = JobEnd::NotExecutable(io::Error::from(Errno::EACCES).to_string()),
            _ => {}
        }
    }
    Err(end)
}

/// Checks that [`open_log`] would succeed, without creating the file.
pub(super) fn check_log(log: &Path) -> Result<(), String> {
    let result = match access(log, AccessFlags::W_OK) {
        _ if log.is_dir() => Err(Errno::EISDIR),
        Err(Errno::ENOENT) => access(log.parent().unwrap_or(log), AccessFlags::W_OK),
        result => result,
    };
    result.map_err(|error| format_log_write_error(log, &error.into()))
}

/// Opens a job's log. It appends, so that jobs can share a file and none destroys an earlier result.
pub(super) fn open_log(log: &Path) -> Result<File, String> {
    OpenOptions::new().append(true).create(true).open(log).map_err(|error| format_log_write_error(log, &error))
}

fn format_log_write_error(log: &Path, error: &io::Error) -> String {
    format!("cannot write the log {}: {error}", log.display())
}
