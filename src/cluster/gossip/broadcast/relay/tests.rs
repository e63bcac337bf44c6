use super::*;
use crate::cluster::gossip::context::fixture::Fixture;

/// A relay and its dependencies.
struct Bench {
    fixture: Fixture,
    relay: Relay,
    dice: Dice,
    first_hops: FirstHops,
    reach: Reachability,
    outbox: Outbox,
}

impl Bench {
    /// Forty hosts are enough to form groups.
    fn new() -> Self {
        let mut fixture = Fixture::new(40);
        fixture.live_set.bits = groups::bits(&fixture.live_set.living);
        assert!((1..groups::DIRECT).contains(&fixture.live_set.bits));
        let relay = Relay::new(fixture.now);
        let first_hops = FirstHops::new(&mut Dice::new(3));
        let reach = Reachability::new(Dice::new(2));
        Self { fixture, relay, dice: Dice::new(1), first_hops, reach, outbox: Outbox::default() }
    }

    /// Runs `what` and returns the messages that it queued.
    fn says(&mut self, what: impl FnOnce(&mut Relay, &Context, &mut Fanout)) -> Vec<(NodeId, Message)> {
        let Self { dice, first_hops, reach, outbox, .. } = self;
        let by = &mut Fanout { dice, first_hops, reach, outbox };
        what(&mut self.relay, &self.fixture.context(), by);
        let said = self.outbox.take_all(self.fixture.now).into_iter();
        said.map(|(to, message)| (member(to), message)).collect()
    }

    fn tick(&mut self) -> Vec<(NodeId, Message)> {
        self.says(|relay, cx, by| relay.tick(cx, |_| false, by))
    }

    /// The group of `host`, excluding the local host.
    fn group_of(&self, host: usize) -> Vec<NodeId> {
        let live_set = &self.fixture.live_set;
        let group = groups::members(&live_set.living, self.fixture.id(host), live_set.bits).iter().copied();
        group.filter(|id| *id != self.fixture.id(0)).collect()
    }

    fn report(&self, host: usize) -> Record {
        self.fixture.roster.news_about(self.fixture.now, self.fixture.id(host)).remove(0).value
    }

    /// Delivers a handover of the latest report of `host`.
    fn takes(&mut self, host: usize, urgency: Urgency) {
        let (id, item) = (self.fixture.id(host), Item::of(&self.report(host)));
        self.relay.hold(&self.fixture.context(), Some(id), self.fixture.live_set.bits, urgency, &[item]);
    }
}

fn member(to: Destination) -> NodeId {
    let Destination::Member(id) = to else { panic!("{to:?}") };
    id
}

/// The hosts whose records a message contains.
fn about(message: &Message) -> Vec<NodeId> {
    let (Message::Bundle { records } | Message::Handover { records, .. }) = message else { panic!("{message:?}") };
    records.iter().map(|record| record.value.id()).collect()
}

#[test]
fn a_report_goes_to_one_host_of_each_other_group_at_once_and_to_its_own_group_after_a_quarter_of_the_interval() {
    let mut bench = Bench::new();
    let handed = bench.says(Relay::hand_over_report);
    let own = bench.group_of(0);
    let groups: Vec<Vec<NodeId>> = groups::ranges(&bench.fixture.live_set.living, bench.fixture.live_set.bits)
        .map(|range| bench.fixture.live_set.living[range].to_vec())
        .filter(|group| !group.contains(&bench.fixture.id(0)))
        .collect();
    assert_eq!(handed.len(), groups.len());
    for (group, (id, _)) in groups.iter().zip(&handed) {
        assert!(group.contains(id));
    }
    assert_eq!(bench.relay.due(), Some(bench.fixture.now.after(Duration::from_secs(5))));
    bench.fixture.pass(4_999);
    assert_eq!(bench.tick(), []);
    bench.fixture.pass(1);
    assert_eq!(bench.tick().into_iter().map(|(id, _)| id).collect::<Vec<_>>(), own);
}

#[test]
fn what_is_handed_over_late_leaves_with_the_bundle_that_waits_and_after_it_a_new_hold_begins() {
    let mut bench = Bench::new();
    let end = bench.fixture.now.after(Duration::from_secs(5));
    bench.takes(20, Urgency::Routine);
    bench.fixture.pass(4_900);
    bench.takes(30, Urgency::Routine);
    assert_eq!(bench.relay.due(), Some(end));
    bench.fixture.now = end;
    let told = bench.tick();
    let news = [20, 30].map(|host| bench.fixture.id(host));
    assert_eq!(told.len(), bench.group_of(0).len());
    assert!(told.iter().all(|(_, message)| about(message) == news), "{told:?}");
    assert_eq!(bench.relay.due(), None);
    bench.takes(20, Urgency::Routine);
    assert_eq!(bench.relay.due(), Some(end.after(Duration::from_secs(5))));
}

#[test]
fn urgent_news_waits_a_tenth_of_a_second_and_is_told_once_however_often_it_comes() {
    let mut bench = Bench::new();
    bench.takes(20, Urgency::Urgent);
    bench.fixture.pass(60);
    bench.takes(30, Urgency::Urgent);
    bench.fixture.pass(40);
    let told = bench.tick();
    assert_eq!(told.len(), bench.group_of(0).len());
    assert!(told.iter().all(|(_, message)| about(message) == [20, 30].map(|host| bench.fixture.id(host))));
    bench.takes(20, Urgency::Urgent);
    assert_eq!(bench.relay.due(), None);
    bench.fixture.publishes(20);
    bench.takes(20, Urgency::Urgent);
    assert!(bench.relay.due().is_some());
}

/// Bundle send times when an urgent report arrives every 100 ms. `before` prepares each origin.
fn bundles_in_a_storm(before: impl Fn(&mut Fixture, NodeId)) -> Vec<u128> {
    let mut bench = Bench::new();
    let (start, mut told) = (bench.fixture.now, Vec::new());
    for turn in 0..25 {
        if !bench.tick().is_empty() {
            told.push(bench.fixture.now.since(start).as_millis());
        }
        // Use many origins to stay within the per-origin rate limit.
        let origin = bench.fixture.id(10 + turn);
        before(&mut bench.fixture, origin);
        bench.fixture.publishes(10 + turn);
        bench.takes(10 + turn, Urgency::Urgent);
        bench.fixture.pass(100);
    }
    told
}

#[test]
fn in_a_storm_of_news_a_relay_tells_three_bundles_at_once_and_then_two_a_second() {
    let refutations = bundles_in_a_storm(|fixture, origin| fixture.accuse(origin, fixture.id(1)));
    assert_eq!(refutations, [100, 200, 300, 600, 1_100, 1_600, 2_100]);
}

#[test]
fn bundles_of_nothing_but_loads_leave_room_for_others() {
    assert_eq!(bundles_in_a_storm(|_, _| {}), [100, 200, 300, 900, 1_600, 2_400]);
}

#[test]
fn the_urgent_news_of_one_origin_is_told_until_32_kilobytes_are_spent_and_then_two_a_second() {
    let mut bench = Bench::new();
    let bits = bench.fixture.live_set.bits;
    let told_to = groups::members(&bench.fixture.live_set.living, bench.fixture.id(0), bits).len();
    let pieces = ((ENVELOPE + bench.report(20).wire_bytes()) * told_to).div_ceil(ORIGIN_PIECE);
    let is_taken = |bench: &mut Bench| {
        bench.fixture.publishes(20);
        bench.takes(20, Urgency::Urgent);
        bench.relay.was_told(Item::of(&bench.report(20)))
    };
    let taken = (0..100).take_while(|_| is_taken(&mut bench)).count();
    assert_eq!(taken, 32 / pieces);
    // Other origins are unaffected.
    bench.takes(30, Urgency::Urgent);
    assert!(bench.relay.was_told(Item::of(&bench.report(30))));
    bench.fixture.pass(512 * pieces as u64);
    assert!(is_taken(&mut bench));
}

#[test]
fn a_suspicion_is_handed_over_six_times_in_a_second_to_other_relays_each_time_as_long_as_there_are_any() {
    let mut bench = Bench::new();
    bench.fixture.pass(1_000);
    let (start, suspect) = (bench.fixture.now, bench.fixture.id(20));
    bench.fixture.accuse(suspect, bench.fixture.id(0));
    let suspicion = bench.fixture.roster.suspicion_of(start, suspect).unwrap().value;
    let is_handover = |(_, message): &(NodeId, Message)| matches!(message, Message::Handover { .. });
    let relays = |said: Vec<(NodeId, Message)>| -> Vec<NodeId> {
        said.into_iter().filter(is_handover).map(|(id, _)| id).collect()
    };
    let mut told = vec![(0, relays(bench.says(|relay, cx, by| relay.hand_over_urgent(cx, &suspicion, by))))];
    while let Some(due) = bench.relay.due() {
        bench.fixture.now = due;
        let relays = relays(bench.tick());
        if !relays.is_empty() {
            told.push((due.since(start).as_millis(), relays));
        }
    }
    assert_eq!(told.iter().map(|(millis, _)| *millis).collect::<Vec<_>>(), [0, 200, 400, 600, 800, 1_000]);
    assert!(told[1].1.iter().all(|id| !told[0].1.contains(id)), "{told:?}");
}

#[test]
fn where_a_first_hop_refuses_another_host_of_its_group_gets_the_report_once() {
    let mut bench = Bench::new();
    let (refused, _) = bench.says(Relay::hand_over_report).remove(0);
    let again = bench.says(|relay, cx, by| relay.hand_over_elsewhere(cx, refused, by));
    let place = bench.fixture.live_set.living.binary_search(&refused).unwrap();
    assert!(matches!(&again[..], [(id, _)] if *id != refused && bench.group_of(place).contains(id)), "{again:?}");
    assert_eq!(bench.says(|relay, cx, by| relay.hand_over_elsewhere(cx, refused, by)), []);
}

#[test]
fn a_card_whose_host_is_still_being_asked_waits_and_holds_up_nothing_else() {
    let mut bench = Bench::new();
    let card = bench.fixture.roster.card_of(bench.fixture.now, bench.fixture.id(20)).unwrap().value;
    let (id, bits) = (bench.fixture.id(20), bench.fixture.live_set.bits);
    bench.relay.hold(&bench.fixture.context(), Some(id), bits, Urgency::Urgent, &[Item::of(&card)]);
    bench.takes(30, Urgency::Urgent);
    bench.fixture.pass(100);
    let told = bench.says(|relay, cx, by| relay.tick(cx, |asked| asked == id, by));
    assert!(told.iter().all(|(_, message)| about(message) == [bench.fixture.id(30)]));
    assert_eq!((told.len(), bench.relay.due()), (bench.group_of(0).len(), Some(bench.fixture.now.after(URGENT_HOLD))));
    bench.fixture.pass(100);
    assert!(bench.tick().iter().all(|(_, message)| about(message).contains(&id)));
}
