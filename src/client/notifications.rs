//! Subscriptions to a daemon's reservation events.

use std::thread;
use std::time::Duration;

use super::{Client, ClientError, DaemonSelector};
use crate::config::Environment;
use crate::model::reservation::SubscriptionTopic;
use crate::os::{clock, threads};
use crate::wire::client::{Reply, Request, encode_reply};

/// How long to wait for an event before reconnecting. The daemon closes an idle subscription sooner, so this expires
/// only if the daemon hangs.
const DAEMON_SILENCE_TIMEOUT: Duration = Duration::from_secs(60);

/// Minimum time between two connection attempts.
const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);

/// Calls `wake` on a new thread whenever the daemon needs a fresh GPU sample.
pub(crate) fn spawn_sample_request_listener(
    daemon: DaemonSelector,
    environment: Environment,
    wake: impl FnMut() + Send + 'static,
) {
    threads::spawn(move || {
        stay_subscribed(|| Subscription::open(&daemon, &environment, SubscriptionTopic::Sample), wake);
    });
}

/// Calls `on_event` for each event, and `subscribe` whenever there is no subscription. Never returns.
pub(crate) fn stay_subscribed(subscribe: impl Fn() -> Result<Subscription, ClientError>, mut on_event: impl FnMut()) {
    loop {
        let next_attempt = clock::now().after(RECONNECT_INTERVAL);
        if let Ok(mut subscription) = subscribe() {
            while subscription.wait_for_event(DAEMON_SILENCE_TIMEOUT).is_ok_and(|has_event| has_event) {
                on_event();
            }
        }
        thread::sleep(next_attempt.since(clock::now()));
    }
}

/// A connection on which the daemon sends a frame for each event. Events are hints: some can be lost.
#[derive(Debug)]
pub(crate) struct Subscription(Client);

impl Subscription {
    pub fn open(
        daemon: &DaemonSelector,
        environment: &Environment,
        topic: SubscriptionTopic,
    ) -> Result<Self, ClientError> {
        let mut client = Client::connect(daemon, environment)?;
        client.send_update(&Request::Subscribe(topic))?;
        Ok(Self(client))
    }

    /// Subscribes to changes in which of this process's jobs may claim a reservation. When the subscription ends, the
    /// process must subscribe again, or the daemon skips its jobs.
    pub fn subscribe_to_queue(daemon: &DaemonSelector, environment: &Environment) -> Result<Self, ClientError> {
        Self::open(daemon, environment, SubscriptionTopic::Queue(super::queue::process_token()))
    }

    /// Returns whether an event arrived within `timeout`. After an error, subscribe again.
    pub fn wait_for_event(&mut self, timeout: Duration) -> Result<bool, ClientError> {
        // Each event is an `Ack` frame, so encoding one gives a buffer of the right length.
        let mut frame = encode_reply(&Reply::Ack);
        match self.0.read_exact(&mut frame, clock::now().after(timeout)) {
            Ok(()) => Ok(true),
            Err(ClientError::Timeout(_)) => Ok(false),
            Err(error) => Err(error),
        }
    }
}
