//! Advisory GPU and host reservations. No I/O. docs/internals/reservations.md describes the design.
//!
//! A command's [`waiter`] sends claims through its daemon's [`forwarder`] to the [`ledger`] of the target host. The
//! [`local_queue`] decides which waiters may do so. Every daemon has all these parts, joined in an [`endpoint`].

pub mod endpoint;
pub mod forwarder;
pub mod ledger;
pub mod local_queue;
mod outbox;
pub mod waiter;
