//! Checks and cancels the jobs of this host, for a local command or for one that has logged in over ssh.
//!
//! A started detached job has an *owner*, the process that writes its log and records its end. The processes of other
//! jobs are found in the daemon's list.

use std::io::{self, Write};
use std::path::Path;

use super::stop::JobOwners;
use super::{
    Action, LimitReply, LiveDetails, OTHER_HOST_PREFIX, Outcome, Outcomes, REPLY_BANNER, Request, TargetJob,
    UNKNOWN_REQUEST_PREFIX, log, stop,
};
use crate::cli::console::Console;
use crate::client::DaemonSelector;
use crate::config::Environment;
use crate::jobs::detached;
use crate::jobs::execution::processes::has_processes;
use crate::jobs::execution::usage::published::MemoryUse;
use crate::jobs::find_daemon::DaemonLocator;
use crate::jobs::frames::CANCEL_SIGNAL;
use crate::jobs::ignore_error;
use crate::jobs::lookup::select::unfinished_records;
use crate::jobs::records::{
    EndRecord, HostProcess, JobProgress, JobRecord, JobStore, RecordError, StoredJob, local_hostname,
};
use crate::model::NodeId;
use crate::model::job::{JobId, JobState};
use crate::os::fs::nfs;
use crate::os::{clock, threads};

/// `peermon hold job`: answers the request on standard input.
pub(crate) fn serve() -> io::Result<()> {
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    let request = serde_json::from_str(&line)
        .map_err(|error| io::Error::other(format!("{UNKNOWN_REQUEST_PREFIX} ({error}); is this peermon older?")))?;

    let mut stdout = io::stdout().lock();
    writeln!(stdout, "\n{REPLY_BANNER}")?;
    match request {
        Request::Jobs { action, jobs, store, daemon } => {
            let stores = [JobStore::at(store.into()), JobStore::open(&Environment::of_process())?];
            let outcomes = LocalJobs { stores: &stores, daemon }.perform_job_action(action, &jobs);
            writeln!(stdout, "{}", serde_json::to_string(&outcomes)?)
        }
        Request::Log { path, writer } => serve_log(Path::new(&path), None, writer.as_ref()),
        Request::LogTail { path, writer, lines } => serve_log(Path::new(&path), Some(lines), writer.as_ref()),
        Request::Note { id, pid } => {
            let note = JobStore::open(&Environment::of_process())?.note(id);
            let reply = serde_json::to_string(&LiveDetails { note, memory: MemoryUse::read(id, pid) })?;
            write!(stdout, "{reply}")
        }
        Request::Limit { words, limit, store } => {
            let stores = [JobStore::at(store.into()), JobStore::open(&Environment::of_process())?];
            write!(stdout, "{}", serde_json::to_string(&change_limit(&stores, &words, limit))?)
        }
    }
}

/// Uses the first of `stores` in which `words` mean any job that was submitted here.
fn change_limit(stores: &[JobStore], words: &[String], limit: Option<u32>) -> LimitReply {
    let host = local_hostname();
    for store in stores.iter().filter(|store| nfs::exists(store.path())) {
        let jobs = unfinished_records(store, words)
            .map_err(|error| format!("cannot read {}: {error}", store.path().display()))?;
        let own_jobs: Vec<&StoredJob> = jobs.iter().filter(|job| job.record.origin == host).collect();
        if !own_jobs.is_empty() {
            let console = Console::new("peermon limit");
            return detached::limit::change(store, &own_jobs, limit, &console).map_err(|failure| failure.message);
        }
    }
    Ok(detached::limit::LimitReport::default())
}

fn serve_log(path: &Path, last_lines: Option<u64>, writer: Option<&HostProcess>) -> io::Result<()> {
    // The caller keeps its end open. An idle log would not reveal that it has gone.
    let stdin_eof_watcher = threads::spawn(|| io::copy(&mut io::stdin(), &mut io::sink()));
    let should_keep_following =
        || !stdin_eof_watcher.is_finished() && writer.is_some_and(|writer| writer.is_running() == Some(true));
    log::copy_and_follow(path, last_lines, &mut io::stdout().lock(), should_keep_following)
}

/// Acts on jobs of this host. `local_daemon_id` is the id of the local daemon, if it answers.
pub(crate) fn perform_job_action(
    action: Action,
    jobs: &[TargetJob],
    store: &JobStore,
    daemon: &DaemonSelector,
    local_daemon_id: Option<NodeId>,
) -> Outcomes {
    let daemon = local_daemon_id.map(|id| DaemonLocator::new(id, daemon));
    LocalJobs { stores: std::slice::from_ref(store), daemon }.perform_job_action(action, jobs)
}

/// Cancels a detached job unless it has started, and returns its end. This works on any host that has the record.
pub(crate) fn cancel_before_start(store: &JobStore, record: &JobRecord) -> Outcome {
    let end = EndRecord::now(JobState::Cancelled, None, None);
    match store.end_before_start(record.id, &end).or_else(|_| store.cancel_in_place(record.id)) {
        Ok(true) => {
            detached::remove_from_queue(store, record);
            Outcome::Ended(end)
        }
        Ok(false) => Outcome::Running,
        Err(error) => Outcome::Failed(format!("cannot write to {}: {error}", store.dir(record.id).display())),
    }
}

struct LocalJobs<'a> {
    /// The places where a record may be, most likely first. There is at least one.
    stores: &'a [JobStore],
    daemon: Option<DaemonLocator>,
}

impl LocalJobs<'_> {
    fn perform_job_action(&self, action: Action, jobs: &[TargetJob]) -> Outcomes {
        match action {
            Action::Check => jobs.iter().map(|job| (job.id, self.check(job))).collect(),
            Action::Cancel => self.cancel(jobs),
        }
    }

    fn store_containing_job(&self, id: JobId) -> &JobStore {
        self.stores.iter().find(|store| nfs::exists(&store.dir(id))).unwrap_or(&self.stores[0])
    }

    /// Finds out whether the job has ended. A job whose owner has died is recorded as lost, or as cancelled if the user
    /// has requested that.
    fn check(&self, TargetJob { id, owner, .. }: &TargetJob) -> Outcome {
        let Some(owner) = owner else {
            return if has_processes(*id) { Outcome::Running } else { Outcome::Gone };
        };

        // An owner records the end before it exits, so the record is read second.
        // `is_running` is `None` for an owner on another host or in another container.
        let is_running = owner.is_running();
        let store = self.store_containing_job(*id);
        match store.progress(*id) {
            // Trust a recorded end. The exception is `lost`, which may be a guess that a running owner disproves.
            Ok(JobProgress::Ended(_, end)) if end.state != JobState::Lost || is_running != Some(true) => {
                Outcome::Ended(end)
            }
            // The owner runs. It may know an end that it could not write, as after its Kerberos ticket expired.
            Ok(_) | Err(RecordError::Missing | RecordError::Io { .. }) if is_running == Some(true) => {
                owner.unsaved_end().map_or(Outcome::Running, Outcome::Ended)
            }
            Err(error) if !matches!(error, RecordError::Missing) => Outcome::Failed(error.to_string()),
            // The owner is on another host, so its absence here proves nothing.
            _ if is_running.is_none() && owner.host != local_hostname() => {
                Outcome::Failed(format!("{OTHER_HOST_PREFIX} {} instead of {}", local_hostname(), owner.host))
            }
            _ => {
                // No end is recorded, and the owner has died or is hidden in another container with this host name.
                let end = EndRecord::now(JobState::Lost, None, Some(lost_job_reason(owner)));
                let end = store.apply_cancel_request(*id, end);
                // If this fails, the next check reaches the same conclusion.
                ignore_error("record the job's end", store.end(*id, &end));
                Outcome::Ended(end)
            }
        }
    }

    /// Cancels a queued job in its record, and a started one by signalling its owner. If it has no running owner, the
    /// processes that the daemon lists are stopped.
    fn cancel(&self, jobs: &[TargetJob]) -> Outcomes {
        let deadline = clock::now().after(stop::STOP_TIMEOUT);
        let mut outcomes = Outcomes::new();
        let mut jobs_with_owner = Vec::new();
        let mut jobs_without_owner = Vec::new();

        for TargetJob { id, owner, .. } in jobs.iter().cloned() {
            let store = self.store_containing_job(id);
            // If the request names no owner, the record shows whether the job still waits or has one by now.
            let owner = match (owner, store.load(id)) {
                (None, Ok(StoredJob { record, progress: JobProgress::Waiting })) => {
                    outcomes.push((id, cancel_before_start(store, &record)));
                    continue;
                }
                (None, Ok(StoredJob { progress: JobProgress::Started(start), .. })) => {
                    Some(start.owner).filter(|owner| owner.is_running() == Some(true))
                }
                (owner, _) => owner,
            };

            let is_signalled = owner.as_ref().is_some_and(|owner| owner.signal(CANCEL_SIGNAL));
            if !is_signalled && owner.as_ref().is_some_and(|owner| owner.is_running() == Some(true)) {
                outcomes.push((id, Outcome::Failed(stop::OTHER_ACCOUNT_MESSAGE.to_owned())));
                continue;
            }

            // An owner that was killed can leave processes, which only the daemon knows. If the request names that
            // owner, the job goes into both lists, so that its end is recorded too.
            if !is_signalled {
                jobs_without_owner.push(id);
            }
            if let Some(owner) = owner {
                jobs_with_owner.push(TargetJob::started(id, &owner));
            }
        }

        let mut stop_outcomes =
            stop::stop_jobs_listed_by_daemon(self.daemon.as_ref(), &jobs_without_owner, JobOwners::ThisUser, deadline);
        for job in jobs_with_owner {
            // Wait for the job's end rather than the owner's exit. On a full disk, the owner stays to record that end.
            stop::wait_while(|| self.check(&job) == Outcome::Running, deadline);
            stop_outcomes.insert(job.id, self.check(&job));
        }

        // A waiting job that is gone does not count as cancelled. No host lists a job during its login, so it may be
        // about to run.
        for job in jobs.iter().filter(|job| job.was_waiting) {
            if let Some(outcome @ Outcome::Gone) = stop_outcomes.get_mut(&job.id) {
                *outcome = Outcome::Failed("it has just started or ended; try again".to_owned());
            }
        }

        outcomes.extend(stop_outcomes);
        outcomes
    }
}

fn lost_job_reason(owner: &HostProcess) -> String {
    if owner.is_of_this_boot() {
        format!("its peermon process on {} ended without recording a result", owner.host)
    } else {
        format!("{} has rebooted", owner.host)
    }
}
