//! Measures real daemons in network namespaces and compares them with the same fleet in the simulator. Needs root.
//!
//!     cargo bench --bench lab                      five fleets of 3 to 100 hosts, about eleven minutes
//!     cargo bench --bench lab -- 32 5 [FILE.svg]   32 hosts at a 5 s interval, with an optional chart
//!     cargo bench --bench lab -- churn 60          30 hosts at 5 % loss for 60 minutes, with a crash every 10 s
//!     cargo bench --bench lab -- churn 24 200      a crash every 200 ms, which fills the tables of ended sessions
//!     cargo bench --bench lab -- doctor 100        the run time of `peermon doctor`, with and without a firewall
//!     cargo bench --bench lab -- wires 100 5       ARP traffic at one host
//!     cargo bench --bench lab -- start 200 20      the CPU cost of a simultaneous start
//!     cargo bench --bench lab -- overload 100 5    a load of ten per core for a minute
//!     cargo bench --bench lab -- sessions 300 20   the run time of `smarterSSH --recent`, compared with `peermon jobs`
//!
//! Bytes are counted at the bridge and include Ethernet framing. CPU and bytes are measured without queries; then ages
//! are sampled and a dozen hosts are killed. The daemons read a minimal synthetic /proc; `benches/compare/run` uses the
//! real one.
//!
//! `PEERMON_BINARY` selects the executable. Exits 1 if a limit is exceeded or the simulator differs by more than 15 %.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, clippy::disallowed_macros, reason = "a benchmark")]

#[allow(dead_code, unused_imports, reason = "shared with the tests")]
#[path = "../../tests/world/lab/harness/mod.rs"]
mod harness;

mod busy;
mod churn;
mod doctor;
mod fleets;
mod lookups;
mod sessions;

use std::env;
use std::fs;
use std::process::ExitCode;
use std::time::Duration;

use peermon::sim::plot;

use fleets::FleetMetrics;
use harness::{Host, Namespace};

/// The largest accepted relative difference between the daemons and the simulator.
const DEVIATION_MAX: f64 = 0.15;

/// One set of limits or goals. A metric without a target is `NO_TARGET`.
#[derive(Clone, Copy, Debug)]
struct Target {
    convergence_seconds: f64,
    bytes: f64,
    cpu: f64,
    memory: f64,
    mean_age: f64,
    p99_age: f64,
}

const NO_TARGET: f64 = f64::INFINITY;

/// Returns the limits and the goals for a fleet size and an interval.
fn targets(hosts: usize, seconds: u64) -> [(&'static str, Target); 2] {
    let convergence = if hosts <= 10 {
        1.0
    } else if hosts <= 50 {
        2.0
    } else {
        6.0
    };
    let (bytes, goal_bytes) = match (hosts, seconds) {
        (32, 5) => (700.0, 450.0),
        (100, 5) => (1_500.0, 1_050.0),
        _ => (NO_TARGET, NO_TARGET),
    };
    let ([mean, p99], [goal_mean, goal_p99]) =
        if hosts >= 32 { ([0.8, 1.6], [0.68, 1.3]) } else { ([NO_TARGET; 2], [NO_TARGET; 2]) };
    let ([cpu, memory], [goal_cpu, goal_memory]) =
        if (hosts, seconds) == (100, 5) { ([0.2, 9.6], [0.05, 6.0]) } else { ([NO_TARGET; 2], [NO_TARGET; 2]) };
    let limit = Target { convergence_seconds: convergence, bytes, cpu, memory, mean_age: mean, p99_age: p99 };
    let goal = Target {
        convergence_seconds: if hosts == 100 { 2.5 } else { convergence },
        bytes: goal_bytes,
        cpu: goal_cpu,
        memory: goal_memory,
        mean_age: goal_mean,
        p99_age: goal_p99,
    };
    [("limit", limit), ("goal", goal)]
}

/// A measurement that is selected by name on the command line and takes the number of hosts and the interval.
type Measurement = fn(usize, Duration) -> ExitCode;
const NAMED_MEASUREMENTS: [(&str, Measurement); 4] =
    [("wires", lookups::run), ("start", busy::cold_start), ("overload", busy::overload), ("sessions", sessions::run)];

fn main() -> ExitCode {
    if let Err(error) = Namespace::check_privilege() {
        eprintln!("error: {error}");
        return ExitCode::FAILURE;
    }
    let numbers: Vec<u64> = env::args().filter_map(|argument| argument.parse().ok()).collect();
    if env::args().any(|argument| argument == "churn") {
        let kill_interval = numbers.get(1).map_or(churn::KILL_INTERVAL, |ms| Duration::from_millis(*ms));
        return churn::run(numbers.first().copied().unwrap_or(60), kill_interval);
    }
    if env::args().any(|argument| argument == "doctor") {
        let hosts = env::args().find_map(|argument| argument.parse().ok());
        return doctor::run(hosts.unwrap_or(100));
    }
    if let Some((_, run)) =
        NAMED_MEASUREMENTS.into_iter().find(|(name, _)| env::args().any(|argument| argument == *name))
    {
        let [hosts, seconds] = numbers[..] else {
            eprintln!("error: specify the number of hosts and the interval, as in: wires 100 5");
            return ExitCode::FAILURE;
        };
        return run(usize::try_from(hosts).unwrap(), Duration::from_secs(seconds));
    }
    let configurations = match numbers[..] {
        [hosts, seconds] => vec![(usize::try_from(hosts).unwrap(), seconds)],
        _ => vec![(3, 5), (32, 5), (50, 1), (50, 5), (100, 5)],
    };
    let chart_path = env::args().find(|argument| argument.ends_with(".svg"));
    println!(
        "{:>4} {:>4}  {:<10} {:>9} {:>9} {:>9} {:>8} {:>8} {:>9} {:>9} {:>9}",
        "N", "T s", "", "startup s", "B/s", "max B/s", "CPU %", "RSS MiB", "mean T", "p99 T", "crash s"
    );
    let mut limits_met = true;
    for (hosts, seconds) in configurations {
        let interval = Duration::from_secs(seconds);
        let [real, simulated] = fleets::measure_real_and_simulated(hosts, interval);
        print_result(hosts, seconds, "daemons", &real);
        print_result(hosts, seconds, "simulator", &simulated);
        for (name, target) in targets(hosts, seconds) {
            print_target(hosts, seconds, name, target);
            let missed = missed_targets(&real, target);
            if !missed.is_empty() {
                println!("           {name} missed: {}", missed.join(", "));
                limits_met &= name != "limit";
            }
        }
        limits_met &= matches_simulator(&real, &simulated);
        if let Some(file) = &chart_path {
            fs::write(file, plot::render_svg(&[real.to_plotted_run("daemons"), simulated.to_plotted_run("simulator")]))
                .unwrap();
        }
    }
    if limits_met { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Prints the ratios of real to simulated results, and returns whether all are within `DEVIATION_MAX` of 1.
fn matches_simulator(real: &FleetMetrics, simulated: &FleetMetrics) -> bool {
    let ratio_of = |metric: fn(&FleetMetrics) -> f64| metric(real) / metric(simulated);
    let ratios = [
        ("bytes", ratio_of(|metrics| metrics.mean_bytes_per_second)),
        ("mean age", ratio_of(|metrics| metrics.mean_age)),
        ("p99 age", ratio_of(|metrics| metrics.p99_age)),
        ("crash", ratio_of(|metrics| metrics.crash_seconds)),
    ];
    let formatted = ratios.map(|(name, ratio)| format!("{name} {ratio:.2}"));
    println!("           daemons / simulator: {}\n", formatted.join(", "));
    ratios.iter().all(|(_, ratio)| (ratio - 1.0).abs() <= DEVIATION_MAX)
}

/// Returns the daemon's resident memory in MiB.
fn resident_mib(host: &mut Host) -> f64 {
    memory_mib(host, "VmRSS:")
}

/// Returns one field of the daemon's /proc/PID/status in MiB.
fn memory_mib(host: &mut Host, field: &str) -> f64 {
    let text = fs::read_to_string(format!("/proc/{}/status", host.daemon().pid())).unwrap();
    let line = text.lines().find_map(|line| line.strip_prefix(field)).unwrap();
    line.trim().trim_end_matches(" kB").parse::<f64>().unwrap() / 1024.0
}

fn print_result(hosts: usize, seconds: u64, name: &str, metrics: &FleetMetrics) {
    let FleetMetrics {
        convergence_seconds,
        mean_bytes_per_second: bytes,
        max_bytes_per_second: most_bytes,
        cpu_and_memory,
        mean_age,
        p99_age,
        crash_seconds,
        ..
    } = metrics;
    let [cpu, memory] = match cpu_and_memory {
        Some((cpu, memory)) => [format!("{cpu:.3}"), format!("{memory:.2}")],
        None => ["", ""].map(str::to_owned),
    };
    println!(
        "{hosts:>4} {seconds:>4}  {name:<10} {convergence_seconds:>9.2} {bytes:>9.0} {most_bytes:>9.0} {cpu:>8} {memory:>8} \
         {mean_age:>9.2} {p99_age:>9.2} {crash_seconds:>9.2}"
    );
}

fn print_target(hosts: usize, seconds: u64, name: &str, target: Target) {
    let text = |value: f64| if value == NO_TARGET { String::new() } else { value.to_string() };
    let Target { convergence_seconds, bytes, cpu, memory, mean_age, p99_age } = target;
    let [convergence_seconds, bytes, cpu, memory, mean_age, p99_age] =
        [convergence_seconds, bytes, cpu, memory, mean_age, p99_age].map(text);
    println!(
        "{hosts:>4} {seconds:>4}  {name:<10} {convergence_seconds:>9} {bytes:>9} {:>9} {cpu:>8} {memory:>8} \
         {mean_age:>9} {p99_age:>9}",
        ""
    );
}

/// Returns the names of the metrics that exceed their targets.
fn missed_targets(metrics: &FleetMetrics, target: Target) -> Vec<&'static str> {
    let (cpu, memory) = metrics.cpu_and_memory.unwrap_or_default();
    let pairs = [
        ("startup", metrics.convergence_seconds, target.convergence_seconds),
        ("bytes", metrics.mean_bytes_per_second, target.bytes),
        ("CPU", cpu, target.cpu),
        ("memory", memory, target.memory),
        ("mean age", metrics.mean_age, target.mean_age),
        ("p99 age", metrics.p99_age, target.p99_age),
    ];
    pairs.into_iter().filter(|(_, value, limit)| value > limit).map(|(name, ..)| name).collect()
}
