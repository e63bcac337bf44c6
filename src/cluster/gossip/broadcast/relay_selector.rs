//! Relay selection by rendezvous hashing (Thaler and Ravishankar, IEEE/ACM Transactions on Networking 1998).
//!
//! A host keeps the same relay in each group for about half an hour, because every new peer costs an ARP broadcast, a
//! neighbour table entry and a key agreement. Group members are ranked by a hash keyed with a local secret, so the
//! choice is effectively random, stable under churn, and cannot be influenced by a peer.
//!
//! Handovers are not acknowledged. Instead, peers that keep missing a host's reports request them directly, and the
//! host then switches to the next relay in rank.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use crate::model::{Dice, NodeId, Timestamp};

use crate::cluster::gossip::Omission;
use crate::cluster::gossip::context::Context;
use crate::cluster::gossip::failure::reachability::Reachability;
use crate::cluster::gossip::state::groups;

/// Lifetime of a rank. Ranks expire at staggered times, so a relay lasts about half as long.
const RANKED_FOR: Duration = Duration::from_secs(3_600);

/// A relay has failed if this many members of its group miss our reports within [`MISSED_INTERVALS`]. A single
/// complaint may be packet loss.
const MISSED_BY: usize = 2;
const MISSED_INTERVALS: u32 = 2;

/// One repair request in this many goes to an arbitrary member, the rest to our relays. This covers every host while
/// keeping the set of active peers small.
const ANYBODY: usize = 12;

/// At most one group member in this many is demoted as a failed relay, which limits the effect of false complaints.
const MUTE_AT_MOST: usize = 3;

/// Why a peer is demoted as a relay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Demotion {
    /// It complained about another relay. Complaining must not be a way to become one.
    Complained,
    /// It does not forward handovers.
    Mute,
}

/// This host's ranking of relay candidates.
#[derive(Clone, Debug)]
pub(crate) struct FirstHops {
    secret: u64,
    /// Demoted peers, with expiry time and reason.
    passed_over: BTreeMap<NodeId, (Timestamp, Demotion)>,
    /// Peers that recently missed our reports, and when.
    missed_by: BTreeMap<NodeId, Timestamp>,
}

impl FirstHops {
    pub fn new(dice: &mut Dice) -> Self {
        Self { secret: dice.number(), passed_over: BTreeMap::new(), missed_by: BTreeMap::new() }
    }

    /// The best relay among `members`. A demoted peer is the last resort.
    pub fn first(&self, cx: &Context, members: impl Iterator<Item = NodeId>) -> Option<NodeId> {
        let ranked_for = if cx.settings.is_without(Omission::StayingRelays) { Duration::ZERO } else { RANKED_FOR };
        members.min_by_key(|id| (self.fault(cx.now, *id), self.rank(cx.now, *id, ranked_for)))
    }

    /// Drops the state of a host that was removed from the table.
    pub fn forget(&mut self, id: NodeId) {
        self.passed_over.remove(&id);
        self.missed_by.remove(&id);
    }

    fn fault(&self, now: Timestamp, id: NodeId) -> Option<Demotion> {
        self.passed_over.get(&id).filter(|(until, _)| *until > now).map(|(_, fault)| *fault)
    }

    fn rank(&self, now: Timestamp, id: NodeId, ranked_for: Duration) -> u64 {
        let span = (ranked_for.as_micros() as u64).max(1);
        let age = now.as_micros() as u64 + self.hash(id, 0) % span;
        self.hash(id, 1 + age / span)
    }

    fn hash(&self, id: NodeId, turn: u64) -> u64 {
        let mut hasher = DefaultHasher::new();
        (self.secret, turn, id.as_u64()).hash(&mut hasher);
        hasher.finish()
    }

    /// Records that `asker` requested our report directly because its relay did not deliver it.
    pub fn is_missed_by(&mut self, cx: &Context, asker: NodeId) {
        let span = cx.settings.interval * MISSED_INTERVALS;
        self.missed_by.retain(|_, asked| cx.now.since(*asked) < span);
        self.passed_over.retain(|_, (until, _)| *until > cx.now);
        if cx.live_set.bits >= groups::DIRECT || !cx.live_set.is_living(asker) {
            return;
        }
        self.missed_by.insert(asker, cx.now);
        let group = groups::members(&cx.live_set.living, asker, cx.live_set.bits);
        let missing: Vec<NodeId> = group.iter().copied().filter(|id| self.missed_by.contains_key(id)).collect();
        if missing.len() < MISSED_BY || group.contains(&cx.me) {
            return;
        }
        let until = cx.now.after(RANKED_FOR);
        let mute = group.iter().filter(|id| self.fault(cx.now, **id) == Some(Demotion::Mute)).count();
        if let Some(relay) = self.first(cx, group.iter().copied()).filter(|_| (mute + 1) * MUTE_AT_MOST <= group.len())
        {
            self.passed_over.insert(relay, (until, Demotion::Mute));
        }
        for id in missing {
            self.missed_by.remove(&id);
            self.passed_over.entry(id).or_insert((until, Demotion::Complained));
        }
    }
}

/// Selects peers for repair requests.
#[derive(Debug)]
pub(crate) struct Peers<'a> {
    pub first_hops: &'a FirstHops,
    pub reach: &'a Reachability,
}

impl Peers<'_> {
    /// Whether `id` is expected to respond.
    pub fn answers(&self, id: NodeId) -> bool {
        !self.reach.is_silent(id)
    }

    /// Usually one of our relays. `None` means that the caller should pick any member.
    pub fn usual(&self, cx: &Context, dice: &mut Dice) -> Option<NodeId> {
        let is_anybody = cx.settings.is_without(Omission::StayingRelays) || dice.below(ANYBODY) == 0;
        if cx.live_set.bits >= groups::DIRECT || is_anybody {
            return None;
        }
        let any = *dice.pick(&cx.live_set.living)?;
        let group = groups::members(&cx.live_set.living, any, cx.live_set.bits).iter().copied();
        self.first_hops.first(cx, group.filter(|id| *id != cx.me && self.answers(*id) && !cx.is_suspect(*id)))
    }
}

#[cfg(test)]
pub(crate) mod fixture {
    //! Peer selection for unit tests.

    use super::*;

    /// Owns the state that [`Peers`] borrows.
    #[derive(Debug)]
    pub struct PeerFixture(FirstHops, Reachability);

    impl PeerFixture {
        pub fn open() -> Self {
            Self::closed_to(&[])
        }

        /// Marks the `silent` peers as unresponsive.
        pub fn closed_to(silent: &[NodeId]) -> Self {
            let mut reach = Reachability::new(Dice::new(2));
            silent.iter().for_each(|id| reach.note_silence(*id, Timestamp::ZERO));
            Self(FirstHops::new(&mut Dice::new(1)), reach)
        }

        pub fn peers(&self) -> Peers<'_> {
            Peers { first_hops: &self.0, reach: &self.1 }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::gossip::context::fixture::Fixture;

    /// Forty hosts are enough to form groups.
    fn fixture() -> Fixture {
        let mut fixture = Fixture::new(40);
        fixture.live_set.bits = groups::bits(&fixture.live_set.living);
        fixture
    }

    /// The last host's group and its best-ranked member.
    fn last_group(fixture: &Fixture, hops: &FirstHops) -> (Vec<NodeId>, NodeId) {
        let group = groups::members(&fixture.live_set.living, fixture.id(39), fixture.live_set.bits).to_vec();
        let first = hops.first(&fixture.context(), group.iter().copied()).unwrap();
        (group, first)
    }

    #[test]
    fn a_relay_stays_for_half_an_hour_and_nobody_stays_for_ever() {
        let mut fixture = fixture();
        let hops = FirstHops::new(&mut Dice::new(1));
        let (mut relays, mut changes) = (vec![last_group(&fixture, &hops).1], 0);
        let minutes = 24 * 60;
        for _ in 0..minutes {
            fixture.pass(60_000);
            let first = last_group(&fixture, &hops).1;
            changes += usize::from(relays.last() != Some(&first));
            relays.push(first);
        }
        assert!((20..=60).contains(&(minutes / changes)), "{changes} changes in a day");
        relays.sort_unstable();
        relays.dedup();
        assert_eq!(relays.len(), last_group(&fixture, &hops).0.len());
    }

    #[test]
    fn hosts_choose_each_for_themselves() {
        let fixture = fixture();
        let mut chosen: Vec<NodeId> =
            (0..64).map(|seed| last_group(&fixture, &FirstHops::new(&mut Dice::new(seed))).1).collect();
        chosen.sort_unstable();
        chosen.dedup();
        assert_eq!(chosen, last_group(&fixture, &FirstHops::new(&mut Dice::new(1))).0);
    }

    #[test]
    fn where_two_of_a_group_miss_this_host_another_member_is_its_relay() {
        let mut fixture = fixture();
        let mut hops = FirstHops::new(&mut Dice::new(1));
        let (group, first) = last_group(&fixture, &hops);
        let others: Vec<NodeId> = group.iter().copied().filter(|id| *id != first).collect();
        hops.is_missed_by(&fixture.context(), others[0]);
        hops.is_missed_by(&fixture.context(), others[0]);
        // Expired complaints and those from other groups are ignored.
        fixture.pass(40_000);
        hops.is_missed_by(&fixture.context(), others[1]);
        hops.is_missed_by(&fixture.context(), fixture.id(20));
        assert_eq!(last_group(&fixture, &hops).1, first);
        hops.is_missed_by(&fixture.context(), others[0]);
        let second = last_group(&fixture, &hops).1;
        assert_ne!(second, first);
        fixture.pass(3_600_000);
        assert_eq!(hops.fault(fixture.now, first), None);
    }

    #[test]
    fn who_complains_about_every_relay_becomes_none_and_takes_a_third_of_a_group_out_at_most() {
        let fixture = fixture();
        let mut hops = FirstHops::new(&mut Dice::new(1));
        let (group, _) = last_group(&fixture, &hops);
        let liars = &group[..2];
        for _ in 0..100 {
            liars.iter().for_each(|liar| hops.is_missed_by(&fixture.context(), *liar));
            assert!(!liars.contains(&last_group(&fixture, &hops).1));
        }
        let mute = group.iter().filter(|id| hops.fault(fixture.now, **id) == Some(Demotion::Mute)).count();
        assert!(mute * MUTE_AT_MOST <= group.len(), "{mute} of {}", group.len());
        hops.forget(liars[0]);
        assert_eq!(hops.fault(fixture.now, liars[0]), None);
    }
}
