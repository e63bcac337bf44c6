//! Keeps job commands from repeating a refused login when they ask a host how its jobs have ended. A script that polls
//! all night could otherwise get this host banned.

use std::fs;
use std::path::PathBuf;

use super::logins::{LoginHistory, LoginKey, Refusals};
use super::queue::Queue;
use crate::cli::exit::{Exit, Failure};
use crate::jobs::control::remote::RemoteError;
use crate::jobs::records::{JobStore, SshArgs, local_hostname};
use crate::launch::ssh::credentials::Credentials;
use crate::launch::ssh::login_error::LoginError;
use crate::model::NodeId;

/// Calls `ask`, unless `host` has refused the same credentials and the pause after that refusal is not over.
pub(crate) fn ask_unless_refused<T>(
    store: &JobStore,
    host: NodeId,
    ssh: &SshArgs,
    ask: impl FnOnce() -> Result<T, RemoteError>,
) -> Result<T, RemoteError> {
    let history = LoginHistory::at(directory(store).join(host.as_u64().to_string()));
    let key = || LoginKey::new(ssh, &Credentials::current(true), true);
    if history.expire_refusals(false) != Refusals::Forgotten
        && let Some((_, failure)) = history.refused_logins(&key()).pop()
    {
        return Err(RemoteError::Login { cause: LoginError::Denied, message: failure.message });
    }

    let result = ask();
    if let Err(RemoteError::Login { cause: LoginError::Denied, message }) = &result {
        history.record_refusal(&key(), host, &Failure::new(Exit::Network, message, ""));
    }
    result
}

/// Ends all pauses, for `ssh-config prepare`.
pub(super) fn forget_refusals(store: &JobStore) {
    // Usually there are none, and any that stay will expire.
    let _ = fs::remove_dir_all(directory(store));
}

fn directory(store: &JobStore) -> PathBuf {
    Queue::of_host(store, &local_hostname()).path().join("queries")
}
