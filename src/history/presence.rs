//! When a host was up or down, and who observed it. All other time is unknown.
//!
//! Time is counted in *steps* of 5 s, and stored as *runs* of steps with the same status and source. A run
//! is *first-hand* if this daemon observed it, and otherwise names the peer that it was fetched from.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::STEPS_PER_CELL;
use crate::model::NodeId;

/// Six changes for each day of a month.
const RUNS_MAX: usize = 192;

/// When a full list drops a short run, the next run absorbs its time if that run is at least this many times longer.
/// Otherwise both become unknown.
const NEGLIGIBLE_RUN_RATIO: u64 = 50;

/// The list grows by this many runs at a time.
const RUNS_PER_BLOCK: usize = 8;

pub(super) type Steps = Range<u64>;

pub(super) fn overlap(first: &Steps, second: &Steps) -> Steps {
    let start = first.start.max(second.start);
    start..first.end.min(second.end).max(start)
}

pub(super) fn length(steps: &Steps) -> u64 {
    steps.end.saturating_sub(steps.start)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Status {
    Unknown,
    Up,
    Down,
}

/// A period with one status.
#[derive(Clone, Debug)]
pub(super) struct Run {
    pub steps: Steps,
    pub status: Status,
    /// The peer that it was fetched from.
    pub source: Option<NodeId>,
}

impl Run {
    pub fn is_first_hand(&self) -> bool {
        self.status != Status::Unknown && self.source.is_none()
    }
}

/// A run in the list. It starts where the previous one ends, and the first at step 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "RunTuple", into = "RunTuple")]
struct StoredRun {
    end: u32,
    status: Status,
    source: Option<[u8; 6]>,
}

/// The form of a [`StoredRun`] in the history file.
type RunTuple = (u32, Status, Option<[u8; 6]>);

impl From<RunTuple> for StoredRun {
    fn from((end, status, source): RunTuple) -> Self {
        Self { end, status, source }
    }
}

impl From<StoredRun> for RunTuple {
    fn from(run: StoredRun) -> Self {
        (run.end, run.status, run.source)
    }
}

impl StoredRun {
    fn new(end: u64, status: Status, source: Option<NodeId>) -> Self {
        Self { end: end as u32, status, source: source.map(|id| *id.as_bytes()) }
    }

    fn unknown_until(end: u32) -> Self {
        Self { end, status: Status::Unknown, source: None }
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Presence(Vec<StoredRun>);

impl Presence {
    /// The first step that is known.
    pub fn start(&self) -> u64 {
        match self.0.first() {
            Some(run) if run.status == Status::Unknown => run.end.into(),
            _ => 0,
        }
    }

    /// The step after the last one that is known.
    pub fn end(&self) -> u64 {
        self.start_of(self.0.len())
    }

    fn start_of(&self, index: usize) -> u64 {
        if index == 0 { 0 } else { self.0[index - 1].end.into() }
    }

    fn index_at(&self, step: u64) -> usize {
        self.0.partition_point(|run| u64::from(run.end) <= step)
    }

    fn run(&self, index: usize) -> Run {
        let StoredRun { end, status, source } =
            self.0.get(index).copied().unwrap_or(StoredRun::unknown_until(u32::MAX));
        Run { steps: self.start_of(index)..end.into(), status, source: source.map(NodeId::from_bytes) }
    }

    /// The whole run that includes `step`.
    pub fn at(&self, step: u64) -> Run {
        self.run(self.index_at(step))
    }

    /// The runs that make up `steps`.
    pub fn runs(&self, steps: Steps) -> impl Iterator<Item = Run> {
        (self.index_at(steps.start)..=self.0.len())
            .map(|index| self.run(index))
            .map(move |run| Run { steps: overlap(&run.steps, &steps), ..run })
            .take_while(|run| !run.steps.is_empty())
    }

    pub fn ranges(&self, steps: Steps, status: Status) -> impl Iterator<Item = Steps> {
        self.runs(steps).filter(move |run| run.status == status).map(|run| run.steps)
    }

    pub fn count(&self, steps: Steps, status: Status) -> u64 {
        self.ranges(steps, status).map(|steps| length(&steps)).sum()
    }

    /// Lengthens the last run by `steps`, if they follow it directly.
    pub fn continue_through(&mut self, steps: Steps) {
        if let Some(last) = self.0.last_mut()
            && u64::from(last.end) == steps.start
        {
            last.end = steps.end as u32;
        }
    }

    /// Replaces what is known about `steps`.
    pub fn set(&mut self, steps: Steps, status: Status, source: Option<NodeId>) {
        if steps.is_empty() {
            return;
        }
        let new = StoredRun::new(steps.end, status, source);
        if self.0.last() == Some(&StoredRun::new(steps.start, status, source)) {
            return self.continue_through(steps);
        }

        // Setting 10..20 to down within an up run of 0..30 turns `[(30, Up)]` into `[(10, Up), (20, Down), (30, Up)]`.
        // `remainder` is the first of these. The last needs no change, because runs store only their ends.
        let replaced = self.index_at(steps.start)..self.index_at(steps.end);
        let cut = self.run(replaced.start);
        let remainder = StoredRun::new(steps.start, cut.status, cut.source);
        let remainder = (cut.steps.start < steps.start).then_some(remainder);
        self.0.reserve_exact((self.0.len() + 2).next_multiple_of(RUNS_PER_BLOCK) - self.0.len());
        self.0.splice(replaced, remainder.into_iter().chain([new]));

        self.join_equal_runs();
        while self.0.len() > RUNS_MAX {
            self.drop_detail();
        }
    }

    /// Follows a peer to its new id.
    pub fn replace_source(&mut self, old: NodeId, new: NodeId) {
        for run in self.0.iter_mut().filter(|run| run.source == Some(*old.as_bytes())) {
            run.source = Some(*new.as_bytes());
        }
    }

    fn join_equal_runs(&mut self) {
        self.0.dedup_by(|later, earlier| {
            let is_equal = later.status == earlier.status && later.source == earlier.source;
            if is_equal {
                earlier.end = later.end;
            }
            is_equal
        });
    }

    /// Shortens a full list, at the expense of its older half. It joins two runs that differ only in their source, or
    /// else drops a run of less than five minutes, or else forgets the oldest run.
    fn drop_detail(&mut self) {
        // Removing a run gives its time to the next one, which then has its index.
        let mut older = 1..RUNS_MAX / 2;
        if let Some(index) = older.clone().find(|index| self.0[*index].status == self.0[index + 1].status) {
            let removed = self.0.remove(index);
            self.0[index].source = self.0[index].source.or(removed.source);
        } else if let Some(index) = older.find(|index| length(&self.run(*index).steps) < STEPS_PER_CELL) {
            let is_negligible =
                length(&self.run(index).steps) * NEGLIGIBLE_RUN_RATIO <= length(&self.run(index + 1).steps);
            self.0.remove(index);
            if !is_negligible {
                self.0[index] = StoredRun::unknown_until(self.0[index].end);
            }
        } else {
            self.0.remove(0);
            self.0[0] = StoredRun::unknown_until(self.0[0].end);
        }
        self.join_equal_runs();
    }

    pub fn size_bytes(&self) -> usize {
        self.0.capacity() * size_of::<StoredRun>()
    }

    pub fn is_consistent(&self) -> bool {
        self.0.len() <= RUNS_MAX && (0..self.0.len()).all(|index| !self.run(index).steps.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: u64 = STEPS_PER_CELL / 5;

    /// Appends `count` periods in which the host has `status` for `minutes` and is then up for `up_minutes`.
    fn add_outages(presence: &mut Presence, count: usize, status: Status, minutes: u64, up_minutes: u64) -> Steps {
        let start = presence.end();
        for _ in 0..count {
            presence.set(presence.end()..presence.end() + minutes * MINUTE, status, None);
            presence.set(presence.end()..presence.end() + up_minutes * MINUTE, Status::Up, None);
        }
        assert!(presence.is_consistent());
        start..presence.end()
    }

    #[test]
    fn reboot_loop_invents_no_time_and_spares_earlier_days() {
        for (status, minutes, up_minutes) in [(Status::Down, 4, 6), (Status::Down, 6, 1), (Status::Unknown, 2, 2)] {
            let mut presence = Presence::default();
            let days = add_outages(&mut presence, 10, Status::Down, 840, 600);
            let reboots = add_outages(&mut presence, 300, status, minutes, up_minutes);

            assert!(presence.count(reboots.clone(), Status::Up) <= 300 * up_minutes * MINUTE);
            assert!(presence.count(reboots, Status::Down) <= 300 * minutes * MINUTE);
            assert_eq!(presence.count(days, Status::Up), 6000 * MINUTE);
        }
    }

    #[test]
    fn brief_outages_leave_the_month_known() {
        let mut presence = Presence::default();
        let month = add_outages(&mut presence, 180, Status::Down, 1, 239);
        assert_eq!(presence.count(month, Status::Unknown), 0);
    }

    #[test]
    fn oldest_long_outages_become_unknown() {
        let mut presence = Presence::default();
        let old = add_outages(&mut presence, 50, Status::Down, 60, 60);
        add_outages(&mut presence, RUNS_MAX / 2, Status::Down, 60, 60);
        assert_eq!(presence.count(old.clone(), Status::Unknown), length(&old));
    }
}
