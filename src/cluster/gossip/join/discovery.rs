//! Peer discovery: handshakes with seeds, partition healing and detection of isolation.
//!
//! A host that is alone or isolated keeps sending *hellos* (handshake requests) to its configured seeds and to hosts
//! that it knew. Once per report interval T, every host also sends one to an absent seed and an absent host, so that
//! the sides of a partition meet again.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use crate::model::{SeededRng, Timestamp};

use super::reconnect::Reconnector;
use super::seeds::Seeds;
use crate::cluster::gossip::Event;
use crate::cluster::gossip::context::{Effect, Effects, GossipContext};

/// Hello period while no peer is known. It starts short and doubles, since a seed may start just after us.
const HELLO_INTERVAL: Duration = Duration::from_secs(1);
const HELLO_INTERVAL_INITIAL: Duration = Duration::from_millis(125);

/// After this long without peers, hellos slow down.
const HELLO_SLOWDOWN_DELAY: Duration = Duration::from_secs(60);
const HELLO_INTERVAL_SLOW: Duration = Duration::from_secs(10);

/// A host is isolated after hearing no member for this long.
const ISOLATION_TIMEOUT: Duration = Duration::from_secs(10);

/// A peer with another key counts as running for this long after its last datagram, plus two report intervals. Hellos
/// are at most [`HELLO_INTERVAL_SLOW`] apart from a lone host and one interval from any other, and some may be lost.
const INCOMPATIBLE_PEER_TIMEOUT: Duration = Duration::from_secs(35);

/// Healing waits up to T divided by this for another event to wake the process.
const PARTITION_HEAL_TIMER_SLACK_DIVISOR: u32 = 20;

#[derive(Clone, Debug)]
pub(crate) struct Discovery {
    seeds: Seeds,
    /// Addresses that recently responded. They get no further hello for [`HELLO_INTERVAL`].
    last_reply_times: BTreeMap<SocketAddr, Timestamp>,
    next_hello_at: Timestamp,
    next_partition_heal_at: Timestamp,
    partition_heal_round: u64,
    /// When a member was last heard, or the start time if none was.
    last_heard: Timestamp,
    has_heard_from_member: bool,
    /// When a member was really last heard, if a stall has moved `last_heard` since.
    heard_before_stall: Option<Timestamp>,
    /// Whether the last live peer has announced its departure, which explains the silence since.
    pub is_last_host: bool,
    /// When a seed or former peer last sent a datagram that we cannot read, since a member was last heard.
    incompatible_peer_heard_at: Option<Timestamp>,
    isolated: bool,
}

impl Discovery {
    pub fn new(now: Timestamp, interval: Duration) -> Self {
        Self {
            seeds: Seeds::new(now),
            last_reply_times: BTreeMap::new(),
            next_hello_at: now,
            next_partition_heal_at: now.after(interval),
            partition_heal_round: 0,
            last_heard: now,
            has_heard_from_member: false,
            heard_before_stall: None,
            is_last_host: false,
            incompatible_peer_heard_at: None,
            isolated: false,
        }
    }

    pub fn is_isolated(&self) -> bool {
        self.isolated
    }

    pub fn last_heard(&self) -> Option<Timestamp> {
        self.has_heard_from_member.then_some(self.last_heard)
    }

    /// From this time, a tick that runs for any other reason also heals partitions, which saves a wake-up.
    pub fn tick_window_start(&self) -> Timestamp {
        self.next_partition_heal_at
    }

    pub fn deadline(&self, cx: &GossipContext) -> Timestamp {
        // A host with peers sends no hellos until it becomes isolated.
        let has_peers = !self.isolated && cx.live_set.live_ids.len() > 1;
        let hello_deadline = if has_peers {
            self.last_heard.after(ISOLATION_TIMEOUT).max(self.next_hello_at)
        } else {
            self.next_hello_at
        };

        let heal_deadline =
            self.next_partition_heal_at.after(cx.settings.interval / PARTITION_HEAL_TIMER_SLACK_DIVISOR);
        self.seeds.deadline().into_iter().fold(heal_deadline.min(hello_deadline), Timestamp::min)
    }

    pub fn seeds(&self) -> &[SocketAddr] {
        self.seeds.addresses()
    }

    pub fn set_seeds(&mut self, seeds: Vec<SocketAddr>, now: Timestamp) {
        if seeds == self.seeds.addresses() {
            return;
        }
        // The isolation timer starts only once there are seeds to contact.
        if self.seeds.addresses().is_empty() && !self.has_heard_from_member {
            self.last_heard = now;
        }
        self.next_hello_at = now;
        self.seeds.set_addresses(seeds);
    }

    /// Restarts the isolation timer after a suspend.
    pub fn reset_isolation_timer(&mut self, now: Timestamp) {
        self.heard_before_stall = self.heard_before_stall.or(self.last_heard());
        self.last_heard = now;
    }

    /// When a member was last heard, if an unexpected silence that spans a stall has lasted `ISOLATION_TIMEOUT`.
    pub fn silence_across_stall(&self, cx: &GossipContext) -> Option<Timestamp> {
        let heard_at = self.heard_before_stall?;
        (!self.is_silence_expected(cx) && cx.now.since(heard_at) >= ISOLATION_TIMEOUT).then_some(heard_at)
    }

    /// Records a datagram from a member. Returns whether this ends isolation.
    pub fn record_datagram_from_member(&mut self, now: Timestamp) -> bool {
        self.last_heard = now;
        self.has_heard_from_member = true;
        self.heard_before_stall = None;
        self.incompatible_peer_heard_at = None;
        std::mem::replace(&mut self.isolated, false)
    }

    pub fn record_incompatible_peer(&mut self, now: Timestamp) {
        self.incompatible_peer_heard_at = Some(now);
    }

    /// Whether all peers have left, and none has returned with another key.
    fn is_silence_expected(&self, cx: &GossipContext) -> bool {
        let timeout = INCOMPATIBLE_PEER_TIMEOUT + cx.settings.interval * 2;
        self.is_last_host && self.incompatible_peer_heard_at.is_none_or(|heard_at| cx.now.since(heard_at) > timeout)
    }

    /// Records a welcome from `address`.
    pub fn record_hello_reply(&mut self, address: SocketAddr) {
        self.seeds.record_hello_reply(address);
    }

    /// Briefly suppresses hellos to a peer that is already syncing with us.
    pub fn suppress_hellos(&mut self, now: Timestamp, address: SocketAddr) {
        self.last_reply_times.retain(|_, received_at| now.since(*received_at) < HELLO_INTERVAL);
        self.last_reply_times.insert(address, now);
    }

    /// Updates the isolation state. Returns whether isolation has just begun.
    pub fn detect_isolation(&mut self, cx: &GossipContext, out: &mut Effects) -> bool {
        let has_known_addresses = !self.seeds.addresses().is_empty() || cx.roster.len() > 1;
        // A stall restarts the timer, but does not end isolation.
        let is_silent = self.isolated || cx.now.since(self.last_heard) >= ISOLATION_TIMEOUT;
        let isolated = has_known_addresses && !self.is_silence_expected(cx) && is_silent;
        let has_become_isolated = isolated && !self.isolated;

        if has_become_isolated {
            out.push(Effect::LogEvent(Event::Isolated));
            // Peers may be silent because they reject our datagrams as replays. That happens if another host has used
            // our session (our identity for encryption), which is possible if the session has no key pair. The
            // effect replaces such a session. A host that never had peers keeps its session, because its first peer may
            // be about to answer.
            if self.has_heard_from_member {
                out.push(Effect::SessionMayBeExhausted);
            }
        }

        self.isolated = isolated;
        has_become_isolated
    }

    /// Sends the hellos that are due. `absent_hosts` may have returned.
    pub fn tick(&mut self, cx: &GossipContext, rng: &mut SeededRng, absent_hosts: &Reconnector, out: &mut Effects) {
        if self.next_hello_at <= cx.now {
            let has_peers = cx.live_set.live_ids.iter().any(|id| *id != cx.local_id);
            let time_without_peers = cx.now.since(self.last_heard);
            let delay = if time_without_peers > HELLO_SLOWDOWN_DELAY {
                HELLO_INTERVAL_SLOW
            } else if has_peers {
                HELLO_INTERVAL
            } else {
                time_without_peers.clamp(HELLO_INTERVAL_INITIAL, HELLO_INTERVAL)
            };
            self.next_hello_at = cx.now.after(delay);

            if !has_peers || self.isolated {
                self.send_discovery_hellos(cx, rng, absent_hosts, out);
            }
        }

        for seed in self.seeds.next_batch(cx.now) {
            if cx.live_host_at(seed).is_none() {
                self.send_hello(cx.now, seed, out);
            }
        }

        if self.next_partition_heal_at <= cx.now {
            self.next_partition_heal_at = cx.now.after(rng.jitter(cx.settings.interval, 5));
            self.heal_partitions(cx, rng, absent_hosts, out);
        }
    }

    /// Sends hellos to previously responsive seeds and to random known addresses, and starts a sweep of the other
    /// seeds.
    fn send_discovery_hellos(
        &mut self,
        cx: &GossipContext,
        rng: &mut SeededRng,
        absent_hosts: &Reconnector,
        out: &mut Effects,
    ) {
        self.seeds.start_contacting_seeds(cx.now, rng);

        let mut addresses: Vec<SocketAddr> = self.seeds.responsive_seeds().collect();
        addresses.extend(absent_hosts.absent_address_at_index(rng.number_below(absent_hosts.len())));
        let random_id = cx.roster.iter().nth(rng.number_below(cx.roster.len())).map(|(id, _)| id);
        addresses.extend(random_id.filter(|id| *id != cx.local_id).and_then(|id| cx.roster.socket_of(id)));
        addresses.dedup();

        for address in addresses {
            self.send_hello(cx.now, address, out);
        }
    }

    /// Sends a hello unless the address has just responded.
    fn send_hello(&self, now: Timestamp, address: SocketAddr, out: &mut Effects) {
        if self.last_reply_times.get(&address).is_none_or(|received_at| now.since(*received_at) >= HELLO_INTERVAL) {
            out.push(Effect::SendHello(address));
        }
    }

    /// Sends a hello to an absent seed and an absent host. Every second time, that host is the most recently lost one.
    fn heal_partitions(
        &mut self,
        cx: &GossipContext,
        rng: &mut SeededRng,
        absent_hosts: &Reconnector,
        out: &mut Effects,
    ) {
        self.partition_heal_round += 1;

        let seeds = self.seeds.addresses().iter().copied();
        let absent_seeds: Vec<SocketAddr> = seeds.filter(|seed| cx.live_host_at(*seed).is_none()).collect();
        let should_retry_most_recent_host = self.partition_heal_round.is_multiple_of(2);
        let absent_address = if should_retry_most_recent_host {
            absent_hosts.most_recently_absent_address()
        } else {
            absent_hosts.absent_address_at_index(rng.number_below(absent_hosts.len()))
        };

        let seed = rng.choose(&absent_seeds).copied();
        out.extend(seed.into_iter().chain(absent_address).map(Effect::SendHello));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::gossip::context::fixture::Fixture;

    const HOUR: Duration = Duration::from_hours(1);

    fn seed() -> SocketAddr {
        ([10, 0, 0, 9], 1288).into()
    }

    /// Hello times of a host with one seed, in milliseconds since its start, within the given range.
    fn run_and_collect_hellos(
        discovery: &mut Discovery,
        fixture: &mut Fixture,
        from_millis: u128,
        until_millis: u128,
    ) -> Vec<u128> {
        let (start, absent_hosts, mut rng) = (fixture.now, Reconnector::new(fixture.now), SeededRng::new(1));
        let mut hello_times = Vec::new();
        loop {
            let elapsed_millis = fixture.now.since(start).as_millis();
            if elapsed_millis >= until_millis {
                return hello_times;
            }
            let mut out = Effects::new();
            discovery.detect_isolation(&fixture.context(), &mut out);
            discovery.tick(&fixture.context(), &mut rng, &absent_hosts, &mut out);
            let count = out.iter().filter(|effect| **effect == Effect::SendHello(seed())).count();
            hello_times.extend(vec![elapsed_millis; if elapsed_millis >= from_millis { count } else { 0 }]);
            fixture.now = discovery.deadline(&fixture.context()).max(fixture.now.after(Duration::from_millis(1)));
        }
    }

    fn discovery_with_seed(fixture: &Fixture) -> Discovery {
        let mut discovery = Discovery::new(fixture.now, HOUR);
        discovery.set_seeds(vec![seed()], fixture.now);
        discovery
    }

    #[test]
    fn hello_interval_doubles_up_to_one_second() {
        let mut fixture = Fixture::new(1);
        let hello_times = run_and_collect_hellos(&mut discovery_with_seed(&fixture), &mut fixture, 0, 4_500);
        assert_eq!(hello_times, [0, 125, 250, 500, 1_000, 2_000, 3_000, 4_000]);
    }

    #[test]
    fn discovery_hellos_slow_down_after_one_minute() {
        let mut fixture = Fixture::new(1);
        let hello_times = run_and_collect_hellos(&mut discovery_with_seed(&fixture), &mut fixture, 62_000, 112_000);
        assert_eq!(hello_times.len(), 5);
        assert!(hello_times.windows(2).all(|pair| pair[1] - pair[0] == 10_000), "{hello_times:?}");
    }

    #[test]
    fn hellos_pause_for_one_second_after_handshake_reply() {
        let mut fixture = Fixture::new(1);
        let mut discovery = discovery_with_seed(&fixture);
        discovery.suppress_hellos(fixture.now, seed());
        assert_eq!(run_and_collect_hellos(&mut discovery, &mut fixture, 0, 1_500), [1_000]);
    }

    #[test]
    fn host_is_isolated_after_ten_seconds_without_traffic() {
        let mut fixture = Fixture::new(2);
        let (mut discovery, mut out) = (Discovery::new(fixture.now, HOUR), Effects::new());
        assert!(!discovery.record_datagram_from_member(fixture.now));
        fixture.advance_millis(9_999);
        discovery.detect_isolation(&fixture.context(), &mut out);
        assert_eq!((&out[..], discovery.is_isolated()), (&[][..], false));
        fixture.advance_millis(1);
        discovery.detect_isolation(&fixture.context(), &mut out);
        discovery.detect_isolation(&fixture.context(), &mut out);
        assert_eq!(out, [Effect::LogEvent(Event::Isolated), Effect::SessionMayBeExhausted]);
        assert!(
            discovery.is_isolated() && discovery.record_datagram_from_member(fixture.now) && !discovery.is_isolated()
        );
    }

    #[test]
    fn absent_seed_gets_one_hello_per_interval() {
        let mut fixture = Fixture::new(3);
        let mut discovery = Discovery::new(fixture.now, Duration::from_secs(20));
        let live_seed = fixture.roster.socket_of(fixture.id(1)).unwrap();
        discovery.set_seeds(vec![live_seed, seed()], fixture.now);
        let mut out = Effects::new();
        for _ in 0..100 {
            discovery.record_datagram_from_member(fixture.now);
            discovery.tick(&fixture.context(), &mut SeededRng::new(1), &Reconnector::new(fixture.now), &mut out);
            fixture.advance_millis(1_000);
        }
        assert_eq!(out, vec![Effect::SendHello(seed()); 4]);
    }
}
