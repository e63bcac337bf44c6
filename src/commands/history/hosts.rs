//! Finds the names and core counts of hosts, including those that only the history knows.

use std::cell::OnceCell;

use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::cli::host_table::{local_host, unknown_host_hint};
use crate::client::HostTable;
use crate::facts::Gpus;
use crate::model::{HistoryPeriod, HistoryQuery, HostName, HostUsage};
use crate::scheduler::placement::HostPattern;

pub(super) struct KnownHosts<'a> {
    query: &'a HostQuery,
    table: HostTable,
    recorded: OnceCell<Vec<HostUsage>>,
}

impl<'a> KnownHosts<'a> {
    pub fn fetch(query: &'a HostQuery) -> Result<Self, Failure> {
        Ok(Self { query, table: query.fetch_host_table()?.table, recorded: OnceCell::new() })
    }

    /// The hosts of the last month. Empty if the request fails.
    fn recorded(&self) -> &[HostUsage] {
        let month = HistoryPeriod::last(HistoryPeriod::MONTH_SECONDS);
        self.recorded.get_or_init(|| self.query.fetch_summary(month).map(|summary| summary.hosts).unwrap_or_default())
    }

    pub fn local_name(&self) -> Result<HostName, Failure> {
        Ok(local_host(&self.table)?.name.clone())
    }

    /// The name of the first host that matches: in the daemon's table, else in the recent history, else in the last
    /// month's.
    pub fn resolve(&self, pattern: &HostPattern) -> Result<HostName, Failure> {
        if let Some(host) = self.table.hosts.iter().find(|host| pattern.matches(host)) {
            return Ok(host.name.clone());
        }
        // `Then(0)` asks for the hosts as of 0 seconds ago, including those that went down in the last four days.
        let last_day = self.query.fetch_history(&HistoryQuery::Then(0))?.hosts;
        if let Some(host) = last_day.into_iter().find(|host| pattern.matches_name(&host.name)) {
            return Ok(host.name);
        }
        if let Some(host) = self.recorded().iter().find(|host| pattern.matches_name(&host.name)) {
            return Ok(host.name.clone());
        }

        let hint = unknown_host_hint(&pattern.to_string(), &self.query.known_hosts(&self.table));
        Err(Failure::new(Exit::NoEligibleHost, format_args!("unknown host '{pattern}'"), hint))
    }

    pub fn cores(&self, name: &HostName) -> Option<u64> {
        if let Some(cores) = self.table.hosts.iter().filter(|host| host.name == *name).find_map(|host| host.cores) {
            return Some(cores.into());
        }
        self.recorded().iter().find(|host| host.name == *name)?.usage.capacity.cores
    }

    /// Whether the host reports that it has no GPUs.
    pub fn has_no_gpus(&self, name: &HostName) -> bool {
        let gpus = self.table.hosts.iter().filter(|host| host.name == *name).find_map(Gpus::from_host);
        gpus.is_some_and(|gpus| gpus.list.is_empty() && gpus.trouble.is_none())
    }

    /// The error for a known host that is missing from a reply.
    pub fn no_history_error(&self, name: &HostName) -> Failure {
        if self.table.hosts.iter().any(|host| host.name == *name) {
            let hint = "try again in 5 seconds, and check that [history] hours is not 0";
            return Failure::new(Exit::NoEligibleHost, format_args!("no history for {name} yet"), hint);
        }
        let hint = format!("try 'peermon history {name} --since 30d'");
        Failure::new(Exit::NoEligibleHost, format_args!("{name} has not been seen in the last 24 hours"), hint)
    }
}
