//! What somebody said of this host with `peermon drain`: it outlives the daemon, in a small file.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::facts::{Drain, HostFacts};
use crate::os::{clock, new_file};
use crate::wire::client::DrainOrder;

/// A disk that takes longer hangs, and no client waits for it.
const WRITING_MAX: Duration = Duration::from_secs(1);

/// As it stands in the file. Times are seconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Drained {
    pub by: String,
    pub reason: String,
    since: u64,
    until: Option<u64>,
}

impl Drained {
    pub fn new(order: DrainOrder) -> Self {
        let DrainOrder { by, reason, until } = order;
        Self { by, reason, since: clock::wall_seconds(), until }
    }

    /// Adds to what this host says that it takes no work, as long as that holds.
    pub fn add_to(&self, facts: &mut HostFacts) {
        let now = clock::wall_seconds();
        if self.until.is_none_or(|until| now < until) {
            let seconds = now.saturating_sub(self.since);
            Drain::new(&self.by, &self.reason, seconds, facts.uptime_seconds).tell(facts);
        }
    }
}

/// What the file says; nothing where it says nothing that can be read.
pub(crate) fn read(path: &Path) -> Option<Drained> {
    serde_json::from_slice(&fs::read(path).ok()?).ok()
}

/// Writes it whole, or takes the file away.
pub(crate) fn write(path: &Path, drained: Option<&Drained>) -> io::Result<()> {
    let text = drained.map(|drained| serde_json::to_string(drained).expect("texts and numbers"));
    let (path, (sender, written)): (PathBuf, _) = (path.to_owned(), mpsc::channel());
    let write = move || {
        let wrote = match text {
            Some(text) => new_file::make_folder_of(&path).and_then(|()| new_file::replace(&path, text)),
            None => fs::remove_file(&path).or_else(|error| match error.kind() {
                io::ErrorKind::NotFound => Ok(()),
                _ => Err(error),
            }),
        };
        let _ = sender.send(wrote);
    };
    thread::Builder::new().name("drain".to_owned()).spawn(write)?;
    written.recv_timeout(WRITING_MAX).unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}
