//! The helpers that the unit tests in `src` also use.
#![allow(dead_code, reason = "the other test targets use the rest")]

pub mod kernel;
pub mod skip;
#[allow(clippy::disallowed_methods, reason = "tests poll in real time")]
pub mod wait;
