//! Selects jobs by their ids alone, in a time that does not depend on the number of other jobs.

use super::args::LogsArgs;
use crate::client::Client;
use crate::jobs::lookup::select::Selection;
use crate::jobs::lookup::session::JobSession;
use crate::jobs::records::{JobProgress, StoredJob, local_hostname};
use crate::model::job::{JobId, JobState};

/// Returns `None` if the selection needs other records or the daemon's list of jobs.
pub(super) fn select_by_ids(session: &JobSession, args: &LogsArgs) -> Option<Selection> {
    if args.jobs.is_empty() || !args.filter.is_empty() {
        return None;
    }

    let mut selection = Selection::default();
    for word in &args.jobs {
        let id: JobId = word.trim().parse().ok()?;
        let job = session.store.load(id).ok().filter(is_record_conclusive)?;
        if selection.explicit_ids.insert(id) {
            selection.ids.push(id);
            selection.snapshot.stored.push(job);
        }
    }

    let table = session.settings.request(&session.daemon, Client::hosts).ok()?.reply;
    selection.snapshot.table = Some(table);
    Some(selection)
}

/// Whether the record is enough. Only the daemon's list says why a job waits, whether a lost job is back, and whether
/// another boot id means a reboot or another machine with this host name.
fn is_record_conclusive(job: &StoredJob) -> bool {
    match &job.progress {
        JobProgress::Waiting => false,
        JobProgress::Ended(None, _) => true,
        JobProgress::Ended(Some(_), end) if end.state == JobState::Lost => false,
        JobProgress::Started(start) | JobProgress::Ended(Some(start), _) => {
            start.owner.host != local_hostname() || start.owner.is_of_this_boot()
        }
    }
}
