//! The joining side of pairing: proves that it knows the code and receives the ticket.

use std::io;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};

use super::JoinTicket;
use super::connection::{Connection, EXCHANGE_MAX};
use crate::cli::exit::{Exit, Failure};
use crate::client::Port;
use crate::cluster::session::pairing::{JoinCode, Paired, Pairing, PairingError, PairingRole};
use crate::config::seeds::Machine;
use crate::os::{entropy, shell};

/// Pairs with `machine`. Returns the ticket and the connection, which stays open for the confirmation.
pub(crate) fn fetch(
    machine: &Machine,
    code: &JoinCode,
) -> Result<(Connection, Paired, JoinTicket, SocketAddr), Failure> {
    let (stream, from) = connect(machine)?;
    let mut call = Connection::new(stream);
    let not_there = |error: io::Error| {
        let hint = "check that peermon invite is running on that host, and use the port that it printed";
        Failure::new(Exit::Network, format_args!("no invitation at {machine} ({error})"), hint)
    };
    let (pairing, opening) = Pairing::begin(PairingRole::Joins, code, entropy::source());
    call.send(&opening).map_err(not_there)?;
    let pair = pairing.meet(&call.receive().map_err(not_there)?).map_err(|error| {
        let hint = match error {
            PairingError::Greeting => "check the port, and compare peermon --version on both hosts",
            PairingError::Element => REJECTED_HINT,
        };
        Failure::new(Exit::Refused, format_args!("{machine}: {error}"), hint)
    })?;
    let refused = |error: io::Error| match error.kind() {
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => {
            Failure::new(Exit::Network, format_args!("{machine} stopped responding"), "try again with a new code")
        }
        _ => Failure::new(Exit::Refused, format_args!("{machine} rejected the code"), REJECTED_HINT),
    };
    call.send(&pair.proof()).map_err(refused)?;
    if !pair.is_proof(&call.receive().map_err(refused)?) {
        let what = format!("{machine} could not prove that it knows the code");
        return Err(Failure::new(Exit::Refused, what, REJECTED_HINT));
    }
    let ticket = call.receive_encrypted(&pair).map_err(refused)?;
    let ticket = serde_json::from_slice(&ticket).map_err(|_| {
        Failure::new(
            Exit::Failed,
            format_args!("{machine} sent an invitation in an unsupported format"),
            "install the same version of peermon on both hosts",
        )
    })?;
    Ok((call, pair, ticket, from))
}

/// The hint for a well-formed code that fails authentication.
const REJECTED_HINT: &str = "check that the code is current and unused; if it is, the connection may have been intercepted, so copy the key \
 file with scp instead";

fn connect(machine: &Machine) -> Result<(TcpStream, SocketAddr), Failure> {
    let (host, port) = match machine {
        Machine::Address(address) => (address.ip().to_string(), address.port()),
        Machine::Name(name, port) => (name.to_string(), *port),
    };
    let addresses: Vec<SocketAddr> =
        (host.as_str(), port).to_socket_addrs().map(Iterator::collect).map_err(|error| {
            let hint = format!("check the name with getent hosts {}", shell::word(&host));
            Failure::new(Exit::Network, format_args!("cannot resolve {host} ({error})"), hint)
        })?;
    let mut refused = io::Error::from(io::ErrorKind::AddrNotAvailable);
    let timeout = EXCHANGE_MAX / u32::try_from(addresses.len().max(1)).unwrap_or(1);
    for address in addresses {
        match TcpStream::connect_timeout(&address, timeout) {
            Ok(stream) => return Ok((stream, address)),
            Err(error) => refused = error,
        }
    }
    let hint = format!(
        "run peermon invite on that host and allow TCP port {port} in its firewall, or copy the key file instead"
    );
    let port = Port::try_from(port).unwrap_or(Port::GOSSIP);
    Err(Failure::new(Exit::Network, format_args!("no invitation at {host}, TCP port {port} ({refused})"), hint))
}
