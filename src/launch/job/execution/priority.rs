//! Makes a job yield the CPU and memory to the other users of its host.

use std::io::{self, ErrorKind};
use std::process::{Child, Command};
use std::time::Duration;
use std::{fs, thread};

use nix::unistd::{Pid, getsid, setsid};
use rustix::process::{getpriority_process, setpriority_process};

use super::channel::warn;
use crate::config::values::Nice;
use crate::config::{Environment, FileSettings, paths};
use crate::os::clock;

const OOM_SCORE_FILE: &str = "/proc/self/oom_score_adj";

/// Well above the 200 that systemd gives desktop programs. HTCondor uses the same value.
const JOB_OOM_SCORE: i16 = 800;

/// The kernel accepts ten unprivileged changes a second from the whole machine, so this serves 300 jobs that start at once.
const AUTOGROUP_TIMEOUT: Duration = Duration::from_secs(30);
const AUTOGROUP_RETRY_DELAY: Duration = Duration::from_millis(25);

/// What this host's settings require of a job.
pub(super) struct JobPriority {
    min_nice: u8,
    is_killed_first: bool,
}

impl JobPriority {
    /// Unlike for a client's settings, the system's file overrides the user's.
    pub fn of_host() -> Self {
        let mut settings = FileSettings::default();
        for path in paths::client_settings_paths(&Environment::of_process()) {
            match FileSettings::read(&path) {
                Ok((file, _)) => settings = file.or(settings),
                Err(error) => warn(&format!("ignoring a settings file for the job's priority: {error}")),
            }
        }

        Self {
            min_nice: settings.host.min_job_nice.map_or(0, |Nice(nice)| nice),
            is_killed_first: settings.host.kill_jobs_first.unwrap_or(true),
        }
    }

    /// Lowers the priority of this thread and its session. The process was started with `requested`, the value of `--nice`.
    pub fn apply_nice(&self, requested: u8) -> io::Result<()> {
        if self.min_nice > 0 {
            setpriority_process(None, getpriority_process(None)?.max(self.min_nice.into()))?;
            // This fails if the process already leads its session, as it does unless the login shell has forked.
            let _ = setsid();
        }

        if getsid(None) == Ok(Pid::this()) {
            set_session_nice(requested.max(self.min_nice).into())?;
        }
        Ok(())
    }

    /// Starts the job. It inherits its out-of-memory score, because a later change would miss its first children.
    pub fn spawn(&self, command: &mut Command) -> io::Result<Child> {
        if !self.is_killed_first {
            return command.spawn();
        }

        let previous_score = raise_oom_score();
        let child = command.spawn();

        // A supervisor that another job has started has inherited that job's score. The kernel may refuse a lower one.
        let restore = |score: i16| set_oom_score(score.min(0)).or_else(|_| set_oom_score(score));
        if let Err(error) = previous_score.and_then(restore) {
            warn(&format!("cannot set the job's oom_score_adj: {error}"));
        }
        child
    }
}

/// On kernels with autogroups, a process's nice value counts only within its session, and the session has its own.
pub(super) fn set_session_nice(nice: i32) -> io::Result<()> {
    if nice <= 0 {
        return Ok(());
    }

    let deadline = clock::now().after(AUTOGROUP_TIMEOUT);
    loop {
        match fs::write("/proc/self/autogroup", nice.to_string()) {
            Err(error) if error.kind() == ErrorKind::WouldBlock && clock::now() < deadline => {
                thread::sleep(AUTOGROUP_RETRY_DELAY);
            }
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            result => return result,
        }
    }
}

/// Returns the previous score.
fn raise_oom_score() -> io::Result<i16> {
    let score: i16 = fs::read_to_string(OOM_SCORE_FILE)?.trim().parse().map_err(io::Error::other)?;
    set_oom_score(score.max(JOB_OOM_SCORE))?;
    Ok(score)
}

fn set_oom_score(score: i16) -> io::Result<()> {
    fs::write(OOM_SCORE_FILE, score.to_string())
}
