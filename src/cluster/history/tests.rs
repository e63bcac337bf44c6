use proptest::prelude::*;

use super::*;
use crate::facts::{Drain, HostFacts};
use crate::model::{Further, HostName, PastTalk};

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
        further: Further::default(),
    }
}

const BEGIN: Timestamp = Timestamp::from_micros(77);

/// Samples these hosts in each of `steps`.
fn look(history: &mut History, steps: std::ops::RangeInclusive<u32>, hosts: &[HostView]) -> Timestamp {
    for step in steps.clone() {
        history.note(BEGIN.after(STEP * step), hosts.iter().cloned());
    }
    BEGIN.after(STEP * *steps.end())
}

fn of(history: &History, now: Timestamp, name: &str) -> HostPast {
    history.tell(now, &PastQuestion::Host(name.parse().unwrap())).hosts.remove(0)
}

#[test]
fn the_last_minutes_are_kept_one_by_one_and_the_day_in_cells() {
    let mut history = History::new(BEGIN, 24, false);
    look(&mut history, 0..=180, &[host("a", 0.5)]);
    let now = look(&mut history, 181..=240, &[host("a", 2.0)]);
    let past = of(&history, now, "a");
    let load = &past.recent.figures[0];
    assert_eq!(
        (load.figure.as_str(), load.mean.len(), load.mean[0], load.mean[119]),
        ("load_percent", 120, Some(49), Some(198))
    );
    let day = &past.day.figures[0];
    assert_eq!(day.mean, [Some(49), Some(49), Some(49), Some(194), Some(198)], "the last one has just begun");
    assert_eq!(day.max, [Some(49), Some(49), Some(49), Some(198), Some(198)]);
    assert_eq!((past.day.step_seconds, past.day.ended_seconds, past.recent.step_seconds), (300, 0, 5));
    assert_eq!(past.recent.figures.len(), 2, "no GPUs, and no people");
}

#[test]
fn what_was_not_heard_is_a_gap_and_a_sleep_of_days_leaves_nothing_else() {
    let mut history = History::new(BEGIN, 24, false);
    look(&mut history, 0..=150, &[host("a", 0.5)]);
    let now = look(&mut history, 160..=160, &[host("a", 0.5)]);
    let recent = &of(&history, now, "a").recent.figures[0].mean;
    assert_eq!(recent.iter().filter(|value| value.is_none()).count(), 9);
    let dead = HostView { state: HostState::Dead, ..host("a", 0.5) };
    let now = look(&mut history, 161..=170, std::slice::from_ref(&dead));
    let past = of(&history, now, "a");
    assert_eq!((past.state.as_str(), past.recent.figures[0].mean.last()), ("dead", Some(&None)));
    // The host expires after a day and an hour, even if the daemon was suspended.
    let now = look(&mut history, 18_100..=18_100, &[host("b", 0.5)]);
    assert!(history.tell(now, &PastQuestion::Host("a".parse().unwrap())).hosts.is_empty());
    assert_eq!(of(&history, now, "b").recent.figures[0].mean, [Some(49)]);
}

#[test]
fn who_came_and_went_stands_in_the_diary_with_the_reason() {
    let mut history = History::new(BEGIN, 24, false);
    look(&mut history, 0..=10, &[host("a", 0.5)]);
    let mut facts = HostFacts::default();
    Drain::new("ada", "new disk", 60, Some(100)).tell(&mut facts);
    let drained = HostView { not_offered: true, further: facts.more_slow, ..host("a", 0.5) };
    look(&mut history, 11..=20, &[drained]);
    look(&mut history, 21..=30, &[host("a", 0.5), host("b", 1.0)]);
    let now = look(&mut history, 31..=40, &[host("a", 0.5), HostView { state: HostState::Left, ..host("b", 1.0) }]);
    let events = history.tell(now, &PastQuestion::Events).events;
    let events: Vec<String> = events
        .iter()
        .map(|event| format!("{} {} {} {}", event.ago_seconds, event.name, event.what, event.reason))
        .collect();
    assert_eq!(events, ["145 a drained new disk", "95 a undrained ", "95 b joined ", "45 b left "]);
    // The state a moment ago, and earlier.
    let then = |ago| {
        let hosts = history.tell(now, &PastQuestion::Then(ago)).hosts;
        hosts.iter().map(|host| format!("{} {}", host.name, host.state)).collect::<Vec<_>>()
    };
    assert_eq!(
        (then(60), then(120), then(180)),
        (vec!["a up".to_owned(), "b up".to_owned()], vec!["a drained".to_owned()], vec!["a up".to_owned()])
    );
}

#[test]
fn who_is_started_again_has_the_past_and_a_gap() {
    let mut history = History::new(BEGIN, 24, false);
    look(&mut history, 0..=130, &[host("a", 0.5), host("b", 1.0)]);
    let now = look(&mut history, 131..=140, &[host("a", 0.5), HostView { state: HostState::Dead, ..host("b", 1.0) }]);
    let before = (of(&history, now, "a"), history.tell(now, &PastQuestion::Events).events);
    // After a reboot, the boot clock differs.
    let start = Timestamp::from_micros(3_000_000);
    let new = || History::new(start, 24, false);
    let again = new().restored(start, &history.save(), Duration::ZERO).unwrap();
    assert_eq!((of(&again, start, "a"), again.tell(start, &PastQuestion::Events).events), before);
    let mut later = new().restored(start, &history.save(), STEP * 20).unwrap();
    later.note(start, [host("a", 0.5), host("b", 1.0), host("c", 0.0)].into_iter());
    let recent = &of(&later, start, "a").recent.figures[0].mean;
    assert_eq!(recent[99..], [vec![Some(49)], vec![None; 19], vec![Some(49)]].concat()[..21]);
    let events = later.tell(start, &PastQuestion::Events).events;
    let events: Vec<&str> = events.iter().map(|event| event.what.as_str()).collect();
    assert_eq!(events, ["dead", "back"], "c may have been there for long");
    assert!(new().restored(start, &history.save(), Duration::from_secs(90_000)).unwrap().hosts.is_empty());
    let error = |bytes: &[u8]| new().restored(start, bytes, Duration::ZERO).unwrap_err();
    assert_eq!(error(&history.save()[..900]), RestoreError::Damaged);
    assert_eq!(error(b"nonsense"), RestoreError::Damaged);
    assert_eq!(error(b"\xa1\x64form\x03"), RestoreError::Format(3));
}

#[test]
fn changed_retention_keeps_what_fits() {
    let mut history = History::new(BEGIN, 2, false);
    let mut now = BEGIN;
    for cell in 0..31 {
        now = look(&mut history, cell * 60..=cell * 60 + 59, &[host("a", f64::from(cell) / 10.0)]);
    }
    let day = |history: &History| -> Vec<u16> {
        of(history, now, "a").day.figures[0].mean.iter().flatten().copied().collect()
    };
    let restored = |hours| History::new(now, hours, false).restored(now, &history.save(), Duration::ZERO).unwrap();
    assert_eq!(day(&restored(1)), day(&history)[12..]);
    assert!(day(&restored(24)).ends_with(&day(&history)));
}

#[test]
fn events_survive_a_rename() {
    let mut history = History::new(BEGIN, 24, false);
    look(&mut history, 10..=20, &[host("a", 0.5)]);
    let name: HostName = "a.example.edu".parse().unwrap();
    let now = look(&mut history, 21..=22, &[HostView { name: name.clone(), ..host("a", 0.5) }]);
    assert_eq!(history.tell(now, &PastQuestion::Host(name)).events[0].what, "joined");
}

#[test]
fn backfill_continues_until_the_gap_is_covered() {
    let mut hosts = ["a", "b", "c", "d", "e", "f", "g", "h", "i"].map(|name| host(name, 0.5));
    hosts.sort_by_key(|host| host.id);
    // Seven peers have the last ten minutes; the eighth has the whole hour, so the ninth is not needed.
    let mut peers = [600, 600, 600, 600, 600, 600, 600, 0, 0].map(|first| {
        let mut peer = History::new(BEGIN.after(STEP * first), 1, false);
        look(&mut peer, first..=720, &hosts);
        peer
    });
    let (mut history, own) = (History::new(BEGIN.after(STEP * 720), 1, false), NodeId::from_bytes([0; 6]));
    let mut asked = Vec::new();
    for step in 720..=770 {
        let now = look(&mut history, step..=step, &hosts);
        let Some((to, request)) = history.ask(now, own, || hosts.iter().map(|host| host.id).collect()) else {
            continue;
        };
        let peer = hosts.iter().position(|host| host.id == to).unwrap();
        asked.push(peer);
        for piece in peers[peer].hear(now, own, &request, &mut 0) {
            history.hear(now, to, &piece, &mut 0);
        }
    }
    assert_eq!(asked, [0, 1, 2, 3, 4, 5, 6, 7]);
    assert_eq!(of(&history, BEGIN.after(STEP * 770), "a").day.figures[0].mean, [Some(49); 12]);
}

#[test]
fn who_died_while_nobody_looked_is_dead_and_then_nobody_knew() {
    let mut history = History::new(BEGIN, 24, false);
    look(&mut history, 1..=130, &[host("a", 0.5), host("b", 1.0)]);
    let start = Timestamp::from_micros(3_000_000);
    let new = History::new(start, 24, false);
    let mut again = new.restored(start, &history.save(), STEP * 20).unwrap();
    for step in 0..20 {
        again.note(start.after(STEP * step), [host("a", 0.5)].into_iter());
    }
    let now = start.after(STEP * 19);
    assert_eq!((of(&again, now, "a").state.as_str(), of(&again, now, "b").state.as_str()), ("up", "dead"));
    let events = again.tell(now, &PastQuestion::Events).events;
    assert_eq!(events.iter().map(|event| event.what.as_str()).collect::<Vec<_>>(), ["dead"]);
    let then = again.tell(now, &PastQuestion::Then(145)).hosts;
    assert!(then.len() == 2 && then.iter().all(|host| host.state == "unknown"), "{then:?}");
    // The first minutes are kept as well.
    assert_eq!(of(&again, now, "a").day.figures[0].mean[0], Some(49));
}

/// Runs backfill between two daemons that sample the same hosts. Returns the number of pieces and the end time.
fn meet(
    asker: &mut History,
    teller: &mut History,
    start: Timestamp,
    steps: u32,
    hosts: &[HostView],
) -> (usize, Timestamp) {
    let (own, neighbour) = (host("b", 0.0).id, host("a", 0.0).id);
    let mut pieces = 0;
    for step in 0..steps {
        let now = start.after(STEP * step);
        teller.note(now, hosts.iter().cloned());
        asker.note(now, hosts.iter().cloned());
        let Some((to, question)) = asker.ask(now, own, || vec![neighbour]) else { continue };
        assert_eq!(to, neighbour);
        let mut answered = 0;
        for piece in teller.hear(now, own, &question, &mut answered) {
            assert!(piece.as_bytes().len() <= 950 && answered <= 8);
            assert!(asker.hear(now, neighbour, &piece, &mut 0).is_empty());
            pieces += 1;
        }
    }
    (pieces, start.after(STEP * (steps - 1)))
}

#[test]
fn a_new_machine_is_told_the_last_day_by_one_neighbour_and_says_so() {
    let mut teller = History::new(BEGIN, 24, false);
    let there = |load| vec![host("a", load), host("b", 0.0), host("cc", load)];
    let dead = HostView { state: HostState::Dead, ..host("ddd", 1.0) };
    look(&mut teller, 0..=1_799, &[there(0.5), vec![host("ddd", 1.0)]].concat());
    look(&mut teller, 1_800..=3_599, &[there(2.0), vec![dead]].concat());
    // Start two minutes into one of the peer's cells.
    let start = BEGIN.after(STEP * 3_624);
    let mut asker = History::new(start, 24, false);
    let (pieces, now) = meet(&mut asker, &mut teller, start, 60, &there(2.0));
    assert!(pieces <= 8, "{pieces} for 4 hosts over 5 hours");

    let lab = asker.tell(now, &PastQuestion::Host("a".parse().unwrap()));
    assert_eq!((lab.heard_from.len(), lab.heard_from[0].name.as_str(), lab.since_seconds), (1, "a", 18_000 + 295));
    let told = &of(&teller, now, "a").day.figures[0];
    let heard = &lab.hosts[0].day.figures[0];
    // All cells except the first partial one and the current one.
    assert_eq!(heard.mean[..60], told.mean[..60]);
    assert_eq!(heard.max[..60], told.max[..60]);
    let gone = of(&asker, now, "ddd");
    assert_eq!((gone.state.as_str(), gone.day.figures[0].mean[3]), ("dead", Some(100)));
    let events = asker.tell(now, &PastQuestion::Events).events;
    assert_eq!(
        events.iter().map(|event| (event.name.as_str(), event.what.as_str())).collect::<Vec<_>>(),
        [("ddd", "dead")]
    );
    // Backfilled data is not recent data, and is not passed on.
    assert_eq!(lab.hosts[0].recent.figures[0].mean.iter().flatten().count(), 60);
    let later = now.after(STEP);
    let mut third = History::new(later, 24, false);
    let (_, now) = meet(&mut third, &mut asker, later, 60, &there(2.0));
    let known = of(&third, now, "a").day.figures[0].mean.iter().flatten().count();
    assert!(known <= 3, "five minutes of the second, and its own: {known}");
    // The source is saved too.
    let again = History::new(now, 24, false).restored(now, &asker.save(), Duration::ZERO).unwrap();
    assert_eq!(again.tell(now, &PastQuestion::Events).heard_from.len(), 1);
}

#[test]
fn who_was_away_for_hours_is_told_of_them_and_keeps_what_it_knew() {
    let (mut teller, mut before) = (History::new(BEGIN, 24, false), History::new(BEGIN, 24, false));
    let there = |load| vec![host("a", load), host("b", 0.0)];
    look(&mut before, 0..=600, &there(0.5));
    look(&mut teller, 0..=600, &there(4.0));
    look(&mut teller, 601..=1_200, &there(1.0));
    let start = BEGIN.after(STEP * 1_201);
    let mut asker = History::new(start, 24, false).restored(start, &before.save(), STEP * 601).unwrap();
    let (_, now) = meet(&mut asker, &mut teller, start, 120, &there(2.0));
    let day = &of(&asker, now, "a").day.figures[0].mean;
    assert_eq!((day[3], day[15], day[21]), (Some(49), Some(100), Some(198)), "{day:?}");
    // A short restart needs no backfill.
    let start = now.after(STEP);
    let mut upgraded = History::new(start, 24, false).restored(start, &asker.save(), STEP).unwrap();
    assert_eq!(meet(&mut upgraded, &mut teller, start, 60, &there(2.0)).0, 0);
}

#[test]
fn who_asks_another_newcomer_asks_the_next_one_too_and_who_is_alone_waits() {
    let (newcomer, old) = (host("a", 0.0).id, host("cc", 0.0).id);
    let there = [host("a", 0.5), host("b", 0.0), host("cc", 0.5)];
    let mut teller = History::new(BEGIN, 24, false);
    look(&mut teller, 0..=1_200, &there);
    let start = BEGIN.after(STEP * 1_200);
    let mut both = [History::new(start, 24, false), History::new(start, 24, false)];
    for step in 0..120 {
        let now = start.after(STEP * step);
        both.iter_mut().for_each(|one| one.note(now, there.iter().cloned()));
        teller.note(now, there.iter().cloned());
        let [asker, new] = &mut both;
        // No peer is available for over a minute.
        let living = || if step < 30 { Vec::new() } else { vec![newcomer, old] };
        let Some((to, question)) = asker.ask(now, host("b", 0.0).id, living) else { continue };
        let told = if to == old { &mut teller } else { &mut *new };
        for piece in told.hear(now, to, &question, &mut 0) {
            asker.hear(now, to, &piece, &mut 0);
        }
    }
    let told = both[0].tell(start.after(STEP * 119), &PastQuestion::Events).heard_from;
    assert_eq!(told.iter().map(|told| told.name.as_str()).collect::<Vec<_>>(), ["cc"]);
}

#[test]
fn a_neighbour_that_is_silent_is_left_for_the_next_one_and_after_five_nobody_is_asked() {
    let mut history = History::new(BEGIN, 24, false);
    let ids: Vec<NodeId> = (1..=9).map(|id| NodeId::from_bytes([id; 6])).collect();
    let mut asked = Vec::new();
    for step in 0..100 {
        let now = BEGIN.after(STEP * step);
        history.note(now, [host("a", 0.5)].into_iter());
        asked.extend(history.ask(now, ids[7], || ids.clone()).map(|(id, _)| id.as_bytes()[0]));
    }
    asked.dedup();
    assert_eq!(asked, [9, 1, 2, 3, 4]);
}

/// A new daemon that has sent a request to a malicious peer.
fn beside_a_liar() -> (History, Timestamp, NodeId) {
    let mut history = History::new(BEGIN.after(STEP * 200), 24, false);
    let now = look(&mut history, 200..=210, &[host("a", 0.5), host("b", 0.5)]);
    let liar = host("a", 0.5).id;
    history.ask(now, host("b", 0.5).id, || vec![liar]).unwrap();
    (history, now, liar)
}

#[test]
fn a_neighbour_that_invents_dead_hosts_is_believed_no_more_of_them_than_there_are_hosts() {
    let (mut history, now, liar) = beside_a_liar();
    let mut teller = History::new(BEGIN, 24, false);
    let invented = |state| {
        (0..200_u32).map(move |id| HostView {
            id: NodeId::derive(id.to_be_bytes().into(), 9, 0),
            name: format!("x{id}").parse().unwrap(),
            state,
            ..host("x", 1.0)
        })
    };
    look(&mut teller, 0..=120, &invented(HostState::Fresh).collect::<Vec<_>>());
    look(&mut teller, 121..=210, &invented(HostState::Dead).collect::<Vec<_>>());
    while let Some((_, question)) = history.ask(now, host("b", 0.5).id, || vec![liar]) {
        for piece in teller.hear(now, liar, &question, &mut 0) {
            history.hear(now, liar, &piece, &mut 0);
        }
    }
    assert_eq!(history.hosts.len(), 4);
}

#[test]
fn a_host_that_has_moved_shows_what_it_does_now() {
    let mut history = History::new(BEGIN, 24, false);
    look(&mut history, 1..=10, &[host("a", 0.5)]);
    let moved = |id: u8| HostView { id: NodeId::from_bytes([id; 6]), ..host("a", 2.0) };
    for id in [0, 255] {
        let now = look(&mut history, 11 + u32::from(id)..=12 + u32::from(id), &[moved(id)]);
        assert_eq!(of(&history, now, "a").recent.figures[0].mean.last(), Some(&Some(198)));
    }
}

#[test]
fn invented_hosts_take_no_room_from_those_who_were_there() {
    let mut history = History::new(BEGIN, 24, false);
    look(&mut history, 0..=130, &[host("a", 0.5)]);
    let invented = (0..16_384_u32).map(|number| HostView {
        id: NodeId::derive(number.to_be_bytes().into(), 9, 0),
        name: format!("x{number}").parse().unwrap(),
        ..host("x", 0.5)
    });
    history.note(BEGIN.after(STEP * 131), invented.chain([host("a", 0.5)]));
    assert_eq!(history.hosts.len(), HOSTS_MAX);
    let now = BEGIN.after(STEP * 131);
    assert_eq!(history.tell(now, &PastQuestion::Events).without, 16_384 - HOSTS_MAX as u32 + 1);
    assert_eq!(of(&history, now, "a").recent.figures[0].mean.len(), 120);
    // Ten minutes later there is room for new hosts.
    let now = look(&mut history, 132..=260, &[host("a", 0.5), host("b", 0.5)]);
    assert_eq!((history.hosts.len(), history.tell(now, &PastQuestion::Events).without), (2, 0));
}

proptest! {
    #[test]
    fn each_value_comes_back_within_what_its_scale_promises(value in 0.0_f64..1_500.0) {
        let back = |figure: Metric, value| figure.value(figure.byte(value)).unwrap();
        prop_assert!((back(Metric::Load, value) - value).abs() <= 0.011 * value + 0.07);
        let share = value / 15.0;
        prop_assert!((back(Metric::Memory, share) - share).abs() <= 0.25);
    }

    #[test]
    fn what_no_daemon_of_ours_says_changes_nothing(pieces in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..60), 1..9)) {
        let (mut history, now, liar) = beside_a_liar();
        for piece in pieces {
            history.hear(now, liar, &PastTalk::Told(piece.clone().into()), &mut 0);
            history.hear(now, liar, &PastTalk::Asked(piece.into()), &mut 0);
        }
        prop_assert!(history.hosts.len() == 2 && history.events.is_empty() && history.hearsay.is_empty());
    }

    #[test]
    fn arbitrary_columns_never_change_local_samples(
        columns in proptest::collection::vec(
            (any::<bool>(), 0_u8..4, any::<u32>(), 0_u8..4, prop_oneof![0_u32..9_000, any::<u32>()], any::<Vec<u8>>()),
            0..9,
        ),
    ) {
        let (mut history, now, liar) = beside_a_liar();
        let before = of(&history, now, "a").recent.figures;
        let mut out = crate::model::cbor::Writer::default();
        let first_position = |out: &mut crate::model::cbor::Writer| {
            out.array(2);
            out.id(NodeId::from_bytes([0; 6]));
            out.uint(0_u8);
        };
        out.array(4);
        first_position(&mut out);
        out.bool(true);
        first_position(&mut out);
        out.array(columns.len() + 1);
        // One valid column proves that the piece gets past the header.
        let valid = (true, 0, 0, 0, 600, vec![9, 9]);
        for (is_known, gone, heard, metric, ended, cells) in [valid].into_iter().chain(columns) {
            out.array(7);
            out.id(if is_known { liar } else { NodeId::from_bytes([heard as u8; 6]) });
            out.text("x");
            for number in [gone.into(), heard, metric.into(), ended] {
                out.uint(number);
            }
            out.bytes(&cells);
        }
        history.hear(now, liar, &PastTalk::Told(out.into_bytes().into()), &mut 0);
        prop_assert!(history.hearsay.len() == 1 && history.hosts.len() <= 4);
        for (old, new) in before.iter().zip(of(&history, now, "a").recent.figures) {
            prop_assert!(old.mean.iter().flatten().eq(new.mean.iter().flatten()));
        }
    }

    #[test]
    fn a_day_of_cells_is_within_a_step_of_the_truth(loads in proptest::collection::vec(0.0_f64..8.0, 300..400)) {
        let mut history = History::new(BEGIN, 24, false);
        for (step, load) in loads.iter().enumerate() {
            history.note(BEGIN.after(STEP * step as u32), [host("a", *load)].into_iter());
        }
        let now = BEGIN.after(STEP * (loads.len() as u32 - 1));
        let day = &of(&history, now, "a").day.figures[0].mean;
        for (cell, told) in day.iter().enumerate() {
            let truth = &loads[cell * CELL..loads.len().min((cell + 1) * CELL)];
            let mean = 100.0 * truth.iter().sum::<f64>() / truth.len() as f64;
            let told = f64::from(told.unwrap());
            prop_assert!((told - mean).abs() <= 0.034 * mean + 1.5, "{told} {mean}");
        }
    }
}

#[test]
fn after_a_day_and_more_each_cell_of_each_host_is_within_a_step_of_the_truth() {
    const DAY: u32 = 17_280;
    // The test also passes with 500 hosts, but takes ten times as long.
    let hosts = 50;
    let views: Vec<HostView> = (0..hosts)
        .map(|number| HostView {
            id: NodeId::derive([10, 1, (number >> 8) as u8, number as u8].into(), 1, 0),
            name: format!("h{number}").parse().unwrap(),
            ..host("h", 0.0)
        })
        .collect();
    // Jobs start and end at a different rate on each host.
    let load = |name: usize, step: u32| f64::from((step / (37 + 11 * name as u32)) % 7) * 0.4;
    let mut history = History::new(BEGIN, 24, false);
    let last = DAY + 5 * CELL as u32 - 1;
    for step in 0..=last {
        let now = views.iter().enumerate().map(|(name, view)| HostView {
            load1_hundredths: Some((load(name, step) * 100.0).round() as u32),
            ..view.clone()
        });
        history.note(BEGIN.after(STEP * step), now);
    }
    for (name, view) in views.iter().enumerate() {
        let text = view.name.as_str();
        let day = &of(&history, BEGIN.after(STEP * last), text).day.figures[0].mean;
        assert_eq!(day.len(), 288);
        for (cell, told) in day.iter().rev().enumerate() {
            let end = last + 1 - cell as u32 * CELL as u32;
            let mean = 100.0 * (end - CELL as u32..end).map(|step| load(name, step)).sum::<f64>() / CELL as f64;
            let told = f64::from(told.unwrap());
            assert!((told - mean).abs() <= 0.034 * mean + 1.5, "{text}, cell {cell}: {told}, and it was {mean}");
        }
    }
}
