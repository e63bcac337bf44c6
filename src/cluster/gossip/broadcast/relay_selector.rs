//! Relay selection by rendezvous hashing (Thaler and Ravishankar, IEEE/ACM Transactions on Networking 1998).
//!
//! A host broadcasts by sending its records to one member of each group of hosts, its *relay*, which forwards them to
//! that group. It keeps the same relay for about half an hour, because every new peer costs an ARP broadcast, a
//! neighbour table entry and a key agreement. Group members are ranked by a hash keyed with a local secret, so the
//! choice is effectively random, stable under churn, and cannot be influenced by a peer.
//!
//! Relays acknowledge nothing. Instead, a peer that keeps missing a host's reports requests them directly, which counts
//! as a *complaint*. If two members of a group complain, the host demotes its relay there and uses the next in rank.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use crate::model::{NodeId, SeededRng, Timestamp};

use crate::cluster::gossip::context::GossipContext;
use crate::cluster::gossip::failure::reachability::Reachability;
use crate::cluster::gossip::state::groups;

/// Lifetime of a rank. Ranks expire at staggered times, so a relay lasts about half as long.
const RELAY_RANK_LIFETIME: Duration = Duration::from_hours(1);

/// A relay has failed if this many members of its group miss our reports within [`MISSED_DELIVERY_WINDOW_IN_INTERVALS`]. A
/// single complaint may be packet loss.
const MISSED_DELIVERY_THRESHOLD: usize = 2;
const MISSED_DELIVERY_WINDOW_IN_INTERVALS: u32 = 2;

/// One repair request in this many goes to an arbitrary member, the rest to our relays. This covers every host while
/// keeping the set of active peers small.
const RANDOM_PEER_ONE_IN_N: usize = 12;

/// At most one group member in this many is demoted as a failed relay, which limits the effect of false complaints.
const GROUP_MEMBERS_PER_DEMOTION_MIN: usize = 3;

/// Why a peer is demoted as a relay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum RelayDemotionReason {
    /// It complained about another relay. Complaining must not be a way to become one.
    ReportedAnotherRelay,
    /// It does not forward our records.
    NotForwarding,
}

/// This host's ranking of relay candidates.
#[derive(Clone, Debug)]
pub(crate) struct RelaySelector {
    ranking_secret: u64,
    /// Demoted peers, with expiry time and reason.
    demoted_relays: BTreeMap<NodeId, (Timestamp, RelayDemotionReason)>,
    /// Peers that recently missed our reports, and when.
    missed_delivery_times: BTreeMap<NodeId, Timestamp>,
}

impl RelaySelector {
    pub fn new(rng: &mut SeededRng) -> Self {
        Self { ranking_secret: rng.next_u64(), demoted_relays: BTreeMap::new(), missed_delivery_times: BTreeMap::new() }
    }

    /// The best relay among `members`. A demoted peer is the last resort.
    pub fn best_relay(&self, cx: &GossipContext, members: impl Iterator<Item = NodeId>) -> Option<NodeId> {
        members.min_by_key(|id| (self.demotion_reason(cx.now, *id), self.rank(cx.now, *id)))
    }

    /// Drops the state of a host that was removed from the table.
    pub fn remove_host(&mut self, id: NodeId) {
        self.demoted_relays.remove(&id);
        self.missed_delivery_times.remove(&id);
    }

    fn demotion_reason(&self, now: Timestamp, id: NodeId) -> Option<RelayDemotionReason> {
        self.demoted_relays.get(&id).filter(|(demoted_until, _)| *demoted_until > now).map(|(_, reason)| *reason)
    }

    /// A pseudo-random rank, where the lowest is best. It changes once per lifetime, at a different time for each peer.
    fn rank(&self, now: Timestamp, id: NodeId) -> u64 {
        let lifetime_micros = RELAY_RANK_LIFETIME.as_micros() as u64;
        let staggered_now_micros = now.as_micros() as u64 + self.hash(id, 0) % lifetime_micros;
        self.hash(id, 1 + staggered_now_micros / lifetime_micros)
    }

    fn hash(&self, id: NodeId, epoch: u64) -> u64 {
        let mut hasher = DefaultHasher::new();
        (self.ranking_secret, epoch, id.as_u64()).hash(&mut hasher);
        hasher.finish()
    }

    /// Records that `requester` requested our report directly because its relay did not deliver it.
    pub fn record_missed_delivery(&mut self, cx: &GossipContext, requester: NodeId) {
        let window = cx.settings.interval * MISSED_DELIVERY_WINDOW_IN_INTERVALS;
        self.missed_delivery_times.retain(|_, complained_at| cx.now.since(*complained_at) < window);
        self.demoted_relays.retain(|_, (demoted_until, _)| *demoted_until > cx.now);

        if cx.live_set.prefix_bits >= groups::DIRECT_MODE_PREFIX_BITS || !cx.live_set.is_live(requester) {
            return;
        }
        self.missed_delivery_times.insert(requester, cx.now);

        let group = groups::group_members(&cx.live_set.live_ids, requester, cx.live_set.prefix_bits);
        let hosts_missing_reports: Vec<NodeId> =
            group.iter().copied().filter(|id| self.missed_delivery_times.contains_key(id)).collect();
        // This host is the relay of its own group, so that group has no relay to demote.
        if hosts_missing_reports.len() < MISSED_DELIVERY_THRESHOLD || group.contains(&cx.local_id) {
            return;
        }

        let demoted_until = cx.now.after(RELAY_RANK_LIFETIME);
        let demoted_count = group
            .iter()
            .filter(|id| self.demotion_reason(cx.now, **id) == Some(RelayDemotionReason::NotForwarding))
            .count();
        if let Some(relay) = self.best_relay(cx, group.iter().copied())
            && (demoted_count + 1) * GROUP_MEMBERS_PER_DEMOTION_MIN <= group.len()
        {
            self.demoted_relays.insert(relay, (demoted_until, RelayDemotionReason::NotForwarding));
        }

        for id in hosts_missing_reports {
            self.missed_delivery_times.remove(&id);
            self.demoted_relays.entry(id).or_insert((demoted_until, RelayDemotionReason::ReportedAnotherRelay));
        }
    }
}

/// Selects peers for repair requests.
#[derive(Debug)]
pub(crate) struct PeerSelector<'a> {
    pub relay_selector: &'a RelaySelector,
    pub reachability: &'a Reachability,
}

impl PeerSelector<'_> {
    /// Whether `id` is expected to respond.
    pub fn is_responsive(&self, id: NodeId) -> bool {
        !self.reachability.is_unresponsive(id)
    }

    /// Usually one of our relays. `None` means that the caller should pick any member.
    pub fn preferred_peer(&self, cx: &GossipContext, rng: &mut SeededRng) -> Option<NodeId> {
        let use_random_peer = rng.number_below(RANDOM_PEER_ONE_IN_N) == 0;
        if cx.live_set.prefix_bits >= groups::DIRECT_MODE_PREFIX_BITS || use_random_peer {
            return None;
        }
        let random_id = *rng.choose(&cx.live_set.live_ids)?;
        let group = groups::group_members(&cx.live_set.live_ids, random_id, cx.live_set.prefix_bits).iter().copied();
        self.relay_selector
            .best_relay(cx, group.filter(|id| *id != cx.local_id && self.is_responsive(*id) && !cx.is_suspect(*id)))
    }
}

#[cfg(test)]
pub(crate) mod fixture {
    //! Peer selection for unit tests.

    use super::*;

    /// Owns the state that [`PeerSelector`] borrows.
    #[derive(Debug)]
    pub struct PeerFixture(RelaySelector, Reachability);

    impl PeerFixture {
        pub fn all_responsive() -> Self {
            Self::with_unresponsive(&[])
        }

        /// Treats the given peers as unresponsive.
        pub fn with_unresponsive(unresponsive: &[NodeId]) -> Self {
            let mut reachability = Reachability::new(SeededRng::new(2));
            unresponsive.iter().for_each(|id| reachability.record_missing_reply(*id, Timestamp::ZERO));
            Self(RelaySelector::new(&mut SeededRng::new(1)), reachability)
        }

        pub fn selector(&self) -> PeerSelector<'_> {
            PeerSelector { relay_selector: &self.0, reachability: &self.1 }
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
        fixture.live_set.prefix_bits = groups::choose_prefix_bits(&fixture.live_set.live_ids);
        fixture
    }

    /// The last host's group and its best-ranked member.
    fn last_group_and_best_relay(fixture: &Fixture, selector: &RelaySelector) -> (Vec<NodeId>, NodeId) {
        let group =
            groups::group_members(&fixture.live_set.live_ids, fixture.id(39), fixture.live_set.prefix_bits).to_vec();
        let relay = selector.best_relay(&fixture.context(), group.iter().copied()).unwrap();
        (group, relay)
    }

    #[test]
    fn chosen_relay_changes_about_every_half_hour() {
        let mut fixture = fixture();
        let selector = RelaySelector::new(&mut SeededRng::new(1));
        let (mut relays, mut changes) = (vec![last_group_and_best_relay(&fixture, &selector).1], 0);
        let minutes = 24 * 60;
        for _ in 0..minutes {
            fixture.advance_millis(60_000);
            let relay = last_group_and_best_relay(&fixture, &selector).1;
            changes += usize::from(relays.last() != Some(&relay));
            relays.push(relay);
        }
        assert!((20..=60).contains(&(minutes / changes)), "{changes} changes in a day");
        relays.sort_unstable();
        relays.dedup();
        assert_eq!(relays.len(), last_group_and_best_relay(&fixture, &selector).0.len());
    }

    #[test]
    fn hosts_choose_relays_independently() {
        let fixture = fixture();
        let mut chosen: Vec<NodeId> = (0..64)
            .map(|seed| last_group_and_best_relay(&fixture, &RelaySelector::new(&mut SeededRng::new(seed))).1)
            .collect();
        chosen.sort_unstable();
        chosen.dedup();
        assert_eq!(chosen, last_group_and_best_relay(&fixture, &RelaySelector::new(&mut SeededRng::new(1))).0);
    }

    #[test]
    fn relay_is_replaced_after_two_hosts_miss_reports() {
        let mut fixture = fixture();
        let mut selector = RelaySelector::new(&mut SeededRng::new(1));
        let (group, relay) = last_group_and_best_relay(&fixture, &selector);
        let others: Vec<NodeId> = group.iter().copied().filter(|id| *id != relay).collect();
        selector.record_missed_delivery(&fixture.context(), others[0]);
        selector.record_missed_delivery(&fixture.context(), others[0]);
        // Expired complaints and those from other groups are ignored.
        fixture.advance_millis(40_000);
        selector.record_missed_delivery(&fixture.context(), others[1]);
        selector.record_missed_delivery(&fixture.context(), fixture.id(20));
        assert_eq!(last_group_and_best_relay(&fixture, &selector).1, relay);
        selector.record_missed_delivery(&fixture.context(), others[0]);
        let replacement = last_group_and_best_relay(&fixture, &selector).1;
        assert_ne!(replacement, relay);
        fixture.advance_millis(3_600_000);
        assert_eq!(selector.demotion_reason(fixture.now, relay), None);
    }

    #[test]
    fn false_loss_complaints_demote_limited_number_of_relays() {
        let fixture = fixture();
        let mut selector = RelaySelector::new(&mut SeededRng::new(1));
        let (group, _) = last_group_and_best_relay(&fixture, &selector);
        let falsely_complaining_hosts = &group[..2];
        for _ in 0..100 {
            falsely_complaining_hosts
                .iter()
                .for_each(|liar| selector.record_missed_delivery(&fixture.context(), *liar));
            assert!(!falsely_complaining_hosts.contains(&last_group_and_best_relay(&fixture, &selector).1));
        }
        let demoted_count = group
            .iter()
            .filter(|id| selector.demotion_reason(fixture.now, **id) == Some(RelayDemotionReason::NotForwarding))
            .count();
        assert!(demoted_count * GROUP_MEMBERS_PER_DEMOTION_MIN <= group.len(), "{demoted_count} of {}", group.len());
        selector.remove_host(falsely_complaining_hosts[0]);
        assert_eq!(selector.demotion_reason(fixture.now, falsely_complaining_hosts[0]), None);
    }
}
