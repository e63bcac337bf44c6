//! Finds out which jobs with `--retries` have really stopped, so that none is retried while it still runs. The user's
//! queue runs this as `peermon hold survey`.
//!
//! A recorded end is not enough, because processes can outlive their *supervisor*, the peermon process that runs the
//! job on each host. An ended job has *stopped* if no daemon lists it, and one of these holds:
//!
//! - It had one host, whose supervisor saw the command end.
//! - Each of its hosts finds no process of it.

use std::collections::{BTreeMap, BTreeSet};

use super::session::{ActionReply, JobLocation, JobSession, JobSnapshot};
use super::state::HostStatus;
use super::survey::host_status;
use crate::cli::args::ClientArgs;
use crate::cli::console::Console;
use crate::cli::exit::Failure;
use crate::jobs::control::{Action, Outcome, TargetJob};
use crate::jobs::detached::SurveyReport;
use crate::jobs::records::{EndRecord, JobProgress, JobRecord, StartRecord, StoredJob};
use crate::model::HostName;
use crate::model::job::{JobId, JobState};

/// Prints a [`SurveyReport`].
pub(crate) fn run(ids: &[String], client: &ClientArgs, console: &Console) -> Result<(), Failure> {
    let session = JobSession::open(client, console)?;
    let snapshot = session.snapshot_for_jobs(&ids.iter().flat_map(|id| id.parse()).collect());

    let mut report = SurveyReport::default();
    let mut requests: BTreeMap<JobLocation, Vec<TargetJob>> = BTreeMap::new();
    let listed_ids: BTreeSet<JobId> = snapshot.list.jobs.iter().map(|job| job.id).collect();
    for StoredJob { record, progress } in &snapshot.stored {
        let id = record.id;
        match progress {
            // The *owner*, which should record the end, may have died. If so, the check records an end, and a later
            // survey decides whether the job has stopped.
            JobProgress::Started(start) if may_owner_have_ended(&snapshot, id, start) => {
                let place = snapshot.owner_process_location(record, start);
                requests.entry(place).or_default().push(TargetJob::started(id, &start.owner));
            }
            // A job that is still listed has left processes.
            JobProgress::Ended(..) if listed_ids.contains(&id) || snapshot.daemon_error.is_some() => {}
            JobProgress::Ended(Some(start), end) if has_supervisor_seen_end(start, end) => {
                report.stopped.insert(id);
            }
            JobProgress::Ended(Some(start), _) if have_hosts_reported(&snapshot, start) => {
                // This is withdrawn below unless every host answers `Gone`.
                report.stopped.insert(id);
                for host in &start.hosts {
                    let place = locate(&session, &snapshot, record, host);
                    requests.entry(place).or_default().push(TargetJob { id, owner: None, was_waiting: false });
                }
            }
            JobProgress::Waiting | JobProgress::Started(_) | JobProgress::Ended(..) => {}
        }
    }

    // `Gone` means that the host has no process of the job. `Ended` answers a check of the owner. Any other reply
    // delays the job's next survey.
    for ActionReply { id, outcome, .. } in session.perform_job_action(Action::Check, requests, &snapshot, false) {
        if outcome != Ok(Outcome::Gone) {
            report.stopped.remove(&id);
        }
        if !matches!(outcome, Ok(Outcome::Gone | Outcome::Ended(_))) {
            report.inconclusive.insert(id);
        }
    }
    console.print(&serde_json::to_string(&report).expect("only ids"))
}

/// Whether the job had one host, whose supervisor saw the command end. A lost job counts only if its usage was
/// recorded, which shows that the supervisor wrote the end, as it does at a shutdown.
fn has_supervisor_seen_end(start: &StartRecord, end: &EndRecord) -> bool {
    start.hosts.len() == 1 && (end.state != JobState::Lost || end.usage.is_some())
}

/// Whether to check the owner. The owner of a job on several hosts runs on this host. Any other owner is a supervisor,
/// which is checked only if it is missing from its host's job list.
fn may_owner_have_ended(snapshot: &JobSnapshot, id: JobId, start: &StartRecord) -> bool {
    if start.hosts.len() > 1 {
        return start.owner.is_running() != Some(true);
    }
    have_hosts_reported(snapshot, start) && !snapshot.lists_supervisor(id, start)
}

fn have_hosts_reported(snapshot: &JobSnapshot, start: &StartRecord) -> bool {
    start.hosts.iter().all(|host| host_status(snapshot, host.as_str()) == HostStatus::JobsReported)
}

fn locate(session: &JobSession, snapshot: &JobSnapshot, record: &JobRecord, host: &HostName) -> JobLocation {
    let is_daemon_host = snapshot.local_host_view().is_some_and(|own| own.name == *host);
    if is_daemon_host && record.ssh.is_own_account() && !session.is_daemon_elsewhere() {
        JobLocation::Local
    } else {
        JobLocation::Remote { host: host.to_string(), ssh: record.ssh.clone() }
    }
}
