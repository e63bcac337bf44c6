//! The protocols between daemons, as state machines without I/O.
//!
//! [`membership`] combines [`gossip`], which maintains the table of hosts, with [`session`], which encrypts its
//! messages. [`auth`] proves who wrote a record, and `job_list` collects the hosts' jobs.

pub mod auth;
pub mod gossip;
pub mod job_list;
pub mod membership;
mod rate_limit;
pub mod session;
