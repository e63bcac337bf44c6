//! `peermon daemon --user --stop`.

use std::io;
use std::path::Path;

use nix::sys::socket::{getsockopt, sockopt};
use socket2::{Domain, SockAddr, Socket, Type};

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::client::EXCHANGE_TIMEOUT;
use crate::config::paths::{RuntimeDirs, socket_path};
use crate::config::values::Port;
use crate::config::{Environment, deployment};
use crate::os::process::{privileges, processes};

/// Stops this user's private daemon with `client_port`. It is not an error if there is none.
pub(super) fn run(environment: &Environment, client_port: Port, console: &Console) -> Result<Exit, Failure> {
    let RuntimeDirs { session_daemon_dir: session, detached_daemon_dirs: detached, .. } =
        RuntimeDirs::for_user(environment, privileges::current_uid());
    let own_dirs = session.iter().chain(&detached).filter(|dir| privileges::is_owned_by_current_user(dir));
    let is_no_listener_error = |error: &io::Error| {
        matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused | io::ErrorKind::InvalidInput)
    };

    let mut results = own_dirs.map(|dir| listener_pid(&socket_path(dir, client_port)));
    let Some(result) = results.find(|result| !result.as_ref().is_err_and(is_no_listener_error)) else {
        let note = match deployment::client_port(environment) {
            Some(_) => "; to stop the network from 'peermon net up', run 'peermon net down'",
            None => "",
        };
        console.info(format_args!("you have no private daemon with client port {client_port} on this host{note}"));
        return Ok(Exit::Success);
    };

    let pid = result.map_err(|error| {
        let hint = "find its process with 'ps -C peermon -o pid,user,args', and kill it";
        Failure::new(Exit::Failed, format_args!("cannot connect to the daemon: {error}"), hint)
    })?;
    // A process in another PID namespace may have no ID in this one.
    if pid == 0 {
        return Err(Failure::new(Exit::Failed, "the daemon runs in another container", "run this command there"));
    }

    processes::terminate(pid).map_err(|error| {
        Failure::new(Exit::Failed, format_args!("cannot stop the daemon: {error}"), format_args!("kill -9 {pid}"))
    })?;
    console.info(format_args!("stopped the private daemon (process {pid})"));
    Ok(Exit::Success)
}

/// The process that listens on `socket`. The kernel reports it, so the daemon need not be responsive.
fn listener_pid(socket: &Path) -> io::Result<u32> {
    let connection = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    // This also limits the wait for a daemon whose backlog is full.
    connection.set_write_timeout(Some(EXCHANGE_TIMEOUT))?;
    connection.connect(&SockAddr::unix(socket)?)?;
    Ok(getsockopt(&connection, sockopt::PeerCredentials)?.pid().cast_unsigned())
}
