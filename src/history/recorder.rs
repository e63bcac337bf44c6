//! Preserves the history across restarts, even if the clock is wrong at boot. The daemon asks this module which file to
//! continue, and what to write after each sample.
//!
//! Only the wall clock tells how long the daemon was down. The daemon therefore keeps a copy of the file that it starts
//! from, and chooses again if the clock is corrected. For example, a host boots with its clock at 1970. No file fits
//! that date, so the last one is *set aside* and the history starts empty. When the clock is set ten minutes later, the
//! daemon restores that file and appends those ten minutes.
//!
//! A file is a *snapshot* of the history, followed by a *journal* of later records. A *step* is 5 s, and a *cell* is
//! five minutes.

use std::time::Duration;

use super::event::{Event, EventKind};
use super::file::{HistoryFile, OomKillCount, Record};
use super::sampling::Stop;
use super::{History, RestoreError, STARTUP_STEPS, STEPS_PER_CELL, STEPS_PER_HOUR};
use crate::model::{HistoryPeriod, Timestamp};

/// A snapshot replaces the journal every six hours.
const SNAPSHOT_STEPS: u64 = 6 * STEPS_PER_HOUR;

/// Events are written at once, but at most every 30 seconds.
const EVENT_WRITE_STEPS: u64 = 6;

/// A larger change of the wall clock against the boot clock is a correction, not drift.
const JUMP_SECONDS_MIN: u64 = 10;

/// A clock that is up to a day behind a file may be in another time zone, or may have stood still.
const CLOCK_LAG_SECONDS_MAX: i64 = HistoryPeriod::DAY_SECONDS as i64;

/// A jump of the clock within this time after the start shows that it was wrong at the start. A later jump does not.
pub(super) const CORRECTION_PERIOD: Duration = Duration::from_secs(HistoryPeriod::DAY_SECONDS);

/// One of a daemon's history files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileRole {
    /// The file that the daemon writes.
    Current,
    /// The file that it started from.
    Previous,
    /// A file whose date did not fit the clock.
    SetAside,
}

/// A change to the files. Each must be durable before the next begins.
#[derive(Debug)]
pub enum FileWrite {
    /// Replaces a file atomically.
    Replace(FileRole, Vec<u8>),
    /// Appends to the current file.
    Append(Vec<u8>),
}

/// A history and the state of its files.
#[derive(Debug)]
pub struct Recorder {
    /// The history, which the caller feeds with samples and backfill.
    pub history: History,
    /// Stored with every snapshot.
    pub machine_id: Option<String>,
    /// Stored with every record. At first, the count of the previous daemon.
    pub oom_kills: Option<OomKillCount>,
    /// The age of the current file at the start. It is negative if the clock is behind.
    pub file_age_seconds: Option<i64>,
    started_at: Timestamp,
    /// The Unix time of `started_at`, by the clock as it is now and as it was before it last jumped.
    start_wall_seconds: u64,
    start_wall_seconds_before_jump: Option<u64>,
    /// Where the last daemon's file is kept, if there was one: `Previous` if it was chosen, and otherwise `SetAside`.
    latest_role: Option<FileRole>,
    /// Whether `history` continues a stored file, rather than having started empty.
    is_continued: bool,
    /// The copies that must be made before the current file is replaced.
    copies: Vec<(FileRole, Vec<u8>)>,
    next_snapshot_step: u64,
    /// The step up to which all hosts have been written. `None` if the file needs a snapshot.
    written_end: Option<u64>,
    /// Delays the next write of new events, and the retry after a failed write, until this step.
    next_event_write_step: u64,
}

impl Recorder {
    /// Starts without any file.
    #[must_use]
    pub fn new(history: History, now: Timestamp, wall_seconds: u64) -> Self {
        Self {
            history,
            machine_id: None,
            oom_kills: None,
            file_age_seconds: None,
            started_at: now,
            start_wall_seconds: wall_seconds,
            start_wall_seconds_before_jump: None,
            latest_role: None,
            is_continued: false,
            copies: Vec::new(),
            next_snapshot_step: 0,
            written_end: None,
            next_event_write_step: 0,
        }
    }

    /// Continues the file that fits the clock best. After an error, nothing has changed.
    ///
    /// The chosen file is kept as `Previous`, and a current file that is not chosen as `SetAside`.
    pub fn open(&mut self, files: Vec<(FileRole, HistoryFile)>) -> Result<(), RestoreError> {
        let mut chosen = None;
        if let Some((role, history)) = self.restore_best(&files, Some(FileRole::Current))? {
            self.history = history;
            self.is_continued = true;
            chosen = Some(role);
        }

        for (role, file) in files {
            let new_role = if Some(role) == chosen { FileRole::Previous } else { FileRole::SetAside };
            if role == FileRole::Current {
                self.latest_role = Some(new_role);
                self.oom_kills.clone_from(&file.last_record().oom_kills);
                self.file_age_seconds = Some(self.age_at_start(file.last_record().wall_seconds));
            }
            if role != new_role && (role == FileRole::Current || Some(role) == chosen) {
                self.copies.push((new_role, file.into_bytes()));
            }
        }
        // `Previous` is written first, because the chosen file may be the old `SetAside`, which is overwritten next.
        self.copies.sort_by_key(|(role, _)| *role);
        Ok(())
    }

    /// Whether the current file did not fit the clock at the start.
    #[must_use]
    pub fn has_set_file_aside(&self) -> bool {
        self.latest_role == Some(FileRole::SetAside)
    }

    fn age_at_start(&self, wall_seconds: u64) -> i64 {
        (self.start_wall_seconds as i64).saturating_sub_unsigned(wall_seconds)
    }

    /// Restores the file whose last record is closest in time to this daemon's start. It must be less than a month old,
    /// and at most a day in the future. On a tie, the file in `latest_role` wins.
    fn restore_best(
        &self,
        files: &[(FileRole, HistoryFile)],
        latest_role: Option<FileRole>,
    ) -> Result<Option<(FileRole, History)>, RestoreError> {
        let plausible = -CLOCK_LAG_SECONDS_MAX..HistoryPeriod::MONTH_SECONDS as i64;
        let candidates = files.iter().filter_map(|(role, file)| {
            let record = file.last_record();
            let dates = [Some(record.wall_seconds), record.wall_seconds_before_jump].into_iter().flatten();
            let age = dates.map(|date| self.age_at_start(date)).find(|age| plausible.contains(age))?;
            Some((*role, file, age))
        });
        let best = candidates.min_by_key(|(role, _, age)| (age.abs(), Some(*role) != latest_role));
        let Some((role, file, age)) = best else { return Ok(None) };

        let empty = History::new(self.started_at, self.history.retention_hours, self.history.should_record_user_counts);
        let empty = History { steps_per_sample: self.history.steps_per_sample, ..empty };
        let age = Duration::from_secs(age.max(0).unsigned_abs());
        // Only the last daemon's file shows that this host has been down since its end. After an older file, another
        // daemon may have run.
        Ok(Some((role, file.restore(empty, self.started_at, age, Some(role) == latest_role)?)))
    }

    /// Detects a jump of the wall clock; call it before each sample. A jump may show that the stored history was dated
    /// wrongly at the start. The history is then rebuilt from the kept file that fits the new time best.
    pub fn follow_clock(
        &mut self,
        now: Timestamp,
        wall_seconds: u64,
        read: impl Fn(FileRole) -> Option<HistoryFile>,
    ) -> Result<(), RestoreError> {
        let elapsed = now.since(self.started_at);
        let before = std::mem::replace(&mut self.start_wall_seconds, wall_seconds.saturating_sub(elapsed.as_secs()));
        self.history.start_times = Some((self.started_at, self.start_wall_seconds));
        if before.abs_diff(self.start_wall_seconds) <= JUMP_SECONDS_MIN {
            return Ok(());
        }
        self.start_wall_seconds_before_jump = Some(before);
        self.written_end = None;
        self.next_event_write_step = 0;
        // Keep the history if the daemon started without a current file. Keep it too if it continues a file, and the
        // jump comes too late to cast doubt on the start.
        if self.latest_role.is_none() || self.is_continued && elapsed > CORRECTION_PERIOD {
            return Ok(());
        }

        let files = [FileRole::Previous, FileRole::SetAside].into_iter().filter_map(|role| {
            let file = match self.copies.iter().find(|(copied, _)| *copied == role) {
                Some((_, bytes)) => HistoryFile::parse(bytes).ok(),
                None => read(role),
            };
            Some((role, file?))
        });
        if let Some((_, past)) = self.restore_best(&files.collect::<Vec<_>>(), self.latest_role)? {
            self.history = self.append_own_observations(past)?;
            self.is_continued = true;
        }
        Ok(())
    }

    /// Appends what this daemon has observed since its start to `past`, a history that was just restored from a file.
    /// Data from peers is not copied, and will be fetched again.
    fn append_own_observations(&self, mut past: History) -> Result<History, RestoreError> {
        // The two histories number their steps differently, and `past` may know this host by an earlier id.
        let start = self.history.step_at(self.started_at);
        let new_start = past.step_at(self.started_at);
        past.start_times = self.history.start_times;
        let Some(local_id) = self.history.contact.local_id() else { return Ok(past) };
        let local_id = self.history.logs.get(&local_id).map_or(local_id, |log| past.stored_id(local_id, &log.name));

        // Log any downtime before this start. Then copy the observations by way of a journal entry.
        past.record_own_absence(local_id, new_start);
        let steps = start..self.history.sampled_end;
        let entry = self.history.encode_journal_entry(steps, new_start as i64 - start as i64, true);
        past.replay(&entry).map_err(|_| RestoreError::Damaged)?;

        // If the events still show this host as down after the start, add its return. A daemon that started without its
        // past could not log it.
        let mut events = past.logs.get(&local_id).map(|log| log.events()).unwrap_or_default();
        events.retain(|event| event.state().is_some() && event.step <= new_start + 1);
        if events.last().is_some_and(Event::is_departure) {
            past.store_event(local_id, Event { step: new_start, kind: EventKind::Back, reason: "" });
        }

        // Derive the hosts' states last, when all events are stored. As after a restart, hosts that appear in the next
        // 30 s get no `joined` event.
        past.adopt_logged_states();
        past.is_sampling = true;
        past.startup_end_step = past.step + STARTUP_STEPS;
        Ok(past)
    }

    /// The writes that are due after a sample. Report their outcome with [`Recorder::finish_writes`].
    ///
    /// At the end of each cell, the journal gets a *complete* record, with all hosts. In between, new events cause a
    /// small record, which the next record supersedes.
    pub fn due_writes(&mut self) -> Vec<FileWrite> {
        let step = self.history.step;
        let Some(written_end) = self.written_end else {
            return if step >= self.next_event_write_step { self.snapshot(Some(Stop::Unclean)) } else { Vec::new() };
        };
        // An event dated before `written_end` needs a snapshot, because the journal cannot add to a period that it has
        // covered.
        if step >= self.next_snapshot_step || self.history.oldest_unsaved_event.is_some_and(|event| event < written_end)
        {
            return self.snapshot(Some(Stop::Unclean));
        }

        let is_complete = (step + 1) / STEPS_PER_CELL > written_end / STEPS_PER_CELL;
        let has_events = self.history.oldest_unsaved_event.is_some() && step >= self.next_event_write_step;
        if !is_complete && !has_events {
            return Vec::new();
        }
        if is_complete {
            self.written_end = Some(step + 1);
        }
        if self.history.oldest_unsaved_event.take().is_some() {
            self.next_event_write_step = step + EVENT_WRITE_STEPS;
        }
        let entry = self.history.encode_journal_entry(written_end..step + 1, 0, is_complete);
        vec![FileWrite::Append(self.record(entry, Some(Stop::Unclean)).encode())]
    }

    /// After a failure the file may end with a part of a record, so a snapshot replaces it five minutes later.
    pub fn finish_writes(&mut self, has_succeeded: bool) {
        if has_succeeded {
            self.copies.clear();
        } else {
            self.written_end = None;
            self.next_event_write_step = self.history.step + STEPS_PER_CELL;
        }
    }

    /// The writes at shutdown. The first is small, in case there is no time for the snapshot with its detail.
    pub fn final_writes(&mut self) -> Vec<FileWrite> {
        let mut writes = Vec::new();
        if let Some(written_end) = self.written_end {
            let entry = self.history.encode_journal_entry(written_end..self.history.sampled_end, 0, true);
            writes.push(FileWrite::Append(self.record(entry, Some(Stop::Clean)).encode()));
        }
        // A daemon that took no sample passes on how its predecessor stopped.
        let inherited = self.history.absence.map(|(_, stop)| stop);
        writes.extend(self.snapshot(if self.history.is_sampling { Some(Stop::Clean) } else { inherited }));
        writes
    }

    /// Replaces the current file, after making the pending copies. `assumed_stop` is how the next daemon should
    /// interpret the end of the file, so a running daemon passes `Unclean`. A suspend is stored as clean.
    fn snapshot(&mut self, assumed_stop: Option<Stop>) -> Vec<FileWrite> {
        self.next_snapshot_step = self.history.step + SNAPSHOT_STEPS;
        self.written_end = Some(self.history.sampled_end);
        self.history.oldest_unsaved_event = None;

        let record = Record { machine_id: self.machine_id.clone(), ..self.record(self.history.save(), assumed_stop) };
        let files = self.copies.iter().cloned().chain([(FileRole::Current, record.encode())]);
        files.map(|(role, bytes)| FileWrite::Replace(role, bytes)).collect()
    }

    fn record(&self, past: Vec<u8>, assumed_stop: Option<Stop>) -> Record {
        let step_time = self.history.time_of_step(self.history.step);
        let elapsed_seconds = (step_time.as_micros() - self.started_at.as_micros()) / 1_000_000;
        let date = |start: u64| start.saturating_add_signed(elapsed_seconds);
        Record {
            wall_seconds: date(self.start_wall_seconds),
            wall_seconds_before_jump: self.start_wall_seconds_before_jump.map(date),
            is_final: assumed_stop.map(|stop| stop != Stop::Unclean),
            oom_kills: self.oom_kills.clone(),
            past,
            ..Record::default()
        }
    }
}
