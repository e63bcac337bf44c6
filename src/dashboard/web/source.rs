//! Fetches and caches the daemon's data, so that many browsers cost the daemon no more than one.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::privacy::anonymize_host;
use crate::cli::host_query::HostQuery;
use crate::cli::local_consumers::LocalConsumers;
use crate::cli::render::history::displayed_reason;
use crate::cli::render::host_details::Death;
use crate::cli::trends::{LoadTrendByHost, TrendCache};
use crate::cli::{deaths, down_hosts};
use crate::client::HostTable;
use crate::facts::Consumers;
use crate::model::{DaemonStatus, HistoryPeriod, HistoryReply, HistorySummary, HostName, HostView, LabEvent};

const HOST_TABLE_CACHE_TTL: Duration = Duration::from_millis(500);

/// The daemon records history at this interval.
const HISTORY_CACHE_TTL: Duration = Duration::from_secs(5);

/// The daemon's state at one time.
#[derive(Clone)]
pub(super) struct Snapshot {
    pub table: HostTable,
    pub status: Option<DaemonStatus>,
}

struct CachedValue<T>(Option<(Instant, T)>);

impl<T> CachedValue<T> {
    fn get(&mut self, max_age: Duration, fetch: impl FnOnce() -> T) -> &T {
        self.0.take_if(|(fetched_at, _)| fetched_at.elapsed() >= max_age);
        let entry = self.0.get_or_insert_with(|| {
            // The age counts from the end of the fetch, so a timeout is cached too.
            let value = fetch();
            (Instant::now(), value)
        });
        &entry.1
    }
}

/// The connection settings of the daemon, and its latest replies. Errors are messages for the client.
pub(crate) struct DataSource {
    pub(super) query: HostQuery,
    snapshot: CachedValue<Result<Arc<Snapshot>, String>>,
    down_hosts_cache: CachedValue<Vec<HostView>>,
    trends: TrendCache,
    local_consumers: LocalConsumers,
    show_users: bool,
}

impl DataSource {
    /// Without `show_users`, the hosts contain no names of users.
    pub fn new(query: HostQuery, show_users: bool) -> Self {
        Self {
            query,
            snapshot: CachedValue(None),
            down_hosts_cache: CachedValue(None),
            trends: TrendCache::new(),
            local_consumers: LocalConsumers::default(),
            show_users,
        }
    }

    pub(super) fn snapshot(&mut self) -> Result<Arc<Snapshot>, String> {
        let fetch = || match self.query.fetch_host_table() {
            Ok(mut response) => {
                if !self.show_users {
                    response.table.hosts.iter_mut().for_each(anonymize_host);
                }
                Ok(Arc::new(Snapshot { status: response.client.status().ok(), table: response.table }))
            }
            Err(failure) => Err(failure.message),
        };
        self.snapshot.get(HOST_TABLE_CACHE_TTL, fetch).clone()
    }

    /// The snapshot, plus the down hosts that only the history still knows.
    pub(super) fn snapshot_with_down_hosts(&mut self) -> Result<Arc<Snapshot>, String> {
        let mut snapshot = self.snapshot()?;
        let cached_down_hosts = self.down_hosts_cache.get(HISTORY_CACHE_TTL, || {
            let mut hosts = down_hosts::fetch_expired_hosts(&self.query.settings, &self.query.daemon);
            if !self.show_users {
                hosts.iter_mut().for_each(anonymize_host);
            }
            hosts
        });

        if !cached_down_hosts.is_empty() {
            down_hosts::merge_expired_hosts(&mut Arc::make_mut(&mut snapshot).table, cached_down_hosts);
        }
        Ok(snapshot)
    }

    /// Replaces the heaviest processes of the daemon's own `host` with those that this process can see, which have
    /// names. If only the user's own processes are visible, but the daemon sees all, this returns the user's processes
    /// and leaves `host` unchanged.
    pub(super) fn name_local_consumers(&mut self, host: &mut HostView) -> Result<Option<Consumers>, String> {
        let mut reply = self.query.fetch_host_table().map_err(|failure| failure.message)?;
        self.local_consumers.replace_published(host, &mut reply.client)
    }

    pub(super) fn history(&self, name: Option<HostName>, period: HistoryPeriod) -> Result<HistoryReply, String> {
        self.query.fetch_period(name, period).map_err(|failure| failure.message)
    }

    /// Gives a reason to the `events` with which a host went down.
    pub(super) fn explain_departures(&self, events: &mut [LabEvent]) -> Result<(), String> {
        for event in events.iter_mut().filter(|event| displayed_reason(event).is_empty()) {
            if event.what == "left" {
                event.reason = "Shut down".to_owned();
            } else if deaths::is_death(event) {
                event.reason = "Stopped responding".to_owned();
            }
        }
        deaths::add_problems(&self.query, events).map_err(|failure| failure.message)
    }

    pub(super) fn last_death(&self, host: &HostView) -> Option<Death> {
        let mut death = deaths::fetch_last_death(&self.query, host)?;
        if !self.show_users {
            death.last_row.iter_mut().for_each(anonymize_host);
        }
        Some(death)
    }

    pub(super) fn summary(&self, period: HistoryPeriod) -> Result<HistorySummary, String> {
        self.query.fetch_summary(period).map_err(|failure| failure.message)
    }

    pub(super) fn trends(&mut self) -> Result<LoadTrendByHost, String> {
        let snapshot = self.snapshot_with_down_hosts()?;
        self.trends.fetch(&self.query, &snapshot.table.hosts).map_err(|failure| failure.message)
    }
}
