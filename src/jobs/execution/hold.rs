//! Sends *hold requests*, which keep a job's resources reserved, to the daemon on the job's host.

use std::ffi::OsString;
use std::io;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::cli::render::units::format_duration;
use crate::client::{Client, ClientError, DaemonEndpoint, DaemonLocation, DaemonSelector};
use crate::config::Environment;
use crate::config::seeds::HostAddress;
use crate::jobs::ticket::ReservationTicket;
use crate::model::job::HostedJob;
use crate::model::reservation::{HoldReservationAnswer, HoldReservationRequest, JobLimits};
use crate::os::net::shared_socket;

/// Where the daemon was found.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum DaemonAddress {
    Unix(OsString),
    Tcp(SocketAddr),
}

/// A daemon's reply to a hold request.
pub(super) struct HoldReply {
    pub answer: HoldReservationAnswer,
    pub limits: JobLimits,
}

impl HoldReply {
    /// Applies the host's `max_job_time` to the job. Returns the message for its user, if that changes its limit.
    pub fn apply_max_job_time(&self, ticket: &mut ReservationTicket) -> Option<String> {
        let seconds = self.limits.max_job_time_seconds?;
        if !ticket.reduce_time_limit(seconds) {
            return None;
        }
        Some(format!("the job will be ended after {} (this host's max_job_time)", format_duration(seconds.into())))
    }
}

impl DaemonAddress {
    pub fn from_client(client: &Client) -> io::Result<Self> {
        Ok(match client.daemon() {
            // A shared socket has an abstract name, `@peermon/net/OWNER`, which must not be made absolute like a path.
            DaemonEndpoint::Unix(path) if shared_socket::owner(path).is_some() => Self::Unix(path.into()),
            DaemonEndpoint::Unix(path) => Self::Unix(std::path::absolute(path)?.into()),
            DaemonEndpoint::Tcp(address) => Self::Tcp(*address),
        })
    }

    pub fn connect(&self) -> Result<Client, ClientError> {
        let location = match self {
            Self::Unix(path) => DaemonLocation::Socket(path.into()),
            Self::Tcp(address) => DaemonLocation::Tcp(HostAddress::Address(*address)),
        };
        Client::connect(&DaemonSelector::At(location), &Environment::default())
    }

    /// Asks the daemon to hold the job's reservation.
    pub fn hold(
        &self,
        request: HoldReservationRequest,
        job: HostedJob,
        foreign_pids: Vec<u32>,
    ) -> Result<HoldReply, ClientError> {
        let (answer, limits) = self.connect()?.hold_job(request, job, foreign_pids)?;
        Ok(HoldReply { answer, limits })
    }
}
