//! Addresses, interfaces, sockets and name resolution.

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
