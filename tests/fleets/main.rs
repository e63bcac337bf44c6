//! Fleet-wide guarantees, simulated in virtual time with the real codec and sessions. These are small samples of what
//! `cargo bench --bench gossip` measures in full. A failing test prints its seed.

#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    reason = "tests may panic and print to the terminal"
)]

mod ages;
mod amplification;
mod authentication;
mod bounds;
mod classes;
mod consumers;
mod crashes;
mod disk_space;
mod faults;
mod fleet_ext;
mod forged;
mod fuzz;
mod handshakes;
mod history;
mod invented_hosts;
mod isolation;
mod joining;
mod key_changes;
mod mixed;
mod placement;
mod reachability;
mod rejoining;
mod relays;
mod reservations;
mod rng;
#[allow(dead_code, reason = "shared with the other harnesses")]
#[path = "../support/rows.rs"]
mod rows;
mod sealing;
mod stalls;
mod steady_state;
mod stress;
mod trust;

use std::time::Duration;

use peermon::sim::Fleet;

use fleet_ext::FleetExt;

/// How often a fleet is polled for a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

fn seconds(seconds: f64) -> Duration {
    Duration::from_secs_f64(seconds)
}

/// A fleet that started together and has been converged for a few rounds. Loss begins only after convergence; other
/// tests cover convergence under loss.
fn converged_fleet(seed: u64, hosts: usize, interval: f64, loss: u32) -> Fleet {
    let mut fleet = Fleet::new(seed).interval(seconds(interval)).hosts(hosts);
    converge(&mut fleet);
    fleet.set_packet_loss(loss);
    fleet.run_rounds(3);
    fleet
}

/// The seeds in `PEERMON_SEEDS`, or the default ones.
fn seeds(default: std::ops::RangeInclusive<u64>) -> std::ops::RangeInclusive<u64> {
    let Ok(range) = std::env::var("PEERMON_SEEDS") else { return default };
    let (first, last) = range.split_once("..").expect("PEERMON_SEEDS=FROM..TO");
    first.parse().unwrap()..=last.parse().unwrap()
}

/// A converged fleet whose records are not signed, so that members can do more harm.
fn unsigned_fleet(seed: u64, hosts: usize, interval: f64) -> Fleet {
    let mut fleet = Fleet::new(seed).interval(seconds(interval)).without_record_signing().hosts(hosts);
    converge(&mut fleet);
    fleet.run_rounds(3);
    fleet
}

fn converge(fleet: &mut Fleet) {
    let hosts = fleet.len();
    let is_converged = |fleet: &Fleet| fleet.live_hosts().count() == hosts && fleet.is_converged();
    let elapsed = fleet.run_until(seconds(30.0), POLL_INTERVAL, is_converged);
    assert!(elapsed.is_some(), "seed {}: not converged 30 s after the start", fleet.seed());
    fleet.run_rounds(2);
}
