//! Timing tests for the failure detector.

use super::*;
use crate::cluster::gossip::context::fixture::{Fixture, sent_to};

fn is_heartbeat(message: &Message) -> bool {
    *message == Message::Heartbeat
}

fn is_ping(message: &Message) -> bool {
    matches!(message, Message::Ping { .. })
}

fn is_inquiry(message: &Message) -> bool {
    matches!(message, Message::Inquire(_))
}

/// A failure detector with a virtual clock.
struct Bench {
    fixture: Fixture,
    detector: FailureDetector,
    start: Timestamp,
}

impl Bench {
    /// Host 0 is the watcher, and every host has just been heard.
    fn new(hosts: u8) -> Self {
        let (fixture, mut detector) = (Fixture::new(hosts), FailureDetector::new(Dice::new(1)));
        detector.follow_ring(&fixture.context(), &mut Effects::new());
        Self { start: fixture.now, fixture, detector }
    }

    /// Runs until `millis` after the start, hearing the hosts that match `is_heard` every 100 ms. Returns the effects
    /// with their times in milliseconds.
    fn run(&mut self, millis: u64, is_heard: impl Fn(usize) -> bool) -> Vec<(u128, Effect)> {
        let (mut wanted, end) = (Vec::new(), self.start.after(Duration::from_millis(millis)));
        while self.fixture.now < end {
            self.fixture.pass(10);
            if self.elapsed().is_multiple_of(100) {
                (1..self.fixture.live_set.living.len())
                    .filter(|host| is_heard(*host))
                    .for_each(|host| self.fixture.hears(host));
            }
            let mut out = Effects::new();
            if self.detector.due().is_some_and(|due| due <= self.fixture.now) {
                self.detector.tick(&self.fixture.context(), &mut out);
            }
            wanted.extend(out.into_iter().map(|effect| (self.elapsed(), effect)));
        }
        wanted
    }

    fn elapsed(&self) -> u128 {
        self.fixture.now.since(self.start).as_millis()
    }

    /// Delivers a verdict for the latest indirect probe.
    fn answer(&mut self, wanted: &[(u128, Effect)], verdict: Verdict) -> Effects {
        let asked = wanted.iter().rev().find_map(|(_, effect)| match effect {
            Effect::Send(Destination::Member(id), Message::Inquire(inquiry)) => Some((*id, inquiry.token)),
            _ => None,
        });
        let ((helper, token), mut out) = (asked.expect("somebody was asked"), Effects::new());
        self.detector.take_verdict(self.fixture.now, helper, token, verdict, &mut out);
        out
    }
}

fn times(wanted: &[(u128, Effect)], to: NodeId, fits: impl Fn(&Message) -> bool) -> Vec<u128> {
    let is_it = |effect: &Effect| !sent_to(std::slice::from_ref(effect), &fits).is_empty();
    let to = |effect: &Effect| matches!(effect, Effect::Send(Destination::Member(id), _) if *id == to);
    wanted.iter().filter(|(_, effect)| to(effect) && is_it(effect)).map(|(at, _)| *at).collect()
}

#[test]
fn three_watchers_hear_of_a_host_in_turn_one_every_800_milliseconds() {
    let mut bench = Bench::new(8);
    let wanted = bench.run(10_000, |_| true);
    let mut each: Vec<Vec<u128>> = (1..=3).map(|host| times(&wanted, bench.fixture.id(host), is_heartbeat)).collect();
    assert!(each.iter().all(|times| times.windows(2).skip(1).all(|two| two[1] - two[0] == 2_400)), "{each:?}");
    let mut last: Vec<u128> = each.iter_mut().filter_map(Vec::pop).collect();
    last.sort_unstable();
    assert!(last.windows(2).all(|two| two[1] - two[0] == 800), "{last:?}");
    assert!((4..8).all(|host| times(&wanted, bench.fixture.id(host), |_| true).is_empty()));
}

#[test]
fn the_three_before_it_on_the_ring_are_pinged_after_2_9_seconds_of_silence_and_nobody_else() {
    let mut bench = Bench::new(8);
    let wanted = bench.run(2_950, |_| false);
    for host in 1..8 {
        let pinged = times(&wanted, bench.fixture.id(host), is_ping);
        assert_eq!(pinged, if host >= 5 { vec![2_900] } else { vec![] }, "host {host}");
    }
}

#[test]
fn at_the_third_ping_three_helpers_are_asked_and_the_fourth_is_a_hello_too() {
    let mut bench = Bench::new(12);
    let wanted = bench.run(3_200, |host| host != 11);
    let asked: Vec<u128> = wanted
        .iter()
        .filter(|(_, effect)| !sent_to(std::slice::from_ref(effect), is_inquiry).is_empty())
        .map(|(at, _)| *at)
        .collect();
    assert_eq!(asked, [3_060; HELPERS]);
    let hello = Effect::Hello(bench.fixture.roster.socket_of(bench.fixture.id(11)).unwrap());
    assert_eq!(wanted.iter().filter(|(_, effect)| *effect == hello).map(|(at, _)| *at).collect::<Vec<_>>(), [3_140]);
}

#[test]
fn a_host_is_suspected_after_twelve_pings_and_one_no() {
    let mut bench = Bench::new(12);
    let (silent, suspect) = (|host| host != 11, Effect::Suspect(bench.fixture.id(11)));
    let wanted = bench.run(3_400, silent);
    assert_eq!(bench.answer(&wanted, Verdict::Silent), []);
    let wanted = bench.run(6_000, silent);
    let suspected: Vec<u128> = wanted.iter().filter(|(_, effect)| *effect == suspect).map(|(at, _)| *at).collect();
    assert_eq!(suspected, [2_900 + 12 * 80]);
}

#[test]
fn a_host_of_which_no_third_host_says_anything_is_not_suspected() {
    let mut bench = Bench::new(12);
    let suspect = Effect::Suspect(bench.fixture.id(11));
    assert!(bench.run(20_000, |host| host != 11).iter().all(|(_, effect)| *effect != suspect));
}

#[test]
fn where_there_is_no_third_host_a_watcher_believes_its_own_pings() {
    let mut bench = Bench::new(2);
    let suspect = Effect::Suspect(bench.fixture.id(1));
    assert!(bench.run(5_000, |_| false).iter().any(|(_, effect)| *effect == suspect));
}

/// Host 11 is silent, but a helper reports it alive after the third ping. Runs `then` and returns the later effects.
fn vouched_for(bench: &mut Bench, then: impl FnOnce(&mut Bench)) -> Vec<Effect> {
    let wanted = bench.run(3_100, |host| host != 11);
    assert_eq!(bench.answer(&wanted, Verdict::Alive), []);
    then(bench);
    bench.run(7_000, |host| host != 11).into_iter().map(|(_, effect)| effect).collect()
}

#[test]
fn a_yes_counts_where_something_follows_that_only_the_host_can_say() {
    let mut bench = Bench::new(12);
    let id = bench.fixture.id(11);
    let wanted = vouched_for(&mut bench, |bench| bench.fixture.publishes(11));
    assert!(wanted.contains(&Effect::Alive(id)) && !wanted.contains(&Effect::Suspect(id)));
}

#[test]
fn a_yes_after_which_nothing_comes_of_the_host_saves_it_from_nothing() {
    let mut bench = Bench::new(12);
    let id = bench.fixture.id(11);
    assert!(vouched_for(&mut bench, |_| {}).contains(&Effect::Suspect(id)));
}

#[test]
fn a_yes_is_believed_of_who_may_be_unable_to_hear_questions() {
    let mut bench = Bench::new(12);
    let id = bench.fixture.id(3);
    bench.detector.heartbeat_came(&bench.fixture.context(), id, &mut Effects::new());
    let silent = |host| host != 3;
    let wanted = bench.run(3_150, silent);
    assert_eq!(times(&wanted, id, is_ping).len(), 4);
    let started = bench.start.after(Duration::from_millis(2_900));
    assert_eq!(bench.answer(&wanted, Verdict::Alive), [Effect::Unanswered(id, started)]);
    assert_eq!(times(&bench.run(6_000, silent), id, is_ping), []);
}

#[test]
fn a_refuted_suspicion_doubles_the_patience_with_that_host() {
    let mut bench = Bench::new(8);
    let id = bench.fixture.id(7);
    bench.detector.was_refuted(bench.fixture.now, id);
    bench.detector.follow_ring(&bench.fixture.context(), &mut Effects::new());
    let wanted = bench.run(5_850, |_| false);
    assert_eq!(times(&wanted, id, is_ping), [5_800]);
}

#[test]
fn a_heartbeat_that_is_missed_in_its_turn_brings_one_hello() {
    let mut bench = Bench::new(8);
    let id = bench.fixture.id(7);
    bench.detector.note_heartbeat(&bench.fixture.context(), id);
    // Other traffic from the host does not replace the heartbeat.
    let wanted = bench.run(9_000, |_| true);
    let hellos: Vec<u128> =
        wanted.iter().filter(|(_, effect)| matches!(effect, Effect::Hello(_))).map(|(at, _)| *at).collect();
    assert_eq!(hellos, [2_650]);
}

#[test]
fn who_sends_heartbeats_is_watched_though_it_is_no_neighbour() {
    let mut bench = Bench::new(8);
    let id = bench.fixture.id(3);
    bench.detector.heartbeat_came(&bench.fixture.context(), id, &mut Effects::new());
    assert!(!times(&bench.run(3_600, |_| false), id, is_ping).is_empty());
}

#[test]
fn who_is_no_neighbour_and_has_chosen_other_watchers_is_pinged_once_and_then_left_alone() {
    let mut bench = Bench::new(8);
    let id = bench.fixture.id(3);
    bench.detector.heartbeat_came(&bench.fixture.context(), id, &mut Effects::new());
    assert_eq!(times(&bench.run(2_910, |host| host != 3), id, is_ping), [2_900]);
    bench.fixture.hears(3);
    assert_eq!(times(&bench.run(20_000, |host| host != 3), id, is_ping), []);
}

#[test]
fn who_takes_the_place_of_a_suspect_is_probed_at_once() {
    let mut bench = Bench::new(8);
    let (suspect, me) = (bench.fixture.id(7), bench.fixture.id(0));
    bench.fixture.accuse(suspect, me);
    bench.run(1_000, |_| false);
    bench.fixture.live_set.counts.suspect = 1;
    bench.fixture.live_set.ring.retain(|id| *id != suspect);
    bench.detector.follow_ring(&bench.fixture.context(), &mut Effects::new());
    assert_eq!(times(&bench.run(1_100, |_| false), bench.fixture.id(4), is_ping), [1_010, 1_090]);
}

#[test]
fn a_refused_port_is_no_proof_and_third_hosts_are_asked_at_once() {
    let mut bench = Bench::new(8);
    let id = bench.fixture.id(7);
    bench.fixture.pass(500);
    bench.detector.is_refused(bench.fixture.now, id);
    let wanted = bench.run(550, |_| false);
    assert_eq!(times(&wanted, id, is_ping), []);
    let asked: Vec<Effect> = wanted.into_iter().map(|(_, effect)| effect).collect();
    assert_eq!(sent_to(&asked, is_inquiry).len(), HELPERS);
}

#[test]
fn after_a_sleep_all_silences_begin_anew() {
    let mut bench = Bench::new(8);
    bench.fixture.pass(60_000);
    bench.detector.forget_silences(bench.fixture.now);
    let wanted = bench.run(62_800, |_| false);
    assert!((1..8).all(|host| times(&wanted, bench.fixture.id(host), is_ping).is_empty()));
}
