//! Asks the local daemon whether a job's host is down or has rebooted, when the job's connection has gone silent.

use std::sync::Mutex;

use super::remote::NO_RESPONSE_POLL_INTERVAL;
use crate::cli::host_query::HostQuery;
use crate::client::Client;
use crate::model::{HostView, NodeId, Timestamp};
use crate::os::clock;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Liveness {
    /// Up, or unknown: the local daemon may have just restarted.
    Up,
    /// Down or cut off; gossip cannot tell which.
    Down,
    Rebooted,
}

/// Shares one recent host table among a command's jobs.
pub(crate) struct HostMonitor {
    query: HostQuery,
    cache: Mutex<Option<(Vec<HostView>, Timestamp)>>,
}

impl HostMonitor {
    pub fn new(query: HostQuery) -> Self {
        Self { query, cache: Mutex::new(None) }
    }

    /// The state of a host that was chosen at `chosen_at`.
    pub fn host_liveness(&self, host: NodeId, chosen_at: Timestamp) -> Liveness {
        let mut cache = self.cache.lock().expect("a panic ends the process");
        cache.take_if(|(_, fetched_at)| clock::now().since(*fetched_at) >= NO_RESPONSE_POLL_INTERVAL / 2);
        let (hosts, fetched_at) = cache.get_or_insert_with(|| {
            let client = Client::connect(&self.query.daemon, &self.query.settings.environment);
            let table = client.and_then(|mut client| client.hosts());
            if let Err(error) = &table {
                tracing::debug!("cannot ask the daemon whether the job's host is up: {error}");
            }
            (table.map(|table| table.hosts).unwrap_or_default(), clock::now())
        });

        // The host has rebooted if its uptime is less than the job's age. Subtract 2 s to avoid a false alarm, because
        // uptimes are rounded down and arrive late.
        let job_age_seconds = fetched_at.since(chosen_at).as_secs().saturating_sub(2);
        match hosts.iter().find(|view| view.id == host) {
            Some(view) if !view.state.is_available() => Liveness::Down,
            Some(view) if view.uptime_seconds.is_some_and(|uptime| uptime < job_age_seconds) => Liveness::Rebooted,
            _ => Liveness::Up,
        }
    }
}
