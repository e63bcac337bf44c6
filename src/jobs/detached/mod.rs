//! Queues the jobs of `run --detach` until they start. See `docs/internals/job-records.md`.
//!
//! [`submit`] saves a job in this host's queue. One background process per user and host, the [`runner`], serves that
//! queue. It starts a [`launch`] process for each job whose turn it is, which finds the job a host. A job that no host
//! can start is *delayed*, and is checked again automatically.
//!
//! This file reports and resumes *stalled* jobs, which need their user, usually because their logins were refused or
//! their runner has died. `jobs`, `wait`, `logs`, `cancel` and `rerun` call it to queue those jobs again and start a
//! runner.
//!
//! A refused login is normally repeated only with new credentials or after a pause, because sshd may ban a host that
//! keeps failing to log in. The pause doubles from 5 minutes to an hour.

mod cancellation;
mod confirmation;
mod crontab;
mod kerberos;
pub mod launch;
mod launch_process;
pub mod limit;
mod logins;
mod precheck;
pub mod queries;
mod queue;
mod recheck;
mod registration;
mod retries;
pub mod runner;
mod runner_log;
mod saved_script;
mod started_jobs;
pub mod story;
mod submission;
pub mod submit;
mod survey;

use std::collections::BTreeMap;
use std::io;

pub(crate) use cancellation::Cancellation;
pub(crate) use crontab::Crontab;
pub(super) use saved_script::TEXT_VAR as SCRIPT_TEXT_VAR;
pub(crate) use submission::Submission;
pub(crate) use survey::SurveyReport;

use super::records::{ChangedLimits, HostProcess, JobLimit, JobRecord, JobStore, RecordError, local_hostname};
use crate::cli::console::Console;
use crate::cli::exit::Failure;
use crate::cli::render::units::format_duration;
use crate::config::Environment;
use crate::launch::ssh::credentials::Credentials;
use crate::launch::ssh::login_error::is_unknown_host_key;
use crate::model::job::JobId;
use logins::{LoginHistory, Refusals};
use queue::{Queue, QueueListing, RELAUNCH_SIGNAL};

/// The waiting jobs of one submitting host that cannot start by themselves.
pub(crate) struct StalledJobs {
    queue: Queue,
    origin: String,
    store: JobStore,
    listing: QueueListing,
    is_runner_dead: bool,
    is_runner_of_other_boot: bool,
    delay_causes: BTreeMap<JobId, String>,
    limits: Result<ChangedLimits, RecordError>,
}

impl StalledJobs {
    /// Why the waiting job `id` is stalled, if it is. `is_listed` says that a daemon lists the job. A runner with
    /// another boot id is then not dead, but runs on a cloned machine with the same host name.
    ///
    /// If the job was submitted here and its queue file has been deleted, this also records it as failed.
    pub fn reason(&self, id: JobId, is_listed: bool) -> Option<String> {
        if self.listing.stalled.contains(&id) {
            return Some(self.queue.stall_reason(id));
        }
        if !self.listing.waiting.contains(&id)
            && self.origin == local_hostname()
            && let Some(message) = self.queue.fail_if_deleted(&self.store, id)
        {
            return Some(message);
        }

        match &self.limits {
            Ok(_) => {}
            Err(error @ RecordError::Damaged { .. }) => {
                return Some(format!("{error}; remove it, which undoes every 'peermon limit'"));
            }
            Err(error) => return Some(error.to_string()),
        }

        let is_on_clone = is_listed && self.is_runner_of_other_boot;
        (self.is_runner_dead && !is_on_clone)
            .then(|| format!("{} has rebooted, or the process that starts jobs was ended", self.origin))
    }

    pub fn is_paused(&self, record: &JobRecord) -> bool {
        self.limits.as_ref().is_ok_and(|limits| limits.current(&JobLimit::submitted(record)) == Some(0))
    }

    /// Why no host can start the waiting job `id` at present, or else why it avoids some hosts.
    pub fn delay_cause(&self, id: JobId) -> Option<String> {
        if let Some(cause) = self.delay_causes.get(&id) {
            return Some(cause.clone());
        }
        if !self.listing.skipping_hosts.contains(&id) {
            return None;
        }
        story::avoidance_reason(&self.queue, id)
    }
}

/// Finds the stalled jobs that were submitted on `origin`. Only that host can tell whether their runner is alive.
pub(crate) fn stalled(store: &JobStore, origin: &str) -> StalledJobs {
    let queue = Queue::of_host(store, origin);
    let runner = queue.runner();
    let is_runner_of_other_boot = runner.as_ref().is_some_and(|runner| !runner.is_of_this_boot());
    // If no runner is registered, only the submitting host concludes that it has died.
    let is_runner_dead = runner.map_or(origin == local_hostname(), |runner| runner.is_running() == Some(false));

    let listing = queue.list().unwrap_or_default();
    let delays = queue.delays();
    let delay_causes: BTreeMap<_, _> =
        delays.iter().flat_map(|group| group.jobs.iter().map(|id| (*id, group.cause.clone()))).collect();
    StalledJobs {
        queue,
        origin: origin.to_owned(),
        store: store.clone(),
        listing,
        is_runner_dead,
        is_runner_of_other_boot,
        delay_causes,
        limits: store.changed_limits(origin),
    }
}

/// Takes a job that will never start out of its queue.
pub(crate) fn remove_from_queue(store: &JobStore, record: &JobRecord) {
    let queue = Queue::of_host(store, &record.origin);
    queue.remove(record.id);
    queue.wake_runner();
}

/// Resumes the stalled jobs of this host. A script may call it at any rate.
pub(crate) fn resume_local_jobs(store: &JobStore, console: &Console) {
    let queue = Queue::of_host(store, &local_hostname());
    let Some(mut listing) = list_or_warn(&queue, console) else { return };
    kerberos::pass_ticket_to_runner(&queue, !listing.stalled.is_empty(), console);

    let has_jobs = !listing.waiting.is_empty() || !listing.stalled.is_empty();
    if has_jobs && !retry_refused_logins(&queue, &listing, console) {
        // The stalled jobs would be refused again, so leave them out of the restart.
        listing.stalled.clear();
    }
    restart_jobs(store, &queue, &listing, console);
    // Jobs with `--retries` need a runner even if no job waits.
    retries::resume(store, &queue, console);
}

/// Replaces a runner that has been killed. `last_dead` remembers that runner, so that each is handled only once.
pub(crate) fn replace_dead_runner(store: &JobStore, last_dead: &mut Option<HostProcess>, console: &Console) {
    let dead = Queue::of_host(store, &local_hostname()).runner().filter(|runner| runner.is_running() == Some(false));
    if dead.is_some() && dead != *last_dead {
        *last_dead = dead;
        resume_local_jobs(store, console);
    }
}

/// Whether this host's queue is long, has a runner and has no stalled job. `logs` then skips the slow resuming.
pub(crate) fn has_long_running_queue(store: &JobStore) -> bool {
    Queue::of_host(store, &local_hostname()).is_long_and_running()
}

/// Lets submissions and waiting jobs repeat refused logins at once, for `ssh-config prepare`.
pub(crate) fn forget_refused_logins(environment: &Environment, console: &Console) {
    let Ok(store) = JobStore::open(environment) else { return };
    queries::forget_refusals(&store);

    let queue = Queue::of_host(&store, &local_hostname());
    let history = LoginHistory::for_queue(&queue);
    if !history.all_refused_logins().is_empty() {
        history.forget_refusals();
        history.offer_credentials();
        relaunch(&queue);
        resume_local_jobs(&store, console);
    }
}

/// Makes the runner replace its launch processes, which remember the hosts that refused them.
fn relaunch(queue: &Queue) {
    if let Some(runner) = queue.runner() {
        runner.signal(RELAUNCH_SIGNAL);
    }
}

/// Like [`resume_local_jobs`], but does not report refused logins, so a loop of submissions may call it.
fn restart_stalled_jobs(store: &JobStore, queue: &Queue, console: &Console) {
    if let Some(listing) = list_or_warn(queue, console) {
        restart_jobs(store, queue, &listing, console);
    }
}

fn list_or_warn(queue: &Queue, console: &Console) -> Option<QueueListing> {
    let result = queue.list().map_err(queue.failure("read"));
    if let Err(failure) = &result {
        warn("cannot resume the stalled jobs", failure, console);
    }
    result.ok()
}

fn warn(context: &str, Failure { message, hint, .. }: &Failure, console: &Console) {
    let separator = if hint.is_empty() { "" } else { "; " };
    console.warn(format_args!("{context}: {message}{separator}{hint}"));
}

fn restart_jobs(store: &JobStore, queue: &Queue, listing: &QueueListing, console: &Console) {
    let result = requeue_stalled_jobs(store, queue, listing).and_then(|count| {
        if count > 0 {
            runner::wake_or_start_runner(store, queue)?;
        }
        Ok(count)
    });
    match result {
        Ok(count) => report_resumed_jobs(count, console),
        Err(failure) => warn("cannot resume the stalled jobs", &failure, console),
    }
}

/// Warns of refused logins, and lets the waiting jobs repeat them if the pause is over or this command has new
/// credentials. Returns false if the stalled jobs would only stall again.
fn retry_refused_logins(queue: &Queue, listing: &QueueListing, console: &Console) -> bool {
    let history = LoginHistory::for_queue(queue);
    let refusals = history.all_refused_logins();
    if refusals.is_empty() {
        return true;
    }

    // Credentials are new if no host has refused them, and `record_offer` has not seen them since the latest refusal.
    let credentials = Credentials::current(true);
    let is_refused = history.has_refusal_of(&credentials);
    let has_changed = !is_refused && history.record_offer(&credentials);
    // A user at a terminal skips the first pause.
    let expiry = history.expire_refusals(console.is_stderr_terminal());
    let should_retry = has_changed || expiry == Refusals::Forgotten;

    let has_waiting_jobs = !listing.waiting.is_empty();
    if has_waiting_jobs && (is_refused || should_retry) {
        let (unknown_keys, others): (Vec<_>, Vec<_>) = refusals.into_iter().partition(is_unknown_host_key);
        for failure in &others {
            warn("waiting jobs have been avoiding a host", failure, console);
        }
        if let Some(example) = unknown_keys.first() {
            warn("waiting jobs have been avoiding all hosts with unknown keys", example, console);
        }
    }
    if let Refusals::KeptFor(pause) = expiry
        && !has_changed
        && (is_refused || !listing.stalled.is_empty())
    {
        console.info(format_args!(
            "refused logins are not repeated for {}, unless your keys change; to try now, run 'peermon ssh-config prepare'",
            format_duration(pause.as_secs())
        ));
        return false;
    }
    if has_waiting_jobs && should_retry {
        history.offer_credentials();
        relaunch(queue);
        console.info("the waiting jobs will try again");
    }
    true
}

/// Makes the stalled jobs wait again. Returns their number plus that of the *orphaned* jobs, which are waiting although
/// no runner is alive. The caller then wakes or starts the runner.
fn requeue_stalled_jobs(store: &JobStore, queue: &Queue, listing: &QueueListing) -> Result<usize, Failure> {
    // The runner normally completes an interrupted `cancel`. Without a runner, do that here, so that the cancelled jobs
    // do not count as waiting.
    if !queue.has_runner() {
        Cancellation::apply_announced(store);
    }

    // This test also removes jobs that have started or ended from the queue.
    let can_start = |id: &&JobId| queue.retain_if_waiting(store, **id).unwrap_or(false);
    let stalled: Vec<JobId> = listing.stalled.iter().filter(can_start).copied().collect();
    let orphaned_count = if queue.has_runner() { 0 } else { listing.waiting.iter().filter(can_start).count() };
    // Forget the refused logins if their pause is over. Lend this command's ssh agent and Kerberos cache to the jobs
    // that have lost theirs.
    if stalled.len() + orphaned_count > 0 {
        let history = LoginHistory::for_queue(queue);
        history.expire_refusals(false);
        history.offer_credentials();
    }

    for id in &stalled {
        match queue.requeue(*id) {
            // Another command was faster.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            result => result.map_err(queue.failure("change"))?,
        }
    }
    Ok(stalled.len() + orphaned_count)
}

fn report_resumed_jobs(count: usize, console: &Console) {
    match count {
        0 => {}
        1 => console.info("resumed 1 stalled job"),
        _ => console.info(format_args!("resumed {count} stalled jobs")),
    }
}
