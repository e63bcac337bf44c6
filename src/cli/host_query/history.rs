//! Requests for the history of the query's daemon.

use super::HostQuery;
use crate::cli::exit::Failure;
use crate::model::{HistoryPeriod, HistoryQuery, HistoryReply, HistorySummary, HostName, UnobservedPeriod};

impl HostQuery {
    /// Fetches history.
    pub fn fetch_history(&self, query: &HistoryQuery) -> Result<HistoryReply, Failure> {
        Ok(self.settings.request(&self.daemon, |client| client.history(query))?.reply)
    }

    /// Fetches at least `period` of the host `name`, or without one, of the events of all hosts.
    pub fn fetch_period(&self, name: Option<HostName>, period: HistoryPeriod) -> Result<HistoryReply, Failure> {
        Ok(self.settings.request(&self.daemon, |client| client.history_of_period(name, period))?.reply)
    }

    /// Fetches the gaps in the record of the host `name`, or of all.
    pub fn fetch_gaps(&self, name: Option<&HostName>, period: HistoryPeriod) -> Result<Vec<UnobservedPeriod>, Failure> {
        let mut gaps = self.settings.request(&self.daemon, |client| client.unobserved_periods(period))?.reply;
        if let Some(name) = name {
            gaps.retain(|gap| gap.name == *name);
        }
        Ok(gaps)
    }

    /// Fetches the use of all hosts in `period`.
    pub fn fetch_summary(&self, period: HistoryPeriod) -> Result<HistorySummary, Failure> {
        Ok(self.settings.request(&self.daemon, |client| client.history_summary(period))?.reply)
    }
}
