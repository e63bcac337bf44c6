//! Lets root give another user's job to `peermon jobs` or `peermon cancel`. Root must give the whole id, and the job
//! must have a process on this host.

use super::session::{JobSession, JobSnapshot};
use crate::model::job::JobId;
use crate::model::job_list::JobScope;
use crate::os::process::privileges;

/// Returns a snapshot of those jobs and the remaining words, or `None` if `words` name no such job.
pub(crate) fn select(session: &JobSession, words: &[String]) -> Option<(JobSnapshot, Vec<String>)> {
    if privileges::current_uid() != 0 {
        return None;
    }

    let parse = |word: &String| word.trim().parse::<JobId>().ok();
    // An id with a record here is root's own job.
    let ids: Vec<JobId> = words.iter().filter_map(parse).filter(|id| !session.store.dir(*id).exists()).collect();
    if ids.is_empty() {
        return None;
    }

    let mut snapshot = session.fetch_daemon_snapshot(JobScope::All);
    let this_host = snapshot.local_host_view()?.name.clone();
    let jobs = &mut snapshot.list.jobs;
    jobs.retain(|job| !job.is_own && ids.contains(&job.id) && job.pids.iter().any(|(host, _)| *host == this_host));
    if jobs.is_empty() || session.is_daemon_elsewhere() {
        return None;
    }

    let remaining = words.iter().filter(|word| jobs.iter().all(|job| Some(job.id) != parse(word))).cloned().collect();
    // Omit the notice about hidden user names, which concerns the whole list.
    snapshot.list.hides_names = false;
    Some((snapshot, remaining))
}
