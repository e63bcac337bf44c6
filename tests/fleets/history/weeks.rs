//! Random weeks, in which every host must tell the truth. `PEERMON_SEEDS=1..300` runs more. A tick is a minute.

use std::env;
use std::ops::{Range, RangeInclusive};

use peermon::model::UsageSummary;

use super::alarms::{check_down_hosts, check_network_events};
use super::lab::Lab;
use super::truth::{GPUS, Moment, Power, Truth};
use crate::rng::TestRng;

pub const HOUR: usize = 60;
pub const DAY: usize = 24 * HOUR;
const WEEK: usize = 7 * DAY;

/// Two servers with GPUs, a desktop that is shut down, one that is suspended, and one that is installed later.
const HOSTS: usize = 5;

/// A crash that nobody else saw is dated up to five minutes early.
pub const EVENT_TOLERANCE: usize = 6;

const CLOCK_ERRORS: [i64; 5] = [7_200, -7_200, 20 * 86_400, 60 * 86_400, -365 * 86_400];

/// A day starts at noon. In the two hours before, all hosts are on and connected, except at the weekend.
fn random_weeks(weeks: usize, rng: &mut TestRng) -> Truth {
    let mut truth = Truth::idle(HOSTS, weeks * WEEK);
    for host in 0..HOSTS {
        add_jobs(&mut truth, host, rng);
        for day in 0..7 * weeks {
            add_night(&mut truth, host, day, rng);
        }
        // The cells of different hosts must not line up.
        let installed = if host == 4 { DAY + 30 + rng.number_below(HOUR) } else { host * (2 + rng.number_below(12)) };
        truth.set(host, 0..installed, |moment| moment.power = Power::NotInstalled);
        add_incidents(&mut truth, host, rng);
    }

    for _ in 0..2 * weeks {
        let start = rng.number_below(7 * weeks) * DAY + 2 * HOUR + rng.number_below(16 * HOUR);
        let ticks = start..start + 10 + rng.number_below(3 * HOUR);
        for host in 0..HOSTS {
            let side = rng.number_below(2);
            truth.set(host, ticks.clone(), |moment| moment.side = side);
        }
    }
    truth
}

fn add_jobs(truth: &mut Truth, host: usize, rng: &mut TestRng) {
    let mut start = 0;
    while start < truth.0[host].len() {
        let end = start + 8 + rng.number_below(3 * HOUR);
        let job = Moment {
            load: rng.number_below(if start % DAY < 8 * HOUR { 30 } else { 8 }) as u32,
            memory_percent: rng.number_below(100) as u32,
            taken_gpus: (host < 2).then_some(rng.number_below(2 * GPUS).min(GPUS)),
            utilization: rng.number_below(101) as u8,
            ..Moment::default()
        };
        truth.set(host, start..end, |moment| *moment = job);
        start = end;
    }
}

fn add_night(truth: &mut Truth, host: usize, day: usize, rng: &mut TestRng) {
    let power = match host {
        2.. if matches!(day % 7, 4 | 5) => return,
        _ if rng.number_below(5) == 0 => Power::Crashed,
        0 | 1 => return,
        3 => Power::Asleep,
        _ => Power::Off,
    };
    let weekend = if host >= 2 && day % 7 == 3 { 2 * DAY } else { 0 };
    let start = day * DAY + 4 * HOUR + rng.number_below(8 * HOUR);
    let end = day * DAY + 13 * HOUR + rng.number_below(8 * HOUR) + weekend;
    truth.set(host, start..end, |moment| moment.power = power);

    if power != Power::Asleep && rng.number_below(3) == 0 {
        let error = CLOCK_ERRORS[rng.number_below(CLOCK_ERRORS.len())];
        truth.set(host, end..end + 1 + rng.number_below(20), |moment| moment.clock_error_seconds = error);
    }
}

fn add_incidents(truth: &mut Truth, host: usize, rng: &mut TestRng) {
    let ticks = truth.0[host].len();
    for _ in 0..10 * ticks / WEEK {
        let start = HOUR + rng.number_below(ticks - 8 * HOUR);
        let end = start + 10 + rng.number_below(5 * HOUR);
        let is_drain = rng.number_below(2) == 0;
        let is_calm = |moment: &Moment| moment.is_on() && !moment.is_drained && !moment.is_out_of_memory;
        if truth.0[host][start - 10..end + 10].iter().all(is_calm) {
            truth.set(host, start..end, |moment| {
                moment.is_drained = is_drain;
                moment.is_out_of_memory = !is_drain;
            });
        }
    }
}

/// Adds two power cuts a week. Host 4 never returns from one more, which is on the last Thursday.
fn add_power_cuts(truth: &mut Truth, rng: &mut TestRng) {
    let end = truth.0[0].len();
    let thursday = end - 4 * DAY;
    for host in truth.hosts() {
        truth.set(host, thursday - HOUR..thursday + 3 * HOUR, |moment| {
            moment.is_drained = false;
            moment.is_out_of_memory = false;
        });
    }
    cut_power(truth, thursday + 1, rng);
    truth.set(4, thursday + 1..end, |moment| *moment = Moment { power: Power::Crashed, ..Moment::default() });

    for _ in 0..2 * end / WEEK {
        let earliest = 2 * HOUR + rng.number_below(end);
        if let Some(start) = (earliest..end).find(|start| start % DAY < 19 * HOUR && has_room_for_cut(truth, *start)) {
            cut_power(truth, start, rng);
        }
    }
}

/// Whether no other event falls into the two hours from `start`.
fn has_room_for_cut(truth: &Truth, start: usize) -> bool {
    truth.0.iter().all(|moments| {
        moments[start - 10..start + 2 * HOUR].iter().all(|moment| {
            let is_steady = moment.power == moments[start].power && moment.side == 0 && moment.clock_error_seconds == 0;
            is_steady && !moment.is_drained && !moment.is_out_of_memory
        })
    })
}

/// Host 0 usually lasts on its UPS and then shuts down. The others may boot up to an hour after it.
fn cut_power(truth: &mut Truth, start: usize, rng: &mut TestRng) {
    let restored = start + 30 + rng.number_below(20);
    for host in truth.hosts() {
        if !truth.0[host][start].is_on() {
            continue;
        }
        if host == 0 && rng.number_below(3) > 0 {
            truth.set(host, start + 2 + rng.number_below(15)..restored, |moment| moment.power = Power::Off);
        } else {
            truth.set(host, start..restored + rng.number_below(HOUR), |moment| moment.power = Power::Crashed);
        }
    }
}

/// In every second night, two desktops that are down get each other's address.
fn exchange_addresses(truth: &mut Truth, rng: &mut TestRng) {
    let end = truth.0[0].len();
    let mut addresses: Vec<usize> = truth.hosts().collect();
    for midnight in (DAY + 12 * HOUR..end).step_by(2 * DAY) {
        let pair = [[2, 3], [2, 4], [3, 4]][rng.number_below(3)];
        addresses.swap(pair[0], pair[1]);
        for host in pair {
            truth.set(host, midnight..end, |moment| moment.address = Some(addresses[host]));
        }
    }
}

/// The name of a figure, its largest value, its true value at a moment, and the reported mean and peak.
type Figure = (&'static str, f64, fn(&Moment) -> Option<f64>, Option<f64>, Option<Option<f64>>);

fn figures(usage: &UsageSummary) -> [Figure; 6] {
    [
        ("load", 30.0, |moment| Some(moment.load.into()), usage.load1_mean, Some(usage.load1_max)),
        ("tasks", 30.0, |moment| Some(moment.load.into()), usage.load_mean, Some(usage.load_max)),
        (
            "memory",
            100.0,
            |moment| Some(moment.memory_percent.into()),
            usage.memory_used_percent_mean,
            Some(usage.memory_used_percent_max),
        ),
        (
            "taken",
            100.0,
            |moment| Some(25.0 * moment.taken_gpus? as f64),
            usage.gpus_busy_percent_mean,
            Some(usage.gpus_busy_percent_max),
        ),
        (
            "utilisation",
            100.0,
            |moment| Some(f64::from(moment.utilization) * moment.taken_gpus? as f64 / 4.0),
            usage.gpu_utilization_percent_mean,
            None,
        ),
        (
            "none free",
            100.0,
            |moment| moment.taken_gpus.map(|_| if moment.offers_gpu() { 0.0 } else { 100.0 }),
            usage.gpus_all_busy_percent,
            None,
        ),
    ]
}

/// A host that is reachable knows its own past, so none of that may be unknown. A lost host is judged just before its loss.
///
/// Time up may be off by six minutes per outage. Means and peaks may be off by 2 % of their scale. A peak may come from
/// the two cells before the period.
fn check_figures(lab: &mut Lab, observer: usize, ticks: Range<usize>) -> Vec<String> {
    let summary = lab.summary(observer, ticks.start, ticks.end);
    let truth = &lab.truth;
    let mut errors = Vec::new();
    let mut check = |name: String, said: Option<f64>, right: Range<f64>, tolerance: f64| {
        if !said.is_some_and(|said| (right.start - tolerance..=right.end + tolerance).contains(&said)) {
            errors.push(format!("{name} in {ticks:?}: {said:?}, not {right:?}"));
        }
    };

    let present = truth.0.iter().filter(|moments| moments[ticks.clone()].iter().any(Moment::is_on));
    assert_eq!(summary.hosts.len(), present.count());
    let mut lab_load = 0.0;
    for (host, usage) in summary.hosts.iter().map(|host| &host.usage).enumerate() {
        let moments = &truth.0[host][ticks.clone()];
        lab_load += moments.iter().filter(|moment| moment.is_on()).map(|moment| f64::from(moment.load)).sum::<f64>();
        if !truth.0[host][ticks.end - 1].is_on() {
            continue;
        }

        let outages = moments.windows(2).filter(|pair| pair[0].is_on() && !pair[1].is_on()).count();
        let up = moments.iter().filter(|moment| moment.is_on()).count() as f64;
        let minutes = usage.up_seconds as f64 / 60.0;
        check(format!("node{host} up"), Some(minutes), up..up, (2 + outages * EVENT_TOLERANCE) as f64);
        let installed = moments.iter().filter(|moment| moment.power != Power::NotInstalled).count();
        let observed = 100.0 * installed as f64 / moments.len() as f64;
        check(format!("node{host} observed"), usage.observed_percent, observed..observed, 0.5);

        for (name, scale, value, said_mean, said_peak) in figures(usage) {
            let values = truth.values(host, ticks.clone(), value);
            if values.is_empty() {
                continue;
            }
            let mean = values.iter().sum::<f64>() / values.len() as f64;
            check(format!("node{host} {name}"), said_mean, mean..mean, 0.02 * scale);

            let Some(said_peak) = said_peak else { continue };
            // The last five minutes before a crash may be lost.
            let kept =
                moments.windows(EVENT_TOLERANCE).filter(|next| next[0].is_on() && next[5].power != Power::Crashed);
            let lowest = kept.filter_map(|next| value(&next[0])).fold(0.0, f64::max);
            let highest =
                truth.values(host, ticks.start.saturating_sub(10)..ticks.end, value).into_iter().fold(0.0, f64::max);
            check(format!("node{host} peak {name}"), said_peak, lowest..highest, 0.02 * scale);
        }
    }

    lab_load /= ticks.len() as f64;
    check("the lab's load".to_owned(), summary.total.load1_mean, lab_load..lab_load, 0.02 * lab_load);
    let without_gpu = truth.percent_without_gpu(ticks.clone());
    check("the lab's none free".to_owned(), summary.total.gpus_all_busy_percent, without_gpu..without_gpu, 2.0);
    errors
}

fn check_events(lab: &mut Lab, observer: usize, host: usize, start: usize) -> Option<String> {
    let mut said = lab.events(observer, host);
    // `check_network_events` compares these.
    said.retain(|(_, what)| what != "unreachable" && !what.ends_with("isolated"));
    let mut missing = lab.truth.events(host, lab.tick);
    missing.retain(|(tick, what)| {
        // A host that never returns cannot date its death, which is noticed after the power cut.
        let is_lost = !lab.truth.0[host][*tick..].iter().any(Moment::is_on);
        let dates = tick.saturating_sub(EVENT_TOLERANCE)..=tick + if is_lost { 2 * HOUR } else { EVENT_TOLERANCE };
        let found = said.iter().position(|event| event.1 == *what && dates.contains(&event.0));
        found.map(|index| said.remove(index)).is_none() && (start..lab.tick - EVENT_TOLERANCE).contains(tick)
    });
    said.retain(|(tick, _)| *tick >= start);
    // Hosts that start together with the observer have not joined its lab.
    missing.retain(|(tick, what)| *what != "joined" || host != observer && *tick > HOUR);
    (!said.is_empty() || !missing.is_empty()).then(|| format!("node{host}: invented {said:?}, missed {missing:?}"))
}

#[test]
fn every_host_tells_the_truth() {
    let range = env::var("PEERMON_SEEDS").unwrap_or("1..2".to_owned());
    let (first, last) = range.split_once("..").unwrap_or((&range, &range));
    check_weeks(first.parse().unwrap()..=last.parse().unwrap(), 1);
}

/// In this week, the only witness of a shutdown has just lost its other peer, and so does not vouch for it.
#[test]
fn host_reports_departure_that_peer_has_dated() {
    let mut rng = TestRng::new(30);
    let errors = play(Lab::new(random_weeks(1, &mut rng), 60), &mut rng);
    assert!(errors.is_empty(), "{errors:#?}");
}

pub fn check_weeks(seeds: RangeInclusive<u64>, weeks: usize) {
    let mut report = String::new();
    for seed in seeds {
        let mut rng = TestRng::new(seed);
        let mut truth = random_weeks(weeks, &mut rng);
        add_power_cuts(&mut truth, &mut rng);
        exchange_addresses(&mut truth, &mut rng);

        let mut lab = Lab::new(truth, 60);
        lab.seed_count = 1 + rng.number_below(2);
        report.extend(play(lab, &mut rng).iter().map(|error| format!("\nseed {seed}, {error}")));
    }
    assert!(report.is_empty(), "{report}");
}

/// Asks which hosts are down at random moments, and about the past twice a week. Returns the errors.
fn play(mut lab: Lab, rng: &mut TestRng) -> Vec<String> {
    let mut report = Vec::new();
    for end in (0..lab.truth.0[0].len()).step_by(WEEK).flat_map(|monday| [monday + 3 * DAY, monday + WEEK]) {
        while lab.tick < end {
            lab.run_until(end.min(lab.tick + 1 + rng.number_below(HOUR)));
            for observer in 0..HOSTS {
                let mut errors = check_down_hosts(&mut lab, observer);
                if lab.tick == end && lab.truth.0[observer][end - 1].is_on() {
                    errors.extend(check_past(&mut lab, observer));
                }
                report.extend(errors.iter().map(|error| format!("node{observer} at {}: {error}", lab.tick)));
            }
        }
    }
    report
}

fn check_past(lab: &mut Lab, observer: usize) -> Vec<String> {
    let end = lab.tick;
    let start = end.saturating_sub(29 * DAY);
    let mut errors = check_figures(lab, observer, start..end);
    errors.extend(check_figures(lab, observer, end - DAY..end));
    for host in 0..HOSTS {
        // A crash loses what was fetched in the last hours, and a lost host cannot tell it again.
        let last_on = lab.truth.0[host][..end].iter().rposition(Moment::is_on).unwrap();
        let start = if last_on + 1 < end { last_on - EVENT_TOLERANCE } else { start };
        errors.extend(check_events(lab, observer, host, start));
        errors.extend(check_network_events(lab, observer, host, start..end));
    }
    errors
}
