//! Detached jobs, from `run --detach` until they have started.
//!
//! [`submit`] checks a job and saves its [`Submission`] in this host's `queue`. One [`runner`] per user and host registers the
//! waiting jobs with the daemon, and starts a [`launch`] process for the few whose turn it is. That process is an ordinary
//! caller, except that it records the start before it permits it. The target's supervisor then owns the job. A job on
//! several hosts remains with the launch process, its coordinator.

pub mod launch;
mod logins;
mod precheck;
mod queue;
pub mod runner;
mod slots;
mod submission;
pub mod submit;

use std::collections::BTreeSet;
use std::io;

pub(crate) use submission::Submission;

use super::records::{JobRecord, Store, this_host};
use crate::cli::console::Console;
use crate::cli::exit::Failure;
use crate::model::job::JobId;
use logins::LoginHistory;
use queue::{Listing, Queue, RELAUNCH_SIGNAL};

/// The waiting jobs of one submitting host that cannot start by themselves.
pub(crate) struct Stalled {
    queue: Queue,
    origin: String,
    stalled: BTreeSet<JobId>,
    has_lost_runner: bool,
}

impl Stalled {
    /// Why the waiting job `id` is stalled, if it is.
    pub fn reason(&self, id: JobId) -> Option<String> {
        if self.stalled.contains(&id) {
            return Some(self.queue.stall_reason(id));
        }
        self.has_lost_runner.then(|| format!("{} has rebooted, or the process that starts jobs was ended", self.origin))
    }
}

/// Finds the stalled jobs that were submitted on `origin`. Only that host can tell whether their runner is alive.
pub(crate) fn stalled(store: &Store, origin: &str) -> Stalled {
    let queue = Queue::of_host(store, origin);
    let is_dead = queue.runner().map_or(origin == this_host(), |runner| runner.is_running() == Some(false));
    let stalled = queue.list().unwrap_or_default().stalled;
    Stalled { queue, origin: origin.to_owned(), stalled, has_lost_runner: is_dead }
}

/// Takes a job that will never start out of its queue, and deletes its saved environment.
pub(crate) fn withdraw(store: &Store, record: &JobRecord) {
    let queue = Queue::of_host(store, &record.origin);
    queue.remove(record.id);
    queue.wake_runner();
}

/// Resumes the stalled jobs of this host. Only a command that the user runs may call this, because it repeats refused logins.
pub(crate) fn resume(store: &Store, console: &Console) {
    let queue = Queue::of_host(store, &this_host());
    let result = queue.list().map_err(queue.failure("read")).and_then(|listing| {
        if !listing.waiting.is_empty() {
            retry_refused_logins(&queue, console);
        }
        let count = requeue_stalled(store, &queue, &listing)?;
        if count > 0 {
            runner::wake_or_start(store, &queue)?;
        }
        Ok(count)
    });
    match result {
        Ok(count) => report_resumed(count, console),
        Err(Failure { message, hint, .. }) => {
            let separator = if hint.is_empty() { "" } else { "; " };
            console.warn(format_args!("cannot resume the stalled jobs: {message}{separator}{hint}"));
        }
    }
}

/// Reports the hosts that waiting jobs avoid, and lets the jobs try them again. A script may poll, so without a terminal
/// a recent refusal is not repeated.
fn retry_refused_logins(queue: &Queue, console: &Console) {
    let history = LoginHistory::of(queue);
    let refusals = history.all_refusals();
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
    history.start_afresh();
    if let Some(runner) = queue.runner() {
        runner.signal(RELAUNCH_SIGNAL);
    }
    console.info("the waiting jobs will try again");
}

/// Makes the stalled jobs wait again, and returns their number. The caller then wakes or starts the runner.
fn requeue_stalled(store: &Store, queue: &Queue, listing: &Listing) -> Result<usize, Failure> {
    let can_start = |id: &&JobId| queue.check_waiting(store, **id).unwrap_or(false);
    let stalled: Vec<JobId> = listing.stalled.iter().filter(can_start).copied().collect();
    let abandoned = if queue.has_runner() { 0 } else { listing.waiting.iter().filter(can_start).count() };
    if stalled.len() + abandoned > 0 {
        LoginHistory::of(queue).start_afresh();
    }
    for id in &stalled {
        match queue.requeue(*id) {
            // Another command was faster.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            result => result.map_err(queue.failure("change"))?,
        }
    }
    Ok(stalled.len() + abandoned)
}

fn report_resumed(count: usize, console: &Console) {
    match count {
        0 => {}
        1 => console.info("resumed 1 stalled job"),
        _ => console.info(format_args!("resumed {count} stalled jobs")),
    }
}
