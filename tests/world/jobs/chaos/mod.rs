//! Random faults on real daemons and sshds while three users run jobs, and then a check of the jobs' own traces.
//!
//! One of the `*schedule.py` files turns a seed into steps, `lab.bash` performs them, and `check.py` judges the
//! history. A seed fixes the schedule but not the timing, so a failure may need several runs to recur.
//! `PEERMON_SEEDS=A..B` selects the seeds.

use std::sync::Mutex;
use std::{env, panic, thread};

use super::lab::run_on_network;
use crate::skip;

/// A lab mostly sleeps, so two cores can carry this many.
const PARALLEL_LABS: usize = 3;

fn run(script: &str) -> Option<String> {
    let files = [
        ("job.bash", include_str!("job.bash")),
        ("schedule.py", include_str!("schedule.py")),
        ("mpi_job.bash", include_str!("mpi_job.bash")),
        ("mpi_schedule.py", include_str!("mpi_schedule.py")),
        ("limit_schedule.py", include_str!("limit_schedule.py")),
        ("name_server.py", include_str!("name_server.py")),
        ("check.py", include_str!("check.py")),
    ];
    let files = files.map(|(name, text)| format!("cat >/tmp/chaos/{name} <<'END_OF_FILE'\n{text}END_OF_FILE\n"));
    let functions = concat!(include_str!("../amounts.bash"), include_str!("lab.bash"));
    run_on_network(&format!("mkdir /tmp/chaos\n{}{functions}{script}", files.concat()))
}

#[test]
fn jobs_survive_random_faults() {
    run_seeds("schedule.py");
}

#[test]
fn mpi_jobs_survive_random_faults() {
    if !skip::unless_installed(&["/usr/bin/mpirun.openmpi"]) {
        run_seeds("mpi_schedule.py");
    }
}

#[test]
fn changing_limits_survive_random_faults() {
    run_seeds("limit_schedule.py");
}

fn run_seeds(schedule: &str) {
    let range = env::var("PEERMON_SEEDS").unwrap_or_else(|_| "12..12".to_owned());
    let (first, last) = range.split_once("..").expect("PEERMON_SEEDS=FROM..TO");
    let seeds = Mutex::new(first.parse::<u64>().unwrap()..=last.parse().unwrap());
    let next_seed = || seeds.lock().unwrap().next();
    let failed = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..PARALLEL_LABS {
            scope.spawn(|| {
                while let Some(seed) = next_seed() {
                    match panic::catch_unwind(|| run(&format!("printf 'seed {seed}: '; run_seed {seed} {schedule}"))) {
                        Ok(summary) => print!("{}", summary.unwrap_or_default()),
                        Err(_) => failed.lock().unwrap().push(seed),
                    }
                }
            });
        }
    });
    let failed = failed.into_inner().unwrap();
    assert!(failed.is_empty(), "seeds {failed:?} failed; repeat one with PEERMON_SEEDS=N..N");
}

#[test]
fn checks_catch_planted_faults() {
    let Some(report) = run(include_str!("planted.bash")) else { return };
    let violations: Vec<&str> = report.lines().skip(1).take_while(|line| !line.is_empty()).collect();
    for expected in [
        "repeated: twice rank 0 started 2 times",
        "retries: abandoned is failed, but was not retried",
        "retries: excessive was retried",
        "retries: overlapping overlapping#2 ran at the same time",
        "shared: intruder owner both had GPU 0 of node5",
        "shared: intruder owner together had 6 CPUs of node5",
        "leaked: node4 cannot grant",
        "leaked: a process remains",
        "unfinished: forgotten is unlisted",
        "unfinished: stuck",
        "untrue: forged is done",
        "untrue: misreported is failed with status 4",
        "untrue: unasked is cancelled",
        "untrue: vanished is lost",
        "untrue: owner ran on after a successful cancel",
        "untrue: cut_off is done",
        "continued: cut_off",
        "failed early: impatient",
        "limit: unpaused started although",
        "limit: cy could not change a limit",
        "refused: impossible",
        "environment: stripped ran without its variable",
        "environment: unwarned ran without its variable",
    ] {
        assert!(violations.iter().any(|line| line.starts_with(expected)), "no '{expected}' in:\n{report}");
    }
    assert!(!violations.iter().any(|line| line.contains("sound")), "{report}");
}
