//! Detached jobs, from `run --detach` until they have started.
//!
//! [`submit`] checks a job and saves its [`Submission`] in this host's `queue`. One [`runner`] per user and host registers the
//! waiting jobs with the daemon, and starts a [`launch`] process for the few whose turn it is. That process is an ordinary
//! caller, except that it records the start before it permits it. The target's supervisor then owns the job. A job on
//! several hosts remains with the launch process, its coordinator. Jobs that no host can start wait for the runner's `delays`,
//! after each of which one of them makes a `recheck`.

mod cancellation;
mod delays;
mod kerberos;
pub mod launch;
mod launch_process;
mod logins;
mod precheck;
mod queue;
mod recheck;
mod registration;
pub mod runner;
mod slots;
mod submission;
pub mod submit;

use std::collections::{BTreeMap, BTreeSet};
use std::io;

pub(crate) use cancellation::Cancellation;
pub(crate) use submission::Submission;

use super::records::{JobRecord, JobStore, local_hostname};
use super::sweep::AvoidedHosts;
use crate::cli::console::Console;
use crate::cli::exit::Failure;
use crate::config::Environment;
use crate::model::job::JobId;
use logins::LoginHistory;
use queue::{Queue, QueueListing, RELAUNCH_SIGNAL};

/// The waiting jobs of one submitting host that cannot start by themselves.
pub(crate) struct StalledJobs {
    queue: Queue,
    origin: String,
    stalled: BTreeSet<JobId>,
    is_runner_dead: bool,
    is_runner_of_other_boot: bool,
    delay_causes: BTreeMap<JobId, String>,
}

impl StalledJobs {
    /// Why the waiting job `id` is stalled, if it is. If a daemon lists it, a runner with another boot id is a clone's.
    pub fn reason(&self, id: JobId, is_listed: bool) -> Option<String> {
        if self.stalled.contains(&id) {
            return Some(self.queue.stall_reason(id));
        }
        let is_on_clone = is_listed && self.is_runner_of_other_boot;
        (self.is_runner_dead && !is_on_clone)
            .then(|| format!("{} has rebooted, or the process that starts jobs was ended", self.origin))
    }

    /// Why no host can start the waiting job `id` at present, although it will be tried again.
    pub fn delay_cause(&self, id: JobId) -> Option<String> {
        self.delay_causes.get(&id).cloned()
    }
}

/// Finds the stalled jobs that were submitted on `origin`. Only that host can tell whether their runner is alive.
pub(crate) fn stalled(store: &JobStore, origin: &str) -> StalledJobs {
    let queue = Queue::of_host(store, origin);
    let runner = queue.runner();
    let is_runner_of_other_boot = runner.as_ref().is_some_and(|runner| !runner.is_of_this_boot());
    let is_runner_dead = runner.map_or(origin == local_hostname(), |runner| runner.is_running() == Some(false));
    let stalled = queue.list().unwrap_or_default().stalled;
    let delays = queue.delays();
    let delay_causes = delays.iter().flat_map(|group| group.jobs.iter().map(|id| (*id, group.cause.clone()))).collect();
    StalledJobs { queue, origin: origin.to_owned(), stalled, is_runner_dead, is_runner_of_other_boot, delay_causes }
}

/// Lets the user's jobs ask the hosts that they avoid again.
pub(crate) fn retry_avoided_hosts(environment: &Environment) {
    if let Some(store) = JobStore::open(environment).ok().filter(|store| AvoidedHosts::of_store(store).clear()) {
        Queue::of_host(&store, &local_hostname()).runner().inspect(|runner| _ = runner.signal(RELAUNCH_SIGNAL));
    }
}

/// Takes a job that will never start out of its queue.
pub(crate) fn remove_from_queue(store: &JobStore, record: &JobRecord) {
    let queue = Queue::of_host(store, &record.origin);
    queue.remove(record.id);
    queue.wake_runner();
}

/// Resumes the stalled jobs of this host. Only a command that the user runs may call this, because it repeats refused logins.
pub(crate) fn resume_local_jobs(store: &JobStore, console: &Console) {
    let queue = Queue::of_host(store, &local_hostname());
    let listing = queue.list().unwrap_or_default();
    kerberos::pass_ticket_to_runner(&queue, !listing.stalled.is_empty(), console);
    if !listing.waiting.is_empty() {
        retry_refused_logins(&queue, console);
    }
    if !listing.stalled.is_empty() || !listing.waiting.is_empty() && !queue.has_runner() {
        LoginHistory::for_queue(&queue).forget_refusals();
    }
    restart_stalled_jobs(store, &queue, console);
}

/// Lets submissions and waiting jobs repeat the logins that were refused.
pub(crate) fn forget_refused_logins(environment: &Environment) {
    if let Ok(store) = JobStore::open(environment) {
        let queue = Queue::of_host(&store, &local_hostname());
        let history = LoginHistory::for_queue(&queue);
        if !history.all_refused_logins().is_empty() {
            history.forget_refusals();
            queue.runner().inspect(|runner| _ = runner.signal(RELAUNCH_SIGNAL));
        }
    }
}

/// Like [`resume_local_jobs`], but repeats no login that was refused recently, so a loop of submissions may call it.
fn restart_stalled_jobs(store: &JobStore, queue: &Queue, console: &Console) {
    let result = queue.list().map_err(queue.failure("read")).and_then(|listing| {
        let count = requeue_stalled_jobs(store, queue, &listing)?;
        if count > 0 {
            runner::wake_or_start_runner(store, queue)?;
        }
        Ok(count)
    });
    match result {
        Ok(count) => report_resumed_jobs(count, console),
        Err(Failure { message, hint, .. }) => {
            let separator = if hint.is_empty() { "" } else { "; " };
            console.warn(format_args!("cannot resume the stalled jobs: {message}{separator}{hint}"));
        }
    }
}

/// Reports the hosts that waiting jobs avoid, and lets the jobs try them again. A script may poll, so without a terminal
/// a recent refusal is not repeated.
fn retry_refused_logins(queue: &Queue, console: &Console) {
    let history = LoginHistory::for_queue(queue);
    let refusals = history.all_refused_logins();
    for (Failure { message, hint, .. }, _) in &refusals {
        let separator = if hint.is_empty() { "" } else { "; " };
        console.warn(format_args!("waiting jobs have been avoiding a host: {message}{separator}{hint}"));
    }
    if refusals.is_empty() {
        return;
    }
    if !console.is_stderr_terminal() && refusals.iter().any(|(_, is_recent)| *is_recent) {
        return console.info("to try again now, run 'peermon jobs' in a terminal");
    }
    if !history.try_begin_retry() {
        return console.info("they have just tried again; to repeat that, run 'peermon jobs' in ten seconds");
    }
    history.forget_refusals();
    history.reset_for_retry();
    if let Some(runner) = queue.runner() {
        runner.signal(RELAUNCH_SIGNAL);
    }
    console.info("the waiting jobs will try again");
}

/// Makes the stalled jobs wait again, and returns their number. The caller then wakes or starts the runner.
fn requeue_stalled_jobs(store: &JobStore, queue: &Queue, listing: &QueueListing) -> Result<usize, Failure> {
    if !queue.has_runner() {
        Cancellation::apply_announced(store);
    }
    let can_start = |id: &&JobId| queue.retain_if_waiting(store, **id).unwrap_or(false);
    let stalled: Vec<JobId> = listing.stalled.iter().filter(can_start).copied().collect();
    let orphaned_count = if queue.has_runner() { 0 } else { listing.waiting.iter().filter(can_start).count() };
    if stalled.len() + orphaned_count > 0 {
        LoginHistory::for_queue(queue).reset_for_retry();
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
