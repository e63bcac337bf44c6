//! The daemon's gossip transport, its own address and its seed hosts.

pub(super) mod address;
pub(super) mod discovery;
pub(super) mod job_list;
mod recent_sends;
pub(super) mod scan_gate;
pub(super) mod seeds;
pub(super) mod transport;
