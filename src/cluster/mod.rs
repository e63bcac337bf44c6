//! The protocols between daemons, as state machines without I/O.
//!
//! [`membership`] combines [`gossip`] with an encrypted [`session`] per peer, and [`auth`] proves who wrote a record.

pub mod auth;
pub mod gossip;
pub mod job_list;
pub mod membership;
mod rate_limit;
pub mod session;
