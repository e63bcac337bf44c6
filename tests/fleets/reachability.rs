//! Hosts that do not all reach each other: split networks with a host between them, firewalls, single links.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use peermon::cluster::sim::Fleet;
use peermon::model::Timestamp;

use super::{seconds, settled};

/// Who does not reach whom.
#[derive(Clone, Copy, Debug)]
enum Shape {
    /// Two halves, and host 0 between them.
    Halves,
    /// Ten of twenty reach all; the others reach only those ten.
    TenReachAll,
    /// The last host reaches only host 0.
    OneIsHeardByOne,
    /// Hosts 1 and 2 do not reach each other.
    OneLink,
}

const SHAPES: [Shape; 4] = [Shape::Halves, Shape::TenReachAll, Shape::OneIsHeardByOne, Shape::OneLink];

impl Shape {
    fn is_cut(self, one: usize, other: usize, hosts: usize) -> bool {
        let (low, high) = (one.min(other), one.max(other));
        match self {
            Self::Halves => low > 0 && low < hosts / 2 && high >= hosts / 2,
            Self::TenReachAll => low >= hosts / 2,
            Self::OneIsHeardByOne => high == hosts - 1 && low > 0,
            Self::OneLink => (low, high) == (1, 2),
        }
    }

    fn cut(self, fleet: &mut Fleet) {
        let hosts = fleet.len();
        for (one, other) in pairs(0..hosts) {
            if self.is_cut(one, other, hosts) {
                fleet.cut(one, other);
            }
        }
    }
}

fn pairs(hosts: Range<usize>) -> impl Iterator<Item = (usize, usize)> {
    hosts.clone().flat_map(move |one| (one + 1..hosts.end).map(move |other| (one, other)))
}

/// Looks of hosts at hosts that they reach, and how many of them found the other one not offered.
fn look(fleet: &mut Fleet, shape: Shape, span: Duration) -> (u64, u64, BTreeMap<(usize, usize), u64>) {
    let (mut looks, mut missing) = (0, 0);
    let mut lacking = BTreeMap::new();
    let end = fleet.elapsed() + span;
    let hosts = fleet.len();
    while fleet.elapsed() < end {
        fleet.run(seconds(0.05));
        for (one, other) in pairs(0..hosts).filter(|(one, other)| !shape.is_cut(*one, *other, hosts)) {
            for (who, about) in [(one, other), (other, one)] {
                looks += 1;
                if !fleet.offers(who, fleet.id(about)) {
                    missing += 1;
                    *lacking.entry((who, about)).or_default() += 1;
                }
            }
        }
    }
    (looks, missing, lacking)
}

/// What an operator reads in any minute, on the host that has most of it, but for `without`.
fn most_lines_a_minute(fleet: &Fleet, since: Duration, without: Option<usize>) -> usize {
    let mut told: BTreeMap<usize, Vec<Duration>> = BTreeMap::new();
    for (at, who, _) in fleet.events() {
        let at = at.since(Timestamp::ZERO);
        if at >= since && Some(*who) != without {
            told.entry(*who).or_default().push(at);
        }
    }
    let minute = |lines: &Vec<Duration>, from: Duration| {
        lines.iter().filter(|at| **at >= from && **at < from + Duration::from_secs(60)).count()
    };
    told.values().flat_map(|lines| lines.iter().map(|from| minute(lines, *from))).max().unwrap_or(0)
}

#[track_caller]
fn check_reach(shape: Shape, interval: f64, seed: u64, span: f64) {
    let mut fleet = settled(seed, 20, interval, 0);
    let start = fleet.elapsed();
    shape.cut(&mut fleet);
    let (looks, missing, lacking) = look(&mut fleet, shape, seconds(span));
    let lines = most_lines_a_minute(&fleet, start, None);
    let case = format!("{shape:?}, T = {interval} s, seed {seed}");
    let some = lacking.iter().take(8).collect::<Vec<_>>();
    assert_eq!(missing, 0, "{case}: of {looks} looks: {some:?}");
    assert!(lines <= 2, "{case}: {lines} lines in a minute");
}

#[test]
fn hosts_that_reach_each_other_never_lack_each_other_whatever_others_reach() {
    for shape in SHAPES {
        for interval in [1.0, 20.0, 60.0] {
            check_reach(shape, interval, 61, 100.0);
        }
    }
}

/// A host that is killed is gone for all who reach it, within the time of any crash.
#[track_caller]
fn check_crash(shape: Shape, interval: f64) {
    let mut settled = settled(62, 20, interval, 0);
    shape.cut(&mut settled);
    // Whoever has lost its watchers hears of it when they miss it, and finds others; that all but one are out of reach is
    // known when their next reports came by that one.
    settled.run(seconds(10.0 + 3.0 * interval));
    let mut late = Vec::new();
    for victim in 0..20 {
        let mut fleet = settled.clone();
        let id = fleet.id(victim);
        fleet.crash(victim);
        let reach: Vec<usize> = (0..20).filter(|who| *who != victim && !shape.is_cut(*who, victim, 20)).collect();
        let offering = |fleet: &Fleet| reach.iter().copied().filter(|who| fleet.offers(*who, id)).collect::<Vec<_>>();
        if fleet.run_until(seconds(6.0), seconds(0.1), |fleet| offering(fleet).is_empty()).is_none() {
            late.push((victim, offering(&fleet)));
        }
    }
    assert!(late.is_empty(), "{shape:?}, T = {interval} s: offered after 6 s, by {late:?}");
}

#[test]
fn where_not_all_reach_each_other_a_crash_is_seen_in_6_seconds_by_those_who_reached_the_host() {
    for shape in SHAPES {
        for interval in [1.0, 20.0, 60.0] {
            check_crash(shape, interval);
        }
    }
}

/// A host behind a firewall that lets in only answers: others hear it, and can ask it nothing.
#[track_caller]
fn check_closed(hosts: usize, interval: f64) {
    let mut fleet = settled(63, hosts, interval, 0);
    let closed = hosts / 2;
    let start = fleet.elapsed();
    fleet.close_to_questions(closed).run(seconds(360.0));
    let lines = most_lines_a_minute(&fleet, start, Some(closed));
    assert!(lines <= 2, "{hosts} hosts, T = {interval} s: {lines} lines in a minute");
}

#[test]
fn a_host_that_can_only_answer_does_not_flap_at_others() {
    for (hosts, interval) in [(4, 20.0), (20, 1.0), (20, 20.0), (40, 5.0)] {
        check_closed(hosts, interval);
    }
}
