//! The history requests for a given period, which can reach beyond the last day.

use super::{Client, ClientError};
use crate::model::{HistoryPeriod, HistoryQuery, HistoryReply, HistorySummary, HostName, UnobservedPeriod};
use crate::wire::client::{Reply, Request};

impl Client {
    /// The history of the host `name`, or the events of all hosts if `name` is `None`. For a period within the last day,
    /// the reply covers that whole day.
    pub(crate) fn history_of_period(
        &mut self,
        name: Option<HostName>,
        period: HistoryPeriod,
    ) -> Result<HistoryReply, ClientError> {
        if period.is_within_day() {
            return self.history(&name.map_or(HistoryQuery::Events, HistoryQuery::Host));
        }
        match self.exchange(&Request::HistoryPeriod(name, period))? {
            Reply::History(history) => Ok(*history),
            other => Err(self.unexpected_reply(other)),
        }
    }

    /// The use of all hosts in `period`.
    pub(crate) fn history_summary(&mut self, period: HistoryPeriod) -> Result<HistorySummary, ClientError> {
        match self.exchange(&Request::HistorySummary(period))? {
            Reply::HistorySummary(summary) => Ok(*summary),
            other => Err(self.unexpected_reply(other)),
        }
    }

    /// The parts of `period` in which nothing is known about a host.
    pub(crate) fn unobserved_periods(&mut self, period: HistoryPeriod) -> Result<Vec<UnobservedPeriod>, ClientError> {
        match self.exchange(&Request::HistoryGaps(period))? {
            Reply::HistoryGaps(gaps) => Ok(gaps),
            other => Err(self.unexpected_reply(other)),
        }
    }
}
