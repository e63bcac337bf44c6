//! A detached job's *story*, for `peermon jobs ID`: the events that have kept it from starting, and its next attempts.
//!
//! The *runner*, which serves the user's queue, starts a *launch* process to find the job a host. Both record events
//! here. The launch also saves the hosts that it skips, for example because they refused its login, or declined the job
//! after the user's jobs kept failing there.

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

/// A full file is rotated once. Together, the two files fill at most a screen.
const STORY_BYTES_MAX: u64 = 2048;

pub(super) fn record(store: &JobStore, id: JobId, text: impl Display) {
    let line = format!("{} {}\n", clock::wall_seconds(), escape_to_one_line(&text.to_string()));
    // The runner's log has the line too, even if the home directory is full.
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

/// When a waiting job is tried next. If the runner has delayed it with a group of similar jobs, the only line is the
/// time of that group's next check. Otherwise there is one line for each host that the job skips at present.
fn next_attempts(store: &JobStore, record: &JobRecord) -> Vec<String> {
    let queue = Queue::of_host(store, &record.origin);
    if let Some(group) = queue.delays().into_iter().find(|group| group.jobs.contains(&record.id)) {
        return vec![group.next_check_at.map_or("now".to_owned(), format_rfc3339)];
    }

    let describe = |SkippedHost { name, until, .. }| {
        // Without a time, the host is excluded indefinitely, usually after a failed login.
        let Some(until) = until else { return format!("on {name} when refused logins are repeated") };
        let avoidance = AvoidedHosts::of_store(store).find_by_name(&name).unwrap_or_default();
        // `Confirmed` means that the host has kept failing jobs that work elsewhere. A rerun has already failed once,
        // so it goes there only as a last resort, unless a job has started there since the host declined (`is_used`).
        if avoidance.blame == Blame::Confirmed && !avoidance.is_used && record.rerun_of().is_some() {
            return format!("on {name} only if no similar job starts and works elsewhere");
        }
        // Show the later of the launch's next request (`until`) and the end of the host's pause (`due_at`). During a
        // pause of 12 minutes the launch asks every minute, but only in case a success has ended the pause.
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
