//! Remembers which ssh logins have worked or been refused, so that a thousand queued jobs do not get their host banned.
//! sshd's `PerSourcePenalties` blocks a host after four failures in a row. Job commands and the queue's processes share
//! this history as files. A failed write only repeats a login.
//!
//! The queue does not repeat a refused login with the same credentials until a *retry*, which forgets all refusals
//! after a pause. A *check* is a login that only tests whether a job could start. A passed check is reused, so that a
//! loop of submissions logs in once.
//!
//! | File | Meaning | Lifetime |
//! | --- | --- | --- |
//! | `checked-HASH` | A check or login has passed | Ten minutes, or until a refusal |
//! | `refused-CREDENTIALS-OPTIONS-HOST` | A host has refused this login | Until a retry or a passed check |
//! | `retried` | The retry count, which lengthens the pause | Until no refusal follows a retry for an hour |
//! | `accepted` | The logins that have worked | The latest 32 |
//! | `offered-HASH` | The waiting jobs have been told to try these credentials | Until a refusal |
//! | `agent`, `kerberos-cache` | Where jobs that have lost their credentials find others | Until replaced |
//!
//! `ssh-config prepare` removes the refusals, and the retry count with them.

use std::ffi::OsString;
use std::fmt::Debug;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};
use std::{env, fs};

use super::queue::Queue;
use crate::cli::exit::{Exit, Failure};
use crate::jobs::ignore_error;
use crate::jobs::records::SshArgs;
use crate::jobs::sweep::wall_clock;
use crate::launch::ssh::credentials::Credentials;
use crate::launch::ssh::unattended::AGENT_VAR;
use crate::model::{NodeId, Timestamp};
use crate::os::fs::atomic_file;
use crate::os::fs::lock::{self, Lock};
use crate::os::kerberos::{CACHE_VAR, KerberosTicket};
use crate::scheduler::dispatch::logins::LoginRetries;

/// How long a check stays valid, and a refusal counts as recent.
const LOGIN_RESULT_LIFETIME: Duration = Duration::from_mins(10);

/// The longest wait for the result of another process's login. It is well within the lifetime of a grant.
const LOGIN_LOCK_TIMEOUT: Duration = Duration::from_secs(5);

const ACCEPTED_LOGINS_MAX: usize = 32;

const RETRIES_FILE: &str = "retried";
const PASSED_CHECK_FILE_PREFIX: &str = "checked-";
const REFUSED_LOGIN_FILE_PREFIX: &str = "refused-";
const ACCEPTED_LOGINS_FILE: &str = "accepted";
const OFFER_FILE_PREFIX: &str = "offered-";
const CLOCK_FILE: &str = "clock";
const SSH_AGENT_FILE: &str = "agent";
const KERBEROS_CACHE_FILE: &str = "kerberos-cache";

/// Identifies a login by its credentials and ssh options. It is the prefix of that login's refusal files.
#[derive(Debug)]
pub(super) struct LoginKey(String);

impl LoginKey {
    /// `is_attended` means that the user's own command logs in. That may succeed where the queue fails, because it can
    /// use the user's shared ssh connection.
    pub fn new(ssh: &SshArgs, credentials: &Credentials, is_attended: bool) -> Self {
        Self(format!("{}{}-", refusal_prefix(credentials), digest(&(ssh, is_attended))))
    }
}

fn refusal_prefix(credentials: &Credentials) -> String {
    format!("{REFUSED_LOGIN_FILE_PREFIX}{}-", hash(credentials))
}

pub(super) struct LoginHistory(PathBuf);

/// Whether refused logins may be repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusals {
    Forgotten,
    /// The rest of the pause.
    KeptFor(Duration),
}

impl LoginHistory {
    pub fn for_queue(queue: &Queue) -> Self {
        Self(queue.path().join("logins"))
    }

    pub fn at(directory: PathBuf) -> Self {
        Self(directory)
    }

    pub fn has_check_passed_recently(&self, check_key: &impl Debug) -> bool {
        self.is_recent(&format!("{PASSED_CHECK_FILE_PREFIX}{}", digest(check_key)))
    }

    pub fn record_passed_check(&self, check_key: &impl Debug) {
        self.remove(|name| name.starts_with(PASSED_CHECK_FILE_PREFIX) && !self.is_recent(name));
        self.write(&format!("{PASSED_CHECK_FILE_PREFIX}{}", digest(check_key)), b"");
    }

    pub fn record_accepted_login(&self, key: &LoginKey, host: NodeId) {
        self.record_passed_check(&(key, host));

        let mut accepted = self.accepted_logins();
        if !accepted.contains(&key.0) {
            accepted.insert(0, key.0.clone());
            accepted.truncate(ACCEPTED_LOGINS_MAX);
            self.write(ACCEPTED_LOGINS_FILE, accepted.join("\n").as_bytes());
        }
    }

    /// Whether the latest refusal was of a login that has worked, so that the cause is probably on the hosts.
    pub fn has_refused_login_worked(&self) -> bool {
        let Some(latest) = self.refusal_names().max_by_key(|name| self.modified(name)) else { return false };
        self.accepted_logins().iter().any(|prefix| latest.starts_with(prefix))
    }

    fn accepted_logins(&self) -> Vec<String> {
        let text = fs::read_to_string(self.0.join(ACCEPTED_LOGINS_FILE)).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }

    /// Makes processes log in one at a time, so that they are not all refused at once. Stops waiting and returns `None`
    /// as soon as the login's result `is_known`, or on an error or a timeout.
    pub fn lock(&self, name: &str, is_known: impl Fn() -> bool) -> Option<Lock> {
        lock::wait_for_directory(&self.0.join(format!("lock-{name}")), LOGIN_LOCK_TIMEOUT, is_known)
    }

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

    pub fn all_refused_logins(&self) -> Vec<Failure> {
        self.refusal_names().filter_map(|name| self.read_refusal(&name)).collect()
    }

    pub fn has_refusal_of(&self, credentials: &Credentials) -> bool {
        let prefix = refusal_prefix(credentials);
        self.names().any(|name| name.starts_with(&prefix))
    }

    /// Returns whether this combination of credentials, ssh agent and Kerberos cache is new since the latest refusal,
    /// and remembers it. The waiting jobs are thus told only once to try it.
    pub fn record_offer(&self, credentials: &Credentials) -> bool {
        let name =
            format!("{OFFER_FILE_PREFIX}{}", hash(&(credentials, env::var_os(AGENT_VAR), env::var_os(CACHE_VAR))));
        let is_new = self.modified(&name).is_none();
        if is_new {
            self.write(&name, b"");
        }
        is_new
    }

    fn refusal_names(&self) -> impl Iterator<Item = String> {
        self.names().filter(|name| name.starts_with(REFUSED_LOGIN_FILE_PREFIX))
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
        self.remove(|name| name.starts_with(PASSED_CHECK_FILE_PREFIX) || name.starts_with(OFFER_FILE_PREFIX));
    }

    /// Forgets the refusals if their pause is over, and counts that as a retry. With `is_user_present` the first pause is
    /// skipped, because the user may just have repaired the host.
    pub fn expire_refusals(&self, is_user_present: bool) -> Refusals {
        let Some(refused_at) = self.refusal_names().filter_map(|name| self.modified(&name)).max() else {
            return Refusals::Forgotten;
        };
        let count = fs::read_to_string(self.0.join(RETRIES_FILE)).ok().and_then(|text| text.parse().ok());
        let mut retries =
            LoginRetries { count: count.unwrap_or(0), latest_at: self.modified(RETRIES_FILE).unwrap_or_default() };

        // Read the current time from a new file, because the refusals are dated by the file server's clock.
        self.write(CLOCK_FILE, b"");
        let now = self.modified(CLOCK_FILE).unwrap_or_else(wall_clock);
        self.remove(|name| name == CLOCK_FILE);
        if let Err(pause) = retries.try_begin(now, refused_at, is_user_present) {
            return Refusals::KeptFor(pause);
        }

        self.write(RETRIES_FILE, retries.count.to_string().as_bytes());
        self.remove(|name| name.starts_with(REFUSED_LOGIN_FILE_PREFIX));
        Refusals::Forgotten
    }

    pub fn forget_refusal(&self, LoginKey(prefix): &LoginKey, host: NodeId) {
        self.remove(|name| name.strip_prefix(prefix) == Some(&host.as_u64().to_string()));
    }

    pub fn forget_refusals(&self) {
        self.remove(|name| name.starts_with(REFUSED_LOGIN_FILE_PREFIX) || name == RETRIES_FILE);
    }

    /// Stores the names of this process's ssh agent and Kerberos cache for the jobs that have lost theirs.
    pub fn offer_credentials(&self) {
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
        let now = wall_clock();
        // A file server's clock may be ahead.
        self.modified(name).is_some_and(|time| now.since(time).max(time.since(now)) < LOGIN_RESULT_LIFETIME)
    }

    fn modified(&self, name: &str) -> Option<Timestamp> {
        let time = fs::metadata(self.0.join(name)).ok()?.modified().ok()?;
        Some(Timestamp::ZERO.after(time.duration_since(UNIX_EPOCH).ok()?))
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
        ignore_error(
            "remember the result of a login",
            atomic_file::create_parent_dirs(&path).and_then(|()| atomic_file::write_unsynced(&path, bytes)),
        );
    }
}

fn digest(check_key: &impl Debug) -> String {
    hash(&format!("{check_key:?}"))
}

/// The hash may differ between builds.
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
