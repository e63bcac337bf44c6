//! Timing tests for the failure detector.

use super::*;
use crate::cluster::gossip::context::fixture::{Fixture, recipients};

fn is_heartbeat(message: &Message) -> bool {
    *message == Message::Heartbeat
}

fn is_ping(message: &Message) -> bool {
    matches!(message, Message::Ping { .. })
}

fn is_indirect_probe_request(message: &Message) -> bool {
    matches!(message, Message::Inquire(_))
}

/// A failure detector with a virtual clock.
struct DetectorHarness {
    fixture: Fixture,
    detector: FailureDetector,
    start: Timestamp,
}

impl DetectorHarness {
    /// Host 0 is the watcher, and every host has just been heard.
    fn new(hosts: u8) -> Self {
        let (fixture, mut detector) = (Fixture::new(hosts), FailureDetector::new(SeededRng::new(1)));
        detector.update_watch_assignments(&fixture.context(), &mut Effects::new());
        Self { start: fixture.now, fixture, detector }
    }

    /// Runs until `millis` after the start, hearing the hosts that match `is_sending` every 100 ms. Returns the effects
    /// with their times in milliseconds.
    fn run(&mut self, millis: u64, is_sending: impl Fn(usize) -> bool) -> Vec<(u128, Effect)> {
        let (mut effects, end) = (Vec::new(), self.start.after(Duration::from_millis(millis)));
        while self.fixture.now < end {
            self.fixture.advance_millis(10);
            if self.elapsed().is_multiple_of(100) {
                (1..self.fixture.live_set.live_ids.len())
                    .filter(|host| is_sending(*host))
                    .for_each(|host| self.fixture.simulate_datagram_from_host(host));
            }
            let mut out = Effects::new();
            if self.detector.deadline().is_some_and(|deadline| deadline <= self.fixture.now) {
                self.detector.tick(&self.fixture.context(), &mut out);
            }
            effects.extend(out.into_iter().map(|effect| (self.elapsed(), effect)));
        }
        effects
    }

    fn elapsed(&self) -> u128 {
        self.fixture.now.since(self.start).as_millis()
    }

    /// Delivers a verdict for the latest indirect probe.
    fn deliver_probe_result(&mut self, effects: &[(u128, Effect)], probe_result: Verdict) -> Effects {
        let last_probe_request = effects.iter().rev().find_map(|(_, effect)| match effect {
            Effect::Send(Destination::Member(id), Message::Inquire(inquiry)) => Some((*id, inquiry.token)),
            _ => None,
        });
        let ((helper, token), mut out) = (last_probe_request.expect("an inquiry was sent"), Effects::new());
        self.detector.handle_indirect_probe_result(self.fixture.now, helper, token, probe_result, &mut out);
        out
    }
}

fn send_times(effects: &[(u128, Effect)], recipient: NodeId, predicate: impl Fn(&Message) -> bool) -> Vec<u128> {
    let is_match = |effect: &Effect| !recipients(std::slice::from_ref(effect), &predicate).is_empty();
    let is_to_recipient =
        |effect: &Effect| matches!(effect, Effect::Send(Destination::Member(id), _) if *id == recipient);
    effects
        .iter()
        .filter(|(_, effect)| is_to_recipient(effect) && is_match(effect))
        .map(|(millis, _)| *millis)
        .collect()
}

#[test]
fn heartbeats_are_staggered_across_three_peers() {
    let mut harness = DetectorHarness::new(8);
    let effects = harness.run(10_000, |_| true);
    let mut times_per_watcher: Vec<Vec<u128>> =
        (1..=3).map(|host| send_times(&effects, harness.fixture.id(host), is_heartbeat)).collect();
    assert!(
        times_per_watcher.iter().all(|times| times.windows(2).skip(1).all(|pair| pair[1] - pair[0] == 2_400)),
        "{times_per_watcher:?}"
    );
    let mut last_times: Vec<u128> = times_per_watcher.iter_mut().filter_map(Vec::pop).collect();
    last_times.sort_unstable();
    assert!(last_times.windows(2).all(|pair| pair[1] - pair[0] == 800), "{last_times:?}");
    assert!((4..8).all(|host| send_times(&effects, harness.fixture.id(host), |_| true).is_empty()));
}

#[test]
fn only_monitored_hosts_are_pinged_when_silent() {
    let mut harness = DetectorHarness::new(8);
    let effects = harness.run(2_950, |_| false);
    for host in 1..8 {
        let ping_times = send_times(&effects, harness.fixture.id(host), is_ping);
        assert_eq!(ping_times, if host >= 5 { vec![2_900] } else { vec![] }, "host {host}");
    }
}

#[test]
fn unanswered_pings_trigger_indirect_probes_then_handshake() {
    let mut harness = DetectorHarness::new(12);
    let effects = harness.run(3_200, |host| host != 11);
    let probe_request_times: Vec<u128> = effects
        .iter()
        .filter(|(_, effect)| !recipients(std::slice::from_ref(effect), is_indirect_probe_request).is_empty())
        .map(|(millis, _)| *millis)
        .collect();
    assert_eq!(probe_request_times, [3_060; INDIRECT_PROBE_PEER_COUNT]);
    let hello = Effect::SendHello(harness.fixture.roster.socket_of(harness.fixture.id(11)).unwrap());
    assert_eq!(
        effects.iter().filter(|(_, effect)| *effect == hello).map(|(millis, _)| *millis).collect::<Vec<_>>(),
        [3_140]
    );
}

#[test]
fn host_is_suspected_after_pings_and_indirect_probe_fail() {
    let mut harness = DetectorHarness::new(12);
    let (is_sending, suspect) = (|host| host != 11, Effect::RaiseSuspicion(harness.fixture.id(11)));
    let effects = harness.run(3_400, is_sending);
    assert_eq!(harness.deliver_probe_result(&effects, Verdict::Silent), []);
    let effects = harness.run(6_000, is_sending);
    let suspicion_times: Vec<u128> =
        effects.iter().filter(|(_, effect)| *effect == suspect).map(|(millis, _)| *millis).collect();
    assert_eq!(suspicion_times, [2_900 + 12 * 80]);
}

#[test]
fn host_is_not_suspected_without_indirect_probe_result() {
    let mut harness = DetectorHarness::new(12);
    let suspect = Effect::RaiseSuspicion(harness.fixture.id(11));
    assert!(harness.run(20_000, |host| host != 11).iter().all(|(_, effect)| *effect != suspect));
}

#[test]
fn two_host_cluster_detects_failure_without_indirect_probe() {
    let mut harness = DetectorHarness::new(2);
    let suspect = Effect::RaiseSuspicion(harness.fixture.id(1));
    assert!(harness.run(5_000, |_| false).iter().any(|(_, effect)| *effect == suspect));
}

/// Host 11 is silent, but a helper reports it alive after the third ping. Runs `after_probe_result` and returns the later
/// effects.
fn run_with_indirect_probe_success(
    harness: &mut DetectorHarness,
    after_probe_result: impl FnOnce(&mut DetectorHarness),
) -> Vec<Effect> {
    let effects = harness.run(3_100, |host| host != 11);
    assert_eq!(harness.deliver_probe_result(&effects, Verdict::Alive), []);
    after_probe_result(harness);
    harness.run(7_000, |host| host != 11).into_iter().map(|(_, effect)| effect).collect()
}

#[test]
fn indirect_ack_and_new_report_prevent_suspicion() {
    let mut harness = DetectorHarness::new(12);
    let id = harness.fixture.id(11);
    let effects = run_with_indirect_probe_success(&mut harness, |harness| harness.fixture.publish_report(11));
    assert!(effects.contains(&Effect::MarkAlive(id)) && !effects.contains(&Effect::RaiseSuspicion(id)));
}

#[test]
fn host_without_new_report_is_suspected_despite_indirect_ack() {
    let mut harness = DetectorHarness::new(12);
    let id = harness.fixture.id(11);
    assert!(run_with_indirect_probe_success(&mut harness, |_| {}).contains(&Effect::RaiseSuspicion(id)));
}

#[test]
fn indirect_ack_stops_pings_to_unexpected_heartbeat_sender() {
    let mut harness = DetectorHarness::new(12);
    let id = harness.fixture.id(3);
    harness.detector.handle_heartbeat(&harness.fixture.context(), id, &mut Effects::new());
    let is_sending = |host| host != 3;
    let effects = harness.run(3_150, is_sending);
    assert_eq!(send_times(&effects, id, is_ping).len(), 4);
    let started_at = harness.start.after(Duration::from_millis(2_900));
    assert_eq!(harness.deliver_probe_result(&effects, Verdict::Alive), [Effect::PingsUnanswered(id, started_at)]);
    assert_eq!(send_times(&harness.run(6_000, is_sending), id, is_ping), []);
}

#[test]
fn refuted_suspicion_doubles_heartbeat_timeout() {
    let mut harness = DetectorHarness::new(8);
    let id = harness.fixture.id(7);
    harness.detector.handle_refutation(harness.fixture.now, id);
    harness.detector.update_watch_assignments(&harness.fixture.context(), &mut Effects::new());
    let effects = harness.run(5_850, |_| false);
    assert_eq!(send_times(&effects, id, is_ping), [5_800]);
}

#[test]
fn missed_heartbeat_triggers_one_handshake() {
    let mut harness = DetectorHarness::new(8);
    let id = harness.fixture.id(7);
    harness.detector.record_heartbeat(&harness.fixture.context(), id);
    // Other traffic from the host does not replace the heartbeat.
    let effects = harness.run(9_000, |_| true);
    let hellos: Vec<u128> = effects
        .iter()
        .filter(|(_, effect)| matches!(effect, Effect::SendHello(_)))
        .map(|(millis, _)| *millis)
        .collect();
    assert_eq!(hellos, [2_650]);
}

#[test]
fn unexpected_heartbeat_sender_is_pinged_when_it_goes_silent() {
    let mut harness = DetectorHarness::new(8);
    let id = harness.fixture.id(3);
    harness.detector.handle_heartbeat(&harness.fixture.context(), id, &mut Effects::new());
    assert!(!send_times(&harness.run(3_600, |_| false), id, is_ping).is_empty());
}

#[test]
fn ping_reply_ends_monitoring_of_unexpected_heartbeat_sender() {
    let mut harness = DetectorHarness::new(8);
    let id = harness.fixture.id(3);
    harness.detector.handle_heartbeat(&harness.fixture.context(), id, &mut Effects::new());
    assert_eq!(send_times(&harness.run(2_910, |host| host != 3), id, is_ping), [2_900]);
    harness.fixture.simulate_datagram_from_host(3);
    assert_eq!(send_times(&harness.run(20_000, |host| host != 3), id, is_ping), []);
}

#[test]
fn host_monitored_in_place_of_suspect_is_pinged_immediately() {
    let mut harness = DetectorHarness::new(8);
    let (suspect, local_id) = (harness.fixture.id(7), harness.fixture.id(0));
    harness.fixture.add_suspicion(suspect, local_id);
    harness.run(1_000, |_| false);
    harness.fixture.live_set.counts.suspect = 1;
    harness.fixture.live_set.responsive_ids.retain(|id| *id != suspect);
    harness.detector.update_watch_assignments(&harness.fixture.context(), &mut Effects::new());
    assert_eq!(send_times(&harness.run(1_100, |_| false), harness.fixture.id(4), is_ping), [1_010, 1_090]);
}

#[test]
fn closed_port_triggers_immediate_indirect_probe() {
    let mut harness = DetectorHarness::new(8);
    let id = harness.fixture.id(7);
    harness.fixture.advance_millis(500);
    harness.detector.handle_port_unreachable(harness.fixture.now, id);
    let effects = harness.run(550, |_| false);
    assert_eq!(send_times(&effects, id, is_ping), []);
    let untimed_effects: Vec<Effect> = effects.into_iter().map(|(_, effect)| effect).collect();
    assert_eq!(recipients(&untimed_effects, is_indirect_probe_request).len(), INDIRECT_PROBE_PEER_COUNT);
}

#[test]
fn silence_timers_reset_after_suspend() {
    let mut harness = DetectorHarness::new(8);
    harness.fixture.advance_millis(60_000);
    harness.detector.reset_silence_timers(harness.fixture.now);
    let effects = harness.run(62_800, |_| false);
    assert!((1..8).all(|host| send_times(&effects, harness.fixture.id(host), is_ping).is_empty()));
}
