//! Checks a job's directory, program, interpreter and log without starting it, so that a mistake is reported early and
//! precisely. The check runs on the job's host before the start, and also when a detached job is submitted.

use std::env;
use std::ffi::{OsStr, OsString};
use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::sys::statvfs::statvfs;
use nix::unistd::{AccessFlags, Uid, access};

use super::frames::{JobEnd, JobSpec};
use super::program_files;
use crate::os::fs::nfs;

const BASH: &str = "/bin/bash";

/// The kernel reads this much of a script's first line.
const INTERPRETER_LINE_BYTES_MAX: u64 = 256;

/// Fails with the error that would keep the job from starting on this host.
pub(super) fn check(spec: &JobSpec, log: Option<&Path>) -> Result<(), JobEnd> {
    check_directory(spec)?;
    check_program(spec)?;
    program_files::check(spec)?;
    log.map_or(Ok(()), check_log)
}

/// Whether `error` says something about the path, and not about the state of its file system or of the user's credentials.
fn is_path_error(error: Errno) -> bool {
    match error {
        Errno::ENOENT | Errno::ENOTDIR | Errno::EISDIR | Errno::ELOOP | Errno::ENAMETOOLONG | Errno::EROFS => true,
        // A denial concerns the path only if the home directory is accessible. An expired Kerberos ticket denies both.
        Errno::EACCES | Errno::EPERM => env::home_dir()
            .is_none_or(|home| matches!(access(&home.join("."), AccessFlags::X_OK), Ok(()) | Err(Errno::ENOENT))),
        _ => false,
    }
}

fn check_directory(spec: &JobSpec) -> Result<(), JobEnd> {
    nfs::revalidate_ancestors(Path::new(&spec.directory));
    access(&Path::new(&spec.directory).join("."), AccessFlags::X_OK).map_err(|errno| {
        let error = io::Error::from(errno);
        if is_path_error(errno) {
            JobEnd::NoDirectory(error.to_string())
        } else {
            JobEnd::SetupFailed(format!("cannot change to directory {}: {error}", spec.directory.display()))
        }
    })
}

pub(super) fn job_variable<'a>(spec: &'a JobSpec, name: &str) -> Option<&'a OsString> {
    spec.variables.iter().rfind(|(key, _)| key == name).map(|(_, value)| value)
}

fn check_program(spec: &JobSpec) -> Result<(), JobEnd> {
    let program = spec.command.first().ok_or(JobEnd::NotFound)?;
    if is_shell_function(spec, program) {
        return Ok(());
    }

    let Some(path) = find_executable(spec, program)? else { return Ok(()) };
    for interpreter in interpreters(&path) {
        match find_executable(spec, &interpreter) {
            Err(JobEnd::NotFound) if interpreter.as_bytes().ends_with(b"\r") => {
                return Err(JobEnd::NoInterpreter(
                    "its first line ends with CRLF; convert it with dos2unix".to_owned(),
                ));
            }
            Err(JobEnd::NotFound) => {
                return Err(JobEnd::NoInterpreter(format!("its interpreter {} was not found", interpreter.display())));
            }
            Err(JobEnd::NotExecutable(reason)) => {
                return Err(JobEnd::NotExecutable(format!("its interpreter {}: {reason}", interpreter.display())));
            }
            Err(end) => return Err(end),
            Ok(_) => {}
        }
    }
    Ok(())
}

/// Searches as execvp(3) does. Returns `None` if that depends on a `PATH` that the job does not set.
pub(super) fn find_executable(spec: &JobSpec, program: &OsStr) -> Result<Option<PathBuf>, JobEnd> {
    let directories: Vec<PathBuf> = match job_variable(spec, "PATH") {
        _ if program.as_bytes().contains(&b'/') => vec![PathBuf::new()],
        Some(path) => env::split_paths(path).collect(),
        None => return Ok(None),
    };

    // If no executable is found, a file system's `fault` is reported in preference to `end`, because it may have hidden
    // the program.
    let mut end = JobEnd::NotFound;
    let mut fault = None;
    for path in directories.iter().map(|directory| Path::new(&spec.directory).join(directory).join(program)) {
        // Refresh NFS's cache before `access`, because the user may just have created the file or changed its mode on
        // another host.
        let exists = nfs::metadata(&path).is_ok();
        match access(&path, AccessFlags::X_OK) {
            Ok(()) if !path.is_dir() => return Ok(Some(path)),
            Err(errno) if !is_path_error(errno) => {
                fault =
                    Some(JobEnd::SetupFailed(format!("cannot reach {}: {}", path.display(), io::Error::from(errno))));
            }
            _ if exists => end = JobEnd::NotExecutable(io::Error::from(Errno::EACCES).to_string()),
            _ => {}
        }
    }
    Err(fault.unwrap_or(end))
}

/// The words that make a shell start the job's command, or none if the kernel can execute it. The kernel cannot execute
/// an exported bash function, or a script without `#!`.
pub(super) fn shell_wrapper(spec: &JobSpec) -> &'static [&'static str] {
    let Some(program) = spec.command.first() else { return &[] };
    if is_shell_function(spec, program) {
        return &["bash", "-c", r#""$0" "$@""#];
    }

    match find_executable(spec, program) {
        Ok(Some(path)) if !is_compiled(&path) && interpreters(&path).is_empty() => match default_shell() {
            BASH => &[BASH, "--norc", "-c", r#"exec "$0" "$@""#],
            _ => &["/bin/sh", "-c", r#"exec "$0" "$@""#],
        },
        _ => &[],
    }
}

/// The shell that runs a script without `#!`.
pub(super) fn default_shell() -> &'static str {
    if Path::new(BASH).exists() { BASH } else { "/bin/sh" }
}

pub(super) fn is_compiled(program: &Path) -> bool {
    first_bytes(program).starts_with(b"\x7fELF")
}

pub(super) fn is_shell_function(spec: &JobSpec, program: &OsStr) -> bool {
    job_variable(spec, &format!("BASH_FUNC_{}%%", program.display())).is_some()
}

fn first_bytes(script: &Path) -> Vec<u8> {
    let mut start = Vec::new();
    // Opening a named pipe would block.
    if script.is_file() {
        let _ = File::open(script).and_then(|file| file.take(INTERPRETER_LINE_BYTES_MAX).read_to_end(&mut start));
    }
    start
}

/// The words of the `#!` line of `script`.
pub(super) fn interpreter_words(script: &Path) -> Vec<OsString> {
    parse_interpreter_line(&first_bytes(script))
}

pub(super) fn parse_interpreter_line(text: &[u8]) -> Vec<OsString> {
    let line = text.strip_prefix(b"#!").and_then(|rest| rest.split(|byte| *byte == b'\n').next()).unwrap_or_default();
    let words = line.split(|byte| b" \t".contains(byte)).filter(|word| !word.is_empty());
    words.map(|word| OsStr::from_bytes(word).to_owned()).collect()
}

/// The programs that the `#!` line of `script` needs: its interpreter, and the program that `env` would look up.
/// `#!/usr/bin/env python3` needs both. If `env` has options, assignments or further words, only `env` is returned.
fn interpreters(script: &Path) -> Vec<OsString> {
    let line = interpreter_words(script);
    let words: Vec<&[u8]> = line.iter().map(|word| word.as_bytes()).collect();
    let count = match words[..] {
        [env, program] if env.ends_with(b"/env") && !program.starts_with(b"-") && !program.contains(&b'=') => 2,
        [interpreter, ..] if interpreter.contains(&b'/') => 1,
        // The kernel does not search `PATH`.
        [interpreter, ..] => return vec![Path::new(".").join(OsStr::from_bytes(interpreter)).into()],
        [] => 0,
    };
    line[..count].to_vec()
}

/// Checks that [`open_log`] would succeed and that the disk has room, without creating the file.
pub(super) fn check_log(log: &Path) -> Result<(), JobEnd> {
    nfs::revalidate_ancestors(log.parent().unwrap_or(log));
    let exists = log.exists();
    let path = if exists { log } else { log.parent().unwrap_or(log) };
    let result = match access(log, AccessFlags::W_OK) {
        _ if log.is_dir() => Err(Errno::EISDIR),
        Err(Errno::ENOENT) => access(path, AccessFlags::W_OK),
        result => result,
    };

    let is_on_disk = !exists || log.is_file();
    result.and(if is_on_disk && is_full(path) { Err(Errno::ENOSPC) } else { Ok(()) }).map_err(|errno| {
        let message = format_log_write_error(log, &errno.into());
        if is_path_error(errno) { JobEnd::NoLog { message, exists } } else { JobEnd::SetupFailed(message) }
    })
}

/// Whether the file system has no block left for this user. One that reports no size at all is not full.
fn is_full(path: &Path) -> bool {
    statvfs(path).is_ok_and(|disk| {
        let free_blocks = if Uid::current().is_root() { disk.blocks_free() } else { disk.blocks_available() };
        disk.blocks() > 0 && free_blocks == 0
    })
}

/// Opens a job's log. It appends, so that jobs can share a file and none destroys an earlier result.
pub(super) fn open_log(log: &Path) -> Result<File, String> {
    OpenOptions::new().append(true).create(true).open(log).map_err(|error| format_log_write_error(log, &error))
}

fn format_log_write_error(log: &Path, error: &io::Error) -> String {
    format!("cannot write the log {}: {error}", log.display())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn first_line_names_the_interpreters() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (text, expected) in [
            ("#!/bin/sh -e\nls\n", &["/bin/sh"][..]),
            ("#! /usr/bin/env  python3\n", &["/usr/bin/env", "python3"]),
            ("#!/usr/bin/env -S python3 -u\n", &["/usr/bin/env"]),
            ("#!/bin/bash\r\n", &["/bin/bash\r"]),
            ("#!\n", &[]),
            ("echo '#!/bin/sh'\n", &[]),
        ] {
            fs::write(&file, text).unwrap();
            assert_eq!(interpreters(file.path()), expected, "{text}");
        }
    }

    #[test]
    fn failing_file_system_is_not_the_jobs_fault() {
        let faults = [Errno::ENOSPC, Errno::EDQUOT, Errno::EIO, Errno::ESTALE, Errno::EKEYEXPIRED];
        assert!(!faults.into_iter().any(is_path_error));
        assert!([Errno::ENOENT, Errno::EROFS].into_iter().all(is_path_error));
    }
}
