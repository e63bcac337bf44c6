//! The month of simulated history with which the demo's daemons start. No I/O.

use std::net::IpAddr;
use std::ops::Range;
use std::time::Duration;

use super::fleet::{host_name, loopback_address};
use super::simulated_host::DemoMachine;
use crate::cluster::history::{History, Metric, STEP_DURATION};
use crate::config::values::Port;
use crate::facts::{Drain, HostFacts};
use crate::model::{HostState, HostView, LabEvent, NodeId, OptionalFacts, SeededRng, Timestamp};

const MONTH_HOURS: u16 = 720;
const HOUR: u32 = 3_600;
const DAY: u32 = 24 * HOUR;

/// The last ten minutes have every sample. Older ones are averaged anyway, so a few are enough.
const RECENT_SECONDS: u32 = 600;
const OLD_SAMPLE_INTERVAL_SECONDS: usize = 100;

/// How far the simulation advances per sample. This stretches its short jobs to about half an hour.
const SIMULATION_STEP: Duration = Duration::from_millis(1_500);

/// In seconds before the demo: one host runs out of memory, and is then down.
const MEMORY_LEAK: Range<u32> = 7 * HOUR..11 * HOUR;
const OUTAGE: Range<u32> = 5 * HOUR..7 * HOUR;

/// In hours before the demo: the same host was down for a weekend, and a deadline kept all GPUs busy.
const LONG_OUTAGE_HOURS: Range<u32> = 70..130;
const DEADLINE_HOURS: Range<u32> = 200..310;

/// The number of the host that has crashed. It is a workstation, whose simulated jobs are younger than the outage.
pub(super) fn crashed_host(host_count: usize) -> usize {
    [7, 3, 1].into_iter().find(|index| *index < host_count).unwrap_or(0)
}

/// Takes `machines` through the past month, and returns its history.
pub(super) fn simulate_month(machines: &mut [DemoMachine], port: Port, rng: &mut SeededRng) -> History {
    let old_ages = (RECENT_SECONDS..=DAY).rev().step_by(OLD_SAMPLE_INTERVAL_SECONDS);
    let recent_ages = (0..RECENT_SECONDS).step_by(STEP_DURATION.as_secs() as usize).rev();
    let crashed = crashed_host(machines.len());
    let mut hosts: Vec<HostView> = (0..machines.len()).map(|index| host_view(index, machines.len(), port)).collect();

    let start = time_ago(u32::from(MONTH_HOURS) * HOUR);
    let mut history = History::new(start, MONTH_HOURS, false);
    history.record_host_samples(start, hosts.iter().cloned());

    for age in old_ages.chain(recent_ages) {
        hosts[crashed].state = if OUTAGE.contains(&age) { HostState::Dead } else { HostState::Fresh };
        for (host, machine) in hosts.iter_mut().zip(machines.iter_mut()) {
            machine.advance(SIMULATION_STEP, rng);
            if let Some(reason) = machine.drain_reason(age) {
                mark_drained(host, reason);
            }
        }
        history.record_host_samples(time_ago(age), hosts.iter().cloned());

        for (host, machine) in hosts.iter().zip(machines.iter()) {
            let leaked = if host.id == hosts[crashed].id { leaked_fraction(age) } else { 0.0 };
            let memory = leaked + (1.0 - leaked) * machine.used_memory_fraction();
            history.record_value(host.id, Metric::Load, 100.0 * machine.load_per_core());
            history.record_value(host.id, Metric::Memory, 100.0 * memory);
            if let Some(fraction) = machine.busy_gpu_fraction(age) {
                history.record_value(host.id, Metric::Gpus, 100.0 * fraction);
            }
        }
    }

    for (index, (host, machine)) in hosts.iter().zip(machines.iter()).enumerate() {
        simulate_earlier_days(&mut history, host, machine, index == crashed, rng);
    }
    machines[crashed].uptime = Duration::from_secs(OUTAGE.start.into());
    history
}

fn time_ago(seconds: u32) -> Timestamp {
    Timestamp::ZERO.before(Duration::from_secs(seconds.into()))
}

fn simulate_earlier_days(
    history: &mut History,
    host: &HostView,
    machine: &DemoMachine,
    has_crashed: bool,
    rng: &mut SeededRng,
) {
    let capacity = machine.capacity();
    for hours_ago in DAY / HOUR..=MONTH_HOURS.into() {
        let is_down = has_crashed && LONG_OUTAGE_HOURS.contains(&hours_ago);
        let samples = if is_down { Vec::new() } else { samples_of_hour(hours_ago, capacity.gpus, rng) };
        history.record_archived_hour(time_ago(hours_ago * HOUR), host, capacity, &samples);
    }

    if has_crashed {
        for (hours_ago, what) in [(LONG_OUTAGE_HOURS.end - 1, "dead"), (LONG_OUTAGE_HOURS.start - 1, "back")] {
            let ago_seconds = u64::from(hours_ago * HOUR);
            let event = LabEvent { ago_seconds, name: host.name.clone(), what: what.to_owned(), reason: String::new() };
            history.record_archived_event(host.id, &event);
        }
    }
}

/// The lab is busy by day, and quiet at night and on two days of each week.
fn samples_of_hour(hours_ago: u32, gpus: Option<u64>, rng: &mut SeededRng) -> Vec<(Metric, f64)> {
    let is_working_time = hours_ago % 24 < 10 && !matches!(hours_ago / 24 % 7, 3 | 4);
    let base_load = match (DEADLINE_HOURS.contains(&hours_ago), is_working_time) {
        (true, _) => 75,
        (false, true) => 40,
        (false, false) => 2,
    };

    let mut samples = Vec::new();
    for _ in 0..3 {
        let load = (base_load + rng.number_below(35)) as f64;
        samples.extend([(Metric::Load, load), (Metric::Memory, 10.0 + 0.7 * load)]);
        if let Some(gpus) = gpus {
            let busy_gpus = ((0.2 + load / 100.0).min(1.0) * gpus as f64).round();
            samples.push((Metric::Gpus, 100.0 * busy_gpus / gpus as f64));
        }
    }
    samples
}

fn leaked_fraction(age: u32) -> f64 {
    if !MEMORY_LEAK.contains(&age) {
        return 0.0;
    }
    f64::from(MEMORY_LEAK.end - age) / f64::from(MEMORY_LEAK.end - MEMORY_LEAK.start)
}

fn mark_drained(host: &mut HostView, reason: &str) {
    let mut facts = HostFacts::default();
    Drain::new("demo", reason, 0, None).add_to_facts(&mut facts);
    host.further = facts.metadata_facts;
    host.not_offered = true;
}

/// Host number `index`, with the id that its daemon will have and without metrics.
fn host_view(index: usize, host_count: usize, port: Port) -> HostView {
    let address = IpAddr::from(loopback_address(index));
    HostView {
        id: NodeId::derive(address, port.get(), 0),
        name: host_name(index, host_count).parse().expect("the demo's names are valid"),
        address,
        addresses: vec![address],
        port: port.get(),
        state: HostState::Fresh,
        age_hundredths: 0,
        load1_hundredths: None,
        pending_hundredths: 0,
        cores: None,
        memory_available_mib: None,
        memory_total_mib: None,
        uptime_seconds: None,
        collector: false,
        labels: Vec::new(),
        software: Box::default(),
        not_offered: false,
        further: OptionalFacts::default(),
    }
}
