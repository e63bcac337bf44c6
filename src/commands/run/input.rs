//! Refuses `run --detach` if it is given standard input, which the job would not get.
//!
//! The input is never read, because it may belong to a `while read` loop around the command.

use std::fs::{self, File};
use std::io::{self, Seek};
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::unistd::getppid;
use procfs::process::{Process, Stat};

use crate::cli::exit::{Exit, Failure};
use crate::launch::command_line::{CommandLine, is_interpreter};
use crate::os::shell;

/// How long a running caller is given to close its copy of our pipe.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) fn reject_if_given(command: &[String]) -> Result<(), Failure> {
    reject_interpreter_without_script(command)?;

    let source = fs::read_link("/proc/self/fd/0").unwrap_or_default();
    // sshd and cron are parents whose descriptors cannot be read.
    if !is_meant_for_job(&source).unwrap_or(false) {
        return Ok(());
    }

    let (step, file) = if source.is_file() {
        ("to read the file when the job starts,", shell::quote_path(&source))
    } else {
        ("otherwise save the input as FILE, and", "FILE".to_owned())
    };
    // The last redirection overrides the input that this process has been given.
    let hint = format!(
        "if the job needs none, add </dev/null; {step} submit: sh -c {} </dev/null",
        shell::quote(&format!("{} <{file}", shell::join(command)))
    );
    Err(Failure::new(Exit::Usage, "a detached job gets no standard input", hint))
}

/// `bash <job.sh` would run nothing and succeed. It is refused whatever the input is, since that cannot always be told.
fn reject_interpreter_without_script(command: &[String]) -> Result<(), Failure> {
    let Some(line) = CommandLine::parse(command).filter(CommandLine::reads_input) else { return Ok(()) };
    // `./julia` is the user's own program.
    if Path::new(line.program).parent() == Some(Path::new(".")) {
        return Ok(());
    }

    let message = format!("a detached job gets no standard input, so {} would run nothing", line.program);
    let hint = format!("save the script as FILE, and submit: {} FILE </dev/null", shell::quote(line.program));
    Err(Failure::new(Exit::Usage, message, hint))
}

fn is_meant_for_job(source: &Path) -> io::Result<bool> {
    let mut input = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    let metadata = input.metadata()?;
    if metadata.is_file() {
        // A `while read` loop would have consumed the first line.
        return Ok(metadata.len() > 0 && input.stream_position()? == 0);
    }
    // Look at the caller before the pipe. A caller that closes an empty pipe in between would fail both checks.
    if !metadata.file_type().is_fifo() || is_held_by_caller(source)? {
        return Ok(false);
    }

    let is_readable = poll(&mut [PollFd::new(input.as_fd(), PollFlags::POLLIN)], PollTimeout::ZERO)? > 0;
    let is_closed_and_empty = is_readable && rustix::io::ioctl_fionread(&input)? == 0;
    Ok(!is_closed_and_empty)
}

/// A loop or a calling program keeps its pipe open. The shell that runs `command | peermon run` closes it before it
/// waits for us, but on a busy host we may be faster.
fn is_held_by_caller(pipe: &Path) -> io::Result<bool> {
    let caller = caller_id()?;
    if fs::read_link(format!("/proc/{caller}/fd/0")).is_ok_and(|input| input == pipe) {
        return Ok(true);
    }

    let deadline = Instant::now() + CLOSE_TIMEOUT;
    loop {
        let is_running = matches!(stat(caller)?.state, 'R' | 'D');
        let is_held = holds(caller, pipe)?;
        if !is_held || !is_running || Instant::now() >= deadline {
            return Ok(is_held);
        }
        thread::sleep(Duration::from_millis(2));
    }
}

fn holds(process_id: i32, pipe: &Path) -> io::Result<bool> {
    for entry in fs::read_dir(format!("/proc/{process_id}/fd"))? {
        match fs::read_link(entry?.path()) {
            Ok(target) if target == pipe => return Ok(true),
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(false)
}

/// The parent, ignoring wrappers such as `timeout`, which hold the pipe only for us. Their command lines end with ours.
/// So does that of a script that gets our command as its arguments, but it may run that for each line of its input.
fn caller_id() -> io::Result<i32> {
    let own_command = fs::read("/proc/self/cmdline")?;
    let mut id = getppid().as_raw();
    loop {
        let command = fs::read(format!("/proc/{id}/cmdline"))?;
        let program = String::from_utf8_lossy(command.split(|byte| *byte == 0).next().unwrap_or_default());
        if !command.ends_with(&own_command) || is_interpreter(&*program) {
            return Ok(id);
        }
        id = stat(id)?.ppid;
    }
}

fn stat(process_id: i32) -> io::Result<Stat> {
    Process::new(process_id).and_then(|process| process.stat()).map_err(io::Error::other)
}
