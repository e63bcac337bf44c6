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
const DOCTORS: usize = 10;
const DOCTOR_PAUSE: Duration = Duration::from_millis(2_100);

/// Times a healthy host and one whose checks must time out. Exits 1 if a run exceeds the goal.
pub fn run(hosts: usize) -> ExitCode {
    let mut lab = Lab::new(hosts);
    lab.seeds(3);
    for host in lab.hosts_mut() {
        host.take("-n");
        host.give(&["-n", "5"]);
    }
    // Add a seed address at which no host responds.
    let machines = fs::read_to_string(lab[1].config("machines.txt")).unwrap();
    lab[1].write_config("machines.txt", &format!("{machines}10.77.200.200\n"));
    let started = lab.start();
    let all: Vec<usize> = (0..hosts).collect();
    lab.expect("the fleet converges", Duration::from_secs(10), started, |lab| lab.all_offer(&all));
    thread::sleep(Duration::from_secs(5));
    println!("{:<32} {:>9} {:>9} {:>9}", "doctor", "median s", "max s", "goal s");
    let mut most = Duration::ZERO;
    for (place, what) in [(0, "healthy"), (1, "firewall and unresponsive seed")] {
        if place == 1 {
            let rules = "add table inet lab; add chain inet lab in { type filter hook input priority 0; }; \
                         add rule inet lab in udp dport 1288 drop";
            let add = || Command::new("nft").arg(rules).status().is_ok_and(|status| status.success());
            assert!(lab[place].network.within(add), "cannot add the firewall rule; is nft installed?");
        }
        let mut took: Vec<Duration> = (0..DOCTORS)
            .map(|_| {
                thread::sleep(DOCTOR_PAUSE);
                let begin = Instant::now();
                let output = lab[place].run(&["doctor"]);
                let took = begin.elapsed();
                let said = String::from_utf8(output.stdout).unwrap();
                assert_eq!(said.contains("FAIL  reached"), place == 1, "{said}");
                took
            })
            .collect();
        took.sort();
        most = most.max(took[DOCTORS - 1]);
        let seconds = [took[DOCTORS / 2], took[DOCTORS - 1], DOCTOR_GOAL].map(|span| span.as_secs_f64());
        println!("{what:<32} {:>9.2} {:>9.2} {:>9.2}", seconds[0], seconds[1], seconds[2]);
    }
    if most <= DOCTOR_GOAL { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
