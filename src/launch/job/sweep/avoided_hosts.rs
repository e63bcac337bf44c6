//! The hosts that a user's jobs avoid: one file for each, in `avoided` below the job records.
//!
//! They tell the user, and spare other jobs the login. Writes may fail: the host is then asked again.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::config::Environment;
use crate::launch::job::records::JobStore;
use crate::model::{HostName, HostView, NodeId};
use crate::os::clock;
use crate::os::fs::{atomic_file, nfs};

/// How long a host is reported after a job last avoided it: until the next morning.
const REPORT_SECONDS: u64 = 24 * 3600;

pub(crate) struct AvoidedHosts(Option<PathBuf>);

#[derive(Serialize, Deserialize)]
struct AvoidedHost {
    host: HostName,
    cause: String,
    /// The Unix time at which the host is asked again.
    until: u64,
}

impl AvoidedHosts {
    pub fn open(environment: &Environment) -> Self {
        JobStore::open(environment).map_or(Self(None), |store| Self::of_store(&store))
    }

    pub fn of_store(store: &JobStore) -> Self {
        Self(Some(store.path().join("avoided")))
    }

    /// Other jobs avoid the host for `delay` too.
    pub fn add(&self, host: &HostView, cause: &str, delay: Duration) {
        let until = clock::wall_seconds() + delay.as_secs();
        let entry = AvoidedHost { host: host.name.clone(), cause: cause.to_owned(), until };
        if let (Some(path), Ok(bytes)) = (self.file(host.id), serde_json::to_vec(&entry)) {
            let _ = atomic_file::create_parent_dirs(&path).and_then(|()| atomic_file::write_unsynced(&path, bytes));
        }
    }

    pub fn remove(&self, host: NodeId) {
        let _ = self.file(host).map(fs::remove_file);
    }

    /// Returns whether there was any host.
    pub fn clear(&self) -> bool {
        self.entries().map(|(host, _)| self.remove(host)).count() > 0
    }

    /// The hosts that need not be asked yet, and for how long.
    pub fn current(&self) -> Vec<(NodeId, Duration)> {
        let now = clock::wall_seconds();
        let current = self.entries().filter(|(_, entry)| entry.until > now);
        current.map(|(host, entry)| (host, Duration::from_secs(entry.until - now))).collect()
    }

    /// One line for each host that was avoided recently.
    pub fn warnings(&self) -> Vec<String> {
        let recent = self.entries().filter(|(_, entry)| clock::wall_seconds() < entry.until + REPORT_SECONDS);
        let mut lines: Vec<String> =
            recent.map(|(_, entry)| format!("your jobs have been avoiding {}: {}", entry.host, entry.cause)).collect();
        lines.sort_unstable();
        lines
    }

    fn entries(&self) -> impl Iterator<Item = (NodeId, AvoidedHost)> {
        self.0.iter().flat_map(|directory| nfs::read_dir(directory)).flatten().flatten().filter_map(|file| {
            let host = NodeId::from_u64(file.file_name().to_str()?.parse().ok()?);
            Some((host, serde_json::from_slice(&fs::read(file.path()).ok()?).ok()?))
        })
    }

    fn file(&self, host: NodeId) -> Option<PathBuf> {
        Some(self.0.as_ref()?.join(host.as_u64().to_string()))
    }
}
