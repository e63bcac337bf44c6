//! What the processes of one queue have learnt about unattended logins.
//!
//! A passed check is remembered, so that a loop of submissions logs in once. A refusal is remembered until the user returns,
//! so that a thousand jobs do not get their host banned. Writes may fail: that only repeats a login.

use std::ffi::OsString;
use std::fmt::Debug;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::PathBuf;
use std::time::Duration;
use std::{env, fs};

use super::queue::Queue;
use crate::cli::exit::{Exit, Failure};
use crate::launch::job::records::SshArgs;
use crate::launch::ssh::unattended::AGENT_VAR;
use crate::model::NodeId;
use crate::os::fs::atomic_file;

/// How long a check stays valid, and a refusal counts as recent.
const LOGIN_RESULT_LIFETIME: Duration = Duration::from_secs(10 * 60);

const PASSED_CHECK_FILE_PREFIX: &str = "checked-";
const REFUSED_LOGIN_FILE_PREFIX: &str = "refused-";
const SSH_AGENT_FILE: &str = "agent";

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

    /// The hosts that have refused a login with these options.
    pub fn refused_logins(&self, ssh: &SshArgs) -> Vec<(NodeId, Failure)> {
        let prefix = format!("{REFUSED_LOGIN_FILE_PREFIX}{}-", digest(ssh));
        let read = |name: String| {
            let host = NodeId::from_u64(name.strip_prefix(&prefix)?.parse().ok()?);
            Some((host, self.read_refusal(&name)?))
        };
        self.names().filter_map(read).collect()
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
    pub fn record_refusal(&self, ssh: &SshArgs, host: NodeId, failure: &Failure) {
        let text = format!("{}\n{}", failure.message, failure.hint);
        self.write(&format!("{REFUSED_LOGIN_FILE_PREFIX}{}-{}", digest(ssh), host.as_u64()), text.as_bytes());
        self.remove(|name| name.starts_with(PASSED_CHECK_FILE_PREFIX));
    }

    pub fn forget_refusals(&self) {
        self.remove(|name| name.starts_with(REFUSED_LOGIN_FILE_PREFIX));
    }

    /// Allows new attempts, with this process's ssh agent for the jobs that have lost theirs.
    pub fn reset_for_retry(&self) {
        self.forget_refusals();
        if let Some(agent) = env::var_os(AGENT_VAR) {
            self.write(SSH_AGENT_FILE, agent.as_bytes());
        }
    }

    /// The agent of the command that last resumed jobs.
    pub fn latest_agent_socket(&self) -> Option<OsString> {
        fs::read(self.0.join(SSH_AGENT_FILE)).ok().map(OsString::from_vec)
    }

    fn is_recent(&self, name: &str) -> bool {
        let modified = fs::metadata(self.0.join(name)).and_then(|metadata| metadata.modified());
        // A file server's clock may be ahead.
        modified.is_ok_and(|time| time.elapsed().unwrap_or_else(|error| error.duration()) < LOGIN_RESULT_LIFETIME)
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

/// It may differ between builds.
fn digest(check_key: &impl Debug) -> String {
    let mut hasher = DefaultHasher::new();
    format!("{check_key:?}").hash(&mut hasher);
    format!("{:016x}", hasher.finish())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cached_login_failure_applies_only_to_same_ssh_options() {
        let dir = tempfile::tempdir().unwrap();
        let (history, ssh, host) = (LoginHistory(dir.path().join("logins")), SshArgs::default(), NodeId::from_u64(7));
        let failure = Failure::new(Exit::Network, "ssh to node7 failed", "");
        history.record_passed_check(&"node7");
        assert!(history.has_check_passed_recently(&"node7") && !history.has_check_passed_recently(&"node8"));
        history.record_refusal(&ssh, host, &failure);
        assert_eq!(history.refused_logins(&ssh), [(host, failure)]);
        assert_eq!(history.refused_logins(&SshArgs { login: Some("ada".into()), ..ssh.clone() }), []);
        assert!(!history.has_check_passed_recently(&"node7"));
        history.forget_refusals();
        assert_eq!(history.refused_logins(&ssh), []);
    }
}
