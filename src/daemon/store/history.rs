//! Keeps the history of all hosts in memory and saves it across restarts.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use crossbeam::channel::Receiver;
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::history_feed::HistorySample;
use crate::cluster::history::{History, RestoreError};
use crate::facts;
use crate::model::{HostState, LabPast, NodeId, PastQuestion, PastTalk, Timestamp};
use crate::os::clock;
use crate::os::fs::atomic_file;

/// Time between saves, and so the most history that a crash loses.
const SAVED_EACH: Duration = Duration::from_secs(3_600);

/// Time allowed for the final save.
const WRITING_MAX: Duration = Duration::from_millis(250);

/// The contents of the history file. Its age comes from the wall clock, because the monotonic clock resets at boot.
#[derive(Serialize, Deserialize)]
struct SavedFile {
    wall_seconds: u64,
    #[serde(with = "serde_bytes")]
    past: Vec<u8>,
    /// Distinguishes a renamed host from another host that shares the home directory.
    #[serde(default)]
    machine_id: Option<String>,
}

#[derive(Debug)]
pub(crate) struct HistoryStore {
    history: History,
    /// `None` if saving would overwrite an unreadable file that could not be moved.
    path: Option<PathBuf>,
    saved: Timestamp,
    /// Incoming backfill messages.
    heard: Receiver<(NodeId, PastTalk)>,
    samples: Receiver<HistorySample>,
}

impl HistoryStore {
    /// Restores the saved history, or starts empty.
    pub fn begin(
        now: Timestamp,
        path: PathBuf,
        hours: u8,
        has_people: bool,
        heard: Receiver<(NodeId, PastTalk)>,
        samples: Receiver<HistorySample>,
    ) -> Self {
        let new = || History::new(now, hours, has_people);
        let (history, may_save) = match restore(now, &path, new()) {
            Ok(history) => (history, true),
            Err(error) => {
                warn!("cannot restore history from {}: {error}", path.display());
                let moved = super::set_aside(&path)
                    .inspect_err(|error| warn!("history will not be saved: cannot move {}: {error}", path.display()));
                (new(), moved.is_ok())
            }
        };
        Self { history, path: may_save.then_some(path), saved: now, heard, samples }
    }

    pub fn due(&self) -> Timestamp {
        self.history.due()
    }

    /// Records the core's sample, if there is a new one. Returns the backfill messages to send.
    pub fn record(&mut self, now: Timestamp) -> Vec<(NodeId, PastTalk)> {
        let Ok(HistorySample { taken, own, rows }) = self.samples.try_recv() else { return Vec::new() };
        self.history.note(taken, rows.iter().map(|row| facts::view(row, taken)));
        if now.since(self.saved) >= SAVED_EACH {
            self.saved = now;
            drop(self.write());
        }
        let fresh = rows.iter().filter(|row| row.state == HostState::Fresh).map(|row| row.card.id);
        self.talk(now, own, || fresh.filter(|id| *id != own).collect())
    }

    /// Processes backfill messages and returns those to send. `living` lists the live peers.
    fn talk(&mut self, now: Timestamp, own: NodeId, living: impl FnOnce() -> Vec<NodeId>) -> Vec<(NodeId, PastTalk)> {
        let (mut said, mut answered) = (Vec::new(), 0);
        while let Ok((by, talk)) = self.heard.try_recv() {
            said.extend(self.history.hear(now, by, &talk, &mut answered).into_iter().map(|piece| (by, piece)));
        }
        said.extend(self.history.ask(now, own, living));
        said
    }

    pub fn tell(&self, now: Timestamp, question: &PastQuestion) -> LabPast {
        self.history.tell(now, question)
    }

    /// Saves the history at shutdown.
    pub fn end(&self) {
        if self.write().recv_timeout(WRITING_MAX) == Err(mpsc::RecvTimeoutError::Timeout) {
            warn!("saving history timed out; up to an hour of it may be lost");
        }
    }

    /// Saves in a separate thread, because the disk may hang.
    fn write(&self) -> mpsc::Receiver<()> {
        let (sender, written) = mpsc::channel();
        let Some(path) = self.path.clone() else { return written };
        let (wall_seconds, past) = (clock::wall_seconds(), self.history.save());
        let write = move || {
            if let Err(error) = save(&path, &SavedFile { wall_seconds, past, machine_id: machine_id() }) {
                warn!("cannot save history to {}: {error}", path.display());
            }
            let _ = sender.send(());
        };
        if let Err(error) = thread::Builder::new().name("history".to_owned()).spawn(write) {
            warn!("cannot save history: {error}");
        }
        written
    }
}

fn save(path: &Path, file: &SavedFile) -> io::Result<()> {
    let mut bytes = Vec::new();
    ciborium::into_writer(file, &mut bytes).map_err(io::Error::other)?;
    atomic_file::make_folder_of(path)?;
    atomic_file::pass(path, bytes)
}

fn load(path: &Path) -> io::Result<Option<SavedFile>> {
    let file = super::read(path)?.map(|bytes| ciborium::from_reader(&*bytes));
    file.transpose().map_err(|_| io::Error::other(RestoreError::Damaged))
}

fn restore(now: Timestamp, path: &Path, empty: History) -> io::Result<History> {
    let Some(file) = load(path)? else { return Ok(empty) };
    let wall = clock::wall_seconds();
    if wall < file.wall_seconds {
        let behind = file.wall_seconds - wall;
        warn!("the clock is {behind} s behind {}; treating that history as just saved", path.display());
    }
    empty
        .restored(now, &file.past, Duration::from_secs(wall.saturating_sub(file.wall_seconds)))
        .map_err(io::Error::other)
}

fn machine_id() -> Option<String> {
    fs::read_to_string("/etc/machine-id").ok()
}

/// Whether the history file at `path` is known to come from another machine.
pub(super) fn is_foreign(path: &Path) -> bool {
    load(path).ok().flatten().is_some_and(|file| file.machine_id.is_some() && file.machine_id != machine_id())
}
