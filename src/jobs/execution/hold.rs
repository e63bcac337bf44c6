//! Sends *hold requests*, which keep a job's resources reserved, to the daemon on the job's host, whatever its version.

use std::ffi::OsString;
use std::io;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::cli::render::units::format_duration;
use crate::client::{Client, ClientError, DaemonEndpoint, DaemonLocation, DaemonSelector};
use crate::config::Environment;
use crate::config::seeds::HostAddress;
use crate::jobs::ticket::ReservationTicket;
use crate::model::job::HeldJob;
use crate::model::reservation::{HoldReservationAnswer, HoldReservationRequest};
use crate::os::net::shared_socket;

/// Where the daemon was found.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum DaemonAddress {
    Unix(OsString),
    Tcp(SocketAddr),
}

/// A daemon's reply to a hold request.
pub(super) struct HoldReply {
    /// `None` if the daemon is too old to hold any part of the job.
    pub answer: Option<HoldReservationAnswer>,
    max_job_time_seconds: Option<u32>,
}

impl HoldReply {
    /// Applies the host's `max_job_time` to the job. Returns the message for its user, if that changes its limit.
    pub fn apply_max_job_time(&self, ticket: &mut ReservationTicket) -> Option<String> {
        let seconds = self.max_job_time_seconds?;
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

    /// Asks the daemon to hold the job's reservation. A daemon that is too old to know jobs is asked for the GPUs
    /// alone.
    pub fn hold(&self, request: HoldReservationRequest, job: HeldJob) -> Result<HoldReply, ClientError> {
        match self.connect()?.hold_job(request, job) {
            Ok((answer, max_job_time_seconds)) => Ok(HoldReply { answer: Some(answer), max_job_time_seconds }),
            Err(error) if error.is_unsupported_request() => {
                let answer = self.hold_gpus_only(request)?;
                Ok(HoldReply { answer, max_job_time_seconds: None })
            }
            Err(error) => Err(error),
        }
    }

    /// Sends the older request, which holds only GPUs. Returns `None` if the job needs no GPU, or the daemon does not
    /// know this request either. It uses a new connection, because a daemon hangs up after an unknown request.
    fn hold_gpus_only(&self, request: HoldReservationRequest) -> Result<Option<HoldReservationAnswer>, ClientError> {
        if request.count == 0 {
            return Ok(None);
        }
        match self.connect()?.hold(request) {
            Err(error) if error.is_unsupported_request() => Ok(None),
            result => result.map(Some),
        }
    }
}
