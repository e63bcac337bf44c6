//! Query a peermon daemon for the hosts in its network and their load.
//!
//! ```no_run
//! use peermon::client::{Client, ClientError};
//!
//! fn idle_hosts() -> Result<Vec<String>, ClientError> {
//!     let table = Client::find()?.hosts()?;
//!     let idle = table.hosts.iter().filter(|host| host.is_available() && host.load1_hundredths < Some(50));
//!     Ok(idle.map(|host| host.name.to_string()).collect())
//! }
//! ```
//!
//! [`Client::find`] locates the daemon as `peermon query` does. Unless a socket is configured explicitly, the daemon
//! must run as root, as user `peermon` or as the current user. [`Client::connect`] connects to a specific daemon.
//! Call [`Client::place`] before you start a job, so that other clients do not all choose the same host.
//! [`HostView::free_gpus`](crate::model::HostView::free_gpus) lists a host's free GPUs, as in `examples/free_gpus.rs`.
#![allow(clippy::disallowed_methods, reason = "I/O layer: uses clocks and sockets")]

mod discover;
mod gpus;
mod history;
mod holding;
mod job_list;
pub(crate) mod local_daemons;
pub(crate) mod notifications;
mod queue;

use std::io;
use std::time::Duration;

use crate::config::client::{DaemonPortOrSocket, read_settings_files};
use crate::model::{
    Checkup, DaemonStatus, HistoryQuery, HistoryReply, HostName, NodeId, OptionalFacts, PlacementCandidate, Timestamp,
    is_advertisable,
};
use crate::os::clock;
use crate::os::net::peer::{PeerConnection, kernel_hides_peers};
use crate::os::process::identity::machine_identity;
use crate::wire::client::{FRAME_HEADER_LEN, FrameError, Reply, Request, decode_reply, encode_request, reply_len};

#[doc(inline)]
pub use crate::config::Environment;
#[doc(inline)]
pub use crate::config::client::{DaemonLocation, DaemonSelector};
#[doc(inline)]
pub use crate::config::paths::DaemonEndpoint;
#[doc(inline)]
pub use crate::config::values::Port;
pub(crate) use crate::wire::client::Refusal;
#[doc(inline)]
pub use crate::wire::client::{DRAIN_NOT_SAVED_MESSAGE, DrainOrder, HostTable, Placement};
pub(crate) use discover::fallback_port;
pub use discover::{Attempt, SkipReason};
pub use gpus::FreeGpu;
pub(crate) use queue::QueueError;

/// Timeout for one request and its reply. A daemon normally replies within milliseconds, but can take a second on a
/// host that is out of memory or has just resumed.
pub const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(2);

/// A connection to a daemon.
#[derive(Debug)]
pub struct Client {
    peer: PeerConnection,
    daemon: DaemonEndpoint,
    skipped_listeners: Vec<Attempt>,
}

/// An error while connecting to a daemon or making a request. Reconnect before you try again.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The configuration that selects the daemon is invalid.
    #[error("{0}")]
    Settings(String),
    /// No daemon is listening at any of the locations tried.
    #[error("no daemon answers (tried {})", discover::format_attempts(.0))]
    NoDaemon(Vec<Attempt>),
    /// Something is listening, but it does not run as root, as user `peermon` or as the current user.
    #[error("no trusted daemon answers (tried {})", discover::format_attempts(.0))]
    Untrusted(Vec<Attempt>),
    /// No reply arrived within [`EXCHANGE_TIMEOUT`].
    #[error("the daemon at {0} did not answer within {time} s", time = EXCHANGE_TIMEOUT.as_secs())]
    Timeout(DaemonEndpoint),
    /// The connection failed.
    #[error("lost the connection to the daemon at {daemon}: {error}")]
    Io {
        /// The daemon's address.
        daemon: DaemonEndpoint,
        /// The underlying error.
        error: io::Error,
    },
    /// The reply could not be decoded.
    #[error("invalid reply from {daemon}: {error}")]
    Protocol {
        /// The daemon's address.
        daemon: DaemonEndpoint,
        /// The decoding error.
        error: FrameError,
    },
    /// The type of the reply does not match the request.
    #[error("the daemon at {0} sent the wrong type of reply")]
    OtherReply(DaemonEndpoint),
    /// The daemon refused the request, for the given reason.
    #[error("the daemon refused the request: {0}")]
    Refused(String),
}

impl ClientError {
    /// Why the daemon refused the request, or `None` for any other error.
    pub(crate) fn refusal(&self) -> Option<Refusal> {
        let Self::Refused(reason) = self else { return None };
        Some(Refusal::classify(reason))
    }
}

impl Client {
    /// Connects to the daemon selected by `PEERMON_SOCKET`, `PEERMON_CLIENT_PORT` or the user's and the system's
    /// `peermon.toml`. The default is the local daemon with client port 1981 or, if none runs and no system daemon is
    /// installed, that of the user's `peermon net up` network.
    pub fn find() -> Result<Self, ClientError> {
        let environment = Environment::of_process();
        let (settings, _) =
            read_settings_files(&environment).map_err(|error| ClientError::Settings(error.to_string()))?;

        let daemon =
            DaemonSelector::resolve_if_configured(DaemonPortOrSocket::default(), &environment, &settings.client)
                .map_err(|error| ClientError::Settings(error.to_string()))?;
        let daemon = daemon.or_else(|| fallback_port(&environment).map(DaemonSelector::OfPort));
        Self::connect(&daemon.unwrap_or_default(), &environment)
    }

    /// Connects to `daemon`. `environment` determines which directories are searched for its socket, and is
    /// usually [`Environment::of_process`].
    pub fn connect(daemon: &DaemonSelector, environment: &Environment) -> Result<Self, ClientError> {
        discover::connect(daemon, environment, EXCHANGE_TIMEOUT)
    }

    /// Returns all known hosts, including unavailable ones. Filter them with
    /// [`is_available`](crate::model::HostView::is_available).
    pub fn hosts(&mut self) -> Result<HostTable, ClientError> {
        self.request_table(&Request::Hosts)
    }

    /// Returns the last readings of the hosts that are down, including those that have expired from the table.
    pub(crate) fn down_hosts(&mut self) -> Result<HostTable, ClientError> {
        self.request_table(&Request::DownHosts)
    }

    /// Returns the readings with which the host `name` last died, even if it is back.
    pub(crate) fn deaths(&mut self, name: &HostName) -> Result<HostTable, ClientError> {
        self.request_table(&Request::Deaths(name.clone()))
    }

    fn request_table(&mut self, request: &Request) -> Result<HostTable, ClientError> {
        match self.exchange(request)? {
            Reply::Hosts(table) => Ok(without_unreachable_addresses(table)),
            other => Err(self.unexpected_reply(other)),
        }
    }

    /// Returns the daemon's health and traffic counters.
    pub fn status(&mut self) -> Result<DaemonStatus, ClientError> {
        match self.exchange(&Request::Status)? {
            Reply::Status(status) => Ok(*status),
            other => Err(self.unexpected_reply(other)),
        }
    }

    /// Reports jobs that are about to start, so that other clients count them before they show in the hosts' load. Call
    /// this at most once a second.
    pub fn place(&mut self, placements: &[Placement]) -> Result<(), ClientError> {
        match self.exchange(&Request::Place(placements.to_vec()))? {
            Reply::Placed => Ok(()),
            other => Err(self.unexpected_reply(other)),
        }
    }

    /// Reports one job on the candidate that is best after other clients' latest placements, and returns that host.
    pub(crate) fn place_on_best_candidate(
        &mut self,
        candidates: Vec<PlacementCandidate>,
    ) -> Result<NodeId, ClientError> {
        match self.exchange(&Request::PlaceOnBest(candidates))? {
            Reply::PlacedOn(host) => Ok(host),
            other => Err(self.unexpected_reply(other)),
        }
    }

    /// Returns the daemon's configuration and the results so far of a connectivity test.
    ///
    /// Starts a test unless one was started in the last two seconds. Call again until [`Checkup::is_over`] is true.
    pub fn checkup(&mut self) -> Result<Checkup, ClientError> {
        match self.exchange(&Request::Checkup)? {
            Reply::Checkup(checkup) => Ok(*checkup),
            other => Err(self.unexpected_reply(other)),
        }
    }

    /// Submits metrics that the daemon cannot read itself.
    pub(crate) fn submit_facts(&mut self, facts: &OptionalFacts) -> Result<(), ClientError> {
        self.send_update(&Request::SubmitFacts(facts.clone()))
    }

    /// Queries the daemon's history, which covers the last day by default.
    pub fn history(&mut self, query: &HistoryQuery) -> Result<HistoryReply, ClientError> {
        match self.exchange(&Request::History(query.clone()))? {
            Reply::History(history) => Ok(*history),
            other => Err(self.unexpected_reply(other)),
        }
    }

    /// Drains the daemon's host, or lifts the drain if `order` is `None`. Requires root or the daemon's user.
    pub fn drain(&mut self, order: Option<DrainOrder>) -> Result<(), ClientError> {
        self.send_update(&Request::Drain(order))
    }

    /// Whether the daemon runs on this machine and in this container, and not behind a forwarded or mounted socket.
    pub(crate) fn is_on_this_machine(&mut self) -> Result<bool, ClientError> {
        match self.exchange(&Request::MachineIdentity)? {
            Reply::MachineIdentity(identity) => Ok(machine_identity().is_ok_and(|own| own == identity)),
            other => Err(self.unexpected_reply(other)),
        }
    }

    /// The daemon's admin socket, through which authorised users other than root can drain the host.
    pub(crate) fn admin_socket(&self) -> Option<DaemonSelector> {
        let DaemonEndpoint::Unix(path) = &self.daemon else { return None };
        Some(DaemonSelector::At(DaemonLocation::Socket(path.with_extension("admin.sock"))))
    }

    /// Returns the address of the connected daemon.
    #[must_use]
    pub fn daemon(&self) -> &DaemonEndpoint {
        &self.daemon
    }

    /// Returns the daemon's process id as reported by the kernel, or `None` over TCP, across a container boundary, or
    /// if the kernel does not report it.
    #[must_use]
    pub fn daemon_pid(&self) -> Option<i32> {
        if kernel_hides_peers() {
            return None;
        }
        self.peer.pid()
    }

    /// Returns whether the daemon runs as root, as user `peermon` or as the current user. Connecting with
    /// [`DaemonSelector::At`] does not check this.
    #[must_use]
    pub fn is_trusted(&self) -> bool {
        self.peer.peer_uids().is_ok_and(|uids| discover::check_uids_trusted(&uids).is_ok())
    }

    /// Returns the untrusted listeners that were skipped during discovery. They may be impersonating the daemon.
    #[must_use]
    pub fn skipped_listeners(&self) -> &[Attempt] {
        &self.skipped_listeners
    }

    fn exchange(&mut self, request: &Request) -> Result<Reply, ClientError> {
        let deadline = clock::now().after(EXCHANGE_TIMEOUT);
        self.peer.write(&encode_request(request), EXCHANGE_TIMEOUT).map_err(|error| self.io_error(error))?;

        let mut header = [0; FRAME_HEADER_LEN];
        self.read_exact(&mut header, deadline)?;
        let len = reply_len(header).map_err(|error| self.protocol_error(error))?;

        let mut body = vec![0; len];
        self.read_exact(&mut body, deadline)?;
        decode_reply(&body).map_err(|error| self.protocol_error(error))
    }

    fn read_exact(&mut self, mut buffer: &mut [u8], deadline: Timestamp) -> Result<(), ClientError> {
        while !buffer.is_empty() {
            let remaining = deadline.since(clock::now());
            if remaining.is_zero() {
                return Err(ClientError::Timeout(self.daemon.clone()));
            }
            match self.peer.read(buffer, remaining) {
                Ok(0) => return Err(self.io_error(io::ErrorKind::UnexpectedEof.into())),
                Ok(read) => buffer = &mut buffer[read..],
                Err(error) => return Err(self.io_error(error)),
            }
        }
        Ok(())
    }

    /// Sends a request that the daemon only acknowledges.
    fn send_update(&mut self, request: &Request) -> Result<(), ClientError> {
        match self.exchange(request)? {
            Reply::Ack => Ok(()),
            other => Err(self.unexpected_reply(other)),
        }
    }

    fn io_error(&self, error: io::Error) -> ClientError {
        let daemon = self.daemon.clone();
        match error.kind() {
            io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => ClientError::Timeout(daemon),
            _ => ClientError::Io { daemon, error },
        }
    }

    fn protocol_error(&self, error: FrameError) -> ClientError {
        ClientError::Protocol { daemon: self.daemon.clone(), error }
    }

    fn unexpected_reply(&self, reply: Reply) -> ClientError {
        match reply {
            Reply::Refused(reason) => ClientError::Refused(reason),
            Reply::Hosts(_)
            | Reply::Status(_)
            | Reply::Placed
            | Reply::PlacedOn(_)
            | Reply::Checkup(_)
            | Reply::Ack
            | Reply::Queue(_)
            | Reply::Jobs(_)
            | Reply::GpuProcesses(_)
            | Reply::GpuIds(_)
            | Reply::MachineIdentity(_)
            | Reply::HistorySummary(_)
            | Reply::HistoryGaps(_)
            | Reply::History(_) => ClientError::OtherReply(self.daemon.clone()),
        }
    }
}

/// Removes secondary addresses, such as 127.0.1.1, at which other machines cannot reach the host.
fn without_unreachable_addresses(mut table: HostTable) -> HostTable {
    for host in &mut table.hosts {
        let advertised_address = host.address;
        host.addresses.retain(|address| *address == advertised_address || is_advertisable(*address));
    }
    table
}
