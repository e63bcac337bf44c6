//! Acts on the jobs of this host.

use std::io::{self, Write};
use std::path::Path;
use std::thread;

use super::{Action, Outcome, Outcomes, REPLY_BANNER, Request, Subject, log, stop};
use crate::client::DaemonSelector;
use crate::config::Environment;
use crate::launch::job::detached;
use crate::launch::job::find_daemon::DaemonLocator;
use crate::launch::job::frames::CANCEL_SIGNAL;
use crate::launch::job::records::{End, HostProcess, JobRecord, Progress, RecordError, Store, StoredJob, this_host};
use crate::model::NodeId;
use crate::model::job::{JobId, JobState};
use crate::os::clock;

/// `peermon hold job`: answers the request on standard input.
pub(crate) fn serve() -> io::Result<()> {
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    let request = serde_json::from_str(&line)
        .map_err(|error| io::Error::other(format!("cannot read the request ({error}); is this peermon older?")))?;
    let mut stdout = io::stdout().lock();
    writeln!(stdout, "\n{REPLY_BANNER}")?;
    match request {
        Request::Jobs { action, jobs, store, daemon } => {
            let stores = [Store::at(store.into()), Store::open(&Environment::of_process())?];
            let outcomes = LocalJobs { stores: &stores, daemon }.act(action, &jobs);
            writeln!(stdout, "{}", serde_json::to_string(&outcomes)?)
        }
        Request::Log { path, writer } => {
            // The caller keeps its end open. An idle log would not reveal that it has gone.
            let caller = thread::spawn(|| io::copy(&mut io::stdin(), &mut io::sink()));
            let is_growing =
                || !caller.is_finished() && writer.as_ref().is_some_and(|writer| writer.is_running() == Some(true));
            log::copy(Path::new(&path), &mut stdout, is_growing)
        }
    }
}

/// Acts on jobs of this host. `own_id` is the id of the local daemon, if it answers.
pub(crate) fn act(
    action: Action,
    jobs: &[Subject],
    store: &Store,
    daemon: &DaemonSelector,
    own_id: Option<NodeId>,
) -> Outcomes {
    let daemon = own_id.map(|id| DaemonLocator::new(id, daemon));
    LocalJobs { stores: std::slice::from_ref(store), daemon }.act(action, jobs)
}

/// Cancels a detached job unless it has started, and returns its end. This works on any host that has the record.
pub(crate) fn cancel_before_start(store: &Store, record: &JobRecord) -> Outcome {
    let end = End::now(JobState::Cancelled, None, None);
    match store.end_before_start(record.id, &end) {
        Ok(true) => {
            detached::withdraw(store, record);
            Outcome::Ended(end)
        }
        Ok(false) => Outcome::Running,
        Err(error) => Outcome::Failed(format!("cannot write to {}: {error}", store.dir(record.id).display())),
    }
}

struct LocalJobs<'a> {
    /// The places where a record may be, most likely first. There is at least one.
    stores: &'a [Store],
    daemon: Option<DaemonLocator>,
}

impl LocalJobs<'_> {
    fn act(&self, action: Action, jobs: &[Subject]) -> Outcomes {
        match action {
            Action::Check => jobs.iter().map(|job| (job.id, self.check(job))).collect(),
            Action::Cancel => self.cancel(jobs),
        }
    }

    fn store_of(&self, id: JobId) -> &Store {
        self.stores.iter().find(|store| store.dir(id).exists()).unwrap_or(&self.stores[0])
    }

    fn check(&self, Subject { id, owner }: &Subject) -> Outcome {
        let Some(owner) = owner else { return Outcome::Gone };
        // An owner records the end before it exits, so the record is read second.
        let is_running = owner.is_running();
        let store = self.store_of(*id);
        match store.progress(*id) {
            Ok(Progress::Ended(_, end)) => Outcome::Ended(end),
            Err(error) if !matches!(error, RecordError::Missing) => Outcome::Failed(error.to_string()),
            _ if is_running == Some(true) => Outcome::Running,
            _ if is_running.is_none() && owner.host != this_host() => {
                Outcome::Failed(format!("the login reached {} instead of {}", this_host(), owner.host))
            }
            _ => {
                let end = End::now(JobState::Lost, None, Some(loss_reason(owner)));
                // If this fails, the next check reaches the same conclusion.
                let _ = store.end(*id, &end);
                Outcome::Ended(end)
            }
        }
    }

    fn cancel(&self, jobs: &[Subject]) -> Outcomes {
        let deadline = clock::now().after(stop::STOP_TIMEOUT);
        let (mut outcomes, mut owned, mut unowned) = (Outcomes::new(), Vec::new(), Vec::new());
        for Subject { id, owner } in jobs.iter().cloned() {
            let store = self.store_of(id);
            let owner = match (owner, store.load(id)) {
                (None, Ok(StoredJob { record, progress: Progress::Waiting })) => {
                    outcomes.push((id, cancel_before_start(store, &record)));
                    continue;
                }
                (None, Ok(StoredJob { progress: Progress::Started(start), .. })) => Some(start.owner),
                (owner, _) => owner,
            };
            // An owner that was killed can leave processes, which only the daemon knows.
            if !owner.as_ref().is_some_and(|owner| owner.signal(CANCEL_SIGNAL)) {
                unowned.push(id);
            }
            owned.extend(owner.filter(|owner| owner.host == this_host()).map(|owner| (id, owner)));
        }
        let mut listed = stop::stop_listed_jobs(self.daemon.as_ref(), &unowned, deadline);
        stop::wait_for_exit(owned.iter().map(|(_, owner)| owner), deadline);
        for (id, owner) in owned {
            listed.insert(id, self.check(&Subject { id, owner: Some(owner) }));
        }
        outcomes.extend(listed);
        outcomes
    }
}

fn loss_reason(owner: &HostProcess) -> String {
    if HostProcess::this_process().is_ok_and(|current| current.boot_id != owner.boot_id) {
        format!("{} has rebooted", owner.host)
    } else {
        format!("its peermon process on {} ended without recording a result", owner.host)
    }
}
