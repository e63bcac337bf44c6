//! Whose word it is: what a member that went mad says in the name of others counts for nothing. It is a real one, has the
//! network's key and its own, and hears all that any member hears.

use std::cell::OnceCell;
use std::time::Duration;

use peermon::cluster::auth::{SessionKeys, sign_card};
use peermon::cluster::sim::Fleet;
use peermon::facts::Load;
use peermon::model::{Age, Aged, Card, Departure, HashLink, Inquiry, Message, Record, Report, Signed, Version};

use super::{GLANCE, seconds, settled};

const LIAR: usize = 3;
const VICTIM: usize = 7;

fn now(value: Record) -> Aged<Record> {
    Aged { age: Default::default(), value }
}

/// Card and report of the victim, as they are now.
fn said(fleet: &Fleet) -> (Card, Report) {
    let mut records = fleet.introduction(VICTIM).into_iter().map(|record| record.value);
    let (Some(Record::Card(card)), Some(Record::Report(report))) = (records.next(), records.next()) else {
        panic!("it runs")
    };
    (*card, report)
}

/// The liar says `lie` each second for `span`. Nobody ever misses anybody, or shows the victim otherwise than it is.
#[track_caller]
fn check_no_effect(hosts: usize, interval: f64, span: f64, case: &str, lie: impl Fn(&Fleet, u32) -> Vec<Aged<Record>>) {
    let mut fleet = settled(401, hosts, interval, 0);
    fleet.set_load(VICTIM, 321).run_rounds(2);
    let id = fleet.id(VICTIM);
    for turn in 0..(span as u32) {
        let records = lie(&fleet, turn);
        fleet.speak(LIAR, &Message::Bundle { records: records.clone() });
        fleet.speak(LIAR, &Message::Handover { bits: 0, urgency: peermon::model::Urgency::Urgent, records });
        for _ in 0..20 {
            fleet.run(seconds(0.05));
            assert_eq!(fleet.missing_pairs(), 0, "{case}: {hosts} hosts, T = {interval} s, turn {turn}");
            for who in 0..hosts {
                let view = fleet.view(who, id).expect("nobody misses it");
                let shown = (view.load1_hundredths, view.cores, view.name.as_str());
                assert_eq!(shown, (Some(321), Some(8), "host-7"), "{case}: {hosts} hosts, turn {turn}, at {who}");
            }
        }
    }
    assert_eq!(fleet.member(VICTIM).unwrap().id, id, "{case}: it keeps its id");
}

#[test]
fn nobody_makes_or_changes_the_card_of_another() {
    let spoil = |card: &Card| Card { name: "evil".parse().unwrap(), collector: true, ..card.clone() };
    let next = |card: &Card| Version { sequence: card.version.sequence + 1, ..card.version };
    check_no_effect(20, 5.0, 5.0, "changed, with its old signature", |fleet, _| {
        let (card, _) = said(fleet);
        vec![now(Record::Card(Box::new(Card { version: next(&card), ..spoil(&card) })))]
    });
    // A forger elsewhere, with keys of its own: the owner answers at that address, in another session.
    check_no_effect(20, 5.0, 5.0, "with other keys", |fleet, turn| {
        let (card, report) = said(fleet);
        let keys = SessionKeys::draw([turn as u8; 32], true);
        let signed = Signed { key: keys.public().unwrap(), base: 0, anchor: HashLink::default(), signature: [0; 64] };
        let version = Version { incarnation: card.version.incarnation + 1 + u64::from(turn), sequence: 1 };
        let mut forged = Card { version, session: keys.session(), signed: Some(Box::new(signed)), ..spoil(&card) };
        sign_card(&keys, &mut forged);
        vec![now(Record::Card(Box::new(forged))), now(Record::Report(report))]
    });
}

#[test]
fn nobody_makes_the_next_report_of_another_or_changes_what_all_have_heard_from_it() {
    let idle = Load { load1_hundredths: Some(0), memory_available_mib: Some(1 << 20) };
    let next = |report: &Report| Version { sequence: report.version.sequence + 1, ..report.version };
    for hosts in [20, 40] {
        check_no_effect(hosts, 5.0, 6.0, "the next one, with the link of the last one, and without any", |fleet, _| {
            let (_, report) = said(fleet);
            let forged = Report { version: next(&report), quick: idle.into(), ..report };
            [forged.clone(), Report { link: None, ..forged }].map(|report| now(Record::Report(report))).to_vec()
        });
    }
    for hosts in [20, 40] {
        check_no_effect(hosts, 5.0, 6.0, "the present one, said to be a day old", |fleet, _| {
            let (_, report) = said(fleet);
            vec![Aged { age: Age::from_hundredths(8_640_000), value: Record::Report(report) }]
        });
    }
    check_no_effect(20, 5.0, 6.0, "the present one with other figures", |fleet, _| {
        let (_, report) = said(fleet);
        vec![now(Record::Report(Report { quick: idle.into(), ..report }))]
    });
}

#[test]
fn what_a_host_says_next_arrives_though_somebody_tells_it_first_as_a_day_old() {
    const INTERVAL: f64 = 5.0;
    let mut fleet = settled(404, 40, INTERVAL, 0);
    let id = fleet.id(VICTIM);
    for load in [100, 200, 300] {
        fleet.set_load(VICTIM, load);
        let (changed, mut told) = (fleet.elapsed(), said(&fleet).1.version);
        let lacks = |fleet: &Fleet, who| fleet.view(who, id).expect("nobody misses it").load1_hundredths != Some(load);
        while (0..40).any(|who| lacks(&fleet, who)) {
            let (_, report) = said(&fleet);
            if report.version > told {
                told = report.version;
                let old = Aged { age: Age::from_hundredths(8_640_000), value: Record::Report(report) };
                fleet.speak(LIAR, &Message::Bundle { records: vec![old] });
            }
            fleet.run(seconds(0.001));
            assert!(fleet.elapsed() < changed + seconds(3.0 * INTERVAL), "load {load}");
        }
    }
}

#[test]
fn nobody_says_goodbye_for_another() {
    for (hosts, interval) in [(20, 1.0), (20, 20.0), (40, 5.0)] {
        check_no_effect(hosts, interval, 5.0, "departures", |fleet, turn| {
            let others = fleet.living().filter(|host| *host != LIAR).filter_map(|host| fleet.member(host));
            let leave = |id| {
                let version = Version { incarnation: 1_800_000_000, sequence: 1_000 + turn };
                let end = (turn % 2 == 0).then_some([7; 7]);
                now(Record::Departure(Departure { id, version, end, tail: Default::default() }))
            };
            others.map(|member| leave(member.id)).collect()
        });
    }
}

#[test]
fn a_member_that_accuses_all_others_each_second_takes_nobody_from_any_table() {
    for (hosts, interval) in [(20, 1.0), (20, 20.0), (40, 5.0), (100, 20.0)] {
        check_no_effect(hosts, interval, 10.0, "suspicions", |fleet, _| {
            let others = fleet.living().filter(|host| *host != LIAR);
            others.filter_map(|host| fleet.accusation(LIAR, host)).map(now).collect()
        });
    }
}

#[test]
fn three_of_thirty_that_accuse_all_others_together_take_nobody_from_any_table() {
    check_no_effect(30, 5.0, 10.0, "suspicions of three", |fleet, _| {
        let liars = [LIAR, LIAR + 1, LIAR + 2];
        let accused = |liar: usize| {
            fleet.living().filter(move |host| *host != liar).filter_map(move |host| fleet.accusation(liar, host))
        };
        liars.into_iter().flat_map(accused).map(now).collect()
    });
}

#[test]
fn nobody_raises_the_suspicion_of_another_again() {
    for (hosts, interval) in [(20, 20.0), (40, 5.0)] {
        let raised = OnceCell::new();
        check_no_effect(hosts, interval, 10.0, "an old suspicion", |fleet, _| {
            vec![now(raised.get_or_init(|| fleet.accusation(4, VICTIM).expect("both run")).clone())]
        });
    }
}

/// How long a host of so many is offered after it was killed, where a liar does what it can to keep it alive. What it alone
/// has of the host it tells so many seconds later.
fn offered_after_its_end(seed: u64, hosts: usize, interval: f64, late: f64) -> Duration {
    let mut fleet = settled(seed, hosts, interval, 0);
    let id = fleet.id(VICTIM);
    let deaf = |id| Message::Inquire(Inquiry { token: 1, suspect: id, silence: Age::default() });
    // Everybody hears that the victim does not hear it.
    for _ in 0..10 {
        fleet.speak(LIAR, &deaf(id)).run(seconds(0.5));
    }
    // And the victim that somebody does not hear it: so it makes a report for the liar, and nobody else gets it.
    for other in (0..hosts).filter(|other| ![LIAR, VICTIM].contains(other)) {
        fleet.block(VICTIM, other);
    }
    let (someone, (_, before)) = (fleet.id(VICTIM + 1), said(&fleet));
    while said(&fleet).1.version == before.version {
        fleet.speak(LIAR, &deaf(someone)).run(seconds(0.02));
    }
    let (card, report) = said(&fleet);
    let next = Version { sequence: report.version.sequence + 1, ..report.version };
    let next = Report { version: next, ..report.clone() };
    let records = [Record::Card(Box::new(card)), Record::Report(report), Record::Report(next)].map(now).to_vec();
    fleet.kill(VICTIM);
    let (killed, mut offered) = (fleet.elapsed(), Duration::ZERO);
    fleet.run(seconds(late));
    while fleet.elapsed() < killed + Duration::from_secs(60) {
        fleet.speak(LIAR, &deaf(id)).speak(LIAR, &Message::Bundle { records: records.clone() });
        for _ in 0..5 {
            fleet.run(seconds(0.1));
            offered = if fleet.offered_by(id) > 0 { fleet.elapsed() - killed } else { offered };
        }
    }
    offered
}

#[test]
fn nobody_keeps_a_killed_host_alive_for_more_than_6_seconds() {
    for (hosts, interval, late) in [(20, 1.0, 0.0), (20, 20.0, 4.5), (60, 20.0, 0.0), (60, 20.0, 4.5)] {
        let offered = offered_after_its_end(402, hosts, interval, late);
        assert!(offered <= seconds(6.0), "{hosts} hosts, T = {interval} s, told {late} s later: {offered:?}");
    }
}

#[test]
fn nobody_keeps_a_crashed_host_alive_by_saying_that_it_answers() {
    for (hosts, interval, seed) in (3..=6).flat_map(|hosts| [1.0, 5.0, 20.0].map(|interval| (hosts, interval, 410))) {
        let mut fleet = settled(seed, hosts, interval, 0);
        let (liar, victim) = (0, hosts - 1);
        fleet.lie_about_others(liar).run_rounds(2);
        let id = fleet.id(victim);
        fleet.crash(victim).run(seconds(6.0));
        let offering: Vec<usize> =
            (1..victim).filter(|who| fleet.view(*who, id).is_some_and(|view| view.is_offered())).collect();
        assert_eq!(offering, [0; 0], "{hosts} hosts, T = {interval} s");
    }
}

#[test]
fn a_relay_that_changes_figures_is_found_out_when_the_next_report_comes() {
    let mut fleet = settled(403, 60, 5.0, 0);
    fleet.lie_about_others(LIAR).run_rounds(4);
    let liar = fleet.member(LIAR).unwrap().address.ip();
    let found: Vec<_> = (0..60).filter_map(|who| fleet.forgeries(who)).collect();
    assert!(found.len() >= 5 && found.iter().all(|(count, by)| *count > 3 && *by == liar), "{found:?}");
    // What it changed is believed for an interval at most.
    fleet.crash(LIAR);
    let is_right = |fleet: &Fleet| {
        (0..60)
            .filter(|who| *who != LIAR)
            .all(|who| fleet.table(who).iter().all(|view| view.load1_hundredths != Some(0)))
    };
    assert!(fleet.run_until(seconds(2.0 * 5.0), GLANCE, is_right).is_some());
}
