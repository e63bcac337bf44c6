//! Query a peermon daemon for the hosts in its network and their load.
//!
//! ```no_run
//! use peermon::client::{Client, ClientError};
//!
//! fn idle_hosts() -> Result<Vec<String>, ClientError> {
//!     let table = Client::find()?.hosts()?;
//!     let idle = table.hosts.iter().filter(|host| host.is_offered() && host.load1_hundredths < Some(50));
//!     Ok(idle.map(|host| host.name.to_string()).collect())
//! }
//! ```
//!
//! [`Client::find`] locates the daemon as `peermon query` does. Unless a socket is configured explicitly, the daemon
//! must run as root, as user `peermon` or as the current user. [`Client::connect`] connects to a specific daemon.
//! Call [`Client::place`] before you start a job, so that other clients do not all choose the same host.
#![allow(clippy::disallowed_methods, reason = "I/O layer: uses clocks and sockets")]

mod discover;
mod holding;
pub(crate) mod notifications;

use std::io;
use std::time::Duration;

use crate::config::Environment;
use crate::config::client::{ClientLayer, read_files};
use crate::model::{
    Checkup, Claim, ClaimAnswer, DaemonStatus, Further, LabPast, NodeId, PastQuestion, Timestamp, can_be_told,
};
use crate::os::clock;
use crate::os::net::peer::PeerConnection;
use crate::wire::client::{FRAME_HEADER_LEN, FrameError, Reply, Request, decode_reply, encode_request, reply_len};

#[doc(inline)]
pub use crate::config::client::{Daemon, Place};
#[doc(inline)]
pub use crate::config::paths::Candidate;
#[doc(inline)]
pub use crate::config::values::Port;
#[doc(inline)]
pub use crate::wire::client::{DrainOrder, HostTable, NOT_REMEMBERED, Placement};
pub use discover::{Attempt, PassedOver};

/// Timeout for one request and its reply. A daemon normally replies within milliseconds, but can take a second on a
/// host that is out of memory or has just resumed.
pub const EXCHANGE_PATIENCE: Duration = Duration::from_secs(2);

/// A connection to a daemon.
#[derive(Debug)]
pub struct Client {
    peer: PeerConnection,
    daemon: Candidate,
    passed_over: Vec<Attempt>,
}

/// An error while connecting to a daemon or making a request. Reconnect before you try again.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The configuration that selects the daemon is invalid.
    #[error("{0}")]
    Settings(String),
    /// No daemon is listening at any of the locations tried.
    #[error("no daemon answers (tried {})", discover::listed(.0))]
    NoDaemon(Vec<Attempt>),
    /// Something is listening, but it does not run as root, as user `peermon` or as the current user.
    #[error("no trusted daemon answers (tried {})", discover::listed(.0))]
    Untrusted(Vec<Attempt>),
    /// No reply arrived within [`EXCHANGE_PATIENCE`].
    #[error("the daemon at {0} did not answer within {time} s", time = EXCHANGE_PATIENCE.as_secs())]
    Timeout(Candidate),
    /// The connection failed.
    #[error("lost the connection to the daemon at {daemon}: {error}")]
    Io {
        /// The daemon's address.
        daemon: Candidate,
        /// The underlying error.
        error: io::Error,
    },
    /// The reply could not be decoded.
    #[error("invalid reply from {daemon}: {error}")]
    Protocol {
        /// The daemon's address.
        daemon: Candidate,
        /// The decoding error.
        error: FrameError,
    },
    /// The type of the reply does not match the request.
    #[error("the daemon at {0} sent the wrong type of reply")]
    OtherReply(Candidate),
    /// The daemon refused the request, for the given reason.
    #[error("the daemon refused the request: {0}")]
    Refused(String),
}

impl Client {
    /// Connects to the daemon selected by `PEERMON_SOCKET`, `PEERMON_CLIENT_PORT` or the user's and the system's
    /// `peermon.toml`. The default is the local daemon with client port 1981.
    pub fn find() -> Result<Self, ClientError> {
        let environment = Environment::of_process();
        let (settings, _) = read_files(&environment).map_err(|error| ClientError::Settings(error.to_string()))?;
        let daemon = Daemon::settle(ClientLayer::default(), &environment, &settings.client)
            .map_err(|error| ClientError::Settings(error.to_string()))?;
        Self::connect(&daemon, &environment)
    }

    /// Connects to `daemon`. `environment` determines which directories are searched for its socket.
    pub fn connect(daemon: &Daemon, environment: &Environment) -> Result<Self, ClientError> {
        discover::connect(daemon, environment, EXCHANGE_PATIENCE)
    }

    /// Returns all known hosts, including unavailable ones. Filter them with
    /// [`is_offered`](crate::model::HostView::is_offered).
    pub fn hosts(&mut self) -> Result<HostTable, ClientError> {
        match self.exchange(&Request::Hosts)? {
            Reply::Hosts(table) => Ok(without_idle_addresses(table)),
            other => Err(self.unexpected(other)),
        }
    }

    /// Returns the daemon's health and traffic counters.
    pub fn status(&mut self) -> Result<DaemonStatus, ClientError> {
        match self.exchange(&Request::Status)? {
            Reply::Status(status) => Ok(*status),
            other => Err(self.unexpected(other)),
        }
    }

    /// Reports jobs that are about to start, so that other clients count them before they show in the hosts' load. Call
    /// this at most once a second.
    pub fn place(&mut self, placements: &[Placement]) -> Result<(), ClientError> {
        match self.exchange(&Request::Place(placements.to_vec()))? {
            Reply::Placed => Ok(()),
            other => Err(self.unexpected(other)),
        }
    }

    /// Returns the daemon's configuration and the results so far of a connectivity test.
    ///
    /// Starts a test unless one was started in the last two seconds. Call again until [`Checkup::is_over`] is true.
    pub fn checkup(&mut self) -> Result<Checkup, ClientError> {
        match self.exchange(&Request::Checkup)? {
            Reply::Checkup(checkup) => Ok(*checkup),
            other => Err(self.unexpected(other)),
        }
    }

    /// Submits metrics that the daemon cannot read itself.
    pub(crate) fn tell(&mut self, facts: &Further) -> Result<(), ClientError> {
        match self.exchange(&Request::Tell(facts.clone()))? {
            Reply::Told => Ok(()),
            other => Err(self.unexpected(other)),
        }
    }

    /// Queries the daemon's history, which covers the last day by default.
    pub fn past(&mut self, question: &PastQuestion) -> Result<LabPast, ClientError> {
        match self.exchange(&Request::Past(question.clone()))? {
            Reply::Past(past) => Ok(*past),
            other => Err(self.unexpected(other)),
        }
    }

    /// Requests a reservation on `host`. Returns `None` until the host has replied; poll with the same request.
    pub(crate) fn claim(&mut self, host: NodeId, claim: Claim) -> Result<Option<ClaimAnswer>, ClientError> {
        match self.exchange(&Request::Claim(host, claim))? {
            Reply::Claimed(answer) => Ok(answer),
            other => Err(self.unexpected(other)),
        }
    }

    /// Drains the daemon's host, or lifts the drain if `order` is `None`. Requires root or the daemon's user.
    pub fn drain(&mut self, order: Option<DrainOrder>) -> Result<(), ClientError> {
        match self.exchange(&Request::Drain(order))? {
            Reply::Told => Ok(()),
            other => Err(self.unexpected(other)),
        }
    }

    /// The daemon's admin socket, through which authorised users other than root can drain the host.
    pub(crate) fn admins(&self) -> Option<Daemon> {
        let Candidate::Unix(path) = &self.daemon else { return None };
        Some(Daemon::At(Place::Socket(path.with_extension("admin.sock"))))
    }

    /// Returns the address of the connected daemon.
    #[must_use]
    pub fn daemon(&self) -> &Candidate {
        &self.daemon
    }

    /// Returns the daemon's process id as reported by the kernel, or `None` over TCP or across a container boundary.
    #[must_use]
    pub fn process(&self) -> Option<i32> {
        self.peer.process()
    }

    /// Returns whether the daemon runs as root, as user `peermon` or as the current user. Connecting with
    /// [`Daemon::At`] does not check this.
    #[must_use]
    pub fn is_trusted(&self) -> bool {
        self.peer.uids().is_ok_and(|uids| discover::judge(&uids).is_ok())
    }

    /// Returns the untrusted listeners that were skipped during discovery. They may be impersonating the daemon.
    #[must_use]
    pub fn passed_over(&self) -> &[Attempt] {
        &self.passed_over
    }

    fn exchange(&mut self, request: &Request) -> Result<Reply, ClientError> {
        let deadline = clock::now().after(EXCHANGE_PATIENCE);
        self.peer.write(&encode_request(request), EXCHANGE_PATIENCE).map_err(|error| self.broken(error))?;
        let mut header = [0; FRAME_HEADER_LEN];
        self.fill(&mut header, deadline)?;
        let len = reply_len(header).map_err(|error| self.misunderstood(error))?;
        let mut body = vec![0; len];
        self.fill(&mut body, deadline)?;
        decode_reply(&body).map_err(|error| self.misunderstood(error))
    }

    fn fill(&mut self, mut buffer: &mut [u8], deadline: Timestamp) -> Result<(), ClientError> {
        while !buffer.is_empty() {
            let left = deadline.since(clock::now());
            if left.is_zero() {
                return Err(ClientError::Timeout(self.daemon.clone()));
            }
            match self.peer.read(buffer, left) {
                Ok(0) => return Err(self.broken(io::ErrorKind::UnexpectedEof.into())),
                Ok(read) => buffer = &mut buffer[read..],
                Err(error) => return Err(self.broken(error)),
            }
        }
        Ok(())
    }

    fn broken(&self, error: io::Error) -> ClientError {
        let daemon = self.daemon.clone();
        match error.kind() {
            io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => ClientError::Timeout(daemon),
            _ => ClientError::Io { daemon, error },
        }
    }

    fn misunderstood(&self, error: FrameError) -> ClientError {
        ClientError::Protocol { daemon: self.daemon.clone(), error }
    }

    fn unexpected(&self, reply: Reply) -> ClientError {
        match reply {
            Reply::Refused(why) => ClientError::Refused(why),
            Reply::Hosts(_)
            | Reply::Status(_)
            | Reply::Placed
            | Reply::Checkup(_)
            | Reply::Told
            | Reply::Claimed(_)
            | Reply::Held(_)
            | Reply::Past(_) => ClientError::OtherReply(self.daemon.clone()),
        }
    }
}

/// Removes secondary addresses, such as 127.0.1.1, at which other machines cannot reach the host.
fn without_idle_addresses(mut table: HostTable) -> HostTable {
    for host in &mut table.hosts {
        let first = host.address;
        host.addresses.retain(|address| *address == first || can_be_told(*address));
    }
    table
}
