//! The messages that other threads send to the core thread, which owns the gossip state and the reservations.

use std::net::SocketAddr;

use crossbeam::channel::Sender;

use super::net::job_list::JobListingRequest;
use super::store::drain::DrainRecord;
use crate::cluster::session::Keyring;
use crate::config::DaemonSettings;
use crate::config::seeds::HostAddress;
use crate::facts::FactSource;
use crate::model::reservation::{GpuProcess, QueueRequest, SubscriptionTopic};
use crate::model::{BackfillMessage, NetworkList, NodeId, OptionalFacts};
use crate::scheduler::placement::pending::{AdvertisedJobs, ClientProcess, UserId};
use crate::wire::client::Reply;

/// A message from another thread to the core.
#[derive(Debug)]
pub(super) enum CoreCommand {
    /// The result of a reload.
    ReloadFinished(Result<Box<ReloadedConfig>, String>),
    /// Facts from a helper process.
    ExternalFacts(FactSource, OptionalFacts),
    /// A client's reservation request.
    Reservation(ReservationCall),
    /// A client asks for the job list.
    ListJobs(JobListingRequest),
    /// The host was drained or undrained.
    DrainChanged(Option<DrainRecord>),
    /// A local user placed this many jobs on these hosts.
    Placed(UserId, AdvertisedJobs),
    /// History backfill messages to send.
    Backfill(Vec<(NodeId, BackfillMessage)>),
    /// The lines of machines.txt, resolved.
    Seeds(ResolvedSeeds),
    /// Announce the departure and stop (SIGTERM, SIGINT).
    Stop,
}

/// The reloaded configuration.
#[derive(Debug)]
pub(super) struct ReloadedConfig {
    pub settings: DaemonSettings,
    pub seeds: Vec<HostAddress>,
    pub allowed_networks: NetworkList,
    pub keyring: Keyring,
}

/// A local client's request concerning reservations of GPUs, CPUs or memory.
#[derive(Clone, Debug)]
pub(super) enum ReservationOperation {
    /// Uses this daemon's queue of waiting jobs, or claims or holds a job's reservation.
    Queue(QueueRequest),
    /// Ends the reservation with this request number.
    Release(u64),
    /// Gives the ledger the processes of the last GPU sample. The reply has them with [`GpuProcess::came_first`] set.
    RecordGpuProcesses(Vec<GpuProcess>),
    /// Asks to be woken when this event occurs.
    Subscribe(SubscriptionTopic),
}

/// An operation on its way to the core thread.
#[derive(Debug)]
pub(super) struct ReservationCall {
    pub operation: ReservationOperation,
    pub client: ClientProcess,
    pub reply: Sender<Reply>,
}

/// The seed addresses resolved so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ResolvedSeeds {
    pub addresses: Vec<SocketAddr>,
    /// Whether some names do not resolve yet.
    pub has_unresolved_names: bool,
}
