//! The daemon's gossip transport, its own address and its seed hosts.
//!
//! `transport` carries datagrams between the UDP sockets and the protocols, and checks ICMP errors against
//! `recent_sends`. `seeds` resolves the hosts to contact first, or finds some through `discovery`. `address` chooses
//! the address to advertise from the routes to those hosts, and `scan_gate` skips that work while nothing changes.
//! `job_list` exchanges lists of jobs over the transport.

pub(super) mod address;
pub(super) mod discovery;
pub(super) mod job_list;
mod recent_sends;
pub(super) mod scan_gate;
pub(super) mod seeds;
pub(super) mod transport;
