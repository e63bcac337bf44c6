use proptest::prelude::*;

use super::*;
use crate::facts::{Drain, HealthCheckLevel, HealthCheckResult, HostFacts, Problem, Severity, UserPresence};
use crate::model::{BackfillMessage, HistoryPeriod, HistoryQuery, HostHistory, HostName, OptionalFacts};

fn host(name: &str, load: f64) -> HostView {
    let address = [10, 0, name.len() as u8, name.as_bytes()[0]].into();
    HostView {
        id: NodeId::derive(address, 1, 0),
        name: name.parse::<HostName>().unwrap(),
        address,
        addresses: vec![address],
        port: 1,
        state: HostState::Fresh,
        age_hundredths: 0,
        load1_hundredths: Some((load * 100.0) as u32),
        pending_hundredths: 0,
        cores: Some(1),
        memory_available_mib: Some(50),
        memory_total_mib: Some(100),
        uptime_seconds: None,
        collector: false,
        labels: Vec::new(),
        software: "2".into(),
        not_offered: false,
        further: OptionalFacts::default(),
    }
}

const START: Timestamp = Timestamp::from_micros(77);

/// Samples these hosts in each of `steps`.
fn record_steps(history: &mut History, steps: std::ops::RangeInclusive<u32>, hosts: &[HostView]) -> Timestamp {
    for step in steps.clone() {
        history.record_host_samples(START.after(STEP_DURATION * step), hosts.iter().cloned());
    }
    START.after(STEP_DURATION * *steps.end())
}

fn live(ids: &[NodeId]) -> Vec<LivePeer> {
    ids.iter().map(|id| LivePeer { id: *id, uptime_seconds: 0 }).collect()
}

fn host_history(history: &History, now: Timestamp, name: &str) -> HostHistory {
    history.query(now, &HistoryQuery::Host(name.parse().unwrap())).hosts.remove(0)
}

#[test]
fn history_keeps_recent_samples_and_downsamples_older() {
    let mut history = History::new(START, 24, false);
    record_steps(&mut history, 0..=180, &[host("a", 0.5)]);
    let now = record_steps(&mut history, 181..=240, &[host("a", 2.0)]);
    let reply = host_history(&history, now, "a");
    let load = &reply.recent.figures[0];
    assert_eq!(
        (load.figure.as_str(), load.mean.len(), load.mean[0], load.mean[119]),
        ("load_percent", 120, Some(49), Some(198))
    );
    let day = &reply.day.figures[0];
    assert_eq!(day.mean, [Some(49), Some(49), Some(49), Some(194), Some(198)], "the last one has just begun");
    assert_eq!(day.max, [Some(49), Some(49), Some(49), Some(198), Some(198)]);
    assert_eq!((reply.day.step_seconds, reply.day.ended_seconds, reply.recent.step_seconds), (300, 0, 5));
    assert_eq!(reply.recent.figures.len(), 3, "no GPUs and no users");
}

#[test]
fn cell_keeps_its_time() {
    let mut history = History::new(START, 24, false);
    for (steps, age_seconds) in [(0..=180, 0), (181..=186, 30), (187..=239, 295), (240..=241, 5)] {
        let now = record_steps(&mut history, steps, &[host("a", 0.5)]);
        assert_eq!(host_history(&history, now, "a").day.ended_seconds, age_seconds);
    }
}

#[test]
fn missing_samples_leave_gaps_and_old_hosts_expire() {
    let mut history = History::new(START, 24, false);
    record_steps(&mut history, 0..=150, &[host("a", 0.5)]);
    let now = record_steps(&mut history, 160..=160, &[host("a", 0.5)]);
    let recent = &host_history(&history, now, "a").recent.figures[0].mean;
    assert_eq!(recent.iter().filter(|value| value.is_none()).count(), 9);
    let dead = HostView { state: HostState::Dead, ..host("a", 0.5) };
    let now = record_steps(&mut history, 161..=170, std::slice::from_ref(&dead));
    let reply = host_history(&history, now, "a");
    assert_eq!((reply.state.as_str(), reply.recent.figures[0].mean.last()), ("dead", Some(&None)));
    // The host expires after a day and an hour, even if the daemon was suspended.
    let now = record_steps(&mut history, 18_100..=18_100, &[host("b", 0.5)]);
    assert!(history.query(now, &HistoryQuery::Host("a".parse().unwrap())).hosts.is_empty());
    assert_eq!(host_history(&history, now, "b").recent.figures[0].mean, [Some(49)]);
}

#[test]
fn state_changes_are_logged_with_reasons() {
    let mut history = History::new(START, 24, false);
    record_steps(&mut history, 0..=10, &[host("a", 0.5)]);
    let mut facts = HostFacts::default();
    Drain::new("ada", "new disk", 60, Some(100)).add_to_facts(&mut facts);
    let drained = HostView { not_offered: true, further: facts.metadata_facts, ..host("a", 0.5) };
    record_steps(&mut history, 11..=20, &[drained]);
    record_steps(&mut history, 21..=30, &[host("a", 0.5), host("b", 1.0)]);
    let now =
        record_steps(&mut history, 31..=40, &[host("a", 0.5), HostView { state: HostState::Left, ..host("b", 1.0) }]);
    let events = history.query(now, &HistoryQuery::Events).events;
    let events: Vec<String> = events
        .iter()
        .map(|event| format!("{} {} {} {}", event.ago_seconds, event.name, event.what, event.reason))
        .collect();
    assert_eq!(events, ["145 a drained new disk", "95 a undrained ", "95 b joined ", "45 b left "]);
    // The state a moment ago, and earlier.
    let states_ago = |seconds_ago| {
        let hosts = history.query(now, &HistoryQuery::Then(seconds_ago)).hosts;
        hosts.iter().map(|host| format!("{} {}", host.name, host.state)).collect::<Vec<_>>()
    };
    assert_eq!(
        (states_ago(60), states_ago(120), states_ago(180)),
        (vec!["a up".to_owned(), "b up".to_owned()], vec!["a drained".to_owned()], vec!["a up".to_owned()])
    );
}

fn host_with_checks(checks: &[(HealthCheckLevel, &str, &str)]) -> [HostView; 1] {
    let results: Vec<_> =
        checks.iter().map(|(level, name, message)| HealthCheckResult::new(*level, name, message)).collect();
    let mut facts = HostFacts::default();
    HealthCheckResult::add_results_to_facts(&results, &mut facts);
    [HostView { further: facts.metadata_facts, ..host("a", 0.5) }]
}

fn event_texts(history: &History, now: Timestamp) -> Vec<String> {
    let events = history.query(now, &HistoryQuery::Events).events;
    events.iter().map(|event| format!("{} {}", event.what, event.reason)).collect()
}

#[test]
fn health_problem_start_escalation_and_recovery_are_logged() {
    let mut history = History::new(START, 24, false);
    let reboot = (HealthCheckLevel::Warning, "reboot", "due");
    record_steps(&mut history, 0..=10, &host_with_checks(&[reboot]));
    record_steps(&mut history, 11..=15, &host_with_checks(&[reboot, (HealthCheckLevel::Warning, "swap", "20 %")]));
    record_steps(&mut history, 16..=20, &host_with_checks(&[reboot, (HealthCheckLevel::Warning, "swap", "30 %")]));
    record_steps(&mut history, 21..=25, &host_with_checks(&[(HealthCheckLevel::Failing, "swap", "90 %"), reboot]));
    record_steps(&mut history, 26..=30, &host_with_checks(&[(HealthCheckLevel::Drained, "swap", "90 %"), reboot]));
    let now = record_steps(&mut history, 31..=40, &host_with_checks(&[reboot]));
    let expected = ["warning reboot: due", "warning swap: 20 %", "failing swap: 90 %", "recovered swap"];
    assert_eq!(event_texts(&history, now), expected);
    assert_eq!(history.query(now, &HistoryQuery::Host("a".parse().unwrap())).events.len(), expected.len());
}

#[test]
fn displaced_problem_has_not_recovered() {
    let checks = ["a", "b", "c", "d", "e", "f", "g", "h", "disk"].map(|name| (HealthCheckLevel::Warning, name, "bad"));
    let mut history = History::new(START, 24, false);
    record_steps(&mut history, 0..=10, &host_with_checks(&checks[1..]));
    let now = record_steps(&mut history, 11..=60, &host_with_checks(&checks));
    assert!(!event_texts(&history, now).concat().contains("recovered"));

    let now = record_steps(&mut history, 61..=70, &host_with_checks(&checks[..8]));
    let mut events = event_texts(&history, now);
    events.retain(|event| event.starts_with("recovered"));
    assert_eq!(events, ["recovered disk", "recovered others"]);
}

#[test]
fn ongoing_health_problem_is_logged_once_across_restarts() {
    let mut history = History::new(START, 24, false);
    let failing = host_with_checks(&[(HealthCheckLevel::Failing, "sshd", "refuses")]);
    record_steps(&mut history, 0..=10, &failing);
    record_steps(&mut history, 11..=90, &[HostView { state: HostState::Left, ..failing[0].clone() }]);
    record_steps(&mut history, 91..=115, &host_with_checks(&[]));
    let now = record_steps(&mut history, 116..=120, &failing);
    let mut history = History::new(now, 24, false).restore_from_bytes(now, &history.save(), Duration::ZERO).unwrap();
    record_steps(&mut history, 121..=145, &host_with_checks(&[]));
    let now = record_steps(&mut history, 146..=150, &failing);
    assert_eq!(event_texts(&history, now), ["failing sshd: refuses", "left ", "back "]);
}

#[test]
fn flapping_health_check_does_not_evict_host_state_events() {
    let mut history = History::new(START, 24, false);
    record_steps(&mut history, 0..=9, &[]);
    let mut now = START;
    for step in 10..2_000 {
        let level = if step % 2 == 0 { HealthCheckLevel::Warning } else { HealthCheckLevel::Failing };
        now = record_steps(&mut history, step..=step, &host_with_checks(&[(level, "fan", "slow")]));
    }
    let events = event_texts(&history, now);
    assert!(events[0] == "joined " && events.len() < 1_024, "{}", events.len());
}

#[test]
fn day_includes_all_events_of_flapping_host() {
    let mut history = History::new(START, 720, false);
    let mut now = START;
    for step in 0..=100 {
        let state = if step % 2 == 0 { HostState::Fresh } else { HostState::Left };
        now = record_steps(&mut history, step..=step, &[HostView { state, ..host("a", 0.5) }]);
    }

    let all = history.query_period(now, None, HistoryPeriod::last(25 * 3_600)).events;
    assert_eq!(all.len(), 100);
    assert_eq!(history.query(now, &HistoryQuery::Events).events, all);
    assert_eq!(history.query(now, &HistoryQuery::Host("a".parse().unwrap())).events, all);
}

#[test]
fn retired_host_leaves_lab_total() {
    const DAY: u32 = 17_280;
    let mut history = History::new(START, 720, false);
    record_steps(&mut history, 0..=DAY - 1, &[host("a", 0.5), host("b", 0.5)]);
    let retired = HostView { state: HostState::Left, ..host("b", 0.5) };
    let now = record_steps(&mut history, DAY..=3 * DAY, &[host("a", 0.5), retired]);

    let period = HistoryPeriod::last(72 * 3_600);
    let total = history.summarise(now, period).total;
    assert_eq!((total.capacity.cores, total.up_percent, total.observed_percent), (Some(1), Some(100.0), Some(100.0)));

    let earlier = history.summarise(now, HistoryPeriod { until_seconds: 60 * 3_600, ..period }).total;
    assert_eq!(earlier.capacity.cores, Some(2));
}

#[test]
fn restart_restores_history_with_downtime_gap() {
    let mut history = History::new(START, 24, false);
    record_steps(&mut history, 0..=130, &[host("a", 0.5), host("b", 1.0)]);
    let now =
        record_steps(&mut history, 131..=140, &[host("a", 0.5), HostView { state: HostState::Dead, ..host("b", 1.0) }]);
    let before = (host_history(&history, now, "a"), history.query(now, &HistoryQuery::Events).events);
    // After a reboot, the boot clock differs.
    let start = Timestamp::from_micros(3_000_000);
    let new_history = || History::new(start, 24, false);
    let restored = new_history().restore_from_bytes(start, &history.save(), Duration::ZERO).unwrap();
    assert_eq!((host_history(&restored, start, "a"), restored.query(start, &HistoryQuery::Events).events), before);
    let mut later = new_history().restore_from_bytes(start, &history.save(), STEP_DURATION * 20).unwrap();
    later.record_host_samples(start, [host("a", 0.5), host("b", 1.0), host("c", 0.0)].into_iter());
    let recent = &host_history(&later, start, "a").recent.figures[0].mean;
    assert_eq!(recent[99..], [vec![Some(49)], vec![None; 19], vec![Some(49)]].concat()[..21]);
    let events = later.query(start, &HistoryQuery::Events).events;
    let events: Vec<&str> = events.iter().map(|event| event.what.as_str()).collect();
    assert_eq!(events, ["dead", "back"], "c may have joined before the restart");
    assert!(
        new_history().restore_from_bytes(start, &history.save(), Duration::from_secs(90_000)).unwrap().hosts.is_empty()
    );
    let error = |bytes: &[u8]| new_history().restore_from_bytes(start, bytes, Duration::ZERO).unwrap_err();
    assert_eq!(error(&history.save()[..900]), RestoreError::Damaged);
    assert_eq!(error(b"nonsense"), RestoreError::Damaged);
    assert_eq!(error(b"\xa1\x64form\x04"), RestoreError::UnsupportedFormat(4));
}

#[test]
fn restored_history_adapts_to_changed_retention() {
    let mut history = History::new(START, 2, false);
    let mut now = START;
    for cell in 0..31 {
        now = record_steps(&mut history, cell * 60..=cell * 60 + 59, &[host("a", f64::from(cell) / 10.0)]);
    }
    let day = |history: &History| -> Vec<u16> {
        host_history(history, now, "a").day.figures[0].mean.iter().flatten().copied().collect()
    };
    let restored =
        |hours| History::new(now, hours, false).restore_from_bytes(now, &history.save(), Duration::ZERO).unwrap();
    assert_eq!(day(&restored(1)), day(&history)[12..]);
    assert!(day(&restored(24)).ends_with(&day(&history)));
}

#[test]
fn events_are_kept_when_host_is_renamed() {
    let mut history = History::new(START, 24, false);
    record_steps(&mut history, 10..=20, &[host("a", 0.5)]);
    let name: HostName = "a.example.edu".parse().unwrap();
    let now = record_steps(&mut history, 21..=22, &[HostView { name: name.clone(), ..host("a", 0.5) }]);
    assert_eq!(history.query(now, &HistoryQuery::Host(name)).events[0].what, "joined");
}

#[test]
fn backfill_queries_peers_until_history_is_complete() {
    let mut hosts = ["a", "b", "c", "d", "e", "f", "g", "h", "i"].map(|name| host(name, 0.5));
    hosts.sort_by_key(|host| host.id);
    // Seven peers have the last ten minutes; the eighth has the whole hour, so the ninth is not needed.
    let mut peers = [600, 600, 600, 600, 600, 600, 600, 0, 0].map(|first| {
        let mut peer = History::new(START.after(STEP_DURATION * first), 1, false);
        record_steps(&mut peer, first..=720, &hosts);
        peer
    });
    let (mut history, local_id) =
        (History::new(START.after(STEP_DURATION * 720), 1, false), NodeId::from_bytes([0; 6]));
    let mut queried_peers = Vec::new();
    for step in 720..=770 {
        let now = record_steps(&mut history, step..=step, &hosts);
        let Some((to, request)) =
            history.next_backfill_request(now, local_id, || live(&hosts.each_ref().map(|host| host.id)))
        else {
            continue;
        };
        let peer = hosts.iter().position(|host| host.id == to).unwrap();
        queried_peers.push(peer);
        record_steps(&mut peers[peer], 721..=step, &hosts);
        for piece in peers[peer].handle_backfill_message(now, local_id, &request, &mut 0) {
            history.handle_backfill_message(now, to, &piece, &mut 0);
        }
    }
    assert_eq!(queried_peers, [0, 1, 2, 3, 4, 5, 6, 7]);
    assert_eq!(host_history(&history, START.after(STEP_DURATION * 770), "a").day.figures[0].mean, [Some(49); 12]);
}

#[test]
fn host_lost_during_downtime_is_unknown() {
    let mut history = History::new(START, 24, false);
    record_steps(&mut history, 1..=130, &[host("a", 0.5), host("b", 1.0)]);
    let start = Timestamp::from_micros(3_000_000);
    let empty = History::new(start, 24, false);
    let mut restored = empty.restore_from_bytes(start, &history.save(), STEP_DURATION * 20).unwrap();
    for step in 0..20 {
        restored.record_host_samples(start.after(STEP_DURATION * step), [host("a", 0.5)].into_iter());
    }
    let now = start.after(STEP_DURATION * 19);
    assert_eq!(
        (host_history(&restored, now, "a").state.as_str(), host_history(&restored, now, "b").state.as_str()),
        ("up", "unknown")
    );
    let events = restored.query(now, &HistoryQuery::Events).events;
    assert_eq!(events, []);
    let snapshot = restored.query(now, &HistoryQuery::Then(145)).hosts;
    assert!(snapshot.len() == 2 && snapshot.iter().all(|host| host.state == "unknown"), "{snapshot:?}");
    // The first minutes are kept as well.
    assert_eq!(host_history(&restored, now, "a").day.figures[0].mean[0], Some(49));
}

/// Runs backfill between two daemons that sample the same hosts. Returns the number of pieces and the end time.
fn run_backfill(
    requester: &mut History,
    responder: &mut History,
    start: Timestamp,
    steps: u32,
    hosts: &[HostView],
) -> (usize, Timestamp) {
    let (local_id, neighbour) = (host("b", 0.0).id, host("a", 0.0).id);
    let mut pieces = 0;
    for step in 0..steps {
        let now = start.after(STEP_DURATION * step);
        responder.record_host_samples(now, hosts.iter().cloned());
        requester.record_host_samples(now, hosts.iter().cloned());
        let Some((to, request)) = requester.next_backfill_request(now, local_id, || live(&[neighbour])) else {
            continue;
        };
        assert_eq!(to, neighbour);
        let mut chunks_sent = 0;
        for piece in responder.handle_backfill_message(now, local_id, &request, &mut chunks_sent) {
            assert!(piece.as_bytes().len() <= 950 && chunks_sent <= 8);
            assert!(requester.handle_backfill_message(now, neighbour, &piece, &mut 0).is_empty());
            pieces += 1;
        }
    }
    (pieces, start.after(STEP_DURATION * (steps - 1)))
}

#[test]
fn new_host_backfills_history_and_remembers_source_peer() {
    let mut responder = History::new(START, 24, false);
    let hosts_with_load = |load| vec![host("a", load), host("b", 0.0), host("cc", load)];
    let dead = HostView { state: HostState::Dead, ..host("ddd", 1.0) };
    record_steps(&mut responder, 0..=1_799, &[hosts_with_load(0.5), vec![host("ddd", 1.0)]].concat());
    record_steps(&mut responder, 1_800..=3_623, &[hosts_with_load(2.0), vec![dead]].concat());
    // Start two minutes into one of the peer's cells.
    let start = START.after(STEP_DURATION * 3_624);
    let mut requester = History::new(start, 24, false);
    let (pieces, now) = run_backfill(&mut requester, &mut responder, start, 60, &hosts_with_load(2.0));
    assert!(pieces <= 8, "{pieces} for 4 hosts over 5 hours");

    let reply = requester.query(now, &HistoryQuery::Host("a".parse().unwrap()));
    assert_eq!(
        (reply.heard_from.len(), reply.heard_from[0].name.as_str(), reply.since_seconds),
        (1, "a", 18_120 + 295)
    );
    let source_series = &host_history(&responder, now, "a").day.figures[0];
    let backfilled_series = &reply.hosts[0].day.figures[0];
    // The cells of the two daemons do not line up, so the change of load falls within one.
    assert_eq!(backfilled_series.mean[..30], source_series.mean[..30]);
    assert_eq!(backfilled_series.mean[31..60], source_series.mean[31..60]);
    assert_eq!(backfilled_series.max[..60], source_series.max[..60]);
    let departed = host_history(&requester, now, "ddd");
    assert_eq!((departed.state.as_str(), departed.day.figures[0].mean[3]), ("dead", Some(100)));
    let events = requester.query(now, &HistoryQuery::Events).events;
    assert_eq!(
        events.iter().map(|event| (event.name.as_str(), event.what.as_str())).collect::<Vec<_>>(),
        [("ddd", "dead")]
    );
    // Backfilled data is not passed on.
    let later = now.after(STEP_DURATION);
    let mut third = History::new(later, 24, false);
    let (_, now) = run_backfill(&mut third, &mut requester, later, 60, &hosts_with_load(2.0));
    let known = host_history(&third, now, "a").day.figures[0].mean.iter().flatten().count();
    assert!(known <= 3, "only first-hand cells expected: {known}");
    // The source is saved too.
    let restored = History::new(now, 24, false).restore_from_bytes(now, &requester.save(), Duration::ZERO).unwrap();
    assert_eq!(restored.query(now, &HistoryQuery::Events).heard_from.len(), 1);
}

#[test]
fn backfill_covers_downtime_without_overwriting_local_samples() {
    let (mut responder, mut earlier_history) = (History::new(START, 24, false), History::new(START, 24, false));
    let hosts_with_load = |load| vec![host("a", load), host("b", 0.0)];
    record_steps(&mut earlier_history, 0..=600, &hosts_with_load(0.5));
    record_steps(&mut responder, 0..=600, &hosts_with_load(4.0));
    record_steps(&mut responder, 601..=1_200, &hosts_with_load(1.0));
    let start = START.after(STEP_DURATION * 1_201);
    let mut requester =
        History::new(start, 24, false).restore_from_bytes(start, &earlier_history.save(), STEP_DURATION * 601).unwrap();
    let (_, now) = run_backfill(&mut requester, &mut responder, start, 120, &hosts_with_load(2.0));
    let day = &host_history(&requester, now, "a").day.figures[0].mean;
    assert_eq!((day[3], day[15], day[21]), (Some(49), Some(100), Some(198)), "{day:?}");
    // A short restart needs one piece, and the one that ends the reply.
    let start = now.after(STEP_DURATION);
    let mut upgraded =
        History::new(start, 24, false).restore_from_bytes(start, &requester.save(), STEP_DURATION).unwrap();
    assert_eq!(run_backfill(&mut upgraded, &mut responder, start, 60, &hosts_with_load(2.0)).0, 2);
}

#[test]
fn backfill_waits_for_a_peer_that_has_history() {
    let (new_peer_id, old_peer_id) = (host("a", 0.0).id, host("cc", 0.0).id);
    let hosts = [host("a", 0.5), host("b", 0.0), host("cc", 0.5)];
    let mut responder = History::new(START, 24, false);
    record_steps(&mut responder, 0..=1_200, &hosts);
    let start = START.after(STEP_DURATION * 1_200);
    let mut new_histories = [History::new(start, 24, false), History::new(start, 24, false)];
    for step in 0..120 {
        let now = start.after(STEP_DURATION * step);
        new_histories.iter_mut().for_each(|history| history.record_host_samples(now, hosts.iter().cloned()));
        responder.record_host_samples(now, hosts.iter().cloned());
        let [requester, new_peer] = &mut new_histories;
        // No peer is available for over a minute.
        let live_peers = || if step < 30 { Vec::new() } else { live(&[new_peer_id, old_peer_id]) };
        let Some((to, request)) = requester.next_backfill_request(now, host("b", 0.0).id, live_peers) else { continue };
        let peer = if to == old_peer_id { &mut responder } else { &mut *new_peer };
        for piece in peer.handle_backfill_message(now, to, &request, &mut 0) {
            requester.handle_backfill_message(now, to, &piece, &mut 0);
        }
    }
    let periods = new_histories[0].query(start.after(STEP_DURATION * 119), &HistoryQuery::Events).heard_from;
    assert_eq!(periods.iter().map(|period| period.name.as_str()).collect::<Vec<_>>(), ["cc"]);
}

#[test]
fn silent_peer_is_asked_ever_less_often() {
    let mut history = History::new(START, 24, false);
    let mut requests_by_hour = [0; 4];
    for step in 0..4 * 720 {
        let now = record_steps(&mut history, step..=step, &[host("a", 0.5)]);
        let request = history.next_backfill_request(now, host("b", 0.0).id, || live(&[host("a", 0.0).id]));
        requests_by_hour[step as usize / 720] += usize::from(request.is_some());
    }
    assert_eq!(requests_by_hour, [12, 3, 3, 0]);
}

/// A history of 210 steps in which two users are logged in to host "a".
fn history_with_users(should_record_user_counts: bool) -> (History, Timestamp) {
    let mut facts = HostFacts::default();
    UserPresence { users: 2, ..UserPresence::default() }.add_to_facts(&mut facts, &[]);
    let occupied = HostView { further: facts.report_facts, ..host("a", 0.5) };

    let mut history = History::new(START, 24, should_record_user_counts);
    let now = record_steps(&mut history, 0..=210, &[occupied, host("b", 0.5)]);
    (history, now)
}

#[test]
fn user_counts_are_recorded_only_on_request() {
    for should_record in [false, true] {
        let (history, now) = history_with_users(should_record);
        let figures = host_history(&history, now, "a").recent.figures;
        assert_eq!(figures.iter().any(|figure| figure.figure == "users"), should_record);
    }
}

#[test]
fn user_counts_are_not_sent_to_peers() {
    let mut requester = History::new(START.after(STEP_DURATION * 200), 24, true);
    let now = record_steps(&mut requester, 200..=210, &[host("a", 0.5), host("b", 0.5)]);
    let requester_id = host("b", 0.5).id;
    let (_, request) = requester.next_backfill_request(now, requester_id, || live(&[host("a", 0.5).id])).unwrap();
    let answer = |should_record| {
        let (mut responder, _) = history_with_users(should_record);
        responder.handle_backfill_message(now, requester_id, &request, &mut 0)
    };

    assert!(answer(true).len() > 1, "there must be readings before the end marker");
    assert_eq!(answer(true), answer(false));
}

/// A new daemon that has sent a request to a malicious peer.
fn history_with_malicious_peer() -> (History, Timestamp, NodeId) {
    let mut history = History::new(START.after(STEP_DURATION * 200), 24, false);
    let now = record_steps(&mut history, 200..=210, &[host("a", 0.5), host("b", 0.5)]);
    let malicious_peer = host("a", 0.5).id;
    history.next_backfill_request(now, host("b", 0.5).id, || live(&[malicious_peer])).unwrap();
    assert!(history.next_backfill_request(now, host("b", 0.5).id, Vec::new).is_none(), "the reply may be under way");
    (history, now, malicious_peer)
}

#[cfg(feature = "full-tests")]
#[test]
fn fetched_hosts_are_limited_and_unlisted() {
    let (mut history, now, malicious_peer) = history_with_malicious_peer();
    let mut responder = History::new(START, 24, false);
    let forged_hosts = |state| {
        (0..1_100_u32).map(move |id| HostView {
            id: NodeId::derive(id.to_be_bytes().into(), 9, 0),
            name: format!("x{id}").parse().unwrap(),
            state,
            ..host("x", 1.0)
        })
    };
    record_steps(&mut responder, 0..=120, &forged_hosts(HostState::Fresh).collect::<Vec<_>>());
    record_steps(&mut responder, 121..=210, &forged_hosts(HostState::Dead).collect::<Vec<_>>());
    while let Some((_, request)) = history.next_backfill_request(now, host("b", 0.5).id, || live(&[malicious_peer])) {
        for piece in responder.handle_backfill_message(now, malicious_peer, &request, &mut 0) {
            history.handle_backfill_message(now, malicious_peer, &piece, &mut 0);
        }
    }
    assert_eq!(history.logs.len(), excerpt::FETCHED_HOSTS_MAX);
    assert_eq!(history.query(now, &HistoryQuery::Then(0)).hosts.len(), 2);
}

#[test]
fn query_returns_newest_history_first_after_address_change() {
    let mut history = History::new(START, 24, false);
    record_steps(&mut history, 1..=10, &[host("a", 0.5)]);
    let moved = |id: u8| HostView { id: NodeId::from_bytes([id; 6]), ..host("a", 2.0) };
    for id in [0, 255] {
        let now = record_steps(&mut history, 11 + u32::from(id)..=12 + u32::from(id), &[moved(id)]);
        assert_eq!(host_history(&history, now, "a").recent.figures[0].mean.last(), Some(&Some(198)));
    }
}

#[test]
fn full_archive_takes_no_new_host() {
    let mut archive = Archive::new(DAY_HOURS + 1);
    archive.advance_to_hour(1);
    let mut hour = cell::Cell::default();
    hour.readings[0] = Some(cell::Reading { mean: 1.0, max: 1.0, weight: 1.0 });

    let ids = (0..=archive::HOSTS_MAX as u64).map(NodeId::from_u64);
    ids.clone().for_each(|id| archive.record_hour(id, 0, &hour));
    assert!(archive.hosts.into_keys().eq(ids.take(archive::HOSTS_MAX)));
}

#[test]
fn events_cannot_exceed_the_month() {
    let mut history = History::new(START, 24, false);
    record_steps(&mut history, 0..=0, &[host("a", 0.5)]);
    for number in 0..200 {
        let event = Event { step: FIRST_STEP - number, kind: EventKind::Drained, reason: &format!("{number:0100}") };
        history.store_event(host("a", 0.5).id, event);
    }
    assert!((8 << 10..=12 << 10).contains(&history.archive_bytes()), "{}", history.archive_bytes());
}

#[test]
fn open_problems_are_bounded() {
    let problem = |number| Problem { name: format!("p{number}"), severity: Severity::Warning, message: String::new() };
    let mut open_problems = BTreeMap::new();
    problems::update(0, (0..100).map(problem), &mut open_problems);
    assert_eq!(open_problems.len(), 32);
}

#[cfg(feature = "full-tests")]
#[test]
fn flood_of_new_hosts_does_not_evict_existing_history() {
    let mut history = History::new(START, 24, false);
    record_steps(&mut history, 0..=130, &[host("a", 0.5)]);
    let forged_hosts = (0..16_384_u32).map(|number| HostView {
        id: NodeId::derive(number.to_be_bytes().into(), 9, 0),
        name: format!("x{number}").parse().unwrap(),
        ..host("x", 0.5)
    });
    history.record_host_samples(START.after(STEP_DURATION * 131), forged_hosts.chain([host("a", 0.5)]));
    assert_eq!(history.hosts.len(), HOSTS_MAX);
    // Fetched readings of a host that has only a log find no room either.
    history.logs.insert(host("c", 0.5).id, HostLog::new(host("c", 0.5).name));
    history.add_readings(host("c", 0.5).id, &(FIRST_STEP..FIRST_STEP + 1), |_| cell::Readings::default());
    assert_eq!(history.hosts.len(), HOSTS_MAX);
    let now = START.after(STEP_DURATION * 131);
    assert_eq!(history.query(now, &HistoryQuery::Events).without, 16_384 - HOSTS_MAX as u32 + 1);
    assert_eq!(host_history(&history, now, "a").recent.figures[0].mean.len(), 120);
    // Ten minutes later there is room for new hosts.
    let now = record_steps(&mut history, 132..=260, &[host("a", 0.5), host("b", 0.5)]);
    assert_eq!((history.hosts.len(), history.query(now, &HistoryQuery::Events).without), (2, 0));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if cfg!(feature = "full-tests") { 256 } else { 32 }))]

    #[test]
    fn metric_encoding_error_is_bounded(value in 0.0_f64..1_500.0) {
        let round_trip = |metric: Metric, value| metric.decode(metric.encode(value)).unwrap();
        prop_assert!((round_trip(Metric::Load, value) - value).abs() <= 0.011 * value + 0.07);
        let percent = value / 15.0;
        prop_assert!((round_trip(Metric::Memory, percent) - percent).abs() <= 0.25);
    }

    #[test]
    fn malformed_backfill_messages_are_ignored(pieces in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..60), 1..9)) {
        let (mut history, now, malicious_peer) = history_with_malicious_peer();
        for piece in pieces {
            history.handle_backfill_message(now, malicious_peer, &BackfillMessage::Told(piece.clone().into()), &mut 0);
            history.handle_backfill_message(now, malicious_peer, &BackfillMessage::Asked(piece.into()), &mut 0);
        }
        let reply = history.query(now, &HistoryQuery::Events);
        prop_assert!(history.hosts.len() == 2 && reply.events.is_empty() && reply.heard_from.is_empty());
    }

    #[test]
    fn altered_excerpts_never_change_local_samples(changes in proptest::collection::vec(any::<(usize, u8)>(), 0..4)) {
        let (mut history, now, peer) = history_with_malicious_peer();
        let before = host_history(&history, now, "a").recent.figures.remove(0).mean;
        let mut responder = History::new(START, 24, false);
        record_steps(&mut responder, 0..=210, &host_with_checks(&[(HealthCheckLevel::Warning, "fan", "slow")]));
        let alter = |message: &BackfillMessage| {
            let mut bytes: Box<[u8]> = message.as_bytes().into();
            changes.iter().for_each(|(position, byte)| bytes[position % bytes.len()] = *byte);
            bytes
        };

        let (_, request) = history.next_backfill_request(now, peer, Vec::new).unwrap();
        responder.handle_backfill_message(now, peer, &BackfillMessage::Asked(alter(&request)), &mut 0);
        for piece in responder.handle_backfill_message(now, peer, &request, &mut 0) {
            history.handle_backfill_message(now, peer, &BackfillMessage::Told(alter(&piece)), &mut 0);
        }
        prop_assert!(host_history(&history, now, "a").recent.figures[0].mean.ends_with(&before));
        prop_assert!(history.summarise(now, HistoryPeriod::last(3_600)).total.up_percent <= Some(100.0));
        prop_assert!(History::new(now, 24, false).restore_from_bytes(now, &history.save(), Duration::ZERO).is_ok());
    }

    #[test]
    fn downsampled_means_match_samples_within_tolerance(loads in proptest::collection::vec(0.0_f64..8.0, 300..400)) {
        let mut history = History::new(START, 24, false);
        for (step, load) in loads.iter().enumerate() {
            history.record_host_samples(START.after(STEP_DURATION * step as u32), [host("a", *load)].into_iter());
        }
        let now = START.after(STEP_DURATION * (loads.len() as u32 - 1));
        let day = &host_history(&history, now, "a").day.figures[0].mean;
        for (cell, recorded) in day.iter().enumerate() {
            let samples = &loads[cell * STEPS_PER_CELL as usize..loads.len().min((cell + 1) * STEPS_PER_CELL as usize)];
            let mean = 100.0 * samples.iter().sum::<f64>() / samples.len() as f64;
            let recorded = f64::from(recorded.unwrap());
            prop_assert!((recorded - mean).abs() <= 0.034 * mean + 1.5, "{recorded} {mean}");
        }
    }
}

#[test]
fn downsampled_means_stay_accurate_after_buffer_wraps() {
    const DAY: u32 = 17_280;
    // The test also passes with 500 hosts, but takes a minute.
    let hosts = if cfg!(feature = "full-tests") { 50 } else { 3 };
    let views: Vec<HostView> = (0..hosts)
        .map(|number| HostView {
            id: NodeId::derive([10, 1, (number >> 8) as u8, number as u8].into(), 1, 0),
            name: format!("h{number}").parse().unwrap(),
            ..host("h", 0.0)
        })
        .collect();
    // Jobs start and end at a different rate on each host.
    let load = |index: usize, step: u32| f64::from((step / (37 + 11 * index as u32)) % 7) * 0.4;
    let mut history = History::new(START, 24, false);
    let last = DAY + 5 * STEPS_PER_CELL as u32 - 1;
    for step in 0..=last {
        let samples = views.iter().enumerate().map(|(index, view)| HostView {
            load1_hundredths: Some((load(index, step) * 100.0).round() as u32),
            ..view.clone()
        });
        history.record_host_samples(START.after(STEP_DURATION * step), samples);
    }
    for (index, view) in views.iter().enumerate() {
        let text = view.name.as_str();
        let day = &host_history(&history, START.after(STEP_DURATION * last), text).day.figures[0].mean;
        assert_eq!(day.len(), 288);
        for (cell, recorded) in day.iter().rev().enumerate() {
            let end = last + 1 - cell as u32 * STEPS_PER_CELL as u32;
            let mean = 100.0 * (end - STEPS_PER_CELL as u32..end).map(|step| load(index, step)).sum::<f64>()
                / STEPS_PER_CELL as usize as f64;
            let recorded = f64::from(recorded.unwrap());
            assert!((recorded - mean).abs() <= 0.034 * mean + 1.5, "{text}, cell {cell}: {recorded}, expected {mean}");
        }
    }
}
