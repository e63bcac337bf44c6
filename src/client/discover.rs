//! Daemon discovery and the trust check.
//!
//! While the daemon is down, any local user can bind its port and serve false data. Discovery therefore accepts only a
//! listener that runs as root, as user `peermon` or as the current user. Others are skipped and reported. The
//! socket of a shared network must belong to the account that it names.

use std::fmt;
use std::fs;
use std::io;
use std::net::ToSocketAddrs;
use std::os::unix::fs::MetadataExt;
use std::sync::OnceLock;
use std::time::Duration;

use super::{Client, ClientError};
use crate::config::client::{DaemonLocation, DaemonSelector};
use crate::config::paths::{DaemonEndpoint, candidate_endpoints};
use crate::config::seeds::HostAddress;
use crate::config::values::Port;
use crate::config::{Environment, deployment};
use crate::os::net::peer::PeerConnection;
use crate::os::process::privileges;

/// A failed attempt to connect to a daemon.
#[derive(Debug)]
pub struct Attempt {
    /// The address that was tried.
    pub at: DaemonEndpoint,
    /// The reason for the failure.
    pub why: SkipReason,
}

/// The reason why discovery skipped an address.
#[derive(Debug)]
pub enum SkipReason {
    /// The connection failed.
    Io(io::Error),
    /// The listener belongs to an untrusted user.
    Stranger {
        /// That user's id.
        uid: u32,
    },
    /// The listener's owner could not be determined.
    Unknown,
}

impl SkipReason {
    /// Returns whether a listener was found but failed the trust check.
    #[must_use]
    pub fn is_untrusted(&self) -> bool {
        match self {
            Self::Io(_) => false,
            Self::Stranger { .. } | Self::Unknown => true,
        }
    }
}

impl fmt::Display for Attempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.at.fmt(f)?;
        match &self.why {
            // These errors only mean that no daemon is running.
            SkipReason::Io(error)
                if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused) =>
            {
                Ok(())
            }
            SkipReason::Io(error) => write!(f, ": {error}"),
            SkipReason::Stranger { uid } => write!(f, " which belongs to user {uid}"),
            SkipReason::Unknown => write!(f, " whose owner is unknown"),
        }
    }
}

/// Formats the attempts as a comma-separated list.
pub(super) fn format_attempts(attempts: &[Attempt]) -> String {
    let texts: Vec<String> = attempts.iter().map(ToString::to_string).collect();
    texts.join(", ")
}

/// The client port of the user's `peermon net up` network, if its daemon runs on this host and the default daemon does
/// not.
///
/// It applies only if the user has named no daemon. It is `None` if a system daemon is installed, because that daemon
/// may only be restarting.
pub(crate) fn fallback_port(environment: &Environment) -> Option<Port> {
    if environment.system_config_folder().exists() {
        return None;
    }
    let port = deployment::client_port(environment).filter(|port| *port != Port::CLIENT)?;

    // A daemon that is too busy to accept a connection still exists.
    let is_daemon_busy = |attempt: &Attempt| match &attempt.why {
        SkipReason::Io(error) => matches!(error.kind(), io::ErrorKind::TimedOut | io::ErrorKind::WouldBlock),
        SkipReason::Stranger { .. } | SkipReason::Unknown => false,
    };
    let is_daemon_running = |port| match Client::connect(&DaemonSelector::OfPort(port), environment) {
        Err(ClientError::NoDaemon(attempts) | ClientError::Untrusted(attempts)) => attempts.iter().any(is_daemon_busy),
        result => result.is_ok(),
    };
    if !is_daemon_running(Port::CLIENT) && is_daemon_running(port) { Some(port) } else { None }
}

/// Connects to `daemon`, waiting up to `timeout` for each address.
pub(super) fn connect(
    daemon: &DaemonSelector,
    environment: &Environment,
    timeout: Duration,
) -> Result<Client, ClientError> {
    match daemon {
        DaemonSelector::OfPort(port) => {
            connect_first_trusted(candidate_endpoints(environment, privileges::current_uid(), *port), timeout)
        }
        DaemonSelector::At(location) => {
            let client = connect_without_trust_check(location, timeout)?;
            match daemon.shared_network_owner().map(|owner| check_listener_owner(&client.peer, owner)) {
                Some(Err(why)) => Err(ClientError::Untrusted(vec![Attempt { at: client.daemon, why }])),
                Some(Ok(())) | None => Ok(client),
            }
        }
    }
}

/// Checks that the listener runs as the user called `owner`.
fn check_listener_owner(peer: &PeerConnection, owner: &str) -> Result<(), SkipReason> {
    /// Waiting and running jobs connect every second, which is too often to ask a directory service.
    static CACHED_OWNER_UID: OnceLock<(String, u32)> = OnceLock::new();
    let [uid] = peer.peer_uids().map_err(|_| SkipReason::Unknown)?[..] else { return Err(SkipReason::Unknown) };
    let is_owner_cached =
        CACHED_OWNER_UID.get().is_some_and(|(known_name, known_uid)| known_name == owner && *known_uid == uid);
    if !is_owner_cached && privileges::uid_of_user(owner) != Some(uid) {
        return Err(SkipReason::Stranger { uid });
    }

    CACHED_OWNER_UID.get_or_init(|| (owner.to_owned(), uid));
    Ok(())
}

/// Connects to the first trusted candidate.
fn connect_first_trusted(candidates: Vec<DaemonEndpoint>, timeout: Duration) -> Result<Client, ClientError> {
    let mut attempts = Vec::new();
    for candidate in candidates {
        // Check before connecting: an untrusted listener could stall the client by never accepting.
        if let Some(reason) = untrusted_dir_skip_reason(&candidate) {
            attempts.push(Attempt { at: candidate, why: reason });
            continue;
        }

        match open_connection(&candidate, timeout).and_then(|peer| Ok((check_uids_trusted(&peer.peer_uids()?), peer))) {
            Ok((Ok(()), peer)) => {
                attempts.retain(|attempt: &Attempt| attempt.why.is_untrusted());
                return Ok(Client { peer, daemon: candidate, skipped_listeners: attempts });
            }
            Ok((Err(reason), _)) => attempts.push(Attempt { at: candidate, why: reason }),
            Err(error) => attempts.push(Attempt { at: candidate, why: SkipReason::Io(error) }),
        }
    }

    if attempts.iter().any(|attempt| attempt.why.is_untrusted()) {
        Err(ClientError::Untrusted(attempts))
    } else {
        Err(ClientError::NoDaemon(attempts))
    }
}

/// Returns a reason to skip the socket `candidate` if an untrusted user owns its directory.
fn untrusted_dir_skip_reason(candidate: &DaemonEndpoint) -> Option<SkipReason> {
    let DaemonEndpoint::Unix(socket) = candidate else { return None };
    let socket_exists = fs::symlink_metadata(socket).is_ok();
    let dir = fs::symlink_metadata(socket.parent()?).ok()?;
    if !socket_exists {
        return None;
    }
    check_uids_trusted(&[dir.uid()]).err()
}

/// Connects to `location` without a trust check.
fn connect_without_trust_check(location: &DaemonLocation, timeout: Duration) -> Result<Client, ClientError> {
    let candidates = match location {
        DaemonLocation::Socket(path) => vec![DaemonEndpoint::Unix(path.clone())],
        DaemonLocation::Tcp(HostAddress::Address(address)) => vec![DaemonEndpoint::Tcp(*address)],
        DaemonLocation::Tcp(HostAddress::Name(name, port)) => {
            let resolved_addresses = (name.as_str(), *port).to_socket_addrs();
            resolved_addresses
                .map_err(|error| ClientError::Settings(format!("{name}: {error}")))?
                .map(DaemonEndpoint::Tcp)
                .collect()
        }
    };

    let mut attempts = Vec::new();
    for candidate in candidates {
        match open_connection(&candidate, timeout) {
            Ok(peer) => return Ok(Client { peer, daemon: candidate, skipped_listeners: Vec::new() }),
            Err(error) => attempts.push(Attempt { at: candidate, why: SkipReason::Io(error) }),
        }
    }
    Err(ClientError::NoDaemon(attempts))
}

fn open_connection(candidate: &DaemonEndpoint, timeout: Duration) -> io::Result<PeerConnection> {
    match candidate {
        DaemonEndpoint::Unix(path) => PeerConnection::connect_unix(path, timeout),
        DaemonEndpoint::Tcp(address) => PeerConnection::connect_tcp(*address, timeout),
    }
}

/// Checks that `uids` is not empty and holds only trusted users. User `peermon` is looked up last, because the name
/// service can be slow.
pub(super) fn check_uids_trusted(uids: &[u32]) -> Result<(), SkipReason> {
    let is_root_or_current = |uid: &u32| *uid == 0 || *uid == privileges::current_uid();
    let is_service_user = |uid: u32| privileges::daemon_account().is_some_and(|account| account.uid == uid);
    match uids.iter().copied().find(|uid| !is_root_or_current(uid) && !is_service_user(*uid)) {
        Some(uid) => Err(SkipReason::Stranger { uid }),
        None if uids.is_empty() => Err(SkipReason::Unknown),
        None => Ok(()),
    }
}
