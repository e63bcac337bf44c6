//! The description of a grant that the caller passes to the target host.

use serde::{Deserialize, Serialize};

use super::find_daemon::DaemonLocator;
use crate::client::DaemonSelector;
use crate::launch::reserve::GrantedReservation;
use crate::model::NodeId;
use crate::model::reservation::HoldReservationRequest;

/// Describes a grant to the target host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReservationTicket {
    #[serde(flatten)]
    pub daemon: DaemonLocator,
    pub request: u64,
    /// One bit per GPU that would satisfy the request.
    #[serde(rename = "fitting")]
    pub acceptable_gpus: u32,
    pub count: u8,
    pub devices: u32,
    pub by_uuid: bool,
}

impl ReservationTicket {
    /// Returns `None` if the grant includes no GPUs.
    pub fn new(
        host: NodeId,
        GrantedReservation { claim, gpu_mask: devices, .. }: GrantedReservation,
        by_uuid: bool,
        daemon: &DaemonSelector,
    ) -> Option<Self> {
        let (daemon, request, acceptable_gpus, count) =
            (DaemonLocator::new(host, daemon), claim.request, claim.fitting, claim.count);
        (devices != 0).then_some(Self { daemon, request, acceptable_gpus, count, devices, by_uuid })
    }

    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("only strings and numbers")
    }

    /// The request of a job that has not started yet.
    pub(super) fn hold_request(&self) -> HoldReservationRequest {
        let Self { request, acceptable_gpus, count, .. } = *self;
        HoldReservationRequest {
            host: self.daemon.host(),
            request,
            acceptable_gpus,
            count,
            running_on: 0,
            age_seconds: 0,
        }
    }
}
