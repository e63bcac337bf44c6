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

#[allow(dead_code, reason = "shared with the tests")]
#[path = "../../tests/support/command.rs"]
mod command;
#[allow(dead_code, reason = "shared with the tests")]
#[path = "../../tests/support/fake_daemon.rs"]
mod fake_daemon;
#[allow(dead_code, reason = "shared with the query benchmark")]
#[path = "../filled/mod.rs"]
mod filled;
#[path = "../../tests/world/rush/fleet.rs"]
mod fleet;
#[allow(dead_code, reason = "shared with the tests")]
#[path = "../../tests/world/machine.rs"]
mod machine;
mod net;
mod real;
#[allow(dead_code, reason = "shared with the tests")]
#[path = "../../tests/support/rows.rs"]
mod rows;
#[path = "../shared/selection.rs"]
mod selection;
#[allow(dead_code, reason = "shared with the tests")]
#[path = "../../tests/support/skip.rs"]
mod skip;
mod speed;
#[allow(dead_code, reason = "shared with the tests")]
#[path = "../../tests/world/net/ssh_lab.rs"]
mod ssh_lab;

use std::process::ExitCode;
use std::time::Instant;

use fleet::{Outcome, Rule, choose};
use peermon::model::HostView;
use peermon::scheduler::placement::Filter;

const SEEDS: std::ops::RangeInclusive<u64> = 1..=20;

const RULES: [(Rule, &str); 8] = [
    (Rule::Greedy, "central scheduler"),
    (Rule::OneDaemon, "one daemon"),
    (Rule::BesideALiar, "  with false jobs"),
    (Rule::ToldOfOthers, "fifty daemons"),
    (Rule::ToldOfLies, "  with false jobs"),
    (Rule::OwnDaemons, "  pending not gossiped"),
    (Rule::Classic, "PeerMon 1.1's rule"),
    (Rule::Uniform, "random"),
];

/// A name, and a measurement that returns whether its limits were met.
type Part = (&'static str, fn() -> bool);

fn main() -> ExitCode {
    let parts: [Part; 5] = [
        ("rush", rush),
        ("filter", filter),
        ("real", real::fifty_at_once),
        ("speed", speed::processes),
        ("net", net::up_of_twenty),
    ];
    let selected = selection::selected(parts.iter().map(|(name, _)| *name));
    let wanted = |name: &str| selected.as_ref().is_none_or(|names| names.contains(&name));
    let mut kept = true;
    for (_, part) in parts.iter().filter(|(name, _)| wanted(name)) {
        kept &= part();
    }
    if kept { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Times a `--where` filter on the largest possible table.
fn filter() -> bool {
    const HOSTS: usize = 16_384;
    let few: Vec<HostView> = (1..=20).flat_map(fleet::fleet).map(rows::talkative).collect();
    let hosts: Vec<HostView> = few.iter().cycle().take(HOSTS).cloned().collect();
    let filter: Filter = "gpus_free >= 1 && (load < 3 || room == B12) && mem > 8G".parse().unwrap();
    let mut times: Vec<f64> = (0..50)
        .map(|_| {
            let begin = Instant::now();
            assert!(hosts.iter().filter(|host| filter.accepts(host) == Some(true)).count() > 0);
            begin.elapsed().as_secs_f64() * 1e3
        })
        .collect();
    times.sort_by(f64::total_cmp);
    println!("filter with four conditions, {HOSTS} hosts: median {:.2} ms   goal 5\n", times[times.len() / 2]);
    true
}

/// Compares each placement rule with the central scheduler over all seeds.
fn rush() -> bool {
    println!("50 users, 100 hosts, 20 fleets: cost relative to a central scheduler, and users on the busiest host");
    println!("{:<22} {:>10} {:>10} {:>10} {:>10}   limits", "", "mean cost", "worst cost", "max users", "relative");
    let greedy: Vec<Outcome> = SEEDS.map(|seed| choose(Rule::Greedy, seed)).collect();
    let mut kept = true;
    for (rule, name) in RULES {
        let outcomes: Vec<Outcome> = SEEDS.map(|seed| choose(rule, seed)).collect();
        let ratios: Vec<f64> =
            outcomes.iter().zip(&greedy).map(|(ours, best)| ours.mean_cost / best.mean_cost).collect();
        let piles = outcomes.iter().zip(&greedy).map(|(ours, best)| f64::from(ours.most) / f64::from(best.most));
        let (mean, worst) =
            (ratios.iter().sum::<f64>() / ratios.len() as f64, ratios.iter().copied().fold(0.0, f64::max));
        let (most, pile) = (outcomes.iter().map(|ours| ours.most).max().unwrap(), piles.fold(0.0, f64::max));
        let promise = match rule {
            Rule::OneDaemon => {
                let is_kept = worst <= 1.15 && pile <= 2.0;
                kept &= is_kept;
                if is_kept { "1.15, 2: met" } else { "1.15, 2: MISSED" }
            }
            Rule::BesideALiar => "1.20, 2 in a test",
            Rule::ToldOfOthers => {
                let is_kept = mean <= 1.20 && pile <= 1.3;
                kept &= is_kept;
                if is_kept { "1.20, 1.3: met" } else { "1.20, 1.3: MISSED" }
            }
            Rule::ToldOfLies | Rule::OwnDaemons | Rule::Greedy | Rule::Classic | Rule::Uniform => "",
        };
        println!("{name:<22} {mean:>10.3} {worst:>10.3} {most:>10} {pile:>10.2}   {promise}");
    }
    println!();
    kept
}
