//! Remembers the last good answers of the name service and the user directory, so that jobs keep their environment during an outage.
//!
//! As in RFC 8767, a stored answer is used only if a fresh lookup finds nothing. That includes "no such name", which glibc also
//! reports for an outage under `hosts: files dns myhostname`.
//!
//! The file is only a cache. If it cannot be read, it counts as empty. If two jobs write it at once, a later lookup repeats the lost update.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::cli::ignore_error;
use crate::model::HostView;
use crate::os::clock;
use crate::os::fs::text_file::{self, AllowedFileTypes};
use crate::os::fs::{atomic_file, lock};
use crate::os::net::resolver;
use crate::os::process::privileges;

/// How long an answer is used. It outlasts a weekend.
const ANSWER_LIFETIME: Duration = Duration::from_secs(3 * 24 * 3600);

const REFRESH_INTERVAL: Duration = Duration::from_mins(10);

/// It covers two of glibc's retries, which come every 5 s.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(12);

/// The longest wait for another job's refresh.
const LOCK_TIMEOUT: Duration = Duration::from_secs(15);

/// The file of one user on one submitting host.
#[derive(Clone, Debug)]
pub(crate) struct KnownNames {
    path: PathBuf,
    /// The name of the user's account, if it has ever been found.
    pub account: Option<String>,
}

#[derive(Default, Serialize, Deserialize)]
struct Contents {
    account: Option<String>,
    hosts: BTreeMap<String, Entry>,
}

/// What is known about one name. The times are Unix seconds.
#[derive(Default, Serialize, Deserialize)]
struct Entry {
    /// The addresses of the latest answer that the host also advertised.
    addresses: Vec<IpAddr>,
    answered_at: u64,
    /// When a refresh last included the name, with or without an answer.
    refreshed_at: u64,
    /// When a refresh last found that the name does not exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    missing_at: Option<u64>,
}

/// What recent lookups have found for a host's name.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum LastAnswer {
    /// The name has resolved. These are those of its addresses that the host still advertises, which may be none.
    Resolved(Vec<IpAddr>),
    Missing,
}

impl KnownNames {
    /// Opens the file, and stores the account's name if that can be looked up.
    pub fn open(path: PathBuf) -> Self {
        let names = Self { path, account: None };
        let mut contents = names.read();
        if let Some(user) = privileges::current_user()
            && contents.account.as_ref() != Some(&user.name)
        {
            contents.account = Some(user.name);
            names.write(&contents);
        }
        Self { account: contents.account, ..names }
    }

    /// An answer with addresses takes precedence over a later one without, which may only be an outage.
    pub fn last_answer(&self, host: &HostView) -> Option<LastAnswer> {
        let entry = self.read().hosts.remove(host.name.as_str())?;
        if is_within(ANSWER_LIFETIME, entry.answered_at) {
            return Some(LastAnswer::Resolved(advertised(host, &entry.addresses)));
        }
        is_within(ANSWER_LIFETIME, entry.missing_at?).then_some(LastAnswer::Missing)
    }

    /// Stores the result of a lookup of the host's name.
    pub fn record(&self, host: &HostView, answer: &[IpAddr]) {
        let mut contents = self.read();
        if contents.entry(host).update(host, answer) {
            self.write(&contents);
        }
    }

    /// Resolves the names of all `hosts`, unless each was tried recently. Simultaneous jobs wait for one refresh.
    pub fn refresh(&self, mut hosts: Vec<&HostView>) {
        let is_fresh = || {
            let mut contents = self.read();
            hosts.iter().all(|host| is_within(REFRESH_INTERVAL, contents.entry(host).refreshed_at))
        };
        if is_fresh() {
            return;
        }
        let _lock = lock::wait_for_directory(&self.path.with_file_name(""), LOCK_TIMEOUT, is_fresh);
        if is_fresh() {
            return;
        }

        // A slow name service may not answer for all hosts in time, so the oldest answers are renewed first.
        let mut contents = self.read();
        hosts.sort_by_key(|host| contents.entry(host).answered_at);
        let names: Vec<&str> = hosts.iter().map(|host| host.name.as_str()).collect();
        let answers = resolver::resolve_with_retry(&names, REFRESH_TIMEOUT);

        // Other jobs may have written the file meanwhile.
        let mut contents = self.read();
        for host in hosts {
            let entry = contents.entry(host);
            entry.refreshed_at = clock::wall_seconds();
            if let Some(answer) = answers.get(host.name.as_str()) {
                entry.update(host, answer);
                entry.missing_at = answer.is_empty().then_some(entry.refreshed_at);
            }
        }
        contents.hosts.retain(|_, entry| is_within(ANSWER_LIFETIME, entry.answered_at.max(entry.refreshed_at)));
        self.write(&contents);
    }

    fn read(&self) -> Contents {
        let text = text_file::read_text(&self.path, AllowedFileTypes::RegularOnly).unwrap_or_default();
        serde_json::from_str(&text).unwrap_or_default()
    }

    fn write(&self, contents: &Contents) {
        let bytes = serde_json::to_vec(contents).expect("only strings and numbers");
        let result =
            atomic_file::create_parent_dirs(&self.path).and_then(|()| atomic_file::write_unsynced(&self.path, bytes));
        ignore_error("remember the results of lookups", result);
    }
}

impl Contents {
    fn entry(&mut self, host: &HostView) -> &mut Entry {
        self.hosts.entry(host.name.to_string()).or_default()
    }
}

impl Entry {
    /// Returns whether the entry has changed. An answer without addresses changes nothing, and neither does a repeated recent one.
    fn update(&mut self, host: &HostView, answer: &[IpAddr]) -> bool {
        let addresses = advertised(host, answer);
        if answer.is_empty() || addresses == self.addresses && is_within(REFRESH_INTERVAL, self.answered_at) {
            return false;
        }
        self.addresses = addresses;
        self.answered_at = clock::wall_seconds();
        true
    }
}

/// Those of `addresses` that the host advertises.
fn advertised(host: &HostView, addresses: &[IpAddr]) -> Vec<IpAddr> {
    host.addresses.iter().copied().filter(|address| addresses.contains(address)).collect()
}

fn is_within(limit: Duration, unix_seconds: u64) -> bool {
    clock::wall_seconds().abs_diff(unix_seconds) < limit.as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remembered_address_needs_both_lookup_and_host() {
        let directory = tempfile::tempdir().unwrap();
        let names = KnownNames::open(directory.path().join("login1"));
        let host = HostView::without_metrics("node1".parse().unwrap(), IpAddr::from([192, 0, 2, 1]), 0);
        let other_address = IpAddr::from([192, 0, 2, 99]);

        names.record(&host, &[host.address, other_address]);
        assert_eq!(names.last_answer(&host), Some(LastAnswer::Resolved(vec![host.address])));

        let moved_host = HostView { addresses: vec![other_address], ..host };
        assert_eq!(names.last_answer(&moved_host), Some(LastAnswer::Resolved(Vec::new())));
    }
}
