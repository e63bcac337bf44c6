//! What the processes of one queue have learnt about unattended logins.
//!
//! A passed check is remembered, so that a loop of submissions logs in once. A refusal is remembered for the credentials that were
//! refused, so that a thousand jobs do not get their host banned: sshd's `PerSourcePenalties` blocks it after four failures in a
//! row. Writes may fail: that only repeats a login.

use std::cell::LazyCell;
use std::ffi::OsString;
use std::fmt::Debug;
use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::time::Duration;
use std::{env, fs, thread};

use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};

use super::queue::Queue;
use crate::cli::exit::{Exit, Failure};
use crate::launch::job::records::SshArgs;
use crate::launch::ssh::credentials::Credentials;
use crate::launch::ssh::unattended::AGENT_VAR;
use crate::model::NodeId;
use crate::os::clock;
use crate::os::fs::atomic_file;
use crate::os::kerberos::{CACHE_VAR, KerberosTicket};

/// How long a check stays valid, and a refusal counts as recent.
const LOGIN_RESULT_LIFETIME: Duration = Duration::from_secs(10 * 60);

/// The longest wait for the result of another process's login. It is well within the lifetime of a grant.
const LOGIN_LOCK_TIMEOUT: Duration = Duration::from_secs(5);
const LOGIN_LOCK_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// sshd forgives one failed login every five seconds.
const RETRY_INTERVAL_MIN: Duration = Duration::from_secs(10);

const LAST_RETRY_FILE: &str = "retried";
const PASSED_CHECK_FILE_PREFIX: &str = "checked-";
const REFUSED_LOGIN_FILE_PREFIX: &str = "refused-";
const SSH_AGENT_FILE: &str = "agent";
const KERBEROS_CACHE_FILE: &str = "kerberos-cache";

/// Equal for logins that a host would treat alike.
#[derive(Debug)]
pub(super) struct LoginKey(String);

impl LoginKey {
    /// An attended login may succeed where another fails, because it can use the user's shared connection.
    pub fn new(ssh: &SshArgs, credentials: &Credentials, is_attended: bool) -> Self {
        Self(format!("{}{}-", refusal_prefix(credentials), digest(&(ssh, is_attended))))
    }
}

fn refusal_prefix(credentials: &Credentials) -> String {
    format!("{REFUSED_LOGIN_FILE_PREFIX}{}-", hash(credentials))
}

pub(super) type LoginLock = Flock<File>;

pub(super) struct LoginHistory(PathBuf);

impl LoginHistory {
    pub fn for_queue(queue: &Queue) -> Self {
        Self(queue.path().join("logins"))
    }

    /// Whether a check of `check_key` has passed recently.
    pub fn has_check_passed_recently(&self, check_key: &impl Debug) -> bool {
        self.is_recent(&format!("{PASSED_CHECK_FILE_PREFIX}{}", digest(check_key)))
    }

    pub fn record_passed_check(&self, check_key: &impl Debug) {
        self.remove(|name| name.starts_with(PASSED_CHECK_FILE_PREFIX) && !self.is_recent(name));
        self.write(&format!("{PASSED_CHECK_FILE_PREFIX}{}", digest(check_key)), b"");
    }

    /// Makes processes take turns at the logins called `name`, so that they are not all refused at once. Returns `None` if the
    /// result `is_known`, or if the lock cannot be had in time.
    pub fn lock(&self, name: &str, is_known: impl Fn() -> bool) -> Option<LoginLock> {
        // Locking a directory needs no lock service on NFS.
        let path = self.0.join(format!("lock-{name}"));
        let deadline = clock::now().after(LOGIN_LOCK_TIMEOUT);
        while !is_known() && clock::now() < deadline {
            fs::DirBuilder::new().recursive(true).mode(0o700).create(&path).ok()?;
            match Flock::lock(File::open(&path).ok()?, FlockArg::LockExclusiveNonblock) {
                Err((_, Errno::EWOULDBLOCK)) => thread::sleep(LOGIN_LOCK_POLL_INTERVAL),
                result => return result.ok(),
            }
        }
        None
    }

    /// The hosts that have refused this login.
    pub fn refused_logins(&self, LoginKey(prefix): &LoginKey) -> Vec<(NodeId, Failure)> {
        let read = |name: String| {
            let host = NodeId::from_u64(name.strip_prefix(prefix)?.parse().ok()?);
            Some((host, self.read_refusal(&name)?))
        };
        self.names().filter_map(read).collect()
    }

    pub fn recently_refused_logins(&self, key: &LoginKey) -> Vec<(NodeId, Failure)> {
        let mut refusals = self.refused_logins(key);
        refusals.retain(|(host, _)| self.is_recent(&format!("{}{}", key.0, host.as_u64())));
        refusals
    }

    /// Every refusal, and whether it is recent.
    pub fn all_refused_logins(&self) -> Vec<(Failure, bool)> {
        let names = self.names().filter(|name| name.starts_with(REFUSED_LOGIN_FILE_PREFIX));
        names.filter_map(|name| Some((self.read_refusal(&name)?, self.is_recent(&name)))).collect()
    }

    fn read_refusal(&self, name: &str) -> Option<Failure> {
        let text = fs::read_to_string(self.0.join(name)).ok()?;
        let (message, hint) = text.rsplit_once('\n')?;
        Some(Failure::new(Exit::Network, message, hint))
    }

    /// Also forgets the checks, so that the next submission notices the refusal.
    pub fn record_refusal(&self, LoginKey(prefix): &LoginKey, host: NodeId, failure: &Failure) {
        let text = format!("{}\n{}", failure.message, failure.hint);
        self.write(&format!("{prefix}{}", host.as_u64()), text.as_bytes());
        self.remove(|name| name.starts_with(PASSED_CHECK_FILE_PREFIX));
    }

    /// Returns false if refused logins were repeated a moment ago, as in a loop that submits and waits.
    pub fn try_begin_retry(&self) -> bool {
        let is_due = !self.is_newer_than(LAST_RETRY_FILE, RETRY_INTERVAL_MIN);
        if is_due {
            self.write(LAST_RETRY_FILE, b"");
        }
        is_due
    }

    pub fn forget_refusals(&self) {
        self.remove(|name| name.starts_with(REFUSED_LOGIN_FILE_PREFIX));
    }

    /// Keeps only the recent refusals of this process's credentials.
    pub fn forget_outdated_refusals(&self) {
        let prefixes =
            LazyCell::new(|| [false, true].map(|forwarded| refusal_prefix(&Credentials::current(forwarded))));
        let is_current = |name: &str| self.is_recent(name) && prefixes.iter().any(|prefix| name.starts_with(prefix));
        self.remove(|name| name.starts_with(REFUSED_LOGIN_FILE_PREFIX) && !is_current(name));
    }

    /// Allows new attempts, with this process's ssh agent and Kerberos cache for the jobs that have lost theirs.
    pub fn reset_for_retry(&self) {
        self.forget_outdated_refusals();
        if let Some(agent) = env::var_os(AGENT_VAR) {
            self.write(SSH_AGENT_FILE, agent.as_bytes());
        }
        if let Some(cache) = env::var(CACHE_VAR).ok().or_else(|| Some(KerberosTicket::current()?.cache)) {
            self.write(KERBEROS_CACHE_FILE, cache.as_bytes());
        }
    }

    /// The agent of the command that last resumed jobs.
    pub fn latest_agent_socket(&self) -> Option<OsString> {
        fs::read(self.0.join(SSH_AGENT_FILE)).ok().map(OsString::from_vec)
    }

    /// The name of that command's Kerberos cache.
    pub fn latest_kerberos_cache(&self) -> Option<String> {
        fs::read_to_string(self.0.join(KERBEROS_CACHE_FILE)).ok()
    }

    fn is_recent(&self, name: &str) -> bool {
        self.is_newer_than(name, LOGIN_RESULT_LIFETIME)
    }

    fn is_newer_than(&self, name: &str, age: Duration) -> bool {
        let modified = fs::metadata(self.0.join(name)).and_then(|metadata| metadata.modified());
        // A file server's clock may be ahead.
        modified.is_ok_and(|time| time.elapsed().unwrap_or_else(|error| error.duration()) < age)
    }

    fn names(&self) -> impl Iterator<Item = String> {
        fs::read_dir(&self.0).into_iter().flatten().flatten().filter_map(|entry| entry.file_name().into_string().ok())
    }

    fn remove(&self, matches: impl Fn(&str) -> bool) {
        for name in self.names().filter(|name| matches(name)) {
            let _ = fs::remove_file(self.0.join(name));
        }
    }

    fn write(&self, name: &str, bytes: &[u8]) {
        let path = self.0.join(name);
        let _ = atomic_file::create_parent_dirs(&path).and_then(|()| atomic_file::write_unsynced(&path, bytes));
    }
}

fn digest(check_key: &impl Debug) -> String {
    hash(&format!("{check_key:?}"))
}

/// It may differ between builds.
fn hash(value: &impl Hash) -> String {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    format!("{:016x}", hasher.finish())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cached_login_failure_applies_only_to_same_ssh_options() {
        let dir = tempfile::tempdir().unwrap();
        let (history, ssh, host) = (LoginHistory(dir.path().join("logins")), SshArgs::default(), NodeId::from_u64(7));
        let credentials = Credentials::current(false);
        let key = LoginKey::new(&ssh, &credentials, false);
        let other_key = LoginKey::new(&SshArgs { login: Some("ada".into()), ..ssh }, &credentials, false);
        let failure = Failure::new(Exit::Network, "ssh to node7 failed", "");
        history.record_passed_check(&"node7");
        assert!(history.has_check_passed_recently(&"node7") && !history.has_check_passed_recently(&"node8"));
        history.record_refusal(&key, host, &failure);
        assert_eq!(history.refused_logins(&key), [(host, failure)]);
        assert_eq!(history.refused_logins(&other_key), []);
        assert!(!history.has_check_passed_recently(&"node7"));
        history.forget_refusals();
        assert_eq!(history.refused_logins(&key), []);
    }
}
