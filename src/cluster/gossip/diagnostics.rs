//! Connectivity checks for `peermon doctor`: whether peers can reach this host, and which seeds respond. The results do
//! not affect membership.
//!
//! Each tested peer is sent a *hello* (a handshake request), and is also asked to ping this host. The *welcome* that
//! answers the hello returns to the hello's source port, so even a stateful firewall admits it. The ping goes to our
//! advertised port. If only the welcome arrives, that port is probably blocked.

use std::net::SocketAddr;
use std::time::Duration;

use crate::model::{ConnectivityTest, Destination, Message, NodeId, Reachability, SeedState, SeededRng, Timestamp};

use super::context::{Effect, Effects, GossipContext};

/// Minimum time between checks, so that clients cannot use the daemon to generate traffic.
pub const CONNECTIVITY_TEST_COOLDOWN: Duration = Duration::from_secs(2);

const CONNECTIVITY_TEST_TIMEOUT: Duration = Duration::from_millis(1_600);

/// Peers to test: one may be about to crash, and two may share a firewall.
const PEERS_TO_TEST: usize = 3;

/// Maximum number of seeds to test, well above any practical need.
const SEEDS_MAX: usize = 128;

/// Hellos are paced to avoid overflowing socket buffers.
const HELLO_BATCH_SIZE: usize = 12;
const HELLO_BATCH_INTERVAL: Duration = Duration::from_millis(50);

/// Attempts per target and their spacing. A peer pings for half a second before it gives up.
const ATTEMPTS_PER_TARGET_MAX: u8 = 2;
const RETRY_INTERVAL: Duration = Duration::from_millis(700);

#[derive(Clone, Debug, Default)]
pub(crate) struct ConnectivityTester {
    started_at: Option<Timestamp>,
    next_tick_at: Option<Timestamp>,
    peers: Vec<PeerCheck>,
    seeds: Vec<SeedCheck>,
}

#[derive(Clone, Debug)]
struct PeerCheck {
    id: NodeId,
    address: SocketAddr,
    /// Token of the first attempt, incremented for the retry.
    token: u32,
    attempts: u8,
    deadline: Timestamp,
    reachability: Reachability,
}

#[derive(Clone, Debug)]
struct SeedCheck {
    address: SocketAddr,
    attempts: u8,
    deadline: Timestamp,
    state: SeedState,
}

impl PeerCheck {
    fn is_due(&self, now: Timestamp) -> bool {
        self.reachability != Reachability::Reaches && self.attempts < ATTEMPTS_PER_TARGET_MAX && self.deadline <= now
    }
}

impl SeedCheck {
    fn has_result(&self) -> bool {
        matches!(self.state, SeedState::Answers | SeedState::Refuses)
    }

    fn is_due(&self, now: Timestamp) -> bool {
        !self.has_result() && self.attempts < ATTEMPTS_PER_TARGET_MAX && self.deadline <= now
    }
}

impl ConnectivityTester {
    pub fn deadline(&self) -> Option<Timestamp> {
        self.next_tick_at
    }

    fn is_finished(&self, now: Timestamp) -> bool {
        let all_have_results = self.peers.iter().all(|peer| peer.reachability == Reachability::Reaches)
            && self.seeds.iter().all(SeedCheck::has_result);
        all_have_results || self.started_at.is_none_or(|started_at| now.since(started_at) >= CONNECTIVITY_TEST_TIMEOUT)
    }

    /// Starts a check unless one started within [`CONNECTIVITY_TEST_COOLDOWN`].
    pub fn start(&mut self, cx: &GossipContext, seeds: &[SocketAddr], rng: &mut SeededRng, out: &mut Effects) {
        if self.started_at.is_some_and(|started_at| cx.now.since(started_at) < CONNECTIVITY_TEST_COOLDOWN) {
            return;
        }

        let mut ids: Vec<NodeId> = cx.live_set.responsive_ids.iter().copied().filter(|id| *id != cx.local_id).collect();
        rng.shuffle(&mut ids);
        ids.truncate(PEERS_TO_TEST);

        self.peers.clear();
        for id in ids {
            let token = rng.next_u64() as u32;
            let new_peer_check = |address| PeerCheck {
                id,
                address,
                token,
                attempts: 0,
                deadline: cx.now,
                reachability: Reachability::Silent,
            };
            self.peers.extend(cx.roster.socket_of(id).map(new_peer_check));
        }

        let new_seed_check = |address: &SocketAddr| SeedCheck {
            address: *address,
            attempts: 0,
            deadline: cx.now,
            state: SeedState::Silent,
        };
        self.seeds = seeds.iter().take(SEEDS_MAX).map(new_seed_check).collect();

        self.started_at = Some(cx.now);
        self.next_tick_at = Some(cx.now);
        self.tick(cx, out);
    }

    pub fn tick(&mut self, cx: &GossipContext, out: &mut Effects) {
        if self.next_tick_at.is_none_or(|next_tick_at| next_tick_at > cx.now) {
            return;
        }
        if self.is_finished(cx.now) {
            self.next_tick_at = None;
            return;
        }

        for peer in self.peers.iter_mut().filter(|peer| peer.is_due(cx.now)) {
            let token = peer.token.wrapping_add(peer.attempts.into());
            out.push(Effect::Send(Destination::Member(peer.id), Message::RequestPing { token, target: cx.local_id }));
            // The reply to any other request would go to our advertised port, like the ping.
            out.push(Effect::SendHello(peer.address));
            peer.attempts += 1;
            peer.deadline = cx.now.after(RETRY_INTERVAL);
        }

        for seed in self.seeds.iter_mut().filter(|seed| seed.is_due(cx.now)).take(HELLO_BATCH_SIZE) {
            seed.attempts += 1;
            seed.deadline = cx.now.after(RETRY_INTERVAL);
            out.push(Effect::SendHello(seed.address));
        }

        let has_more_seeds_due = self.seeds.iter().any(|seed| seed.is_due(cx.now));
        self.next_tick_at =
            Some(cx.now.after(if has_more_seeds_due { HELLO_BATCH_INTERVAL } else { RETRY_INTERVAL / 2 }));
    }

    /// Results so far of the latest connectivity check, if any.
    pub fn results(&self, now: Timestamp) -> Option<ConnectivityTest> {
        Some(ConnectivityTest {
            age_hundredths: u64::try_from(now.since(self.started_at?).as_millis() / 10).unwrap_or(u64::MAX),
            is_over: self.is_finished(now),
            peers: self.peers.iter().map(|peer| (peer.id, peer.reachability)).collect(),
            seeds: self.seeds.iter().map(|seed| (seed.address, seed.state)).collect(),
        })
    }

    /// Handles a ping. One that we requested shows that unsolicited traffic arrives.
    pub fn handle_ping(&mut self, id: NodeId, token: u32) {
        for peer in self.peers.iter_mut().filter(|peer| peer.id == id) {
            if token.wrapping_sub(peer.token) < u32::from(ATTEMPTS_PER_TARGET_MAX) {
                peer.reachability = Reachability::Reaches;
            }
        }
    }

    /// Handles a welcome. The peer's ping may still follow.
    pub fn handle_hello_reply(&mut self, address: SocketAddr) {
        for peer in self.peers.iter_mut().filter(|peer| peer.address == address) {
            // `min` replaces `Silent`, but keeps `Reaches` if the ping arrived first.
            peer.reachability = peer.reachability.min(Reachability::OnlyAnswers);
        }
        self.set_seed_result(address, SeedState::Answers);
    }

    pub fn handle_port_unreachable(&mut self, address: SocketAddr) {
        self.set_seed_result(address, SeedState::Refuses);
    }

    fn set_seed_result(&mut self, address: SocketAddr, state: SeedState) {
        for seed in self.seeds.iter_mut().filter(|seed| seed.address == address && !seed.has_result()) {
            seed.state = state;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::gossip::context::fixture::{Fixture, recipients};

    fn seeds(count: u8) -> Vec<SocketAddr> {
        (0..count).map(|host| ([10, 0, 0, host], 1288).into()).collect()
    }

    /// Starts a check and returns it with its effects.
    fn start_test(fixture: &Fixture, seeds: &[SocketAddr]) -> (ConnectivityTester, Effects) {
        let (mut diagnostics, mut out) = (ConnectivityTester::default(), Effects::new());
        diagnostics.start(&fixture.context(), seeds, &mut SeededRng::new(1), &mut out);
        (diagnostics, out)
    }

    fn count_hellos(effects: &[Effect]) -> usize {
        effects.iter().filter(|effect| matches!(effect, Effect::SendHello(_))).count()
    }

    #[test]
    fn connectivity_test_runs_at_most_every_two_seconds() {
        let (mut fixture, seeds) = (Fixture::new(1), seeds(30));
        let (mut diagnostics, mut rng, mut out) = (ConnectivityTester::default(), SeededRng::new(1), Effects::new());
        for step in 0..600 {
            if step % 10 == 0 {
                diagnostics.start(&fixture.context(), &seeds, &mut rng, &mut out);
            }
            diagnostics.tick(&fixture.context(), &mut out);
            fixture.advance_millis(10);
        }
        assert_eq!(count_hellos(&out), 3 * usize::from(ATTEMPTS_PER_TARGET_MAX) * seeds.len());
    }

    #[test]
    fn seed_hosts_are_contacted_in_batches_of_twelve() {
        let mut fixture = Fixture::new(1);
        let (mut diagnostics, out) = start_test(&fixture, &seeds(30));
        let mut hello_counts = vec![count_hellos(&out)];
        for _ in 0..3 {
            fixture.now = diagnostics.deadline().unwrap();
            let mut out = Effects::new();
            diagnostics.tick(&fixture.context(), &mut out);
            hello_counts.push(count_hellos(&out));
        }
        assert_eq!(hello_counts, [12, 12, 6, 0]);
        assert_eq!(diagnostics.results(fixture.now).unwrap().age_hundredths, 5 + 5 + 35);
    }

    #[test]
    fn connectivity_test_reports_state_of_each_seed() {
        let (mut fixture, seeds) = (Fixture::new(1), seeds(3));
        assert_eq!(ConnectivityTester::default().results(fixture.now), None);
        let (mut diagnostics, _) = start_test(&fixture, &seeds);
        diagnostics.handle_port_unreachable(seeds[1]);
        diagnostics.handle_hello_reply(seeds[0]);
        // A later refusal does not override a response.
        diagnostics.handle_port_unreachable(seeds[0]);
        fixture.advance_millis(40);
        let results = diagnostics.results(fixture.now).unwrap();
        let states = [SeedState::Answers, SeedState::Refuses, SeedState::Silent];
        assert_eq!(results.seeds, seeds.iter().copied().zip(states).collect::<Vec<_>>());
        assert_eq!((results.is_over, results.age_hundredths), (false, 4));
        diagnostics.handle_hello_reply(seeds[2]);
        assert!(diagnostics.results(fixture.now).unwrap().is_over);
        fixture.advance_millis(2_060);
        diagnostics.start(&fixture.context(), &seeds, &mut SeededRng::new(1), &mut Effects::new());
        assert!(!diagnostics.results(fixture.now).unwrap().is_over);
        fixture.advance_millis(1_600);
        assert!(diagnostics.results(fixture.now).unwrap().is_over);
    }

    #[test]
    fn only_ping_with_matching_token_proves_inbound_reachability() {
        let fixture = Fixture::new(2);
        let (mut diagnostics, out) = start_test(&fixture, &[]);
        let [Effect::Send(_, Message::RequestPing { token, target }), Effect::SendHello(address)] = out[..] else {
            panic!("{out:?}")
        };
        assert_eq!((target, Some(address)), (fixture.id(0), fixture.roster.socket_of(fixture.id(1))));
        let reachability = |diagnostics: &ConnectivityTester| diagnostics.results(fixture.now).unwrap().peers[0].1;
        assert_eq!(reachability(&diagnostics), Reachability::Silent);
        diagnostics.handle_hello_reply(address);
        assert_eq!(reachability(&diagnostics), Reachability::OnlyAnswers);
        // An unrelated ping from the peer's failure detector.
        diagnostics.handle_ping(fixture.id(1), token.wrapping_add(u32::from(ATTEMPTS_PER_TARGET_MAX)));
        assert_eq!(reachability(&diagnostics), Reachability::OnlyAnswers);
        // The response to the retry.
        diagnostics.handle_ping(fixture.id(1), token.wrapping_add(1));
        assert_eq!(reachability(&diagnostics), Reachability::Reaches);
        diagnostics.handle_hello_reply(address);
        assert_eq!(
            (reachability(&diagnostics), diagnostics.results(fixture.now).unwrap().is_over),
            (Reachability::Reaches, true)
        );
    }

    #[test]
    fn connectivity_test_probes_three_peers_with_retries() {
        let mut fixture = Fixture::new(9);
        let is_probe_request = |message: &Message| matches!(message, Message::RequestPing { .. });
        let (mut diagnostics, out) = start_test(&fixture, &[]);
        let probed_peers = recipients(&out, is_probe_request);
        assert_eq!(probed_peers.len(), PEERS_TO_TEST);
        let Effect::Send(_, Message::RequestPing { token, .. }) = out[0] else { panic!("{out:?}") };
        diagnostics.handle_ping(probed_peers[0], token);
        let mut retries = Effects::new();
        for _ in 0..15 {
            fixture.advance_millis(100);
            diagnostics.tick(&fixture.context(), &mut retries);
        }
        assert_eq!(recipients(&retries, is_probe_request), probed_peers[1..]);
    }
}
