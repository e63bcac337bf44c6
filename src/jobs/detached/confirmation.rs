//! Lets `peermon limit` wait until a changed limit is in force.
//!
//! The command creates an empty file in the queue's directory `unconfirmed`. The *runner*, the process that serves the
//! queue, removes that file after a pass that has applied the limits, if no stopped launch can still start its job.
//!
//! A launch cannot check the limit itself, because it runs the submitter's program, which may be an earlier release.

use std::fs::{self, File};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use procfs::process::{Process, all_processes};

use super::queue::Queue;
use super::runner;
use crate::cli::exit::{Exit, Failure};
use crate::jobs::ignore_error;
use crate::jobs::records::JobStore;
use crate::model::job::JobId;
use crate::os::fs::atomic_file;
use crate::os::process::privileges;
use crate::os::{clock, entropy};

/// A launch that is stopped during a login needs several seconds to end.
const TIMEOUT: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Returns once a runner has confirmed the limits that are stored now.
pub(super) fn request(store: &JobStore, queue: &Queue) -> Result<(), Failure> {
    let path = directory(queue).join(format!("{:016x}", entropy::random_u64()));
    let create = |()| File::options().write(true).create_new(true).mode(0o600).open(&path);
    atomic_file::create_parent_dirs(&path).and_then(create).map_err(queue.failure("write to"))?;
    queue.wake_runner();

    wait_until(queue, || {
        let is_confirmed = !fs::exists(&path).map_err(queue.failure("read"))?;
        if !is_confirmed && !queue.has_runner() {
            runner::wake_or_start_runner(store, queue)?;
        }
        Ok(is_confirmed)
    })
}

pub(super) fn wait_until(queue: &Queue, is_done: impl Fn() -> Result<bool, Failure>) -> Result<(), Failure> {
    let deadline = clock::now().after(TIMEOUT);
    while !is_done()? {
        if clock::now() >= deadline {
            let message = format!("the process that starts your jobs has not confirmed it within {TIMEOUT:?}");
            let hint = format!("repeat the command; {}/log may show the cause", queue.path().display());
            return Err(Failure::new(Exit::Failed, message, hint));
        }
        thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// The requests that a runner has found at the start of a pass.
pub(super) struct Requests {
    paths: Vec<PathBuf>,
    has_orphaned_launch: bool,
}

impl Requests {
    /// Call this before reading the limits and the queue, so that the pass counts every job that has started.
    pub fn find(queue: &Queue) -> Self {
        let entries = fs::read_dir(directory(queue)).into_iter().flatten().flatten();
        let paths: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
        Self { has_orphaned_launch: !paths.is_empty() && has_orphaned_launch(queue), paths }
    }

    /// Whether they wait for the launch of an earlier runner, whose end does not wake this one.
    pub fn must_poll(&self) -> bool {
        self.has_orphaned_launch
    }

    /// Call this if none of this runner's own stopped launches can still start a held job.
    pub fn confirm(&self) {
        if !self.has_orphaned_launch {
            self.paths.iter().for_each(|path| ignore_error("confirm a limit", fs::remove_file(path)));
        }
    }
}

/// Whether a runner that was killed or replaced has left the launch of a waiting job, which has yet to notice that.
fn has_orphaned_launch(queue: &Queue) -> bool {
    let own_pid = std::process::id().cast_signed();
    let mut processes = all_processes().into_iter().flatten().flatten();
    processes.any(|process| {
        launched_job(&process).is_some_and(|id| queue.file(id, "").exists())
            && process.stat().is_ok_and(|stat| stat.ppid != own_pid)
    })
}

/// The job, if the process is this user's `peermon hold launch`.
fn launched_job(process: &Process) -> Option<JobId> {
    if process.uid().ok()? != privileges::current_uid() {
        return None;
    }
    match &process.cmdline().ok()?[..] {
        [_, command, step, id] if command == "hold" && step == "launch" => id.parse().ok(),
        _ => None,
    }
}

fn directory(queue: &Queue) -> PathBuf {
    queue.path().join("unconfirmed")
}
