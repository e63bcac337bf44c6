//! A simulated job that holds a real reservation, and a second request that waits for the same GPU.

use std::path::Path;

use crate::client::{Client, ClientError, DaemonLocation, DaemonSelector};
use crate::config::Environment;
use crate::model::Claim;
use crate::model::reservation::{HoldReservationRequest, RequestId};

/// The job's GPU, as a slot mask. Waiting for this one alone leaves the others available.
const FIRST_GPU_MASK: u32 = 1;

/// How long the job has supposedly run when the demo starts.
const JOB_AGE_SECONDS: u32 = 47 * 60;

/// Renews the reservation and the queue position at the daemon that listens on `socket`.
pub(super) fn renew_gpu_reservation(socket: &Path) -> Result<(), ClientError> {
    let daemon = DaemonSelector::At(DaemonLocation::Socket(socket.to_owned()));
    let mut client = Client::connect(&daemon, &Environment::default())?;
    let host = client.hosts()?.own;
    let request = |waiter| RequestId { expects_holder: true, waiter, attempt: 0 }.encode();
    client.hold(HoldReservationRequest {
        host,
        request: request(1),
        acceptable_gpus: FIRST_GPU_MASK,
        count: 1,
        running_on: FIRST_GPU_MASK,
        age_seconds: JOB_AGE_SECONDS,
    })?;
    client.claim(host, Claim { request: request(2), fitting: FIRST_GPU_MASK, count: 1, waits: true }).map(drop)
}
