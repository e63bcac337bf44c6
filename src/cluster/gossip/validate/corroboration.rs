//! Verification of new hosts, by handshake or by corroboration from members at two addresses. A key holder can invent
//! hosts but can respond only at its own addresses.
//!
//! An unverified host is stored but not listed, relayed or used as a peer. A new card arrives through two relays, and a
//! joining host has two [`contacts`] per group, so a large cluster avoids all-to-all handshakes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use crate::model::{Destination, Dice, Known, Message, NodeId, SessionId, Timestamp, Version};

use super::address::AddressValidator;
use crate::cluster::gossip::contacts;
use crate::cluster::gossip::context::{Context, Effects};
use crate::cluster::gossip::rate_limit::TokenBucket;
use crate::cluster::gossip::state::groups;

/// How long to wait for a second voucher before a handshake. This exceeds the relays' batching delay.
const CORROBORATION_WAIT: Duration = Duration::from_secs(1);

/// Rate limit for handshakes with indirectly reported hosts. The burst is half the kernel's neighbour table and exceeds
/// the contacts needed among 10,000 hosts. A host that contacts us directly is exempt, since it has already sent more
/// than a hello.
const ASKED_BURST: u32 = 512;
const ASKED_PAUSE: Duration = Duration::from_millis(15);

/// With fewer unverified hosts than this, a joining host handshakes immediately. The last hosts to start are too little
/// known to find a second voucher.
const FEW_UNPROVEN: usize = 4;

/// Retry delay. At 30% loss one validation in eight fails.
const ASKED_AGAIN: Duration = Duration::from_secs(3);

/// Minimum time before an unverified host is removed, enough for handshakes and several digest comparisons.
const PATIENCE_MIN: Duration = Duration::from_secs(10);

/// A digest is sent shortly after it is computed, so cards that arrived within this margin are not covered.
const COMPARED_BEFORE: Duration = Duration::from_millis(10);

/// Per minute, a member may vouch for an eighth of the live hosts, and at least eight. An honest relay needs less even
/// if half the cluster returns at once, and a few colluders cannot fill the table. Further hosts need a handshake.
const SPOKEN_FOR_DIVISOR: usize = 8;
const SPOKEN_FOR_MIN: usize = 8;
const SPOKEN_FOR_SPAN: Duration = Duration::from_secs(60);

/// Maximum remembered digest comparisons.
const COMPARED_MAX: usize = 256;

/// Hosts awaiting verification.
#[derive(Clone, Debug)]
pub(crate) struct Corroboration {
    unproven: BTreeMap<NodeId, Probation>,
    /// The same hosts, ordered by deadline.
    steps: BTreeSet<(Timestamp, NodeId)>,
    budget: TokenBucket,
    /// When the rate limit next allows a handshake.
    ready: Timestamp,
    /// For each peer session, the time up to which our digest covered the table.
    compared: BTreeMap<SessionId, Timestamp>,
    /// For each member address, the start of its quota period and the remaining quota.
    spoken_for: BTreeMap<IpAddr, (Timestamp, usize)>,
}

/// Timers of one unverified host.
#[derive(Clone, Copy, Debug)]
struct Probation {
    next: Timestamp,
    end: Timestamp,
    is_asked: bool,
}

impl Corroboration {
    pub fn new(now: Timestamp) -> Self {
        Self {
            unproven: BTreeMap::new(),
            steps: BTreeSet::new(),
            budget: TokenBucket::new(now, ASKED_BURST, ASKED_PAUSE),
            ready: now,
            compared: BTreeMap::new(),
            spoken_for: BTreeMap::new(),
        }
    }

    pub fn due(&self) -> Option<Timestamp> {
        self.steps.first().map(|(next, _)| *next.max(&self.ready))
    }

    /// Starts verifying a new host or session. `speaks` means that the host contacted us directly.
    pub fn begin(
        &mut self,
        cx: &Context,
        validator: &mut AddressValidator,
        id: NodeId,
        speaks: bool,
        out: &mut Effects,
    ) {
        self.forget(id);
        let end = cx.now.after(cx.live_set.median.max(PATIENCE_MIN));
        // Direct mode has no relays to vouch, and a joining host cannot wait.
        let is_awaited = |other| self.unproven.get(&other).is_some_and(|probation| probation.is_asked);
        let is_urgent = (cx.is_newcomer || cx.live_set.bits >= groups::DIRECT)
            && (self.unproven.len() < FEW_UNPROVEN || contacts::is_wanted(cx, id, is_awaited));
        let is_asked = speaks || is_urgent && self.budget.take(cx.now);
        if is_asked {
            ask(cx, validator, id, out);
        }
        let next = cx.now.after(if is_asked { ASKED_AGAIN } else { CORROBORATION_WAIT });
        self.put(id, Probation { next, end, is_asked });
    }

    /// Starts a handshake when an indirectly reported host contacts us.
    pub fn speaks(&mut self, cx: &Context, validator: &mut AddressValidator, id: NodeId, out: &mut Effects) {
        if let Some(probation) = self.unproven.get(&id).copied().filter(|probation| !probation.is_asked) {
            ask(cx, validator, id, out);
            self.forget(id);
            self.put(id, Probation { next: cx.now.after(ASKED_AGAIN), is_asked: true, ..probation });
        }
    }

    /// Builds one request per group, asking a contact for the reports of hosts that lack a second voucher.
    pub fn questions(&self, cx: &Context, dice: &mut Dice) -> Vec<(Destination, Message)> {
        let waiting = self.unproven.iter().filter(|(_, probation)| !probation.is_asked);
        let waiting: Vec<NodeId> = waiting.map(|(id, _)| *id).collect();
        let is_second = |contact: NodeId, id: NodeId| {
            cx.roster.socket_of(contact).is_some_and(|address| cx.roster.is_news_from(id, address.ip()))
        };
        let groups = waiting.chunk_by(|one, other| contacts::share_group(cx, *one, *other));
        let question = |group: &[NodeId]| {
            let any = *dice.pick(group)?;
            let contact = contacts::near(cx, dice, any, |contact| is_second(contact, any))?;
            let known = group.iter().filter(|id| is_second(contact, **id));
            let known = known.map(|id| Known { id: *id, version: Version::default() }).collect();
            Some((Destination::Member(contact), Message::Look { known }))
        };
        groups.filter_map(question).collect()
    }

    /// Starts handshakes with uncorroborated hosts. Returns the hosts that timed out.
    pub fn tick(&mut self, cx: &Context, validator: &mut AddressValidator, out: &mut Effects) -> Vec<NodeId> {
        let mut given_up = Vec::new();
        while let Some((next, id)) = self.steps.first().copied().filter(|(next, _)| *next <= cx.now) {
            let Some(probation) = self.unproven.get(&id).copied() else {
                self.steps.remove(&(next, id));
                continue;
            };
            self.forget(id);
            if probation.is_asked && probation.end <= cx.now {
                given_up.push(id);
            } else if self.budget.take(cx.now) {
                ask(cx, validator, id, out);
                // Leave time to respond, however long the rate limit delayed the hello.
                let end = probation.end.max(cx.now.after(CORROBORATION_WAIT));
                self.put(id, Probation { next: end.min(cx.now.after(ASKED_AGAIN)), end, is_asked: true });
            } else if probation.is_asked {
                self.put(id, Probation { next: probation.end, ..probation });
            } else {
                self.put(id, probation);
                self.ready = self.budget.ready();
                break;
            }
        }
        given_up
    }

    /// Stops tracking a host that was verified or removed.
    pub fn forget(&mut self, id: NodeId) {
        if let Some(probation) = self.unproven.remove(&id) {
            self.steps.remove(&(probation.next, id));
        }
    }

    /// Charges one host to the quota of `voucher`. There is no quota during the initial sync.
    pub fn may_vouch(&mut self, cx: &Context, voucher: IpAddr) -> bool {
        let is_old = |since: Timestamp| cx.now.since(since) >= SPOKEN_FOR_SPAN;
        if cx.is_newcomer {
            return true;
        }
        if self.spoken_for.len() >= COMPARED_MAX {
            self.spoken_for.retain(|_, (since, _)| !is_old(*since));
        }
        // The quota is fixed at the start of the period, so fake hosts cannot increase it.
        let most = (cx.live_set.living.len() / SPOKEN_FOR_DIVISOR).max(SPOKEN_FOR_MIN);
        let (since, left) = self.spoken_for.entry(voucher).or_insert((cx.now, most));
        if is_old(*since) {
            (*since, *left) = (cx.now, most);
        }
        let may = *left > 0;
        *left = left.saturating_sub(1);
        may
    }

    /// Whether no host awaits verification.
    pub fn is_quiet(&self) -> bool {
        self.unproven.is_empty()
    }

    /// The host with the earliest deadline, which is evicted first from a full table.
    pub fn first(&self) -> Option<NodeId> {
        self.steps.first().map(|(_, id)| *id)
    }

    /// Records that our digest was sent to `session`.
    pub fn compare(&mut self, now: Timestamp, session: SessionId) {
        if self.compared.len() >= COMPARED_MAX {
            self.compared.clear();
        }
        self.compared.insert(session, now.before(COMPARED_BEFORE));
    }

    /// Ends the comparison with `session`, returning the time up to which our digest covered the table.
    pub fn take_comparison(&mut self, session: SessionId) -> Option<Timestamp> {
        self.compared.remove(&session)
    }

    /// The hosts awaiting verification, sorted by id.
    pub fn unproven(&self) -> impl Iterator<Item = NodeId> {
        self.unproven.keys().copied()
    }

    fn put(&mut self, id: NodeId, probation: Probation) {
        self.unproven.insert(id, probation);
        self.steps.insert((probation.next, id));
    }
}

fn ask(cx: &Context, validator: &mut AddressValidator, id: NodeId, out: &mut Effects) {
    if let Some(address) = cx.roster.socket_of(id) {
        validator.validate(cx.now, address, None, out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::gossip::context::Effect;
    use crate::cluster::gossip::context::fixture::Fixture;
    use crate::cluster::gossip::test_records::card;
    use crate::model::{Body, Record, Version};

    /// Five hosts with groups enabled. The last one is unverified.
    fn fixture() -> (Fixture, NodeId) {
        let mut fixture = Fixture::new(5);
        fixture.live_set.bits = 1;
        let id = fixture.id(4);
        fixture.roster.remove(id);
        let version = Version { incarnation: 1, sequence: 1 };
        let card = Record::Card(Box::new(card(fixture.number(4), version, Body::default())));
        fixture.roster.merge(fixture.now, fixture.now, card);
        (fixture, id)
    }

    fn corroboration(fixture: &Fixture) -> (Corroboration, AddressValidator, Effects) {
        (Corroboration::new(fixture.now), AddressValidator::default(), Effects::new())
    }

    #[test]
    fn two_members_at_two_addresses_speak_for_a_host_and_neither_is_where_it_is() {
        let (mut fixture, id) = fixture();
        let own = fixture.roster.socket_of(id).unwrap().ip();
        let [one, other] = [1, 2].map(|host| fixture.roster.socket_of(fixture.id(host)).unwrap().ip());
        for (voucher, counts) in [(one, false), (one, false), (own, false), (other, true), (other, false)] {
            assert_eq!(fixture.roster.vouch(id, voucher), counts, "{voucher}");
        }
        assert!(fixture.roster.is_proven(id));
    }

    #[test]
    fn in_groups_a_host_that_others_tell_of_is_asked_a_second_later_and_among_few_at_once() {
        let (mut fixture, id) = fixture();
        let (mut corroboration, mut validator, mut out) = corroboration(&fixture);
        corroboration.begin(&fixture.context(), &mut validator, id, false, &mut out);
        assert_eq!((&out[..], corroboration.due().unwrap().since(fixture.now)), (&[][..], CORROBORATION_WAIT));
        fixture.pass(1_000);
        assert_eq!(corroboration.tick(&fixture.context(), &mut validator, &mut out), []);
        let hello = [Effect::Hello(fixture.roster.socket_of(id).unwrap())];
        assert_eq!(out, hello);

        fixture.live_set.bits = groups::DIRECT;
        let (mut corroboration, mut validator, mut out) = self::corroboration(&fixture);
        corroboration.begin(&fixture.context(), &mut validator, id, false, &mut out);
        assert_eq!(out, hello);
    }

    #[test]
    fn who_speaks_for_itself_is_asked_at_once_and_once_whoever_told_of_it_before() {
        let (fixture, id) = fixture();
        let (mut corroboration, mut validator, mut out) = corroboration(&fixture);
        corroboration.begin(&fixture.context(), &mut validator, id, false, &mut out);
        for _ in 0..2 {
            corroboration.speaks(&fixture.context(), &mut validator, id, &mut out);
            assert_eq!(out, [Effect::Hello(fixture.roster.socket_of(id).unwrap())]);
        }
    }

    #[test]
    fn who_has_not_answered_after_20_seconds_leaves_the_table_and_who_has_does_not() {
        let (mut fixture, id) = fixture();
        for answers in [false, true] {
            let (mut corroboration, mut validator, mut out) = corroboration(&fixture);
            corroboration.begin(&fixture.context(), &mut validator, id, true, &mut out);
            if answers {
                corroboration.forget(id);
            }
            let mut gone = Vec::new();
            while let Some(due) = corroboration.due() {
                fixture.now = due;
                gone.extend(corroboration.tick(&fixture.context(), &mut validator, &mut out));
            }
            assert_eq!(gone, if answers { vec![] } else { vec![id] });
            assert!(corroboration.is_quiet());
        }
    }

    #[test]
    fn a_members_word_counts_for_eight_hosts_a_minute_or_an_eighth_of_the_living() {
        for (living, most) in [(5, 8), (64, 8), (200, 25)] {
            let mut fixture = Fixture::new(living);
            let mut corroboration = corroboration(&fixture).0;
            let [one, other] = [1, 2].map(|host| IpAddr::from([10, 0, 0, host]));
            for (millis, expected) in [(0, most), (59_999, 0), (1, most)] {
                fixture.pass(millis);
                let may = (0..1_000).filter(|_| corroboration.may_vouch(&fixture.context(), one)).count();
                assert_eq!(may, expected, "{living} living, after {millis} ms more");
            }
            assert!(corroboration.may_vouch(&fixture.context(), other));
        }
    }
}
