//! Measures the run time of `peermon doctor` in a large lab.

use std::fs;
use std::process::{Command, ExitCode};
use std::thread;
use std::time::{Duration, Instant};

use crate::harness::Lab;

/// The maximum run time at 100 hosts.
const DOCTOR_GOAL: Duration = Duration::from_secs(3);

/// The number of runs per case, and the pause before each. The pause exceeds the daemon's minimum time between
/// connectivity checks.
const RUNS: usize = 10;
const RUN_INTERVAL: Duration = Duration::from_millis(2_100);

/// Times a healthy host and one whose checks must time out. Exits 1 if a run exceeds the goal.
pub fn run(hosts: usize) -> ExitCode {
    let mut lab = Lab::new(hosts);
    lab.set_seeds(3);
    for host in lab.hosts_mut() {
        host.remove_option("-n");
        host.add_args(&["-n", "5"]);
    }
    // Add a seed address at which no host responds.
    let seeds = fs::read_to_string(lab[1].config_path("machines.txt")).unwrap();
    lab[1].write_config("machines.txt", &format!("{seeds}10.77.200.200\n"));
    let started = lab.start();
    let all_hosts: Vec<usize> = (0..hosts).collect();
    lab.wait_until("the fleet converges", Duration::from_secs(10), started, |lab| lab.all_see_available(&all_hosts));
    thread::sleep(Duration::from_secs(5));
    println!("{:<32} {:>9} {:>9} {:>9}", "doctor", "median s", "max s", "goal s");
    let mut slowest = Duration::ZERO;
    for (index, label) in [(0, "healthy"), (1, "firewall and unresponsive seed")] {
        if index == 1 {
            let rules = "add table inet lab; add chain inet lab in { type filter hook input priority 0; }; \
                         add rule inet lab in udp dport 1288 drop";
            let add_rules = || Command::new("nft").arg(rules).status().is_ok_and(|status| status.success());
            assert!(lab[index].network.within(add_rules), "cannot add the firewall rule; is nft installed?");
        }
        let mut times: Vec<Duration> = (0..RUNS)
            .map(|_| {
                thread::sleep(RUN_INTERVAL);
                let start_time = Instant::now();
                let output = lab[index].run(&["doctor"]);
                let elapsed = start_time.elapsed();
                let output = String::from_utf8(output.stdout).unwrap();
                assert_eq!(output.contains("FAIL  reached"), index == 1, "{output}");
                elapsed
            })
            .collect();
        times.sort();
        slowest = slowest.max(times[RUNS - 1]);
        let seconds = [times[RUNS / 2], times[RUNS - 1], DOCTOR_GOAL].map(|duration| duration.as_secs_f64());
        println!("{label:<32} {:>9.2} {:>9.2} {:>9.2}", seconds[0], seconds[1], seconds[2]);
    }
    if slowest <= DOCTOR_GOAL { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
