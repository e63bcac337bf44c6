//! Measures how evenly users spread over hosts, and how long smarterSSH, autoMPIgen and `ssh lab` take.
//!
//!     cargo bench --bench ssh                          every part
//!     cargo bench --bench ssh -- --rows rush,speed     selected parts
//!
//! - `rush`: fifty simulated users choose among a hundred hosts, compared with a central scheduler and simpler rules.
//! - `filter`: `--where` on the largest possible table.
//! - `real`: fifty smarterSSH processes choose among sixteen real daemons.
//! - `speed`: command times, including process start. Needs root.
//! - `net`: `peermon net` on twenty hosts, each with its own sshd. Needs root.
//!
//! `PEERMON_BINARY` selects the executable. Exits 1 if a limit is exceeded.
#![allow(clippy::disallowed_methods, clippy::disallowed_macros, clippy::unwrap_used, reason = "a benchmark")]

#[path = "../../tests/world/rush/fleet.rs"]
mod fleet;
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

use fleet::{Outcome, Strategy, simulate};
use peermon::model::HostView;
use peermon::scheduler::placement::Filter;
use support::{command, fake_daemon, rows, skip};

const SEEDS: std::ops::RangeInclusive<u64> = 1..=20;

const RULES: [(Strategy, &str); 8] = [
    (Strategy::Greedy, "central scheduler"),
    (Strategy::OneDaemon, "one daemon"),
    (Strategy::WithDishonestUser, "  with false jobs"),
    (Strategy::GossipingDaemons, "fifty daemons"),
    (Strategy::WithDishonestPeer, "  with false jobs"),
    (Strategy::IsolatedDaemons, "  pending not gossiped"),
    (Strategy::Classic, "PeerMon 1.1's rule"),
    (Strategy::Uniform, "random"),
];

/// A name, and a measurement that returns whether its limits were met.
type Part = (&'static str, fn() -> bool);

fn main() -> ExitCode {
    let parts: [Part; 5] = [
        ("rush", concurrent_logins),
        ("filter", time_filter),
        ("real", real::measure_login_spread),
        ("speed", speed::time_commands),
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

/// Times a `--where` filter on the largest possible table.
fn time_filter() -> bool {
    const HOSTS: usize = 16_384;
    let sample_hosts: Vec<HostView> = (1..=20).flat_map(fleet::random_fleet).map(rows::with_all_facts).collect();
    let hosts: Vec<HostView> = sample_hosts.iter().cycle().take(HOSTS).cloned().collect();
    let filter: Filter = "gpus_free >= 1 && (load < 3 || room == B12) && mem > 8G".parse().unwrap();
    let mut times: Vec<f64> = (0..50)
        .map(|_| {
            let start = Instant::now();
            assert!(hosts.iter().filter(|host| filter.evaluate(host) == Some(true)).count() > 0);
            start.elapsed().as_secs_f64() * 1e3
        })
        .collect();
    times.sort_by(f64::total_cmp);
    println!("filter with four conditions, {HOSTS} hosts: median {:.2} ms   goal 5\n", times[times.len() / 2]);
    true
}

/// Compares each placement rule with the central scheduler over all seeds.
fn concurrent_logins() -> bool {
    println!("50 users, 100 hosts, 20 fleets: cost relative to a central scheduler, and users on the busiest host");
    println!("{:<22} {:>10} {:>10} {:>10} {:>10}   limits", "", "mean cost", "worst cost", "max users", "relative");
    let greedy: Vec<Outcome> = SEEDS.map(|seed| simulate(Strategy::Greedy, seed)).collect();
    let mut limits_met = true;
    for (rule, name) in RULES {
        let outcomes: Vec<Outcome> = SEEDS.map(|seed| simulate(rule, seed)).collect();
        let ratios: Vec<f64> =
            outcomes.iter().zip(&greedy).map(|(outcome, best)| outcome.mean_cost / best.mean_cost).collect();
        let peak_ratios = outcomes
            .iter()
            .zip(&greedy)
            .map(|(outcome, best)| f64::from(outcome.max_users_per_host) / f64::from(best.max_users_per_host));
        let (mean, worst) =
            (ratios.iter().sum::<f64>() / ratios.len() as f64, ratios.iter().copied().fold(0.0, f64::max));
        let (max_users, worst_peak_ratio) =
            (outcomes.iter().map(|outcome| outcome.max_users_per_host).max().unwrap(), peak_ratios.fold(0.0, f64::max));
        let verdict = match rule {
            Strategy::OneDaemon => {
                let is_met = worst <= 1.15 && worst_peak_ratio <= 2.0;
                limits_met &= is_met;
                if is_met { "1.15, 2: met" } else { "1.15, 2: MISSED" }
            }
            Strategy::WithDishonestUser => "1.20, 2 in a test",
            Strategy::GossipingDaemons => {
                let is_met = mean <= 1.20 && worst_peak_ratio <= 1.3;
                limits_met &= is_met;
                if is_met { "1.20, 1.3: met" } else { "1.20, 1.3: MISSED" }
            }
            Strategy::WithDishonestPeer
            | Strategy::IsolatedDaemons
            | Strategy::Greedy
            | Strategy::Classic
            | Strategy::Uniform => "",
        };
        println!("{name:<22} {mean:>10.3} {worst:>10.3} {max_users:>10} {worst_peak_ratio:>10.2}   {verdict}");
    }

    println!("\nIn a mixed lab: the jobs' time relative to ignoring the clocks (mean, worst)");
    for (rule, name) in RULES {
        let ratios: Vec<f64> = SEEDS.map(|seed| fleet::mixed_lab_time_ratio(rule, seed)).collect();
        let mean = ratios.iter().sum::<f64>() / ratios.len() as f64;
        println!("{name:<22} {mean:>10.3} {:>10.3}", ratios.iter().copied().fold(0.0, f64::max));
    }
    println!();
    limits_met
}
