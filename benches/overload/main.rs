//! Checks the limits in docs/internals/failures.md under floods, stalled clients, forged hosts and churn.
//!
//!     cargo bench --bench overload                     everything, about ten minutes; needs root
//!     cargo bench --bench overload -- --quick          small samples, two minutes
//!     cargo bench --bench overload -- --rows churn     only parts whose name contains a word
//!     cargo bench --bench overload -- --rows day       a simulated day of churn, which takes an hour
//!
//! `PEERMON_BINARY` selects the executable. Exits 1 if a limit is exceeded. Real daemons run in network namespaces.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, clippy::disallowed_macros, reason = "a benchmark")]

#[allow(dead_code, reason = "shared with the tests")]
#[path = "../../tests/fleets/forged.rs"]
mod forged;
#[allow(dead_code, unused_imports, reason = "shared with the tests")]
#[path = "../../tests/world/lab/harness/mod.rs"]
mod harness;
mod plaintexts;
#[allow(dead_code, reason = "shared with the gossip benchmark")]
#[path = "../gossip/rows.rs"]
mod rows;
#[path = "../shared/selection.rs"]
mod selection;

mod daemons;
#[allow(dead_code, reason = "shared with the tests")]
#[path = "../../tests/fleets/fleet_ext.rs"]
mod fleet_ext;
mod fleets;

use std::process::ExitCode;

use rows::Part;

const PARTS: &[Part] = &[
    ("garbage", daemons::garbage_flood),
    ("clients", daemons::stalled_clients),
    ("invented", daemons::forged_hosts),
    ("restarts", daemons::restarts),
    ("decode", fleets::decode),
    ("job", fleets::job_start),
    ("tenth", fleets::mass_crash),
    ("watcher", fleets::lossy_watcher),
    ("churn", fleets::churn),
    ("day", fleets::day_long_churn),
];

/// Parts that run only if `--rows` selects them. `day` takes an hour.
const OPT_IN_PARTS: &[&str] = &["day"];

fn main() -> ExitCode {
    rows::run(PARTS, OPT_IN_PARTS)
}
