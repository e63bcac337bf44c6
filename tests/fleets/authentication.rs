//! Records that a malicious member forges for other hosts have no effect. The attacker is a real member: it has the
//! network key and its own signing key, and receives all gossip.

use std::cell::OnceCell;
use std::time::Duration;

use peermon::cluster::auth::{HASH_CHAIN_LENGTH, SessionKeys, report_mac, sign_metadata};
use peermon::facts::Load;
use peermon::model::{Age, Aged, Departure, HashLink, HostMetadata, Message, OriginProof, Record, Report, Version};
use peermon::sim::Fleet;

use super::{POLL_INTERVAL, converged_fleet, seconds};
use crate::fleet_ext::FleetExt;

const ATTACKER: usize = 3;
const VICTIM: usize = 7;

fn fresh_record(value: Record) -> Aged<Record> {
    Aged { age: Default::default(), value }
}

/// The victim's current metadata and report.
fn victim_records(fleet: &Fleet) -> (HostMetadata, Report) {
    let mut records = fleet.local_records(VICTIM).into_iter().map(|record| record.value);
    let (Some(Record::Card(metadata)), Some(Record::Report(report))) = (records.next(), records.next()) else {
        panic!("the victim is not running")
    };
    (*metadata, report)
}

/// The attacker sends `forge`'s records every second. No host may go missing, and the victim's row must stay correct.
#[track_caller]
fn check_no_effect(
    hosts: usize,
    interval: f64,
    duration: f64,
    case: &str,
    forge: impl Fn(&Fleet, u32) -> Vec<Aged<Record>>,
) {
    let mut fleet = converged_fleet(401, hosts, interval, 0);
    fleet.set_load(VICTIM, 321).run_rounds(2);
    let id = fleet.id(VICTIM);
    for second in 0..(duration as u32) {
        let records = forge(&fleet, second);
        fleet.broadcast_raw(ATTACKER, &Message::Bundle { records: records.clone() });
        fleet
            .broadcast_raw(ATTACKER, &Message::Handover { bits: 0, urgency: peermon::model::Urgency::Urgent, records });
        for _ in 0..20 {
            fleet.run(seconds(0.05));
            assert_eq!(fleet.missing_pairs(), 0, "{case}: {hosts} hosts, T = {interval} s, second {second}");
            for observer in 0..hosts {
                let view = fleet.host_as_seen_by(observer, id).expect("every host lists the victim");
                let row = (view.load1_hundredths, view.cores, view.name.as_str());
                assert_eq!(
                    row,
                    (Some(321), Some(8), "host-7"),
                    "{case}: {hosts} hosts, second {second}, at {observer}"
                );
            }
        }
    }
    assert_eq!(fleet.member(VICTIM).unwrap().id, id, "{case}: the victim must keep its ID");
}

#[test]
fn forged_metadata_is_rejected() {
    let tamper =
        |metadata: &HostMetadata| HostMetadata { name: "evil".parse().unwrap(), collector: true, ..metadata.clone() };
    let next_version =
        |metadata: &HostMetadata| Version { sequence: metadata.version.sequence + 1, ..metadata.version };
    check_no_effect(20, 5.0, 5.0, "changed, with its old signature", |fleet, _| {
        let (metadata, _) = victim_records(fleet);
        vec![fresh_record(Record::Card(Box::new(HostMetadata {
            version: next_version(&metadata),
            ..tamper(&metadata)
        })))]
    });
    // The forger uses its own keys, but the owner responds at that address in a different session.
    check_no_effect(20, 5.0, 5.0, "with other keys", |fleet, second| {
        let (metadata, report) = victim_records(fleet);
        let keys = SessionKeys::generate([second as u8; 32], true);
        let signed =
            OriginProof { key: keys.public_key().unwrap(), base: 0, anchor: HashLink::default(), signature: [0; 64] };
        let version = Version { incarnation: metadata.version.incarnation + 1 + u64::from(second), sequence: 1 };
        let mut forged =
            HostMetadata { version, session: keys.session(), signed: Some(Box::new(signed)), ..tamper(&metadata) };
        sign_metadata(&keys, &mut forged);
        vec![fresh_record(Record::Card(Box::new(forged))), fresh_record(Record::Report(report))]
    });
}

/// Of two records with one version, the table keeps the one that sorts first. Some of these sessions do.
#[test]
fn forged_session_of_equal_version_is_rejected() {
    check_no_effect(20, 5.0, 10.0, "with other keys and the same version", |fleet, second| {
        let (metadata, _) = victim_records(fleet);
        let keys = SessionKeys::generate([second as u8; 32], true);
        let signed =
            OriginProof { key: keys.public_key().unwrap(), base: 0, anchor: HashLink::default(), signature: [0; 64] };
        let mut forged = HostMetadata { session: keys.session(), signed: Some(Box::new(signed)), ..metadata };
        forged.name = "evil".parse().unwrap();
        sign_metadata(&keys, &mut forged);
        vec![fresh_record(Record::Card(Box::new(forged)))]
    });
}

#[test]
fn forged_or_altered_reports_are_rejected() {
    let idle = Load { load1_hundredths: Some(0), memory_available_mib: Some(1 << 20) };
    let next_version = |report: &Report| Version { sequence: report.version.sequence + 1, ..report.version };
    for hosts in [20, 40] {
        check_no_effect(hosts, 5.0, 6.0, "next report, with the previous hash link and with none", |fleet, _| {
            let (_, report) = victim_records(fleet);
            let forged = Report { version: next_version(&report), quick: idle.into(), ..report };
            [forged.clone(), Report { link: None, ..forged }]
                .map(|report| fresh_record(Record::Report(report)))
                .to_vec()
        });
    }
    for hosts in [20, 40] {
        check_no_effect(hosts, 5.0, 6.0, "current report with an age of one day", |fleet, _| {
            let (_, report) = victim_records(fleet);
            vec![Aged { age: Age::from_hundredths(8_640_000), value: Record::Report(report) }]
        });
    }
    check_no_effect(20, 5.0, 6.0, "current report with altered metrics", |fleet, _| {
        let (_, report) = victim_records(fleet);
        vec![fresh_record(Record::Report(Report { quick: idle.into(), ..report }))]
    });
}

#[test]
fn forged_report_age_does_not_suppress_new_report() {
    const INTERVAL: f64 = 5.0;
    let mut fleet = converged_fleet(404, 40, INTERVAL, 0);
    let id = fleet.id(VICTIM);
    for load in [100, 200, 300] {
        fleet.set_load(VICTIM, load);
        let (changed_at, mut last_version) = (fleet.elapsed(), victim_records(&fleet).1.version);
        let is_outdated = |fleet: &Fleet, observer| {
            fleet.host_as_seen_by(observer, id).expect("every host lists the victim").load1_hundredths != Some(load)
        };
        while (0..40).any(|observer| is_outdated(&fleet, observer)) {
            let (_, report) = victim_records(&fleet);
            if report.version > last_version {
                last_version = report.version;
                let aged_report = Aged { age: Age::from_hundredths(8_640_000), value: Record::Report(report) };
                fleet.broadcast_raw(ATTACKER, &Message::Bundle { records: vec![aged_report] });
            }
            fleet.run(seconds(0.001));
            assert!(fleet.elapsed() < changed_at + seconds(3.0 * INTERVAL), "load {load}");
        }
    }
}

#[test]
fn forged_departure_is_rejected() {
    for (hosts, interval) in [(20, 1.0), (20, 20.0), (40, 5.0)] {
        check_no_effect(hosts, interval, 5.0, "departures", |fleet, second| {
            // Each forgery has the version of a real departure, so that only its link can give it away.
            let departure = |host| {
                let Record::Card(metadata) = fleet.local_records(host).remove(0).value else { panic!("no metadata") };
                let sequence = metadata.signed.expect("the host signs its records").base + HASH_CHAIN_LENGTH;
                let version = Version { sequence, ..metadata.version };
                let end = (second % 2 == 0).then_some([7; 7]);
                fresh_record(Record::Departure(Departure { id: metadata.id, version, end, tail: Default::default() }))
            };
            fleet.live_hosts().filter(|host| *host != ATTACKER).map(departure).collect()
        });
    }
}

#[test]
fn false_suspicions_do_not_exclude_live_hosts() {
    for (hosts, interval) in [(20, 1.0), (20, 20.0), (40, 5.0), (100, 20.0)] {
        check_no_effect(hosts, interval, 10.0, "suspicions", |fleet, _| {
            let others = fleet.live_hosts().filter(|host| *host != ATTACKER);
            others.filter_map(|host| fleet.forge_suspicion(ATTACKER, host)).map(fresh_record).collect()
        });
    }
}

#[test]
fn colluding_peers_cannot_get_live_host_excluded() {
    check_no_effect(30, 5.0, 10.0, "suspicions of three", |fleet, _| {
        let attackers = [ATTACKER, ATTACKER + 1, ATTACKER + 2];
        let accusations = |attacker: usize| {
            fleet
                .live_hosts()
                .filter(move |host| *host != attacker)
                .filter_map(move |host| fleet.forge_suspicion(attacker, host))
        };
        attackers.into_iter().flat_map(accusations).map(fresh_record).collect()
    });
}

#[test]
fn replayed_suspicion_has_no_effect() {
    for (hosts, interval) in [(20, 20.0), (40, 5.0)] {
        let suspicion = OnceCell::new();
        check_no_effect(hosts, interval, 10.0, "an old suspicion", |fleet, _| {
            vec![fresh_record(
                suspicion.get_or_init(|| fleet.forge_suspicion(4, VICTIM).expect("both hosts are running")).clone(),
            )]
        });
    }
}

/// How long a killed host stays available while an attacker tries to keep it alive. The attacker holds back the
/// host's last records for `delay` seconds.
fn available_time_after_kill(seed: u64, hosts: usize, interval: f64, delay: f64) -> Duration {
    let mut fleet = converged_fleet(seed, hosts, interval, 0);
    let id = fleet.id(VICTIM);
    let ping_request = |target| Message::RequestPing { token: 1, target };
    // Tell all hosts that the attacker cannot hear the victim.
    for _ in 0..10 {
        fleet.broadcast_raw(ATTACKER, &ping_request(id)).run(seconds(0.5));
    }
    // Make the victim produce a report that only the attacker receives, by claiming that a peer is silent.
    for other in (0..hosts).filter(|other| ![ATTACKER, VICTIM].contains(other)) {
        fleet.block_one_way(VICTIM, other);
    }
    let (other_id, (_, before)) = (fleet.id(VICTIM + 1), victim_records(&fleet));
    while victim_records(&fleet).1.version == before.version {
        fleet.broadcast_raw(ATTACKER, &ping_request(other_id)).run(seconds(0.02));
    }
    let (metadata, report) = victim_records(&fleet);
    let next_version = Version { sequence: report.version.sequence + 1, ..report.version };
    let next_report = Report { version: next_version, ..report.clone() };
    let records = [Record::Card(Box::new(metadata)), Record::Report(report), Record::Report(next_report)]
        .map(fresh_record)
        .to_vec();
    fleet.kill(VICTIM);
    let (killed_at, mut available_for) = (fleet.elapsed(), Duration::ZERO);
    fleet.run(seconds(delay));
    while fleet.elapsed() < killed_at + Duration::from_secs(60) {
        fleet
            .broadcast_raw(ATTACKER, &ping_request(id))
            .broadcast_raw(ATTACKER, &Message::Bundle { records: records.clone() });
        for _ in 0..5 {
            fleet.run(seconds(0.1));
            available_for = if fleet.count_observers_seeing_available(id) > 0 {
                fleet.elapsed() - killed_at
            } else {
                available_for
            };
        }
    }
    available_for
}

#[test]
fn delayed_report_replay_cannot_keep_killed_host_available() {
    for (hosts, interval, delay) in [(20, 1.0, 0.0), (20, 20.0, 4.5), (60, 20.0, 0.0), (60, 20.0, 4.5)] {
        let available_for = available_time_after_kill(402, hosts, interval, delay);
        assert!(
            available_for <= seconds(6.0),
            "{hosts} hosts, T = {interval} s, replayed {delay} s later: {available_for:?}"
        );
    }
}

#[test]
fn lying_peer_cannot_keep_crashed_host_available() {
    for (hosts, interval, seed) in (3..=6).flat_map(|hosts| [1.0, 5.0, 20.0].map(|interval| (hosts, interval, 410))) {
        let mut fleet = converged_fleet(seed, hosts, interval, 0);
        let (attacker, victim) = (0, hosts - 1);
        fleet.forge_idle_reports(attacker).run_rounds(2);
        let id = fleet.id(victim);
        fleet.crash(victim).run(seconds(6.0));
        let still_listing: Vec<usize> = (1..victim)
            .filter(|observer| fleet.host_as_seen_by(*observer, id).is_some_and(|view| view.is_available()))
            .collect();
        assert_eq!(still_listing, [0; 0], "{hosts} hosts, T = {interval} s");
    }
}

#[test]
fn tampering_relay_is_detected_at_next_report() {
    let mut fleet = converged_fleet(403, 60, 5.0, 0);
    fleet.forge_idle_reports(ATTACKER).run_rounds(4);
    let attacker = fleet.member(ATTACKER).unwrap().address.ip();
    let detections: Vec<_> = (0..60).filter_map(|observer| fleet.forged_record_stats(observer)).collect();
    assert!(
        detections.len() >= 5 && detections.iter().all(|(count, source)| *count > 3 && *source == attacker),
        "{detections:?}"
    );
    // A modified report is accepted for at most one interval.
    fleet.crash(ATTACKER);
    let tables_are_correct = |fleet: &Fleet| {
        (0..60)
            .filter(|observer| *observer != ATTACKER)
            .all(|observer| fleet.table(observer).iter().all(|view| view.load1_hundredths != Some(0)))
    };
    assert!(fleet.run_until(seconds(2.0 * 5.0), POLL_INTERVAL, tables_are_correct).is_some());
}

/// A limit that docs/internals/cryptography.md describes.
#[test]
fn only_relay_can_alter_delayed_reports() {
    const OBSERVER: usize = 0;
    let mut fleet = converged_fleet(405, 8, 1.0, 0);
    fleet.set_load(VICTIM, 321).run_rounds(2);
    let id = fleet.id(VICTIM);

    // The owner goes on in a copy of the fleet, so only the attacker delivers its reports here.
    let mut owner_side = fleet.clone();
    fleet.crash(VICTIM);
    let mut withheld = next_report(&mut owner_side);
    for _ in 0..5 {
        let next = next_report(&mut owner_side);
        withheld.quick = Load { load1_hundredths: Some(0), memory_available_mib: Some(1024) }.into();
        let mac = report_mac(&next.link.unwrap().link, &withheld);
        withheld.link.as_mut().unwrap().mac = mac;

        fleet.broadcast_raw(ATTACKER, &Message::Bundle { records: vec![fresh_record(Record::Report(withheld))] });
        fleet.run_rounds(1);
        assert_eq!(fleet.host_as_seen_by(OBSERVER, id).unwrap().load1_hundredths, Some(0));
        withheld = next;
    }
    assert_eq!(fleet.forged_record_stats(OBSERVER), None);
}

/// Runs until the victim has issued another report.
fn next_report(fleet: &mut Fleet) -> Report {
    let version = victim_records(fleet).1.version;
    fleet.run_until(seconds(10.0), seconds(0.01), |fleet| victim_records(fleet).1.version > version).unwrap();
    victim_records(fleet).1
}
