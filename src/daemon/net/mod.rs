//! The daemon's gossip transport, its own address and its seed hosts.
//!
//! `transport` carries datagrams between the UDP sockets and the protocols. `seeds` resolves the hosts to contact
//! first, and `address` chooses the address to advertise from the routes to them.

pub(super) mod address;
pub(super) mod discovery;
pub(super) mod job_list;
mod recent_sends;
pub(super) mod scan_gate;
pub(super) mod seeds;
pub(super) mod transport;
