//! What the archive keeps, its memory limit and its part of the history file.

use std::time::Duration;

use peermon::facts::{HealthCheckLevel, HealthCheckResult, HostFacts};
use peermon::history::{Contact, History};
use peermon::model::{HistoryPeriod, HistoryQuery, HistoryReply, HostState, HostView, NodeId};

use super::{CELL, DAY, HOUR, LAB, LAB_SECONDS, lab_hosts, record, time};
use crate::rows::{host, with_all_facts};

const MONTH: HistoryPeriod = HistoryPeriod::last(30 * DAY);

fn month_of(history: &History, now: u64, name: &str) -> HistoryReply {
    history.query_period(time(now), Some(&name.parse().unwrap()), MONTH)
}

fn hours_with_load(reply: &HistoryReply) -> usize {
    reply.hosts[0].day.figures[0].mean.iter().flatten().count()
}

fn restore(bytes: &[u8], hours: u16, saved_at: u64, age: u64) -> History {
    let now = time(saved_at + age);
    History::new(now, hours, false).restore_from_bytes(now, bytes, Duration::from_secs(age)).unwrap()
}

/// A host with GPUs and users, which crashes every night and has a new problem every hour.
fn restless_host(second: u64) -> HostView {
    let mut host = with_all_facts(host("node1.cs.example.edu"));
    host.state = match second % DAY / CELL {
        40 => HostState::Suspect,
        41 => HostState::Dead,
        _ => HostState::Fresh,
    };

    let check = HealthCheckResult::new(HealthCheckLevel::Warning, &format!("fan{}", second / HOUR), "turns too slowly");
    let mut facts = HostFacts::default();
    HealthCheckResult::add_results_to_facts(&[check], &mut facts);
    facts.metadata_facts.iter().for_each(|(number, bytes)| host.further.put(number, bytes));
    host
}

#[test]
fn month_fits_12_kib_with_nightly_reboots() {
    let [mut day, mut month] = [24, 720].map(|hours| History::new(time(0), hours, true));
    for start in (0..33 * DAY).step_by(DAY as usize) {
        for history in [&mut day, &mut month] {
            record(history, start..start + DAY, |second| vec![restless_host(second)]);
        }
        assert!(month.archive_bytes() <= 12 << 10, "{}", month.archive_bytes());
        assert!(month.save().len() - day.save().len() <= 12 << 10);
    }

    let now = 33 * DAY - CELL;
    let reply = month_of(&month, now, "node1.cs.example.edu");
    assert_eq!(reply.hosts[0].day.figures.len(), 5);
    assert_eq!(hours_with_load(&reply), 721);
    assert_eq!(reply.events.iter().filter(|event| event.what == "dead").count(), 30);

    let without_people = restore(&month.save(), 720, now, 0);
    assert_eq!(month_of(&without_people, now, "node1.cs.example.edu").hosts[0].day.figures.len(), 4);
}

#[test]
fn month_survives_long_shutdown() {
    let before = month_of(&LAB, LAB_SECONDS, "node3");
    assert_eq!(month_of(&restore(&LAB.save(), 720, LAB_SECONDS, 0), LAB_SECONDS, "node3"), before);

    let later = LAB_SECONDS + 3 * DAY;
    let restored = restore(&LAB.save(), 720, LAB_SECONDS, 3 * DAY);
    assert_eq!(hours_with_load(&month_of(&restored, later, "node3")), hours_with_load(&before));
    assert!(restored.query(time(later), &HistoryQuery::Then(0)).hosts.is_empty());
}

#[test]
fn file_without_archive_enters_month() {
    let mut day = History::new(time(0), 24, false);
    record(&mut day, 0..3 * DAY + 1, lab_hosts);
    let reply = month_of(&restore(&day.save(), 720, 3 * DAY, 2 * DAY), 5 * DAY, "node3");
    assert_eq!(hours_with_load(&reply), 24);
    assert_eq!(reply.since_seconds, 3 * DAY);
    assert_eq!(reply.events[0].what, "dead");
}

#[test]
fn shorter_retention_is_obeyed() {
    for hours in [12, 24, 36] {
        let history = restore(&LAB.save(), hours, LAB_SECONDS, 0);
        let reply = month_of(&history, LAB_SECONDS, "node3");
        assert_eq!(hours_with_load(&reply), usize::from(hours) + 1);
        assert!(reply.events.is_empty());
        assert!(history.query(time(LAB_SECONDS), &HistoryQuery::Then(37 * 3_600)).hosts.is_empty());
    }
}

#[test]
fn retired_hosts_free_their_memory() {
    let mut history = LAB.clone();
    record(&mut history, 41 * DAY..42 * DAY, |_| Vec::new());
    assert_eq!(history.archive_bytes(), 0);
}

#[test]
fn new_address_continues_history() {
    let mut history = History::new(time(0), 720, false);
    record(&mut history, 0..4 * DAY, |second| {
        vec![HostView { id: NodeId::from_bytes([(second / DAY) as u8; 6]), ..host("node1") }]
    });
    let summary = history.summarise(time(4 * DAY), MONTH);
    assert_eq!(summary.hosts.len(), 1);
    assert_eq!((summary.total.up_seconds, summary.total.up_percent), (4 * DAY - CELL + 5, Some(100.0)));
}

#[test]
fn isolation_is_not_downtime_of_peers() {
    let mut history = History::new(time(0), 720, false);
    let mut hosts = ["node1", "node2", "node3"].map(host);
    record(&mut history, 0..2 * DAY, |_| hosts.to_vec());
    history.set_contact(Contact { local_id: hosts[0].id, silence: Duration::from_secs(60), is_isolated: true });
    hosts[1..].iter_mut().for_each(|host| host.state = HostState::Dead);
    record(&mut history, 2 * DAY..4 * DAY, |_| hosts.to_vec());

    let summary = history.summarise(time(4 * DAY), HistoryPeriod::last(4 * DAY));
    let peer = &summary.hosts[1].usage;
    assert_eq!((peer.observed_percent.map(f64::round), peer.up_percent), (Some(50.0), Some(100.0)));
}

#[test]
fn damaged_archive_is_rejected_or_usable() {
    let now = time(4 * DAY + HOUR);
    let mut history = History::new(time(2 * DAY), 30, false);
    record(&mut history, 2 * DAY..4 * DAY + HOUR, |second| lab_hosts(second)[2..3].to_vec());
    let bytes = history.save();
    let open = |bytes: &[u8]| History::new(now, 30, false).restore_from_bytes(now, bytes, Duration::ZERO);
    assert_eq!(open(&bytes).unwrap().query_period(now, None, MONTH).events.len(), 1);

    let step = if cfg!(feature = "full-tests") { 1 } else { 7 };
    for position in (0..bytes.len()).step_by(step) {
        assert!(open(&bytes[..position]).is_err(), "cut at {position}");
        for mask in [0x01, 0x10, 0x80, 0xff] {
            let mut damaged = bytes.clone();
            damaged[position] ^= mask;
            let Ok(mut history) = open(&damaged) else { continue };

            history.record_host_samples(time(4 * DAY + 2 * HOUR), [host("node3")].into_iter());
            assert!(history.summarise(now, MONTH).total.up_percent.is_none_or(|percent| percent <= 100.0));
            assert_eq!(month_of(&history, 4 * DAY + 2 * HOUR, "node3").hosts.len(), 1);
            assert!(open(&history.save()).is_ok(), "byte {position} ^ {mask}");
        }
    }
}
