//! Who counts at this moment: the living in ring order, the bits of a group, the median interval. Also the
//! place where changes of state become lines of the log, and where forgotten hosts leave the table.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::{Card, HostName, HostState, NodeId, StateCounts, Timestamp};

use super::expiry::Horizon;
use super::groups;
use super::roster::Host;
use crate::gossip::context::Scene;
use crate::gossip::failure::reachability::Reachability;
use crate::gossip::node::Node;
use crate::gossip::{Event, Omission, Output};

/// A census older than a fifth of the median T, within these bounds, is taken again even when nobody came or
/// went: hosts grow old by themselves, but no faster than that.
const CENSUS_AGE_DIVISOR: u32 = 5;
const CENSUS_AGE_MIN: Duration = Duration::from_millis(500);
const CENSUS_AGE_MAX: Duration = Duration::from_secs(5);

/// After a change the next count waits this long, so that a thousand joins in a second are not a thousand
/// counts.
const CENSUS_PAUSE: Duration = Duration::from_millis(20);

/// A suspicion is told to the operator when it has lasted for this long: where hosts do not all reach each other some
/// are refuted within a second, and say nothing of the suspect.
const SUSPICION_TOLD_AFTER: Duration = Duration::from_millis(1_500);

/// The result of the last count.
#[derive(Clone, Debug)]
pub(crate) struct Census {
    /// Fresh, late and suspect hosts with a card, this one included, in ring order.
    pub living: Vec<NodeId>,
    /// The living but for the suspect and those out of reach: who watches and is asked about others.
    pub ring: Vec<NodeId>,
    /// How many leading bits of an id name a group.
    pub bits: u8,
    /// The median T of the living.
    pub median: Duration,
    /// Hosts with a card by state.
    pub counts: StateCounts,
    /// What it found of each host with a card, in order of ids.
    marks: Vec<(NodeId, Mark)>,
    taken: Timestamp,
    due: Timestamp,
}

/// What a count finds of one host.
#[derive(Clone, Copy, Debug, Default)]
struct Mark {
    /// It is gone, and greeted for that.
    is_missed: bool,
    /// The state that the log last spoke of.
    told: Option<HostState>,
}

/// What is otherwise than at the last count.
#[derive(Clone, Debug, Default)]
struct Changes {
    /// Who leaves the table.
    forgotten: Vec<NodeId>,
    events: Vec<Event>,
    /// Who is gone since then, or here again.
    missed: Vec<(NodeId, bool)>,
}

impl Census {
    pub fn new(now: Timestamp, interval: Duration) -> Self {
        Self {
            living: Vec::new(),
            ring: Vec::new(),
            bits: groups::DIRECT,
            median: interval,
            counts: StateCounts::default(),
            marks: Vec::new(),
            taken: now.before(CENSUS_PAUSE),
            due: now,
        }
    }

    /// Somebody came, went or changed: count again before the result is used.
    pub fn outdate(&mut self) {
        self.due = self.due.min(self.taken.after(CENSUS_PAUSE));
    }

    pub fn due(&self) -> Timestamp {
        self.due
    }

    /// What the ages of `host` are compared with.
    pub fn horizon(&self, host: &Host) -> Horizon {
        Horizon { interval: host.interval().max(self.median) }
    }

    pub fn is_living(&self, id: NodeId) -> bool {
        self.living.binary_search(&id).is_ok()
    }

    /// Counts all that `see` shows. `reach`: who is out of reach.
    fn count(see: &Scene, reach: &Reachability) -> (Self, Changes) {
        let mut census = Self::new(see.now, see.census.median);
        let mut changes = Changes::default();
        let mut before = see.census.marks.iter().peekable();
        let mut intervals = Vec::with_capacity(see.census.living.len());
        let mut graces_end = Timestamp::from_micros(i64::MAX);
        for (id, host) in see.roster.iter() {
            if id != see.me && host.forgotten(see.census.horizon(host)) < see.now && !see.is_isolated {
                changes.forgotten.push(id);
                continue;
            }
            while before.next_if(|(other, _)| *other < id).is_some() {}
            let mark = before.next_if(|(other, _)| *other == id).map(|(_, mark)| *mark);
            let Some(card) = host.card.as_ref().filter(|_| host.is_proven()) else {
                // Who begins another life is no newcomer to the log.
                census.marks.extend(mark.map(|mark| (id, mark)));
                continue;
            };
            let mut mark = mark.unwrap_or_default();
            let state = see.state_of(id, host);
            *count_of(&mut census.counts, state) += 1;
            let graces = host.grace_ends().into_iter().flat_map(|end| [end, end.after(SUSPICION_TOLD_AFTER)]);
            let next = graces.filter(|end| *end > see.now).min();
            graces_end = next.into_iter().fold(graces_end, Timestamp::min);
            if mark.told != Some(state) && !(state == HostState::Suspect && next.is_some()) {
                let by = host.suspicion.as_ref().map(|held| held.record.by);
                let told = mark.told.replace(state);
                changes.events.extend(event(&card.record, told, state, by).filter(|_| id != see.me));
            }
            let is_missed = matches!(state, HostState::Suspect | HostState::Left | HostState::Dead);
            if mark.is_missed != is_missed && id != see.me {
                mark.is_missed = is_missed;
                changes.missed.push((id, is_missed));
            }
            census.marks.push((id, mark));
            if matches!(state, HostState::Fresh | HostState::Late | HostState::Suspect) {
                census.living.push(id);
                if state != HostState::Suspect && !reach.is_lost(id) {
                    census.ring.push(id);
                }
                intervals.push(host.interval());
            }
        }
        if !intervals.is_empty() {
            let middle = intervals.len() / 2;
            census.median = *intervals.select_nth_unstable(middle).1;
        }
        let is_same = census.living == see.census.living;
        census.bits = match see.settings.without {
            Some(Omission::Groups) => groups::DIRECT,
            _ if is_same => see.census.bits,
            _ => groups::bits(&census.living),
        };
        let age = census.median / CENSUS_AGE_DIVISOR;
        census.taken = see.now;
        census.due = see.now.after(age.clamp(CENSUS_AGE_MIN, CENSUS_AGE_MAX)).min(graces_end);
        (census, changes)
    }
}

fn count_of(counts: &mut StateCounts, state: HostState) -> &mut u32 {
    match state {
        HostState::Fresh => &mut counts.fresh,
        HostState::Late => &mut counts.late,
        HostState::Suspect => &mut counts.suspect,
        HostState::Left => &mut counts.left,
        HostState::Dead => &mut counts.dead,
    }
}

/// What the log says of a host that is `state` now. `told`: what it said last. `by`: who suspects it.
fn event(card: &Card, told: Option<HostState>, state: HostState, by: Option<NodeId>) -> Option<Event> {
    let (name, address) = (card.name.clone(), card.endpoint.socket());
    let was_here = matches!(told, Some(HostState::Fresh | HostState::Late | HostState::Suspect));
    match state {
        HostState::Fresh | HostState::Late if told == Some(HostState::Suspect) => {
            Some(Event::Recovered { name, address })
        }
        HostState::Fresh | HostState::Late if was_here => None,
        HostState::Fresh | HostState::Late => Some(Event::Joined { name, address }),
        HostState::Suspect => by.map(|by| Event::Suspected { name, address, by }),
        HostState::Left if was_here => Some(Event::Left { name, address }),
        HostState::Dead if was_here => Some(Event::Lost { name, address }),
        HostState::Left | HostState::Dead => None,
    }
}

impl Node {
    /// The intervals of all living hosts in hundredths of a second: how many hosts have each, and one of them.
    #[must_use]
    pub fn intervals(&self) -> BTreeMap<u32, (u32, HostName)> {
        let mut intervals = BTreeMap::new();
        let cards = self.census.living.iter().filter_map(|id| self.roster.get(*id)?.card.as_ref());
        for card in cards.map(|held| &held.record) {
            let (hosts, _) = intervals.entry(card.interval.as_hundredths()).or_insert_with(|| (0, card.name.clone()));
            *hosts += 1;
        }
        intervals
    }

    /// Counts again, where the last result is out of date.
    pub(crate) fn take_census(&mut self, now: Timestamp) {
        if self.census.due() <= now {
            self.recount(now);
        }
    }

    /// Counts again without a pause: for what this host does once and for everybody, like telling all its card or
    /// saying goodbye.
    pub(crate) fn recount(&mut self, now: Timestamp) {
        let (census, changes) = Census::count(&self.see(now), &self.rules.reach);
        let before = std::mem::replace(&mut self.census, census);
        for id in changes.forgotten {
            self.forget(id);
        }
        self.out.extend(changes.events.into_iter().map(Output::Event));
        for (id, is_missed) in changes.missed {
            let Some(address) = self.roster.socket_of(id) else { continue };
            // Who is gone is greeted until it is here again.
            if is_missed {
                self.rules.greet.miss(now, id, address);
            } else {
                self.rules.greet.found(address);
            }
        }
        if before.living != self.census.living {
            self.rules.reach.retain(|id| self.roster.get(id).is_some());
        }
        if before.ring != self.census.ring {
            self.rule(now, |rules, see, out| rules.watch.follow_ring(see, out));
        }
    }

    pub(crate) fn forget(&mut self, id: NodeId) {
        if self.remove(id).is_some_and(|host| host.card.is_some()) {
            self.out.push(Output::Dismiss(id));
        }
    }

    /// Nothing is held about `id` any more.
    pub(crate) fn remove(&mut self, id: NodeId) -> Option<Host> {
        self.rules.first_hops.forget(id);
        self.rules.looks.forget(id);
        self.rules.sync.forget(id);
        self.rules.voices.forget(id);
        self.rules.authors.forget(id);
        self.roster.remove(id)
    }
}
