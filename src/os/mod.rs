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

use std::io;

use procfs::ProcError;

fn to_io_error(error: ProcError) -> io::Error {
    match error {
        ProcError::Io(error, _) => error,
        ProcError::NotFound(_) => io::Error::new(io::ErrorKind::NotFound, error),
        ProcError::PermissionDenied(_) => io::Error::new(io::ErrorKind::PermissionDenied, error),
        _ => io::Error::other(error),
    }
}
