//! Makes a job yield the CPU and memory to the other users of its host. The job's supervisor sets the nice value, and
//! the *score* by which the kernel chooses whom to kill when memory runs out.

use std::io::{self, ErrorKind, Write};
use std::path::Path;
use std::process::{Child, Command};
use std::time::Duration;
use std::{fs, thread};

use nix::unistd::{Pid, getsid, setsid};
use rustix::process::{getpriority_process, setpriority_process};

use super::channel::warn;
use crate::config::sense::ConsoleSetting;
use crate::config::values::Nice;
use crate::config::{Environment, FileSettings, paths};
use crate::facts::ConsolePolicy;
use crate::jobs::frames::{JobRole, JobSpec};
use crate::os::{clock, logind};
use crate::sensors::{LocalMachine, SystemdSlice};

const OOM_SCORE_FILE: &str = "/proc/self/oom_score_adj";

/// Just above the 200 that systemd gives desktop programs. Each point counts as a thousandth of the host's memory, so a much
/// larger process is still killed first.
const DEFAULT_OOM_SCORE: i16 = 201;

/// Makes even a small job the first victim. HTCondor uses the same value.
const KILL_FIRST_OOM_SCORE: i16 = 800;

/// The kernel accepts ten unprivileged changes a second from the whole machine, so this serves 300 jobs that start at once.
const AUTOGROUP_TIMEOUT: Duration = Duration::from_secs(30);
const AUTOGROUP_RETRY_DELAY: Duration = Duration::from_millis(25);

/// What this host's settings require of a job.
pub(super) struct JobPriority {
    min_nice: u8,
    /// `None` leaves the inherited score.
    oom_score: Option<i16>,
}

impl JobPriority {
    /// Reads the settings files. The system's file overrides the user's, which is the reverse of the usual order.
    pub fn of_job(spec: &JobSpec) -> Self {
        let mut settings = FileSettings::default();
        for path in paths::client_settings_paths(&Environment::of_process()) {
            match FileSettings::read(&path) {
                Ok((file, _)) => settings = file.or(settings),
                Err(error) => warn(&format!("ignoring a settings file for the job's priority: {error}")),
            }
        }

        Self {
            min_nice: settings.host.min_job_nice.map_or(0, |Nice(nice)| nice),
            oom_score: choose_oom_score(spec, &settings),
        }
    }

    /// Moves a job that is marked as the first victim out of the systemd unit that it shares with its submitter.
    /// Otherwise an out-of-memory kill would close the user's terminal too.
    pub fn leave_callers_unit(&self, spec: &JobSpec) {
        if self.oom_score == Some(KILL_FIRST_OOM_SCORE)
            && shares_callers_unit(spec)
            && let Err(error) = logind::move_to_own_scope()
        {
            warn(&format!(
                "cannot give the job its own scope ({error}); if it is killed for memory, this terminal may close"
            ));
        }
    }

    /// Lowers the priority of this thread and its session. The process was started with `requested`, the value of `--nice`.
    pub fn apply_nice(&self, requested: u8) -> io::Result<()> {
        if self.min_nice > 0 {
            setpriority_process(None, getpriority_process(None)?.max(self.min_nice.into()))?;
            // Start a session, so that its nice value affects only this job. This fails harmlessly in a session leader.
            let _ = setsid();
        }

        if getsid(None) == Ok(Pid::this()) {
            set_session_nice(requested.max(self.min_nice).into())?;
        }
        Ok(())
    }

    /// Starts the job. It inherits its out-of-memory score, because a later change would miss its first children.
    pub fn spawn(&self, command: &mut Command) -> io::Result<Child> {
        let Some(score) = self.oom_score else { return command.spawn() };
        let previous_score = replace_oom_score(score);
        let child = command.spawn();

        // Lower the supervisor's own score to at most 0, because it may have inherited a high one from an enclosing
        // job. If the kernel refuses, restore the previous score.
        let restore = |score: i16| set_oom_score(score.min(0)).or_else(|_| set_oom_score(score));
        if let Err(error) = previous_score.and_then(restore) {
            warn(&format!("cannot set the job's oom_score_adj: {error}"));
        }
        child
    }
}

/// Returns the job's score, or `None` to keep the inherited one. By default, workers (`peermon workers`) are killed
/// first, and so is any job that competes with another user at the console.
fn choose_oom_score(spec: &JobSpec, settings: &FileSettings) -> Option<i16> {
    let machine = LocalMachine::new(Path::new("/proc"), SystemdSlice::Host);
    let is_worker = matches!(spec.role, JobRole::Worker { .. });
    let protects_console = settings.host.console != Some(ConsoleSetting(ConsolePolicy::Ignore));

    match settings.host.kill_jobs_first {
        Some(true) => Some(KILL_FIRST_OOM_SCORE),
        Some(false) => None,
        None if is_worker || (protects_console && machine.has_other_console_user()) => Some(KILL_FIRST_OOM_SCORE),
        None if shares_callers_unit(spec) => None,
        None => Some(DEFAULT_OOM_SCORE),
    }
}

/// Whether the job stays in the systemd service or tmux pane of its submitter. systemd stops the whole unit if one of
/// its processes is killed for memory.
fn shares_callers_unit(spec: &JobSpec) -> bool {
    spec.detachment.is_none() && logind::is_in_unit("self")
}

/// On kernels with autogroups, a process's nice value counts only within its session, and the session has its own.
pub(super) fn set_session_nice(nice: i32) -> io::Result<()> {
    if nice <= 0 {
        return Ok(());
    }

    let deadline = clock::now().after(AUTOGROUP_TIMEOUT);
    loop {
        // With O_CREAT, gVisor would report the missing file as a lack of permission.
        let file = fs::File::options().write(true).open("/proc/self/autogroup");
        match file.and_then(|mut file| file.write_all(nice.to_string().as_bytes())) {
            Err(error) if error.kind() == ErrorKind::WouldBlock && clock::now() < deadline => {
                thread::sleep(AUTOGROUP_RETRY_DELAY);
            }
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            result => return result,
        }
    }
}

/// Returns the previous score.
fn replace_oom_score(score: i16) -> io::Result<i16> {
    let previous: i16 = fs::read_to_string(OOM_SCORE_FILE)?.trim().parse().map_err(io::Error::other)?;
    match set_oom_score(score) {
        // Only a failure to raise the score is an error. Root may have forbidden lowering it.
        Err(error) if previous < score => Err(error),
        _ => Ok(previous),
    }
}

fn set_oom_score(score: i16) -> io::Result<()> {
    fs::write(OOM_SCORE_FILE, score.to_string())
}
