//! The protocols between daemons, as state machines without I/O.
//!
//! [`membership`] combines [`gossip`] with an encrypted [`session`] per peer, and [`auth`] proves who wrote a record.
//! [`sim`] runs many hosts in virtual time.

pub mod auth;
pub mod gossip;
pub mod job_list;
pub mod membership;
mod rate_limit;
pub mod session;
pub mod sim;
