//! Which alarms a host must raise and must not raise, given what it can know. A tick is a minute.

use std::ops::Range;

use super::lab::Lab;
use super::truth::{Power, Truth};
use super::weeks::{DAY, EVENT_TOLERANCE, HOUR};

/// The time that a host gets to question its peers, with one request per tick.
const SETTLING_TICKS: usize = 20;

/// Compares the hosts that `observer` now reports as down.
pub fn check_down_hosts(lab: &mut Lab, observer: usize) -> Vec<String> {
    let now = lab.tick - 1;
    let recent = &lab.truth.0[observer][now.saturating_sub(SETTLING_TICKS)..=now];
    if !recent.iter().all(|moment| moment.is_on() && moment.clock_error_seconds == 0) {
        return Vec::new();
    }

    let reported = lab.down_hosts(observer);
    let mut errors = Vec::new();
    for host in lab.truth.hosts() {
        match (is_alarm_due(&lab.truth, observer, host, now), reported.contains(&host)) {
            (Some(true), false) => errors.push(format!("false all-clear for node{host}")),
            (Some(false), true) => errors.push(format!("false alarm for node{host}")),
            _ => {}
        }
    }
    errors
}

/// `None` if the observer cannot know.
fn is_alarm_due(truth: &Truth, observer: usize, host: usize, now: usize) -> Option<bool> {
    let last_contact = (0..=now).rfind(|tick| truth.hears(observer, host, *tick));
    let Some(last_contact) = last_contact.filter(|tick| *tick < now) else { return Some(false) };
    let last_on = (0..=now).rfind(|tick| truth.0[host][*tick].is_on())?;
    if now - last_on > DAY + HOUR && !truth.peers(observer, now).is_empty() {
        return Some(false);
    }

    let last_seen = if last_on == now { last_contact } else { last_on };
    if now - last_seen >= DAY - EVENT_TOLERANCE {
        return None;
    }
    let has_left = truth.0[host][last_seen + 1].power == Power::Off;
    // A goodbye or a return beyond a partition does not reach this side.
    if has_left && (last_on == now || is_cut_off(truth, host, last_seen) && !truth.hears(observer, host, last_seen)) {
        return None;
    }
    let mut witnesses = truth.hosts().filter(|witness| {
        let power = truth.0[*witness][last_seen + 1].power;
        truth.hears(*witness, host, last_seen) && (power == Power::On || power == Power::Crashed && !has_left)
    });

    let was_absent = !truth.0[observer][last_seen].is_on();
    let can_know = witnesses.any(|witness| {
        let has_synced = was_absent && (now - SETTLING_TICKS..=now).all(|tick| truth.hears(observer, witness, tick));
        witness == observer || has_synced
    });
    can_know.then_some(!has_left)
}

/// Compares the `unreachable` and `isolated` events of `host` in `ticks`.
pub fn check_network_events(lab: &mut Lab, observer: usize, host: usize, ticks: Range<usize>) -> Vec<String> {
    let reported = lab.events(observer, host);
    let truth = &lab.truth;
    let mut errors = Vec::new();
    for (tick, what) in reported.iter().filter(|(tick, _)| ticks.contains(tick)) {
        let mut nearby = tick.saturating_sub(EVENT_TOLERANCE)..(tick + EVENT_TOLERANCE).min(ticks.end);
        let is_true = match what.as_str() {
            "unreachable" => nearby.any(|tick| is_cut_off(truth, host, tick)),
            "warning isolated" => nearby.any(|tick| is_isolated(truth, host, tick)),
            _ => continue,
        };
        if !is_true {
            errors.push(format!("node{host}: invented {what} at {tick}"));
        }
    }

    let last_isolation = reported.iter().rfind(|(_, what)| what.ends_with("isolated"));
    if last_isolation.is_some_and(|(_, what)| what == "warning isolated") && truth.0[host][ticks.end - 1].is_on() {
        errors.push(format!("node{host}: never recovered from {last_isolation:?}"));
    }

    for tick in ticks.start + 1..ticks.end - EVENT_TOLERANCE {
        if let Some(what) = due_network_event(truth, observer, host, tick)
            && !reported.iter().any(|event| event.1 == what && event.0.abs_diff(tick) <= EVENT_TOLERANCE)
        {
            errors.push(format!("node{host}: missed {what} at {tick}"));
        }
    }
    errors
}

fn is_cut_off(truth: &Truth, host: usize, tick: usize) -> bool {
    let own = truth.0[host][tick];
    own.is_on() && truth.0.iter().any(|other| other[tick].is_on() && other[tick].side != own.side)
}

/// Whether a host hears no peer, although not all have shut down.
fn is_isolated(truth: &Truth, host: usize, tick: usize) -> bool {
    let mut others = truth.hosts().filter(|other| *other != host).map(|other| truth.0[other][tick].power);
    truth.0[host][tick].is_on()
        && truth.peers(host, tick).is_empty()
        && others.any(|power| !matches!(power, Power::Off | Power::NotInstalled))
}

fn due_network_event(truth: &Truth, observer: usize, host: usize, tick: usize) -> Option<&'static str> {
    if observer != host && (truth.hears(observer, host, tick) || !truth.hears(observer, host, tick - 1)) {
        return None;
    }

    let mut following = tick..tick + EVENT_TOLERANCE;
    if observer != host {
        let lasts = following.all(|tick| truth.0[host][tick].is_on() && !truth.peers(observer, tick).is_empty());
        return lasts.then_some("unreachable");
    }

    if !following.all(|tick| is_isolated(truth, host, tick)) {
        return None;
    }
    let lost = truth.peers(host, tick - 1).into_iter().filter(|peer| truth.0[*peer][tick].power != Power::Off);
    (lost.count() > 1).then_some("warning isolated")
}
