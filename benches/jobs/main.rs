//! Measures how busy `peermon run` keeps GPUs: two-second jobs on eight stand-in GPUs of two hosts, submitted from two login
//! hosts through real sshds, at the default gossip interval. Needs root.
//!
//!     cargo bench --bench jobs               500 jobs, each with its own ssh connection
//!     cargo bench --bench jobs -- 40         fewer
//!     cargo bench --bench jobs -- --shared   with ssh's connection sharing, as docs/jobs.md describes
//!
//! `PEERMON_BINARY` selects the executable. Exits 1 after a collision or below 70 % utilisation.
#![allow(clippy::disallowed_methods, clippy::disallowed_macros, clippy::unwrap_used, reason = "a benchmark")]
#![allow(dead_code, reason = "the modules are shared with the tests")]

#[path = "../../tests/world/jobs/lab.rs"]
mod lab;
#[path = "../../tests/world/machine.rs"]
mod machine;
#[path = "../../tests/support/mod.rs"]
mod support;

use std::process::ExitCode;
use support::{command, fake_daemon, skip};

const GPUS: f64 = 8.0;
const JOB_SECONDS: f64 = 2.0;
const BUSY_PERCENT_MIN: f64 = 70.0;

/// The first job waits out the daemons' start-up grace period and is not timed.
const SWEEP_SCRIPT: &str = r#"
start_lab 4 4
available
if $shared; then
    share_connections 60
fi
start=$EPOCHREALTIME
submit() { seq "$1" 2 "$jobs" | parallel -j8 peermon run -p "$1" --gpu 1 -- ./train "$seconds" --seed {}; }
submit 1 &
submit 2
wait $!
echo "$start $EPOCHREALTIME $(wc -l <runs) $(wc -l <collisions)"
"#;

fn main() -> ExitCode {
    let count = std::env::args().skip(1).find(|argument| !argument.starts_with('-'));
    let jobs: u32 = count.map_or(500, |count| count.parse().expect("the number of jobs"));
    let shared = std::env::args().any(|argument| argument == "--shared");
    let Some(output) = lab::run(&format!("jobs={jobs} shared={shared} seconds={JOB_SECONDS}{SWEEP_SCRIPT}")) else {
        return ExitCode::FAILURE;
    };
    let numbers: Vec<f64> = output.split_whitespace().map(|number| number.parse().unwrap()).collect();
    let [start, end, completed, collisions] = numbers[..] else { panic!("unexpected output: {output}") };
    let busy_percent = 100.0 * completed * JOB_SECONDS / (GPUS * (end - start));
    println!(
        "{completed} of {jobs} jobs in {:.1} s, {collisions} collisions, GPUs {busy_percent:.1} % busy",
        end - start
    );
    ExitCode::from(u8::from(completed < f64::from(jobs) || collisions > 0.0 || busy_percent < BUSY_PERCENT_MIN))
}
