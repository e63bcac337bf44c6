use super::*;
use crate::cluster::gossip::context::fixture::Fixture;
use crate::cluster::gossip::test_records::metadata;
use crate::model::Body;

/// A relay and its dependencies.
struct RelayHarness {
    fixture: Fixture,
    relay: Relay,
    rng: SeededRng,
    relay_selector: RelaySelector,
    reachability: Reachability,
    outbox: Outbox,
}

impl RelayHarness {
    /// Forty hosts are enough to form groups.
    fn new() -> Self {
        let mut fixture = Fixture::new(40);
        fixture.live_set.prefix_bits = groups::choose_prefix_bits(&fixture.live_set.live_ids);
        assert!((1..groups::DIRECT_MODE_PREFIX_BITS).contains(&fixture.live_set.prefix_bits));
        let relay = Relay::new(fixture.now);
        let relay_selector = RelaySelector::new(&mut SeededRng::new(3));
        let reachability = Reachability::new(SeededRng::new(2));
        Self { fixture, relay, rng: SeededRng::new(1), relay_selector, reachability, outbox: Outbox::default() }
    }

    /// Runs `action` and returns the messages that it queued.
    fn run(
        &mut self,
        action: impl FnOnce(&mut Relay, &GossipContext, &mut BroadcastContext),
    ) -> Vec<(NodeId, Message)> {
        let Self { rng, relay_selector, reachability, outbox, .. } = self;
        let broadcast_context = &mut BroadcastContext { rng, relay_selector, reachability, outbox };
        action(&mut self.relay, &self.fixture.context(), broadcast_context);
        let sent = self.outbox.take_all(self.fixture.now).into_iter();
        sent.map(|(destination, message)| (member_id(destination), message)).collect()
    }

    fn tick(&mut self) -> Vec<(NodeId, Message)> {
        self.run(|relay, cx, broadcast_context| relay.tick(cx, |_| false, broadcast_context))
    }

    /// The group of `host`, excluding the local host.
    fn group_of(&self, host: usize) -> Vec<NodeId> {
        let live_set = &self.fixture.live_set;
        let group =
            groups::group_members(&live_set.live_ids, self.fixture.id(host), live_set.prefix_bits).iter().copied();
        group.filter(|id| *id != self.fixture.id(0)).collect()
    }

    fn report(&self, host: usize) -> Record {
        self.fixture.roster.latest_records(self.fixture.now, self.fixture.id(host)).remove(0).value
    }

    /// Delivers a handover of the latest report of `host`.
    fn receive_relay_request(&mut self, host: usize, urgency: Urgency) {
        let (id, record_ref) = (self.fixture.id(host), RecordRef::from_record(&self.report(host)));
        self.relay.enqueue_for_relaying(
            &self.fixture.context(),
            Some(id),
            self.fixture.live_set.prefix_bits,
            urgency,
            &[record_ref],
        );
    }
}

fn member_id(destination: Destination) -> NodeId {
    let Destination::Member(id) = destination else { panic!("{destination:?}") };
    id
}

/// The hosts whose records a message contains.
fn host_ids_in_records(message: &Message) -> Vec<NodeId> {
    let (Message::Bundle { records } | Message::Handover { records, .. }) = message else { panic!("{message:?}") };
    records.iter().map(|record| record.value.id()).collect()
}

#[test]
fn report_is_sent_to_relays_before_local_group() {
    let mut harness = RelayHarness::new();
    let relay_requests = harness.run(Relay::send_report_to_relays);
    let local_group = harness.group_of(0);
    let groups: Vec<Vec<NodeId>> =
        groups::group_index_ranges(&harness.fixture.live_set.live_ids, harness.fixture.live_set.prefix_bits)
            .map(|range| harness.fixture.live_set.live_ids[range].to_vec())
            .filter(|group| !group.contains(&harness.fixture.id(0)))
            .collect();
    assert_eq!(relay_requests.len(), groups.len());
    for (group, (id, _)) in groups.iter().zip(&relay_requests) {
        assert!(group.contains(id));
    }
    assert_eq!(harness.relay.deadline(), Some(harness.fixture.now.after(Duration::from_secs(5))));
    harness.fixture.advance_millis(4_999);
    assert_eq!(harness.tick(), []);
    harness.fixture.advance_millis(1);
    assert_eq!(harness.tick().into_iter().map(|(id, _)| id).collect::<Vec<_>>(), local_group);
}

#[test]
fn report_arriving_before_deadline_joins_pending_batch() {
    let mut harness = RelayHarness::new();
    let end = harness.fixture.now.after(Duration::from_secs(5));
    harness.receive_relay_request(20, Urgency::Routine);
    harness.fixture.advance_millis(4_900);
    harness.receive_relay_request(30, Urgency::Routine);
    assert_eq!(harness.relay.deadline(), Some(end));
    harness.fixture.now = end;
    let sent = harness.tick();
    let expected_hosts = [20, 30].map(|host| harness.fixture.id(host));
    assert_eq!(sent.len(), harness.group_of(0).len());
    assert!(sent.iter().all(|(_, message)| host_ids_in_records(message) == expected_hosts), "{sent:?}");
    assert_eq!(harness.relay.deadline(), None);
    harness.receive_relay_request(20, Urgency::Routine);
    assert_eq!(harness.relay.deadline(), Some(end.after(Duration::from_secs(5))));
}

#[test]
fn urgent_records_are_batched_and_deduplicated() {
    let mut harness = RelayHarness::new();
    harness.receive_relay_request(20, Urgency::Urgent);
    harness.fixture.advance_millis(60);
    harness.receive_relay_request(30, Urgency::Urgent);
    harness.fixture.advance_millis(40);
    let sent = harness.tick();
    assert_eq!(sent.len(), harness.group_of(0).len());
    assert!(
        sent.iter().all(|(_, message)| host_ids_in_records(message) == [20, 30].map(|host| harness.fixture.id(host)))
    );
    harness.receive_relay_request(20, Urgency::Urgent);
    assert_eq!(harness.relay.deadline(), None);
    harness.fixture.publish_report(20);
    harness.receive_relay_request(20, Urgency::Urgent);
    assert!(harness.relay.deadline().is_some());
}

/// Bundle send times when an urgent report arrives every 100 ms. `prepare` is called for each origin.
fn batch_send_times_during_flood(prepare: impl Fn(&mut Fixture, NodeId)) -> Vec<u128> {
    let mut harness = RelayHarness::new();
    let (start, mut send_times) = (harness.fixture.now, Vec::new());
    for step in 0..25 {
        if !harness.tick().is_empty() {
            send_times.push(harness.fixture.now.since(start).as_millis());
        }
        // Use many origins to stay within the per-origin rate limit.
        let origin = harness.fixture.id(10 + step);
        prepare(&mut harness.fixture, origin);
        harness.fixture.publish_report(10 + step);
        harness.receive_relay_request(10 + step, Urgency::Urgent);
        harness.fixture.advance_millis(100);
    }
    send_times
}

#[test]
fn batches_of_urgent_records_are_rate_limited() {
    let refutation_send_times =
        batch_send_times_during_flood(|fixture, origin| fixture.add_suspicion(origin, fixture.id(1)));
    assert_eq!(refutation_send_times, [100, 200, 300, 600, 1_100, 1_600, 2_100]);
}

#[test]
fn load_reports_have_stricter_rate_limit_than_urgent_events() {
    assert_eq!(batch_send_times_during_flood(|_, _| {}), [100, 200, 300, 900, 1_600, 2_400]);
}

#[test]
fn urgent_traffic_is_rate_limited_per_source_host() {
    let mut harness = RelayHarness::new();
    let prefix_bits = harness.fixture.live_set.prefix_bits;
    let recipient_count =
        groups::group_members(&harness.fixture.live_set.live_ids, harness.fixture.id(0), prefix_bits).len();
    let tokens = ((DATAGRAM_OVERHEAD_BYTES + harness.report(20).wire_bytes()) * recipient_count)
        .div_ceil(BYTES_PER_RATE_LIMIT_TOKEN);
    let is_accepted = |harness: &mut RelayHarness| {
        harness.fixture.publish_report(20);
        harness.receive_relay_request(20, Urgency::Urgent);
        harness.relay.was_relayed(RecordRef::from_record(&harness.report(20)))
    };
    let accepted = (0..100).take_while(|_| is_accepted(&mut harness)).count();
    assert_eq!(accepted, 32 / tokens);
    // Other origins are unaffected.
    harness.receive_relay_request(30, Urgency::Urgent);
    assert!(harness.relay.was_relayed(RecordRef::from_record(&harness.report(30))));
    harness.fixture.advance_millis(512 * tokens as u64);
    assert!(is_accepted(&mut harness));
}

#[test]
fn suspicion_is_sent_six_times_via_different_relays() {
    let mut harness = RelayHarness::new();
    harness.fixture.advance_millis(1_000);
    let (start, suspect) = (harness.fixture.now, harness.fixture.id(20));
    harness.fixture.add_suspicion(suspect, harness.fixture.id(0));
    let suspicion = harness.fixture.roster.suspicion_of(start, suspect).unwrap().value;
    let is_relay_request = |(_, message): &(NodeId, Message)| matches!(message, Message::Handover { .. });
    let relays = |sent: Vec<(NodeId, Message)>| -> Vec<NodeId> {
        sent.into_iter().filter(is_relay_request).map(|(id, _)| id).collect()
    };
    let mut transmissions = vec![(
        0,
        relays(
            harness.run(|relay, cx, broadcast_context| relay.send_urgent_to_relays(cx, &suspicion, broadcast_context)),
        ),
    )];
    while let Some(deadline) = harness.relay.deadline() {
        harness.fixture.now = deadline;
        let relays = relays(harness.tick());
        if !relays.is_empty() {
            transmissions.push((deadline.since(start).as_millis(), relays));
        }
    }
    assert_eq!(transmissions.iter().map(|(millis, _)| *millis).collect::<Vec<_>>(), [0, 200, 400, 600, 800, 1_000]);
    assert!(transmissions[1].1.iter().all(|id| !transmissions[0].1.contains(id)), "{transmissions:?}");
}

#[test]
fn failed_relay_triggers_one_retry_via_another_relay() {
    let mut harness = RelayHarness::new();
    let (failed_relay, _) = harness.run(Relay::send_report_to_relays).remove(0);
    let retries =
        harness.run(|relay, cx, broadcast_context| relay.retry_with_other_relay(cx, failed_relay, broadcast_context));
    let index = harness.fixture.live_set.live_ids.binary_search(&failed_relay).unwrap();
    assert!(
        matches!(&retries[..], [(id, _)] if *id != failed_relay && harness.group_of(index).contains(id)),
        "{retries:?}"
    );
    assert_eq!(
        harness.run(|relay, cx, broadcast_context| relay.retry_with_other_relay(cx, failed_relay, broadcast_context)),
        []
    );
}

#[test]
fn unvalidated_metadata_does_not_block_other_records() {
    let mut harness = RelayHarness::new();
    let metadata = harness.fixture.roster.metadata_of(harness.fixture.now, harness.fixture.id(20)).unwrap().value;
    let (id, prefix_bits) = (harness.fixture.id(20), harness.fixture.live_set.prefix_bits);
    harness.relay.enqueue_for_relaying(
        &harness.fixture.context(),
        Some(id),
        prefix_bits,
        Urgency::Urgent,
        &[RecordRef::from_record(&metadata)],
    );
    harness.receive_relay_request(30, Urgency::Urgent);
    harness.fixture.advance_millis(100);
    let sent =
        harness.run(|relay, cx, broadcast_context| relay.tick(cx, |candidate| candidate == id, broadcast_context));
    assert!(sent.iter().all(|(_, message)| host_ids_in_records(message) == [harness.fixture.id(30)]));
    assert_eq!(
        (sent.len(), harness.relay.deadline()),
        (harness.group_of(0).len(), Some(harness.fixture.now.after(URGENT_BATCH_DELAY)))
    );
    harness.fixture.advance_millis(100);
    assert!(harness.tick().iter().all(|(_, message)| host_ids_in_records(message).contains(&id)));
}

#[test]
fn unverified_host_is_not_relayed() {
    for urgency in [Urgency::Routine, Urgency::Urgent] {
        let mut harness = RelayHarness::new();
        let fixture = &mut harness.fixture;
        let mut restarted = metadata(fixture.host_number(20), Version { incarnation: 1, sequence: 2 }, Body::default());
        restarted.session = SessionId::from_entropy(99);
        fixture.roster.merge(fixture.now, fixture.now, Record::Card(Box::new(restarted)));

        harness.receive_relay_request(20, urgency);
        harness.fixture.advance_millis(5_000);
        assert_eq!(harness.tick(), [], "{urgency:?}");
    }
}

#[test]
fn origin_cannot_widen_the_group() {
    let mut harness = RelayHarness::new();
    harness.fixture.live_set.prefix_bits = 2;
    let widest_group = harness.group_of(0);
    harness.fixture.live_set.prefix_bits = 3;

    let record_ref = RecordRef::from_record(&harness.report(39));
    harness.relay.enqueue_for_relaying(&harness.fixture.context(), None, 0, Urgency::Routine, &[record_ref]);
    harness.fixture.advance_millis(5_000);
    assert_eq!(harness.tick().into_iter().map(|(id, _)| id).collect::<Vec<_>>(), widest_group);
}
