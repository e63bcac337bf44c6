//! Measures the CPU cost of a cold start, and a fleet's behaviour on an overloaded machine.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::thread;
use std::time::{Duration, Instant};

use crate::fleets::{self, Processor};
use crate::harness::{Host, Lab};

/// The number of busy-looping processes per core, and how long they run.
const LOAD: usize = 10;
const OVERLOADED: Duration = Duration::from_secs(60);

/// The limit for convergence after the overload ends.
const WHOLE_AGAIN: Duration = Duration::from_secs(10);

/// For cgroup v2 and v1: a file that identifies the version, the root directory, the CPU weight file and the default
/// weight.
const CONTROL_GROUPS: [(&str, &str, &str, usize); 2] = [
    ("/sys/fs/cgroup/cgroup.controllers", "/sys/fs/cgroup", "cpu.weight", 100),
    ("/sys/fs/cgroup/cpu/cpu.shares", "/sys/fs/cgroup/cpu", "cpu.shares", 1_024),
];

/// Starts all daemons at once, without and with host authentication. Prints their CPU time in the first 10 s and in 10
/// s of idle operation.
pub fn start(count: usize, interval: Duration) -> ExitCode {
    const SPAN: Duration = Duration::from_secs(10);
    for authentic in [false, true] {
        let mut lab = fleets::lab(count, interval);
        let settings = format!("[gossip]\nauthentic = {authentic}\n");
        lab.hosts().iter().for_each(|host| host.write_config("peermon.toml", &settings));
        let started = lab.start();
        // Send no queries during the measurement, because they use CPU time too.
        thread::sleep(SPAN);
        let used = fleets::processor(&mut lab);
        let all: Vec<usize> = (0..count).collect();
        lab.expect("the fleet converges", Duration::from_secs(30), started, |lab| lab.all_offer(&all));
        print_start(&format!("authentic = {authentic}, first 10 s"), count, used);
        thread::sleep(SPAN);
        let before = fleets::processor(&mut lab);
        thread::sleep(SPAN);
        let after = fleets::processor(&mut lab);
        let quiet = Processor { own: after.own - before.own, kernel: after.kernel - before.kernel };
        print_start(&format!("authentic = {authentic}, 10 s when idle"), count, quiet);
    }
    ExitCode::SUCCESS
}

fn print_start(when: &str, count: usize, Processor { own, kernel }: Processor) {
    let each = (own + kernel) * 1_000.0 / count as f64;
    println!("N={count}, {when}: {own:.2} s user, {kernel:.2} s system, {each:.0} ms per host");
}

/// Runs ten busy processes per core for a minute, which leaves the fleet 1/11 of the CPU time, and measures how long
/// the fleet takes to converge afterwards.
pub fn overload(count: usize, interval: Duration) -> ExitCode {
    let mut lab = fleets::lab(count, interval);
    let started = lab.start();
    let all: Vec<usize> = (0..count).collect();
    lab.expect("the fleet converges", Duration::from_secs(30), started, |lab| lab.all_offer(&all));
    thread::sleep(interval * 3);
    let pids: Vec<u32> = lab.hosts_mut().iter_mut().map(|host| host.daemon().pid()).collect();
    let suspected = lines(&lab, "suspected: ");

    let group = Group::of(&pids);
    let cores = thread::available_parallelism().unwrap().get();
    let seconds = OVERLOADED.as_secs().to_string();
    let busy = ["-k", "1", &seconds, "sh", "-c", "while :; do :; done"];
    let load: Vec<_> = (0..LOAD * cores).map(|_| Command::new("timeout").args(busy).spawn().unwrap()).collect();
    let mut missing = Vec::new();
    let begin = Instant::now();
    while begin.elapsed() < OVERLOADED - Duration::from_secs(5) {
        thread::sleep(Duration::from_secs(5));
        missing.push(count - lab[0].offers().map_or(0, |offered| offered.len()));
    }
    for mut process in load {
        process.wait().unwrap();
    }
    let ended = Instant::now();
    drop(group);
    while lab.all_offer(&all).is_err() && ended.elapsed() < Duration::from_secs(60) {
        thread::sleep(Duration::from_millis(100));
    }
    let took = ended.elapsed();
    println!("N={count}, T={} s, a load of {LOAD} per core for {seconds} s", interval.as_secs());
    println!("  hosts unavailable on the first host, every 5 s: {missing:?}");
    println!("  converged {:.1} s after the load ended (limit {} s)", took.as_secs_f64(), WHOLE_AGAIN.as_secs());
    println!("  false suspicions logged by all hosts: {}", lines(&lab, "suspected: ") - suspected);
    if took <= WHOLE_AGAIN { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Counts the occurrences of `words` in the logs of all hosts.
fn lines(lab: &Lab, words: &str) -> usize {
    lab.hosts().iter().map(Host::log).map(|log| log.matches(words).count()).sum()
}

/// A cgroup whose processes together have the CPU weight of one outside process per core.
struct Group(PathBuf);

impl Group {
    fn of(pids: &[u32]) -> Self {
        let known = CONTROL_GROUPS.into_iter().find(|(mark, ..)| fs::exists(mark).unwrap());
        let (_, folder, share, default) = known.expect("the cgroup CPU controller is required");
        let folder = PathBuf::from(folder).join(format!("peermon-lab-{}", std::process::id()));
        fs::create_dir(&folder).unwrap();
        let group = Self(folder);
        let cores = thread::available_parallelism().unwrap().get();
        fs::write(group.0.join(share), (default * cores).to_string()).unwrap();
        for pid in pids {
            fs::write(group.0.join("cgroup.procs"), pid.to_string()).unwrap();
        }
        group
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        let all = self.0.parent().unwrap().join("cgroup.procs");
        for pid in fs::read_to_string(self.0.join("cgroup.procs")).unwrap_or_default().lines() {
            fs::write(&all, pid).ok();
        }
        fs::remove_dir(&self.0).ok();
    }
}
