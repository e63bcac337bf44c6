//! Finds out for the user's queue which started jobs have ended, as `peermon jobs` would. The queue runs this as
//! `peermon hold survey`.
//!
//! A job with `--retries` must also have stopped, so that none is retried while it still runs. A recorded end is
//! not enough, because processes can outlive their *supervisor*, the peermon process that runs the job on each host.
//! An ended job has *stopped* if no daemon lists it, and one of these holds:
//!
//! - It had one host, whose supervisor saw the command end.
//! - Each of its hosts finds no process of it.

use std::collections::{BTreeMap, BTreeSet};

use super::session::{ActionReply, JobLocation, JobSession, JobSnapshot};
use super::state::HostStatus;
use super::survey::{Job, host_status, survey};
use crate::cli::args::ClientArgs;
use crate::cli::console::Console;
use crate::cli::exit::Failure;
use crate::jobs::control::{Action, Outcome, TargetJob};
use crate::jobs::detached::SurveyReport;
use crate::jobs::records::{EndEvidence, EndRecord, JobProgress, JobRecord, StartRecord, StoredJob};
use crate::model::HostName;
use crate::model::job::{JobId, JobState};

/// Prints a [`SurveyReport`]. The ends that hosts report are recorded.
pub(crate) fn run(ids: &[String], client: &ClientArgs, console: &Console) -> Result<(), Failure> {
    let session = JobSession::open(client, console)?;
    let snapshot = session.snapshot_for_jobs(&ids.iter().flat_map(|id| id.parse()).collect());
    let jobs = survey(&session, &snapshot, false);

    let mut report = confirm_stops(&session, &snapshot, &jobs);
    let ended_jobs = jobs.iter().filter(|job| !matches!(job.summary.state, JobState::Waiting | JobState::Running));
    report.ended = ended_jobs.map(|job| job.summary.id).collect();
    console.print(&serde_json::to_string(&report).expect("only ids"))
}

fn confirm_stops(session: &JobSession, snapshot: &JobSnapshot, jobs: &[Job]) -> SurveyReport {
    let mut report = SurveyReport::default();
    let mut requests: BTreeMap<JobLocation, Vec<TargetJob>> = BTreeMap::new();
    let listed_ids: BTreeSet<JobId> = snapshot.list.jobs.iter().map(|job| job.id).collect();
    let stored_jobs = jobs.iter().filter_map(|job| job.stored.as_ref());
    for StoredJob { record, progress } in stored_jobs.filter(|job| job.record.attempt().is_some()) {
        let id = record.id;
        match progress {
            JobProgress::Started(start) if is_supervisor_missing(snapshot, id, start) => {
                report.inconclusive.insert(id);
            }
            // A job that is still listed has left processes.
            JobProgress::Ended(..) if listed_ids.contains(&id) || snapshot.daemon_error.is_some() => {}
            JobProgress::Ended(Some(start), end) if has_supervisor_seen_end(start, end) => {
                report.stopped.insert(id);
            }
            JobProgress::Ended(Some(start), _) if have_hosts_reported(snapshot, start) => {
                // This is withdrawn below unless every host answers `Gone`.
                report.stopped.insert(id);
                for host in &start.hosts {
                    let place = locate(session, snapshot, record, host);
                    requests.entry(place).or_default().push(TargetJob { id, owner: None, was_waiting: false });
                }
            }
            JobProgress::Waiting | JobProgress::Started(_) | JobProgress::Ended(..) => {}
        }
    }

    // `Gone` means that the host has no process of the job. Any other reply delays the job's next survey.
    for ActionReply { id, outcome, .. } in session.perform_job_action(Action::Check, requests, snapshot, false) {
        if outcome != Ok(Outcome::Gone) {
            report.stopped.remove(&id);
            report.inconclusive.insert(id);
        }
    }
    report
}

/// Whether the job had one host, whose supervisor saw the command end.
fn has_supervisor_seen_end(start: &StartRecord, end: &EndRecord) -> bool {
    start.hosts.len() == 1 && end.evidence() == EndEvidence::Observed
}

/// Whether the job's only host has sent a list of jobs without its supervisor.
fn is_supervisor_missing(snapshot: &JobSnapshot, id: JobId, start: &StartRecord) -> bool {
    start.hosts.len() == 1 && have_hosts_reported(snapshot, start) && !snapshot.lists_supervisor(id, start)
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
