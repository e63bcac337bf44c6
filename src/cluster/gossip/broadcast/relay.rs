//! Two-hop broadcast over affinity groups (Kelips; Gupta et al., IPTPS 2003).
//!
//! The origin sends a handover to one relay in each group. The relay batches records from many origins and sends them
//! to its group as a bundle, so each host receives one copy.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::{
    Age, Aged, Destination, Dice, Message, NodeId, Record, RecordKind, SessionId, Timestamp, Urgency, Version,
};

use super::outbox::Outbox;
use super::relay_selector::FirstHops;
use crate::cluster::gossip::Omission;
use crate::cluster::gossip::context::Context;
use crate::cluster::gossip::failure::reachability::Reachability;
use crate::cluster::gossip::rate_limit::TokenBucket;
use crate::cluster::gossip::state::groups;

/// A routine report is batched for T divided by this.
const HOLD_DIVISOR: u32 = 4;

/// Batching delay for urgent records, so that simultaneous events share a datagram.
const URGENT_HOLD: Duration = Duration::from_millis(100);

/// Rate limit for urgent bundles, which bounds the cost of an update storm.
const URGENT_BURST: u32 = 3;
const URGENT_PAUSE: Duration = Duration::from_millis(500);

/// Bundles of load reports alone have a lower rate, so that a cluster-wide job start leaves room for suspicions and
/// refutations.
const LOADS_PAUSE: Duration = Duration::from_millis(750);

/// Per-origin limit on relayed urgent bytes: a 32 KiB burst, then 2 kB/s. Sending a card to the largest group takes 23
/// kB.
const ORIGIN_BURST: u32 = 32;
const ORIGIN_PIECE: usize = 1_024;
const ORIGIN_PAUSE: Duration = Duration::from_millis(512);

/// Per-datagram overhead of IP, UDP and encryption.
const ENVELOPE: usize = 80;

/// Maximum number of rate-limited origins. More occur only in a cold start or with fake hosts.
const ORIGINS_MAX: usize = 4_096;

/// Capacity of the cache that deduplicates urgent records.
const TOLD_MAX: usize = 8_192;

/// Lifetime of a cache entry. Duplicates arrive within a few seconds.
const TOLD_AGE_MAX: Duration = Duration::from_secs(10);

/// Transmissions of a departure or suspicion. With 10% loss and a tenth of the relays dead, one path fails a quarter of
/// the time and all six once in 4,000. Digest sync repairs the rest.
const REPEATS: u8 = 6;
const REPEAT_PAUSE: Duration = Duration::from_millis(200);

/// Without groups, this many peers forward urgent records to hosts that we cannot reach. The six transmissions of a
/// suspicion then try many different paths.
const RELAYS_FOR_THE_LOST: usize = 2;

/// A reference to a record, resolved at send time so that the latest version is sent. Reports and cards sort first:
/// suspicions can fill many datagrams, and a refutation must arrive within 0.7 s.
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
            // Records of unknown kinds travel with the report.
            Record::Report(_) | Record::Unknown(_) => (0, RecordKind::Report as u32),
        };
        Self { rank, kind, id: record.id(), version: record.version() }
    }

    fn topic(&self) -> Topic {
        (self.rank, self.kind, self.id)
    }
}

/// Deduplication key. Only the latest item of each topic is queued.
type Topic = (u8, u32, NodeId);

/// What a relay needs to choose recipients and queue messages.
#[derive(Debug)]
pub(crate) struct Fanout<'a> {
    pub dice: &'a mut Dice,
    pub first_hops: &'a FirstHops,
    pub reach: &'a Reachability,
    pub outbox: &'a mut Outbox,
}

/// Batching and retransmission state.
#[derive(Clone, Debug)]
pub(crate) struct Relay {
    /// Hosts with a queued report, and the prefix length of the target group.
    routine: BTreeMap<NodeId, u8>,
    routine_due: Option<Timestamp>,
    urgent: BTreeMap<Topic, (Item, u8)>,
    urgent_due: Option<Timestamp>,
    urgent_budget: TokenBucket,
    loads_budget: TokenBucket,
    /// The latest relayed version of each topic, and when it was queued.
    told: BTreeMap<Topic, (Version, Timestamp)>,
    origins: BTreeMap<NodeId, TokenBucket>,
    /// Our pending retransmissions. They share one timer, so many crashes cost little more than one.
    repeats: Vec<Repeat>,
    repeats_due: Timestamp,
    /// Relays already used for these retransmissions.
    repeats_told: Vec<NodeId>,
    /// Relays that were sent our last report.
    handed_to: Vec<NodeId>,
    /// The last session whose card was broadcast.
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
            urgent_budget: TokenBucket::new(now, URGENT_BURST, URGENT_PAUSE),
            loads_budget: TokenBucket::new(now, URGENT_BURST, LOADS_PAUSE),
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

    /// Charges `bytes` to the rate limit of `origin`. Returns whether they are allowed.
    fn take_from(&mut self, now: Timestamp, origin: NodeId, bytes: usize) -> bool {
        if self.origins.len() >= ORIGINS_MAX && !self.origins.contains_key(&origin) {
            self.origins.retain(|_, budget| !budget.is_full(now));
            if self.origins.len() >= ORIGINS_MAX {
                return false;
            }
        }
        let budget = self.origins.entry(origin).or_insert_with(|| TokenBucket::new(now, ORIGIN_BURST, ORIGIN_PAUSE));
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

    /// Schedules `left` retransmissions without delaying those already pending.
    fn repeat(&mut self, now: Timestamp, item: Item, left: u8) {
        if self.repeats.is_empty() {
            self.repeats_due = now.after(REPEAT_PAUSE);
        }
        self.repeats.retain(|repeat| repeat.item.topic() != item.topic());
        self.repeats.push(Repeat { item, left });
    }

    /// Sends the local report to one relay in each group.
    pub fn hand_over_report(&mut self, cx: &Context, by: &mut Fanout) {
        self.handed_to.clear();
        by.hand_over(cx, Urgency::Routine, &cx.roster.news_about(cx.now, cx.me), &mut self.handed_to);
        if cx.live_set.bits < groups::DIRECT {
            self.hold_routine(cx.me, cx.live_set.bits, cx.now.after(hold_of(cx, cx.settings.interval)));
        }
    }

    /// Broadcasts an urgent record. Departures and suspicions are retransmitted.
    pub fn hand_over_urgent(&mut self, cx: &Context, record: &Record, by: &mut Fanout) {
        let item = Item::of(record);
        let news = news_of(cx, item);
        match record {
            Record::Suspicion(_) | Record::Departure(_) => {
                if self.repeats.is_empty() {
                    self.repeats_told.clear();
                }
                by.hand_over(cx, Urgency::Urgent, &news, &mut self.repeats_told);
                self.repeat(cx.now, item, REPEATS - 1);
            }
            Record::Report(_) | Record::Card(_) | Record::Unknown(_) => {
                let mut relays = Vec::new();
                by.hand_over(cx, Urgency::Urgent, &news, &mut relays);
                if let Record::Card(card) = record
                    && cx.live_set.bits < groups::DIRECT
                {
                    if self.introduced.replace(card.session) != Some(card.session) {
                        // Two relays corroborate a new session, so receivers need not validate its address.
                        by.hand_over(cx, Urgency::Urgent, &news, &mut relays);
                    } else {
                        // Retransmit once: the change may be important, such as a drain.
                        if self.repeats.is_empty() {
                            self.repeats_told.clear();
                        }
                        self.repeats_told.append(&mut relays);
                        self.repeat(cx.now, item, 1);
                    }
                }
            }
        }
        if cx.live_set.bits < groups::DIRECT {
            self.hold_urgent(cx.now, item, cx.live_set.bits);
        }
    }

    /// Broadcasts a refutation and repeats it through other relays. It has 0.7 s to catch up with a suspicion that is
    /// sent six times.
    pub fn refute(&mut self, cx: &Context, record: &Record, by: &mut Fanout) {
        let item = Item::of(record);
        if self.repeats.is_empty() {
            self.repeats_told.clear();
        }
        by.hand_over(cx, Urgency::Urgent, &news_of(cx, item), &mut self.repeats_told);
        if cx.live_set.bits < groups::DIRECT {
            self.hold_urgent(cx.now, item, cx.live_set.bits);
            self.repeat(cx.now, item, 1);
        }
    }

    /// Resends our report to another group member after an ICMP error from the relay.
    pub fn hand_over_elsewhere(&mut self, cx: &Context, refused: NodeId, by: &mut Fanout) {
        let bits = cx.live_set.bits;
        let Some(place) = self.handed_to.iter().position(|id| *id == refused) else { return };
        self.handed_to.swap_remove(place);
        if bits >= groups::DIRECT {
            return;
        }
        let group = groups::members(&cx.live_set.living, refused, bits);
        let others = group.iter().copied().filter(|id| *id != refused && *id != cx.me);
        if let Some(relay) = by.first_hops.first(cx, others) {
            let records = cx.roster.news_about(cx.now, cx.me);
            by.tell(cx, Urgency::Routine, relay, Message::Handover { bits, urgency: Urgency::Routine, records });
        }
    }

    /// Queues the records that `origin` handed over.
    pub fn hold(&mut self, cx: &Context, origin: Option<NodeId>, bits: u8, urgency: Urgency, items: &[Item]) {
        // The origin sent this directly to every host, so there is nothing to forward.
        if bits >= groups::DIRECT {
            return;
        }
        // Hosts may disagree on N, but an origin cannot make us forward to much more than our group. In direct mode the
        // table is small enough to need no limit.
        let own = cx.live_set.bits;
        let bits = if own >= groups::DIRECT { bits } else { bits.max(own.saturating_sub(1)) };
        let told_to = groups::members(&cx.live_set.living, cx.me, bits).len();
        for item in items {
            match urgency {
                Urgency::Urgent if self.was_told(*item) => {}
                Urgency::Urgent => {
                    let bytes: usize = news_of(cx, *item).iter().map(|record| record.value.wire_bytes()).sum();
                    if self.take_from(cx.now, origin.unwrap_or(item.id), (ENVELOPE + bytes) * told_to) {
                        self.hold_urgent(cx.now, *item, bits);
                    }
                }
                Urgency::Routine => {
                    let interval = cx.expiry_of(item.id).interval;
                    self.hold_routine(item.id, bits, cx.now.after(hold_of(cx, interval)));
                }
            }
        }
    }

    /// Sends due bundles and retransmissions. `is_asked` identifies hosts with a card awaiting address validation.
    pub fn tick(&mut self, cx: &Context, is_asked: impl Fn(NodeId) -> bool, by: &mut Fanout) {
        if self.routine_due.is_some_and(|due| due <= cx.now) {
            self.routine_due = None;
            let told = self.routine.iter().filter(|(id, _)| cx.roster.is_proven(**id));
            let bundle: Vec<(u8, Vec<Aged<Record>>)> =
                told.map(|(id, bits)| (*bits, cx.roster.news_about(cx.now, *id))).collect();
            self.routine.clear();
            by.bundle(cx, Urgency::Routine, &bundle);
        }
        if self.urgent_due.is_some_and(|due| due <= cx.now) {
            self.tell_urgent(cx, is_asked, by);
        }
        if self.repeats_due <= cx.now && !self.repeats.is_empty() {
            self.repeats_due = cx.now.after(REPEAT_PAUSE);
            let news: Vec<Aged<Record>> = self.repeats.iter().flat_map(|repeat| news_of(cx, repeat.item)).collect();
            by.hand_over(cx, Urgency::Urgent, &news, &mut self.repeats_told);
            self.repeats.iter_mut().for_each(|repeat| repeat.left -= 1);
            self.repeats.retain(|repeat| repeat.left > 0);
        }
    }

    fn tell_urgent(&mut self, cx: &Context, is_asked: impl Fn(NodeId) -> bool, by: &mut Fanout) {
        self.urgent.retain(|_, (item, _)| cx.roster.get(item.id).is_some());
        // Hold back unverified hosts, and cards under validation, which would resolve to their old version.
        let must_wait = |item: &Item| item.is_card() && is_asked(item.id) || !cx.roster.is_proven(item.id);
        let ready: BTreeMap<Topic, (Item, u8)> =
            self.urgent.iter().filter(|(_, (item, _))| !must_wait(item)).map(|(topic, held)| (*topic, *held)).collect();
        self.urgent_due = (ready.len() < self.urgent.len()).then(|| cx.now.after(URGENT_HOLD));
        if ready.is_empty() {
            return;
        }
        let is_load =
            |item: &Item| item.is_report() && cx.roster.get(item.id).is_some_and(|host| host.suspicion.is_none());
        if ready.values().all(|(item, _)| is_load(item)) && !self.loads_budget.take(cx.now) {
            // Check again soon: one of the reports may turn out to be a refutation.
            self.urgent_due = Some(self.loads_budget.ready().min(cx.now.after(URGENT_HOLD)));
            return;
        }
        if !self.urgent_budget.take(cx.now) {
            self.urgent_due = Some(self.urgent_budget.ready());
            return;
        }
        self.urgent.retain(|topic, _| !ready.contains_key(topic));
        self.told.retain(|_, (_, told)| cx.now.since(*told) < TOLD_AGE_MAX);
        let is_told_with_card = |item: &Item, bits: u8| {
            let card = Item { kind: RecordKind::Card as u32, ..*item }.topic();
            !item.is_card() && ready.get(&card).is_some_and(|(_, widest)| *widest <= bits)
        };
        let told = ready.values().filter(|(item, bits)| !is_told_with_card(item, *bits));
        let bundle: Vec<(u8, Vec<Aged<Record>>)> = told.map(|(item, bits)| (*bits, news_of(cx, *item))).collect();
        by.bundle(cx, Urgency::Urgent, &bundle);
    }
}

impl Fanout<'_> {
    fn tell(&mut self, cx: &Context, urgency: Urgency, id: NodeId, message: Message) {
        self.outbox.push(cx.now, urgency, Destination::Member(id), message);
    }

    /// Queues all transmissions of our departure immediately, through different relays.
    pub fn hand_over_departure(&mut self, cx: &Context, record: &Record) {
        let records = vec![Aged { age: Age::default(), value: record.clone() }];
        let mut used = Vec::new();
        for _ in 0..REPEATS {
            self.hand_over(cx, Urgency::Urgent, &records, &mut used);
        }
        for id in groups::members(&cx.live_set.living, cx.me, cx.live_set.bits).iter().filter(|id| **id != cx.me) {
            self.tell(cx, Urgency::Urgent, *id, Message::Bundle { records: records.clone() });
        }
    }

    /// Sends `records` to the best relay of each group, preferring those not in `used`. The local host is its own
    /// group's relay except on retransmission.
    fn hand_over(&mut self, cx: &Context, urgency: Urgency, records: &[Aged<Record>], used: &mut Vec<NodeId>) {
        if records.is_empty() {
            return;
        }
        let bits = cx.live_set.bits;
        let again = !used.is_empty();
        for range in groups::ranges(&cx.live_set.living, bits) {
            let group = &cx.live_set.living[range];
            if !again && group.contains(&cx.me) {
                continue;
            }
            let mut free: Vec<NodeId> = group.iter().copied().filter(|id| *id != cx.me && !used.contains(id)).collect();
            if free.is_empty() {
                used.retain(|id| !group.contains(id));
                free = group.iter().copied().filter(|id| *id != cx.me).collect();
            }
            // Unreachable and suspect peers are the last resort: they may have recovered.
            let is_there = |id: &NodeId| !self.reach.is_lost(*id) && !cx.is_suspect(*id);
            if free.iter().any(is_there) {
                free.retain(is_there);
            }
            if let Some(relay) = self.first_hops.first(cx, free.into_iter()) {
                used.push(relay);
                self.tell(cx, urgency, relay, Message::Handover { bits, urgency, records: records.to_vec() });
            }
        }
        if bits >= groups::DIRECT && urgency == Urgency::Urgent && !self.reach.is_whole() {
            self.hand_over_for_the_lost(cx, records);
        }
    }

    /// In direct mode, asks a few reachable peers to forward urgent records to the hosts that we cannot reach.
    fn hand_over_for_the_lost(&mut self, cx: &Context, records: &[Aged<Record>]) {
        let mut relays: Vec<NodeId> = cx.live_set.ring.iter().copied().filter(|id| *id != cx.me).collect();
        self.dice.shuffle(&mut relays);
        for relay in relays.into_iter().take(RELAYS_FOR_THE_LOST) {
            let message = Message::Handover { bits: 0, urgency: Urgency::Urgent, records: records.to_vec() };
            self.tell(cx, Urgency::Urgent, relay, message);
        }
    }

    /// Sends each member of our group the queued records that are addressed to it.
    fn bundle(&mut self, cx: &Context, urgency: Urgency, queue: &[(u8, Vec<Aged<Record>>)]) {
        let Some(widest) = queue.iter().map(|(bits, _)| *bits).min() else { return };
        for id in groups::members(&cx.live_set.living, cx.me, widest).iter().copied().filter(|id| *id != cx.me) {
            if self.outbox.is_full(urgency) {
                return;
            }
            let shared = groups::shared_bits(id, cx.me);
            let records: Vec<Aged<Record>> = queue
                .iter()
                .filter(|(bits, _)| *bits <= shared)
                .flat_map(|(_, records)| records)
                .filter(|record| record.value.id() != id || matches!(record.value, Record::Suspicion(_)))
                .cloned()
                .collect();
            if !records.is_empty() {
                self.tell(cx, urgency, id, Message::Bundle { records });
            }
        }
    }
}

/// Batching delay for the routine reports of a host with this interval.
fn hold_of(cx: &Context, interval: Duration) -> Duration {
    if cx.settings.is_without(Omission::Holding) { Duration::ZERO } else { interval / HOLD_DIVISOR }
}

/// Resolves `item` to the latest stored records.
fn news_of(cx: &Context, item: Item) -> Vec<Aged<Record>> {
    const REPORT: u32 = RecordKind::Report as u32;
    const CARD: u32 = RecordKind::Card as u32;
    const DEPARTURE: u32 = RecordKind::Departure as u32;
    const SUSPICION: u32 = RecordKind::Suspicion as u32;
    let news = || cx.roster.news_about(cx.now, item.id);
    match item.kind {
        CARD => cx.roster.card_of(cx.now, item.id).into_iter().chain(news()).collect(),
        DEPARTURE => cx.roster.departure_of(cx.now, item.id).into_iter().collect(),
        // Include the last report. If it arrived later with an understated age, it would look like a refutation.
        SUSPICION => cx.roster.suspicion_of(cx.now, item.id).map_or_else(Vec::new, |suspicion| {
            cx.roster.report_of(cx.now, item.id).into_iter().chain([suspicion]).collect()
        }),
        REPORT.. => news(),
    }
}

#[cfg(test)]
mod tests;
