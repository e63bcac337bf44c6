//! Promises about fleets, in virtual time, through the real codec and the real sessions: small samples of what
//! `cargo bench --bench gossip` measures in full. A failing test prints its seed.

#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    reason = "tests stand outside: they say what went wrong on the terminal"
)]

mod ages;
mod authentication;
mod bounds;
mod crashes;
mod faults;
mod forged;
mod fuzz;
mod handshakes;
mod invented_hosts;
mod joining;
mod mixed;
mod placement;
mod reachability;
mod rejoining;
mod relays;
mod rng;
mod steady_state;
mod stress;
mod trust;

use std::time::Duration;

use peermon::cluster::sim::Fleet;

/// How closely a fleet is watched for an event.
const GLANCE: Duration = Duration::from_millis(100);

fn seconds(seconds: f64) -> Duration {
    Duration::from_secs_f64(seconds)
}

/// Hosts that were started together and have known each other for a while. Loss comes afterwards: how long it takes
/// to get together then is the affair of other tests.
fn settled(seed: u64, hosts: usize, interval: f64, loss: u32) -> Fleet {
    let mut fleet = Fleet::new(seed).interval(seconds(interval)).hosts(hosts);
    settle(&mut fleet);
    fleet.lose(loss);
    fleet.run_rounds(3);
    fleet
}

/// Hosts that prove nothing of what they say: there, members can do more harm.
fn plain(seed: u64, hosts: usize, interval: f64) -> Fleet {
    let mut fleet = Fleet::new(seed).interval(seconds(interval)).plain().hosts(hosts);
    settle(&mut fleet);
    fleet.run_rounds(3);
    fleet
}

fn settle(fleet: &mut Fleet) {
    let hosts = fleet.len();
    let whole = |fleet: &Fleet| fleet.living().count() == hosts && fleet.everyone_knows_everyone();
    let took = fleet.run_until(seconds(30.0), GLANCE, whole);
    assert!(took.is_some(), "seed {}: not whole 30 s after the start", fleet.seed());
    fleet.run_rounds(2);
}
