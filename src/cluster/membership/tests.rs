//! Tests of the contract between a membership and its event loop, with two hosts and no network.

use super::*;
use crate::cluster::gossip::HOSTS_MAX;
use crate::cluster::session::DATAGRAM_DEFAULT;
use crate::facts::{HostFacts, Load};
use crate::model::{Body, Endpoint};

const PORT: u16 = 1288;
const MILLI: Duration = Duration::from_millis(1);

fn v4(host: usize) -> IpAddr {
    IpAddr::from([192, 0, 2, host as u8 + 1])
}

fn v6(host: usize) -> IpAddr {
    IpAddr::from([0xfd00, 0, 0, 0, 0, 0, 0, host as u16 + 1])
}

/// Two dual-stack hosts. The second has the first as its seed.
struct Pair {
    now: Timestamp,
    hosts: [Membership; 2],
    drawn: u8,
    /// The datagrams sent since this was last cleared, with their senders.
    sent: Vec<(usize, Transmit)>,
    /// When the first host took samples, and when it ran its timers.
    samples: Vec<Timestamp>,
    ticks: Vec<Timestamp>,
}

impl Pair {
    fn new() -> Self {
        let now = Timestamp::from_micros(1_000_000_000);
        let hosts = [0, 1].map(|host| {
            let keyring = Keyring::open("lab");
            let identity = Identity {
                name: format!("host-{host}").parse().unwrap(),
                endpoint: Endpoint { address: v4(host), port: PORT, salt: 0 },
                more_addresses: vec![v6(host)],
                slow: Body::default(),
                key_ids: keyring.key_ids(),
            };
            let settings = Settings {
                interval: Duration::from_secs(5),
                collector: false,
                valid: NetworkList::default(),
                hosts_max: HOSTS_MAX,
                without: None,
                max_datagram: DATAGRAM_DEFAULT,
            };
            let seed = host as u64 + 1;
            let life = Life { keys: SessionKeys::draw([host as u8; 32], true), wall_seconds: 1_790_000_000, seed };
            Membership::new(now, settings, identity, "lab", keyring, life)
        });
        let mut pair = Self { now, hosts, drawn: 100, sent: Vec::new(), samples: Vec::new(), ticks: Vec::new() };
        pair.hosts[1].step(now, Input::Seeds(vec![(v4(0), PORT).into()]));
        pair
    }

    /// Two hosts that know each other.
    fn settled() -> Self {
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
            let begin = self.sent.len();
            (0..self.hosts.len()).for_each(|host| self.carry_out(host));
            self.now = self.now.after(MILLI);
            for (host, transmit) in &self.sent[begin..] {
                let port = if transmit.source == Source::Above { PORT + 1 } else { PORT };
                let from = if transmit.to.is_ipv4() { v4(*host) } else { v6(*host) };
                for bytes in &transmit.datagrams {
                    let to = Some(transmit.to.ip());
                    self.hosts[1 - host].receive(self.now, (from, port).into(), to, Duration::ZERO, bytes);
                }
            }
        }
    }

    fn carry_out(&mut self, host: usize) {
        while let Some(action) = self.hosts[host].poll(self.now) {
            match action {
                Action::Transmit(transmit) => self.sent.push((host, transmit)),
                Action::Measure => {
                    self.samples.extend((host == 0).then_some(self.now));
                    let load = Load { load1_hundredths: Some(25), memory_available_mib: Some(1_000) };
                    let facts = HostFacts { load, cores: Some(4), ..HostFacts::default() };
                    self.hosts[host].publish(self.now, &facts);
                }
                Action::DrawSession => {
                    self.drawn += 1;
                    self.hosts[host].begin(self.now, SessionKeys::draw([self.drawn; 32], true));
                }
                Action::Event(_) | Action::Past(..) => {}
            }
        }
    }

    /// An encrypted ping from the first host to the second.
    fn ping(&mut self) -> Vec<u8> {
        let to = Destination::Member(self.hosts[1].node().id());
        let sealed = self.hosts[0].session.seal(self.now, &to, &Message::Ping { token: 7 });
        sealed.unwrap().datagrams.remove(0)
    }
}

#[test]
fn an_answer_leaves_from_the_address_that_was_asked_and_all_else_from_the_port_above() {
    let mut pair = Pair::settled();
    let is_answer = |content: &Content| match content {
        Content::Message(message) => message.is_answer(),
        Content::Welcome => true,
        Content::Hello | Content::Notice => false,
    };
    for (host, Transmit { source, content, .. }) in pair.sent.drain(..) {
        match source {
            // Delayed replies and timer-driven messages have no known source address.
            Source::Asked(address) => assert!(is_answer(&content) && address.is_none_or(|asked| asked == v4(host))),
            Source::Above => assert!(!is_answer(&content), "{content:?}"),
        }
    }
    let ping = pair.ping();
    pair.hosts[1].receive(pair.now, (v6(0), PORT + 1).into(), Some(v6(1)), Duration::ZERO, &ping);
    pair.carry_out(1);
    let pong = pair.sent.iter().find(|(_, sent)| sent.content == Content::Message(Message::Pong { token: 7 }));
    assert_eq!(pong.unwrap().1.source, Source::Asked(Some(v6(1))));
}

#[test]
fn without_an_address_a_host_says_nothing_and_takes_nothing_in_but_hears_who_reaches_it() {
    let mut pair = Pair::settled();
    let (ping, from) = (pair.ping(), (v4(0), PORT + 1).into());
    pair.hosts[1].set_mute(true);
    pair.hosts[1].step(pair.now, Input::ClockJumped { wall_seconds: 1_800_000_000 });
    assert_eq!(pair.hosts[1].receive(pair.now, from, None, Duration::ZERO, &ping), Receipt::Ours);
    pair.sent.clear();
    pair.run(Duration::from_secs(20));
    assert!(pair.sent.iter().all(|(host, _)| *host == 0), "{:?}", pair.sent);
    assert!(pair.sent.len() > 10);
    pair.hosts[1].set_mute(false);
    pair.run(Duration::from_secs(20));
    assert!(pair.sent.iter().any(|(host, _)| *host == 1));
}

#[test]
fn what_lay_in_the_socket_for_more_than_a_second_is_not_looked_at() {
    let mut pair = Pair::settled();
    let (ping, from) = (pair.ping(), (v4(0), PORT + 1).into());
    let mut receive = |lag| pair.hosts[1].receive(pair.now, from, None, lag, &ping);
    assert_eq!(receive(Duration::from_millis(1_001)), Receipt::Refused(Reject::Late));
    assert_eq!(receive(Duration::from_secs(1)), Receipt::Ours);
    assert_eq!(receive(Duration::ZERO), Receipt::Refused(Reject::Replay));
}

#[test]
fn members_are_spoken_to_in_the_family_in_which_they_answer() {
    let mut pair = Pair::settled();
    for (silent, family) in [(Some(Family::V4), Family::V6), (None, Family::V4)] {
        pair.hosts[0].avoid(pair.now, silent);
        pair.sent.clear();
        pair.run(Duration::from_secs(20));
        let mut sent = pair.sent.iter().filter(|(host, _)| *host == 0).peekable();
        assert!(sent.peek().is_some());
        assert!(sent.all(|(_, sent)| Family::of(sent.to.ip()) == family), "{family}: {:?}", pair.sent);
    }
}

#[test]
fn a_spent_session_gives_way_to_a_new_one_and_nobody_is_lost() {
    let mut pair = Pair::settled();
    let before = pair.hosts[0].session().id();
    pair.hosts[0].skip_to_counter(u32::MAX - 1_000);
    pair.run(Duration::from_secs(20));
    assert_ne!(pair.hosts[0].session().id(), before);
    let offered = |host: &Membership| host.hosts(pair.now).iter().filter(|row| row.is_offered()).count();
    assert_eq!(pair.hosts.iter().map(offered).collect::<Vec<_>>(), [2, 2]);
}

#[test]
fn idle_timers_share_ticks() {
    let mut pair = Pair::settled();
    pair.run(Duration::from_secs(20));
    pair.ticks.clear();
    pair.run(Duration::from_secs(100));
    // Independent timers need over 650, and heartbeats alone 125.
    assert!((125..=350).contains(&pair.ticks.len()), "{}", pair.ticks.len());
}

#[test]
fn samples_are_few_but_at_most_two_seconds_apart() {
    let mut pair = Pair::settled();
    pair.samples.clear();
    pair.run(Duration::from_secs(100));
    assert!((50..=62).contains(&pair.samples.len()), "{}", pair.samples.len());
    let longest = pair.samples.windows(2).map(|two| two[1].since(two[0])).max().unwrap();
    assert!(longest <= Duration::from_secs(2) + MILLI, "{longest:?}");
}
