//! The interface to the kernel: /proc, clocks, entropy, privileges, addresses and sockets.
#![allow(clippy::disallowed_methods, reason = "I/O layer: clocks, entropy and system calls")]

pub mod clock;
pub mod entropy;
pub mod fs;
pub mod journal;
pub mod logind;
pub mod net;
pub mod poller;
pub mod process;
pub mod services;
pub mod shell;
