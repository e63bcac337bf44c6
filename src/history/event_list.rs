//! One host's events: its state changes, such as `dead`, and the starts and ends of its problems.
//!
//! Events are dated in *steps* of 5 s. Each text is stored once, so a repeated event takes eight bytes.

use serde::{Deserialize, Serialize};

use super::archive::ALLOCATION_OVERHEAD_BYTES;
use super::event::{Event, EventKind};

/// While there are at most this many state changes, a full list evicts the events of problems instead. This allows four
/// changes for each night of a month.
const PROTECTED_STATE_CHANGES: usize = 120;

/// The latest events of problems are kept in any case, up to this many.
const PROTECTED_PROBLEM_EVENTS: usize = 4;

/// Bounds on the memory allowed for one host's events. Within them, the events get the part of the host's budget that
/// the rest of its history does not use.
const BYTES_MIN: usize = 1 << 10;
const BYTES_MAX: usize = 8 << 10;

/// A saved list with more events is damaged, because they would not fit in `BYTES_MAX`.
const EVENTS_MAX: usize = 1_024;

/// The list grows and shrinks by this many entries, because each reallocation leaves a hole in the heap.
const ENTRIES_PER_BLOCK: usize = 32;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct EventList {
    /// The step of each event and the index of its text, oldest first.
    entries: Vec<(u32, u16)>,
    /// The kind of an event, a space and its reason.
    texts: Vec<Box<str>>,
}

impl EventList {
    /// The events, oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = Event<'_>> {
        self.since(0)
    }

    /// The events from `first_step` on, oldest first.
    pub fn since(&self, first_step: u64) -> impl DoubleEndedIterator<Item = Event<'_>> {
        let start = self.entries.partition_point(|(step, _)| u64::from(*step) < first_step);
        self.entries[start..].iter().map(|(step, index)| {
            let (kind, reason) = self.texts[usize::from(*index)].split_once(' ').unwrap_or_default();
            Event { step: u64::from(*step), kind: EventKind::parse(kind), reason }
        })
    }

    pub fn insert(&mut self, step: u64, kind: EventKind<'_>, reason: &str) {
        let text: Box<str> = format!("{} {reason}", kind.as_str()).into();
        let index = self.texts.iter().position(|known| *known == text).unwrap_or(self.texts.len());
        if index == self.texts.len() {
            self.texts.reserve_exact(1);
            self.texts.push(text);
        }

        let step = u32::try_from(step).unwrap_or(u32::MAX);
        let position = self.entries.partition_point(|(other, _)| *other <= step);
        self.entries.reserve_exact(ENTRIES_PER_BLOCK - self.entries.len() % ENTRIES_PER_BLOCK);
        self.entries.insert(position, (step, index as u16));
    }

    pub fn remove_before(&mut self, step: u64) {
        while self.entries.first().is_some_and(|(first, _)| u64::from(*first) < step) {
            self.remove(0);
        }
    }

    /// Removes events until the others fit in `bytes`. The oldest event of a problem goes first. The oldest state
    /// change goes instead if there are more than 120 state changes, or at most four events of problems.
    pub fn shrink_to(&mut self, bytes: usize) {
        while self.size_bytes() > bytes.clamp(BYTES_MIN, BYTES_MAX) && !self.entries.is_empty() {
            let state_changes = self.iter().filter(|event| event.state().is_some()).count();
            let problems = self.entries.len() - state_changes;
            let evicts_state_change = state_changes > PROTECTED_STATE_CHANGES || problems <= PROTECTED_PROBLEM_EVENTS;
            let position = self.iter().position(|event| event.state().is_some() == evicts_state_change);
            self.remove(position.unwrap_or(0));
        }
    }

    fn remove(&mut self, position: usize) {
        let (_, removed) = self.entries.remove(position);
        self.entries.shrink_to(self.entries.len().next_multiple_of(ENTRIES_PER_BLOCK));
        if self.entries.iter().any(|(_, index)| *index == removed) {
            return;
        }

        self.texts.remove(removed.into());
        self.texts.shrink_to_fit();
        for (_, index) in self.entries.iter_mut().filter(|(_, index)| *index > removed) {
            *index -= 1;
        }
    }

    /// The heap memory that the events occupy.
    pub fn size_bytes(&self) -> usize {
        let lists = [self.entries.capacity() * size_of::<(u32, u16)>(), self.texts.capacity() * size_of::<Box<str>>()];
        let texts = self.texts.iter().map(|text| text.len());
        texts.chain(lists).map(|bytes| bytes + ALLOCATION_OVERHEAD_BYTES).sum()
    }

    /// Whether events that were read from a file are usable.
    pub fn is_consistent(&self) -> bool {
        (self.texts.len()..=EVENTS_MAX).contains(&self.entries.len())
            && self.entries.is_sorted_by_key(|(step, _)| *step)
            && self.entries.iter().all(|(_, index)| usize::from(*index) < self.texts.len())
            && self.texts.iter().all(|text| text.contains(' '))
    }
}
