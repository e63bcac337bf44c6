//! Keeps the history of all hosts in memory, and reads and writes its files. The client thread owns the store.
//!
//! The core thread sends a sample of the host table for each 5 s *step*. With each sample, the store also handles
//! *backfill*: the messages with which daemons fetch the history that they missed from their peers.
//!
//! The `Recorder` decides what to write to the *current* file. In case the clock is wrong, the file that the daemon
//! started from is kept as *previous*. A file whose date does not fit the clock is *set aside*.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use crossbeam::channel::{self, Receiver, RecvTimeoutError};
use tracing::warn;

use super::history_feed::{HistorySample, ReceivedBackfill};
use crate::config::sense::HistoryHours;
use crate::facts;
use crate::history::{
    Contact, FileRole, FileWrite, History, HistoryFile, LivePeer, OomKillCount, Recorder, STEP_DURATION,
};
use crate::model::{BackfillMessage, HostState, NodeId, Timestamp};
use crate::os::clock;
use crate::os::fs::atomic_file;

/// Time allowed for the final save. Service managers kill the daemon after 10 s.
pub(crate) const FINAL_SAVE_TIMEOUT: Duration = Duration::from_secs(3);

/// The stored count of out-of-memory kills is ignored if the file is older than this. After a longer stop, a warning
/// about the kills in between would suggest a shortage that is long over.
const OOM_KILL_AGE_SECONDS_MAX: i64 = 3_600;

#[derive(Debug)]
pub(crate) struct HistoryStore {
    recorder: Recorder,
    /// `None` if saving would overwrite an unreadable file that could not be moved.
    path: Option<PathBuf>,
    boot_id: Option<String>,
    /// Receives the outcome of the writes that are in progress.
    writing: Option<Receiver<io::Result<()>>>,
    /// Whether the last writes failed. Only the first of a series of failures is logged.
    is_failing: bool,
    backfill_receiver: Receiver<ReceivedBackfill>,
    samples: Receiver<HistorySample>,
}

impl HistoryStore {
    /// Restores the saved history, or starts empty.
    pub fn open(
        now: Timestamp,
        path: PathBuf,
        hours: u16,
        should_record_users: bool,
        backfill_receiver: Receiver<ReceivedBackfill>,
        samples: Receiver<HistorySample>,
    ) -> Self {
        // Start the steps on a whole second of the wall clock. Clients date a step by subtracting its age in whole
        // seconds from that clock, so any other start would make the date vary between queries.
        let wall_time = wall_time_at(now);
        let start = now.before(Duration::from_micros(wall_time.subsec_micros().into()));
        let mut recorder = Recorder::new(History::new(start, hours, should_record_users), start, wall_time.as_secs());
        recorder.machine_id = machine_id();
        let can_save = match restore(&mut recorder, &path) {
            Ok(()) => true,
            Err(error) => {
                warn!("cannot restore history from {}: {error}", path.display());
                replace_unreadable_file(&mut recorder, &path)
            }
        };

        Self {
            recorder,
            path: can_save.then_some(path),
            boot_id: procfs::sys::kernel::random::boot_id().ok(),
            writing: None,
            is_failing: false,
            backfill_receiver,
            samples,
        }
    }

    pub fn next_sample_deadline(&self) -> Timestamp {
        self.history().next_sample_time()
    }

    /// The kernel's count of out-of-memory kills, as the previous daemon of this boot last stored it.
    pub fn previous_oom_kills(&self) -> Option<u64> {
        let stored = self.recorder.oom_kills.as_ref()?;
        let is_recent = self.recorder.file_age_seconds? <= OOM_KILL_AGE_SECONDS_MAX;
        (is_recent && self.boot_id.as_ref() == Some(&stored.boot_id)).then_some(stored.count)
    }

    /// Records the core's sample, if there is a new one. Returns the backfill messages to send.
    pub fn record_pending_sample(&mut self, now: Timestamp) -> Vec<(NodeId, BackfillMessage)> {
        let Ok(HistorySample { taken_at, local_id, silence, is_isolated, since_long_stall, oom_kills, rows }) =
            self.samples.try_recv()
        else {
            return Vec::new();
        };

        // If the wall clock has been corrected, the recorder may need the earlier files to date the history again.
        let read = |role| load_earlier(self.path.as_deref()?, role);
        if let Err(error) = self.recorder.follow_clock(now, wall_time_at(now).as_secs(), read) {
            warn!("cannot date the stored history by the corrected clock: {error}");
        }
        if let (Some(count), Some(boot_id)) = (oom_kills, &self.boot_id) {
            self.recorder.oom_kills = Some(OomKillCount { boot_id: boot_id.clone(), count });
        }

        let hosts = rows.iter().map(|row| facts::host_view_from_row(row, taken_at));
        self.recorder.history.set_contact(Contact { local_id, silence, is_isolated });
        if since_long_stall.is_some_and(|elapsed| elapsed <= STEP_DURATION) {
            self.recorder.history.record_stall();
        }
        self.recorder.history.record_host_samples(taken_at, hosts.clone());
        // Start new writes only if the previous ones have finished, without waiting for them.
        if self.wait_for_writes(Duration::ZERO) {
            let writes = self.recorder.due_writes();
            self.write_in_background(writes);
        }

        let peers = hosts.filter(|host| host.state == HostState::Fresh && host.id != local_id);
        let peers = peers.map(|host| LivePeer { id: host.id, uptime_seconds: host.uptime_seconds.unwrap_or(0) });
        let mut outgoing = self.handle_backfill_messages();
        outgoing.extend(self.recorder.history.next_backfill_request(clock::now(), local_id, || peers.collect()));
        outgoing
    }

    /// Processes the queued backfill messages and returns the replies.
    fn handle_backfill_messages(&mut self) -> Vec<(NodeId, BackfillMessage)> {
        let mut outgoing = Vec::new();
        // All replies of one step share a limit on pieces. Messages that arrive during this loop wait for the next
        // step.
        let mut pieces_sent = 0;
        for (received_at, peer, message) in self.backfill_receiver.try_iter().take(self.backfill_receiver.len()) {
            let replies = self.recorder.history.handle_backfill_message(received_at, peer, &message, &mut pieces_sent);
            outgoing.extend(replies.into_iter().map(|piece| (peer, piece)));
        }
        outgoing
    }

    pub fn history(&self) -> &History {
        &self.recorder.history
    }

    pub fn shutdown(&mut self) {
        self.record_pending_sample(clock::now());

        let started = Instant::now();
        if self.wait_for_writes(FINAL_SAVE_TIMEOUT) {
            let writes = self.recorder.final_writes();
            self.write_in_background(writes);
        }
        if !self.wait_for_writes(FINAL_SAVE_TIMEOUT.saturating_sub(started.elapsed())) {
            warn!("saving history timed out; its last minutes may be lost");
        }
    }

    /// Writes in a separate thread, because the disk may hang.
    fn write_in_background(&mut self, writes: Vec<FileWrite>) {
        if writes.is_empty() {
            return;
        }
        let Some(path) = self.path.clone() else { return };

        let (sender, outcome) = channel::bounded(1);
        let task = move || sender.send(writes.iter().try_for_each(|write| perform(&path, write)));
        match thread::Builder::new().name("history".to_owned()).spawn(task) {
            Ok(_) => self.writing = Some(outcome),
            Err(error) => self.finish_writes(Err(error)),
        }
    }

    /// Returns whether no write is in progress any more.
    fn wait_for_writes(&mut self, timeout: Duration) -> bool {
        match self.writing.as_ref().map(|outcome| outcome.recv_timeout(timeout)) {
            None => {}
            Some(Err(RecvTimeoutError::Timeout)) => return false,
            Some(Err(error)) => self.finish_writes(Err(io::Error::other(error))),
            Some(Ok(outcome)) => self.finish_writes(outcome),
        }
        true
    }

    fn finish_writes(&mut self, outcome: io::Result<()>) {
        if let (Err(error), Some(path)) = (&outcome, &self.path)
            && !self.is_failing
        {
            warn!("cannot save history to {}: {error}", path.display());
        }
        self.writing = None;
        self.is_failing = outcome.is_err();
        self.recorder.finish_writes(outcome.is_ok());
    }
}

/// The Unix time of a recent moment.
fn wall_time_at(time: Timestamp) -> Duration {
    Duration::from_micros(clock::unix_micros()).saturating_sub(clock::now().since(time))
}

/// Writes the file from which a daemon that starts now restores `history`.
pub(crate) fn write_history_file(path: &Path, history: &History) -> io::Result<()> {
    atomic_file::create_parent_dirs(path)?;
    atomic_file::write_unsynced(path, HistoryFile::of(history, clock::wall_seconds()).into_bytes())
}

/// How many hosts the file at `path` has a log of, if it can be read.
pub(crate) fn recorded_host_count(path: &Path) -> Option<usize> {
    let file = load(path).ok()??;
    let now = clock::now();
    let mut recorder = Recorder::new(History::new(now, HistoryHours::MAX, false), now, clock::wall_seconds());
    recorder.open(vec![(FileRole::Current, file)]).ok()?;
    (!recorder.has_set_file_aside()).then(|| recorder.history.logged_host_count())
}

pub(super) fn path_of(current: &Path, role: FileRole) -> PathBuf {
    match role {
        FileRole::Current => current.to_owned(),
        FileRole::Previous => current.with_extension("history.previous"),
        FileRole::SetAside => current.with_extension("history.aside"),
    }
}

fn perform(current: &Path, write: &FileWrite) -> io::Result<()> {
    match write {
        FileWrite::Append(bytes) => write_synced(OpenOptions::new().append(true).open(current)?, bytes),
        FileWrite::Replace(role, bytes) => {
            atomic_file::create_parent_dirs(current)?;
            // With a fixed name, the remains of interrupted saves do not pile up.
            let new = current.with_extension("history.new");
            let _ = fs::remove_file(&new);
            write_synced(OpenOptions::new().write(true).create_new(true).mode(0o600).open(&new)?, bytes)?;
            fs::rename(&new, path_of(current, *role))?;
            atomic_file::sync_parent_dir(current);
            Ok(())
        }
    }
}

fn write_synced(mut file: File, bytes: &[u8]) -> io::Result<()> {
    file.write_all(bytes)?;
    file.sync_data()
}

fn load(path: &Path) -> io::Result<Option<HistoryFile>> {
    super::read(path)?.map(|bytes| HistoryFile::parse(&bytes)).transpose().map_err(io::Error::other)
}

fn load_earlier(current: &Path, role: FileRole) -> Option<HistoryFile> {
    let path = path_of(current, role);
    load(&path).unwrap_or_else(|error| {
        warn!("ignoring {}: {error}", path.display());
        None
    })
}

fn earlier_files(current: &Path) -> Vec<(FileRole, HistoryFile)> {
    let roles = [FileRole::Previous, FileRole::SetAside];
    roles.into_iter().filter_map(|role| Some((role, load_earlier(current, role)?))).collect()
}

fn restore(recorder: &mut Recorder, path: &Path) -> io::Result<()> {
    // Deleting the current file starts a new history.
    let Some(file) = load(path)? else { return Ok(()) };
    if file.is_cut_short {
        warn!("the end of {} is damaged; restoring the history before it", path.display());
    }

    let mut files = earlier_files(path);
    files.push((FileRole::Current, file));
    recorder.open(files).map_err(io::Error::other)?;

    if recorder.has_set_file_aside() {
        warn!("the date of {} does not fit the clock; it is kept until the clock is corrected", path.display());
    } else if let Some(age @ ..-1) = recorder.file_age_seconds {
        // The file is dated at least two seconds in the future.
        warn!(
            "the clock is {} s behind {}; until it is corrected, that history counts as just saved",
            -age,
            path.display()
        );
    }
    Ok(())
}

/// Moves the file away and continues an earlier one, if there is any. Returns whether `path` may be written.
fn replace_unreadable_file(recorder: &mut Recorder, path: &Path) -> bool {
    if let Err(error) = recorder.open(earlier_files(path)) {
        warn!("cannot restore the history of the previous start either: {error}");
    }
    let outcome = super::rename_unreadable_file(path);
    if let Err(error) = &outcome {
        warn!("history will not be saved: cannot move {}: {error}", path.display());
    }
    outcome.is_ok()
}

fn machine_id() -> Option<String> {
    fs::read_to_string("/etc/machine-id").ok()
}

/// Whether the history file at `path` is known to come from another machine.
pub(super) fn is_from_other_machine(path: &Path) -> bool {
    let Ok(Some(file)) = load(path) else { return false };
    file.machine_id().is_some() && file.machine_id() != machine_id().as_deref()
}
