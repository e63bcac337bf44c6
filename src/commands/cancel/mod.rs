//! `peermon cancel`: ends the user's waiting and running jobs.
//!
//! A queued detached job is cancelled in its record. For any other job, the host that has its process is asked to stop
//! it. If the host of a started detached job does not answer, a background process keeps trying. A job can start or be
//! retried during all this, so each stays *pending* until it has a result.

pub mod args;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::jobs::notices;
use crate::jobs::control::{Action, Outcome, TargetJob, administrator};
use crate::jobs::detached::Cancellation;
use crate::jobs::find_daemon::DaemonLocator;
use crate::jobs::lookup::attempts::awaits_retry;
use crate::jobs::lookup::select::{Scope, Selection, select};
use crate::jobs::lookup::session::{ActionReply, JobLocation, JobSession, JobSnapshot};
use crate::jobs::lookup::survey::survey;
use crate::jobs::lookup::watch::{describe_job_end, require_record};
use crate::jobs::lookup::{deferred_cancel, other_users};
use crate::jobs::records::{CancelRequest, EndRecord, JobProgress, JobRecord, SshArgs, StoredJob};
use crate::jobs::report::CONTAINER_WARNING;
use crate::model::HostName;
use crate::model::job::{JobId, JobState};
use crate::os::net::peer::{HIDDEN_PEER_REASON, kernel_hides_peers};
use args::CancelArgs;

/// Cancels every job that it can, and fails if there is one that it cannot.
pub fn run(args: &CancelArgs, console: &Console) -> Result<Exit, Failure> {
    let session = JobSession::open(&args.client, console)?;
    // Root may give the ids of other users' jobs on this host. Those are cancelled separately, after its own.
    let (other_users_jobs, own_words) = other_users::select(&session, &args.jobs).unzip();
    let words = own_words.as_ref().unwrap_or(&args.jobs);
    let Selection { snapshot, ids, explicit_ids, failures, .. } = if words.is_empty() && other_users_jobs.is_some() {
        Selection::default()
    } else {
        select(&session, words, &args.filter, Scope::Unfinished)?.narrow(&session, &args.filter)
    };

    let ssh = SshArgs { login: args.login.clone(), options: args.options.clone(), config: args.config.clone() };
    let mut canceller = Canceller {
        session: &session,
        ssh,
        is_single_job: ids.len() == 1 && !args.jobs.is_empty(),
        explicit_ids,
        spares_running_jobs: !args.filter.accepts(JobState::Running) && !args.filter.accepts(JobState::Lost),
        may_dismiss_jobs: args.force,
        pending_job_ids: ids.into_iter().collect(),
        cancelled_jobs: 0,
        exit: Exit::Success,
    };

    if args.jobs.is_empty() {
        canceller.report_missing_jobs(&snapshot);
    }
    failures.iter().for_each(|failure| canceller.record_failure(failure));

    let has_selected_jobs = !canceller.pending_job_ids.is_empty();
    canceller.cancel_all_attempts(snapshot);
    if let Some(mut snapshot) = other_users_jobs {
        snapshot.list.jobs.retain(|job| args.filter.accepts(job.state));
        canceller.cancel_as_administrator(&snapshot)?;
    }

    session.resume_stalled_jobs();
    match canceller.cancelled_jobs {
        // Print no count of zero after a failure, or if `--force` may have dismissed the jobs instead.
        0 if canceller.exit != Exit::Success || args.force && has_selected_jobs => {}
        0 if args.jobs.is_empty() && args.filter.is_empty() => console.info("you have no waiting or running jobs"),
        1 => console.info("cancelled 1 job"),
        count => console.info(format_args!("cancelled {count} jobs")),
    }
    Ok(canceller.exit)
}

struct Canceller<'a> {
    session: &'a JobSession<'a>,
    /// For jobs without a record.
    ssh: SshArgs,
    /// The jobs given by id.
    explicit_ids: BTreeSet<JobId>,
    is_single_job: bool,
    /// Whether the jobs were selected because they had not started.
    spares_running_jobs: bool,
    may_dismiss_jobs: bool,
    /// The jobs that have no result yet.
    pending_job_ids: BTreeSet<JobId>,
    cancelled_jobs: usize,
    /// The code of the first failure.
    exit: Exit,
}

type JobsByHost = BTreeMap<JobLocation, Vec<TargetJob>>;

impl Canceller<'_> {
    fn record_failure(&mut self, failure: &Failure) {
        self.session.console.print_failure(failure);
        if self.exit == Exit::Success {
            self.exit = failure.exit;
        }
    }

    /// Whether the user meant this job in particular, and so is told if it has already ended.
    fn is_singled_out(&self, id: JobId) -> bool {
        self.is_single_job || self.explicit_ids.contains(&id)
    }

    /// Says which of the user's jobs could not be found.
    fn report_missing_jobs(&mut self, snapshot: &JobSnapshot) {
        for notice in notices(&snapshot.list, snapshot.common_domain()) {
            self.session.console.warn(notice);
        }
        if let Some(failure) = &snapshot.daemon_error {
            self.record_failure(&Failure {
                message: format!("cannot find foreground jobs: {}", failure.message),
                ..failure.clone()
            });
        }
    }

    /// Cancels the selected jobs, and then the attempts that follow them.
    fn cancel_all_attempts(&mut self, snapshot: JobSnapshot) {
        let records = snapshot.stored.iter().map(|job| &job.record);
        let records: Vec<JobRecord> = records.filter(|record| record.has_retries_left()).cloned().collect();
        self.cancel_selected_jobs(snapshot);

        let next_attempts = records.iter().filter_map(|record| self.session.store.next_attempt(record));
        self.pending_job_ids = next_attempts.map(|record| record.id).collect();
        if !self.pending_job_ids.is_empty() {
            self.cancel_all_attempts(self.session.snapshot_for_jobs(&self.pending_job_ids));
        }
    }

    /// Keeps an ended job from being retried. Returns whether it was due for a retry or already has a next attempt,
    /// which `cancel_all_attempts` then cancels.
    fn cancel_retry(&mut self, id: JobId, end: &EndRecord) -> bool {
        let store = &self.session.store;
        let Ok(mut job) = store.load(id) else { return false };
        // A full disk can keep the end from being recorded, so fall back on `end`, which the job's host has reported.
        if let JobProgress::Started(start) = job.progress {
            job.progress = JobProgress::Ended(Some(start), end.clone());
        }

        if !awaits_retry(store, &job) {
            return store.next_attempt(&job.record).is_some();
        }

        if let Err(error) = store.set_cancel_request(id, CancelRequest::Pending) {
            let message = format!("cannot cancel the retry of job {id}: {error}");
            self.record_failure(&Failure::new(Exit::Failed, message, ""));
        } else if store.next_attempt(&job.record).is_none() {
            self.cancelled_jobs += 1;
            if let Err(error) = store.end_as_cancelled(&job) {
                self.session.console.warn(format_args!("job {id} is not retried, but still counts as failed: {error}"));
            }
        }
        true
    }

    /// Cancels the waiting jobs before the running ones, so that none starts in a freed place:
    ///
    /// 1. Block all queued jobs with one file (`announce`).
    /// 2. Cancel the waiting jobs that have no record.
    /// 3. Stop the running jobs.
    /// 4. Record each queued job as cancelled. This comes last, because writing thousands of records is slow.
    ///
    /// With only one queued job, or on a full disk, step 1 is skipped and step 4 comes before step 3.
    fn cancel_selected_jobs(&mut self, mut snapshot: JobSnapshot) {
        let waiting_jobs = snapshot.stored.iter().filter(|job| job.progress == JobProgress::Waiting);
        let mut queued_jobs: Vec<&JobRecord> = waiting_jobs.map(|job| &job.record).collect();
        // The newest first, so that no job moves to the front of the queue.
        queued_jobs.sort_by_key(|record| Reverse(record.submitted_at));
        for record in &queued_jobs {
            self.pending_job_ids.remove(&record.id);
        }

        let mut cancellation = Cancellation::new(&self.session.store, queued_jobs);
        // Let later jobs soon retry the hosts that these jobs avoided after failures there. A cancellation suggests
        // that the failures were the user's mistake.
        cancellation.end_pauses();
        let is_announced = cancellation.announce();
        let has_waiting_commands = self.cancel_waiting_commands(&snapshot);
        snapshot.retain_jobs(&self.pending_job_ids);

        if is_announced {
            self.cancel_pending_jobs(&snapshot, has_waiting_commands);
        }

        let has_any_started = self.cancel_queued_jobs(cancellation);
        // This covers the running jobs if nothing was announced, and any queued job that has started meanwhile.
        self.cancel_pending_jobs(&snapshot, has_waiting_commands || has_any_started);
    }

    /// Cancels the jobs of `snapshot`, which belong to other users of this host.
    fn cancel_as_administrator(&mut self, snapshot: &JobSnapshot) -> Result<(), Failure> {
        let Some(table) = &snapshot.table else { return Ok(()) };
        let daemon = DaemonLocator::new(table.own, &self.session.daemon);
        let ids: Vec<JobId> = snapshot.list.jobs.iter().map(|job| job.id).collect();
        if let Some(id) = ids.iter().find(|id| administrator::is_worker(**id)) {
            self.session.console.warn(format_args!(
                "job {id} is a worker, which its pool will replace; to keep workers off this host, run 'peermon drain'"
            ));
        }

        let outcomes = administrator::cancel(&daemon, &ids).map_err(|error| {
            Failure::new(Exit::Failed, format_args!("cannot write to {}: {error}", administrator::REQUEST_DIR), "")
        })?;

        self.pending_job_ids.extend(ids);
        let to_reply = |(id, outcome)| ActionReply { id, place: JobLocation::Local, outcome: Ok(outcome) };
        self.report_outcomes(outcomes.into_iter().map(to_reply).collect(), &BTreeSet::new());
        Ok(())
    }

    /// Records the queued jobs as cancelled. Returns whether one has started meanwhile, and so is pending again.
    fn cancel_queued_jobs(&mut self, cancellation: Cancellation<'_>) -> bool {
        let mut replies = Vec::new();
        let mut has_any_started = false;
        for (id, result) in cancellation.apply() {
            self.pending_job_ids.insert(id);
            let outcome = match result {
                Ok(Some(end)) => Outcome::Ended(end),
                Ok(None) => {
                    has_any_started = true;
                    continue;
                }
                Err(error) => {
                    Outcome::Failed(format!("cannot write to {}: {error}", self.session.store.dir(id).display()))
                }
            };
            replies.push(ActionReply { id, place: JobLocation::Local, outcome: Ok(outcome) });
        }
        self.report_outcomes(replies, &BTreeSet::new());
        has_any_started
    }

    /// Cancels the waiting jobs that have no record, such as a foreground `peermon run`. Returns whether any host was
    /// asked.
    fn cancel_waiting_commands(&mut self, snapshot: &JobSnapshot) -> bool {
        let recorded_ids: BTreeSet<JobId> = snapshot.stored.iter().map(|job| job.record.id).collect();
        let mut requests = JobsByHost::new();
        for job in
            snapshot.list.jobs.iter().filter(|job| job.state == JobState::Waiting && !recorded_ids.contains(&job.id))
        {
            self.add_cancel_requests(job.id, &job.pids, &self.ssh.clone(), snapshot, &mut requests);
        }
        requests.values_mut().flatten().for_each(|job| job.was_waiting = true);

        let mut replies = self.session.perform_job_action(Action::Cancel, requests, snapshot, true);
        let has_replies = !replies.is_empty();
        // Leave a job pending after `Running` or `Gone`, so that it is looked up again. `Gone` may mean that the
        // job has started elsewhere.
        replies.retain(|reply| !matches!(reply.outcome, Ok(Outcome::Running | Outcome::Gone)));
        self.report_outcomes(replies, &BTreeSet::new());
        has_replies
    }

    /// With `is_outdated`, this takes a new snapshot, because waiting jobs may have started.
    fn cancel_pending_jobs(&mut self, snapshot: &JobSnapshot, is_outdated: bool) {
        if !self.pending_job_ids.is_empty() {
            let current = is_outdated.then(|| self.session.snapshot_for_jobs(&self.pending_job_ids));
            self.cancel_remaining_jobs(current.as_ref().unwrap_or(snapshot));
        }
    }

    fn cancel_remaining_jobs(&mut self, snapshot: &JobSnapshot) {
        let mut requests = JobsByHost::new();
        let mut started_ids = BTreeSet::new();
        let mut unlisted_ids = BTreeSet::new();
        let jobs = survey(self.session, snapshot, true);

        for job in &jobs {
            let id = job.summary.id;
            match &job.stored {
                _ if !self.pending_job_ids.contains(&id) => {}
                _ if self.spares_running_jobs && job.summary.state == JobState::Running => {
                    self.pending_job_ids.remove(&id);
                    self.session.console.info(format_args!("job {id} has started meanwhile, and keeps running"));
                }
                // A job on several hosts is normally stopped through the process that coordinates it. Here that process
                // has died, or runs on another machine with this host's name, so ask each host that lists the job.
                Some(StoredJob { record, progress: JobProgress::Started(start) })
                    if start.hosts.len() > 1
                        && start.owner.is_running() == Some(false)
                        && snapshot.host(&record.origin).is_none()
                        && !job.summary.pids.is_empty() =>
                {
                    self.add_cancel_requests(id, &job.summary.pids, &record.ssh, snapshot, &mut requests);
                }
                // Record the request, and ask the host of the process that owns the job. `--force` can dismiss the job
                // only if no daemon lists its supervisor.
                Some(StoredJob { record, progress: JobProgress::Started(start) }) => {
                    if let Err(error) = self.session.store.set_cancel_request(id, CancelRequest::Pending) {
                        self.session.console.warn(format_args!("cannot record the cancellation of {id}: {error}"));
                    }
                    let subject = TargetJob::started(id, &start.owner);
                    requests.entry(snapshot.owner_process_location(record, start)).or_default().push(subject);
                    started_ids.insert(id);
                    if !snapshot.lists_supervisor(id, start) {
                        unlisted_ids.insert(id);
                    }
                }
                // A job that has ended can still have background processes, or a retry to prevent.
                Some(StoredJob { record, progress: JobProgress::Ended(start, end) }) => {
                    if start.is_some() {
                        self.add_cancel_requests(id, &job.summary.pids, &record.ssh, snapshot, &mut requests);
                    }
                    if !job.is_cancellable() {
                        self.report_already_ended(id, end);
                    } else if self.cancel_retry(id, end) {
                        self.pending_job_ids.remove(&id);
                    }
                }
                None if job.summary.pids.is_empty() && kernel_hides_peers() => {
                    let message = format!("cannot cancel job {id}: {HIDDEN_PEER_REASON}");
                    self.pending_job_ids.remove(&id);
                    self.record_failure(&Failure::new(Exit::Failed, message, "interrupt the command that started it"));
                }
                Some(StoredJob { progress: JobProgress::Waiting, .. }) | None => {
                    self.add_cancel_requests(id, &job.summary.pids, &self.ssh.clone(), snapshot, &mut requests);
                }
            }
        }

        let mut replies = self.session.perform_job_action(Action::Cancel, requests, snapshot, true);
        if self.may_dismiss_jobs {
            replies.retain(|reply| !(unlisted_ids.contains(&reply.id) && self.dismiss_if_not_reached(reply)));
        }

        let started_replies = replies.iter().filter(|reply| started_ids.contains(&reply.id));
        let deferred_ids = deferred_cancel::jobs_to_retry(&self.session.store, started_replies);
        self.report_outcomes(replies, &deferred_ids);
        deferred_cancel::start(self.session, &deferred_ids);

        self.report_jobs_without_reply(snapshot);
    }

    fn report_jobs_without_reply(&mut self, snapshot: &JobSnapshot) {
        for id in std::mem::take(&mut self.pending_job_ids) {
            if snapshot.unusable_records.iter().any(|(unusable_records, _)| *unusable_records == id)
                && let Err(failure) = require_record(snapshot, id, "state")
            {
                self.record_failure(&failure);
            } else if self.is_singled_out(id) {
                self.session.console.info(format_args!("job {id} has already ended"));
            }
        }
    }

    /// Records the job as lost unless its host has acted, and returns whether it did. The request to cancel it remains.
    fn dismiss_if_not_reached(&mut self, ActionReply { id, outcome, .. }: &ActionReply) -> bool {
        let reason = match outcome {
            Err(error) => error.to_string(),
            Ok(Outcome::Failed(reason)) => reason.clone(),
            Ok(Outcome::Running | Outcome::Ended(_) | Outcome::Gone) => return false,
        };

        let end = EndRecord::now(JobState::Lost, None, Some(format!("dismissed with 'cancel --force': {reason}")));
        let result = self.session.store.end(*id, &end);
        let console = self.session.console;
        match &result {
            Ok(()) => {
                self.pending_job_ids.remove(id);
                console.info(format_args!("dismissed job {id}, which may not have stopped: {reason}"));
            }
            Err(error) => console.warn(format_args!("cannot dismiss job {id}: {error}")),
        }
        result.is_ok()
    }

    fn report_already_ended(&mut self, id: JobId, end: &EndRecord) {
        self.pending_job_ids.remove(&id);
        if self.cancel_retry(id, end) {
            return;
        }
        if self.is_singled_out(id) || end.state == JobState::Lost {
            self.session.console.info(format_args!("already ended: {}", describe_job_end(id, end)));
            if let Ok(record) = self.session.store.read(id) {
                self.session.store.mark_shown(&record);
            }
        }
    }

    /// Adds a request for each host on which the daemon lists a process of the job.
    fn add_cancel_requests(
        &mut self,
        id: JobId,
        pids: &[(HostName, u32)],
        ssh: &SshArgs,
        snapshot: &JobSnapshot,
        requests: &mut JobsByHost,
    ) {
        let hosts: BTreeSet<&HostName> = pids.iter().map(|(host, _)| host).collect();
        for host in hosts {
            let is_daemon_host = snapshot.local_host_view().is_some_and(|own| own.name == *host);
            let place = if is_daemon_host && ssh.is_own_account() && !self.session.is_daemon_elsewhere() {
                JobLocation::Local
            } else if self.session.may_log_in_to(host) {
                JobLocation::Remote { host: host.to_string(), ssh: ssh.clone() }
            } else {
                let message = format!("cannot cancel job {id}: {host} is not listed in [ssh] names");
                self.pending_job_ids.remove(&id);
                self.record_failure(&Failure::new(Exit::Refused, message, format_args!("run this on {host}")));
                continue;
            };
            requests.entry(place).or_default().push(TargetJob { id, owner: None, was_waiting: false });
        }
    }

    /// Counts the cancelled jobs and prints the failures, with one message per reason. A job on several hosts has
    /// several replies. `deferred_ids` are the jobs that the background process will try again.
    fn report_outcomes(&mut self, replies: Vec<ActionReply>, deferred_ids: &BTreeSet<JobId>) {
        let mut failures: BTreeMap<(String, String, Exit), Vec<String>> = BTreeMap::new();
        let mut cancelled_jobs = BTreeSet::new();
        let mut stopping = BTreeSet::new();
        let mut failed = BTreeSet::new();
        let unreported_ids = self.pending_job_ids.clone();

        for ActionReply { id, place, outcome } in replies {
            self.pending_job_ids.remove(&id);
            let host = match &place {
                JobLocation::Local => "this host",
                JobLocation::Remote { host, .. } => host.as_str(),
            };
            let (reason, mut hint, exit) = match outcome {
                // The job's result has already been reported.
                Ok(Outcome::Ended(_) | Outcome::Gone) if !unreported_ids.contains(&id) => continue,
                Ok(Outcome::Ended(end)) if end.state != JobState::Cancelled => {
                    self.report_already_ended(id, &end);
                    continue;
                }
                Ok(outcome @ (Outcome::Ended(_) | Outcome::Gone | Outcome::Running)) => {
                    cancelled_jobs.insert(id);
                    if let Outcome::Ended(EndRecord { message: Some(message), .. }) = &outcome
                        && message.contains(CONTAINER_WARNING)
                    {
                        self.session.console.warn(format_args!("job {id} on {host}: {CONTAINER_WARNING}"));
                    }
                    if outcome == Outcome::Running {
                        stopping.insert(id);
                    }
                    continue;
                }
                Ok(Outcome::Failed(reason)) => (format!("on {host}: {reason}"), String::new(), Exit::Failed),
                Err(error) => (format!("on {host}: {error}"), error.hint(host), Exit::Network),
            };

            if deferred_ids.contains(&id) {
                hint = format!(
                    "the cancellation is applied when {host} answers; if it is gone for good, use 'peermon cancel --force'"
                );
            }
            failed.insert(id);
            failures.entry((reason, hint, exit)).or_default().push(id.to_string());
        }

        self.cancelled_jobs += cancelled_jobs.difference(&failed).count();
        for id in stopping {
            self.session.console.info(format_args!("job {id} is still stopping; it is killed after its --grace"));
        }
        for ((reason, hint, exit), ids) in failures {
            self.record_failure(&Failure::new(exit, format_args!("cannot cancel {} {reason}", ids.join(", ")), hint));
        }
    }
}
