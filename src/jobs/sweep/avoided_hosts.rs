//! Lets a user's jobs skip a host on which they keep failing, without logging in to it first.
//!
//! After several quick failures, a host *declines* the user's jobs for a while. The job that gets this answer stores it
//! here, in one file per host. Later unattended jobs read the file, and prefer other hosts until the time `until`,
//! which is at most a minute away. `peermon jobs` warns about the host for a day.
//!
//! A foreground job that succeeds on the host removes the entry. If a write fails, the host is simply asked again.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::wall_clock;
use crate::config::Environment;
use crate::jobs::ignore_error;
use crate::jobs::records::JobStore;
use crate::model::{HostName, HostView, NodeId};
use crate::os::clock;
use crate::os::fs::{atomic_file, nfs};
use crate::scheduler::dispatch::avoidance::Avoidance;
use crate::scheduler::dispatch::start_policy::NextStep;
use crate::scheduler::dispatch::streak::Blame;

/// How long the warning lasts after `until`, so that the user sees it the next morning.
const REPORT_SECONDS: u64 = 24 * 3600;

/// The directory of the files, or `None` if the job records cannot be opened.
pub(crate) struct AvoidedHosts(Option<PathBuf>);

#[derive(Serialize, Deserialize)]
struct AvoidedHost {
    host: HostName,
    cause: String,
    #[serde(flatten)]
    state: Avoidance,
}

impl AvoidedHosts {
    pub fn open(environment: &Environment) -> Self {
        JobStore::open(environment).map_or(Self(None), |store| Self::of_store(&store))
    }

    pub fn of_store(store: &JobStore) -> Self {
        Self(Some(store.path().join("avoided")))
    }

    /// Notes that the host declines jobs for `pause`, which is zero if it merely could not start a queued job. `blame`
    /// says how sure it is that the host is at fault.
    pub fn add(&self, host: &HostView, cause: &str, pause: Duration, blame: Blame) {
        let previous = self.get(host.id).unwrap_or_default();
        let state = previous.after_decline(wall_clock(), pause, blame);
        if state != previous {
            self.write(host.id, &AvoidedHost { host: host.name.clone(), cause: cause.to_owned(), state });
        }
    }

    pub fn get(&self, host: NodeId) -> Option<Avoidance> {
        Some(self.read(host)?.state)
    }

    pub fn find_by_name(&self, name: &str) -> Option<Avoidance> {
        let entries = self.entries().filter(|(_, entry)| entry.host.as_str() == name);
        entries.map(|(_, entry)| entry.state).max_by_key(|state| state.until)
    }

    /// Notes that the user has cancelled jobs that waited for these hosts. Later jobs tell each host, which may then
    /// stop declining early.
    pub fn record_cancellation(&self, names: &BTreeSet<String>) {
        for (host, entry) in self.entries().filter(|(_, entry)| names.contains(entry.host.as_str())) {
            self.write(host, &AvoidedHost { state: entry.state.after_cancellation(wall_clock()), ..entry });
        }
    }

    /// Ends the warning about a host that has started a detached job, by setting `is_used` or removing the entry.
    ///
    /// `until_at_login` is the entry's `until` from before the job was sent.
    pub fn mark_used(&self, host: NodeId, until_at_login: Option<u64>) {
        match self.read(host) {
            // The host has declined another job meanwhile.
            Some(entry) if Some(entry.state.until) > until_at_login => {}
            Some(entry) if !entry.state.is_recent(wall_clock()) => self.remove(host),
            // Keep an entry of the last 30 minutes, because the job may still fail.
            Some(mut entry) if !entry.state.is_used => {
                entry.state.is_used = true;
                self.write(host, &entry);
            }
            _ => {}
        }
    }

    pub fn remove(&self, host: NodeId) {
        let _ = self.file(host).map(fs::remove_file);
    }

    /// The hosts whose entry is *recent*: its `until` is less than 30 minutes ago, or still to come. A job with
    /// an unknown result on such a host is not assumed to have succeeded.
    pub fn declining_hosts(&self) -> BTreeSet<NodeId> {
        self.entries().filter(|(_, entry)| entry.state.is_recent(wall_clock())).map(|(host, _)| host).collect()
    }

    /// The hosts to skip now, each with the time left to `until` (as `NextStep::Avoid`) and the cause.
    pub fn current(&self) -> Vec<(NodeId, NextStep, String)> {
        self.entries().filter_map(|(host, entry)| Some((host, entry.state.step(wall_clock())?, entry.cause))).collect()
    }

    pub fn warnings(&self) -> Vec<String> {
        let describe = |AvoidedHost { host, cause, state }| {
            let line = format!("your jobs have been avoiding {host}: {cause}");
            match state.blame {
                Blame::Suspected => line,
                Blame::Confirmed => {
                    format!("{line}; to use it again now, run: peermon run --where 'name == {host}' true")
                }
            }
        };

        let is_reported =
            |entry: &AvoidedHost| !entry.state.is_used && clock::wall_seconds() < entry.state.until + REPORT_SECONDS;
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
            ignore_error(
                "remember the avoided host",
                atomic_file::create_parent_dirs(&path).and_then(|()| atomic_file::write_unsynced(&path, bytes)),
            );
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
    fn released_entry_keeps_its_keys() {
        let released =
            serde_json::json!({"host": "node3", "cause": "x", "until": 7, "blame": "Confirmed", "is_used": true});
        let entry: AvoidedHost = serde_json::from_str(&released.to_string()).unwrap();
        let written = serde_json::to_value(entry).unwrap();
        assert!(released.as_object().unwrap().iter().all(|(key, value)| written[key] == *value), "{written}");
    }

    #[test]
    fn decline_after_the_login_stays_reported() {
        let dir = tempfile::tempdir().unwrap();
        let hosts = AvoidedHosts(Some(dir.path().to_owned()));
        let host = NodeId::from_u64(3);
        let entry = AvoidedHost {
            host: "node3".parse().unwrap(),
            cause: "jobs fail".to_owned(),
            state: Avoidance::default().after_decline(wall_clock(), Duration::from_secs(60), Blame::Suspected),
        };

        let until_at_login = hosts.get(host).map(|state| state.until);
        hosts.write(host, &entry);
        hosts.mark_used(host, until_at_login);
        assert_eq!(hosts.warnings().len(), 1);

        hosts.mark_used(host, Some(entry.state.until));
        assert!(hosts.warnings().is_empty());
    }
}
