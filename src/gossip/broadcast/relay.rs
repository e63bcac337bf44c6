//! Rule 2: hand over, hold, bundle.
//!
//! The origin hands its news to one member of each group; that relay holds it a little, so that news of
//! many origins share a datagram, and tells its whole group. Two hops, one copy. The groups are the affinity groups of Kelips
//! (Gupta et al., IPTPS 2003).

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::{
    Age, Aged, Destination, Dice, Message, NodeId, Record, RecordKind, SessionId, Timestamp, Urgency, Version,
};

use super::first_hops::FirstHops;
use super::outbox::Outbox;
use crate::gossip::Omission;
use crate::gossip::context::Scene;
use crate::gossip::failure::reachability::Reachability;
use crate::gossip::rate_limit::Budget;
use crate::gossip::state::groups;

/// An ordinary report is held for T over this.
const HOLD_DIVISOR: u32 = 4;

/// Urgent news is held this long: what a crash or a job start brings in one moment shares a datagram.
const URGENT_HOLD: Duration = Duration::from_millis(100);

/// Urgent bundles of a relay: three at once, then two a second. Bounds what a storm of news costs.
const URGENT_BURST: u32 = 3;
const URGENT_PAUSE: Duration = Duration::from_millis(500);

/// Those with nothing but loads are rarer: a job that starts everywhere leaves room for suspicions and their refutations.
const LOADS_PAUSE: Duration = Duration::from_millis(750);

/// Urgent news of one origin, in bytes that a relay tells for it: so much at once, and then two kilobytes a second. A card in
/// the largest group is 23 kB.
const ORIGIN_BURST: u32 = 32;
const ORIGIN_PIECE: usize = 1_024;
const ORIGIN_PAUSE: Duration = Duration::from_millis(512);

/// What the headers of IP and UDP and the seal add to each datagram.
const ENVELOPE: usize = 80;

/// Origins whose urgent news is counted: more at once are a cold start, or invented.
const ORIGINS_MAX: usize = 4_096;

/// Urgent items that a relay remembers to have told, so that each is told once whoever says it.
const TOLD_MAX: usize = 8_192;

/// Told items are remembered this long: all that say the same news say it within a few seconds.
const TOLD_AGE_MAX: Duration = Duration::from_secs(10);

/// How often an origin hands over leaves and suspicions, and how far apart. At 10 % loss and with a tenth of the
/// relays dead, one way to a member fails in a quarter of all cases, six in one of 4,000; what is left over is
/// found when cards are compared.
const REPEATS: u8 = 6;
const REPEAT_PAUSE: Duration = Duration::from_millis(200);

/// Relays of what is urgent for those that are out of this host's reach, where there are no groups. With the six
/// repeats of a suspicion as good as all are asked.
const RELAYS_FOR_THE_LOST: usize = 2;

/// Which piece of news: looked up in the roster when it is told, so that the newest is told. Signs
/// of life sort first: many suspicions fill many datagrams, and who is wrongly accused has 0.7 s to show that it lives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Item {
    rank: u8,
    kind: u32,
    pub id: NodeId,
    pub version: Version,
}

impl Item {
    pub fn is_card(&self) -> bool {
        self.kind == RecordKind::Card as u32
    }

    pub fn is_report(&self) -> bool {
        self.kind == RecordKind::Report as u32
    }

    pub fn is_departure(&self) -> bool {
        self.kind == RecordKind::Departure as u32
    }

    pub fn is_suspicion(&self) -> bool {
        self.kind == RecordKind::Suspicion as u32
    }

    pub fn of(record: &Record) -> Self {
        let (rank, kind) = match record {
            Record::Suspicion(_) | Record::Departure(_) => (1, record.kind()),
            Record::Card(_) => (0, record.kind()),
            // Told together, whatever kinds there are.
            Record::Report(_) | Record::Unknown(_) => (0, RecordKind::Report as u32),
        };
        Self { rank, kind, id: record.id(), version: record.version() }
    }

    fn topic(&self) -> Topic {
        (self.rank, self.kind, self.id)
    }
}

/// What an item is about: of each only the newest is held.
type Topic = (u8, u32, NodeId);

/// How a relay tells others something: whom it chooses, and where that waits for its burst.
#[derive(Debug)]
pub(crate) struct Fanout<'a> {
    pub dice: &'a mut Dice,
    pub first_hops: &'a FirstHops,
    pub reach: &'a Reachability,
    pub outbox: &'a mut Outbox,
}

/// What a relay holds.
#[derive(Clone, Debug)]
pub(crate) struct Relay {
    /// Hosts whose reports wait, each with the bits of the group that it is for.
    routine: BTreeMap<NodeId, u8>,
    routine_due: Option<Timestamp>,
    urgent: BTreeMap<Topic, (Item, u8)>,
    urgent_due: Option<Timestamp>,
    urgent_budget: Budget,
    loads_budget: Budget,
    /// The newest version of what was told, and when.
    told: BTreeMap<Topic, (Version, Timestamp)>,
    origins: BTreeMap<NodeId, Budget>,
    /// News of this host's own that it hands over again: all together, so that a crash of many costs little more
    /// than that of one.
    repeats: Vec<Repeat>,
    repeats_due: Timestamp,
    /// The relays that were told some of it.
    repeats_told: Vec<NodeId>,
    /// To whom the last report was handed over.
    handed_to: Vec<NodeId>,
    /// The session whose card was handed over.
    introduced: Option<SessionId>,
}

#[derive(Clone, Debug)]
struct Repeat {
    item: Item,
    left: u8,
}

impl Relay {
    pub fn new(now: Timestamp) -> Self {
        Self {
            routine: BTreeMap::new(),
            routine_due: None,
            urgent: BTreeMap::new(),
            urgent_due: None,
            urgent_budget: Budget::new(now, URGENT_BURST, URGENT_PAUSE),
            loads_budget: Budget::new(now, URGENT_BURST, LOADS_PAUSE),
            told: BTreeMap::new(),
            origins: BTreeMap::new(),
            repeats: Vec::new(),
            repeats_due: now,
            repeats_told: Vec::new(),
            handed_to: Vec::new(),
            introduced: None,
        }
    }

    pub fn due(&self) -> Option<Timestamp> {
        let repeats = (!self.repeats.is_empty()).then_some(self.repeats_due);
        self.routine_due.into_iter().chain(self.urgent_due).chain(repeats).min()
    }

    fn hold_routine(&mut self, id: NodeId, bits: u8, due: Timestamp) {
        let held = self.routine.entry(id).or_insert(bits);
        *held = (*held).min(bits);
        self.routine_due = Some(self.routine_due.map_or(due, |earlier| earlier.min(due)));
    }

    /// Whether so many bytes of urgent news may still be told for `origin`.
    fn take_from(&mut self, now: Timestamp, origin: NodeId, bytes: usize) -> bool {
        if self.origins.len() >= ORIGINS_MAX && !self.origins.contains_key(&origin) {
            self.origins.retain(|_, budget| !budget.is_full(now));
            if self.origins.len() >= ORIGINS_MAX {
                return false;
            }
        }
        let budget = self.origins.entry(origin).or_insert_with(|| Budget::new(now, ORIGIN_BURST, ORIGIN_PAUSE));
        budget.take_many(now, u32::try_from(bytes.div_ceil(ORIGIN_PIECE)).unwrap_or(u32::MAX))
    }

    fn was_told(&self, item: Item) -> bool {
        self.told.get(&item.topic()).is_some_and(|(version, _)| *version >= item.version)
    }

    fn hold_urgent(&mut self, now: Timestamp, item: Item, bits: u8) {
        if self.was_told(item) {
            return;
        }
        let topic = item.topic();
        if self.told.len() >= TOLD_MAX
            && !self.told.contains_key(&topic)
            && let Some((oldest, _)) =
                self.told.iter().min_by_key(|(_, (_, told))| *told).map(|(topic, told)| (*topic, *told))
        {
            self.told.remove(&oldest);
        }
        self.told.insert(topic, (item.version, now));
        self.urgent.insert(topic, (item, bits));
        let due = now.after(URGENT_HOLD).max(self.urgent_budget.ready());
        self.urgent_due = Some(self.urgent_due.map_or(due, |earlier| earlier.min(due)));
    }

    /// `item` is handed over so many times more. What waits already is not put off by that.
    fn repeat(&mut self, now: Timestamp, item: Item, left: u8) {
        if self.repeats.is_empty() {
            self.repeats_due = now.after(REPEAT_PAUSE);
        }
        self.repeats.retain(|repeat| repeat.item.topic() != item.topic());
        self.repeats.push(Repeat { item, left });
    }

    /// Hands this host's own report to one relay of each group.
    pub fn hand_over_report(&mut self, see: &Scene, by: &mut Fanout) {
        self.handed_to.clear();
        by.hand_over(see, Urgency::Routine, &see.roster.news_about(see.now, see.me), &mut self.handed_to);
        if see.census.bits < groups::DIRECT {
            self.hold_routine(see.me, see.census.bits, see.now.after(hold_of(see, see.settings.interval)));
        }
    }

    /// Hands a piece of urgent news over, leaves and suspicions several times.
    pub fn hand_over_urgent(&mut self, see: &Scene, record: &Record, by: &mut Fanout) {
        let item = Item::of(record);
        let news = news_of(see, item);
        match record {
            Record::Suspicion(_) | Record::Departure(_) => {
                if self.repeats.is_empty() {
                    self.repeats_told.clear();
                }
                by.hand_over(see, Urgency::Urgent, &news, &mut self.repeats_told);
                self.repeat(see.now, item, REPEATS - 1);
            }
            Record::Report(_) | Record::Card(_) | Record::Unknown(_) => {
                let mut relays = Vec::new();
                by.hand_over(see, Urgency::Urgent, &news, &mut relays);
                if let Record::Card(card) = record
                    && see.census.bits < groups::DIRECT
                {
                    if self.introduced.replace(card.session) != Some(card.session) {
                        // Everybody hears of a new life from two members, and need not ask.
                        by.hand_over(see, Urgency::Urgent, &news, &mut relays);
                    } else {
                        // That it takes no work any more, for example.
                        if self.repeats.is_empty() {
                            self.repeats_told.clear();
                        }
                        self.repeats_told.append(&mut relays);
                        self.repeat(see.now, item, 1);
                    }
                }
            }
        }
        if see.census.bits < groups::DIRECT {
            self.hold_urgent(see.now, item, see.census.bits);
        }
    }

    /// Tells all that this host lives, and a moment later by other relays: who is wrongly accused has 0.7 s, and a suspicion is told six
    /// times.
    pub fn refute(&mut self, see: &Scene, record: &Record, by: &mut Fanout) {
        let item = Item::of(record);
        if self.repeats.is_empty() {
            self.repeats_told.clear();
        }
        by.hand_over(see, Urgency::Urgent, &news_of(see, item), &mut self.repeats_told);
        if see.census.bits < groups::DIRECT {
            self.hold_urgent(see.now, item, see.census.bits);
            self.repeat(see.now, item, 1);
        }
    }

    /// A first hop was refused by ICMP: another member of its group gets the report.
    pub fn hand_over_elsewhere(&mut self, see: &Scene, refused: NodeId, by: &mut Fanout) {
        let bits = see.census.bits;
        let Some(place) = self.handed_to.iter().position(|id| *id == refused) else { return };
        self.handed_to.swap_remove(place);
        if bits >= groups::DIRECT {
            return;
        }
        let group = groups::members(&see.census.living, refused, bits);
        let others = group.iter().copied().filter(|id| *id != refused && *id != see.me);
        if let Some(relay) = by.first_hops.first(see, others) {
            let records = see.roster.news_about(see.now, see.me);
            by.tell(see, Urgency::Routine, relay, Message::Handover { bits, urgency: Urgency::Routine, records });
        }
    }

    /// Takes what `origin` handed over into the queue of this relay.
    pub fn hold(&mut self, see: &Scene, origin: Option<NodeId>, bits: u8, urgency: Urgency, items: &[Item]) {
        // Who sends straight to everyone asks for a relay only where it does not reach everyone.
        if bits >= groups::DIRECT {
            return;
        }
        // Hosts need not agree on N, but nobody makes this relay tell much more than its own group. Who sees
        // so few that it sends straight to everyone tells at most those few.
        let own = see.census.bits;
        let bits = if own >= groups::DIRECT { bits } else { bits.max(own.saturating_sub(1)) };
        let told_to = groups::members(&see.census.living, see.me, bits).len();
        for item in items {
            match urgency {
                Urgency::Urgent if self.was_told(*item) => {}
                Urgency::Urgent => {
                    let bytes: usize = news_of(see, *item).iter().map(|record| record.value.wire_bytes()).sum();
                    if self.take_from(see.now, origin.unwrap_or(item.id), (ENVELOPE + bytes) * told_to) {
                        self.hold_urgent(see.now, *item, bits);
                    }
                }
                Urgency::Routine => {
                    let interval = see.horizon_of(item.id).interval;
                    self.hold_routine(item.id, bits, see.now.after(hold_of(see, interval)));
                }
            }
        }
    }

    /// Sends the bundles and repeats whose time has come. `is_asked`: whose card waits until its host has answered.
    pub fn tick(&mut self, see: &Scene, is_asked: impl Fn(NodeId) -> bool, by: &mut Fanout) {
        if self.routine_due.is_some_and(|due| due <= see.now) {
            self.routine_due = None;
            let told = self.routine.iter().filter(|(id, _)| see.roster.is_proven(**id));
            let bundle: Vec<(u8, Vec<Aged<Record>>)> =
                told.map(|(id, bits)| (*bits, see.roster.news_about(see.now, *id))).collect();
            self.routine.clear();
            by.bundle(see, Urgency::Routine, &bundle);
        }
        if self.urgent_due.is_some_and(|due| due <= see.now) {
            self.tell_urgent(see, is_asked, by);
        }
        if self.repeats_due <= see.now && !self.repeats.is_empty() {
            self.repeats_due = see.now.after(REPEAT_PAUSE);
            let news: Vec<Aged<Record>> = self.repeats.iter().flat_map(|repeat| news_of(see, repeat.item)).collect();
            by.hand_over(see, Urgency::Urgent, &news, &mut self.repeats_told);
            self.repeats.iter_mut().for_each(|repeat| repeat.left -= 1);
            self.repeats.retain(|repeat| repeat.left > 0);
        }
    }

    fn tell_urgent(&mut self, see: &Scene, is_asked: impl Fn(NodeId) -> bool, by: &mut Fanout) {
        self.urgent.retain(|_, (item, _)| see.roster.get(item.id).is_some());
        // A card whose host is still being asked would be told as it was before, and who has yet to show that it is there is
        // told of to nobody.
        let must_wait = |item: &Item| item.is_card() && is_asked(item.id) || !see.roster.is_proven(item.id);
        let ready: BTreeMap<Topic, (Item, u8)> =
            self.urgent.iter().filter(|(_, (item, _))| !must_wait(item)).map(|(topic, held)| (*topic, *held)).collect();
        self.urgent_due = (ready.len() < self.urgent.len()).then(|| see.now.after(URGENT_HOLD));
        if ready.is_empty() {
            return;
        }
        let is_load =
            |item: &Item| item.is_report() && see.roster.get(item.id).is_some_and(|host| host.suspicion.is_none());
        if ready.values().all(|(item, _)| is_load(item)) && !self.loads_budget.take(see.now) {
            // Soon, since one of them may turn out to be a refutation.
            self.urgent_due = Some(self.loads_budget.ready().min(see.now.after(URGENT_HOLD)));
            return;
        }
        if !self.urgent_budget.take(see.now) {
            self.urgent_due = Some(self.urgent_budget.ready());
            return;
        }
        self.urgent.retain(|topic, _| !ready.contains_key(topic));
        self.told.retain(|_, (_, told)| see.now.since(*told) < TOLD_AGE_MAX);
        let is_told_with_card = |item: &Item, bits: u8| {
            let card = Item { kind: RecordKind::Card as u32, ..*item }.topic();
            !item.is_card() && ready.get(&card).is_some_and(|(_, widest)| *widest <= bits)
        };
        let told = ready.values().filter(|(item, bits)| !is_told_with_card(item, *bits));
        let bundle: Vec<(u8, Vec<Aged<Record>>)> = told.map(|(item, bits)| (*bits, news_of(see, *item))).collect();
        by.bundle(see, Urgency::Urgent, &bundle);
    }
}

impl Fanout<'_> {
    fn tell(&mut self, see: &Scene, urgency: Urgency, id: NodeId, message: Message) {
        self.outbox.push(see.now, urgency, Destination::Member(id), message);
    }

    /// Says goodbye: all repeats at once, to different relays, and nothing held back.
    pub fn hand_over_departure(&mut self, see: &Scene, record: &Record) {
        let records = vec![Aged { age: Age::default(), value: record.clone() }];
        let mut used = Vec::new();
        for _ in 0..REPEATS {
            self.hand_over(see, Urgency::Urgent, &records, &mut used);
        }
        for id in groups::members(&see.census.living, see.me, see.census.bits).iter().filter(|id| **id != see.me) {
            self.tell(see, Urgency::Urgent, *id, Message::Bundle { records: records.clone() });
        }
    }

    /// To the first in rank of the living or suspect members of each group, not to one in `used` while there are others. In its
    /// own group this host is the first relay; when it says something again, another one is.
    fn hand_over(&mut self, see: &Scene, urgency: Urgency, records: &[Aged<Record>], used: &mut Vec<NodeId>) {
        if records.is_empty() {
            return;
        }
        let bits = see.census.bits;
        let again = !used.is_empty();
        for range in groups::ranges(&see.census.living, bits) {
            let group = &see.census.living[range];
            if !again && group.contains(&see.me) {
                continue;
            }
            let mut free: Vec<NodeId> =
                group.iter().copied().filter(|id| *id != see.me && !used.contains(id)).collect();
            if free.is_empty() {
                used.retain(|id| !group.contains(id));
                free = group.iter().copied().filter(|id| *id != see.me).collect();
            }
            // Who is out of reach or suspect is told where nobody else is there to tell: that may be over.
            let is_there = |id: &NodeId| !self.reach.is_lost(*id) && !see.is_suspect(*id);
            if free.iter().any(is_there) {
                free.retain(is_there);
            }
            if let Some(relay) = self.first_hops.first(see, free.into_iter()) {
                used.push(relay);
                self.tell(see, urgency, relay, Message::Handover { bits, urgency, records: records.to_vec() });
            }
        }
        if bits >= groups::DIRECT && urgency == Urgency::Urgent && !self.reach.is_whole() {
            self.hand_over_for_the_lost(see, records);
        }
    }

    /// Among few hosts all is told straight, and who is out of reach would not hear of what is urgent: some that are
    /// in reach tell it to everybody.
    fn hand_over_for_the_lost(&mut self, see: &Scene, records: &[Aged<Record>]) {
        let mut relays: Vec<NodeId> = see.census.ring.iter().copied().filter(|id| *id != see.me).collect();
        self.dice.shuffle(&mut relays);
        for relay in relays.into_iter().take(RELAYS_FOR_THE_LOST) {
            let message = Message::Handover { bits: 0, urgency: Urgency::Urgent, records: records.to_vec() };
            self.tell(see, Urgency::Urgent, relay, message);
        }
    }

    /// Tells each member of this host's group what is meant for it.
    fn bundle(&mut self, see: &Scene, urgency: Urgency, queue: &[(u8, Vec<Aged<Record>>)]) {
        let Some(widest) = queue.iter().map(|(bits, _)| *bits).min() else { return };
        for id in groups::members(&see.census.living, see.me, widest).iter().copied().filter(|id| *id != see.me) {
            if self.outbox.is_full(urgency) {
                return;
            }
            let shared = groups::shared_bits(id, see.me);
            let records: Vec<Aged<Record>> = queue
                .iter()
                .filter(|(bits, _)| *bits <= shared)
                .flat_map(|(_, records)| records)
                .filter(|record| record.value.id() != id || matches!(record.value, Record::Suspicion(_)))
                .cloned()
                .collect();
            if !records.is_empty() {
                self.tell(see, urgency, id, Message::Bundle { records });
            }
        }
    }
}

/// How long a relay holds an ordinary report of a host with that T.
fn hold_of(see: &Scene, interval: Duration) -> Duration {
    if see.settings.is_without(Omission::Holding) { Duration::ZERO } else { interval / HOLD_DIVISOR }
}

/// The newest of what `item` names.
fn news_of(see: &Scene, item: Item) -> Vec<Aged<Record>> {
    const REPORT: u32 = RecordKind::Report as u32;
    const CARD: u32 = RecordKind::Card as u32;
    const DEPARTURE: u32 = RecordKind::Departure as u32;
    const SUSPICION: u32 = RecordKind::Suspicion as u32;
    let news = || see.roster.news_about(see.now, item.id);
    match item.kind {
        CARD => see.roster.card_of(see.now, item.id).into_iter().chain(news()).collect(),
        DEPARTURE => see.roster.departure_of(see.now, item.id).into_iter().collect(),
        // With the last report: who got that only later, and as younger than it is, would take it for a refutation.
        SUSPICION => see.roster.suspicion_of(see.now, item.id).map_or_else(Vec::new, |suspicion| {
            see.roster.report_of(see.now, item.id).into_iter().chain([suspicion]).collect()
        }),
        REPORT.. => news(),
    }
}

#[cfg(test)]
mod tests;
