//! Advisory GPU and host reservations. No I/O. docs/internals/reservations.md describes the design.
//!
//! A command's [`waiter`] sends claims through its daemon's [`forwarder`] to the [`ledger`] of the target host. Every daemon
//! has both parts, joined in an [`endpoint`].

pub mod endpoint;
pub mod forwarder;
pub mod ledger;
pub mod local_queue;
#[cfg(test)]
mod simulation;
pub mod waiter;
