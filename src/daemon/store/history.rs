//! Keeps the history of all hosts in memory and saves it across restarts.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use crossbeam::channel::{self, Receiver, RecvTimeoutError};
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::history_feed::HistorySample;
use crate::cluster::history::{Contact, History, RestoreError};
use crate::facts;
use crate::model::{BackfillMessage, HostState, NodeId, Timestamp};
use crate::os::clock;
use crate::os::fs::atomic_file;

/// Time between saves, and so the most history that a crash loses.
const SAVE_INTERVAL: Duration = Duration::from_secs(3_600);

/// Time allowed for the final save.
const FINAL_SAVE_TIMEOUT: Duration = Duration::from_millis(250);

/// The contents of the history file. Its age comes from the wall clock, because the monotonic clock resets at boot.
#[derive(Serialize, Deserialize)]
struct HistoryFile {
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
    last_save_time: Timestamp,
    /// Incoming backfill messages.
    backfill_receiver: Receiver<(NodeId, BackfillMessage)>,
    samples: Receiver<HistorySample>,
}

impl HistoryStore {
    /// Restores the saved history, or starts empty.
    pub fn open(
        now: Timestamp,
        path: PathBuf,
        hours: u16,
        should_record_users: bool,
        backfill_receiver: Receiver<(NodeId, BackfillMessage)>,
        samples: Receiver<HistorySample>,
    ) -> Self {
        let new_history = || History::new(now, hours, should_record_users);
        let (history, can_save) = match restore_history(now, &path, new_history()) {
            Ok(history) => (history, true),
            Err(error) => {
                warn!("cannot restore history from {}: {error}", path.display());
                let rename_result = super::rename_unreadable_file(&path);
                if let Err(error) = &rename_result {
                    warn!("history will not be saved: cannot move {}: {error}", path.display());
                }
                (new_history(), rename_result.is_ok())
            }
        };
        Self { history, path: can_save.then_some(path), last_save_time: now, backfill_receiver, samples }
    }

    pub fn next_sample_deadline(&self) -> Timestamp {
        self.history.next_sample_time()
    }

    /// Records the core's sample, if there is a new one. Returns the backfill messages to send.
    pub fn record_pending_sample(&mut self, now: Timestamp) -> Vec<(NodeId, BackfillMessage)> {
        let Ok(HistorySample { taken_at, local_id, silence, is_isolated, rows }) = self.samples.try_recv() else {
            return Vec::new();
        };

        self.history.set_contact(Contact { local_id, silence, is_isolated });
        self.history.record_host_samples(taken_at, rows.iter().map(|row| facts::host_view_from_row(row, taken_at)));
        if now.since(self.last_save_time) >= SAVE_INTERVAL {
            self.last_save_time = now;
            self.save_in_background();
        }

        let fresh_host_ids = rows.iter().filter(|row| row.state == HostState::Fresh).map(|row| row.card.id);
        self.handle_backfill_messages(now, local_id, || fresh_host_ids.filter(|id| *id != local_id).collect())
    }

    /// Processes backfill messages and returns those to send. `live_peers` lists the live peers.
    fn handle_backfill_messages(
        &mut self,
        now: Timestamp,
        local_id: NodeId,
        live_peers: impl FnOnce() -> Vec<NodeId>,
    ) -> Vec<(NodeId, BackfillMessage)> {
        let mut outgoing = Vec::new();
        let mut reply_count = 0;
        while let Ok((peer, message)) = self.backfill_receiver.try_recv() {
            let replies = self.history.handle_backfill_message(now, peer, &message, &mut reply_count);
            outgoing.extend(replies.into_iter().map(|piece| (peer, piece)));
        }
        outgoing.extend(self.history.next_backfill_request(now, local_id, live_peers));
        outgoing
    }

    pub fn history(&self) -> &History {
        &self.history
    }

    /// Saves the history at shutdown.
    pub fn shutdown(&self) {
        if self.save_in_background().recv_timeout(FINAL_SAVE_TIMEOUT) == Err(RecvTimeoutError::Timeout) {
            warn!("saving history timed out; up to an hour of it may be lost");
        }
    }

    /// Saves in a separate thread, because the disk may hang.
    fn save_in_background(&self) -> Receiver<()> {
        let (sender, done) = channel::unbounded();
        let Some(path) = self.path.clone() else { return done };

        let wall_seconds = clock::wall_seconds();
        let encoded_history = self.history.save();
        let task = move || {
            if let Err(error) =
                save(&path, &HistoryFile { wall_seconds, past: encoded_history, machine_id: machine_id() })
            {
                warn!("cannot save history to {}: {error}", path.display());
            }
            let _ = sender.send(());
        };
        if let Err(error) = thread::Builder::new().name("history".to_owned()).spawn(task) {
            warn!("cannot save history: {error}");
        }
        done
    }
}

/// Writes the file from which a daemon that starts now restores `history`.
pub(crate) fn write_history_file(path: &Path, history: &History) -> io::Result<()> {
    save(path, &HistoryFile { wall_seconds: clock::wall_seconds(), past: history.save(), machine_id: machine_id() })
}

fn save(path: &Path, file: &HistoryFile) -> io::Result<()> {
    atomic_file::create_parent_dirs(path)?;
    // Unbuffered, because nearly all of the file is one byte string.
    atomic_file::write_unsynced_with(path, |output| match ciborium::into_writer(file, output) {
        Err(ciborium::ser::Error::Io(error)) => Err(error),
        result => result.map_err(io::Error::other),
    })
}

fn load(path: &Path) -> io::Result<Option<HistoryFile>> {
    let file = super::read(path)?.map(|bytes| ciborium::from_reader(&*bytes));
    file.transpose().map_err(|_| io::Error::other(RestoreError::Damaged))
}

fn restore_history(now: Timestamp, path: &Path, empty_history: History) -> io::Result<History> {
    let Some(file) = load(path)? else { return Ok(empty_history) };
    let now_seconds = clock::wall_seconds();
    if now_seconds < file.wall_seconds {
        let clock_lag_seconds = file.wall_seconds - now_seconds;
        warn!("the clock is {clock_lag_seconds} s behind {}; treating that history as just saved", path.display());
    }
    empty_history
        .restore_from_bytes(now, &file.past, Duration::from_secs(now_seconds.saturating_sub(file.wall_seconds)))
        .map_err(io::Error::other)
}

fn machine_id() -> Option<String> {
    fs::read_to_string("/etc/machine-id").ok()
}

/// Whether the history file at `path` is known to come from another machine.
pub(super) fn is_from_other_machine(path: &Path) -> bool {
    load(path).ok().flatten().is_some_and(|file| file.machine_id.is_some() && file.machine_id != machine_id())
}
