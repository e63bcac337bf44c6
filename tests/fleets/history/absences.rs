//! What a host reports after it was stopped, suspended or isolated.

use super::incidents::{HOUR, MINUTE, play, story};
use super::lab::Lab;
use super::truth::{Power, Truth};

/// The power fails after two minutes. Host 0 lasts for two more and then stops with `power`. Hosts boot at these minutes.
fn power_cut_with_ups(power: Power, boots: [usize; 4]) -> Truth {
    let mut truth = Truth::idle(4, 23 * MINUTE);
    truth.set(0, 4 * MINUTE..boots[0] * MINUTE, |moment| moment.power = power);
    for (host, boot) in boots.into_iter().enumerate().skip(1) {
        truth.set(host, 2 * MINUTE..boot * MINUTE, |moment| moment.power = Power::Crashed);
    }
    truth
}

#[test]
fn missing_host_outlasts_watchers_absence() {
    for power in [Power::Off, Power::Crashed, Power::Asleep] {
        let mut truth = power_cut_with_ups(power, [20, 20, 20, 99]);
        truth.set(0, 20 * MINUTE + 3..20 * MINUTE + 4, |moment| moment.power = Power::Off);
        let mut lab = play(truth);
        assert_eq!(lab.down_hosts(0), [3], "{power:?}");
        assert!(story(&mut lab, 0, 3).ends_with("dead"), "{power:?}");
    }
}

#[test]
fn sole_survivor_reports_all_peers() {
    for (seed_count, subject, events) in [(1, 3, "21 dead"), (2, 0, "2 warning isolated, 4 left, 20 back")] {
        let mut lab = Lab::new(power_cut_with_ups(Power::Off, [20, 99, 99, 99]), 5);
        lab.seed_count = seed_count;
        lab.run_until(23 * MINUTE);
        assert_eq!(lab.down_hosts(0), [1, 2, 3]);
        assert_eq!(story(&mut lab, 0, subject), events);
    }
}

#[test]
fn dead_host_outlasts_suspend_of_all() {
    let mut truth = Truth::idle(3, 125 * MINUTE);
    truth.set(2, 2 * MINUTE..3 * HOUR, |moment| moment.power = Power::Crashed);
    for host in [0, 1] {
        truth.set(host, 3 * MINUTE..123 * MINUTE, |moment| moment.power = Power::Asleep);
    }
    assert_eq!(play(truth).down_hosts(0), [2]);
}

#[test]
fn peers_get_time_for_common_reboot() {
    let mut truth = Truth::idle(3, 16 * MINUTE);
    truth.set(0, 2 * MINUTE..4 * MINUTE, |moment| moment.power = Power::Off);
    truth.set(1, 3 * MINUTE..12 * MINUTE, |moment| moment.power = Power::Off);
    truth.set(2, 3 * MINUTE..HOUR, |moment| moment.power = Power::Crashed);

    let mut lab = Lab::new(truth, 5);
    lab.run_until(11 * MINUTE);
    assert!(lab.down_hosts(0).is_empty());
    lab.run_until(16 * MINUTE);
    assert_eq!(lab.down_hosts(0), [2]);
}

#[test]
fn first_desktop_misses_only_the_server() {
    for power in [Power::Off, Power::Asleep] {
        // A tick is a minute. Host 1 shuts down after host 0 each day, and the server crashes in the second night.
        let mut truth = Truth::idle(3, 49 * 60);
        for day in [0, 24 * 60] {
            truth.set(0, day + 60..day + 24 * 60, |moment| moment.power = power);
            truth.set(1, day + 70..day + 24 * 60 + 30, |moment| moment.power = Power::Off);
        }
        truth.set(2, 26 * 60..49 * 60, |moment| moment.power = Power::Crashed);

        let mut lab = Lab::new(truth, 60);
        lab.run_until(48 * 60 + 20);
        assert_eq!(lab.down_hosts(0), [2], "{power:?}");
    }
}

#[test]
fn goodbye_during_isolation_is_never_death() {
    let mut truth = Truth::idle(3, 31 * MINUTE);
    truth.set(0, 6 * MINUTE..28 * MINUTE, |moment| moment.side = 1);
    truth.set(2, 7 * MINUTE..HOUR, |moment| moment.power = Power::Off);

    let mut lab = Lab::new(truth, 5);
    for end in 28 * MINUTE..31 * MINUTE {
        lab.run_until(end);
        assert!(!story(&mut lab, 0, 2).contains("dead"));
    }
    assert!(lab.down_hosts(0).is_empty());
}

#[test]
fn exchanged_addresses_exchange_no_history() {
    let mut truth = Truth::idle(3, 35 * MINUTE);
    truth.set(1, 0..HOUR, |moment| moment.load = 8);
    truth.set(1, 6 * MINUTE..30 * MINUTE, |moment| moment.power = Power::Off);
    truth.set(2, 8 * MINUTE..32 * MINUTE, |moment| moment.power = Power::Off);
    truth.set(1, 20 * MINUTE..HOUR, |moment| moment.address = Some(2));
    truth.set(2, 20 * MINUTE..HOUR, |moment| moment.address = Some(1));

    let mut lab = play(truth);
    for host in 0..3 {
        assert_eq!(story(&mut lab, host, 1), "6 left, 30 back", "node{host}");
        assert_eq!(story(&mut lab, host, 2), "8 left, 32 back", "node{host}");
        let hosts = lab.summary(host, 0, lab.tick).hosts;
        assert_eq!([1, 2].map(|index| hosts[index].usage.load1_mean.unwrap().round()), [8.0, 0.0], "node{host}");
    }
}

#[test]
fn full_disk_is_no_crash() {
    for (full_from, power, what) in [(3, Power::Off, "left"), (16, Power::Off, "left"), (3, Power::Crashed, "dead")] {
        let mut truth = Truth::idle(3, 23 * MINUTE);
        truth.set(0, full_from * MINUTE..HOUR, |moment| moment.is_disk_full = true);
        truth.set(0, 18 * MINUTE..19 * MINUTE, |moment| moment.power = power);
        truth.set(2, 0..19 * MINUTE, |moment| moment.power = Power::NotInstalled);

        let mut lab = play(truth);
        for host in 0..3 {
            assert_eq!(story(&mut lab, host, 0), format!("18 {what}, 19 back"), "node{host}, from {full_from}");
        }
    }
}
