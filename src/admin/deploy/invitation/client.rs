//! The joining side of *pairing*, in which `peermon join` gets a network's key from `peermon invite` on another host.
//!
//! The user types the short code that the inviter printed. Both sides derive a secret from that code and prove that
//! they have it. The inviter then sends the encrypted *ticket*: the network's name, keys and seed hosts.

use std::io;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};

use super::JoinTicket;
use super::connection::{Connection, EXCHANGE_TIMEOUT};
use crate::cli::exit::{Exit, Failure};
use crate::client::Port;
use crate::cluster::session::pairing::{JoinCode, Pairing, PairingError, PairingRole, PairingSecret};
use crate::config::seeds::HostAddress;
use crate::os::{entropy, shell};

/// Pairs with `inviter` at one of its `addresses`. Returns the ticket and that address. The caller uses the returned
/// connection and secret to confirm that it has joined.
pub(crate) fn fetch_join_ticket(
    inviter: &HostAddress,
    addresses: &[SocketAddr],
    code: &JoinCode,
) -> Result<(Connection, PairingSecret, JoinTicket, SocketAddr), Failure> {
    let (stream, peer_address) = connect(inviter, addresses)?;
    let mut connection = Connection::new(stream);
    let no_invitation_failure = |error: io::Error| {
        let hint = "check that peermon invite is running on that host, and use the port that it printed";
        Failure::new(Exit::Network, format_args!("no invitation at {inviter} ({error})"), hint)
    };

    let (pairing, greeting) = Pairing::start(PairingRole::Joiner, code, entropy::system_rng());
    connection.send(&greeting).map_err(no_invitation_failure)?;
    let pairing_secret = pairing.finish(&connection.receive().map_err(no_invitation_failure)?).map_err(|error| {
        let hint = match error {
            PairingError::ProtocolMismatch => "check the port, and compare peermon --version on both hosts",
            PairingError::InvalidGroupElement => REJECTED_CODE_HINT,
        };
        Failure::new(Exit::Refused, format_args!("{inviter}: {error}"), hint)
    })?;

    let to_failure = |error: io::Error| match error.kind() {
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => {
            Failure::new(Exit::Network, format_args!("{inviter} stopped responding"), "try again with a new code")
        }
        _ => Failure::new(Exit::Refused, format_args!("{inviter} rejected the code"), REJECTED_CODE_HINT),
    };
    connection.send(&pairing_secret.key_confirmation()).map_err(to_failure)?;
    if !pairing_secret.verify_key_confirmation(&connection.receive().map_err(to_failure)?) {
        let message = format!("{inviter} could not prove that it knows the code");
        return Err(Failure::new(Exit::Refused, message, REJECTED_CODE_HINT));
    }

    let ticket = connection.receive_encrypted(&pairing_secret).map_err(to_failure)?;
    let ticket = serde_json::from_slice(&ticket).map_err(|_| {
        Failure::new(
            Exit::Failed,
            format_args!("{inviter} sent an invitation in an unsupported format"),
            "install the same version of peermon on both hosts",
        )
    })?;
    Ok((connection, pairing_secret, ticket, peer_address))
}

/// Whether `inviter` accepts connections. This does not count as a wrong code.
pub(crate) fn is_inviting(inviter: &HostAddress) -> bool {
    resolve(inviter).is_ok_and(|addresses| connect(inviter, &addresses).is_ok())
}

/// The hint for a well-formed code that fails authentication.
const REJECTED_CODE_HINT: &str = "check that the code is current and unused; if it is, the connection may have been intercepted, so copy the key \
 file with scp instead";

fn host_and_port(inviter: &HostAddress) -> (String, u16) {
    match inviter {
        HostAddress::Address(address) => (address.ip().to_string(), address.port()),
        HostAddress::Name(name, port) => (name.to_string(), *port),
    }
}

pub(crate) fn resolve(inviter: &HostAddress) -> Result<Vec<SocketAddr>, Failure> {
    let (host, port) = host_and_port(inviter);
    (host.as_str(), port).to_socket_addrs().map(Iterator::collect).map_err(|error| {
        let hint = format!("check the name with getent hosts {}", shell::quote(&host));
        Failure::new(Exit::Network, format_args!("cannot resolve {host} ({error})"), hint)
    })
}

fn connect(inviter: &HostAddress, addresses: &[SocketAddr]) -> Result<(TcpStream, SocketAddr), Failure> {
    let mut last_error = io::Error::from(io::ErrorKind::AddrNotAvailable);
    let timeout = EXCHANGE_TIMEOUT / u32::try_from(addresses.len().max(1)).unwrap_or(1);
    for &address in addresses {
        match TcpStream::connect_timeout(&address, timeout) {
            Ok(stream) => return Ok((stream, address)),
            Err(error) => last_error = error,
        }
    }

    let (host, port) = host_and_port(inviter);
    let hint = format!(
        "run peermon invite on that host and allow TCP port {port} in its firewall, or copy the key file instead"
    );
    let port = Port::try_from(port).unwrap_or(Port::GOSSIP);
    Err(Failure::new(Exit::Network, format_args!("no invitation at {host}, TCP port {port} ({last_error})"), hint))
}
