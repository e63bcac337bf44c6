//! Advisory reservations of GPUs, CPUs and memory. This module does no I/O. See `docs/internals/reservations.md`.
//!
//! A command that needs resources runs a [`waiter`], which sends *claims* (requests for a reservation) to one host
//! after another. The command's daemon relays them with its [`forwarder`], and the [`ledger`] of each target host
//! grants or refuses them. If a user has many waiting jobs, the [`local_queue`] lets only the oldest few send claims.
//!
//! Each daemon's [`endpoint`] joins its forwarder, ledger and local queue.

pub mod endpoint;
pub mod forwarder;
pub mod ledger;
pub mod local_queue;
mod outbox;
pub mod waiter;
