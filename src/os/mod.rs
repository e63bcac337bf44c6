//! The interface to the operating system: [`fs`] for files, [`net`] for addresses and sockets, and [`process`] for
//! processes. The other modules cover clocks, entropy, polling, threads, the shell and system services.
#![allow(clippy::disallowed_methods, reason = "I/O layer: clocks, entropy and system calls")]

pub(crate) mod blocking;
pub mod clock;
pub(crate) mod entropy;
pub mod fs;
pub(crate) mod gpu_lock;
pub(crate) mod journal;
pub(crate) mod kerberos;
pub(crate) mod logind;
pub mod net;
pub(crate) mod poller;
pub mod process;
pub(crate) mod services;
pub(crate) mod shell;
pub(crate) mod stdout;
pub(crate) mod sysconf;
pub(crate) mod threads;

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
