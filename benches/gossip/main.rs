//! Checks the gossip protocol against its targets in virtual time, using the real codec and sessions.
//! N is the number of hosts, and T the reporting interval.
//!
//!     cargo bench --bench gossip                     everything, up to two hours
//!     cargo bench --bench gossip -- --quick          small samples, under three minutes
//!     cargo bench --bench gossip -- --rows crash     only parts whose name contains a word
//!
//! Exits 1 if a limit is exceeded.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, clippy::disallowed_macros, reason = "a benchmark")]

mod events;
#[allow(dead_code, reason = "shared with the tests")]
#[path = "../../tests/fleets/fleet_ext.rs"]
mod fleet_ext;
mod network_load;
#[allow(dead_code, reason = "shared with the tests")]
#[path = "../../tests/fleets/rng.rs"]
mod rng;
mod rows;
#[path = "../shared/selection.rs"]
mod selection;
mod steady_state;

use std::process::ExitCode;

use rows::Part;

const PARTS: &[Part] = &[
    ("quiet", steady_state::traffic_and_age),
    ("authentic", steady_state::authentication_cost),
    ("looks", steady_state::availability_under_loss),
    ("even", steady_state::load_balance),
    ("mixed", steady_state::mixed_intervals),
    ("job", steady_state::job_start),
    ("crash", events::crash),
    ("tenth", events::mass_crash),
    ("leave", events::leave),
    ("newcomer", events::join),
    ("cold", events::cold_start),
    ("partition", events::partition),
    ("thousands", steady_state::ten_thousand_hosts),
    ("cost", steady_state::cpu_cost),
    ("wires", network_load::arp_and_conntrack),
];

fn main() -> ExitCode {
    rows::run(PARTS, &[])
}
