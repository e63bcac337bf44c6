//! The requests that a reservation's holder sends.

use super::{Client, ClientError};
use crate::reservation::protocol::{Hold, HoldAnswer};
use crate::wire::client::{Reply, Request};

impl Client {
    /// Takes over, renews or restores a reservation on the daemon's host.
    pub(crate) fn hold(&mut self, hold: Hold) -> Result<HoldAnswer, ClientError> {
        match self.exchange(&Request::Hold(hold))? {
            Reply::Held(answer) => Ok(answer),
            other => Err(self.unexpected(other)),
        }
    }

    /// Ends a reservation that this user holds.
    pub(crate) fn release(&mut self, request: u64) -> Result<(), ClientError> {
        match self.exchange(&Request::Release(request))? {
            Reply::Told => Ok(()),
            other => Err(self.unexpected(other)),
        }
    }
}

impl ClientError {
    /// Whether an older daemon refused a request because it does not know that request type.
    pub(crate) fn is_from_older_daemon(&self) -> bool {
        matches!(self, Self::Refused(why) if why.starts_with("a kind of frame ("))
    }
}
