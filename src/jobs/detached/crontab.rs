//! Reads and edits the user's crontab. A reboot ends the process that starts waiting jobs, and an `@reboot` line that
//! runs `peermon jobs` starts it again.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::Path;
use std::process::Command;

use super::queue::Queue;
use crate::cli::console::Console;
use crate::launch::ssh::deadline::{self, SshRunError};
use crate::os::process::tool;
use crate::os::shell;

/// A queue of this length is probably left unattended.
const HINT_JOBS_MIN: usize = 20;

/// Created when the queue is first long, so that the hint appears at most once.
const HINT_FILE: &str = "reboot-hint";

pub(crate) struct Crontab(Vec<u8>);

impl Crontab {
    /// Fails with [`io::ErrorKind::NotFound`] if cron is not installed.
    pub fn read() -> io::Result<Self> {
        // The second message is BusyBox's. After any other failure, adding a line could erase the existing ones.
        let means_empty = |message: String| {
            message.contains("no crontab for") || message.contains("can't open") && message.contains("No such file")
        };
        match run_crontab("-l", Vec::new()) {
            Err(error) if means_empty(error.to_string()) => Ok(Self(Vec::new())),
            result => result.map(Self),
        }
    }

    pub fn resumes_jobs(&self) -> bool {
        String::from_utf8_lossy(&self.0).lines().any(|line| is_resume_line(line) && missing_program(line).is_none())
    }

    /// A line whose peermon is gone, and the same line with `program` in its place.
    pub fn repair(&self, program: &Path) -> Option<(String, String)> {
        let lines = self.0.split(|byte| *byte == b'\n').filter_map(|line| str::from_utf8(line).ok());
        lines.filter(|line| is_resume_line(line)).find_map(|line| {
            let old_command = format!("{} jobs", missing_program(line)?);
            let new_command = format!("{} jobs", shell::quote_path(program));
            Some((line.to_owned(), line.replace(&old_command, &new_command)))
        })
    }

    /// Writes `line` in place of `old_line`, or else at the end.
    pub fn write_line(&self, line: &str, old_line: Option<&str>) -> io::Result<()> {
        let mut lines: Vec<&[u8]> = self.0.split(|byte| *byte == b'\n').collect();
        lines.pop_if(|last| last.is_empty());
        match lines.iter_mut().find(|existing| Some(**existing) == old_line.map(str::as_bytes)) {
            Some(existing) => *existing = line.as_bytes(),
            None => lines.push(line.as_bytes()),
        }

        let mut text = lines.join(&b'\n');
        text.push(b'\n');
        run_crontab("-", text).map(drop)
    }
}

fn is_resume_line(line: &str) -> bool {
    line.trim_start().starts_with("@reboot") && line.replace(['\'', '"'], "").contains("peermon jobs")
}

/// The program of `peermon jobs`, as `line` spells it, if that is an absolute path which does not exist. A path that
/// the shell would expand cannot be checked.
fn missing_program(line: &str) -> Option<String> {
    let words = shlex::split(line)?;
    let [path, _] = words.array_windows().find(|[path, command]| path.ends_with("/peermon") && command == "jobs")?;
    if !path.starts_with('/') || path.contains(['$', '`', '*', '?', '[', ';']) || fs::exists(path).unwrap_or(true) {
        return None;
    }

    let spellings = [shell::quote(path), format!("'{path}'"), format!("\"{path}\"")];
    spellings.into_iter().find(|spelling| line.contains(&format!("{spelling} jobs")))
}

/// Suggests the `@reboot` line when this host's queue is long for the first time.
pub(super) fn suggest_for_long_queue(queue: &Queue, job_count: usize, console: &Console) {
    if job_count < HINT_JOBS_MIN || File::create_new(queue.path().join(HINT_FILE)).is_err() {
        return;
    }
    if Crontab::read().is_ok_and(|crontab| !crontab.resumes_jobs()) {
        console.info(
            "if this host reboots, your waiting jobs stall until you run 'peermon jobs' here; \
             'peermon ssh-config prepare' offers a crontab line that resumes them",
        );
    }
}

fn run_crontab(argument: &str, input: Vec<u8>) -> io::Result<Vec<u8>> {
    let mut command = Command::new("crontab");
    command.arg(argument).env("LC_ALL", "C");
    let result = deadline::run(command, Some(tool::DEFAULT_TIMEOUT), move |mut stdin, mut stdout| {
        stdin.write_all(&input)?;
        drop(stdin);
        let mut output = Vec::new();
        stdout.read_to_end(&mut output)?;
        Ok(output)
    });

    match result {
        Ok(output) if output.status.success() => Ok(output.reply),
        Ok(output) => Err(io::Error::other(format!("{} ({})", output.messages.read().trim(), output.status))),
        Err(SshRunError::TimedOut(_)) => Err(io::ErrorKind::TimedOut.into()),
        Err(SshRunError::Io(error) | SshRunError::Aborted(error)) => Err(error),
    }
}
