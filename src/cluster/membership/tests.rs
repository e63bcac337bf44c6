//! Tests of the contract between a membership and its event loop, with two hosts and no network.

use super::*;
use crate::cluster::gossip::HOSTS_MAX;
use crate::cluster::session::DATAGRAM_LEN_DEFAULT;
use crate::facts::{HostFacts, Load};
use crate::model::{Body, Endpoint};

const PORT: u16 = 1288;
const ONE_MILLISECOND: Duration = Duration::from_millis(1);

fn ipv4_address(host: usize) -> IpAddr {
    IpAddr::from([192, 0, 2, host as u8 + 1])
}

fn ipv6_address(host: usize) -> IpAddr {
    IpAddr::from([0xfd00, 0, 0, 0, 0, 0, 0, host as u16 + 1])
}

/// Two dual-stack hosts. The second has the first as its seed.
struct HostPair {
    now: Timestamp,
    hosts: [Membership; 2],
    key_seed: u8,
    /// The datagrams sent since this was last cleared, with their senders.
    sent: Vec<(usize, Transmission)>,
    /// When the first host took samples, and when it ran its timers.
    samples: Vec<Timestamp>,
    ticks: Vec<Timestamp>,
}

impl HostPair {
    fn new() -> Self {
        let now = Timestamp::from_micros(1_000_000_000);
        let hosts = [0, 1].map(|host| {
            let keyring = Keyring::for_open_network("lab");
            let identity = Identity {
                name: format!("host-{host}").parse().unwrap(),
                endpoint: Endpoint { address: ipv4_address(host), port: PORT, salt: 0 },
                extra_addresses: vec![ipv6_address(host)],
                encoded_metadata: Body::default(),
                key_ids: keyring.key_ids(),
            };
            let settings = Settings {
                interval: Duration::from_secs(5),
                is_monitor_only: false,
                allowed_networks: NetworkList::default(),
                hosts_max: HOSTS_MAX,
                max_datagram_bytes: DATAGRAM_LEN_DEFAULT,
            };
            let seed = host as u64 + 1;
            let params =
                StartParams { keys: SessionKeys::generate([host as u8; 32], true), wall_seconds: 1_790_000_000, seed };
            Membership::new(now, settings, identity, "lab", keyring, params)
        });
        let mut pair = Self { now, hosts, key_seed: 100, sent: Vec::new(), samples: Vec::new(), ticks: Vec::new() };
        pair.hosts[1].handle_input(now, NodeInput::Seeds(vec![(ipv4_address(0), PORT).into()]));
        pair
    }

    /// Two hosts that know each other.
    fn converged() -> Self {
        let mut pair = Self::new();
        pair.run(Duration::from_secs(3));
        assert!(pair.hosts.iter().all(|host| host.hosts(pair.now).len() == 2));
        pair
    }

    /// Advances time by `span`. Datagrams take a millisecond.
    fn run(&mut self, span: Duration) {
        let end = self.now.after(span);
        while self.now < end {
            for host in 0..self.hosts.len() {
                if self.hosts[host].deadline() <= self.now {
                    self.hosts[host].tick(self.now);
                    self.ticks.extend((host == 0).then_some(self.now));
                }
            }
            let first_new = self.sent.len();
            (0..self.hosts.len()).for_each(|host| self.run_actions(host));
            self.now = self.now.after(ONE_MILLISECOND);
            for (host, transmit) in &self.sent[first_new..] {
                let port = if transmit.source == TransmitSource::NextPort { PORT + 1 } else { PORT };
                let from = if transmit.to.is_ipv4() { ipv4_address(*host) } else { ipv6_address(*host) };
                for bytes in &transmit.datagrams {
                    let to = Some(transmit.to.ip());
                    self.hosts[1 - host].receive_datagram(self.now, (from, port).into(), to, Duration::ZERO, bytes);
                }
            }
        }
    }

    fn run_actions(&mut self, host: usize) {
        while let Some(action) = self.hosts[host].poll(self.now) {
            match action {
                IoAction::Transmission(transmit) => self.sent.push((host, transmit)),
                IoAction::SampleMetrics => {
                    self.samples.extend((host == 0).then_some(self.now));
                    let load = Load { load1_hundredths: Some(25), memory_available_mib: Some(1_000) };
                    let facts = HostFacts { load, cores: Some(4), ..HostFacts::default() };
                    self.hosts[host].publish_metrics(self.now, &facts);
                }
                IoAction::GenerateSession => {
                    self.key_seed += 1;
                    self.hosts[host].start_session(self.now, SessionKeys::generate([self.key_seed; 32], true));
                }
                IoAction::Event(_) | IoAction::Backfill(..) | IoAction::JobList(..) => {}
            }
        }
    }

    /// An encrypted ping from the first host to the second.
    fn ping(&mut self) -> Vec<u8> {
        let to = Destination::Member(self.hosts[1].node().id());
        let encrypted = self.hosts[0].session.seal(self.now, &to, &Message::Ping { token: 7 });
        encrypted.unwrap().datagrams.remove(0)
    }
}

#[test]
fn replies_are_sent_from_the_address_that_was_contacted() {
    let mut pair = HostPair::converged();
    let is_reply = |content: &TransmitContent| match content {
        TransmitContent::Message(message) => message.is_reply(),
        TransmitContent::Welcome => true,
        TransmitContent::Hello | TransmitContent::ReplayNotice => false,
    };
    for (host, Transmission { source, content, .. }) in pair.sent.drain(..) {
        match source {
            // Delayed replies and timer-driven messages have no known source address.
            TransmitSource::Reply(address) => {
                assert!(is_reply(&content) && address.is_none_or(|local_address| local_address == ipv4_address(host)))
            }
            TransmitSource::NextPort => assert!(!is_reply(&content), "{content:?}"),
        }
    }
    let ping = pair.ping();
    pair.hosts[1].receive_datagram(
        pair.now,
        (ipv6_address(0), PORT + 1).into(),
        Some(ipv6_address(1)),
        Duration::ZERO,
        &ping,
    );
    pair.run_actions(1);
    let pong = pair.sent.iter().find(|(_, sent)| sent.content == TransmitContent::Message(Message::Pong { token: 7 }));
    assert_eq!(pong.unwrap().1.source, TransmitSource::Reply(Some(ipv6_address(1))));
}

#[test]
fn host_with_messaging_disabled_receives_but_never_sends() {
    let mut pair = HostPair::converged();
    let (ping, from) = (pair.ping(), (ipv4_address(0), PORT + 1).into());
    pair.hosts[1].set_messaging_disabled(true);
    pair.hosts[1].handle_input(pair.now, NodeInput::ClockJumped { unix_seconds: 1_800_000_000 });
    assert_eq!(pair.hosts[1].receive_datagram(pair.now, from, None, Duration::ZERO, &ping), ReceiveOutcome::Accepted);
    pair.sent.clear();
    pair.run(Duration::from_secs(20));
    assert!(pair.sent.iter().all(|(host, _)| *host == 0), "{:?}", pair.sent);
    assert!(pair.sent.len() > 10);
    pair.hosts[1].set_messaging_disabled(false);
    pair.run(Duration::from_secs(20));
    assert!(pair.sent.iter().any(|(host, _)| *host == 1));
}

#[test]
fn datagram_queued_over_one_second_is_rejected() {
    let mut pair = HostPair::converged();
    let (ping, from) = (pair.ping(), (ipv4_address(0), PORT + 1).into());
    let mut receive = |lag| pair.hosts[1].receive_datagram(pair.now, from, None, lag, &ping);
    assert_eq!(receive(Duration::from_millis(1_001)), ReceiveOutcome::Rejected(RejectReason::Late));
    assert_eq!(receive(Duration::from_secs(1)), ReceiveOutcome::Accepted);
    assert_eq!(receive(Duration::ZERO), ReceiveOutcome::Rejected(RejectReason::Replay));
}

#[test]
fn unresponsive_address_family_is_avoided() {
    let mut pair = HostPair::converged();
    for (silent, family) in [(Some(Family::V4), Family::V6), (None, Family::V4)] {
        pair.hosts[0].avoid_address_family(pair.now, silent);
        pair.sent.clear();
        pair.run(Duration::from_secs(20));
        let mut sent = pair.sent.iter().filter(|(host, _)| *host == 0).peekable();
        assert!(sent.peek().is_some());
        assert!(sent.all(|(_, sent)| Family::from_address(sent.to.ip()) == family), "{family}: {:?}", pair.sent);
    }
}

#[test]
fn exhausted_nonce_counter_renews_session_and_keeps_peers() {
    let mut pair = HostPair::converged();
    let before = pair.hosts[0].session().id();
    pair.hosts[0].advance_datagram_counter(u32::MAX - 1_000);
    pair.run(Duration::from_secs(20));
    assert_ne!(pair.hosts[0].session().id(), before);
    let available_count = |host: &Membership| host.hosts(pair.now).iter().filter(|row| row.is_available()).count();
    assert_eq!(pair.hosts.iter().map(available_count).collect::<Vec<_>>(), [2, 2]);
}

#[test]
fn idle_host_coalesces_timer_wakeups() {
    let mut pair = HostPair::converged();
    pair.run(Duration::from_secs(20));
    pair.ticks.clear();
    pair.run(Duration::from_secs(100));
    // Independent timers need over 650, and heartbeats alone 125.
    assert!((125..=350).contains(&pair.ticks.len()), "{}", pair.ticks.len());
}

#[test]
fn sampling_interval_is_about_two_seconds() {
    let mut pair = HostPair::converged();
    pair.samples.clear();
    pair.run(Duration::from_secs(100));
    assert!((50..=62).contains(&pair.samples.len()), "{}", pair.samples.len());
    let longest = pair.samples.windows(2).map(|window| window[1].since(window[0])).max().unwrap();
    assert!(longest <= Duration::from_secs(2) + ONE_MILLISECOND, "{longest:?}");
}

#[test]
fn messages_wait_for_a_welcome() {
    let mut pair = HostPair::converged();
    let id = NodeId::from_u64(7);
    let address = (ipv4_address(7), PORT).into();
    let session = crate::model::SessionId::from_entropy(7);
    pair.hosts[0].add_member(pair.now, Member { id, address, session, key_ids: Vec::new(), key: None });

    pair.hosts[0].send(Destination::Member(id), Message::Ping { token: 7 });
    pair.run_actions(0);
    let sent = pair.sent.iter().filter(|(_, sent)| sent.to == address).map(|(_, sent)| &sent.content);
    assert_eq!(sent.collect::<Vec<_>>(), [&TransmitContent::Hello]);
}

#[test]
fn reload_excludes_a_peer() {
    let other_key = Keyring::for_open_network("other");
    let same_key = Keyring::for_open_network("lab");
    let only_itself = NetworkList::new(vec![ipv4_address(1).into()]);
    for (keyring, allowlist, reason, host_count) in [
        (other_key, NetworkList::default(), RejectReason::UnknownKey, 2),
        (same_key, only_itself, RejectReason::Address, 1),
    ] {
        let mut pair = HostPair::converged();
        let ping = pair.ping();
        pair.hosts[1].reload(pair.now, keyring, allowlist, Body::default());

        let from = (ipv4_address(0), PORT + 1).into();
        let outcome = pair.hosts[1].receive_datagram(pair.now, from, None, Duration::ZERO, &ping);
        assert_eq!(outcome, ReceiveOutcome::Rejected(reason));
        assert_eq!(pair.hosts[1].hosts(pair.now).len(), host_count);
    }
}

#[test]
fn clock_jump_ends_the_session() {
    let mut pair = HostPair::converged();
    let ping = pair.ping();
    pair.hosts[1].handle_input(pair.now, NodeInput::ClockJumped { unix_seconds: 1_790_000_100 });
    pair.run_actions(1);

    let from = (ipv4_address(0), PORT + 1).into();
    let outcome = pair.hosts[1].receive_datagram(pair.now, from, None, Duration::ZERO, &ping);
    assert_eq!(outcome, ReceiveOutcome::Rejected(RejectReason::DecryptionFailed));
}
