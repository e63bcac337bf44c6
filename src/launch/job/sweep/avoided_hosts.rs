//! The hosts that a user's jobs avoid: one file for each, in `avoided` below the job records.
//!
//! They tell the user, and spare other jobs the login. Writes may fail: the host is then asked again.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::config::Environment;
use crate::launch::job::records::JobStore;
use crate::model::{HostName, HostView, NodeId};
use crate::os::clock;
use crate::os::fs::{atomic_file, nfs};
use crate::scheduler::dispatch::evidence::DECLINE_MEMORY;
use crate::scheduler::dispatch::start_policy::NextStep;
use crate::scheduler::dispatch::streak::Blame;

/// How long a host is reported after a job last avoided it: until the next morning.
const REPORT_SECONDS: u64 = 24 * 3600;

pub(crate) struct AvoidedHosts(Option<PathBuf>);

#[derive(Serialize, Deserialize)]
struct AvoidedHost {
    host: HostName,
    cause: String,
    /// The Unix time at which the host is asked again.
    until: u64,
    #[serde(default)]
    blame: Blame,
    /// Whether a job has started there since.
    #[serde(default)]
    is_used: bool,
}

impl AvoidedHost {
    fn is_recent(&self) -> bool {
        clock::wall_seconds() < self.until.saturating_add(DECLINE_MEMORY.as_secs())
    }
}

impl AvoidedHosts {
    pub fn open(environment: &Environment) -> Self {
        JobStore::open(environment).map_or(Self(None), |store| Self::of_store(&store))
    }

    pub fn of_store(store: &JobStore) -> Self {
        Self(Some(store.path().join("avoided")))
    }

    /// Other jobs avoid the host for `delay` too.
    pub fn add(&self, host: &HostView, cause: &str, delay: Duration, blame: Blame) {
        let until = clock::wall_seconds() + delay.as_secs();
        // Another launch may have recorded a later answer first.
        if self.read(host.id).is_some_and(|entry| entry.until > until && entry.blame > blame) {
            return;
        }

        self.write(
            host.id,
            &AvoidedHost { host: host.name.clone(), cause: cause.to_owned(), until, blame, is_used: false },
        );
    }

    /// The Unix time until which the host was last avoided.
    pub fn avoided_until(&self, host: NodeId) -> Option<u64> {
        Some(self.read(host)?.until)
    }

    /// Stops reporting a host that has started a job. That job may still fail.
    ///
    /// `until_at_login` is the result of [`Self::avoided_until`] before the job was sent. A later decline stays reported.
    pub fn mark_used(&self, host: NodeId, until_at_login: Option<u64>) {
        match self.read(host) {
            Some(entry) if Some(entry.until) > until_at_login => {}
            Some(entry) if !entry.is_recent() => self.remove(host),
            Some(entry) if !entry.is_used => self.write(host, &AvoidedHost { is_used: true, ..entry }),
            _ => {}
        }
    }

    pub fn remove(&self, host: NodeId) {
        let _ = self.file(host).map(fs::remove_file);
    }

    /// Whether the host has declined a job, and the blame is still open.
    pub fn is_suspected(&self, host: NodeId) -> bool {
        self.read(host).is_some_and(|entry| entry.blame == Blame::Suspected)
    }

    pub fn declining_hosts(&self) -> BTreeSet<NodeId> {
        self.entries().filter(|(_, entry)| entry.is_recent()).map(|(host, _)| host).collect()
    }

    /// The hosts that need not be asked yet, with the causes.
    pub fn current(&self) -> Vec<(NodeId, NextStep, String)> {
        let now = clock::wall_seconds();
        let step = |entry: &AvoidedHost| NextStep::Avoid(Duration::from_secs(entry.until - now), entry.blame);
        let current = self.entries().filter(|(_, entry)| entry.until > now);
        current.map(|(host, entry)| (host, step(&entry), entry.cause)).collect()
    }

    /// One line for each host that was avoided recently.
    pub fn warnings(&self) -> Vec<String> {
        let describe = |AvoidedHost { host, cause, blame, .. }| {
            let line = format!("your jobs have been avoiding {host}: {cause}");
            match blame {
                Blame::Suspected => line,
                Blame::Confirmed => {
                    format!("{line}; to use it again now, run: peermon run --where 'name == {host}' true")
                }
            }
        };

        let is_reported = |entry: &AvoidedHost| !entry.is_used && clock::wall_seconds() < entry.until + REPORT_SECONDS;
        let mut lines: Vec<String> = self.entries().map(|(_, entry)| entry).filter(is_reported).map(describe).collect();
        lines.sort_unstable();
        lines
    }

    fn entries(&self) -> impl Iterator<Item = (NodeId, AvoidedHost)> {
        self.0.iter().flat_map(|directory| nfs::read_dir(directory)).flatten().flatten().filter_map(|file| {
            let host = NodeId::from_u64(file.file_name().to_str()?.parse().ok()?);
            Some((host, self.read(host)?))
        })
    }

    fn read(&self, host: NodeId) -> Option<AvoidedHost> {
        serde_json::from_slice(&fs::read(self.file(host)?).ok()?).ok()
    }

    fn write(&self, host: NodeId, entry: &AvoidedHost) {
        if let (Some(path), Ok(bytes)) = (self.file(host), serde_json::to_vec(entry)) {
            let _ = atomic_file::create_parent_dirs(&path).and_then(|()| atomic_file::write_unsynced(&path, bytes));
        }
    }

    fn file(&self, host: NodeId) -> Option<PathBuf> {
        Some(self.0.as_ref()?.join(host.as_u64().to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decline_after_the_login_stays_reported() {
        let dir = tempfile::tempdir().unwrap();
        let hosts = AvoidedHosts(Some(dir.path().to_owned()));
        let host = NodeId::from_u64(3);
        let entry = AvoidedHost {
            host: "node3".parse().unwrap(),
            cause: "jobs fail".to_owned(),
            until: clock::wall_seconds() + 60,
            blame: Blame::Suspected,
            is_used: false,
        };

        let until_at_login = hosts.avoided_until(host);
        hosts.write(host, &entry);
        hosts.mark_used(host, until_at_login);
        assert_eq!(hosts.warnings().len(), 1);

        hosts.mark_used(host, hosts.avoided_until(host));
        assert!(hosts.warnings().is_empty());
    }
}
