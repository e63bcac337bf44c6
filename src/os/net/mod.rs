//! Addresses, interfaces, sockets and name resolution.
//!
//! - `addresses` chooses the address to advertise, from `links` and `routes`. `netlink` reports when they change.
//! - `sockets` carries the gossip. `peer` and `shared_socket` connect clients to a local daemon.
//! - `probe` finds a responding sshd, `handover` passes that connection to ssh, and `quick_ack` speeds up the login.

pub mod addresses;
pub mod handover;
pub mod links;
pub mod listeners;
pub mod netlink;
pub mod peer;
pub mod probe;
pub(crate) mod quick_ack;
pub mod resolver;
mod routes;
pub mod shared_socket;
pub mod sock_diag;
pub mod socket_owner;
pub mod sockets;
pub mod udp;
