//! Property tests for invariants that must hold under arbitrary input.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use proptest::prelude::*;

use crate::cluster::gossip::state::roster::Roster;
use crate::cluster::gossip::test_records::{card, endpoint, identity, report, session, settings};
use crate::cluster::gossip::{HOSTS_MAX, Identity, Input, Node, Output, Settings};
use crate::model::{
    Age, Aged, Body, Card, Departure, Endpoint, HostState, Inquiry, Known, Message, NetworkList, NodeId, Record,
    Report, Sender, Statement, Suspicion, Timestamp, UnknownRecord, Urgency, Verdict, Version,
};

/// Cases per property, including in CI.
const CASES: u32 = 1_000;

/// Output bound for one step: the responses to one datagram, one burst, and the hosts that one datagram can add.
const OUTPUTS_MAX: usize = 400;

fn versions() -> impl Strategy<Value = Version> {
    let small = (0u64..4, 0u32..4).prop_map(|(incarnation, sequence)| Version { incarnation, sequence });
    prop_oneof![8 => small, 1 => Just(Version::MAX)]
}

fn tails() -> impl Strategy<Value = Body> {
    prop_oneof![3 => Just(Body::default()), 1 => any::<[u8; 4]>().prop_map(|bytes| Body(bytes.into()))]
}

/// Records with few distinct hosts and versions, so that they collide.
fn records(hosts: u8) -> impl Strategy<Value = Record> {
    (0..hosts, versions(), tails(), 0u8..3, 0u32..5).prop_map(move |(host, version, tail, content, kind)| {
        let id = endpoint(host).id();
        match kind {
            0 => Record::Report(report(host, version, content, tail)),
            1 => Record::Card(Box::new(card(host, version, tail))),
            2 => Record::Departure(Departure { id, version, end: None, tail }),
            3 => Record::Suspicion(Suspicion { id, version, by: endpoint(host / 2).id(), signature: None, tail }),
            _ => Record::Unknown(UnknownRecord { kind: 9 + u32::from(content), id, version, body: tail }),
        }
    })
}

/// Arbitrary messages about these hosts.
fn messages(hosts: u8, records_max: usize) -> impl Strategy<Value = Message> {
    let aged = (records(hosts), prop_oneof![6 => Just(0u32), 2 => 0u32..10_000, 1 => any::<u32>()])
        .prop_map(|(value, age)| Aged { age: Age::from_hundredths(age), value });
    let told = (prop::collection::vec(aged, 0..records_max), 0u8..4, any::<u8>());
    let told = told.prop_map(|(records, kind, bits)| match kind {
        0 => Message::Handover { bits: bits % 49, urgency: Urgency::Urgent, records },
        1 => Message::Handover { bits: bits % 49, urgency: Urgency::Routine, records },
        2 => Message::Bundle { records },
        _ => Message::Found { records },
    });
    let known = prop::collection::vec((0..hosts, versions()), 0..Message::ASKED_MAX);
    let asked = (known, any::<[u8; 6]>(), any::<[u8; 6]>(), any::<u64>(), 0u8..10);
    let asked = asked.prop_map(|(known, from, to, number, kind)| {
        let id = |host: u8| endpoint(host).id();
        let version = known.first().map(|(_, version)| *version).unwrap_or_default();
        let suspect = known.first().map_or(id(0), |(host, _)| id(*host));
        let known: Vec<Known> = known.into_iter().map(|(host, version)| Known { id: id(host), version }).collect();
        let token = number as u32;
        match kind {
            0 => Message::Look { known },
            1 => Message::AskCards { from: NodeId::from_bytes(from), to: NodeId::from_bytes(to), known },
            2 => Message::WantCards { ids: known.into_iter().map(|known| known.id).collect() },
            3 => Message::CardHash { hash: number, confirm: number % 2 == 0 },
            4 => Message::Buckets { hashes: vec![token; Message::BUCKETS] },
            5 => Message::YourVersion { version },
            6 => Message::Ping { token },
            7 => Message::Inquire(Inquiry { token, suspect, silence: Age::from_hundredths(token % 999) }),
            8 => Message::Answer { token, verdict: Verdict::Silent },
            _ => Message::Agree,
        }
    });
    prop_oneof![2 => told, 1 => asked]
}

/// A node, its clock, and the largest output count of any step.
struct Bench {
    node: Node,
    now: Timestamp,
    widest: usize,
}

impl Bench {
    fn new(hosts_max: usize) -> Self {
        let now = Timestamp::from_micros(1_000_000_000);
        let mut bench = Self {
            node: Node::new(now, settings(hosts_max), identity(200), session(200).into(), 3, 1),
            now,
            widest: 0,
        };
        bench.step(Input::Tick);
        bench.step(Input::Measured(Statement::default()));
        bench
    }

    fn step(&mut self, input: Input) -> Vec<Output> {
        let mut out = Vec::new();
        self.node.step(self.now, input, &mut out);
        assert!(self.node.next_deadline() >= self.now, "a step that is overdue at once would count as a sleep");
        self.widest = self.widest.max(out.len());
        out
    }

    fn hear(&mut self, from: u8, message: Message) -> Vec<Output> {
        let member = Some(endpoint(from).id());
        let sender = Sender { address: endpoint(from).socket(), session: session(from), member };
        self.step(Input::Received { sender, lag: Duration::ZERO, message })
    }

    fn introduce(&mut self, host: u8, version: Version) {
        let card = Record::Card(Box::new(card(host, version, Body::default())));
        let report = Record::Report(report(host, version, 0, Body::default()));
        let records = [card, report].map(|value| Aged { age: Age::default(), value }).to_vec();
        self.hear(host, Message::Bundle { records });
        self.answers(host);
    }

    /// Delivers a welcome from `host`.
    fn answers(&mut self, host: u8) {
        self.step(Input::Welcomed { address: endpoint(host).socket(), session: session(host) });
    }

    /// Runs for `span` without incoming traffic.
    fn run(&mut self, span: Duration) -> Vec<Output> {
        let end = self.now.after(span);
        let mut all = Vec::new();
        while self.node.next_deadline() <= end {
            self.now = self.now.max(self.node.next_deadline());
            all.extend(self.step(Input::Tick));
            let measured = all.iter().rev().take(self.widest).any(|output| *output == Output::Measure);
            if measured {
                all.retain(|output| *output != Output::Measure);
                // A sample that starts an incarnation requests another sample.
                let mut again = true;
                while again {
                    let mut out = self.step(Input::Measured(Statement::default()));
                    again = out.contains(&Output::Measure);
                    out.retain(|output| *output != Output::Measure);
                    all.append(&mut out);
                }
            }
        }
        self.now = end;
        all
    }

    fn state(&self, host: u8) -> Option<HostState> {
        let id = endpoint(host).id();
        self.node.row(self.now, id).map(|row| row.state)
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: CASES, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn merging_is_commutative_associative_and_idempotent(
        heard in prop::collection::vec((records(3), 0i64..4), 1..12),
        order in any::<u64>(),
    ) {
        let now = Timestamp::from_micros(100);
        let merge = |roster: &mut Roster, (record, made): &(Record, i64)| {
            roster.merge(now, Timestamp::from_micros(*made), record.clone());
        };
        let mut in_order = Roster::default();
        heard.iter().for_each(|one| merge(&mut in_order, one));
        let mut shuffled = heard.clone();
        crate::model::Dice::new(order).shuffle(&mut shuffled);
        let mut otherwise = Roster::default();
        // Merge half of the records twice.
        shuffled.iter().chain(&shuffled[..shuffled.len() / 2]).for_each(|one| merge(&mut otherwise, one));
        prop_assert_eq!(in_order.slots(), otherwise.slots());
    }

    #[test]
    fn no_input_makes_a_host_forget_a_living_one(
        heard in prop::collection::vec((0u8..8, messages(4, 6)), 1..20),
    ) {
        let mut bench = Bench::new(6);
        for host in 0..4 {
            bench.introduce(host, Version { incarnation: 4, sequence: 1 });
        }
        for (from, message) in heard {
            bench.hear(from, message);
            bench.run(Duration::from_millis(30));
        }
        for host in 0..4 {
            prop_assert!(bench.state(host).is_some(), "host {} was forgotten", host);
            // The host supersedes the forged records if a higher incarnation exists.
            let held = bench.node.held_version(endpoint(host).id());
            if let Some(above) = held.next_life() {
                bench.introduce(host, above);
                prop_assert_eq!(bench.state(host), Some(HostState::Fresh));
            }
        }
    }

    #[test]
    fn only_the_owner_raises_its_version(
        heard in prop::collection::vec((0u8..4, records(4)), 1..30),
    ) {
        let mut bench = Bench::new(HOSTS_MAX);
        let mut highest = [Version::default(); 4];
        for (from, value) in heard {
            let owner = (0..4u8).find(|host| endpoint(*host).id() == value.id()).unwrap_or_default();
            if !matches!(value, Record::Suspicion(_)) {
                highest[usize::from(owner)] = highest[usize::from(owner)].max(value.version());
            }
            bench.hear(from, Message::Bundle { records: vec![Aged { age: Age::default(), value }] });
            bench.run(Duration::from_millis(30));
            for host in 0..4u8 {
                prop_assert!(bench.node.held_version(endpoint(host).id()) <= highest[usize::from(host)]);
            }
        }
    }

    #[test]
    fn memory_and_outputs_are_bounded(
        hosts_max in 2usize..12,
        heard in prop::collection::vec((any::<u8>(), messages(199, 40)), 1..20),
    ) {
        let mut bench = Bench::new(hosts_max);
        for (from, message) in heard {
            bench.hear(from, message);
            bench.run(Duration::from_millis(700));
            prop_assert!(bench.node.roster.len() <= hosts_max);
        }
        prop_assert!(bench.widest <= OUTPUTS_MAX, "{} outputs in one step", bench.widest);
    }

    #[test]
    fn what_an_unknown_tail_holds_comes_out_of_a_relay_unchanged(bytes in any::<[u8; 9]>(), kind in 9u32..99) {
        let mut bench = Bench::new(HOSTS_MAX);
        // Add enough hosts to form groups.
        for host in 0..60 {
            bench.introduce(host, Version { incarnation: 4, sequence: 1 });
        }
        bench.run(Duration::from_millis(100));
        let (me, version) = (bench.node.id(), Version { incarnation: 4, sequence: 2 });
        let shared = |host: &u8| crate::cluster::gossip::state::groups::shared_bits(endpoint(*host).id(), me);
        let origin = (0..60).min_by_key(shared).unwrap();
        let tail = Body(bytes.into());
        let said = BTreeSet::from([
            Record::Report(report(origin, version, 3, tail.clone())),
            Record::Unknown(UnknownRecord { kind, id: endpoint(origin).id(), version, body: tail }),
        ]);
        let records = said.iter().map(|value| Aged { age: Age::default(), value: value.clone() }).collect();
        bench.hear(origin, Message::Handover { bits: bench.node.live_set.bits, urgency: Urgency::Routine, records });
        let told = bench.run(Duration::from_secs(8));
        let relayed: BTreeSet<Record> = told
            .into_iter()
            .filter_map(|output| match output {
                Output::Send { message: Message::Bundle { records }, .. } => Some(records),
                _ => None,
            })
            .flatten()
            .map(|aged| aged.value)
            .filter(|record| record.id() == endpoint(origin).id())
            .collect();
        prop_assert_eq!(relayed, said);
    }
}

#[test]
fn a_host_that_hears_of_itself_with_a_higher_version_goes_above_it() {
    let mut bench = Bench::new(HOSTS_MAX);
    bench.introduce(1, Version { incarnation: 1, sequence: 1 });
    let me = bench.node.id();
    let forged =
        Record::Report(Report { id: me, ..report(200, Version { incarnation: 900, sequence: 7 }, 0, Body::default()) });
    bench.hear(1, Message::Bundle { records: vec![Aged { age: Age::default(), value: forged }] });
    assert_eq!(bench.node.held_version(me), Version { incarnation: 901, sequence: 1 });
}

#[test]
fn a_host_that_cannot_go_above_takes_another_id() {
    let mut bench = Bench::new(HOSTS_MAX);
    bench.introduce(1, Version { incarnation: 1, sequence: 1 });
    let before = bench.node.id();
    let forged = Record::Report(Report { id: before, ..report(200, Version::MAX, 0, Body::default()) });
    bench.hear(1, Message::Bundle { records: vec![Aged { age: Age::default(), value: forged }] });
    assert_ne!(bench.node.id(), before);
    assert!(bench.node.row(bench.now, bench.node.id()).is_some());
}

#[test]
fn a_host_that_goes_above_what_others_say_keeps_its_figures_until_it_has_read_new_ones() {
    let mut bench = Bench::new(HOSTS_MAX);
    let (id, before) = (bench.node.id(), bench.node.held_version(bench.node.id()));
    let forged = report(200, Version { incarnation: before.incarnation + 1, sequence: 1 }, 0, Body::default());
    let value = Record::Report(Report { id, ..forged });
    let out = bench.hear(1, Message::Bundle { records: vec![Aged { age: Age::default(), value }] });
    assert!(out.contains(&Output::Measure) && bench.node.held_version(id) > before);
    assert!(bench.node.row(bench.now, id).is_some_and(|row| row.quick.is_some()));
}

#[test]
fn rows_of_which_nothing_new_came_are_the_same_ones() {
    let mut bench = Bench::new(HOSTS_MAX);
    for host in 1..4 {
        bench.introduce(host, Version { incarnation: 1, sequence: 1 });
    }
    let before = bench.node.rows(bench.now, &[]);
    bench.introduce(2, Version { incarnation: 1, sequence: 2 });
    let after = bench.node.rows(bench.now, &before);
    let changed = after.iter().zip(&before).filter(|(new, old)| !Arc::ptr_eq(new, old));
    assert_eq!(changed.map(|(row, _)| row.card.id).collect::<Vec<_>>(), [endpoint(2).id()]);
    assert_eq!(after, bench.node.rows(bench.now, &[]));
}

#[test]
fn at_the_end_of_a_life_comes_the_next_one_and_after_the_last_another_id() {
    for incarnation in [7, u64::MAX] {
        let mut bench = Bench::new(HOSTS_MAX);
        bench.introduce(1, Version { incarnation: 1, sequence: 1 });
        let before = bench.node.id();
        bench.node.parts.own.wear_out(Version { incarnation, sequence: u32::MAX - 2 });
        let mut told = Vec::new();
        for _ in 0..8 {
            bench.run(Duration::from_secs(20));
            told.push(bench.node.held_version(bench.node.id()));
        }
        if incarnation == 7 {
            assert_eq!(bench.node.id(), before);
            assert!(told.is_sorted() && told.last().is_some_and(|last| last.incarnation == 8), "{told:?}");
        } else {
            assert_ne!(bench.node.id(), before);
            // The new incarnation is in line with the peers'.
            assert!(told.last().is_some_and(|last| last.incarnation <= 1 && last.sequence > 1), "{told:?}");
        }
        let own = bench.node.row(bench.now, bench.node.id()).expect("it knows itself");
        assert!(bench.now.since(own.measured) <= Duration::from_secs(21), "it goes on telling: {own:?}");
    }
}

#[test]
fn an_answer_goes_to_where_a_stranger_asked_from() {
    let mut bench = Bench::new(HOSTS_MAX);
    let address: SocketAddr = "198.51.100.7:4000".parse().unwrap();
    let sender = Sender { address, session: session(9), member: None };
    let out = bench.step(Input::Received { sender, lag: Duration::ZERO, message: Message::Ping { token: 5 } });
    let to = crate::model::Destination::Stranger { address, session: session(9) };
    assert!(out.contains(&Output::Send { to, message: Message::Pong { token: 5 } }));
}

impl Node {
    fn held_version(&self, id: NodeId) -> Version {
        self.roster.get(id).map(|host| host.version().max(host.card_version())).unwrap_or_default()
    }
}

#[test]
fn a_card_whose_addresses_lead_nowhere_is_believed_by_nobody_whoever_brings_it() {
    for (own, sender, addresses, taken) in [
        ("10.77.0.1", "10.77.0.2", &["10.77.0.2"][..], true),
        ("10.77.0.1", "10.77.0.2", &["10.77.0.9", "fd00::9"], true),
        ("10.77.0.1", "10.77.0.2", &["127.0.0.1"], false),
        ("10.77.0.1", "10.77.0.2", &["127.0.1.1"], false),
        ("10.77.0.1", "10.77.0.2", &["10.77.0.2", "127.0.1.1"], false),
        ("10.77.0.1", "10.77.0.2", &["169.254.1.1"], false),
        ("10.77.0.1", "10.77.0.2", &["::1"], false),
        ("10.77.0.1", "10.77.0.2", &["fe80::7"], false),
        ("10.77.0.1", "10.77.0.2", &["0.0.0.0"], false),
        ("10.77.0.1", "10.77.0.2", &["224.0.0.1"], false),
        ("10.77.0.1", "10.77.0.2", &["255.255.255.255"], false),
        ("fd00::1", "fd00::2", &["::1"], false),
        // Another local daemon, which remote hosts could not reach.
        ("10.77.0.1", "127.0.0.2", &["127.0.0.2"], false),
        ("10.77.0.1", "::ffff:127.0.0.2", &["127.0.0.2"], false),
        // A single-machine cluster.
        ("127.0.0.1", "127.0.0.2", &["127.0.0.2"], true),
        ("127.0.0.1", "127.0.0.2", &["169.254.1.1"], false),
        ("127.0.0.1", "10.77.0.2", &["127.0.0.2"], false),
    ] {
        let addresses: Vec<IpAddr> = addresses.iter().map(|address| address.parse().unwrap()).collect();
        let at = |address: &str| Endpoint { address: address.parse().unwrap(), port: 1288, salt: 0 };
        let identity = Identity { endpoint: at(own), ..identity(1) };
        let settings = Settings {
            interval: Duration::from_secs(20),
            collector: false,
            valid: NetworkList::default(),
            hosts_max: HOSTS_MAX,
            without: None,
            max_datagram: 1200,
        };
        let now = Timestamp::default();
        let mut node = Node::new(now, settings, identity, session(1).into(), 1_800_000_000, 7);
        let endpoint = Endpoint { address: addresses[0], ..at(own) };
        let version = Version { incarnation: 1, sequence: 1 };
        let card = Card {
            id: endpoint.id(),
            endpoint,
            more_addresses: addresses[1..].to_vec(),
            ..card(2, version, Body::default())
        };
        let report = Report { id: endpoint.id(), ..report(2, version, 0, Body::default()) };
        let records = [Record::Card(Box::new(card)), Record::Report(report)];
        let records = records.map(|value| Aged { age: Age::from_hundredths(0), value }).to_vec();
        let sender = Sender { address: (at(sender).address, 1288).into(), session: session(2), member: None };
        let message = Message::Bundle { records };
        node.step(now, Input::Received { sender, lag: Duration::ZERO, message }, &mut Vec::new());
        let answer = Input::Welcomed { address: endpoint.socket(), session: session(2) };
        node.step(now, answer, &mut Vec::new());
        assert_eq!(node.row(now, endpoint.id()).is_some(), taken, "{addresses:?} from {sender:?} at {own}");
    }
}
