//! Measures how evenly users spread over hosts, and how long smarterSSH, autoMPIgen and `ssh lab` take.
//!
//!     cargo bench --bench ssh                          every part
//!     cargo bench --bench ssh -- --rows real,speed     selected parts
//!
//! - `rank`: ranking 2,000 hosts.
//! - `filter`: `--where` on the largest possible table.
//! - `real`: fifty smarterSSH processes choose among sixteen real daemons.
//! - `speed`: command times, including process start. Needs root.
//! - `login`: a whole login to a real sshd, compared with plain ssh. Needs root.
//! - `net`: `peermon net` on twenty hosts, each with its own sshd. Needs root.
//!
//! `PEERMON_BINARY` selects the executable. Exits 1 if a limit is exceeded.
#![allow(clippy::disallowed_methods, clippy::disallowed_macros, clippy::unwrap_used, reason = "a benchmark")]

mod login;
#[allow(dead_code, reason = "shared with the tests")]
#[path = "../../tests/world/machine.rs"]
mod machine;
mod net;
mod real;
#[path = "../shared/selection.rs"]
mod selection;
mod speed;
#[allow(dead_code, reason = "shared with the tests")]
#[path = "../../tests/world/net/ssh_lab.rs"]
mod ssh_lab;
#[path = "../../tests/support/mod.rs"]
mod support;
#[allow(dead_code, reason = "shared with the query benchmark")]
#[path = "../shared/synthetic_hosts.rs"]
mod synthetic_hosts;

use std::process::ExitCode;
use std::time::Instant;

use peermon::model::HostView;
use peermon::scheduler::placement::{Filter, Policy, SelectionCriteria, rank};
use support::{command, fake_daemon, rows, skip};

/// A name, and a measurement that returns whether its limits were met.
type Part = (&'static str, fn() -> bool);

fn main() -> ExitCode {
    let parts: [Part; 6] = [
        ("rank", time_ranking),
        ("filter", time_filter),
        ("real", real::measure_login_spread),
        ("speed", speed::time_commands),
        ("login", login::time_logins),
        ("net", net::time_net_commands),
    ];
    let selected = selection::selected_parts(parts.iter().map(|(name, _)| *name));
    let is_selected = |name: &str| selected.as_ref().is_none_or(|names| names.contains(&name));
    let mut limits_met = true;
    for (_, part) in parts.iter().filter(|(name, _)| is_selected(name)) {
        limits_met &= part();
    }
    if limits_met { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Hosts with 2 to 64 cores, a load per core of 0 to 1.5, and 4 to 256 GiB.
fn varied_hosts(count: u32) -> Vec<HostView> {
    let hosts = (0..count).map(|number| {
        let cores = 2 << (number % 6);
        let load = f64::from(cores * (number % 151)) / 100.0;
        rows::host_with_load(&format!("node{number}"), load, cores, 4 + number % 253)
    });
    hosts.map(rows::with_all_facts).collect()
}

fn median_milliseconds(work: impl Fn()) -> f64 {
    let mut times = Vec::new();
    for _ in 0..50 {
        let start = Instant::now();
        work();
        times.push(start.elapsed().as_secs_f64() * 1e3);
    }
    times.sort_by(f64::total_cmp);
    times[times.len() / 2]
}

fn time_ranking() -> bool {
    let hosts = varied_hosts(2_000);
    let criteria = SelectionCriteria::unfiltered(Policy::Balanced { tie_tolerance: Policy::DEFAULT_CPU_TIE_TOLERANCE });
    let time = median_milliseconds(|| assert_eq!(rank(&hosts, &criteria, 1).eligible.len(), hosts.len()));
    println!("ranking {} hosts: median {time:.2} ms\n", hosts.len());
    true
}

/// Times a `--where` filter on the largest possible table.
fn time_filter() -> bool {
    let hosts = varied_hosts(16_384);
    let filter: Filter = "gpus_free >= 1 && (load < 3 || room == B12) && mem > 8G".parse().unwrap();
    let time =
        median_milliseconds(|| assert!(hosts.iter().filter(|host| filter.evaluate(host) == Some(true)).count() > 0));
    println!("filter with four conditions, {} hosts: median {time:.2} ms   goal 5\n", hosts.len());
    true
}
