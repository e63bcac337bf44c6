//! `peermon limit`: replaces `--max-running` in the user's unfinished jobs.
//!
//! Only the host on which a job was submitted can put a limit in force, so any other such host is asked over ssh.

pub mod args;

use std::collections::{BTreeMap, BTreeSet};

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::jobs::control::remote::{RemoteError, RemoteHost};
use crate::jobs::detached::limit::{self, LimitReport, Refusal};
use crate::jobs::lookup::StateFilter;
use crate::jobs::lookup::attempts::with_latest_attempts;
use crate::jobs::lookup::omissions::join_ids;
use crate::jobs::lookup::select::{JobCandidate, Scope, Selection, candidates, select};
use crate::jobs::lookup::session::{JobSession, JobSnapshot};
use crate::jobs::lookup::watch::record_failure;
use crate::jobs::records::{JobProgress, SshArgs, StoredJob, local_hostname};
use crate::model::job::{JobId, JobState};
use crate::scheduler::dispatch::limits::counted_name;
use args::{Limit, LimitArgs};

/// Changes every job that it can, and fails if there is one that it cannot.
pub fn run(args: &LimitArgs, console: &Console) -> Result<Exit, Failure> {
    let Limit(limit) = args.limit;
    let session = JobSession::open(&args.client, console)?;
    let words = with_latest_attempts(&session.store, &args.jobs);
    let Selection { snapshot, explicit_ids, mut failures, is_incomplete, .. } =
        select(&session, &words, &StateFilter::default(), Scope::Unfinished)?;
    let unusable_records = snapshot.unusable_records.iter().filter(|(id, _)| explicit_ids.contains(id));
    failures.extend(unusable_records.map(|(id, error)| record_failure(*id, error)));

    let jobs = unfinished_jobs(&session, &snapshot);
    if limit.is_some_and(|limit| limit > 0) {
        require_one_name(&jobs)?;
    }

    let ids: BTreeSet<JobId> = jobs.iter().map(|job| job.id).collect();
    let mut change = Change {
        session: &session,
        snapshot: &snapshot,
        limit,
        report: LimitReport::default(),
        failures,
        has_failed_host: false,
    };
    change.apply_here(&ids);
    change.apply_elsewhere(&ids, &words);
    change.report_unchanged_jobs(&jobs);
    let exit = change.print();
    Ok(if exit == Exit::Success && is_incomplete { Exit::Failed } else { exit })
}

/// Without a shared home, a job's record has no end until a command asks for it. A started job therefore counts only if
/// a daemon lists it or it may be retried. A limit would change nothing for any other.
fn unfinished_jobs<'a>(session: &JobSession, snapshot: &'a JobSnapshot) -> Vec<JobCandidate<'a>> {
    let listed_ids: BTreeSet<JobId> = snapshot.list.jobs.iter().map(|job| job.id).collect();
    let is_over = |StoredJob { record, progress }: &&StoredJob| {
        matches!(progress, JobProgress::Started(_)) && !record.has_retries_left() && !listed_ids.contains(&record.id)
    };
    let ended_ids: BTreeSet<JobId> = snapshot.stored.iter().filter(is_over).map(|job| job.record.id).collect();

    let mut jobs = candidates(&session.store, snapshot);
    jobs.retain(|job| job.is_unfinished && !ended_ids.contains(&job.id));
    jobs
}

fn require_one_name(jobs: &[JobCandidate]) -> Result<(), Failure> {
    let names: BTreeSet<&str> = jobs.iter().map(|job| counted_name(job.name)).filter(|name| !name.is_empty()).collect();
    let [first, second, ..] = Vec::from_iter(&names)[..] else { return Ok(()) };

    let message =
        format!("the jobs have {} names, such as '{first}' and '{second}', and a limit counts each alone", names.len());
    Err(Failure::new(Exit::Usage, message, "limit one name at a time; only 0 and 'none' apply to several"))
}

/// One change of a limit, and what has come of it.
struct Change<'a> {
    session: &'a JobSession<'a>,
    snapshot: &'a JobSnapshot,
    limit: Option<u32>,
    /// The sum of the hosts' reports.
    report: LimitReport,
    failures: Vec<Failure>,
    /// Whether a submitting host has given no report.
    has_failed_host: bool,
}

impl Change<'_> {
    /// Changes the jobs that were submitted on this host.
    fn apply_here(&mut self, ids: &BTreeSet<JobId>) {
        let host = local_hostname();
        let jobs: Vec<&StoredJob> = self
            .snapshot
            .stored
            .iter()
            .filter(|job| job.record.origin == host && ids.contains(&job.record.id))
            .collect();
        let result = limit::change(&self.session.store, &jobs, self.limit, self.session.console);
        self.record(result);
    }

    /// Asks each other host on which one of the jobs was submitted.
    fn apply_elsewhere(&mut self, ids: &BTreeSet<JobId>, words: &[String]) {
        let JobSession { settings, daemon, store, .. } = self.session;
        for (host, ssh) in self.other_submitting_hosts(ids) {
            let remote = RemoteHost::new(settings, daemon, &host, self.snapshot.host(&host), &ssh, true);
            let result = remote.change_limit(words, self.limit, store).map_err(|error| {
                let exit = if matches!(error, RemoteError::Login { .. }) { Exit::Network } else { Exit::Failed };
                Failure::new(exit, format_args!("cannot limit the jobs from {host}: {error}"), error.hint(&host))
            });
            self.record(result);
        }
    }

    fn other_submitting_hosts(&mut self, ids: &BTreeSet<JobId>) -> BTreeMap<String, SshArgs> {
        let snapshot = self.snapshot;
        let local_host = local_hostname();
        let mut hosts = BTreeMap::new();
        let mut unrecorded_ids = ids.clone();
        for StoredJob { record, .. } in &snapshot.stored {
            // The queue belongs to the submitting user, whatever `-l` said.
            if unrecorded_ids.remove(&record.id) && record.origin != local_host {
                hosts.insert(snapshot.submit_host_name(record), SshArgs { login: None, ..record.ssh.clone() });
            }
        }

        // Without a shared home, only the daemon's list names the submitting host, and only while a job waits.
        let unrecorded_jobs = snapshot.list.jobs.iter().filter(|job| unrecorded_ids.contains(&job.id));
        let mut origins: BTreeSet<_> = unrecorded_jobs.filter_map(|job| job.origin.as_ref()).collect();
        origins.retain(|origin| snapshot.local_host_view().is_none_or(|own| own.name != **origin));
        for origin in origins {
            if self.session.may_log_in_to(origin) {
                hosts.entry(origin.to_string()).or_default();
            } else {
                let message = format!("cannot limit the jobs from {origin}, which is not listed in [ssh] names");
                self.record(Err(Failure::new(Exit::Refused, message, format_args!("run this on {origin}"))));
            }
        }
        hosts
    }

    fn record(&mut self, result: Result<LimitReport, Failure>) {
        match result {
            Ok(LimitReport { changed, refused, has_paused_wait_limit }) => {
                self.report.changed.extend(changed);
                self.report.refused.extend(refused);
                self.report.has_paused_wait_limit |= has_paused_wait_limit;
            }
            Err(failure) => {
                self.failures.push(failure);
                self.has_failed_host = true;
            }
        }
    }

    /// Adds a failure for each reason for which jobs are unchanged.
    fn report_unchanged_jobs(&mut self, jobs: &[JobCandidate]) {
        let mut refusals: BTreeMap<JobId, Refusal> = self.report.refused.iter().copied().collect();

        // A job without a record is in no queue, unless a host has reported on it or could not be asked.
        if !self.has_failed_host {
            let changed_ids: BTreeSet<JobId> = self.report.changed.iter().copied().collect();
            for job in jobs.iter().filter(|job| !job.has_record && !changed_ids.contains(&job.id)) {
                refusals.entry(job.id).or_insert(Refusal::NotQueued);
            }
        }

        let mut ids_by_refusal = BTreeMap::<Refusal, Vec<JobId>>::new();
        for (id, refusal) in refusals {
            ids_by_refusal.entry(refusal).or_default().push(id);
        }
        for (refusal, ids) in ids_by_refusal {
            let hint = match refusal {
                Refusal::NotQueued => {
                    "for a queued job without a shared home directory, run this on the submitting host"
                }
                Refusal::NoName | Refusal::NoEnvironment => "",
            };
            let message = format!("cannot limit {}: {refusal}", join_ids(&ids));
            self.failures.push(Failure::new(Exit::Failed, message, hint));
        }
    }

    /// Returns the code of the first failure.
    fn print(&self) -> Exit {
        let console = self.session.console;
        self.failures.iter().for_each(|failure| console.print_failure(failure));

        let changed = &self.report.changed;
        let jobs = if changed.len() == 1 { "1 job".to_owned() } else { format!("{} jobs", changed.len()) };
        let mut running_jobs = self.snapshot.list.jobs.iter().filter(|job| job.state == JobState::Running);
        match self.limit {
            _ if changed.is_empty() && !self.failures.is_empty() => {}
            _ if changed.is_empty() => console.info("changed no job: all selected jobs have ended"),
            Some(0) if running_jobs.any(|job| changed.contains(&job.id)) => {
                console.info(format_args!("paused {jobs}; those that are running go on"));
            }
            Some(0) => console.info(format_args!("paused {jobs}")),
            Some(limit) => console.info(format_args!("set the limit of {jobs} to {limit}")),
            None => console.info(format_args!("lifted the limit of {jobs}")),
        }

        if self.report.has_paused_wait_limit {
            console.warn("--wait keeps counting during the pause, and a job fails when its time is up");
        }
        self.failures.first().map_or(Exit::Success, |failure| failure.exit)
    }
}
