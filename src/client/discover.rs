//! Daemon discovery and the trust check.
//!
//! While the daemon is down, any local user can bind its port and serve false data. Discovery therefore accepts only a
//! listener that runs as root, as user `peermon` or as the current user. Others are skipped and reported.

use std::fmt;
use std::fs;
use std::io;
use std::net::ToSocketAddrs;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use super::{Client, ClientError};
use crate::config::Environment;
use crate::config::client::{Daemon, Place};
use crate::config::paths::{Candidate, candidates};
use crate::config::seeds::Machine;
use crate::os::net::peer::PeerConnection;
use crate::os::process::privileges;

/// A failed attempt to connect to a daemon.
#[derive(Debug)]
pub struct Attempt {
    /// The address that was tried.
    pub at: Candidate,
    /// The reason for the failure.
    pub why: PassedOver,
}

/// The reason why discovery skipped an address.
#[derive(Debug)]
pub enum PassedOver {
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

impl PassedOver {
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
            PassedOver::Io(error)
                if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused) =>
            {
                Ok(())
            }
            PassedOver::Io(error) => write!(f, ": {error}"),
            PassedOver::Stranger { uid } => write!(f, " which belongs to user {uid}"),
            PassedOver::Unknown => write!(f, " whose owner is unknown"),
        }
    }
}

/// Formats the attempts as a comma-separated list.
pub(super) fn listed(attempts: &[Attempt]) -> String {
    let texts: Vec<String> = attempts.iter().map(ToString::to_string).collect();
    texts.join(", ")
}

/// Connects to `daemon`, with a timeout of `patience` for each address.
pub(super) fn connect(daemon: &Daemon, environment: &Environment, patience: Duration) -> Result<Client, ClientError> {
    match daemon {
        Daemon::OfPort(port) => search(candidates(environment, privileges::own_uid(), *port), patience),
        Daemon::At(place) => take(place, patience),
    }
}

/// Connects to the first trusted candidate.
fn search(candidates: Vec<Candidate>, patience: Duration) -> Result<Client, ClientError> {
    let mut attempts = Vec::new();
    for at in candidates {
        // Check before connecting: an untrusted listener could stall the client by never accepting.
        if let Some(why) = stranger_in_folder_of(&at) {
            attempts.push(Attempt { at, why });
            continue;
        }
        match dial(&at, patience).and_then(|peer| Ok((judge(&peer.uids()?), peer))) {
            Ok((Ok(()), peer)) => {
                attempts.retain(|attempt: &Attempt| attempt.why.is_untrusted());
                return Ok(Client { peer, daemon: at, passed_over: attempts });
            }
            Ok((Err(why), _)) => attempts.push(Attempt { at, why }),
            Err(error) => attempts.push(Attempt { at, why: PassedOver::Io(error) }),
        }
    }
    if attempts.iter().any(|attempt| attempt.why.is_untrusted()) {
        Err(ClientError::Untrusted(attempts))
    } else {
        Err(ClientError::NoDaemon(attempts))
    }
}

/// Returns a reason to skip the socket `at` if an untrusted user owns its directory.
fn stranger_in_folder_of(at: &Candidate) -> Option<PassedOver> {
    let Candidate::Unix(socket) = at else { return None };
    let is_there = fs::symlink_metadata(socket).is_ok();
    let folder = fs::symlink_metadata(socket.parent()?).ok().filter(|_| is_there)?;
    judge(&[folder.uid()]).err()
}

/// Connects to `place` without a trust check.
fn take(place: &Place, patience: Duration) -> Result<Client, ClientError> {
    let candidates = match place {
        Place::Socket(path) => vec![Candidate::Unix(path.clone())],
        Place::Tcp(Machine::Address(address)) => vec![Candidate::Tcp(*address)],
        Place::Tcp(Machine::Name(name, port)) => {
            let resolved = (name.as_str(), *port).to_socket_addrs();
            resolved.map_err(|error| ClientError::Settings(format!("{name}: {error}")))?.map(Candidate::Tcp).collect()
        }
    };
    let mut attempts = Vec::new();
    for at in candidates {
        match dial(&at, patience) {
            Ok(peer) => return Ok(Client { peer, daemon: at, passed_over: Vec::new() }),
            Err(error) => attempts.push(Attempt { at, why: PassedOver::Io(error) }),
        }
    }
    Err(ClientError::NoDaemon(attempts))
}

fn dial(at: &Candidate, patience: Duration) -> io::Result<PeerConnection> {
    match at {
        Candidate::Unix(path) => PeerConnection::at_path(path, patience),
        Candidate::Tcp(address) => PeerConnection::at_address(*address, patience),
    }
}

/// Checks that `uids` is not empty and holds only trusted users. User `peermon` is looked up last, because the name
/// service can be slow.
pub(super) fn judge(uids: &[u32]) -> Result<(), PassedOver> {
    let known = |uid: &u32| *uid == 0 || *uid == privileges::own_uid();
    let peermon = |uid: u32| privileges::account().is_some_and(|account| account.uid == uid);
    match uids.iter().copied().find(|uid| !known(uid) && !peermon(*uid)) {
        Some(uid) => Err(PassedOver::Stranger { uid }),
        None if uids.is_empty() => Err(PassedOver::Unknown),
        None => Ok(()),
    }
}
