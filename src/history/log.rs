//! What this daemon knows about the past of one host, and how that becomes the list of events that users see.
//!
//! The stored events can disagree, because this daemon also fetches history from other *observers*: its peers,
//! including the host itself. The times at which the host was known to be up settle such conflicts. For example, this
//! daemon logs `dead` at 10:00 and `back` at 10:20, but the host reports that it was up throughout. Users see only
//! `unreachable` at 10:00.
//!
//! Time is counted in *steps* of 5 s. Observers may differ by 30 s (`STARTUP_STEPS`). A host dates its own crash by its
//! last write to disk, which may be five minutes (`STEPS_PER_CELL`) early.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::event::{Event, EventKind};
use super::event_list::EventList;
use super::presence::{Presence, Status};
use super::{STARTUP_STEPS, STEPS_PER_CELL};
use crate::model::{HostCapacity, HostName};

/// The reasons of the `dead` event that a daemon logs for its own host when it runs again.
pub(super) const UNCLEAN_STOP: &str = "crashed or lost power";
pub(super) const SUSPENDED: &str = "suspended or stalled";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct HostLog {
    #[serde(with = "crate::model::serde_adapters::text")]
    pub name: HostName,
    pub capacity: HostCapacity,
    /// The *runs* of time in which the host was up, down or not observed. A run's `source` is the peer that supplied
    /// it, or `None` if this daemon observed it.
    pub presence: Presence,
    pub stored_events: EventList,
    /// The step up to which this daemon has asked the host for its history of all hosts.
    pub asked_about_lab: u64,
    /// The step up to which it has been asked about the times in which it seemed down.
    pub asked_about_itself: u64,
}

impl HostLog {
    pub fn new(name: HostName) -> Self {
        Self {
            name,
            capacity: HostCapacity::default(),
            presence: Presence::default(),
            stored_events: EventList::default(),
            asked_about_lab: 0,
            asked_about_itself: 0,
        }
    }

    /// Whether this daemon has itself seen the host alive.
    pub fn was_seen(&self) -> bool {
        self.presence.runs(0..self.presence.end()).any(|run| run.status == Status::Up && run.is_first_hand())
    }

    /// Whether `event` is a *departure* (suspected, left or dead), and none is stored within five minutes of it.
    pub fn lacks_departure(&self, event: Event<'_>) -> bool {
        let later = self.stored_events.since(event.step.saturating_sub(STEPS_PER_CELL));
        let mut nearby = later.take_while(|known| known.step <= event.step + STEPS_PER_CELL);
        event.is_departure() && !nearby.any(|known| known.is_departure())
    }

    /// The events that users see, oldest first. If two observers log `dead` for one outage, only the earlier remains.
    pub fn events(&self) -> Vec<Event<'_>> {
        let credible = self.stored_events.iter().filter(|event| !self.is_refuted_crash(*event));
        let mut accounts: Vec<Event<'_>> = credible.map(|event| self.corrected(event)).collect();
        accounts.sort_by_key(|event| event.step);

        let mut events = Vec::new();
        let mut last_change: Option<Event<'_>> = None;
        let mut problems = BTreeMap::new();
        for mut event in accounts {
            if let Some(back) = last_change.and_then(|change| self.unlogged_return(change, event.step)) {
                events.push(back);
                last_change = Some(back);
            }

            // An event without a state is about a problem, such as a full disk.
            if event.state().is_none() {
                let previous = problems.insert(event.problem_name(), event);
                if previous.is_some_and(|previous| self.repeats_problem(previous, event)) {
                    continue;
                }
            } else {
                if last_change.is_some_and(|previous| repeats_state(previous, event)) {
                    continue;
                }
                let Some(kind) = self.name_change(last_change, event) else { continue };
                event.kind = kind;
                last_change = Some(event);
            }
            events.push(event);
        }
        events.extend(last_change.and_then(|change| self.unlogged_return(change, u64::MAX)));
        events.sort_by_key(|event| event.step);
        events
    }

    /// Renames a change of state to fit the `previous` one. Returns `None` if the host had been up all along.
    ///
    /// For example, an observer logs `joined` for a host that is new to it. That becomes `back` if another observer saw
    /// the host leave.
    fn name_change<'a>(&self, previous: Option<Event<'_>>, event: Event<'a>) -> Option<EventKind<'a>> {
        let before = self.presence.at(event.step.saturating_sub(STARTUP_STEPS));
        match (previous, event.kind) {
            (Some(_), EventKind::Joined) if event.state() == Some("drained") => Some(EventKind::Drained),
            (Some(previous), EventKind::Joined | EventKind::Back | EventKind::Undrained) if previous.is_departure() => {
                Some(EventKind::Back)
            }
            // The host had not departed, and the caller has dropped repeated states, so it must have been drained.
            (Some(_), EventKind::Joined | EventKind::Back) => Some(EventKind::Undrained),
            // A first change is dropped if the host was known well before it `joined`, or if a peer saw it up just
            // before it came `back`.
            (None, EventKind::Joined) if self.presence.start() + STARTUP_STEPS < event.step => None,
            (None, EventKind::Back) if before.status == Status::Up && before.source.is_some() => None,
            _ => Some(event.kind),
        }
    }

    /// Whether a host is wrong to report that it crashed. If its daemon cannot write the history file, the next daemon
    /// assumes a crash at the last write. Peers refute that if they saw the host shut down, or run for over 5.5 more
    /// minutes.
    fn is_refuted_crash(&self, event: Event<'_>) -> bool {
        if event.reason != UNCLEAN_STOP {
            return false;
        }
        let Some(end) = self.seen_by_peers_until(event.step) else { return false };

        let mut until_end = self.stored_events.since(event.step).take_while(|later| later.step <= end + 1);
        end > event.step + STEPS_PER_CELL + STARTUP_STEPS || until_end.any(|later| later.kind == EventKind::Left)
    }

    /// The end of the time from `step` in which one peer or another saw the host up.
    fn seen_by_peers_until(&self, step: u64) -> Option<u64> {
        let runs = self.presence.runs(step..self.presence.end());
        let seen = runs.take_while(|run| run.status == Status::Up && run.source.is_some());
        seen.last().map(|run| run.steps.end)
    }

    /// Corrects a departure that is dated at a time when the host was still up.
    ///
    /// A slightly early departure moves to the time at which the host went down. A host's *own account* (a shutdown,
    /// crash or suspend) may move by 5.5 minutes: a crash dated 10:00 moves to 10:03 if peers saw the host until then.
    ///
    /// Any other departure was inferred from silence, and may move by 30 s. If a peer saw the host run for longer, the
    /// departure becomes `unreachable`.
    fn corrected<'a>(&self, event: Event<'a>) -> Event<'a> {
        let run = self.presence.at(event.step);
        if !event.is_departure() || run.status != Status::Up {
            return event;
        }

        let is_own_account = event.kind == EventKind::Left || matches!(event.reason, UNCLEAN_STOP | SUSPENDED);
        // `end` is the end of the run. For the host's own account, it includes any further time in which peers saw the
        // host up.
        let end = match self.seen_by_peers_until(run.steps.end) {
            Some(end) if is_own_account => end,
            _ => run.steps.end,
        };
        let next = self.presence.at(end);
        // The event moves only if the run before or after `end` was fetched, and so had another observer.
        let is_early = if is_own_account {
            end <= event.step + STEPS_PER_CELL + STARTUP_STEPS
        } else {
            end <= event.step + STARTUP_STEPS && next.status != Status::Up
        };
        if is_early && run.source.or(next.source).is_some() {
            return Event { step: end, ..event };
        }
        if is_own_account || run.source.is_none() {
            return event;
        }
        Event { kind: EventKind::Unreachable, reason: "it kept running", ..event }
    }

    /// The missing `back` event, if the host was up again after the departure `change` and well before `next_step`. It
    /// can be missing only if one of the two times was fetched from a peer.
    fn unlogged_return(&self, change: Event<'_>, next_step: u64) -> Option<Event<'static>> {
        if !change.is_departure() {
            return None;
        }
        let later = self.presence.at(change.step).steps.end..next_step.saturating_sub(STARTUP_STEPS);
        let step = self.presence.ranges(later, Status::Up).next()?.start;
        let has_one_observer = [change.step, step].iter().all(|step| self.presence.at(*step).source.is_none());
        (!has_one_observer).then_some(Event { step, kind: EventKind::Back, reason: "" })
    }

    /// Whether `event` only repeats the `previous` event of its problem. An observer logs the problems that it finds
    /// when it starts to observe, although they are not new.
    fn repeats_problem(&self, previous: Event<'_>, event: Event<'_>) -> bool {
        let run_start = self.presence.at(event.step).steps.start;
        match event.kind {
            kind if kind != previous.kind => false,
            EventKind::Recovered => true,
            EventKind::Unreachable => previous.step >= run_start,
            // A problem is not new within five minutes of its previous event, or of the start of the run.
            _ => event.step < run_start.max(previous.step) + STEPS_PER_CELL,
        }
    }
}

/// Whether `event` adds nothing to the `previous` change of state. After `left` or `dead`, neither `suspected` nor
/// `dead` is news. A second drain is news if its reason differs.
fn repeats_state(previous: Event<'_>, event: Event<'_>) -> bool {
    match (previous.kind, event.kind) {
        (EventKind::Left | EventKind::Dead, EventKind::Suspected | EventKind::Dead) => true,
        (EventKind::Drained, EventKind::Drained) => previous.reason == event.reason,
        _ => previous.state() == event.state(),
    }
}
