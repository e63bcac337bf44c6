//! Lets a signal handler withdraw the claims (reservation requests) of a command that is about to die.
//!
//! Otherwise a granted claim would block its resources for 30 s, because the daemon cannot know whether the dead client
//! has started work there.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use crate::cli::host_query::HostQuery;
use crate::client::{Client, ClientError};
use crate::model::job::{ClaimIntent, JobRequest};
use crate::model::{Claim, NodeId};

/// The last claim that was sent to each host, with its job. Clones share their content.
#[derive(Clone, Debug, Default)]
pub(crate) struct OpenClaims(Arc<Mutex<BTreeMap<NodeId, (Claim, JobRequest)>>>);

impl OpenClaims {
    /// Records `claim` and sends it with `send`. A withdrawal cannot overtake it.
    pub(super) fn track<T>(&self, host: NodeId, claim: Claim, job: JobRequest, send: impl FnOnce() -> T) -> T {
        let mut claims = self.lock();
        claims.insert(host, (claim, job));
        send()
    }

    /// Cancels every claim that no job has taken over. Further claims block until the process ends.
    pub fn withdraw_before_exit(&self, query: &HostQuery) -> Result<(), ClientError> {
        let mut guard = self.lock();
        let mut claims = std::mem::take(&mut *guard);
        std::mem::forget(guard);

        claims.retain(|_, (claim, _)| !claim.is_cancellation());
        if claims.is_empty() {
            return Ok(());
        }

        let mut client = Client::connect(&query.daemon, &query.settings.environment)?;
        for (host, (claim, job)) in claims {
            client.claim_for_job(host, claim.cancellation(), job, ClaimIntent::default())?;
        }
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, (Claim, JobRequest)>> {
        self.0.lock().expect("a panic ends the process")
    }
}
