//! Keeps a loop of submissions from repeating a warning.

use std::hash::Hash;
use std::time::Duration;

use nix::unistd::getsid;

use crate::jobs::records::JobStore;
use crate::model::job::JobId;

/// A user who returns to the same command later gets its advice again.
const ADVICE_INTERVAL: Duration = Duration::from_mins(10);

/// Remembers the advice that a job has had. Without a store, all advice is due.
pub(crate) struct AdviceLog {
    pub store: Option<JobStore>,
    pub job: JobId,
}

impl AdviceLog {
    /// Returns false if this terminal session was recently advised on `topic`.
    pub fn is_due(&self, topic: impl Hash) -> bool {
        let key = (topic, getsid(None).ok());
        self.store.as_ref().is_none_or(|store| store.use_once_per(ADVICE_INTERVAL, key, self.job))
    }
}
