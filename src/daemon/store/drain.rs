//! Saves the drain that `peermon drain` sets, so that the host still gets no new work after a restart of the daemon.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::thread;
use std::time::Duration;

use crossbeam::channel;
use serde::{Deserialize, Serialize};
use tracing::warn;

use crate::facts::{Drain, HostFacts};
use crate::os::clock;
use crate::os::fs::atomic_file;
use crate::wire::client::DrainOrder;

/// Write timeout, so that a hung disk does not block clients.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// The contents of the drain file. Times are Unix seconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DrainRecord {
    pub by: String,
    pub reason: String,
    since: u64,
    until: Option<u64>,
}

impl DrainRecord {
    pub fn new(order: DrainOrder) -> Self {
        let DrainOrder { by, reason, until } = order;
        Self { by, reason, since: clock::wall_seconds(), until }
    }

    /// Adds the drain to this host's facts unless it has expired.
    pub fn add_to_facts(&self, facts: &mut HostFacts) {
        let now = clock::wall_seconds();
        if self.until.is_none_or(|until| now < until) {
            let seconds = now.saturating_sub(self.since);
            Drain { until: self.until, ..Drain::new(&self.by, &self.reason, seconds, facts.uptime_seconds) }
                .add_to_facts(facts);
        }
    }
}

/// Reads the saved drain. An unreadable file still shows that the host was drained, so it counts as a drain.
pub(crate) fn read(path: &Path) -> Option<DrainRecord> {
    load(path).unwrap_or_else(|error| {
        warn!("cannot read {}: {error}; this host stays drained until you run 'peermon undrain'", path.display());
        let mtime_seconds = fs::metadata(path).ok().and_then(|file| u64::try_from(file.mtime()).ok());
        let since = mtime_seconds.unwrap_or_else(clock::wall_seconds);
        Some(DrainRecord {
            by: "peermon".to_owned(),
            reason: "the drain file is unreadable".to_owned(),
            since,
            until: None,
        })
    })
}

fn load(path: &Path) -> io::Result<Option<DrainRecord>> {
    Ok(super::read(path)?.map(|bytes| serde_json::from_slice(&bytes)).transpose()?)
}

/// Saves the drain atomically, or removes the file if there is none.
pub(crate) fn write(path: &Path, record: Option<&DrainRecord>) -> io::Result<()> {
    let text = record.map(|record| serde_json::to_string(record).expect("strings and numbers serialise"));
    let target = path.to_owned();
    let (sender, result_receiver) = channel::unbounded();
    thread::Builder::new().name("drain".to_owned()).spawn(move || {
        // The caller may have timed out.
        let _ = sender.send(replace_or_remove_file(&target, text));
    })?;

    let result = result_receiver.recv_timeout(WRITE_TIMEOUT).unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    if let Err(error) = &result {
        warn!("cannot save the drain state to {}: {error}", path.display());
    }
    result
}

fn replace_or_remove_file(path: &Path, text: Option<String>) -> io::Result<()> {
    // Move an unreadable file aside instead of overwriting it. `read` leaves it in place, so that it keeps the host
    // drained across restarts.
    if load(path).is_err() {
        super::rename_unreadable_file(path)?;
    }
    match text {
        Some(text) => atomic_file::create_parent_dirs(path).and_then(|()| atomic_file::replace(path, text)),
        None => fs::remove_file(path).or_else(|error| match error.kind() {
            io::ErrorKind::NotFound => Ok(()),
            _ => Err(error),
        }),
    }
}
