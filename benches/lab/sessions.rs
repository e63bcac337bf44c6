//! Compares the run time of `smarterSSH --recent` with that of `peermon jobs`. Both ask every host.

use std::fs;
use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use peermon::os::clock;

use crate::fleets;
use crate::harness::{Host, key_file_text};

/// The largest accepted ratio of the two medians.
const RATIO_MAX: f64 = 1.1;

const RUNS: usize = 40;
const CONVERGENCE_TARGET: Duration = Duration::from_secs(120);

/// Keeps the runs within the daemon's limit of 2,000 requests a second, with up to 500 hosts.
const RUN_INTERVAL: Duration = Duration::from_millis(250);

/// Every host has a session of each of these users. The benchmark runs as root.
const USERS: [&str; 5] = ["root", "ada", "bob", "carol", "dave"];

pub fn run(count: usize, interval: Duration) -> ExitCode {
    let mut lab = fleets::build_lab(count, interval);
    for host in lab.hosts() {
        host.write_secret("gossip.key", &key_file_text(1));
        add_sessions(host);
    }
    let (started, _) = fleets::start_daemons(&mut lab);
    lab.wait_until("the first host knows all", CONVERGENCE_TARGET, started, |lab| {
        let available = lab[0].available_hosts().map_err(|error| error.to_string())?.len();
        if available == count { Ok(()) } else { Err(format!("{available} hosts are available")) }
    });
    thread::sleep(interval);

    // The commands take turns, so that a change of the machine's load affects both.
    let mut recent_times = Vec::new();
    let mut jobs_times = Vec::new();
    for _ in 0..RUNS {
        let (time, table) = time_command(&lab[0], &["ssh", "--recent"]);
        assert_eq!(table.matches(" for ").count(), count, "{table}");
        recent_times.push(time);
        jobs_times.push(time_command(&lab[0], &["jobs"]).0);
    }

    let recent = median_millis(recent_times);
    let jobs = median_millis(jobs_times);
    let ratio = recent / jobs;
    println!("{count} hosts: --recent {recent:.1} ms, jobs {jobs:.1} ms, ratio {ratio:.2} (limit {RATIO_MAX})");
    if ratio <= RATIO_MAX { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn add_sessions(host: &Host) {
    let dir = host.proc_root().join("run/systemd/sessions");
    fs::create_dir_all(&dir).unwrap();
    for (number, user) in USERS.iter().enumerate() {
        let session = format!("USER={user}\nSTATE=closing\nREALTIME={}\n", clock::unix_micros());
        fs::write(dir.join(number.to_string()), session).unwrap();
    }
}

/// Returns the command's run time and its output.
fn time_command(host: &Host, arguments: &[&str]) -> (Duration, String) {
    thread::sleep(RUN_INTERVAL);
    let start = Instant::now();
    let output = host.run(arguments);
    let time = start.elapsed();

    assert!(output.status.success(), "{output:?}");
    (time, String::from_utf8(output.stdout).unwrap())
}

fn median_millis(mut times: Vec<Duration>) -> f64 {
    times.sort();
    times[times.len() / 2].as_secs_f64() * 1_000.0
}
