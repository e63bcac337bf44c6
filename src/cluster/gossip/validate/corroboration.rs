//! Checks that a new host exists, because any holder of the cluster key can invent hosts. The node stores an
//! *unverified* host, but does not list it, relay its records or use it as a peer.
//!
//! A host is verified once it answers a handshake, or members at two other addresses *vouch* for it (confirm it). A
//! member vouches by sending the host's records, or a *digest* (a hash of its table) that matches ours.
//!
//! Vouching spares a large cluster from handshakes between all pairs. A new host's metadata arrives through two relays,
//! which both vouch. A joining host handshakes with two [`contacts`] in each other *group* (the hosts that share an id
//! prefix), and they vouch for the rest of it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use crate::model::{Destination, KnownVersion, Message, NodeId, SeededRng, SessionId, Timestamp, Version};

use super::address::AddressValidator;
use crate::cluster::gossip::contacts;
use crate::cluster::gossip::context::{Effects, GossipContext};
use crate::cluster::gossip::state::groups;
use crate::cluster::rate_limit::TokenBucket;

/// How long to wait for a second voucher before a handshake. This exceeds the relays' batching delay.
const SECOND_CONFIRMATION_WAIT: Duration = Duration::from_secs(1);

/// Rate limit for handshakes. The burst is half the kernel's neighbour table, and exceeds the contacts needed among
/// 10,000 hosts. A host that contacts us directly is exempt, because our request is smaller than what it sent.
const HANDSHAKE_BURST_MAX: u32 = 512;
const HANDSHAKE_REFILL_INTERVAL: Duration = Duration::from_millis(15);

/// With fewer unverified hosts than this, a joining host handshakes immediately. The last hosts to start are too little
/// known to find a second voucher.
const IMMEDIATE_HANDSHAKE_BACKLOG_THRESHOLD: usize = 4;

/// Retry delay. At 30% loss one validation in eight fails.
const HANDSHAKE_RETRY_DELAY: Duration = Duration::from_secs(3);

/// Minimum time before an unverified host is removed, enough for handshakes and several digest comparisons.
const VERIFICATION_TIMEOUT_MIN: Duration = Duration::from_secs(10);

/// A digest is sent shortly after it is computed, so metadata records that arrived within this margin are not covered.
const DIGEST_SEND_DELAY_MARGIN: Duration = Duration::from_millis(10);

/// Per minute, a member may vouch for an eighth of the live hosts, and at least eight. An honest relay needs less even
/// if half the cluster returns at once, and a few colluders cannot fill the table. Further hosts need a handshake.
const LIVE_HOSTS_PER_ALLOWED_CONFIRMATION: usize = 8;
const CONFIRMATION_QUOTA_MIN: usize = 8;
const CONFIRMATION_QUOTA_PERIOD: Duration = Duration::from_secs(60);

/// Expired quotas are dropped once this many members have a quota.
const QUOTA_CLEANUP_THRESHOLD: usize = 256;

const DIGEST_COMPARISONS_MAX: usize = 256;

/// Schedules the handshakes with unverified hosts, and limits vouching. The roster counts the vouchers.
#[derive(Clone, Debug)]
pub(crate) struct HostVerifier {
    unverified: BTreeMap<NodeId, VerificationTimers>,
    /// The same hosts, ordered by deadline.
    hosts_by_deadline: BTreeSet<(Timestamp, NodeId)>,
    rate_limit: TokenBucket,
    /// When the rate limit next allows a handshake.
    next_handshake_time: Timestamp,
    /// For each peer session, when we computed the digest that we sent it. If the digest matches, that peer vouches for
    /// the hosts that we knew by then.
    digest_times_by_session: BTreeMap<SessionId, Timestamp>,
    /// For each member address, the start of its quota period and the remaining quota.
    confirmation_quotas: BTreeMap<IpAddr, (Timestamp, usize)>,
}

#[derive(Clone, Copy, Debug)]
struct VerificationTimers {
    next_step_at: Timestamp,
    expires_at: Timestamp,
    is_handshake_started: bool,
}

impl HostVerifier {
    pub fn new(now: Timestamp) -> Self {
        Self {
            unverified: BTreeMap::new(),
            hosts_by_deadline: BTreeSet::new(),
            rate_limit: TokenBucket::new(now, HANDSHAKE_BURST_MAX, HANDSHAKE_REFILL_INTERVAL),
            next_handshake_time: now,
            digest_times_by_session: BTreeMap::new(),
            confirmation_quotas: BTreeMap::new(),
        }
    }

    pub fn deadline(&self) -> Option<Timestamp> {
        self.hosts_by_deadline.first().map(|(next_step_at, _)| *next_step_at.max(&self.next_handshake_time))
    }

    /// Starts verifying a new host or session. `was_heard_directly` means that the host contacted us directly.
    pub fn start_verification(
        &mut self,
        cx: &GossipContext,
        validator: &mut AddressValidator,
        id: NodeId,
        was_heard_directly: bool,
        out: &mut Effects,
    ) {
        self.remove_host(id);
        let expires_at = cx.now.after(cx.live_set.median_interval.max(VERIFICATION_TIMEOUT_MIN));

        // Handshake without waiting for vouchers while we are joining, or in direct mode, in which a small cluster uses
        // no relays. If four or more hosts are already unverified, do so only for a host in our own group, or in a
        // group that still lacks its two contacts.
        let is_handshake_pending =
            |other| self.unverified.get(&other).is_some_and(|timers| timers.is_handshake_started);
        let is_urgent = (cx.is_joining || cx.live_set.prefix_bits >= groups::DIRECT_MODE_PREFIX_BITS)
            && (self.unverified.len() < IMMEDIATE_HANDSHAKE_BACKLOG_THRESHOLD
                || contacts::should_handshake_immediately(cx, id, is_handshake_pending));
        let is_handshake_started = was_heard_directly || is_urgent && self.rate_limit.try_take(cx.now);
        if is_handshake_started {
            start_handshake(cx, validator, id, out);
        }

        let next_step_at =
            cx.now.after(if is_handshake_started { HANDSHAKE_RETRY_DELAY } else { SECOND_CONFIRMATION_WAIT });
        self.insert(id, VerificationTimers { next_step_at, expires_at, is_handshake_started });
    }

    /// Starts a handshake when an indirectly reported host contacts us.
    pub fn handle_direct_datagram(
        &mut self,
        cx: &GossipContext,
        validator: &mut AddressValidator,
        id: NodeId,
        out: &mut Effects,
    ) {
        if let Some(timers) = self.unverified.get(&id).copied().filter(|timers| !timers.is_handshake_started) {
            start_handshake(cx, validator, id, out);
            self.remove_host(id);
            self.insert(
                id,
                VerificationTimers {
                    next_step_at: cx.now.after(HANDSHAKE_RETRY_DELAY),
                    is_handshake_started: true,
                    ..timers
                },
            );
        }
    }

    /// Builds one request per group, asking a contact for the reports of hosts that lack a second voucher. Its response
    /// counts as vouching for them.
    pub fn build_verification_requests(&self, cx: &GossipContext, rng: &mut SeededRng) -> Vec<(Destination, Message)> {
        let hosts_awaiting_confirmation = self.unverified.iter().filter(|(_, timers)| !timers.is_handshake_started);
        let hosts_awaiting_confirmation: Vec<NodeId> = hosts_awaiting_confirmation.map(|(id, _)| *id).collect();

        let can_add_confirmation = |peer: NodeId, id: NodeId| {
            cx.roster.socket_of(peer).is_some_and(|address| cx.roster.is_new_confirming_peer(id, address.ip()))
        };

        let groups = hosts_awaiting_confirmation.chunk_by(|first, second| contacts::in_same_group(cx, *first, *second));
        let request = |group: &[NodeId]| {
            let random_id = *rng.choose(group)?;
            let peer = contacts::random_direct_peer_in_group(cx, rng, random_id, |peer| {
                can_add_confirmation(peer, random_id)
            })?;
            let known = group.iter().filter(|id| can_add_confirmation(peer, **id));
            // Claim to hold the lowest version of each report, so that the contact's copy counts as newer.
            let known = known.map(|id| KnownVersion { id: *id, version: Version::default() }).collect();
            Some((Destination::Member(peer), Message::Look { known }))
        };

        groups.filter_map(request).collect()
    }

    /// Starts or retries a handshake with each host that is due, as the rate limit allows. Returns the hosts that timed
    /// out, which happens only after a handshake was tried.
    pub fn tick(&mut self, cx: &GossipContext, validator: &mut AddressValidator, out: &mut Effects) -> Vec<NodeId> {
        let mut timed_out_ids = Vec::new();
        while let Some((next_step_at, id)) =
            self.hosts_by_deadline.first().copied().filter(|(next_step_at, _)| *next_step_at <= cx.now)
        {
            let Some(timers) = self.unverified.get(&id).copied() else {
                self.hosts_by_deadline.remove(&(next_step_at, id));
                continue;
            };
            self.remove_host(id);

            if timers.is_handshake_started && timers.expires_at <= cx.now {
                timed_out_ids.push(id);
            } else if self.rate_limit.try_take(cx.now) {
                start_handshake(cx, validator, id, out);
                // Leave time to respond, however long the rate limit delayed the hello.
                let expires_at = timers.expires_at.max(cx.now.after(SECOND_CONFIRMATION_WAIT));
                self.insert(
                    id,
                    VerificationTimers {
                        next_step_at: expires_at.min(cx.now.after(HANDSHAKE_RETRY_DELAY)),
                        expires_at,
                        is_handshake_started: true,
                    },
                );
            } else if timers.is_handshake_started {
                // The rate limit is reached, so the handshake is not retried before its timeout.
                self.insert(id, VerificationTimers { next_step_at: timers.expires_at, ..timers });
            } else {
                // A host that has had no handshake keeps its place until the rate limit allows one.
                self.insert(id, timers);
                self.next_handshake_time = self.rate_limit.next_token_time();
                break;
            }
        }
        timed_out_ids
    }

    /// Stops tracking a host that was verified or removed.
    pub fn remove_host(&mut self, id: NodeId) {
        if let Some(timers) = self.unverified.remove(&id) {
            self.hosts_by_deadline.remove(&(timers.next_step_at, id));
        }
    }

    /// Charges one host to the quota of `confirming_peer`. There is no quota during the initial sync.
    pub fn try_consume_confirmation_quota(&mut self, cx: &GossipContext, confirming_peer: IpAddr) -> bool {
        let is_expired = |period_start: Timestamp| cx.now.since(period_start) >= CONFIRMATION_QUOTA_PERIOD;
        if cx.is_joining {
            return true;
        }

        if self.confirmation_quotas.len() >= QUOTA_CLEANUP_THRESHOLD {
            self.confirmation_quotas.retain(|_, (period_start, _)| !is_expired(*period_start));
        }

        // The quota is fixed at the start of the period, so fake hosts cannot increase it.
        let quota = (cx.live_set.live_ids.len() / LIVE_HOSTS_PER_ALLOWED_CONFIRMATION).max(CONFIRMATION_QUOTA_MIN);
        let (period_start, remaining) = self.confirmation_quotas.entry(confirming_peer).or_insert((cx.now, quota));
        if is_expired(*period_start) {
            *period_start = cx.now;
            *remaining = quota;
        }

        let is_allowed = *remaining > 0;
        *remaining = remaining.saturating_sub(1);
        is_allowed
    }

    pub fn is_empty(&self) -> bool {
        self.unverified.is_empty()
    }

    /// The host with the earliest deadline, which is evicted first from a full table.
    pub fn eviction_candidate(&self) -> Option<NodeId> {
        self.hosts_by_deadline.first().map(|(_, id)| *id)
    }

    pub fn record_digest_comparison(&mut self, now: Timestamp, session: SessionId) {
        if self.digest_times_by_session.len() >= DIGEST_COMPARISONS_MAX {
            self.digest_times_by_session.clear();
        }
        self.digest_times_by_session.insert(session, now.before(DIGEST_SEND_DELAY_MARGIN));
    }

    /// Ends the comparison with `session`, returning the time up to which our digest covered the table.
    pub fn take_digest_comparison(&mut self, session: SessionId) -> Option<Timestamp> {
        self.digest_times_by_session.remove(&session)
    }

    /// The hosts awaiting verification, sorted by id.
    pub fn unverified(&self) -> impl Iterator<Item = NodeId> {
        self.unverified.keys().copied()
    }

    fn insert(&mut self, id: NodeId, timers: VerificationTimers) {
        self.unverified.insert(id, timers);
        self.hosts_by_deadline.insert((timers.next_step_at, id));
    }
}

fn start_handshake(cx: &GossipContext, validator: &mut AddressValidator, id: NodeId, out: &mut Effects) {
    if let Some(address) = cx.roster.socket_of(id) {
        validator.start_address_validation(cx.now, address, None, out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::gossip::context::Effect;
    use crate::cluster::gossip::context::fixture::Fixture;
    use crate::cluster::gossip::test_records::metadata;
    use crate::model::{Body, Record, Version};

    /// Five hosts with groups enabled. The last one is unverified.
    fn fixture() -> (Fixture, NodeId) {
        let mut fixture = Fixture::new(5);
        fixture.live_set.prefix_bits = 1;
        let id = fixture.id(4);
        fixture.roster.remove(id);
        let version = Version { incarnation: 1, sequence: 1 };
        let metadata = Record::Card(Box::new(metadata(fixture.host_number(4), version, Body::default())));
        fixture.roster.merge(fixture.now, fixture.now, metadata);
        (fixture, id)
    }

    fn host_verifier(fixture: &Fixture) -> (HostVerifier, AddressValidator, Effects) {
        (HostVerifier::new(fixture.now), AddressValidator::default(), Effects::new())
    }

    #[test]
    fn host_is_verified_after_two_other_peers_confirm_it() {
        let (mut fixture, id) = fixture();
        let host_address = fixture.roster.socket_of(id).unwrap().ip();
        let [first, second] = [1, 2].map(|host| fixture.roster.socket_of(fixture.id(host)).unwrap().ip());
        for (confirming_peer, is_verified) in
            [(first, false), (first, false), (host_address, false), (second, true), (second, false)]
        {
            assert_eq!(fixture.roster.add_peer_confirmation(id, confirming_peer), is_verified, "{confirming_peer}");
        }
        assert!(fixture.roster.is_verified(id));
    }

    #[test]
    fn handshake_with_new_host_is_delayed_in_large_clusters() {
        let (mut fixture, id) = fixture();
        let (mut host_verifier, mut validator, mut out) = host_verifier(&fixture);
        host_verifier.start_verification(&fixture.context(), &mut validator, id, false, &mut out);
        assert_eq!(
            (&out[..], host_verifier.deadline().unwrap().since(fixture.now)),
            (&[][..], SECOND_CONFIRMATION_WAIT)
        );
        fixture.advance_millis(1_000);
        assert_eq!(host_verifier.tick(&fixture.context(), &mut validator, &mut out), []);
        let hello = [Effect::SendHello(fixture.roster.socket_of(id).unwrap())];
        assert_eq!(out, hello);

        fixture.live_set.prefix_bits = groups::DIRECT_MODE_PREFIX_BITS;
        let (mut host_verifier, mut validator, mut out) = self::host_verifier(&fixture);
        host_verifier.start_verification(&fixture.context(), &mut validator, id, false, &mut out);
        assert_eq!(out, hello);
    }

    #[test]
    fn datagram_from_unverified_host_starts_one_handshake() {
        let (fixture, id) = fixture();
        let (mut host_verifier, mut validator, mut out) = host_verifier(&fixture);
        host_verifier.start_verification(&fixture.context(), &mut validator, id, false, &mut out);
        for _ in 0..2 {
            host_verifier.handle_direct_datagram(&fixture.context(), &mut validator, id, &mut out);
            assert_eq!(out, [Effect::SendHello(fixture.roster.socket_of(id).unwrap())]);
        }
    }

    #[test]
    fn unverified_host_is_removed_after_timeout() {
        let (mut fixture, id) = fixture();
        for responds in [false, true] {
            let (mut host_verifier, mut validator, mut out) = host_verifier(&fixture);
            host_verifier.start_verification(&fixture.context(), &mut validator, id, true, &mut out);
            if responds {
                host_verifier.remove_host(id);
            }
            let mut removed = Vec::new();
            while let Some(deadline) = host_verifier.deadline() {
                fixture.now = deadline;
                removed.extend(host_verifier.tick(&fixture.context(), &mut validator, &mut out));
            }
            assert_eq!(removed, if responds { vec![] } else { vec![id] });
            assert!(host_verifier.is_empty());
        }
    }

    #[test]
    fn new_host_confirmations_are_rate_limited_per_peer() {
        for (host_count, quota) in [(5, 8), (64, 8), (200, 25)] {
            let mut fixture = Fixture::new(host_count);
            let mut host_verifier = host_verifier(&fixture).0;
            let [first, second] = [1, 2].map(|host| IpAddr::from([10, 0, 0, host]));
            for (millis, expected) in [(0, quota), (59_999, 0), (1, quota)] {
                fixture.advance_millis(millis);
                let allowed_count = (0..1_000)
                    .filter(|_| host_verifier.try_consume_confirmation_quota(&fixture.context(), first))
                    .count();
                assert_eq!(allowed_count, expected, "{host_count} living, after {millis} ms more");
            }
            assert!(host_verifier.try_consume_confirmation_quota(&fixture.context(), second));
        }
    }

    #[test]
    fn handshakes_are_rate_limited() {
        let (mut fixture, id) = fixture();
        let (mut host_verifier, mut validator, mut out) = host_verifier(&fixture);
        host_verifier.start_verification(&fixture.context(), &mut validator, id, false, &mut out);
        fixture.advance_millis(1_000);
        assert!(host_verifier.rate_limit.try_take_many(fixture.now, HANDSHAKE_BURST_MAX));

        for (millis, expected_hellos) in [(0, 0), (15, 1)] {
            fixture.advance_millis(millis);
            host_verifier.tick(&fixture.context(), &mut validator, &mut out);
            assert_eq!(out.len(), expected_hellos);
        }
    }
}
