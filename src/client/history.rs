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
            other => Err(self.history_error(other)),
        }
    }

    /// The use of all hosts in `period`.
    pub(crate) fn history_summary(&mut self, period: HistoryPeriod) -> Result<HistorySummary, ClientError> {
        match self.exchange(&Request::HistorySummary(period))? {
            Reply::HistorySummary(summary) => Ok(*summary),
            other => Err(self.history_error(other)),
        }
    }

    /// The parts of `period` in which nothing is known about a host. Returns `None` if the daemon is older than 2.6.0,
    /// which then closes the connection.
    pub(crate) fn unobserved_periods(
        &mut self,
        period: HistoryPeriod,
    ) -> Result<Option<Vec<UnobservedPeriod>>, ClientError> {
        let error = match self.exchange(&Request::HistoryGaps(period))? {
            Reply::HistoryGaps(gaps) => return Ok(Some(gaps)),
            other => self.unexpected_reply(other),
        };
        if error.is_unsupported_request() { Ok(None) } else { Err(error) }
    }

    /// Like `unobserved_periods`, for daemons that lack that request. It takes the gaps from a summary of all hosts,
    /// which costs more. Returns `None` if the daemon is too old for that too.
    pub(crate) fn unobserved_periods_from_summary(
        &mut self,
        period: HistoryPeriod,
    ) -> Result<Option<Vec<UnobservedPeriod>>, ClientError> {
        let error = match self.exchange(&Request::HistorySummary(period))? {
            Reply::HistorySummary(summary) => return Ok(summary.unobserved),
            other => self.unexpected_reply(other),
        };
        if error.is_unsupported_request() { Ok(None) } else { Err(error) }
    }

    fn history_error(&self, reply: Reply) -> ClientError {
        let error = self.unexpected_reply(reply);
        if error.is_unsupported_request() {
            return ClientError::Refused("its version keeps only 24 hours of history, and no summary".to_owned());
        }
        error
    }
}
