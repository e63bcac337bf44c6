//! Rule 2, which member of a group gets this host's news first: the same one for half an hour.
//!
//! Were it another one each time, every host would soon have spoken with every other, and each of them costs: a lookup that wakes the
//! whole network (ARP), a place in the kernel's table of neighbours, a key for the two. The members of a group are ranked by a
//! hash of a secret of this host's (rendezvous hashing; Thaler and Ravishankar, IEEE/ACM Transactions on Networking 1998), so that
//! the choice is as good as random, changes little when members come and go, and nobody can see to it that it is chosen.
//!
//! A handover has no answer. So who misses a host's reports asks that host for them, and where a group misses
//! them the next in rank is its relay.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use crate::model::{Dice, NodeId, Timestamp};

use crate::gossip::Omission;
use crate::gossip::context::Scene;
use crate::gossip::failure::reachability::Reachability;
use crate::gossip::state::groups;

/// Each host's rank is drawn anew this often, each at a time of its own: the first of a group stays for half of that, mostly.
const RANKED_FOR: Duration = Duration::from_secs(3_600);

/// So many of a group that miss this host's reports within [`MISSED_INTERVALS`] say that its relay does not tell. One may have lost
/// some itself.
const MISSED_BY: usize = 2;
const MISSED_INTERVALS: u32 = 2;

/// Of those whom this host asks something one in so many is anybody; the others are relays of its own. So news takes no way round
/// any host, and few are spoken with.
const ANYBODY: usize = 12;

/// Of a group at most one in so many is passed over for not telling: whoever complains about all of them gains nothing.
const MUTE_AT_MOST: usize = 3;

/// Why somebody is passed over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Failing {
    /// It said that another one does not tell: nobody becomes a relay by that.
    Complained,
    /// It does not tell what it is handed.
    Mute,
}

/// How this host ranks others, and whom it passes over.
#[derive(Clone, Debug)]
pub(crate) struct FirstHops {
    secret: u64,
    /// Until when, and why.
    passed_over: BTreeMap<NodeId, (Timestamp, Failing)>,
    /// Who missed this host's reports of late, and when.
    missed_by: BTreeMap<NodeId, Timestamp>,
}

impl FirstHops {
    pub fn new(dice: &mut Dice) -> Self {
        Self { secret: dice.number(), passed_over: BTreeMap::new(), missed_by: BTreeMap::new() }
    }

    /// The first in rank among `members`; who is passed over only where there is nobody else.
    pub fn first(&self, see: &Scene, members: impl Iterator<Item = NodeId>) -> Option<NodeId> {
        let ranked_for = if see.settings.is_without(Omission::StayingRelays) { Duration::ZERO } else { RANKED_FOR };
        members.min_by_key(|id| (self.fault(see.now, *id), self.rank(see.now, *id, ranked_for)))
    }

    /// `id` has left the table.
    pub fn forget(&mut self, id: NodeId) {
        self.passed_over.remove(&id);
        self.missed_by.remove(&id);
    }

    fn fault(&self, now: Timestamp, id: NodeId) -> Option<Failing> {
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

    /// `asker` asks this host for its own report, which should have come by its group's relay.
    pub fn is_missed_by(&mut self, see: &Scene, asker: NodeId) {
        let span = see.settings.interval * MISSED_INTERVALS;
        self.missed_by.retain(|_, asked| see.now.since(*asked) < span);
        self.passed_over.retain(|_, (until, _)| *until > see.now);
        if see.census.bits >= groups::DIRECT || !see.census.is_living(asker) {
            return;
        }
        self.missed_by.insert(asker, see.now);
        let group = groups::members(&see.census.living, asker, see.census.bits);
        let missing: Vec<NodeId> = group.iter().copied().filter(|id| self.missed_by.contains_key(id)).collect();
        if missing.len() < MISSED_BY || group.contains(&see.me) {
            return;
        }
        let until = see.now.after(RANKED_FOR);
        let mute = group.iter().filter(|id| self.fault(see.now, **id) == Some(Failing::Mute)).count();
        if let Some(relay) = self.first(see, group.iter().copied()).filter(|_| (mute + 1) * MUTE_AT_MOST <= group.len())
        {
            self.passed_over.insert(relay, (until, Failing::Mute));
        }
        for id in missing {
            self.missed_by.remove(&id);
            self.passed_over.entry(id).or_insert((until, Failing::Complained));
        }
    }
}

/// Whom this host may ask something, reports or cards.
#[derive(Debug)]
pub(crate) struct Peers<'a> {
    pub first_hops: &'a FirstHops,
    pub reach: &'a Reachability,
}

impl Peers<'_> {
    /// Whether it would answer.
    pub fn answers(&self, id: NodeId) -> bool {
        !self.reach.is_silent(id)
    }

    /// One of those to whom this host hands its news, most of the time: where there are groups.
    pub fn usual(&self, see: &Scene, dice: &mut Dice) -> Option<NodeId> {
        let is_anybody = see.settings.is_without(Omission::StayingRelays) || dice.below(ANYBODY) == 0;
        if see.census.bits >= groups::DIRECT || is_anybody {
            return None;
        }
        let any = *dice.pick(&see.census.living)?;
        let group = groups::members(&see.census.living, any, see.census.bits).iter().copied();
        self.first_hops.first(see, group.filter(|id| *id != see.me && self.answers(*id) && !see.is_suspect(*id)))
    }
}

#[cfg(test)]
pub(crate) mod stage {
    //! Whom a rule may ask, for the tests of one rule.

    use super::*;

    /// Ways to others, and this host's choice among them.
    #[derive(Debug)]
    pub struct Ways(FirstHops, Reachability);

    impl Ways {
        pub fn open() -> Self {
            Self::closed_to(&[])
        }

        /// These answer nothing.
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
    use crate::gossip::context::stage::Stage;

    /// Among forty hosts there are groups.
    fn stage() -> Stage {
        let mut stage = Stage::new(40);
        stage.census.bits = groups::bits(&stage.census.living);
        stage
    }

    /// The members of the last host's group, and the first of them in rank.
    fn last_group(stage: &Stage, hops: &FirstHops) -> (Vec<NodeId>, NodeId) {
        let group = groups::members(&stage.census.living, stage.id(39), stage.census.bits).to_vec();
        let first = hops.first(&stage.see(), group.iter().copied()).unwrap();
        (group, first)
    }

    #[test]
    fn a_relay_stays_for_half_an_hour_and_nobody_stays_for_ever() {
        let mut stage = stage();
        let hops = FirstHops::new(&mut Dice::new(1));
        let (mut relays, mut changes) = (vec![last_group(&stage, &hops).1], 0);
        let minutes = 24 * 60;
        for _ in 0..minutes {
            stage.pass(60_000);
            let first = last_group(&stage, &hops).1;
            changes += usize::from(relays.last() != Some(&first));
            relays.push(first);
        }
        assert!((20..=60).contains(&(minutes / changes)), "{changes} changes in a day");
        relays.sort_unstable();
        relays.dedup();
        assert_eq!(relays.len(), last_group(&stage, &hops).0.len());
    }

    #[test]
    fn hosts_choose_each_for_themselves() {
        let stage = stage();
        let mut chosen: Vec<NodeId> =
            (0..64).map(|seed| last_group(&stage, &FirstHops::new(&mut Dice::new(seed))).1).collect();
        chosen.sort_unstable();
        chosen.dedup();
        assert_eq!(chosen, last_group(&stage, &FirstHops::new(&mut Dice::new(1))).0);
    }

    #[test]
    fn where_two_of_a_group_miss_this_host_another_member_is_its_relay() {
        let mut stage = stage();
        let mut hops = FirstHops::new(&mut Dice::new(1));
        let (group, first) = last_group(&stage, &hops);
        let others: Vec<NodeId> = group.iter().copied().filter(|id| *id != first).collect();
        hops.is_missed_by(&stage.see(), others[0]);
        hops.is_missed_by(&stage.see(), others[0]);
        // Long ago, and of another group.
        stage.pass(40_000);
        hops.is_missed_by(&stage.see(), others[1]);
        hops.is_missed_by(&stage.see(), stage.id(20));
        assert_eq!(last_group(&stage, &hops).1, first);
        hops.is_missed_by(&stage.see(), others[0]);
        let second = last_group(&stage, &hops).1;
        assert_ne!(second, first);
        stage.pass(3_600_000);
        assert_eq!(hops.fault(stage.now, first), None);
    }

    #[test]
    fn who_complains_about_every_relay_becomes_none_and_takes_a_third_of_a_group_out_at_most() {
        let stage = stage();
        let mut hops = FirstHops::new(&mut Dice::new(1));
        let (group, _) = last_group(&stage, &hops);
        let liars = &group[..2];
        for _ in 0..100 {
            liars.iter().for_each(|liar| hops.is_missed_by(&stage.see(), *liar));
            assert!(!liars.contains(&last_group(&stage, &hops).1));
        }
        let mute = group.iter().filter(|id| hops.fault(stage.now, **id) == Some(Failing::Mute)).count();
        assert!(mute * MUTE_AT_MOST <= group.len(), "{mute} of {}", group.len());
        hops.forget(liars[0]);
        assert_eq!(hops.fault(stage.now, liars[0]), None);
    }
}
