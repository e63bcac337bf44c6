//! Single incidents, with a sample every five seconds as in a daemon.

use peermon::history::{FileRole, HistoryFile};

use super::lab::Lab;
use super::truth::{Power, Truth};

pub const MINUTE: usize = 12;
pub const HOUR: usize = 60 * MINUTE;

pub fn play(truth: Truth) -> Lab {
    let end = truth.0[0].len();
    let mut lab = Lab::new(truth, 5);
    lab.run_until(end);
    lab
}

/// The events of `subject` according to `host`, each with the nearest minute.
pub fn story(lab: &mut Lab, host: usize, subject: usize) -> String {
    let events = lab.events(host, subject).into_iter();
    events.map(|(tick, what)| format!("{} {what}", (tick + MINUTE / 2) / MINUTE)).collect::<Vec<_>>().join(", ")
}

#[test]
fn absent_hosts_learn_of_crash() {
    let mut truth = Truth::idle(6, 130 * MINUTE);
    truth.set(2, 30 * MINUTE..43 * MINUTE, |moment| moment.is_out_of_memory = true);
    truth.set(2, 43 * MINUTE..103 * MINUTE, |moment| moment.power = Power::Crashed);
    truth.set(3, 20 * MINUTE..2 * HOUR, |moment| moment.power = Power::Off);
    truth.set(4, 20 * MINUTE..2 * HOUR, |moment| moment.power = Power::Asleep);
    truth.set(5, 0..2 * HOUR, |moment| moment.power = Power::NotInstalled);

    let mut lab = play(truth);
    for host in 0..6 {
        assert_eq!(story(&mut lab, host, 2), "30 warning, 43 dead, 103 back, 106 recovered", "node{host}");
        let summary = lab.summary(host, 0, lab.tick);
        assert_eq!(summary.hosts[2].usage.up_percent.unwrap().round(), 54.0, "node{host}");
        assert_eq!(summary.unobserved, []);
        assert!(host < 2 || !summary.heard_from.is_empty());
    }
}

#[test]
fn waking_host_blames_no_peer() {
    for hosts in [2, 4] {
        let mut truth = Truth::idle(hosts, 20 * MINUTE);
        truth.set(0, 10 * MINUTE..10 * MINUTE + 30, |moment| moment.power = Power::Asleep);
        assert_eq!(story(&mut play(truth), 0, 1), "");
    }
}

#[test]
fn unseen_shutdown_is_unknown_until_reported() {
    let mut truth = Truth::idle(3, 90 * MINUTE);
    truth.set(0, 10 * MINUTE..40 * MINUTE, |moment| moment.power = Power::Off);
    truth.set(1, 12 * MINUTE..40 * MINUTE + 8, |moment| moment.power = Power::Off);
    truth.set(2, 20 * MINUTE..80 * MINUTE, |moment| moment.power = Power::Off);

    let mut lab = Lab::new(truth, 5);
    lab.run_until(70 * MINUTE);
    assert_eq!(story(&mut lab, 0, 1), "12 left, 41 back");
    assert_eq!(story(&mut lab, 0, 2), "");
    let gaps = lab.summary(0, 0, lab.tick).unobserved;
    let gaps: Vec<_> =
        gaps.iter().map(|gap| (gap.name.as_str(), (gap.from_seconds - gap.until_seconds) / 60)).collect();
    assert_eq!(gaps, [("node2", 29)]);

    lab.run_until(90 * MINUTE);
    assert_eq!(story(&mut lab, 0, 2), "20 left, 80 back");
}

#[test]
fn host_lost_in_power_cut_is_dead() {
    let mut truth = Truth::idle(3, 40 * MINUTE);
    for (host, back) in [(0, 20), (1, 22), (2, 99)] {
        truth.set(host, 10 * MINUTE..back * MINUTE, |moment| moment.power = Power::Crashed);
    }
    let mut lab = play(truth);
    assert_eq!(story(&mut lab, 0, 1), "10 dead, 22 back");
    assert_eq!(story(&mut lab, 0, 2), "21 dead");
}

#[test]
fn lone_machine_remembers_its_crash() {
    let mut truth = Truth::idle(1, HOUR);
    truth.set(0, 4 * MINUTE..44 * MINUTE, |moment| moment.memory_percent = 99);
    truth.set(0, 44 * MINUTE - 1..44 * MINUTE, |moment| moment.is_out_of_memory = true);
    truth.set(0, 44 * MINUTE..50 * MINUTE, |moment| moment.power = Power::Crashed);

    let mut lab = play(truth);
    assert_eq!(story(&mut lab, 0, 0), "44 warning, 44 dead, 50 back, 53 recovered");
    let usage = lab.summary(0, 0, HOUR).hosts.remove(0).usage;
    assert_eq!((usage.memory_used_percent_max, usage.up_percent.map(f64::round)), (Some(99.0), Some(90.0)));
}

#[test]
fn zeroed_sector_is_noticed() {
    let mut truth = Truth::idle(3, HOUR);
    truth.set(0, 20 * MINUTE..21 * MINUTE, |moment| moment.power = Power::Off);
    let bytes = play(truth).machines[0].disk.remove(&FileRole::Current).unwrap();
    assert!(!HistoryFile::parse(&bytes).unwrap().is_cut_short);

    for start in (0..bytes.len() - 512).step_by(7) {
        let mut damaged = bytes.clone();
        damaged[start..start + 512].fill(0);
        assert!(HistoryFile::parse(&damaged).ok().is_none_or(|file| file.is_cut_short), "at {start}");
    }
}

/// A lone machine that is drained once, and then boots three times. In the first two, its clock is wrong for `ticks`.
fn story_with_wrong_clock(error_seconds: i64, ticks: usize) -> String {
    let mut truth = Truth::idle(1, 80 * MINUTE);
    truth.set(0, 5 * MINUTE..8 * MINUTE, |moment| moment.is_drained = true);
    for boot in [30, 50, 70].map(|minute| minute * MINUTE) {
        truth.set(0, boot - 10 * MINUTE..boot, |moment| moment.power = Power::Off);
        if boot < HOUR {
            truth.set(0, boot..boot + ticks, |moment| moment.clock_error_seconds = error_seconds);
        }
    }
    story(&mut play(truth), 0, 0)
}

#[test]
fn corrected_clock_moves_nothing() {
    for hours in [2, -2, 20 * 24, 60 * 24, -365 * 24] {
        let expected = "5 drained, 8 undrained, 20 left, 30 back, 40 left, 50 back, 60 left, 70 back";
        assert_eq!(story_with_wrong_clock(hours * 3_600, 4), expected, "{hours} h");
    }
}

#[test]
fn boots_in_wrong_year_erase_nothing() {
    for days in [60, 365, -3, -365] {
        assert_eq!(story_with_wrong_clock(days * 86_400, 10 * MINUTE), "5 drained, 8 undrained", "{days} d");
    }
}

#[test]
fn brief_free_gpu_counts_after_a_day() {
    // Each of two hosts has a free GPU for the same five minutes of every hour. The third is idle, but drained.
    let mut truth = Truth::idle(3, 48 * 60);
    for (tick, moment) in truth.0.iter_mut().flat_map(|host| host.iter_mut().enumerate()) {
        moment.taken_gpus = Some(if (7..12).contains(&(tick % 60)) { 3 } else { 4 });
    }
    truth.set(2, 0..48 * 60, |moment| {
        moment.taken_gpus = Some(0);
        moment.is_drained = true;
    });

    let mut lab = Lab::new(truth, 60);
    for end in [21 * 60, 48 * 60] {
        lab.run_until(end);
        let summary = lab.summary(0, 0, 20 * 60);
        for usage in [&summary.total, &summary.hosts[0].usage] {
            assert!((usage.gpus_all_busy_percent.unwrap() - 91.67).abs() < 0.3, "{usage:?}");
            assert_eq!(usage.gpu_utilization_percent_mean, Some(0.0));
        }
    }
}
