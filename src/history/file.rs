//! Reads and encodes the file that preserves the history across restarts; `recorder` decides when to write it.
//!
//! The file is a snapshot, followed by a *journal* of later observations. Each part is a record with a checksum. A
//! *step* is 5 s.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::excerpt::{Recipient, read_excerpt, read_steps};
use super::presence::{Steps, length};
use super::sampling::Stop;
use super::{History, RestoreError};
use crate::model::cbor::{CborError, Reader, Writer};
use crate::model::{NodeId, Timestamp};

/// The kernel's count of out-of-memory kills, which a daemon stores for the next one on its host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OomKillCount {
    /// The boot that the kernel's counter belongs to.
    pub boot_id: String,
    /// The number of out-of-memory kills.
    pub count: u64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Record {
    /// The Unix time of the latest step. The boot clock cannot date a file.
    pub wall_seconds: u64,
    /// That time by the wall clock before it last jumped. The next daemon tries it if `wall_seconds` is implausible.
    pub wall_seconds_before_jump: Option<u64>,
    /// Whether the daemon had shut down. `false` in the last record is taken for a crash. Absent, like the checksum,
    /// from the files of older versions.
    pub is_final: Option<bool>,
    pub oom_kills: Option<OomKillCount>,
    /// Distinguishes a renamed host from another host that shares the home directory.
    pub machine_id: Option<String>,
    pub checksum: Option<u32>,
    /// The encoded history in a snapshot, or a journal entry.
    #[serde(with = "serde_bytes")]
    pub past: Vec<u8>,
}

impl Record {
    pub fn encode(mut self) -> Vec<u8> {
        self.checksum = Some(self.actual_checksum());
        let mut out = Writer::default();
        out.serde_value(&self);
        out.into_bytes()
    }

    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let record: Self = reader.serde_value().ok()?;
        record.checksum.is_none_or(|checksum| checksum == record.actual_checksum()).then_some(record)
    }

    fn actual_checksum(&self) -> u32 {
        let mut crc = flate2::Crc::new();
        crc.update(&self.past);
        crc.sum()
    }
}

/// The intact records of a file.
#[derive(Clone, Debug)]
pub struct HistoryFile {
    snapshot: Record,
    journal: Vec<Record>,
    /// Whether reading stopped at a damaged record of the journal.
    pub is_cut_short: bool,
}

impl HistoryFile {
    /// Fails if the snapshot is damaged.
    pub fn parse(bytes: &[u8]) -> Result<Self, RestoreError> {
        let mut reader = Reader::new(bytes);
        let snapshot = Record::read(&mut reader).ok_or(RestoreError::Damaged)?;
        let mut file = Self { snapshot, journal: Vec::new(), is_cut_short: false };
        while !reader.is_empty() && !file.is_cut_short {
            match Record::read(&mut reader) {
                Some(record) => file.add_to_journal(record),
                None => file.is_cut_short = true,
            }
        }
        Ok(file)
    }

    /// Keeps only the later of two records that start at the same step. The earlier one only saved new events quickly,
    /// and the later one repeats them.
    fn add_to_journal(&mut self, record: Record) {
        let start = |record: &Record| Reader::new(&record.past).uint::<u64>().ok();
        self.journal.pop_if(|previous| start(previous) == start(&record));
        self.journal.push(record);
    }

    /// A file from which a daemon continues `history`, which ends at `wall_seconds`.
    #[must_use]
    pub fn of(history: &History, wall_seconds: u64) -> Self {
        let snapshot = Record { wall_seconds, past: history.save(), ..Record::default() };
        Self { snapshot, journal: Vec::new(), is_cut_short: false }
    }

    /// The contents of the file.
    #[must_use]
    pub fn into_bytes(self) -> Vec<u8> {
        let mut bytes = self.snapshot.encode();
        for record in self.journal {
            bytes.extend(record.encode());
        }
        bytes
    }

    /// The machine that wrote it, if known.
    #[must_use]
    pub fn machine_id(&self) -> Option<&str> {
        self.snapshot.machine_id.as_deref()
    }

    pub(super) fn last_record(&self) -> &Record {
        self.journal.last().unwrap_or(&self.snapshot)
    }

    /// Restores the history, which ended `age` before `now`. `empty` supplies this daemon's settings.
    ///
    /// If the file `is_latest`, no daemon has run here since. If it also says how its daemon stopped, the gap is noted
    /// in `absence`, and later recorded as this host's downtime.
    pub(super) fn restore(
        &self,
        empty: History,
        now: Timestamp,
        age: Duration,
        is_latest: bool,
    ) -> Result<History, RestoreError> {
        let mut history = empty.load(&self.snapshot.past)?;
        for record in &self.journal {
            history.replay(&record.past).map_err(|_| RestoreError::Damaged)?;
        }
        if !self.journal.is_empty() {
            history.adopt_logged_states();
        }
        if is_latest && let Some(is_final) = self.last_record().is_final {
            history.absence = Some((history.sampled_end, if is_final { Stop::Clean } else { Stop::Unclean }));
        }
        history.resume(now, age);
        Ok(history)
    }
}

impl History {
    /// The journal entry for `steps`. `step_offset` is added to each step, for a history that numbers them differently.
    ///
    /// An entry has the first step, the number of steps, the periods in which all hosts were observed (*coverage*), and
    /// each host's history (an *excerpt*). Unless it `is_complete`, it omits the coverage, and includes only this host
    /// and those with events.
    pub(super) fn encode_journal_entry(&self, steps: Steps, step_offset: i64, is_complete: bool) -> Vec<u8> {
        let to = Recipient { step_offset, gets_user_counts: true };
        let mut out = Writer::default();
        out.uint(to.step(steps.start));
        out.uint(length(&steps));
        self.write_coverage(&mut out, steps.clone(), to, if is_complete { usize::MAX } else { 0 });

        for (id, log) in &self.logs {
            let has_events = log.stored_events.since(steps.start).next().is_some();
            if is_complete || has_events || self.contact.local_id() == Some(*id) {
                out.append_raw_bytes(&self.encode_excerpt(*id, steps.clone(), to, usize::MAX).0);
            }
        }
        out.into_bytes()
    }

    /// Adds a journal entry to this history, and advances to the entry's last step.
    pub(super) fn replay(&mut self, entry: &[u8]) -> Result<(), CborError> {
        let mut reader = Reader::new(entry);
        let steps = read_steps(&mut reader)?;
        self.advance_to_step(steps.end.saturating_sub(1));
        self.sampled_end = steps.end;

        // `None` marks the data as this daemon's own, rather than a peer's.
        self.merge_coverage(&mut reader, &steps, None)?;
        while !reader.is_empty() {
            self.merge_excerpt(read_excerpt(&mut reader)?, &steps, None);
        }
        Ok(())
    }

    /// Brings each host's state and open problems up to date with its logged events, as is needed after a replay.
    pub(super) fn adopt_logged_states(&mut self) {
        for id in self.hosts.keys().copied().collect::<Vec<NodeId>>() {
            self.adopt_logged_state(id);
        }
    }
}
