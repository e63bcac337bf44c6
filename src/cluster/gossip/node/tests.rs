//! Tests of the checks that a received record must pass, in a cluster whose hosts sign their records. Each rejected
//! record differs from an accepted one in a single respect, so that no check hides another.

use std::net::IpAddr;

use super::*;
use crate::cluster::auth::{
    HASH_CHAIN_LENGTH, HashChain, report_mac, sign_metadata, sign_suspicion, verify_metadata, verify_suspicion,
};
use crate::cluster::gossip::HOSTS_MAX;
use crate::cluster::gossip::state::roster::Host;
use crate::cluster::gossip::test_records::{endpoint, identity, metadata, report, session, settings};
use crate::cluster::gossip::validate::signatures::RecordSource;
use crate::model::{
    Age, Body, ChainLink, Departure, Endpoint, HostMetadata, LocalSample, NetworkList, NodeId, OriginProof, Report,
    Suspicion, UnknownRecord, Version,
};

/// Also the Unix time, which is late enough for the clock to count as set.
const INCARNATION: u64 = 1_800_000_000;

const fn version(sequence: u32) -> Version {
    Version { incarnation: INCARNATION, sequence }
}

/// A host that creates genuine records.
struct Peer {
    number: u8,
    id: NodeId,
    keys: SessionKeys,
    chain: HashChain,
}

impl Peer {
    fn new(number: u8, key_seed: u8) -> Self {
        let keys = SessionKeys::generate([key_seed; 32], true);
        Self { number, id: endpoint(number).id(), chain: HashChain::new(&keys, INCARNATION, 0), keys }
    }

    fn sender(&self) -> Sender {
        Sender { address: endpoint(self.number).socket(), session: self.keys.session(), member: Some(self.id) }
    }

    fn metadata(&self, sequence: u32) -> HostMetadata {
        let (base, anchor) = self.chain.anchor_sequence_and_hash();
        let proof = OriginProof { key: self.keys.public_key().unwrap(), base, anchor, signature: [0; 64] };
        let mut metadata = metadata(self.number, version(sequence), Body::default());
        metadata.session = self.keys.session();
        metadata.signed = Some(Box::new(proof));
        sign_metadata(&self.keys, &mut metadata);
        metadata
    }

    fn report(&self, sequence: u32) -> Report {
        let report = report(self.number, version(sequence), 1, Body::default());
        let (link, next_link) = self.chain.hashes_for_sequence(sequence).unwrap();
        Report { link: Some(ChainLink { link, mac: report_mac(&next_link, &report) }), ..report }
    }

    fn departure(&self) -> Departure {
        let end = Some(self.chain.last_hash());
        Departure { id: self.id, version: version(HASH_CHAIN_LENGTH), end, tail: Body::default() }
    }

    fn suspicion_of(&self, suspect: &Self, sequence: u32) -> Suspicion {
        let mut suspicion = Suspicion {
            id: suspect.id,
            version: version(sequence),
            by: self.id,
            signature: None,
            tail: Body::default(),
        };
        sign_suspicion(&self.keys, &mut suspicion);
        suspicion
    }
}

fn card(metadata: HostMetadata) -> Record {
    Record::Card(Box::new(metadata))
}

/// The host under test.
#[derive(Clone)]
struct Receiver {
    node: Node,
    now: Timestamp,
    /// The addresses that it has blamed for forgeries.
    forgers: Vec<IpAddr>,
}

/// Thirteen hosts in ring order. The receiver is the first, so it watches the last three. It holds everyone's first
/// report, which is 10 s old, and has not heard from any host since that host joined.
fn cluster() -> (Receiver, Vec<Peer>) {
    let mut peers: Vec<Peer> = (0..13).map(|number| Peer::new(number, number)).collect();
    peers.sort_by_key(|peer| peer.id);

    let now = Timestamp::from_micros(1_000_000_000);
    let node = Node::new(now, settings(HOSTS_MAX), identity(peers[0].number), peers[0].keys.clone(), INCARNATION, 1);
    let mut receiver = Receiver { node, now, forgers: Vec::new() };
    receiver.step(NodeInput::Tick);
    receiver.step(NodeInput::SampleTaken(LocalSample::default()));
    for peer in &peers[1..] {
        receiver.receive(peer, card(peer.metadata(1)));
        receiver.welcome(&peer.metadata(1));
        receiver.receive(peer, Record::Report(peer.report(1)));
        receiver.node.roster.get_mut(peer.id).unwrap().last_heard = None;
    }

    receiver.wait(10);
    receiver.node.components.initial_sync.finish(receiver.now);
    receiver.node.refresh_live_set(receiver.now);
    (receiver, peers)
}

impl Receiver {
    fn step(&mut self, input: NodeInput) {
        let mut outputs = Vec::new();
        self.node.step(self.now, input, &mut outputs);
        for output in outputs {
            if let NodeOutput::ReportForgery(address) = output {
                self.forgers.push(address);
            }
        }
    }

    fn wait(&mut self, seconds: u64) {
        self.now = self.now.after(Duration::from_secs(seconds));
    }

    fn time_out_handshakes(&mut self) {
        for _ in 0..4 {
            self.now = self.now.after(Duration::from_millis(150));
            self.step(NodeInput::Tick);
        }
    }

    /// Delivers a welcome from the address and in the session that `metadata` names.
    fn welcome(&mut self, metadata: &HostMetadata) {
        self.step(NodeInput::WelcomeReceived { address: metadata.endpoint.socket(), session: metadata.session });
    }

    /// Delivers a new record, and returns whether it changed the records of its host.
    fn receive(&mut self, from: &Peer, record: Record) -> bool {
        self.receive_aged(from, 0, record)
    }

    fn receive_aged(&mut self, from: &Peer, age_seconds: u32, value: Record) -> bool {
        let id = value.id();
        let records_of = |host: Host| (host.metadata, host.report, host.departure, host.suspicion);
        let before = records_of(self.host(id));

        let message = Message::Bundle { records: vec![Aged { age: Age::from_hundredths(100 * age_seconds), value }] };
        self.step(NodeInput::Received { sender: from.sender(), queue_delay: Duration::ZERO, message });
        records_of(self.host(id)) != before
    }

    fn host(&self, id: NodeId) -> Host {
        self.node.roster.get(id).cloned().unwrap_or_default()
    }
}

#[test]
fn altered_metadata_is_rejected() {
    let (mut receiver, peers) = cluster();
    for sequence in [1, 2] {
        let altered = HostMetadata { name: "a".parse().unwrap(), ..peers[1].metadata(sequence) };
        assert!(!receiver.receive(&peers[5], card(altered)), "version {sequence}");
    }
    assert_eq!(receiver.forgers, [peers[5].sender().address.ip(); 2]);
    assert!(receiver.receive(&peers[5], card(peers[1].metadata(2))));
}

#[test]
fn signature_covers_all_metadata() {
    let changes: [fn(&mut HostMetadata); 16] = [
        |metadata| metadata.id = NodeId::from_u64(1),
        |metadata| metadata.version.incarnation += 1,
        |metadata| metadata.version.sequence += 1,
        |metadata| metadata.endpoint.address = [10, 0, 0, 1].into(),
        |metadata| metadata.endpoint.port += 1,
        |metadata| metadata.endpoint.salt += 1,
        |metadata| metadata.session = session(1),
        |metadata| metadata.interval = Age::from_hundredths(100),
        |metadata| metadata.collector = true,
        |metadata| metadata.signed.as_mut().unwrap().base += 1,
        |metadata| metadata.signed.as_mut().unwrap().anchor[0] ^= 1,
        |metadata| metadata.name = "h2".parse().unwrap(),
        |metadata| metadata.key_ids[0] += 1,
        |metadata| metadata.slow = Body([0].into()),
        |metadata| metadata.more_addresses.push("fd00::1".parse().unwrap()),
        // The same bytes, divided differently between two fields.
        |metadata| metadata.slow = Body(std::mem::take(&mut metadata.key_ids).into()),
    ];
    let is_valid = |metadata: &HostMetadata| verify_metadata(metadata, metadata.signed.as_ref().unwrap());
    let genuine = Peer::new(1, 1).metadata(1);
    assert!(is_valid(&genuine));

    for change in changes {
        let mut altered = genuine.clone();
        change(&mut altered);
        assert!(!is_valid(&altered), "{altered:?}");
    }
}

#[test]
fn new_session_must_answer_first() {
    let (mut receiver, peers) = cluster();
    // Of two records with one version, the table keeps the one that sorts first.
    let mut impostors = (100..).map(|key_seed| Peer::new(peers[1].number, key_seed).metadata(1));
    let same_version = impostors.find(|metadata| *metadata < peers[1].metadata(1)).unwrap();
    assert!(!receiver.receive(&peers[5], card(same_version)));

    let restarted = Peer::new(peers[1].number, 99).metadata(2);
    assert!(!receiver.receive(&peers[5], card(restarted.clone())));

    // Without an answer, the record is merged, but its host must be verified again.
    let mut unanswered = receiver.clone();
    unanswered.time_out_handshakes();
    receiver.welcome(&restarted);
    for (receiver, is_verified) in [(receiver, true), (unanswered, false)] {
        assert_eq!(receiver.node.roster.session_of(restarted.id), Some(restarted.session));
        assert_eq!(receiver.node.roster.is_verified(restarted.id), is_verified);
    }
}

#[test]
fn report_needs_its_link() {
    let (mut receiver, peers) = cluster();
    let genuine = peers[1].report(2);
    for link in [None, peers[1].report(1).link, peers[2].report(2).link] {
        assert!(!receiver.receive(&peers[5], Record::Report(Report { link, ..genuine.clone() })), "{link:?}");
    }
    assert!(receiver.receive(&peers[5], Record::Report(genuine)));
}

#[test]
fn next_report_exposes_an_alteration() {
    let (receiver, peers) = cluster();
    let genuine = peers[1].report(2);
    for (report, expected) in [
        (genuine.clone(), 0),
        (Report { quick: Body([0].into()), ..genuine.clone() }, 1),
        (Report { not_offered: true, ..genuine.clone() }, 1),
        (Report { card: 0, ..genuine.clone() }, 1),
    ] {
        let mut receiver = receiver.clone();
        receiver.receive(&peers[5], Record::Report(report.clone()));
        receiver.receive(&peers[6], Record::Report(peers[1].report(3)));
        assert_eq!(receiver.forgers, vec![peers[5].sender().address.ip(); expected], "{report:?}");
    }
}

#[test]
fn mac_needs_the_secret_link() {
    let report = Peer::new(1, 1).report(2);
    let ChainLink { link: public_link, mac } = report.link.unwrap();
    assert_ne!(report_mac(&public_link, &report), mac);
}

#[test]
fn only_the_owner_replaces_a_report() {
    let (mut receiver, peers) = cluster();
    // Both alterations sort before the genuine report, so a plain merge would prefer them.
    let altered = |quick: &[u8]| Record::Report(Report { quick: Body(quick.into()), ..peers[1].report(2) });
    assert!(receiver.receive(&peers[5], altered(&[0, 0])));
    assert!(!receiver.receive(&peers[6], altered(&[0])));

    assert!(receiver.receive(&peers[1], Record::Report(peers[1].report(2))));
    assert_eq!(receiver.forgers, [peers[5].sender().address.ip()]);
}

#[test]
fn report_cannot_be_backdated() {
    let (mut receiver, peers) = cluster();
    let report = Record::Report(peers[1].report(2));
    assert!(!receiver.receive_aged(&peers[5], 11, report.clone()), "older than its predecessor");
    assert!(receiver.receive_aged(&peers[5], 9, report.clone()));
    assert!(!receiver.receive_aged(&peers[5], 41, report), "a copy that would have been late on arrival");
}

#[test]
fn departure_needs_version_and_link() {
    let (mut receiver, peers) = cluster();
    let genuine = peers[1].departure();
    for forged in [
        Departure { version: version(HASH_CHAIN_LENGTH + 1), ..genuine.clone() },
        Departure { version: Version { incarnation: INCARNATION + 1, ..genuine.version }, ..genuine.clone() },
        Departure { end: peers[2].departure().end, ..genuine.clone() },
        Departure { end: None, ..genuine.clone() },
    ] {
        assert!(!receiver.receive(&peers[5], Record::Departure(forged.clone())), "{forged:?}");
    }
    assert!(receiver.receive(&peers[5], Record::Departure(genuine)));
}

#[test]
fn suspicion_needs_its_signature() {
    let (mut receiver, peers) = cluster();
    let genuine = peers[3].suspicion_of(&peers[1], 1);
    for forged in [
        Suspicion { signature: None, ..genuine.clone() },
        Suspicion { id: peers[2].id, ..genuine.clone() },
        Suspicion { by: peers[4].id, ..genuine.clone() },
        Suspicion { version: version(2), ..genuine.clone() },
        Suspicion { version: Version { incarnation: INCARNATION + 1, sequence: 1 }, ..genuine.clone() },
    ] {
        assert!(!verify_suspicion(&forged, &peers[3].keys.public_key().unwrap()), "{forged:?}");
        assert!(!receiver.receive(&peers[9], Record::Suspicion(forged.clone())), "{forged:?}");
    }
    assert!(receiver.receive(&peers[9], Record::Suspicion(genuine)));
}

#[test]
fn distant_accuser_must_be_checkable() {
    let (receiver, peers) = cluster();
    for (suspect, accuser, was_heard, is_stored) in [
        (1, 7, false, true),
        (1, 8, false, false),
        // A host that has heard the suspect can ping it.
        (1, 8, true, true),
        // A watcher probes instead.
        (12, 8, true, false),
    ] {
        let mut receiver = receiver.clone();
        if was_heard {
            receiver.receive(&peers[suspect], Record::Report(peers[suspect].report(1)));
        }
        let suspicion = Record::Suspicion(peers[accuser].suspicion_of(&peers[suspect], 1));
        assert_eq!(receiver.receive(&peers[9], suspicion), is_stored, "{accuser} accuses {suspect}, {was_heard}");
    }
}

#[test]
fn suspicion_cannot_be_replayed() {
    let (mut receiver, peers) = cluster();
    let own = Record::Suspicion(peers[0].suspicion_of(&peers[12], 1));
    assert!(!receiver.receive(&peers[9], own), "the receiver's own suspicion");

    receiver.receive(&peers[9], Record::Report(peers[1].report(6)));
    let suspicion = |sequence| Record::Suspicion(peers[2].suspicion_of(&peers[1], sequence));
    assert!(!receiver.receive(&peers[9], suspicion(1)), "five reports behind");
    assert!(receiver.receive(&peers[9], suspicion(2)));

    receiver.wait(1);
    assert!(!receiver.receive(&peers[9], suspicion(2)), "only the accuser renews it");
    assert!(receiver.receive(&peers[2], suspicion(2)));
}

#[test]
fn known_report_refutes_no_suspicion() {
    let (mut receiver, peers) = cluster();
    receiver.receive(&peers[9], Record::Report(peers[1].report(2)));
    for (accusers_sequence, is_suspected) in [(1, false), (2, true)] {
        receiver.receive(&peers[9], Record::Suspicion(peers[2].suspicion_of(&peers[1], accusers_sequence)));
        assert_eq!(receiver.host(peers[1].id).is_suspected(), is_suspected);
    }
}

#[test]
fn successor_signs_an_unusable_suspicion_again() {
    let (mut receiver, peers) = cluster();
    let suspect = &peers[12];
    receiver.receive(&peers[1], Record::Suspicion(peers[1].suspicion_of(suspect, 1)));
    receiver.wait(1);

    let mut rate_limited = receiver.clone();
    while rate_limited.node.components.suspicions.allow_stale_suspicion_renewal(receiver.now) {}

    for (receiver, accuser) in [(receiver, &peers[0]), (rate_limited, &peers[1])] {
        let mut after_late_reports = receiver.clone();
        after_late_reports.receive_aged(&peers[9], 5, Record::Report(suspect.report(6)));
        assert_eq!(after_late_reports.node.roster.suspected_by(suspect.id), Some(accuser.id));

        let mut after_restart = receiver;
        let restarted = Peer::new(peers[1].number, 99).metadata(2);
        after_restart.receive(&peers[9], card(restarted.clone()));
        after_restart.welcome(&restarted);
        assert_eq!(after_restart.node.roster.suspected_by(suspect.id), Some(accuser.id));
    }
}

#[test]
fn hash_budget_is_per_member() {
    let (mut receiver, peers) = cluster();
    let sender = peers[9].sender();
    let source = RecordSource { sender: &sender, confirming_peer: Some(sender.address.ip()) };
    receiver.node.components.record_verifier.exhaust_hash_budget(receiver.now, source);

    for record in [
        card(peers[1].metadata(2)),
        Record::Report(peers[1].report(2)),
        Record::Suspicion(peers[2].suspicion_of(&peers[1], 2)),
        Record::Departure(peers[1].departure()),
    ] {
        assert!(!receiver.receive(&peers[9], record.clone()), "{record:?}");
        assert!(receiver.receive(&peers[8], record.clone()), "{record:?}");
    }
}

#[test]
fn only_the_origin_gets_records_relayed() {
    let (mut receiver, peers) = cluster();
    for (sender, expected) in [(5, 0), (1, 1)] {
        let records = vec![Aged { age: Age::default(), value: Record::Report(peers[1].report(2)) }];
        let outcome = receiver.node.merge_records(receiver.now, &peers[sender].sender(), Duration::ZERO, records);
        assert_eq!(outcome.records_to_relay.len(), expected);
    }
}

/// The unsigned metadata of a host that is not in the cluster.
fn newcomer(number: u8) -> HostMetadata {
    metadata(100 + number, version(1), Body::default())
}

#[test]
fn address_holds_eight_hosts() {
    let hosts: Vec<HostMetadata> = (0..9)
        .map(|number| {
            let endpoint = Endpoint { port: 2_000 + u16::from(number), ..newcomer(0).endpoint };
            HostMetadata { id: endpoint.id(), endpoint, ..newcomer(number) }
        })
        .collect();

    for are_verified in [true, false] {
        let (mut receiver, peers) = cluster();
        for host in &hosts[..8] {
            assert!(receiver.receive(&peers[5], card(host.clone())));
            if are_verified {
                receiver.welcome(host);
            }
        }

        // The ninth must answer, and then takes the place only of a host that has not.
        assert!(!receiver.receive(&peers[5], card(hosts[8].clone())));
        let mut unanswered = receiver.clone();
        unanswered.time_out_handshakes();
        assert!(unanswered.node.roster.get(hosts[8].id).is_none());

        receiver.welcome(&hosts[8]);
        assert_eq!(receiver.node.roster.hosts_at_address(hosts[8].endpoint.address).count(), 8);
        assert_eq!(receiver.node.roster.is_verified(hosts[8].id), !are_verified);
    }
}

#[test]
fn full_table_evicts_only_unverified_hosts() {
    let (mut receiver, peers) = cluster();
    receiver.node.settings.hosts_max = peers.len() + 1;
    assert!(receiver.receive(&peers[5], card(newcomer(0))));
    assert!(receiver.receive(&peers[5], card(newcomer(1))), "it replaces the first newcomer");

    receiver.welcome(&newcomer(1));
    assert!(!receiver.receive(&peers[5], card(newcomer(2))));
    assert!(!receiver.receive(&peers[5], Record::Report(report(102, version(1), 0, Body::default()))));
    assert_eq!(receiver.node.table_size(), peers.len() + 1);
}

#[test]
fn unsigned_report_cannot_be_backdated() {
    let (mut receiver, peers) = cluster();
    let report = |sequence| Record::Report(report(100, version(sequence), 0, Body::default()));
    assert!(receiver.receive_aged(&peers[5], 10, report(1)));
    assert!(!receiver.receive_aged(&peers[5], 11, report(2)));
    assert!(receiver.receive_aged(&peers[5], 9, report(2)));
}

#[test]
fn newcomer_cannot_take_a_socket() {
    let (mut receiver, peers) = cluster();
    let endpoint = Endpoint { salt: 1, ..endpoint(peers[1].number) };
    receiver.receive(&peers[5], card(HostMetadata { id: endpoint.id(), endpoint, ..newcomer(0) }));

    // The address does not answer, but its host's report is recent.
    receiver.time_out_handshakes();
    assert!(receiver.node.roster.is_verified(peers[1].id));
}

#[test]
fn vouching_needs_verification_and_quota() {
    let (mut receiver, peers) = cluster();
    let is_listed = |receiver: &Receiver, number| receiver.node.row(receiver.now, newcomer(number).id).is_some();
    for stranger in [Peer::new(50, 50), Peer::new(51, 51)] {
        receiver.receive(&stranger, card(stranger.metadata(1)));
        receiver.receive(&stranger, card(newcomer(0)));
    }
    assert!(!is_listed(&receiver, 0));
    assert_eq!(receiver.node.roster.metadata_and_reports(receiver.now, [newcomer(0).id]), []);

    for number in 0..20 {
        receiver.receive(&peers[5], card(newcomer(number)));
        receiver.receive(&peers[6], card(newcomer(number)));
    }
    assert_eq!((0..20).filter(|number| is_listed(&receiver, *number)).count(), 8);
}

#[test]
fn inadmissible_records_leave_no_entry() {
    let (mut receiver, peers) = cluster();
    receiver.node.settings.allowed_networks = NetworkList::new(vec!["192.0.2.0/25".parse().unwrap()]);
    let two_years_ahead = Version { incarnation: INCARNATION + 2 * 365 * 86_400, sequence: 1 };
    for record in [
        card(newcomer(28)),
        card(HostMetadata { version: two_years_ahead, ..newcomer(0) }),
        Record::Suspicion(Suspicion { id: newcomer(0).id, ..peers[2].suspicion_of(&peers[1], 1) }),
    ] {
        assert!(!receiver.receive(&peers[5], record.clone()), "{record:?}");
    }
    assert!(receiver.receive(&peers[5], card(newcomer(0))));
}

#[test]
fn unknown_record_kinds_are_bounded() {
    let (mut receiver, peers) = cluster();
    for kind in 10..20 {
        let record = UnknownRecord { kind, id: peers[1].id, version: version(1), body: Body::default() };
        receiver.receive(&peers[5], Record::Unknown(record));
    }
    assert_eq!(receiver.host(peers[1].id).unknown_records.len(), 4);
}
