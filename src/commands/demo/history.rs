//! The day of simulated history with which the demo's daemons start. No I/O.

use std::net::IpAddr;
use std::ops::Range;
use std::time::Duration;

use super::fleet::{host_name, loopback_address};
use super::simulated_host::DemoMachine;
use crate::cluster::history::{History, Metric, STEP_DURATION};
use crate::config::values::Port;
use crate::facts::{Drain, HostFacts};
use crate::model::{HostState, HostView, NodeId, OptionalFacts, SeededRng, Timestamp};

const HOURS: u8 = 24;
const HOUR: u32 = 3_600;

/// The last ten minutes have every sample. Older ones are averaged anyway, so a few are enough.
const RECENT_SECONDS: u32 = 600;
const OLD_SAMPLE_INTERVAL_SECONDS: usize = 100;

/// How far the simulation advances per sample. This stretches its short jobs to about half an hour.
const SIMULATION_STEP: Duration = Duration::from_millis(1_500);

/// In seconds before the demo: one host runs out of memory, and is then down.
const MEMORY_LEAK: Range<u32> = 7 * HOUR..11 * HOUR;
const OUTAGE: Range<u32> = 5 * HOUR..7 * HOUR;

/// The number of the host that has crashed. It is a workstation, whose simulated jobs are younger than the outage.
pub(super) fn crashed_host(host_count: usize) -> usize {
    [7, 3, 1].into_iter().find(|index| *index < host_count).unwrap_or(0)
}

/// Takes `machines` through the past day, and returns its history.
pub(super) fn simulate_day(machines: &mut [DemoMachine], port: Port, rng: &mut SeededRng) -> History {
    let day_seconds = u32::from(HOURS) * HOUR;
    let old_ages = (RECENT_SECONDS..=day_seconds).rev().step_by(OLD_SAMPLE_INTERVAL_SECONDS);
    let recent_ages = (0..RECENT_SECONDS).step_by(STEP_DURATION.as_secs() as usize).rev();
    let crashed = crashed_host(machines.len());
    let mut hosts: Vec<HostView> = (0..machines.len()).map(|index| host_view(index, machines.len(), port)).collect();
    let mut history = History::new(Timestamp::ZERO, HOURS, false);

    for age in old_ages.chain(recent_ages) {
        hosts[crashed].state = if OUTAGE.contains(&age) { HostState::Dead } else { HostState::Fresh };
        for (host, machine) in hosts.iter_mut().zip(machines.iter_mut()) {
            machine.advance(SIMULATION_STEP, rng);
            if let Some(reason) = machine.drain_reason(age) {
                mark_drained(host, reason);
            }
        }
        let time = Timestamp::ZERO.after(Duration::from_secs((day_seconds - age).into()));
        history.record_host_samples(time, hosts.iter().cloned());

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

    machines[crashed].uptime = Duration::from_secs(OUTAGE.start.into());
    history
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
