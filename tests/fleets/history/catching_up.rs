//! What backfill and the journal cost in large labs. `--nocapture` prints the figures.

use std::time::Duration;

use peermon::history::{Contact, FileWrite, History, LivePeer, Recorder, STEP_DURATION};
use peermon::model::{HistoryPeriod, HostState, HostView, Timestamp};
use peermon::sim::Fleet;

use super::lab::row;
use super::truth::Moment;
use crate::unsigned_fleet;

const HOUR: u64 = 3_600;

/// The messages that a daemon queues between two samples.
const QUEUE_CAPACITY: usize = 256;

fn time(seconds: u64) -> Timestamp {
    Timestamp::ZERO.after(Duration::from_secs(seconds))
}

fn sample(history: &mut History, second: u64, local: &HostView, rows: impl Iterator<Item = HostView>) {
    history.set_contact(Contact { local_id: local.id, silence: Duration::ZERO, is_isolated: false });
    history.record_host_samples(time(second), rows);
}

/// The rows of a fleet whose first hosts are servers with GPUs.
fn rows(fleet: &Fleet, servers: usize) -> Vec<HostView> {
    let moment = |host| Moment { load: 3, taken_gpus: (host < servers).then_some(2), ..Moment::default() };
    (0..fleet.len()).map(|host| HostView { id: fleet.initial_host_id(host), ..row(host, &moment(host)) }).collect()
}

/// The history of each host at `morning`. The desktops were shut down after the first hour.
fn histories(rows: &[HostView], servers: usize, morning: u64) -> Vec<History> {
    let mut server = History::new(time(0), 720, false);
    server.set_sample_interval(Duration::from_secs(300));
    let mut saved = Vec::new();
    for second in (0..=morning).step_by(300) {
        let state = |host| if host < servers || second <= HOUR { HostState::Fresh } else { HostState::Left };
        let table = rows.iter().enumerate().map(|(host, row)| HostView { state: state(host), ..row.clone() });
        sample(&mut server, second, &rows[0], table);
        if second == HOUR {
            saved = server.save();
        }
    }

    let age = Duration::from_secs(morning - HOUR);
    let desktop = History::new(time(morning), 720, false).restore_from_bytes(time(morning), &saved, age).unwrap();
    (0..rows.len()).map(|host| if host < servers { server.clone() } else { desktop.clone() }).collect()
}

/// Lets all desktops fetch through the fleet's sessions, and returns the minutes until the last has everything.
fn minutes_to_catch_up(servers: usize, desktops: usize, hours_off: u64) -> u64 {
    let mut fleet = unsigned_fleet(1, servers + desktops, 20.0);
    let rows = rows(&fleet, servers);
    let morning = HOUR + hours_off * HOUR;
    let mut histories = histories(&rows, servers, morning);
    let started = fleet.elapsed();

    let mut behind: Vec<usize> = (servers..rows.len()).collect();
    let mut second = morning;
    while !behind.is_empty() {
        second += STEP_DURATION.as_secs();
        assert!(second < morning + HOUR, "{} hosts are still behind", behind.len());
        let uptime = |peer| if peer < servers { second } else { second - morning };

        for (host, history) in histories.iter_mut().enumerate() {
            sample(history, second, &rows[host], rows.iter().cloned());
            let mut pieces_sent = 0;
            for (sender, message) in fleet.take_backfill(host).into_iter().take(QUEUE_CAPACITY) {
                for piece in history.handle_backfill_message(time(second - 5), sender, &message, &mut pieces_sent) {
                    fleet.send_backfill(host, sender, piece);
                }
            }

            let peers = (0..rows.len()).filter(|peer| *peer != host);
            let peers = peers.map(|peer| LivePeer { id: rows[peer].id, uptime_seconds: uptime(peer) });
            if let Some((to, request)) = history.next_backfill_request(time(second), rows[host].id, || peers.collect())
            {
                fleet.send_backfill(host, to, request);
            }
        }
        fleet.run(STEP_DURATION);
        assert!(fleet.table(0).iter().all(|host| host.state == HostState::Fresh), "a report is late");

        let knows_all = |host: &mut usize| {
            histories[*host].summarise(time(second), HistoryPeriod::last(second)).unobserved.is_empty()
        };
        while second.is_multiple_of(60) && behind.pop_if(knows_all).is_some() {}
    }

    assert_eq!(fleet.suspicions_since(started).count(), 0);
    let minutes = (second - morning) / 60;
    println!("{desktops} desktops beside {servers} servers fetched {hours_off} hours within {minutes} minutes");
    minutes
}

#[test]
fn night_arrives_within_five_minutes() {
    for servers in [1, 8, 31] {
        assert!(minutes_to_catch_up(servers, 32 - servers, 15) <= 5);
    }
}

#[test]
fn monday_morning_delays_no_gossip() {
    assert!(minutes_to_catch_up(1, 300, 63) <= 30);
}

#[test]
fn journal_at_most_doubles_writes() {
    const HOSTS: usize = 300;
    let rows = rows(&Fleet::new(1).hosts(HOSTS), HOSTS);
    let mut recorder = Recorder::new(History::new(time(0), 720, false), time(0), 1_800_000_000);
    recorder.history.set_sample_interval(Duration::from_secs(300));

    // 2.1.0 wrote every hour. These are the bytes of a host's three columns alone, without and with the archive.
    for (day, released_bytes) in [(0, 3 * 696), (1, 3 * 696 + 7 * 697)] {
        let mut bytes = 0;
        for second in (day * 24 * HOUR..(day + 1) * 24 * HOUR).step_by(300) {
            sample(&mut recorder.history, second, &rows[0], rows.iter().cloned());
            for FileWrite::Append(data) | FileWrite::Replace(_, data) in recorder.due_writes() {
                bytes += data.len();
            }
        }
        println!("day {day}: {bytes} bytes, against at least {}", 24 * HOSTS * released_bytes);
        assert!(bytes <= 2 * 24 * HOSTS * released_bytes);
    }
}
