//! `cargo bench --bench query` measures client latency with 100 and 2,000 hosts, and daemon memory with 10,000.
//!
//! A real daemon (the release executable) runs on a loopback address, and stand-in peers fill its table with synthetic
//! hosts. Command times include process start, which `peermon --version` measures on its own. The daemon's share is
//! timed as one request and its reply, read completely but not decoded. Exits 1 if a limit is exceeded.
//!
//! With `PEERMON_BASELINE=FILE` it instead compares `mpigen` and `query` at 2,000 hosts with another executable, each
//! against its own daemon, and exits 1 if a command has become slower.
#![allow(clippy::disallowed_methods, clippy::disallowed_macros, clippy::unwrap_used, reason = "a benchmark")]

mod filled;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use filled::{Daemon, Words, binary, fill};

const RUNS: usize = 60;

fn main() -> ExitCode {
    if let Some(baseline) = std::env::var_os("PEERMON_BASELINE") {
        return compare(baseline.into());
    }
    let mut kept = true;
    println!("{:<44} {:>9} {:>9} {:>9}  limit", "", "median", "p90", "ratio");
    for (hosts, whole_max) in [(100, 5.0), (2_000, 15.0)] {
        let daemon = Daemon::start("");
        fill(hosts - 1, Words::Plain);
        daemon.wait_for(hosts);
        let floor = summary(|| timed(|| daemon.peermon(&["--version"])));
        let table = summary(|| timed(|| daemon.peermon(&["query", "--output", "table"])));
        let json = summary(|| timed(|| daemon.peermon(&["query", "--json"])));
        let names = summary(|| timed(|| daemon.peermon(&["query", "-n", "5", "--output", "names"])));
        let exchange = summary(|| daemon.exchange());
        print(&format!("peermon --version (process start), N={hosts}"), floor, floor, None);
        kept &= print(&format!("peermon query, full table, N={hosts}"), table, floor, Some(whole_max));
        kept &= print(&format!("peermon query --json, N={hosts}"), json, floor, Some(whole_max));
        kept &= print(&format!("peermon query -n 5, N={hosts}"), names, floor, Some(whole_max));
        kept &=
            print(&format!("request and reply, N={hosts}"), exchange, floor, Some(if hosts > 100 { 2.0 } else { 1.0 }));
    }
    kept &= memory();
    let size = std::fs::metadata(binary()).unwrap().len() as f64 / 1e6;
    println!("\n{:<44} {size:>6.1} MB", binary().display());
    if kept { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Alternates between the executables and keeps each one's best median. Instruction counts do not depend on the load.
fn compare(baseline: PathBuf) -> ExitCode {
    const HOSTS: usize = 2_000;
    const ROUNDS: usize = 2;
    // With -I, mpigen does not ask DNS for the invented names; with -i, it leaves no pending jobs behind.
    const COMMANDS: [&str; 5] = ["query", "query --output table", "query --json", "query -n 5", "mpigen -n 100 -I -i"];
    let mut results = [[(f64::INFINITY, None); 2]; COMMANDS.len()];
    for _ in 0..ROUNDS {
        for (side, (label, executable)) in
            [("baseline", baseline.clone()), ("current", binary())].into_iter().enumerate()
        {
            let daemon = Daemon::start_from(executable, "");
            fill(HOSTS - 1, Words::Plain);
            daemon.wait_for(HOSTS);
            for (command, result) in COMMANDS.iter().zip(&mut results) {
                let arguments: Vec<&str> = command.split(' ').collect();
                let (millis, instructions) = &mut result[side];
                *instructions = instructions.or_else(|| daemon.instructions(label, &arguments));
                *millis = summary(|| timed(|| daemon.peermon(&arguments))).0.min(*millis);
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
    if results.iter().all(|[old, new]| new.0 <= old.0) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Measures the memory of a daemon with 10,000 hosts and no history, after clients have requested the full table. The
/// limits apply to private memory; the rest is the executable and the C library, which do not grow with the table.
fn memory() -> bool {
    const HOSTS: usize = 10_000;
    let kept = [(Words::Plain, 16.0), (Words::Signed, 18.0)].map(|(words, most)| {
        let daemon = Daemon::start("[history]\nhours = 0\n");
        fill(HOSTS - 1, words);
        daemon.wait_for(HOSTS);
        for _ in 0..10 {
            daemon.exchange();
        }
        let [all, own] = daemon.resident();
        let verdict = if own <= most { "met" } else { "MISSED" };
        println!("N={HOSTS}, {words:?}: {all:.1} MiB resident, {own:.1} MiB private  limit {most} MiB: {verdict}");
        own <= most
    });
    kept == [true; 2]
}

fn print(what: &str, (median, p90): (f64, f64), (floor, _): (f64, f64), most: Option<f64>) -> bool {
    let ratio = median / floor;
    let promise =
        most.map_or(String::new(), |most| format!("{most} ms: {}", if median <= most { "met" } else { "MISSED" }));
    println!("{what:<44} {median:>6.2} ms {p90:>6.2} ms {ratio:>9.2}  {promise}");
    most.is_none_or(|most| median <= most)
}

/// Returns the duration of `run` in milliseconds.
fn timed(run: impl Fn()) -> f64 {
    let start = Instant::now();
    run();
    start.elapsed().as_secs_f64() * 1e3
}

/// Returns the median and the 90th percentile of `RUNS` runs, after one warm-up run.
fn summary(mut run: impl FnMut() -> f64) -> (f64, f64) {
    run();
    let mut times: Vec<f64> = (0..RUNS).map(|_| run()).collect();
    times.sort_by(f64::total_cmp);
    (times[RUNS / 2], times[RUNS * 9 / 10])
}
