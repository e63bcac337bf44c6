//! Reads and extends the user's crontab. A reboot ends the process that starts waiting jobs, and an `@reboot` line that
//! runs `peermon jobs` starts it again.

use std::fs::File;
use std::io::{self, Read, Write};
use std::process::Command;

use super::queue::Queue;
use crate::cli::console::Console;
use crate::launch::ssh::deadline::{self, SshRunError};
use crate::os::process::tool;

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
        String::from_utf8_lossy(&self.0).lines().any(|line| {
            line.trim_start().starts_with("@reboot") && line.replace(['\'', '"'], "").contains("peermon jobs")
        })
    }

    pub fn append(self, line: &str) -> io::Result<()> {
        let Self(mut text) = self;
        if text.last().is_some_and(|byte| *byte != b'\n') {
            text.push(b'\n');
        }
        writeln!(text, "{line}")?;
        run_crontab("-", text).map(drop)
    }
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
