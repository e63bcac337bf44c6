//! Keeps a loop of submissions from repeating a warning.

use std::hash::Hash;
use std::time::Duration;

use nix::unistd::getsid;

use crate::config::Environment;
use crate::jobs::records::JobStore;
use crate::model::job::JobId;

/// A user who returns to the same command later gets its advice again.
const ADVICE_INTERVAL: Duration = Duration::from_mins(10);

/// Returns false if this terminal session was recently advised on `topic`.
pub(crate) fn is_due(topic: impl Hash, job: JobId) -> bool {
    let Ok(store) = JobStore::open(&Environment::of_process()) else { return true };
    store.use_once_per(ADVICE_INTERVAL, (topic, getsid(None).ok()), job)
}
