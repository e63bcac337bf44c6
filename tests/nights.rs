//! Runs a few of the queue's virtual nights and of the history's incidents in plain `cargo test`, which skips the rest of `tests/fleets`.

#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    reason = "tests may panic, print and start threads"
)]
#![allow(dead_code, reason = "the lab also serves the tests of fair sharing")]

#[path = "fleets/reservations"]
mod reservations {
    mod checks;
    mod job;
    mod lab;
    mod login;
    mod nights;
    mod outsiders;
    mod runner;
    mod scenario;
    mod steering;
    mod users;
}

#[path = "fleets/history"]
mod history {
    mod incidents;
    mod lab;
    mod truth;
}

#[path = "fleets/rng.rs"]
mod rng;
