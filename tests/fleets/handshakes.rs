//! Two or three hosts whose datagrams the test delivers itself.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use peermon::cluster::auth::SessionKeys;
use peermon::cluster::gossip::{HOSTS_MAX, Identity, NodeInput, Settings};
use peermon::cluster::membership::{IoAction, Membership, StartParams, TransmitSource};
use peermon::cluster::session::{DATAGRAM_LEN_DEFAULT, DATAGRAM_LEN_MIN, Keyring, format_key_file};
use peermon::facts::{HostFacts, Load};
use peermon::model::{Body, Endpoint, HostState, NetworkList, Timestamp};

const PORT: u16 = 1288;

struct Host {
    member: Membership,
    address: IpAddr,
}

/// A datagram in flight: source, destination and bytes.
type Datagram = (SocketAddr, SocketAddr, Vec<u8>);

/// A few hosts and the network between them.
struct Lab {
    now: Timestamp,
    hosts: Vec<Host>,
    in_flight: BTreeMap<(Timestamp, u64), Datagram>,
    sent_count: u64,
    /// Every datagram that was delivered.
    captured: Vec<Datagram>,
    max_datagram: usize,
    /// The extra delay of every second datagram.
    extra_delay: Duration,
    session_count: u8,
}

impl Lab {
    fn new() -> Self {
        Self {
            now: Timestamp::from_micros(1_000_000_000),
            hosts: Vec::new(),
            in_flight: BTreeMap::new(),
            sent_count: 0,
            captured: Vec::new(),
            max_datagram: DATAGRAM_LEN_DEFAULT,
            extra_delay: Duration::ZERO,
            session_count: 0,
        }
    }

    /// Starts or restarts a host, with the hosts numbered `seeds` as its seeds.
    fn start(&mut self, number: u8, seeds: &[u8]) {
        let address = IpAddr::from([192, 0, 2, number]);
        let keyring = Keyring::parse(&format_key_file(&std::array::from_fn(|offset| offset as u8))).unwrap();
        let identity = Identity {
            name: format!("h{number}").parse().unwrap(),
            endpoint: Endpoint { address, port: PORT, salt: 0 },
            extra_addresses: Vec::new(),
            encoded_metadata: Body::default(),
            key_ids: keyring.key_ids(),
        };
        let settings = Settings {
            interval: Duration::from_secs(5),
            is_monitor_only: false,
            allowed_networks: NetworkList::default(),
            hosts_max: HOSTS_MAX,
            max_datagram_bytes: self.max_datagram,
        };
        let wall_seconds = 1_790_000_000 + self.now.as_micros().unsigned_abs() / 1_000_000;
        let start_params = StartParams { keys: self.new_session_keys(), wall_seconds, seed: u64::from(number) };
        let member = Membership::new(self.now, settings, identity, "lab", keyring, start_params);
        self.hosts.retain(|host| host.address != address);
        self.hosts.push(Host { member, address });
        let seeds = seeds.iter().map(|seed| SocketAddr::from(([192, 0, 2, *seed], PORT))).collect();
        let newest = self.hosts.len() - 1;
        self.hosts[newest].member.handle_input(self.now, NodeInput::Seeds(seeds));
        self.run_actions(newest);
    }

    fn new_session_keys(&mut self) -> SessionKeys {
        self.session_count += 1;
        SessionKeys::generate([self.session_count; 32], true)
    }

    /// Runs all of a host's pending actions.
    fn run_actions(&mut self, host: usize) {
        while let Some(action) = self.hosts[host].member.poll(self.now) {
            match action {
                IoAction::Transmission(transmit) => {
                    let port = if transmit.source == TransmitSource::NextPort { PORT + 1 } else { PORT };
                    transmit.datagrams.into_iter().for_each(|datagram| self.send(host, port, transmit.to, datagram));
                }
                IoAction::SampleMetrics => {
                    let load = Load { load1_hundredths: Some(25), memory_available_mib: Some(1_000) };
                    let facts = HostFacts { load, cores: Some(4), ..HostFacts::default() };
                    self.hosts[host].member.publish_metrics(self.now, &facts);
                }
                IoAction::GenerateSession => {
                    let keys = self.new_session_keys();
                    self.hosts[host].member.start_session(self.now, keys);
                }
                IoAction::Event(_) | IoAction::Backfill(..) | IoAction::JobList(..) => {}
            }
        }
    }

    fn send(&mut self, host: usize, port: u16, destination: SocketAddr, datagram: Vec<u8>) {
        assert!(datagram.len() <= self.max_datagram);
        self.sent_count += 1;
        let extra_delay = if self.sent_count.is_multiple_of(2) { self.extra_delay } else { Duration::ZERO };
        let arrival = self.now.after(Duration::from_millis(1) + extra_delay);
        let source = SocketAddr::new(self.hosts[host].address, port);
        self.in_flight.insert((arrival, self.sent_count), (source, destination, datagram));
    }

    fn deliver(&mut self, (source, destination, datagram): Datagram) {
        let Some(host) = self.hosts.iter().position(|host| host.address == destination.ip()) else { return };
        self.hosts[host].member.receive_datagram(self.now, source, Some(destination.ip()), Duration::ZERO, &datagram);
        self.captured.push((source, destination, datagram));
        self.run_actions(host);
    }

    fn run(&mut self, duration: Duration) {
        let end = self.now.after(duration);
        loop {
            let tick = self.hosts.iter().map(|host| host.member.deadline()).min().unwrap();
            let arrival = self.in_flight.first_key_value().map(|((arrival, _), _)| *arrival);
            let next = arrival.map_or(tick, |arrival| arrival.min(tick)).max(self.now);
            if next > end {
                self.now = end;
                return;
            }
            self.now = next;
            if arrival.is_some_and(|arrival| arrival <= next) {
                let (_, datagram) = self.in_flight.pop_first().unwrap();
                self.deliver(datagram);
            } else {
                let due = self.hosts.iter().position(|host| host.member.deadline() <= next).unwrap();
                self.hosts[due].member.tick(self.now);
                self.run_actions(due);
            }
        }
    }

    /// Whether every host lists all hosts as fresh.
    fn is_converged(&self) -> bool {
        self.hosts.iter().all(|host| {
            let rows = host.member.hosts(self.now);
            let fresh = rows.iter().filter(|row| row.state == HostState::Fresh && row.cores.is_some());
            fresh.count() == self.hosts.len() && rows.len() == self.hosts.len()
        })
    }

    /// The name and creation time of each row in a host's table. Unlike ages, these do not change with time.
    fn table(&self, host: usize) -> Vec<(String, Timestamp)> {
        let rows = self.hosts[host].member.hosts(self.now);
        let created_at = |hundredths: u64| self.now.before(Duration::from_millis(hundredths * 10));
        rows.into_iter().map(|row| (row.name.to_string(), created_at(row.age_hundredths))).collect()
    }
}

#[track_caller]
fn check_converges(lab: &mut Lab, time_limit: Duration) {
    lab.run(time_limit);
    assert!(
        lab.is_converged(),
        "{:?}",
        lab.hosts.iter().map(|host| host.member.session().reject_counts()).collect::<Vec<_>>()
    );
}

#[test]
fn two_hosts_converge_within_a_second() {
    for max_datagram in [DATAGRAM_LEN_MIN, DATAGRAM_LEN_DEFAULT] {
        let mut lab = Lab { max_datagram, ..Lab::new() };
        lab.start(1, &[]);
        lab.run(Duration::from_secs(30));
        lab.start(2, &[1, 2]);
        check_converges(&mut lab, Duration::from_secs(1));
        // The only rejection is the new host's hello to itself.
        let rejects =
            |host: usize| lab.hosts[host].member.session().reject_counts().into_iter().map(|reject| reject.reason);
        assert_eq!(rejects(0).count(), 0);
        assert!(rejects(1).all(|reason| reason == "own_session"));
    }
}

#[test]
fn hosts_converge_despite_reordering() {
    let mut lab = Lab { extra_delay: Duration::from_millis(30), ..Lab::new() };
    lab.start(1, &[]);
    lab.start(2, &[1]);
    lab.start(3, &[1]);
    check_converges(&mut lab, Duration::from_secs(3));
    lab.run(Duration::from_secs(60));
    assert!(lab.is_converged());
}

#[test]
fn restarted_host_rejoins_within_a_second() {
    let mut lab = Lab::new();
    lab.start(1, &[]);
    lab.start(2, &[1]);
    check_converges(&mut lab, Duration::from_secs(20));
    lab.start(2, &[1]);
    check_converges(&mut lab, Duration::from_secs(1));
}

#[test]
fn nonce_exhaustion_renews_session_without_outage() {
    let mut lab = Lab::new();
    (1..=3).for_each(|number| lab.start(number, &[1]));
    check_converges(&mut lab, Duration::from_secs(20));
    let before = lab.hosts[0].member.session().id();
    lab.hosts[0].member.advance_datagram_counter(u32::MAX - 1_000);
    for _ in 0..30 {
        lab.run(Duration::from_secs(1));
        assert!(lab.is_converged());
    }
    assert_ne!(lab.hosts[0].member.session().id(), before);
    let rejected = lab.hosts[0].member.session().reject_counts().iter().map(|reject| reject.count).sum::<u64>();
    assert!(rejected < 20, "more was lost than the datagrams in flight: {rejected}");
}

#[test]
fn replayed_traffic_leaves_host_tables_unchanged() {
    let mut lab = Lab::new();
    (1..=3).for_each(|number| lab.start(number, &[1]));
    check_converges(&mut lab, Duration::from_secs(3_600));
    lab.start(2, &[1]);
    check_converges(&mut lab, Duration::from_secs(2));
    // Remove the third host, and wait until the others have forgotten it.
    lab.hosts.retain(|host| host.address != IpAddr::from([192, 0, 2, 3]));
    lab.run(Duration::from_secs(3_600));
    assert!(lab.is_converged());

    let tables: Vec<_> = (0..lab.hosts.len()).map(|host| lab.table(host)).collect();
    for datagram in std::mem::take(&mut lab.captured) {
        lab.in_flight.clear();
        lab.deliver(datagram);
    }
    assert_eq!((0..lab.hosts.len()).map(|host| lab.table(host)).collect::<Vec<_>>(), tables);
}
