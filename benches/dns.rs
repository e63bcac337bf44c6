//! `cargo bench --bench dns` times `peermon dns-update` against a local BIND, compared with `peermon query | nsupdate`.
//!
//! A stand-in daemon supplies 1,000 hosts; a real one would add about a millisecond to build the table.
//! `PEERMON_BINARY` selects the executable. Exits 1 if a goal is missed.
#![allow(clippy::disallowed_methods, clippy::disallowed_macros, clippy::unwrap_used, reason = "a benchmark")]
#![allow(dead_code, reason = "shared with the tests")]

#[path = "../tests/world/dns/server.rs"]
mod server;
#[path = "../tests/support/mod.rs"]
mod support;

use std::process::{Command, ExitCode};
use std::time::Instant;

use command::Sandbox;
use fake_daemon::{Behavior, FakeDaemon, table};
use peermon::model::HostView;
use server::Server;
use support::{command, fake_daemon, rows, skip};

const RUNS: usize = 60;
const HOSTS: usize = 1_000;

/// Goals, in milliseconds.
const UNCHANGED_GOAL_MS: f64 = 30.0;
const CHANGED_GOAL_MS: f64 = 60.0;

fn main() -> ExitCode {
    let zone = "zone \"open.test\" { type primary; file \"{D}/open.test.db\"; allow-update { 127.0.0.1; }; };";
    let Some(server) = Server::bind(zone, &["open.test"]) else {
        println!("skipped: BIND is not installed; run apt-get install bind9 bind9-dnsutils");
        return ExitCode::SUCCESS;
    };
    let daemon = FakeDaemon::with_hosts(fleet_with_idle_hosts(0));
    let sandbox = Sandbox::new();
    std::fs::create_dir(sandbox.home.path().join("run")).unwrap();
    let arguments = format!("dns-update --zone open.test --n 5 --only-network 10 --server {}", server.address());
    let peermon_command = |arguments: &str| {
        let mut command = sandbox.peermon(arguments);
        command.env("PEERMON_SOCKET", daemon.socket());
        command
    };
    let script = format!(
        "{{ echo server 127.0.0.1 {port}; echo zone open.test; echo update delete peermon.open.test A
            {peermon} query -I -n 5 | sed 's/.*/update add peermon.open.test 30 A &/'; echo send; }} | nsupdate",
        port = server.port,
        peermon = command::binary().display()
    );
    let nsupdate_command = || {
        let mut command = sandbox.program("sh", "-c");
        command.arg(&script).env("PEERMON_SOCKET", daemon.socket());
        command
    };
    let mut round = 0;
    let mut switch_idle_hosts = || {
        round += 1;
        daemon.set_behavior(Behavior::Table(Box::new(table(fleet_with_idle_hosts(round % 2)))));
    };
    run(peermon_command(&arguments));
    println!("{:<52} {:>9} {:>9}  goal", format!("{HOSTS} hosts, medians of {RUNS}"), "median", "p90");
    let mut goals_met = true;
    goals_met &= print_result("peermon --version (process start)", None, || time_millis(peermon_command("--version")));
    goals_met &= print_result("peermon dns-update, nothing to change", Some(UNCHANGED_GOAL_MS), || {
        time_millis(peermon_command(&arguments))
    });
    goals_met &= print_result("peermon dns-update, five hosts replaced", Some(CHANGED_GOAL_MS), || {
        switch_idle_hosts();
        time_millis(peermon_command(&arguments))
    });
    goals_met &= print_result("peermon query | nsupdate, nothing to change", None, || time_millis(nsupdate_command()));
    goals_met &= print_result("peermon query | nsupdate, five hosts replaced", None, || {
        switch_idle_hosts();
        time_millis(nsupdate_command())
    });
    if goals_met { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Returns a fleet in which five hosts are idle. `round` selects which five.
fn fleet_with_idle_hosts(round: usize) -> Vec<HostView> {
    let is_best = |number: usize| (round * 5..round * 5 + 5).contains(&number);
    let load = |number: usize| if is_best(number) { 0.0 } else { 20.0 + number as f64 / 100.0 };
    (0..HOSTS)
        .map(|number| rows::host_with_load(&format!("node-{number:04}.cs.example.edu"), load(number), 8, 64))
        .collect()
}

fn run(mut command: Command) {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

fn time_millis(command: Command) -> f64 {
    let start = Instant::now();
    run(command);
    start.elapsed().as_secs_f64() * 1e3
}

fn print_result(label: &str, goal: Option<f64>, mut measure: impl FnMut() -> f64) -> bool {
    measure();
    let mut times: Vec<f64> = (0..RUNS).map(|_| measure()).collect();
    times.sort_by(f64::total_cmp);
    let (median, p90) = (times[RUNS / 2], times[RUNS * 9 / 10]);
    let goal_text =
        goal.map_or(String::new(), |goal| format!("{goal} ms{}", if median <= goal { "" } else { ": MISSED" }));
    println!("{label:<52} {median:>6.1} ms {p90:>6.1} ms  {goal_text}");
    goal.is_none_or(|goal| median <= goal)
}
