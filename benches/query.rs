//! `cargo bench --bench query` measures client latency with 100 and 2,000 hosts, and daemon memory with 10,000.
//!
//! A real daemon (the release executable) runs on a loopback address, and stand-in peers fill its table with synthetic
//! hosts. Command times include process start, which `peermon hold protocol` measures alone. The daemon's share is
//! timed as one request and its reply, read completely but not decoded. The times have no verdict;
//! it exits 1 if the memory exceeds its limit.
//!
//! With `PEERMON_BASELINE=FILE` it instead compares `mpigen` and `query` at 2,000 hosts with another executable, each
//! against its own daemon, and exits 1 if a command takes over 1.3 times as long.
#![allow(clippy::disallowed_methods, clippy::disallowed_macros, clippy::unwrap_used, reason = "a benchmark")]

#[path = "shared/synthetic_hosts.rs"]
mod synthetic_hosts;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use synthetic_hosts::{Daemon, RecordSigning, binary, fill_table};

const RUNS: usize = 60;

fn main() -> ExitCode {
    if let Some(baseline) = std::env::var_os("PEERMON_BASELINE") {
        return compare(baseline.into());
    }
    println!("{:<44} {:>9} {:>9} {:>9}", "", "median", "p90", "ratio");
    for hosts in [100, 2_000] {
        let daemon = Daemon::start("");
        fill_table(hosts - 1, RecordSigning::Plain);
        daemon.wait_for_hosts(hosts);
        let process_start = median_and_p90(|| time_millis(|| daemon.peermon(&["hold", "protocol"])));
        let table = median_and_p90(|| time_millis(|| daemon.peermon(&["query", "--output", "table"])));
        let json = median_and_p90(|| time_millis(|| daemon.peermon(&["query", "--json"])));
        let names = median_and_p90(|| time_millis(|| daemon.peermon(&["query", "-n", "5", "--output", "names"])));
        let request_time = median_and_p90(|| daemon.time_table_request());
        print_result(&format!("peermon hold protocol (process start), N={hosts}"), process_start, process_start);
        print_result(&format!("peermon query, full table, N={hosts}"), table, process_start);
        print_result(&format!("peermon query --json, N={hosts}"), json, process_start);
        print_result(&format!("peermon query -n 5, N={hosts}"), names, process_start);
        print_result(&format!("request and reply, N={hosts}"), request_time, process_start);
    }
    let limits_met = measure_memory();
    let size = std::fs::metadata(binary()).unwrap().len() as f64 / 1e6;
    println!("\n{:<44} {size:>6.1} MB", binary().display());
    if limits_met { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Alternates between the executables and keeps each one's best median. Instruction counts do not depend on the load.
fn compare(baseline: PathBuf) -> ExitCode {
    const HOSTS: usize = 2_000;
    const ROUNDS: usize = 2;
    const TIME_RATIO_MAX: f64 = 1.3;
    // With -I, mpigen does not ask DNS for the invented names; with -i, it leaves no pending jobs behind.
    const COMMANDS: [&str; 5] = ["query", "query --output table", "query --json", "query -n 5", "mpigen -n 100 -I -i"];
    let mut results = [[(f64::INFINITY, None); 2]; COMMANDS.len()];
    for _ in 0..ROUNDS {
        for (side, (label, executable)) in
            [("baseline", baseline.clone()), ("current", binary())].into_iter().enumerate()
        {
            let daemon = Daemon::start_from(executable, "");
            fill_table(HOSTS - 1, RecordSigning::Plain);
            daemon.wait_for_hosts(HOSTS);
            for (command, result) in COMMANDS.iter().zip(&mut results) {
                let arguments: Vec<&str> = command.split(' ').collect();
                let (millis, instructions) = &mut result[side];
                *instructions = instructions.or_else(|| daemon.count_instructions(label, &arguments));
                *millis = median_and_p90(|| time_millis(|| daemon.peermon(&arguments))).0.min(*millis);
            }
        }
    }
    println!("{:<22} {:>9} {:>9} {:>6}   million instructions", "2,000 hosts", "baseline", "current", "ratio");
    for (command, [(old, old_count), (new, new_count)]) in COMMANDS.iter().zip(results) {
        let counts = old_count.zip(new_count).map_or("needs valgrind".to_owned(), |(old, new)| {
            format!("{:>6.1} {:>6.1} {:>6.2}", old / 1e6, new / 1e6, new / old)
        });
        println!("{command:<22} {old:>6.2} ms {new:>6.2} ms {:>6.2}   {counts}", new / old);
    }
    if results.iter().all(|[old, new]| new.0 <= old.0 * TIME_RATIO_MAX) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Measures the memory of a daemon with 10,000 hosts and no history, after clients have requested the full table. The
/// limits apply to private memory; the rest is the executable and the C library, which do not grow with the table.
fn measure_memory() -> bool {
    const HOSTS: usize = 10_000;
    let limits_met = [(RecordSigning::Plain, 16.0), (RecordSigning::Signed, 18.0)].map(|(signing, limit)| {
        let daemon = Daemon::start("[history]\nhours = 0\n");
        fill_table(HOSTS - 1, signing);
        daemon.wait_for_hosts(HOSTS);
        for _ in 0..10 {
            daemon.time_table_request();
        }
        let [total, private] = daemon.resident_mib();
        let verdict = if private <= limit { "met" } else { "MISSED" };
        println!(
            "N={HOSTS}, {signing:?}: {total:.1} MiB resident, {private:.1} MiB private  limit {limit} MiB: {verdict}"
        );
        private <= limit
    });
    limits_met == [true; 2]
}

fn print_result(label: &str, (median, p90): (f64, f64), (process_start, _): (f64, f64)) {
    let ratio = median / process_start;
    println!("{label:<44} {median:>6.2} ms {p90:>6.2} ms {ratio:>9.2}");
}

/// Returns the duration of `run` in milliseconds.
fn time_millis(run: impl Fn()) -> f64 {
    let start = Instant::now();
    run();
    start.elapsed().as_secs_f64() * 1e3
}

/// Returns the median and the 90th percentile of `RUNS` runs, after one warm-up run.
fn median_and_p90(mut run: impl FnMut() -> f64) -> (f64, f64) {
    run();
    let mut times: Vec<f64> = (0..RUNS).map(|_| run()).collect();
    times.sort_by(f64::total_cmp);
    (times[RUNS / 2], times[RUNS * 9 / 10])
}
