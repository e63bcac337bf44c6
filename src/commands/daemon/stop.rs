//! `peermon daemon --user --stop`.

use std::io;
use std::path::Path;

use nix::sys::socket::{getsockopt, sockopt};
use socket2::{Domain, SockAddr, Socket, Type};

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::client::{Client, DaemonLocation, DaemonSelector, EXCHANGE_TIMEOUT};
use crate::config::paths::{RuntimeDirs, socket_path};
use crate::config::values::Port;
use crate::config::{Environment, deployment};
use crate::os::net::peer::{HIDDEN_PEER_REASON, kernel_hides_peers};
use crate::os::process::{privileges, processes};

/// Stops this user's private daemon that has `client_port`, and succeeds if there is none. If `gossip_port` is given, a
/// daemon that reports another one is left running.
pub(super) fn run(
    environment: &Environment,
    client_port: Port,
    gossip_port: Option<Port>,
    console: &Console,
) -> Result<Exit, Failure> {
    let RuntimeDirs { session_daemon_dir: session, detached_daemon_dirs: detached, .. } =
        RuntimeDirs::for_user(environment, privileges::current_uid());
    let own_dirs = session.iter().chain(&detached).filter(|dir| privileges::is_owned_by_current_user(dir));
    let is_no_listener_error = |error: &io::Error| {
        matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused | io::ErrorKind::InvalidInput)
    };

    let sockets = own_dirs.map(|dir| socket_path(dir, client_port));
    let mut results = sockets.map(|socket| listener_pid(&socket).map(|pid| (pid, socket)));
    // Skip the sockets on which nothing listens. Take the first listener, or the first other error.
    let Some(result) = results.find(|result| !result.as_ref().is_err_and(is_no_listener_error)) else {
        let note = match deployment::client_port(environment) {
            Some(_) => "; to stop the network from 'peermon net up', run 'peermon net down'",
            None => "",
        };
        console.info(format_args!("you have no private daemon with client port {client_port} on this host{note}"));
        return Ok(Exit::Success);
    };

    let hint = "find its process with 'ps -C peermon -o pid,user,args', and kill it";
    let (pid, socket) = result
        .map_err(|error| Failure::new(Exit::Failed, format_args!("cannot connect to the daemon: {error}"), hint))?;
    if kernel_hides_peers() {
        return Err(Failure::new(Exit::Failed, format_args!("cannot stop the daemon: {HIDDEN_PEER_REASON}"), hint));
    }
    // A process in another PID namespace may have no ID in this one.
    if pid == 0 {
        return Err(Failure::new(Exit::Failed, "the daemon runs in another container", "run this command there"));
    }
    if let Some(port) = gossip_port {
        check_gossip_port(&socket, port, environment, console)?;
    }

    processes::terminate(pid).map_err(|error| {
        Failure::new(Exit::Failed, format_args!("cannot stop the daemon: {error}"), format_args!("kill -9 {pid}"))
    })?;
    console.info(format_args!("stopped the private daemon (process {pid})"));
    Ok(Exit::Success)
}

/// Fails if the daemon gossips on another port. A daemon that does not answer passes, so that a hung one can be
/// stopped.
fn check_gossip_port(socket: &Path, port: Port, environment: &Environment, console: &Console) -> Result<(), Failure> {
    let daemon = DaemonSelector::At(DaemonLocation::Socket(socket.to_owned()));
    match Client::connect(&daemon, environment).and_then(|mut client| client.status()) {
        Ok(status) if status.port == port.get() => Ok(()),
        Ok(status) => Err(Failure::new(
            Exit::Usage,
            format_args!(
                "your default private daemon has gossip port {}, not {port}; nothing was stopped",
                status.port
            ),
            "select the daemon by its client port, with -l PORT; 'ps -C peermon -f' shows each daemon's options",
        )),
        Err(error) => {
            console.warn(format_args!("cannot check the daemon's gossip port: {error}"));
            Ok(())
        }
    }
}

/// The process that listens on `socket`. The kernel reports it, so the daemon need not be responsive.
fn listener_pid(socket: &Path) -> io::Result<u32> {
    let connection = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    // This also limits the wait for a daemon whose backlog is full.
    connection.set_write_timeout(Some(EXCHANGE_TIMEOUT))?;
    connection.connect(&SockAddr::unix(socket)?)?;
    Ok(getsockopt(&connection, sockopt::PeerCredentials)?.pid().cast_unsigned())
}
