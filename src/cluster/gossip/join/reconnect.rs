//! Reconnection to absent hosts. The two live hosts that follow an absent one in id order (its ring successors) keep
//! sending it *hellos*, the handshake requests. It is therefore found quickly even if it returns without seeds. An
//! address that never responds receives nothing else.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use crate::model::{NodeId, Timestamp};

use crate::cluster::gossip::context::{Effect, Effects, GossipContext};
use crate::cluster::rate_limit::TokenBucket;

/// Peers that retry each absent host. One of them may be unreachable or absent too.
const RECONNECTORS_PER_ABSENT_HOST: usize = 2;

/// Initial retry period. Two peers alternate, one every 450 ms, so that a host can rejoin within two seconds.
const RETRY_INTERVAL: Duration = Duration::from_millis(900);

/// The retry period grows with the absence, which is divided by this: 0.9 s for the first hour, and 9 s after ten
/// hours. Retries slow down because each hello to a powered-off host causes an ARP or neighbour discovery broadcast.
const ABSENCE_TO_RETRY_DELAY_RATIO: u32 = 4_000;

/// How often a host rechecks whether it is responsible for the retries.
const RETRY_ASSIGNMENT_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Overall rate limit. If many hosts are absent, each is retried less often.
const HELLO_BURST_MAX: u32 = 10;
const HELLO_TOKEN_REFILL_INTERVAL: Duration = Duration::from_millis(100);

/// Maximum remembered addresses, enough for a large lab that lost its network.
const ABSENT_HOSTS_MAX: usize = 1_024;

/// Rate limit for hellos in response to datagrams for a previous session.
const UNKNOWN_SENDER_REPLY_BURST_MAX: u32 = 4;
const UNKNOWN_SENDER_REPLY_REFILL_INTERVAL: Duration = Duration::from_millis(250);

/// Addresses of suspect, dead and departed hosts, kept longer than their table entries.
#[derive(Clone, Debug)]
pub(crate) struct Reconnector {
    absent_hosts: BTreeMap<SocketAddr, AbsentHost>,
    rate_limit: TokenBucket,
    unknown_sender_rate_limit: TokenBucket,
    deadline: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug)]
struct AbsentHost {
    id: NodeId,
    absent_since: Timestamp,
    next_retry_at: Timestamp,
    /// Whether the initial stagger has been applied.
    is_first_retry_staggered: bool,
    /// Whether it expired while this host slept.
    has_expired_unseen: bool,
}

impl Reconnector {
    pub fn new(now: Timestamp) -> Self {
        Self {
            absent_hosts: BTreeMap::new(),
            rate_limit: TokenBucket::new(now, HELLO_BURST_MAX, HELLO_TOKEN_REFILL_INTERVAL),
            unknown_sender_rate_limit: TokenBucket::new(
                now,
                UNKNOWN_SENDER_REPLY_BURST_MAX,
                UNKNOWN_SENDER_REPLY_REFILL_INTERVAL,
            ),
            deadline: None,
        }
    }

    pub fn deadline(&self) -> Option<Timestamp> {
        self.deadline
    }

    /// Marks a host as absent unless it already is.
    pub fn mark_absent(&mut self, now: Timestamp, id: NodeId, address: SocketAddr) {
        self.insert(now, id, address, false);
    }

    /// Remembers an expired host. It is already marked as absent, unless this host has slept.
    pub fn mark_expired(&mut self, now: Timestamp, id: NodeId, address: SocketAddr) {
        self.insert(now, id, address, true);
    }

    fn insert(&mut self, now: Timestamp, id: NodeId, address: SocketAddr, has_expired_unseen: bool) {
        if self.absent_hosts.contains_key(&address) {
            return;
        }

        if self.absent_hosts.len() >= ABSENT_HOSTS_MAX
            && let Some((oldest, _)) = self
                .absent_hosts
                .iter()
                .min_by_key(|(_, absent)| absent.absent_since)
                .map(|(address, absent)| (*address, *absent))
        {
            self.absent_hosts.remove(&oldest);
        }

        self.absent_hosts.insert(
            address,
            AbsentHost {
                id,
                absent_since: now,
                next_retry_at: now,
                is_first_retry_staggered: false,
                has_expired_unseen,
            },
        );
        self.deadline = Some(now);
    }

    /// Stops retrying a host that has returned.
    pub fn remove_absent_host(&mut self, address: SocketAddr) {
        self.absent_hosts.remove(&address);
    }

    pub fn absent_addresses(&self) -> impl Iterator<Item = &SocketAddr> {
        self.absent_hosts.keys()
    }

    pub fn absent_address_at_index(&self, index: usize) -> Option<SocketAddr> {
        self.absent_hosts.keys().nth(index).copied()
    }

    pub fn len(&self) -> usize {
        self.absent_hosts.len()
    }

    pub fn most_recently_absent_address(&self) -> Option<SocketAddr> {
        self.absent_hosts.iter().max_by_key(|(_, absent)| absent.absent_since).map(|(address, _)| *address)
    }

    pub fn tick(&mut self, cx: &GossipContext, out: &mut Effects) {
        if self.deadline.is_none_or(|deadline| deadline > cx.now) {
            return;
        }

        let overdue_hosts = self.absent_hosts.iter().filter(|(_, absent)| absent.next_retry_at <= cx.now);
        let mut overdue_hosts: Vec<(SocketAddr, AbsentHost)> =
            overdue_hosts.map(|(address, absent)| (*address, *absent)).collect();
        // Most overdue first, so that the rate limit starves no host.
        overdue_hosts.sort_unstable_by_key(|(address, absent)| (absent.next_retry_at, *address));

        let mut resume_at = None;
        for (address, absent) in overdue_hosts {
            let absence_duration = cx.now.since(absent.absent_since);
            let delay = RETRY_INTERVAL.max(absence_duration / ABSENCE_TO_RETRY_DELAY_RATIO);
            let next_retry_at = match local_rank_among_reconnectors(cx, absent) {
                // The second peer runs half a period behind the first.
                Some(1) if !absent.is_first_retry_staggered => cx.now.after(delay / 2),
                Some(_) if self.rate_limit.try_take(cx.now) => {
                    out.push(Effect::SendHello(address));
                    cx.now.after(delay)
                }
                Some(_) => {
                    // It is our turn, but the rate limit is reached. The remaining hosts stay overdue.
                    resume_at = Some(self.rate_limit.next_token_time());
                    break;
                }
                // Other peers retry the absent host.
                None => next_assignment_check(cx.now, delay),
            };

            if let Some(absent) = self.absent_hosts.get_mut(&address) {
                absent.next_retry_at = next_retry_at;
                absent.is_first_retry_staggered = true;
            }
        }

        self.deadline = resume_at.or_else(|| self.absent_hosts.values().map(|absent| absent.next_retry_at).min());
    }

    /// Handles a datagram encrypted for another session. Its sender probably knew us before a restart, so a host
    /// without peers replies with a hello.
    pub fn handle_unknown_sender(&mut self, cx: &GossipContext, source: SocketAddr, out: &mut Effects) {
        let has_peers = cx.live_set.live_ids.iter().any(|id| *id != cx.local_id);
        if (!has_peers || cx.is_isolated) && self.unknown_sender_rate_limit.try_take(cx.now) {
            // Guess the sender's listening port. Replies come from that port, and everything else from the next one. A
            // datagram from our own port number is taken for a reply, because hosts usually share the number.
            let port = if source.port() == cx.endpoint.port { source.port() } else { source.port().saturating_sub(1) };
            out.push(Effect::SendHello(SocketAddr::new(source.ip(), port)));
        }
    }
}

/// The time of the next check, rounded down so that all absent hosts share one wake-up.
fn next_assignment_check(now: Timestamp, retry_delay: Duration) -> Timestamp {
    let latest = now.after(retry_delay.max(RETRY_ASSIGNMENT_CHECK_INTERVAL)).as_micros();
    Timestamp::from_micros(latest - latest.rem_euclid(RETRY_ASSIGNMENT_CHECK_INTERVAL.as_micros() as i64))
}

/// Our position (0 or 1) among the two ring successors that retry `absent`, or `None` if we are not one. Peers that
/// joined after it disappeared are skipped, because they cannot remember it.
fn local_rank_among_reconnectors(cx: &GossipContext, absent: AbsentHost) -> Option<usize> {
    let ring = &cx.live_set.responsive_ids;
    // After a long sleep every peer seems new, so each woken host would retry every host that is off.
    if absent.has_expired_unseen && ring.len() > 1 {
        return None;
    }

    let first_successor_index = ring.partition_point(|id| *id < absent.id);
    let successors = ring[first_successor_index..].iter().chain(&ring[..first_successor_index]).copied();
    let joined_before_absence = |id: &NodeId| {
        *id == cx.local_id || cx.roster.get(*id).is_some_and(|host| host.session_first_seen() <= absent.absent_since)
    };
    successors.filter(joined_before_absence).take(RECONNECTORS_PER_ABSENT_HOST).position(|id| id == cx.local_id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::gossip::context::fixture::Fixture;

    fn address(host: u8) -> SocketAddr {
        ([10, 0, 0, host], 1288).into()
    }

    /// Times, in milliseconds, at which host 0 sends hellos in the first `seconds` after host `absent_index`
    /// disappears.
    fn collect_hello_times(mut fixture: Fixture, absent_index: usize, seconds: u64) -> Vec<u128> {
        let (start, mut reconnect) = (fixture.now, Reconnector::new(fixture.now));
        fixture.live_set.responsive_ids.remove(absent_index);
        reconnect.mark_absent(fixture.now, fixture.id(absent_index), address(9));
        let mut hello_times = Vec::new();
        while let Some(deadline) = reconnect.deadline().filter(|deadline| deadline.since(start).as_secs() < seconds) {
            fixture.now = deadline;
            let mut out = Effects::new();
            reconnect.tick(&fixture.context(), &mut out);
            hello_times.extend(out.iter().map(|_| deadline.since(start).as_millis()));
        }
        hello_times
    }

    #[test]
    fn two_ring_successors_take_turns_contacting_absent_host() {
        assert_eq!(collect_hello_times(Fixture::new(6), 5, 3), [0, 900, 1_800, 2_700]);
        assert_eq!(collect_hello_times(Fixture::new(6), 4, 3), [450, 1_350, 2_250]);
        assert_eq!(collect_hello_times(Fixture::new(6), 3, 30), []);
    }

    #[test]
    fn reconnect_interval_grows_while_host_is_absent() {
        let mut fixture = Fixture::new(3);
        let mut reconnect = Reconnector::new(fixture.now);
        reconnect.mark_absent(fixture.now, fixture.id(2), address(9));
        fixture.live_set.responsive_ids.pop();
        fixture.advance_millis(4_000_000);
        reconnect.tick(&fixture.context(), &mut Effects::new());
        assert_eq!(reconnect.deadline(), Some(fixture.now.after(Duration::from_secs(1))));
    }

    #[test]
    fn hosts_of_other_peers_share_one_check() {
        let mut fixture = Fixture::new(6);
        let mut reconnect = Reconnector::new(fixture.now);
        fixture.live_set.responsive_ids.remove(3);
        for host in 0..50 {
            reconnect.mark_absent(fixture.now, fixture.id(3), address(host));
            reconnect.tick(&fixture.context(), &mut Effects::new());
            fixture.advance_millis(37);
        }

        let mut hellos = Effects::new();
        let start = fixture.now;
        for _ in 0..10 {
            fixture.now = fixture.now.max(reconnect.deadline().unwrap());
            reconnect.tick(&fixture.context(), &mut hellos);
        }
        assert!(hellos.is_empty() && fixture.now.since(start) >= 9 * RETRY_ASSIGNMENT_CHECK_INTERVAL);

        // The responsible peers disappear too.
        fixture.live_set.responsive_ids.truncate(3);
        fixture.now = fixture.now.after(RETRY_ASSIGNMENT_CHECK_INTERVAL);
        reconnect.tick(&fixture.context(), &mut hellos);
        assert_eq!(hellos.len(), HELLO_BURST_MAX as usize);
    }

    #[test]
    fn reconnect_hellos_are_rate_limited() {
        let mut fixture = Fixture::new(2);
        let (start, mut reconnect) = (fixture.now, Reconnector::new(fixture.now));
        for host in 0..50 {
            reconnect.mark_absent(fixture.now, fixture.id(1), address(host));
        }
        fixture.live_set.responsive_ids.pop();
        let mut hellos = Vec::new();
        while fixture.now.since(start) < Duration::from_secs(2) {
            reconnect.tick(&fixture.context(), &mut hellos);
            if fixture.now == start {
                assert_eq!(hellos.len(), 10);
            }
            fixture.advance_millis(50);
        }
        assert!((29..=30).contains(&hellos.len()), "{}", hellos.len());
    }

    #[test]
    fn reconnect_attempts_stop_when_host_returns() {
        let fixture = Fixture::new(2);
        let (mut reconnect, mut out) = (Reconnector::new(fixture.now), Effects::new());
        reconnect.mark_absent(fixture.now, fixture.id(1), address(1));
        reconnect.remove_absent_host(address(1));
        reconnect.tick(&fixture.context(), &mut out);
        assert_eq!((out, reconnect.deadline(), reconnect.len()), (Effects::new(), None, 0));
    }

    #[test]
    fn host_without_peers_contacts_unknown_senders_at_limited_rate() {
        let (single_host, two_hosts) = (Fixture::new(1), Fixture::new(2));
        let (mut reconnect, mut out) = (Reconnector::new(single_host.now), Effects::new());
        reconnect.handle_unknown_sender(&two_hosts.context(), address(1), &mut out);
        assert_eq!(out, []);
        reconnect.handle_unknown_sender(&single_host.context(), address(1), &mut out);
        reconnect.handle_unknown_sender(&single_host.context(), ([10, 0, 0, 2], 1289).into(), &mut out);
        assert_eq!(out, [Effect::SendHello(address(1)), Effect::SendHello(address(2))]);
        (3..9).for_each(|host| reconnect.handle_unknown_sender(&single_host.context(), address(host), &mut out));
        assert_eq!(out.len(), UNKNOWN_SENDER_REPLY_BURST_MAX as usize);
    }
}
