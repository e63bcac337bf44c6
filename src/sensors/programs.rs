//! Runs the programs in `facts.d`, which publish an administrator's custom metrics.
//!
//! A file runs only if no user but root and the expected owner could have written or replaced it. The check is made on
//! the open file, and that same open file is executed. Its environment has only `PATH` and `LANG`, and it is limited to
//! 5 s and 4 KiB of output.

use std::fs::{self, File, Metadata};
use std::io::{self, Read};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use crossbeam::channel;
use nix::fcntl::{FcntlArg, FdFlag, OFlag, fcntl};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

use crate::facts::{CustomFact, CustomFactError};
use crate::model::parse::duration;
use crate::os::threads;

/// A program that takes longer is killed with all its children.
const PROGRAM_TIMEOUT: Duration = Duration::from_secs(5);

/// The limit on a program's output.
const OUTPUT_BYTES_MAX: usize = 4_096;

/// The default interval, which a line such as `# every: 10s` overrides, and the shortest interval.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(60);
const INTERVAL_MIN: Duration = Duration::from_secs(5);

/// How much of the file is searched for that line.
const HEADER_BYTES_MAX: u64 = 512;

/// Maximum number of files considered.
const PROGRAMS_MAX: usize = 64;

/// Endings of the copies that editors and package managers leave behind.
const BACKUP_SUFFIXES: [&str; 10] =
    ["~", ".bak", ".orig", ".swp", ".rpmnew", ".rpmsave", ".rpmorig", ".pacnew", ".pacsave", ".apk-new"];

/// The mode bits for writable by others and for executable.
const GROUP_OTHER_WRITE_BITS: u32 = 0o022;
const EXECUTABLE_MODE_BITS: u32 = 0o111;

/// A problem with a program or its output.
#[derive(Debug, thiserror::Error)]
pub enum ProgramError {
    /// Another user could have modified the program.
    #[error("not run because other users can write to {} (chown root, chmod go-w)", .0.display())]
    WritableByOthers(PathBuf),
    /// The program cannot be opened or started.
    #[error("cannot start: {0}")]
    Start(#[from] io::Error),
    /// The program timed out.
    #[error("timed out after {} s", PROGRAM_TIMEOUT.as_secs())]
    TimedOut,
    /// The program exited with an error.
    #[error("failed ({0})")]
    Failed(ExitStatus),
    /// The end of the output was ignored.
    #[error("output beyond {OUTPUT_BYTES_MAX} bytes is ignored")]
    OutputTooLong,
    /// The output line with this number is invalid.
    #[error("line {0}: {1}")]
    InvalidLine(usize, CustomFactError),
}

/// A program that has passed the ownership check.
#[derive(Debug)]
pub struct FactProgram {
    file: OwnedFd,
    /// Time between runs.
    pub interval: Duration,
    /// Set if the `# every:` line is invalid and the default interval applies.
    pub warning: Option<String>,
}

/// The result of a successful run.
#[derive(Debug, Default)]
pub struct ProgramOutput {
    /// The valid lines.
    pub facts: Vec<CustomFact>,
    /// One error for each invalid line.
    pub errors: Vec<ProgramError>,
}

fn is_backup_file(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.starts_with('#')
        || [".dpkg-", ".ucf-"].iter().any(|part| name.contains(part))
        || BACKUP_SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
}

/// The executable files in `dir`, sorted by name, without backup copies.
#[must_use]
pub fn list_programs(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let is_executable =
        |path: &PathBuf| fs::metadata(path).is_ok_and(|file| file.is_file() && file.mode() & EXECUTABLE_MODE_BITS != 0);
    let mut files: Vec<PathBuf> = paths.filter(is_executable).filter(|path| !is_backup_file(path)).collect();
    files.sort_unstable();
    files.truncate(PROGRAMS_MAX);
    files
}

impl FactProgram {
    /// Opens the program at `path` if only root and user `owner` could have written it.
    pub fn open(path: &Path, owner: u32) -> Result<Self, ProgramError> {
        let path = fs::canonicalize(path)?;
        let is_trusted =
            |file: &Metadata| [0, owner].contains(&file.uid()) && file.mode() & GROUP_OTHER_WRITE_BITS == 0;
        for dir in path.ancestors().skip(1) {
            if !is_trusted(&fs::metadata(dir)?) {
                return Err(ProgramError::WritableByOthers(dir.to_owned()));
            }
        }

        let file = fs::OpenOptions::new().read(true).custom_flags(OFlag::O_NOFOLLOW.bits()).open(&path)?;
        if !is_trusted(&file.metadata()?) {
            return Err(ProgramError::WritableByOthers(path));
        }

        let interval = read_run_interval(&file);
        let warning = interval
            .is_none()
            .then(|| format!("invalid '# every:' line; running every {} s", DEFAULT_INTERVAL.as_secs()));
        Ok(Self { file: file.into(), interval: interval.unwrap_or(DEFAULT_INTERVAL), warning })
    }

    /// Runs it, and reads the facts that it prints.
    pub fn run(&self) -> Result<ProgramOutput, ProgramError> {
        let (status, mut bytes) = self.execute()?;
        let mut output = ProgramOutput::default();
        if bytes.len() > OUTPUT_BYTES_MAX {
            // Reading stops at the limit, so a failure is blamed on the closed pipe. After a success, the whole lines
            // within the limit are kept.
            if !status.success() {
                return Err(ProgramError::OutputTooLong);
            }
            bytes.truncate(bytes[..OUTPUT_BYTES_MAX].iter().rposition(|byte| *byte == b'\n').unwrap_or(0));
            output.errors.push(ProgramError::OutputTooLong);
        } else if !status.success() {
            return Err(ProgramError::Failed(status));
        }

        let text = String::from_utf8_lossy(&bytes);
        let lines = (1..).zip(text.trim_start_matches('\u{feff}').lines().map(str::trim));
        for (number, line) in lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
            match line.parse() {
                Ok(fact) => output.facts.push(fact),
                Err(error) => output.errors.push(ProgramError::InvalidLine(number, error)),
            }
        }
        Ok(output)
    }

    /// Runs the program and returns its exit status and output.
    pub fn run_without_parsing(&self) -> Result<(ExitStatus, String), ProgramError> {
        self.execute().map(|(status, bytes)| (status, String::from_utf8_lossy_owned(bytes)))
    }

    /// Reads one byte more than the limit, so that the caller can tell if the output is incomplete.
    fn execute(&self) -> Result<(ExitStatus, Vec<u8>), ProgramError> {
        // Let the child inherit the descriptor, because an interpreter reopens the script through it.
        fcntl(&self.file, FcntlArg::F_SETFD(FdFlag::empty())).map_err(io::Error::from)?;
        let child = Command::new(format!("/proc/self/fd/{}", self.file.as_raw_fd()))
            .env_clear()
            .env("PATH", "/usr/local/bin:/usr/bin:/bin:/usr/local/sbin:/usr/sbin:/sbin")
            .env("LANG", "C.UTF-8")
            .current_dir("/")
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn();
        fcntl(&self.file, FcntlArg::F_SETFD(FdFlag::FD_CLOEXEC)).map_err(io::Error::from)?;
        let mut child = child?;

        let output = read_with_timeout(&mut child, PROGRAM_TIMEOUT, Instant::now);
        // Kill any processes that it left behind.
        if let Ok(group) = i32::try_from(child.id()) {
            let _ = killpg(Pid::from_raw(group), Signal::SIGKILL);
        }
        let status = child.wait()?;
        Ok((status, output.ok_or(ProgramError::TimedOut)?))
    }
}

/// Collects the output until the program exits. `None` if it times out.
fn read_with_timeout(child: &mut Child, timeout: Duration, mut now: impl FnMut() -> Instant) -> Option<Vec<u8>> {
    let deadline = now() + timeout;
    let output = child.stdout.take()?;
    let (sender, receiver) = channel::unbounded();
    threads::spawn(move || {
        let mut bytes = Vec::new();
        let _ = output.take(OUTPUT_BYTES_MAX as u64 + 1).read_to_end(&mut bytes);
        let _ = sender.send(bytes);
    });
    let bytes = receiver.recv_timeout(timeout).ok()?;

    // It may keep running after it closes its output.
    while child.try_wait().is_ok_and(|status| status.is_none()) {
        if now() >= deadline {
            return None;
        }
        thread::sleep(EXIT_POLL_INTERVAL);
    }
    Some(bytes)
}

/// The polling interval for a program's exit.
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The interval that the program asks for, or the default. `None` if its `# every:` line is invalid.
fn read_run_interval(file: &File) -> Option<Duration> {
    let mut file_header = Vec::new();
    // The clone shares the file offset, so rewind it: the program must be read from its start.
    let _ = file.try_clone().and_then(|mut file| {
        Read::by_ref(&mut file).take(HEADER_BYTES_MAX).read_to_end(&mut file_header)?;
        io::Seek::rewind(&mut file)
    });

    let file_header = String::from_utf8_lossy_owned(file_header);
    let mut comments = file_header.lines().filter_map(|line| line.strip_prefix('#')?.split_once(':'));
    let Some((_, text)) = comments.find(|(key, _)| key.trim().eq_ignore_ascii_case("every")) else {
        return Some(DEFAULT_INTERVAL);
    };
    Some(duration::parse(text).ok()?.max(INTERVAL_MIN))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reading_counts_towards_the_timeout() {
        let mut child = Command::new("/bin/sh")
            .args(["-c", "exec >&-; read line"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let timeout = Duration::from_secs(60);
        let start = Instant::now();
        // The time is up when the program closes its output.
        let mut times = [start, start + timeout].into_iter();

        let output = read_with_timeout(&mut child, timeout, || times.next().expect("waited past the deadline"));

        child.wait().unwrap();
        assert_eq!(output, None);
        assert_eq!(times.next(), None);
    }
}
