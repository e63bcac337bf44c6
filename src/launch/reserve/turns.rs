//! Makes a user's waiting commands take turns, so that they do not all ask the hosts at once.
//!
//! The local daemon keeps the queue. A request waits behind earlier ones of the same *shape*, which means that the same
//! hosts can serve them. It sleeps until the daemon gives it the *turn*, and only then asks hosts for a reservation.

use std::thread;
use std::time::Duration;

use super::{DaemonConnection, ReservationPurpose, ReservationRequester};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::client::notifications::Subscription;
use crate::client::{Client, QueueError};
use crate::model::Submission;
use crate::model::job::{JobRequest, WaitReason};
use crate::model::reservation::{QueuePosition, WaitStatus};
use crate::os::clock;
use crate::scheduler::reservation::waiter::WaitLimit;

/// A request that has been avoiding a host for this long lets its user's later requests try.
const HOST_AVOIDANCE_TIMEOUT: Duration = Duration::from_secs(10);

/// A turn that comes sooner, as in a burst onto free hosts, causes no message.
const QUEUE_MESSAGE_DELAY: Duration = Duration::from_secs(1);

/// The daemon ends an idle subscription after 30 s. One that ends much sooner was lost, and one that lasts much longer
/// belongs to a daemon that hangs.
const SUBSCRIPTION_LIFETIME_MIN: Duration = Duration::from_secs(20);
const SUBSCRIPTION_LIFETIME_MAX: Duration = Duration::from_secs(40);

/// The pause after a lost subscription. It doubles while the daemon keeps dropping it, as at its connection limit.
const RECONNECT_DELAY_MIN: Duration = Duration::from_secs(1);
const RECONNECT_DELAY_MAX: Duration = Duration::from_secs(16);

impl ReservationRequester {
    /// Notes that the request has failed on a host that is still eligible. Later requests of the same shape might be
    /// able to use that host, so after `HOST_AVOIDANCE_TIMEOUT` they stop waiting behind this one.
    pub(super) fn record_avoided_host(&mut self) {
        self.avoiding_hosts_since.get_or_insert_with(clock::now);
    }

    /// Keeps the request from waiting behind others, because it can use hosts that they cannot, or the reverse.
    pub fn use_separate_queue(&mut self) {
        self.job.shape = self.job.id.as_u64();
    }

    /// Puts the request before its user's non-interactive jobs. Call it before the first round.
    pub fn mark_interactive(&mut self) {
        self.is_interactive = true;
    }

    /// Registers the request if it has to queue. Returns whether it may ask hosts now.
    pub(super) fn enqueue_and_check_turn(&mut self, client: &mut Client) -> Result<bool, QueueError> {
        // A job that needs no reservation queues only once it has had to wait.
        let must_queue = self.needs_reservation() || self.purpose == ReservationPurpose::Job && self.has_waited;
        // A request whose time is up skips the queue for one last round. Otherwise a short `--wait` could fail where
        // the same command without it succeeds.
        if !must_queue || !self.may_wait() {
            return Ok(true);
        }
        self.report_waiting(client).map(|position| position.has_turn)
    }

    /// Returns when the request may have its turn, or its time is up. It outlasts a restart of the daemon.
    pub(super) fn sleep_until_turn(&mut self, query: &HostQuery, console: &Console) {
        let message_due_at = clock::now().after(QUEUE_MESSAGE_DELAY);
        let mut has_reported = false;
        let mut reconnect_delay = RECONNECT_DELAY_MIN;

        // Close the subscription that wakes the request between rounds. The loop opens another, for its turn.
        self.subscription = None;
        self.has_waited = true;
        self.wait_reason = None;

        while self.may_wait() {
            let subscribed_at = clock::now();
            let (mut subscription, position) = match self.subscribe_to_queue_updates(query) {
                Ok((_, QueuePosition { has_turn: true, .. })) => break,
                Ok(subscribed) => subscribed,
                // The daemon refuses to queue the request, so no turn will come. The next round handles the refusal.
                Err(QueueError::Full(_)) => break,
                Err(_) => {
                    thread::sleep(self.clamp_to_wait_limit(RECONNECT_DELAY_MIN));
                    continue;
                }
            };

            // Wait up to a second in silence. If no event arrives (`Ok(false)`), print the queue position once, and
            // wait on.
            let mut event = Ok(false);
            if !has_reported {
                event = subscription.wait_for_event(self.clamp_to_wait_limit(message_due_at.since(clock::now())));
                has_reported = matches!(event, Ok(false));
                if has_reported {
                    let queue_position = position.ahead + 1;
                    self.report_progress(
                        format!("behind your earlier requests (queue position {queue_position})"),
                        console,
                    );
                }
            }
            if matches!(event, Ok(false)) {
                event = subscription.wait_for_event(self.clamp_to_wait_limit(SUBSCRIPTION_LIFETIME_MAX));
            }

            if event.is_err() && clock::now().since(subscribed_at) < SUBSCRIPTION_LIFETIME_MIN {
                thread::sleep(self.clamp_to_wait_limit(reconnect_delay));
                reconnect_delay = (reconnect_delay * 2).min(RECONNECT_DELAY_MAX);
            } else {
                reconnect_delay = RECONNECT_DELAY_MIN;
            }
        }

        // Start a new round, so that the time asleep does not count against a host that was not ready yet.
        self.waiter.end_round(clock::now());
    }

    /// Tells the daemon at once if a registered request has a new reason to wait, because the next round may be seconds
    /// away. After an error, `daemon` is unusable, and the next round reports the reason.
    pub(super) fn update_wait_reason(&mut self, daemon: &mut DaemonConnection, reason: WaitReason) {
        if self.wait_reason.replace(reason) != Some(reason)
            && self.is_registered
            && daemon.error.is_none()
            && let Err(QueueError::Client(error)) = self.report_waiting(&mut daemon.client)
        {
            daemon.error = Some(error);
        }
    }

    /// Passes the turn on. If the daemon is down, it has forgotten the request anyway.
    pub(super) fn leave_queue(&mut self, query: &HostQuery, is_starting: bool) {
        if self.is_registered
            && let Ok(mut client) = Client::connect(&query.daemon, &query.settings.environment)
        {
            // A detached job stays queued after this, because the process that manages it has registered it too. Report
            // it as `Starting` first, so that it does not use up a turn.
            self.wait_reason = is_starting.then_some(WaitReason::Starting);
            let _ = self.report_waiting(&mut client).and_then(|_| Ok(client.dequeue(&[self.job.id])?));
        }
        self.is_registered = false;
        self.wait_reason = None;
    }

    /// Subscribes first, so that no change after the returned position is missed.
    fn subscribe_to_queue_updates(&mut self, query: &HostQuery) -> Result<(Subscription, QueuePosition), QueueError> {
        let subscription = Subscription::subscribe_to_queue(&query.daemon, &query.settings.environment)?;
        let position = self.report_waiting(&mut Client::connect(&query.daemon, &query.settings.environment)?)?;
        Ok((subscription, position))
    }

    /// Registers the request in the daemon's queue, or updates its status there.
    fn report_waiting(&mut self, client: &mut Client) -> Result<QueuePosition, QueueError> {
        let now = clock::now();
        let waited_seconds = u32::try_from(now.since(self.started).as_secs()).unwrap_or(u32::MAX);
        let job = JobRequest { age_seconds: self.job.age_seconds.saturating_add(waited_seconds), ..self.job.clone() };
        let unix_micros = self.started_unix_micros.saturating_sub(u64::from(self.job.age_seconds) * 1_000_000);
        let status = WaitStatus {
            submitted: Submission { unix_micros, is_interactive: self.is_interactive }.into(),
            reason: self.wait_reason,
            is_avoiding_hosts: self
                .avoiding_hosts_since
                .is_some_and(|since| now.since(since) >= HOST_AVOIDANCE_TIMEOUT),
        };

        self.is_registered = true;
        client.report_waiting(job, status)
    }

    fn clamp_to_wait_limit(&self, duration: Duration) -> Duration {
        match self.wait_limit {
            WaitLimit::None => Duration::ZERO,
            WaitLimit::For(limit) => duration.min(limit.saturating_sub(clock::now().since(self.started))),
            WaitLimit::Forever => duration,
        }
    }
}

pub(super) fn queue_full_error(error: &QueueError) -> Failure {
    Failure::new(Exit::Refused, error, "let some of them start, or remove some with 'peermon cancel'")
}
