//! Tells the user why a detached job has not started, and when it is tried next. `peermon jobs ID` shows this as
//! HISTORY and NEXT TRY.
//!
//! The queue's processes record each obstacle here. They also save which hosts the job skips. A host is skipped, for
//! example, if it has refused the login, or if it *pauses*: it declines the user's jobs for a while, because they kept
//! failing there.

use std::fmt::Display;

use super::queue::Queue;
use crate::cli::render::escape_to_one_line;
use crate::cli::render::fold::fold_with_domains;
use crate::cli::time::format_rfc3339;
use crate::jobs::bounded_log;
use crate::jobs::caller::host_search::SkippedHost;
use crate::jobs::ignore_error;
use crate::jobs::records::{JobRecord, JobStore};
use crate::jobs::sweep::AvoidedHosts;
use crate::model::job::{JobId, JobState, JobSummary};
use crate::os::clock;
use crate::scheduler::dispatch::streak::Blame;

/// A file in the job's record. Each line begins with a Unix time.
const STORY_FILE: &str = "story";

/// A full file is renamed and a new one begun. Only these two are kept, so they fit on a screen.
const STORY_BYTES_MAX: u64 = 2048;

pub(super) fn record(store: &JobStore, id: JobId, text: impl Display) {
    let line = format!("{} {}\n", clock::wall_seconds(), escape_to_one_line(&text.to_string()));
    // The queue's log has the line too, even if the home directory is full.
    ignore_error(
        "add to the job's history",
        bounded_log::append(&store.dir(id).join(STORY_FILE), &line, STORY_BYTES_MAX),
    );
}

/// The job's past and next attempts, as headings and texts.
pub(crate) fn describe(store: &JobStore, job: &JobSummary) -> Vec<(&'static str, String)> {
    let mut rows = Vec::new();
    for line in bounded_log::read(&store.dir(job.id).join(STORY_FILE)).lines() {
        if let Some((time, text)) = line.split_once(' ')
            && let Ok(time) = time.parse()
        {
            let heading = if rows.is_empty() { "HISTORY" } else { "" };
            rows.push((heading, format!("{} {text}", format_rfc3339(time))));
        }
    }

    if job.state == JobState::Waiting
        && let Ok(record) = store.read(job.id)
    {
        rows.extend(next_attempts(store, &record).into_iter().map(|text| ("NEXT TRY", text)));
    }
    rows
}

/// When a waiting job is tried next. If no host can start the job, that is the time of the queue's next check.
/// Otherwise there is one line for each skipped host.
fn next_attempts(store: &JobStore, record: &JobRecord) -> Vec<String> {
    let queue = Queue::of_host(store, &record.origin);
    if let Some(group) = queue.delays().into_iter().find(|group| !group.is_held && group.jobs.contains(&record.id)) {
        return vec![group.next_check_at.map_or("now".to_owned(), format_rfc3339)];
    }

    let describe = |SkippedHost { name, until, .. }| {
        // Without a time, the host is excluded indefinitely, usually after a failed login.
        let Some(until) = until else { return format!("on {name} when refused logins are repeated") };
        let avoidance = AvoidedHosts::of_store(store).find_by_name(&name).unwrap_or_default();
        // A rerun has already failed once, so it goes only as a last resort to a host that fails jobs which work
        // elsewhere (`Confirmed`). That ends once the host has started a job again (`is_used`).
        if avoidance.blame == Blame::Confirmed && !avoidance.is_used && record.rerun_of().is_some() {
            return format!("on {name} only if no similar job starts and works elsewhere");
        }
        // The job asks the host again at `until`, but the host declines until `due_at`. If the job asks in 1 minute and
        // the pause ends in 12, show the time in 12 minutes.
        format!("{} on {name}", format_rfc3339(until.max(avoidance.due_at)))
    };
    skipped_hosts(&queue, record.id).into_iter().map(describe).collect()
}

/// Why the job does not use some hosts, which may well be free.
pub(super) fn avoidance_reason(queue: &Queue, id: JobId) -> Option<String> {
    let hosts = skipped_hosts(queue, id);
    let names = fold_with_domains(hosts.iter().map(|host| host.name.as_str()));
    Some(format!("avoids {names}: {}", hosts.first()?.cause))
}

fn skipped_hosts(queue: &Queue, id: JobId) -> Vec<SkippedHost> {
    let mut hosts = queue.skipped_hosts(id);
    hosts.retain(|host| host.until.is_none_or(|until| clock::wall_seconds() <= until));
    hosts.sort_by(|a, b| a.name.cmp(&b.name));
    hosts
}
