//! Property tests for invariants that must hold under arbitrary input.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use proptest::prelude::*;

use crate::cluster::gossip::state::roster::Roster;
use crate::cluster::gossip::test_records::{endpoint, identity, metadata, report, session, settings};
use crate::cluster::gossip::{HOSTS_MAX, Identity, Node, NodeInput, NodeOutput, Settings};
use crate::model::{
    Age, Aged, Body, Departure, Endpoint, HostMetadata, HostState, Inquiry, KnownVersion, LocalSample, Message,
    NetworkList, NodeId, Record, Report, Sender, Suspicion, Timestamp, UnknownRecord, Urgency, Verdict, Version,
};

/// Cases per property.
const PROPTEST_CASES: u32 = if cfg!(feature = "full-tests") { 1_000 } else { 50 };

/// Output bound for one step: the responses to one datagram, one burst, and the hosts that one datagram can add.
const OUTPUTS_MAX: usize = 400;

fn versions() -> impl Strategy<Value = Version> {
    let small = (0u64..4, 0u32..4).prop_map(|(incarnation, sequence)| Version { incarnation, sequence });
    prop_oneof![8 => small, 1 => Just(Version::MAX)]
}

fn record_trailing_bytes() -> impl Strategy<Value = Body> {
    prop_oneof![3 => Just(Body::default()), 1 => any::<[u8; 4]>().prop_map(|bytes| Body(bytes.into()))]
}

/// Records with few distinct hosts and versions, so that they collide.
fn records(hosts: u8) -> impl Strategy<Value = Record> {
    (0..hosts, versions(), record_trailing_bytes(), 0u8..3, 0u32..5).prop_map(
        move |(host, version, tail, content, kind)| {
            let id = endpoint(host).id();
            match kind {
                0 => Record::Report(report(host, version, content, tail)),
                1 => Record::Card(Box::new(metadata(host, version, tail))),
                2 => Record::Departure(Departure { id, version, end: None, tail }),
                3 => Record::Suspicion(Suspicion { id, version, by: endpoint(host / 2).id(), signature: None, tail }),
                _ => Record::Unknown(UnknownRecord { kind: 9 + u32::from(content), id, version, body: tail }),
            }
        },
    )
}

/// Arbitrary messages about these hosts.
fn messages(hosts: u8, records_max: usize) -> impl Strategy<Value = Message> {
    let aged = (records(hosts), prop_oneof![6 => Just(0u32), 2 => 0u32..10_000, 1 => any::<u32>()])
        .prop_map(|(value, age)| Aged { age: Age::from_hundredths(age), value });
    let record_messages = (prop::collection::vec(aged, 0..records_max), 0u8..4, any::<u8>());
    let record_messages = record_messages.prop_map(|(records, kind, prefix_bits)| match kind {
        0 => Message::Handover { bits: prefix_bits % 49, urgency: Urgency::Urgent, records },
        1 => Message::Handover { bits: prefix_bits % 49, urgency: Urgency::Routine, records },
        2 => Message::Bundle { records },
        _ => Message::Found { records },
    });
    let known = prop::collection::vec((0..hosts, versions()), 0..Message::REQUESTED_HOSTS_MAX);
    let control_messages = (known, any::<[u8; 6]>(), any::<[u8; 6]>(), any::<u64>(), 0u8..11);
    let control_messages = control_messages.prop_map(|(known, from, to, number, kind)| {
        let id = |host: u8| endpoint(host).id();
        let version = known.first().map(|(_, version)| *version).unwrap_or_default();
        let suspect = known.first().map_or(id(0), |(host, _)| id(*host));
        let known: Vec<KnownVersion> =
            known.into_iter().map(|(host, version)| KnownVersion { id: id(host), version }).collect();
        let token = number as u32;
        match kind {
            0 => Message::Look { known },
            1 => Message::AskCards { from: NodeId::from_bytes(from), to: NodeId::from_bytes(to), known },
            2 => Message::WantCards { ids: known.into_iter().map(|known| known.id).collect() },
            3 => Message::CardHash { hash: number, confirm: number % 2 == 0 },
            4 => Message::Buckets { hashes: vec![token; Message::BUCKETS] },
            5 => Message::YourVersion { version },
            6 => Message::Ping { token },
            7 => Message::Inquire(Inquiry { token, suspect, silence: Age::from_hundredths(1 + token % 999) }),
            8 => Message::Answer { token, verdict: Verdict::Silent },
            9 => Message::RequestPing { token, target: suspect },
            _ => Message::Agree,
        }
    });
    prop_oneof![2 => record_messages, 1 => control_messages]
}

/// A node, its clock, and the largest output count of any step.
struct NodeHarness {
    node: Node,
    now: Timestamp,
    max_outputs: usize,
}

impl NodeHarness {
    fn new(hosts_max: usize) -> Self {
        let now = Timestamp::from_micros(1_000_000_000);
        let mut harness = Self {
            node: Node::new(now, settings(hosts_max), identity(200), session(200).into(), 3, 1),
            now,
            max_outputs: 0,
        };
        harness.step(NodeInput::Tick);
        harness.step(NodeInput::SampleTaken(LocalSample::default()));
        harness
    }

    fn step(&mut self, input: NodeInput) -> Vec<NodeOutput> {
        let mut out = Vec::new();
        self.node.step(self.now, input, &mut out);
        assert!(self.node.next_deadline() >= self.now, "a deadline in the past would look like a stall");
        self.max_outputs = self.max_outputs.max(out.len());
        out
    }

    fn receive(&mut self, sender_number: u8, message: Message) -> Vec<NodeOutput> {
        let member = Some(endpoint(sender_number).id());
        let sender = Sender { address: endpoint(sender_number).socket(), session: session(sender_number), member };
        self.step(NodeInput::Received { sender, queue_delay: Duration::ZERO, message })
    }

    fn add_host(&mut self, host: u8, version: Version) {
        let metadata = Record::Card(Box::new(metadata(host, version, Body::default())));
        let report = Record::Report(report(host, version, 0, Body::default()));
        let records = [metadata, report].map(|value| Aged { age: Age::default(), value }).to_vec();
        self.receive(host, Message::Bundle { records });
        self.receive_hello_reply(host);
    }

    /// Delivers a welcome from `host`.
    fn receive_hello_reply(&mut self, host: u8) {
        self.step(NodeInput::WelcomeReceived { address: endpoint(host).socket(), session: session(host) });
    }

    /// Runs for `duration` without incoming traffic.
    fn run(&mut self, duration: Duration) -> Vec<NodeOutput> {
        let end = self.now.after(duration);
        let mut outputs = Vec::new();
        while self.node.next_deadline() <= end {
            self.now = self.now.max(self.node.next_deadline());
            outputs.extend(self.step(NodeInput::Tick));
            let is_sample_requested =
                outputs.iter().rev().take(self.max_outputs).any(|output| *output == NodeOutput::TakeSample);
            if is_sample_requested {
                outputs.retain(|output| *output != NodeOutput::TakeSample);
                // A sample that starts an incarnation requests another sample.
                let mut needs_sample = true;
                while needs_sample {
                    let mut out = self.step(NodeInput::SampleTaken(LocalSample::default()));
                    needs_sample = out.contains(&NodeOutput::TakeSample);
                    out.retain(|output| *output != NodeOutput::TakeSample);
                    outputs.append(&mut out);
                }
            }
        }
        self.now = end;
        outputs
    }

    fn state(&self, host: u8) -> Option<HostState> {
        let id = endpoint(host).id();
        self.node.row(self.now, id).map(|row| row.state)
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: PROPTEST_CASES, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn record_merge_is_commutative_associative_and_idempotent(
        inputs in prop::collection::vec((records(3), 0i64..4), 1..12),
        shuffle_seed in any::<u64>(),
    ) {
        let now = Timestamp::from_micros(100);
        let merge = |roster: &mut Roster, (record, created_at): &(Record, i64)| {
            roster.merge(now, Timestamp::from_micros(*created_at), record.clone());
        };
        let mut in_order = Roster::default();
        inputs.iter().for_each(|input| merge(&mut in_order, input));
        let mut shuffled = inputs.clone();
        crate::model::SeededRng::new(shuffle_seed).shuffle(&mut shuffled);
        let mut reordered = Roster::default();
        // Merge half of the records twice.
        shuffled.iter().chain(&shuffled[..shuffled.len() / 2]).for_each(|input| merge(&mut reordered, input));
        prop_assert_eq!(in_order.hosts_without_local_state(), reordered.hosts_without_local_state());
    }

    #[test]
    fn live_host_survives_arbitrary_messages(
        inputs in prop::collection::vec((0u8..8, messages(4, 6)), 1..20),
    ) {
        let mut harness = NodeHarness::new(6);
        for host in 0..4 {
            harness.add_host(host, Version { incarnation: 4, sequence: 1 });
        }
        for (sender_number, message) in inputs {
            harness.receive(sender_number, message);
            harness.run(Duration::from_millis(30));
        }
        for host in 0..4 {
            prop_assert!(harness.state(host).is_some(), "host {} was forgotten", host);
            // The host supersedes the forged records if a higher incarnation exists.
            let stored = harness.node.stored_version(endpoint(host).id());
            if let Some(next_version) = stored.next_incarnation() {
                harness.add_host(host, next_version);
                prop_assert_eq!(harness.state(host), Some(HostState::Fresh));
            }
        }
    }

    #[test]
    fn stored_version_never_exceeds_highest_published_version(
        inputs in prop::collection::vec((0u8..4, records(4)), 1..30),
    ) {
        let mut harness = NodeHarness::new(HOSTS_MAX);
        let mut highest = [Version::default(); 4];
        for (sender_number, value) in inputs {
            let owner = (0..4u8).find(|host| endpoint(*host).id() == value.id()).unwrap_or_default();
            if !matches!(value, Record::Suspicion(_)) {
                highest[usize::from(owner)] = highest[usize::from(owner)].max(value.version());
            }
            harness.receive(sender_number, Message::Bundle { records: vec![Aged { age: Age::default(), value }] });
            harness.run(Duration::from_millis(30));
            for host in 0..4u8 {
                prop_assert!(harness.node.stored_version(endpoint(host).id()) <= highest[usize::from(host)]);
            }
        }
    }

    #[test]
    fn node_memory_and_output_count_stay_bounded(
        hosts_max in 2usize..12,
        inputs in prop::collection::vec((any::<u8>(), messages(199, 40)), 1..20),
    ) {
        let mut harness = NodeHarness::new(hosts_max);
        for (sender_number, message) in inputs {
            harness.receive(sender_number, message);
            harness.run(Duration::from_millis(700));
            prop_assert!(harness.node.roster.len() <= hosts_max);
        }
        prop_assert!(harness.max_outputs <= OUTPUTS_MAX, "{} outputs in one step", harness.max_outputs);
    }

    #[test]
    fn unknown_fields_are_relayed_unchanged(bytes in any::<[u8; 9]>(), kind in 9u32..99) {
        let mut harness = NodeHarness::new(HOSTS_MAX);
        // Add enough hosts to form groups.
        for host in 0..60 {
            harness.add_host(host, Version { incarnation: 4, sequence: 1 });
        }
        harness.run(Duration::from_millis(100));
        let (local_id, version) = (harness.node.id(), Version { incarnation: 4, sequence: 2 });
        let shared_bits = |host: &u8| crate::cluster::gossip::state::groups::common_prefix_bits(endpoint(*host).id(), local_id);
        let origin = (0..60).min_by_key(shared_bits).unwrap();
        let tail = Body(bytes.into());
        let sent = BTreeSet::from([
            Record::Report(report(origin, version, 3, tail.clone())),
            Record::Unknown(UnknownRecord { kind, id: endpoint(origin).id(), version, body: tail }),
        ]);
        let records = sent.iter().map(|value| Aged { age: Age::default(), value: value.clone() }).collect();
        harness.receive(origin, Message::Handover { bits: harness.node.live_set.prefix_bits, urgency: Urgency::Routine, records });
        let outputs = harness.run(Duration::from_secs(8));
        let relayed: BTreeSet<Record> = outputs
            .into_iter()
            .filter_map(|output| match output {
                NodeOutput::Send { message: Message::Bundle { records }, .. } => Some(records),
                _ => None,
            })
            .flatten()
            .map(|aged| aged.value)
            .filter(|record| record.id() == endpoint(origin).id())
            .collect();
        prop_assert_eq!(relayed, sent);
    }
}

#[test]
fn host_raises_its_report_version_above_forged_one() {
    let mut harness = NodeHarness::new(HOSTS_MAX);
    harness.add_host(1, Version { incarnation: 1, sequence: 1 });
    let local_id = harness.node.id();
    let forged = Record::Report(Report {
        id: local_id,
        ..report(200, Version { incarnation: 900, sequence: 7 }, 0, Body::default())
    });
    harness.receive(1, Message::Bundle { records: vec![Aged { age: Age::default(), value: forged }] });
    assert_eq!(harness.node.stored_version(local_id), Version { incarnation: 901, sequence: 1 });
}

#[test]
fn host_changes_id_after_forged_maximum_report_version() {
    let mut harness = NodeHarness::new(HOSTS_MAX);
    harness.add_host(1, Version { incarnation: 1, sequence: 1 });
    let before = harness.node.id();
    let forged = Record::Report(Report { id: before, ..report(200, Version::MAX, 0, Body::default()) });
    harness.receive(1, Message::Bundle { records: vec![Aged { age: Age::default(), value: forged }] });
    assert_ne!(harness.node.id(), before);
    assert!(harness.node.row(harness.now, harness.node.id()).is_some());
}

#[test]
fn new_incarnation_keeps_metrics_until_next_sample() {
    let mut harness = NodeHarness::new(HOSTS_MAX);
    let (id, before) = (harness.node.id(), harness.node.stored_version(harness.node.id()));
    let forged = report(200, Version { incarnation: before.incarnation + 1, sequence: 1 }, 0, Body::default());
    let value = Record::Report(Report { id, ..forged });
    let out = harness.receive(1, Message::Bundle { records: vec![Aged { age: Age::default(), value }] });
    assert!(out.contains(&NodeOutput::TakeSample) && harness.node.stored_version(id) > before);
    assert!(harness.node.row(harness.now, id).is_some_and(|row| row.quick.is_some()));
}

#[test]
fn unchanged_host_table_rows_are_reused() {
    let mut harness = NodeHarness::new(HOSTS_MAX);
    for host in 1..4 {
        harness.add_host(host, Version { incarnation: 1, sequence: 1 });
    }
    let before = harness.node.host_table_rows(harness.now, &[]);
    harness.add_host(2, Version { incarnation: 1, sequence: 2 });
    let after = harness.node.host_table_rows(harness.now, &before);
    let changed = after.iter().zip(&before).filter(|(new, old)| !Arc::ptr_eq(new, old));
    assert_eq!(changed.map(|(row, _)| row.card.id).collect::<Vec<_>>(), [endpoint(2).id()]);
    assert_eq!(after, harness.node.host_table_rows(harness.now, &[]));
}

#[test]
fn report_counter_overflow_changes_incarnation_or_host_id() {
    for incarnation in [7, u64::MAX] {
        let mut harness = NodeHarness::new(HOSTS_MAX);
        harness.add_host(1, Version { incarnation: 1, sequence: 1 });
        let before = harness.node.id();
        harness.node.components.local_host.set_version(Version { incarnation, sequence: u32::MAX - 2 });
        let mut versions = Vec::new();
        for _ in 0..8 {
            harness.run(Duration::from_secs(20));
            versions.push(harness.node.stored_version(harness.node.id()));
        }
        if incarnation == 7 {
            assert_eq!(harness.node.id(), before);
            assert!(versions.is_sorted() && versions.last().is_some_and(|last| last.incarnation == 8), "{versions:?}");
        } else {
            assert_ne!(harness.node.id(), before);
            // The new incarnation is in line with the peers'.
            assert!(versions.last().is_some_and(|last| last.incarnation <= 1 && last.sequence > 1), "{versions:?}");
        }
        let local_row = harness.node.row(harness.now, harness.node.id()).expect("the local host has a row");
        assert!(harness.now.since(local_row.measured) <= Duration::from_secs(21), "reports continue: {local_row:?}");
    }
}

#[test]
fn reply_to_unknown_peer_goes_to_source_address() {
    let mut harness = NodeHarness::new(HOSTS_MAX);
    let address: SocketAddr = "198.51.100.7:4000".parse().unwrap();
    let sender = Sender { address, session: session(9), member: None };
    let out =
        harness.step(NodeInput::Received { sender, queue_delay: Duration::ZERO, message: Message::Ping { token: 5 } });
    let to = crate::model::Destination::Stranger { address, session: session(9) };
    assert!(out.contains(&NodeOutput::Send { to, message: Message::Pong { token: 5 } }));
}

impl Node {
    fn stored_version(&self, id: NodeId) -> Version {
        self.roster.get(id).map(|host| host.version().max(host.metadata_version())).unwrap_or_default()
    }
}

#[test]
fn metadata_with_unusable_address_is_rejected() {
    for (local_address, sender, addresses, is_accepted) in [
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
        let endpoint_at = |address: &str| Endpoint { address: address.parse().unwrap(), port: 1288, salt: 0 };
        let identity = Identity { endpoint: endpoint_at(local_address), ..identity(1) };
        let settings = Settings {
            interval: Duration::from_secs(20),
            is_monitor_only: false,
            allowed_networks: NetworkList::default(),
            hosts_max: HOSTS_MAX,
            max_datagram_bytes: 1200,
        };
        let now = Timestamp::default();
        let mut node = Node::new(now, settings, identity, session(1).into(), 1_800_000_000, 7);
        let endpoint = Endpoint { address: addresses[0], ..endpoint_at(local_address) };
        let version = Version { incarnation: 1, sequence: 1 };
        let metadata = HostMetadata {
            id: endpoint.id(),
            endpoint,
            more_addresses: addresses[1..].to_vec(),
            ..metadata(2, version, Body::default())
        };
        let report = Report { id: endpoint.id(), ..report(2, version, 0, Body::default()) };
        let records = [Record::Card(Box::new(metadata)), Record::Report(report)];
        let records = records.map(|value| Aged { age: Age::from_hundredths(0), value }).to_vec();
        let sender = Sender { address: (endpoint_at(sender).address, 1288).into(), session: session(2), member: None };
        let message = Message::Bundle { records };
        node.step(now, NodeInput::Received { sender, queue_delay: Duration::ZERO, message }, &mut Vec::new());
        let welcome = NodeInput::WelcomeReceived { address: endpoint.socket(), session: session(2) };
        node.step(now, welcome, &mut Vec::new());
        assert_eq!(
            node.row(now, endpoint.id()).is_some(),
            is_accepted,
            "{addresses:?} from {sender:?} at {local_address}"
        );
    }
}
