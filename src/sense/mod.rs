//! What this host finds out about itself: how busy it is, how much room it has, who sits there.
//!
//! Each [`Figure`] is read by itself, since each can hang by itself, and at its own pace; a [`Reading`] makes
//! [`HostFacts`](crate::facts::HostFacts) of them. What cannot be read or is odd is unknown, never zero (docs/internals/failures.md).
#![allow(clippy::disallowed_methods, reason = "I/O layer: reads kernel interfaces")]

mod cgroup;
pub mod checks;
mod closed;
mod condition;
mod figure;
pub mod gpu;
mod machine;
mod people;
mod pressure;
mod procfs;
pub mod programs;
mod reading;
mod run_queue;
#[cfg(test)]
mod tests;
mod topology;
mod utmp;

pub use figure::{Figure, FigureValue};
pub use machine::{Slice, ThisMachine};
pub use reading::{Reading, sample};
