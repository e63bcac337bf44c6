//! Measures the CPU cost of a cold start, and a fleet's behaviour on an overloaded machine.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::thread;
use std::time::{Duration, Instant};

use crate::fleets::{self, CpuTime};
use crate::harness::{Host, Lab};

/// The number of busy-looping processes per core, and how long they run.
const PROCESSES_PER_CORE: usize = 10;
const OVERLOAD_DURATION: Duration = Duration::from_secs(60);

/// The limit for convergence after the overload ends.
const RECONVERGENCE_LIMIT: Duration = Duration::from_secs(10);

/// For cgroup v2 and v1: a file that identifies the version, the root directory, the CPU weight file and the default
/// weight.
const CGROUP_LAYOUTS: [(&str, &str, &str, usize); 2] = [
    ("/sys/fs/cgroup/cgroup.controllers", "/sys/fs/cgroup", "cpu.weight", 100),
    ("/sys/fs/cgroup/cpu/cpu.shares", "/sys/fs/cgroup/cpu", "cpu.shares", 1_024),
];

/// Starts all daemons at once, without and with host authentication. Prints their CPU time in the first 10 s and in 10
/// s of idle operation.
pub fn cold_start(count: usize, interval: Duration) -> ExitCode {
    const MEASUREMENT_PERIOD: Duration = Duration::from_secs(10);
    for authentic in [false, true] {
        let mut lab = fleets::build_lab(count, interval);
        let settings = format!("[gossip]\nauthentic = {authentic}\n");
        lab.hosts().iter().for_each(|host| host.write_config("peermon.toml", &settings));
        let started = lab.start();
        // Send no queries during the measurement, because they use CPU time too.
        thread::sleep(MEASUREMENT_PERIOD);
        let startup_cpu = fleets::total_cpu_time(&mut lab);
        let all_hosts: Vec<usize> = (0..count).collect();
        lab.wait_until("the fleet converges", Duration::from_secs(30), started, |lab| {
            lab.all_see_available(&all_hosts)
        });
        print_cpu_time(&format!("authentic = {authentic}, first 10 s"), count, startup_cpu);
        thread::sleep(MEASUREMENT_PERIOD);
        let before = fleets::total_cpu_time(&mut lab);
        thread::sleep(MEASUREMENT_PERIOD);
        let after = fleets::total_cpu_time(&mut lab);
        let idle_cpu = CpuTime { user: after.user - before.user, system: after.system - before.system };
        print_cpu_time(&format!("authentic = {authentic}, 10 s when idle"), count, idle_cpu);
    }
    ExitCode::SUCCESS
}

fn print_cpu_time(label: &str, count: usize, CpuTime { user, system }: CpuTime) {
    let millis_per_host = (user + system) * 1_000.0 / count as f64;
    println!("N={count}, {label}: {user:.2} s user, {system:.2} s system, {millis_per_host:.0} ms per host");
}

/// Runs ten busy processes per core for a minute, which leaves the fleet 1/11 of the CPU time, and measures how long
/// the fleet takes to converge afterwards.
pub fn overload(count: usize, interval: Duration) -> ExitCode {
    let mut lab = fleets::build_lab(count, interval);
    let started = lab.start();
    let all_hosts: Vec<usize> = (0..count).collect();
    lab.wait_until("the fleet converges", Duration::from_secs(30), started, |lab| lab.all_see_available(&all_hosts));
    thread::sleep(interval * 3);
    let pids: Vec<u32> = lab.hosts_mut().iter_mut().map(|host| host.daemon().pid()).collect();
    let suspicions_before = count_in_logs(&lab, "suspected: ");

    let cgroup = Cgroup::with_processes(&pids);
    let cores = thread::available_parallelism().unwrap().get();
    let seconds = OVERLOAD_DURATION.as_secs().to_string();
    let busy_loop_args = ["-k", "1", &seconds, "sh", "-c", "while :; do :; done"];
    let load_processes: Vec<_> = (0..PROCESSES_PER_CORE * cores)
        .map(|_| Command::new("timeout").args(busy_loop_args).spawn().unwrap())
        .collect();
    let mut missing = Vec::new();
    let start_time = Instant::now();
    while start_time.elapsed() < OVERLOAD_DURATION - Duration::from_secs(5) {
        thread::sleep(Duration::from_secs(5));
        missing.push(count - lab[0].available_hosts().map_or(0, |available| available.len()));
    }
    for mut process in load_processes {
        process.wait().unwrap();
    }
    let ended = Instant::now();
    drop(cgroup);
    while lab.all_see_available(&all_hosts).is_err() && ended.elapsed() < Duration::from_secs(60) {
        thread::sleep(Duration::from_millis(100));
    }
    let elapsed = ended.elapsed();
    println!("N={count}, T={} s, a load of {PROCESSES_PER_CORE} per core for {seconds} s", interval.as_secs());
    println!("  hosts unavailable on the first host, every 5 s: {missing:?}");
    println!(
        "  converged {:.1} s after the load ended (limit {} s)",
        elapsed.as_secs_f64(),
        RECONVERGENCE_LIMIT.as_secs()
    );
    println!("  false suspicions logged by all hosts: {}", count_in_logs(&lab, "suspected: ") - suspicions_before);
    if elapsed <= RECONVERGENCE_LIMIT { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Counts the occurrences of `pattern` in the logs of all hosts.
fn count_in_logs(lab: &Lab, pattern: &str) -> usize {
    lab.hosts().iter().map(Host::log).map(|log| log.matches(pattern).count()).sum()
}

/// A cgroup whose processes together have the CPU weight of one outside process per core.
struct Cgroup(PathBuf);

impl Cgroup {
    fn with_processes(pids: &[u32]) -> Self {
        let layout = CGROUP_LAYOUTS.into_iter().find(|(marker_file, ..)| fs::exists(marker_file).unwrap());
        let (_, dir, weight_file, default_weight) = layout.expect("the cgroup CPU controller is required");
        let dir = PathBuf::from(dir).join(format!("peermon-lab-{}", std::process::id()));
        fs::create_dir(&dir).unwrap();
        let cgroup = Self(dir);
        let cores = thread::available_parallelism().unwrap().get();
        fs::write(cgroup.0.join(weight_file), (default_weight * cores).to_string()).unwrap();
        for pid in pids {
            fs::write(cgroup.0.join("cgroup.procs"), pid.to_string()).unwrap();
        }
        cgroup
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        let parent_procs = self.0.parent().unwrap().join("cgroup.procs");
        for pid in fs::read_to_string(self.0.join("cgroup.procs")).unwrap_or_default().lines() {
            fs::write(&parent_procs, pid).ok();
        }
        fs::remove_dir(&self.0).ok();
    }
}
