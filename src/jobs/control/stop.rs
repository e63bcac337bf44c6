//! Cancels this host's jobs by signalling the processes that the daemon lists for them.
//!
//! `peermon cancel` needs this when no job record names a running process: for foreground jobs, GPU logins and the
//! processes that a job has left behind. Root also cancels other users' jobs in this way.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use std::{fs, thread};

use nix::sys::signal::Signal;
use procfs::process::Process;

use super::Outcome;
use crate::jobs::find_daemon::DaemonLocator;
use crate::jobs::frames::CANCEL_SIGNAL;
use crate::jobs::records::{EndRecord, HostProcess};
use crate::model::Timestamp;
use crate::model::job::{JobId, JobState, JobSummary};
use crate::os::clock;
use crate::os::process::processes;
use crate::os::process::status::read_status;

/// How long `cancel` waits for a job to end: the default grace period, and time for killed processes to exit.
pub(super) const STOP_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) const OTHER_ACCOUNT_MESSAGE: &str = "its process belongs to another account; use -l USER";

const STILL_WAITING_MESSAGE: &str =
    "it is still waiting, because its queue hangs or runs an older peermon; cancel it again once it has started";

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Every listing queries all hosts.
const JOB_LIST_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Whose jobs to stop.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum JobOwners {
    ThisUser,
    /// Only for root.
    OtherUsers,
}

/// Returns an outcome for each job. One that has left this host's list without a signal is [`Outcome::Gone`].
pub(super) fn stop_jobs_listed_by_daemon(
    daemon: Option<&DaemonLocator>,
    ids: &[JobId],
    owners: JobOwners,
    deadline: Timestamp,
) -> BTreeMap<JobId, Outcome> {
    let mut outcomes: BTreeMap<_, _> = ids.iter().map(|id| (*id, Outcome::Running)).collect();
    if !ids.is_empty()
        && let Err(reason) = signal_until_jobs_end(daemon, &mut outcomes, owners, deadline)
    {
        for outcome in outcomes.values_mut().filter(|outcome| **outcome == Outcome::Running) {
            *outcome = Outcome::Failed(reason.clone());
        }
    }
    outcomes
}

/// Polls the daemon's list and signals each listed process once, until the jobs have left the list or `deadline`
/// passes.
///
/// A process is signalled only when a second listing names it, because its pid may have been reused since the first.
/// The start time, read between the two listings, identifies the process.
fn signal_until_jobs_end(
    daemon: Option<&DaemonLocator>,
    outcomes: &mut BTreeMap<JobId, Outcome>,
    owners: JobOwners,
    deadline: Timestamp,
) -> Result<(), String> {
    let daemon = daemon.ok_or("the host's daemon is unknown")?;
    // `None` once the process has been signalled, or if it had already exited.
    let mut known_processes: BTreeMap<(JobId, u32), Option<HostProcess>> = BTreeMap::new();
    let mut stopped_ids = BTreeSet::new();
    // Other users' waiting jobs. If one starts on another host, root cannot cancel it from here.
    let mut waiting_ids = BTreeSet::new();

    loop {
        let (mut client, host) = daemon.find_and_connect().map_err(|error| error.to_string())?;
        let list = client.jobs(owners == JobOwners::ThisUser).map_err(|error| error.to_string())?;

        let is_last_round = clock::now() >= deadline;
        let mut remaining = BTreeSet::new();
        let mut signalled = Vec::new();
        let mut has_new_process = false;
        for job in &list.jobs {
            let Some(outcome @ Outcome::Running) = outcomes.get_mut(&job.id) else { continue };
            if let Some(other) = job.hosts.first()
                && waiting_ids.contains(&job.id)
                && !job.hosts.contains(&host.name)
            {
                *outcome = Outcome::Failed(format!("it has just started on {other}"));
            }
            if owners == JobOwners::OtherUsers && job.state == JobState::Waiting {
                waiting_ids.insert(job.id);
            }

            for (_, pid) in job.pids.iter().filter(|(name, _)| *name == host.name) {
                remaining.insert(job.id);
                match known_processes.entry((job.id, *pid)) {
                    Entry::Vacant(entry) => has_new_process |= entry.insert(HostProcess::from_pid(*pid).ok()).is_some(),
                    // Wait for the name of the job's user, which `signal_job` checks. The daemon looks it up in the
                    // background.
                    Entry::Occupied(_) if !job.is_own && job.user.is_none() && !is_last_round => {}
                    Entry::Occupied(mut entry) => {
                        stopped_ids.insert(job.id);
                        let Some(process) = entry.get_mut().take() else { continue };
                        match signal_job(&process, job) {
                            Ok(true) => signalled.push(process),
                            Ok(false) => {}
                            Err(reason) => *outcome = Outcome::Failed(reason.to_owned()),
                        }
                    }
                }
            }
        }

        // A job without a listed process on this host is over. It counts as cancelled if this loop tried to stop it.
        for (id, outcome) in
            outcomes.iter_mut().filter(|(id, outcome)| **outcome == Outcome::Running && !remaining.contains(*id))
        {
            *outcome = if stopped_ids.contains(id) {
                Outcome::Ended(EndRecord::now(JobState::Cancelled, None, None))
            } else {
                Outcome::Gone
            };
        }

        // List again at once, to confirm the new process ids before signalling them.
        if has_new_process {
            continue;
        }
        if remaining.is_empty() || is_last_round {
            // A running job may still be in its grace period, but for a waiting one the cancellation has failed.
            for job in list.jobs.iter().filter(|job| job.state == JobState::Waiting) {
                if let Some(outcome @ Outcome::Running) = outcomes.get_mut(&job.id) {
                    *outcome = Outcome::Failed(STILL_WAITING_MESSAGE.to_owned());
                }
            }
            return Ok(());
        }
        wait_while(|| signalled.iter().any(|process| process.is_running() == Some(true)), deadline);
        thread::sleep(JOB_LIST_POLL_INTERVAL);
    }
}

/// Signals the process that the daemon lists for the job, and returns whether that process ends with the job.
///
/// For a running job it is the supervisor, or the holder of the reservation. For a waiting job it is the user's own
/// command, or the process that queues or launches a detached job.
fn signal_job(process: &HostProcess, job: &JobSummary) -> Result<bool, &'static str> {
    // The job's user has supplied the process id, and must not be able to direct root's signal at someone else.
    let process_user = || processes::process_uid(process.pid.cast_unsigned()).map(processes::user_name);
    if !job.is_own && process_user().is_some_and(|user| Some(user) != job.user) {
        return Err("its process does not belong to the job's user");
    }

    let command_line = fs::read(format!("/proc/{}/cmdline", process.pid)).unwrap_or_default();
    let arguments: Vec<&[u8]> = command_line.split(|byte| *byte == 0).collect();
    let (signal, will_exit) = match (job.state, &arguments[..]) {
        (JobState::Waiting, [_, b"hold", b"launch", ..]) => (CANCEL_SIGNAL, true),
        // This process queues all of the user's detached jobs. The signal makes it read root's requests.
        (JobState::Waiting, [_, b"hold", ..]) if !job.is_own => (CANCEL_SIGNAL, false),
        (JobState::Waiting, [_, b"hold", ..]) => {
            return Err("its record was not found; cancel it on the submitting host");
        }
        // This is `peermon workers`, which keeps running and replaces the waiting worker.
        (JobState::Waiting, _) if catches_cancel_signal(process) => (CANCEL_SIGNAL, false),
        (JobState::Waiting, _) => (Signal::SIGTERM, true),
        _ => (CANCEL_SIGNAL, true),
    };

    if !process.signal(signal) && process.is_running() == Some(true) {
        return Err(OTHER_ACCOUNT_MESSAGE);
    }
    process.signal(Signal::SIGCONT);
    Ok(will_exit)
}

fn catches_cancel_signal(process: &HostProcess) -> bool {
    let status = Process::new(process.pid).and_then(|process| read_status(&process));
    // `sigcgt` is the mask of the signals that have a handler. Its lowest bit stands for signal 1.
    status.is_ok_and(|status| (status.sigcgt >> (CANCEL_SIGNAL as u32 - 1)) & 1 == 1)
}

pub(super) fn wait_while(condition: impl Fn() -> bool, deadline: Timestamp) {
    while condition() && clock::now() < deadline {
        thread::sleep(POLL_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;
    use std::process::Command;

    use super::*;
    use crate::model::job::Resources;

    #[test]
    fn process_of_third_user_is_not_signalled() {
        let job = JobSummary {
            id: JobId::from_random(1),
            user: Some("another user".to_owned()),
            is_own: false,
            label: None,
            state: JobState::Running,
            origin: None,
            hosts: Vec::new(),
            host_count: 1,
            resources: Resources::default(),
            age_seconds: 0,
            gpu_idle_seconds: None,
            reason: None,
            time_limit_seconds: None,
            pids: Vec::new(),
        };
        let mut child = Command::new("sleep").arg("60").spawn().unwrap();

        let result = signal_job(&HostProcess::from_pid(child.id()).unwrap(), &job);
        child.kill().unwrap();

        assert_eq!(child.wait().unwrap().signal(), Some(Signal::SIGKILL as i32));
        assert!(result.is_err());
    }
}
