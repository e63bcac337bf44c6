//! Asks the daemon for the jobs of its network.

use std::thread;
use std::time::Duration;

use super::{Client, ClientError};
use crate::model::job::JobList;
use crate::model::job_list::JobScope;
use crate::os::{clock, entropy};
use crate::wire::client::{Reply, Request};

/// Twice the daemon's limit for one listing, because it may first have to finish others.
const LISTING_TIMEOUT: Duration = Duration::from_secs(20);

/// The pause between two polls starts at the first value and doubles up to the second.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(1);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(16);

impl Client {
    /// The running jobs of all hosts, oldest first, and then the waiting ones in the expected order of service.
    pub(crate) fn jobs(&mut self, own_only: bool) -> Result<JobList, ClientError> {
        self.list_jobs(if own_only { JobScope::Own } else { JobScope::All })
    }

    /// Starts a listing and polls until the daemon has heard from the other hosts. The random ticket tells the daemon
    /// that the polls belong to one listing.
    pub(crate) fn list_jobs(&mut self, scope: JobScope) -> Result<JobList, ClientError> {
        let request = Request::Jobs { ticket: entropy::random_u64(), scope };
        let deadline = clock::now().after(LISTING_TIMEOUT);
        let mut interval = POLL_INTERVAL_MIN;

        loop {
            match self.exchange(&request)? {
                Reply::Jobs(Some(list)) => return Ok(*list),
                Reply::Jobs(None) if clock::now() < deadline => thread::sleep(interval),
                Reply::Jobs(None) => return Err(ClientError::Refused("it is too busy to list jobs".to_owned())),
                other => return Err(self.unexpected_reply(other)),
            }
            interval = POLL_INTERVAL_MAX.min(2 * interval);
        }
    }
}
