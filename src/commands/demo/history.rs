//! The month of simulated history with which the demo's daemons start. No I/O.

use std::net::IpAddr;
use std::ops::Range;
use std::time::Duration;

use super::fleet::{host_name, loopback_address};
use super::jobs::USERS;
use super::simulated_host::DemoMachine;
use crate::config::values::Port;
use crate::facts::{self, Consumer, Consumers, Drain, Gpu, Gpus, HealthCheckLevel, HealthCheckResult, HostFacts};
use crate::history::{History, STEP_DURATION};
use crate::model::{HostState, HostView, SeededRng, Timestamp};

const MONTH_HOURS: u16 = 720;
const HOUR: u32 = 3_600;
const DAY: u32 = 24 * HOUR;

/// The last ten minutes have every sample. Older ones are averaged anyway, so a few are enough.
const RECENT_SECONDS: u32 = 600;
const OLD_SAMPLE_INTERVAL_SECONDS: usize = 100;
const ARCHIVED_SAMPLE_INTERVAL_SECONDS: usize = 1_800;

/// How far the simulation advances per sample. This stretches its short jobs to about half an hour.
const SIMULATION_STEP: Duration = Duration::from_millis(1_500);

/// In seconds before the demo: one host runs out of memory, and is then down.
const MEMORY_LEAK: Range<u32> = 7 * HOUR..11 * HOUR;
const OUTAGE: Range<u32> = 5 * HOUR..7 * HOUR;

/// A host warns once this fraction of its memory is in use.
const MEMORY_WARNING_FRACTION: f64 = 0.97;

/// In hours before the demo: the same host was down for a weekend, and a deadline kept all GPUs busy.
const LONG_OUTAGE_HOURS: Range<u32> = 70..130;
const DEADLINE_HOURS: Range<u32> = 200..310;

/// The slow host of the manual, and for how many seconds it has been overloaded when the demo starts.
const SLOW_HOST_INDEX: usize = 4;
const OVERLOAD_SECONDS: u32 = HOUR;

/// Hosts take turns through these lists, so that they differ in their load and in how well jobs use a GPU.
const POPULARITY: [f64; 9] = [0.35, 1.0, 0.8, 0.25, 1.3, 0.6, 0.45, 0.3, 0.9];
const UTILIZATION_PERCENT: [u8; 7] = [55, 90, 75, 30, 45, 85, 60];

/// The number of the host that has crashed. It is a workstation, whose simulated jobs are younger than the outage.
pub(super) fn crashed_host(host_count: usize) -> usize {
    // These are all workstations. Take the highest that the demo has.
    [7, 3, 1].into_iter().find(|index| *index < host_count).unwrap_or(0)
}

/// How much of a host is in use, as fractions.
struct Usage {
    load_per_core: f64,
    memory: f64,
    taken_gpus: f64,
}

/// Takes `machines` through the past month, and returns its history.
pub(super) fn simulate_month(machines: &mut [DemoMachine], port: Port, rng: &mut SeededRng) -> History {
    let month = u32::from(MONTH_HOURS) * HOUR;
    let archived_ages = (DAY + 1..=month).rev().step_by(ARCHIVED_SAMPLE_INTERVAL_SECONDS);
    let old_ages = (RECENT_SECONDS..=DAY).rev().step_by(OLD_SAMPLE_INTERVAL_SECONDS);
    let recent_ages = (0..RECENT_SECONDS).step_by(STEP_DURATION.as_secs() as usize).rev();
    let crashed = crashed_host(machines.len());
    let mut hosts: Vec<HostView> = (0..machines.len()).map(|index| host_view(index, machines.len(), port)).collect();

    let mut history = History::new(time_ago(month), MONTH_HOURS, false);
    history.set_sample_interval(Duration::from_secs(ARCHIVED_SAMPLE_INTERVAL_SECONDS as u64));
    for age in archived_ages.chain(old_ages).chain(recent_ages) {
        let is_down = OUTAGE.contains(&age) || LONG_OUTAGE_HOURS.contains(&(age / HOUR));
        hosts[crashed].state = if is_down { HostState::Dead } else { HostState::Fresh };
        for (index, (host, machine)) in hosts.iter_mut().zip(machines.iter_mut()).enumerate() {
            if index == SLOW_HOST_INDEX && age <= OVERLOAD_SECONDS {
                machine.overload();
            }
            let mut usage =
                if age > DAY { earlier_usage(index, machine, age / HOUR, rng) } else { advance(machine, age, rng) };
            if index == crashed {
                usage.memory += leaked_fraction(age) * (1.0 - usage.memory);
            }
            set_readings(host, index, machine, &usage, age);
        }
        history.record_host_samples(time_ago(age), hosts.iter().cloned());
    }

    for machine in machines.iter_mut() {
        machine.go_live(rng);
    }
    machines[crashed].uptime = Duration::from_secs(OUTAGE.start.into());
    history
}

/// The last row of the crashed host before its outage. One program has taken nearly all of its memory.
pub(super) fn row_at_crash(machines: &[DemoMachine], port: Port) -> HostView {
    let index = crashed_host(machines.len());
    let total_mib = (machines[index].capacity().memory_total_bytes.unwrap_or(0) >> 20) as u32;
    let usage = |cpu_hundredths, memory_percent: u32| facts::Usage {
        cpu_hundredths,
        memory_mib: total_mib * memory_percent / 100,
    };
    let consumer = |user: &str, program: &str, usage| Consumer {
        user: Some(user.to_owned()),
        program: Some(program.to_owned()),
        usage,
    };
    let list = vec![consumer(USERS[1], "assemble", usage(96, 88)), consumer(USERS[0], "python3", usage(12, 4))];

    let mut row = host_view(index, machines.len(), port);
    row.state = HostState::Dead;
    row.age_hundredths = u64::from(OUTAGE.end) * 100;
    Consumers { list, remainder: usage(5, 7), are_processes_hidden: false }.add_to_host(&mut row);
    row
}

fn time_ago(seconds: u32) -> Timestamp {
    Timestamp::ZERO.before(Duration::from_secs(seconds.into()))
}

fn advance(machine: &mut DemoMachine, age: u32, rng: &mut SeededRng) -> Usage {
    machine.advance(SIMULATION_STEP, rng);
    Usage {
        load_per_core: machine.load_per_core(),
        memory: machine.used_memory_fraction(machine.load_per_core()),
        taken_gpus: machine.busy_gpu_fraction(age).unwrap_or(0.0),
    }
}

/// The lab is busy by day, and quiet at night and on two days of each week.
fn earlier_usage(index: usize, machine: &DemoMachine, hours_ago: u32, rng: &mut SeededRng) -> Usage {
    let is_deadline = DEADLINE_HOURS.contains(&hours_ago);
    let is_working_time = hours_ago % 24 < 10 && !matches!(hours_ago / 24 % 7, 3 | 4);
    let base_percent = match (is_deadline, is_working_time) {
        (true, _) => 75,
        (false, true) => 45,
        (false, false) => 2,
    };

    let load_per_core = POPULARITY[index % POPULARITY.len()] * (base_percent + rng.number_below(35)) as f64 / 100.0;
    Usage {
        load_per_core,
        memory: machine.used_memory_fraction(load_per_core),
        taken_gpus: if is_deadline { 1.0 } else { 0.15 + 1.1 * load_per_core },
    }
}

fn set_readings(host: &mut HostView, index: usize, machine: &DemoMachine, usage: &Usage, age: u32) {
    let capacity = machine.capacity();
    host.cores = capacity.cores.map(|cores| cores as u32);
    host.load1_hundredths = host.cores.map(|cores| (100.0 * usage.load_per_core * f64::from(cores)) as u32);
    host.memory_total_mib = capacity.memory_total_bytes.map(|bytes| (bytes >> 20) as u32);
    host.memory_available_mib = host.memory_total_mib.map(|total| ((1.0 - usage.memory) * f64::from(total)) as u32);

    let gpu_count = capacity.gpus.unwrap_or(0) as usize;
    let taken = (usage.taken_gpus * gpu_count as f64).round() as usize;
    let gpus = (0..gpu_count).map(|slot| Gpu {
        model: "GPU".to_owned(),
        free: Some(slot >= taken),
        utilization_percent: Some(if slot < taken {
            UTILIZATION_PERCENT[index % UTILIZATION_PERCENT.len()]
        } else {
            0
        }),
        ..Gpu::default()
    });
    let mut facts = HostFacts::default();
    Gpus { trouble: None, list: gpus.collect() }.add_to_facts(&mut facts);

    if usage.memory >= MEMORY_WARNING_FRACTION {
        HealthCheckResult::new(HealthCheckLevel::Warning, "memory", "almost none is available")
            .add_to_facts(&mut facts);
    }
    if let Some(reason) = machine.drain_reason(age) {
        Drain::new("demo", reason, 0, None).add_to_facts(&mut facts);
        host.not_offered = true;
    }
    host.further = facts.metadata_facts;
    facts.report_facts.iter().for_each(|(number, bytes)| host.further.put(number, bytes));
}

fn leaked_fraction(age: u32) -> f64 {
    if !MEMORY_LEAK.contains(&age) {
        return 0.0;
    }
    f64::from(MEMORY_LEAK.end - age) / f64::from(MEMORY_LEAK.end - MEMORY_LEAK.start)
}

/// Host number `index`, with the id that its daemon will have and without metrics.
fn host_view(index: usize, host_count: usize, port: Port) -> HostView {
    let address = IpAddr::from(loopback_address(index));
    let name = host_name(index, host_count).parse().expect("the demo's names are valid");
    HostView::without_metrics(name, address, port.get())
}
