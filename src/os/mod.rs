//! The interface to the kernel: /proc, clocks, entropy, privileges, addresses and sockets.
#![allow(clippy::disallowed_methods, reason = "I/O layer: clocks, entropy and system calls")]

pub mod addresses;
pub mod clock;
pub mod entropy;
pub mod fuse;
pub mod handover;
pub mod journal;
pub mod links;
pub mod listeners;
pub mod lock;
pub mod logind;
pub mod netlink;
pub mod new_file;
pub mod parent;
pub mod peer;
pub mod poller;
pub mod privileges;
pub mod probe;
pub mod processes;
pub mod resolver;
pub mod restarts;
mod routes;
pub mod runtime;
pub mod secret;
pub mod services;
pub mod shell;
pub mod socket_owner;
pub mod sockets;
pub mod text_file;
pub mod tool;
pub mod udp;
