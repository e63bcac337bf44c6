//! Tells a job's host which reservation belongs to the job.
//!
//! The host first *grants* resources to the submitting side, for a short time. That side describes the grant in a
//! *ticket*, and sends it with the job. The job uses the ticket to *hold* the resources until it ends.

use serde::{Deserialize, Serialize};

use super::find_daemon::DaemonLocator;
use crate::launch::reserve::GrantedReservation;
use crate::model::Claim;
use crate::model::job::{HostedJob, JobId, JobRequest, Resources, default_hosted_job};
use crate::model::reservation::HoldReservationRequest;
use crate::os::entropy;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReservationTicket {
    #[serde(flatten)]
    pub daemon: DaemonLocator,
    /// The number under which the daemon knows the reservation.
    pub request: u64,
    /// One bit per GPU that would satisfy the request.
    #[serde(rename = "fitting")]
    pub acceptable_gpus: u32,
    /// The number of GPUs.
    pub count: u8,
    /// One bit per granted GPU.
    pub devices: u32,
    /// Whether the job's environment should name NVIDIA GPUs by UUID, even where their numbers would do.
    pub by_uuid: bool,
    job: HostedJob,
}

/// The job that `request` describes, without its amounts.
pub(super) fn hosted_job_from_request(request: &JobRequest) -> HostedJob {
    let JobRequest { id, label, hosts, time_limit_seconds, .. } = request.clone();
    HostedJob { label, hosts, time_limit_seconds, ..default_hosted_job(id) }
}

impl ReservationTicket {
    /// The job gets the amounts of `grant`.
    pub fn new(daemon: DaemonLocator, job: HostedJob, grant: Option<GrantedReservation>, by_uuid: bool) -> Self {
        let job = HostedJob { resources: grant.map(|grant| grant.resources).unwrap_or_default(), ..job };
        let request = grant.map_or_else(entropy::random_u64, |grant| grant.claim.request.encode());
        // A grant without GPUs may still have the bit `JOB_SLOT`, which only permits a start. All three values are then
        // 0.
        let (acceptable_gpus, count, devices) = grant
            .filter(|grant| grant.gpu_mask & !Claim::JOB_SLOT != 0)
            .map_or((0, 0, 0), |grant| (grant.claim.fitting, grant.claim.count, grant.gpu_mask));
        Self { daemon, request, acceptable_gpus, count, devices, by_uuid, job }
    }

    /// The same job under a new request number, without its GPUs.
    pub(super) fn without_gpus(&self) -> Self {
        let ticket = self.clone().with_whole_gpus();
        Self { request: entropy::random_u64(), acceptable_gpus: 0, count: 0, devices: 0, ..ticket }
    }

    /// The same reservation, if the host has granted a whole GPU in place of a share.
    pub(super) fn with_whole_gpus(mut self) -> Self {
        self.job.resources = self.job.resources.with_whole_gpus();
        self
    }

    /// The same job under a new request number, with nothing reserved.
    pub(super) fn without_resources(&self) -> Self {
        Self { job: HostedJob { resources: Resources::default(), ..self.job.clone() }, ..self.without_gpus() }
    }

    pub fn has_gpus(&self) -> bool {
        self.devices != 0
    }

    pub fn is_gpu_share(&self) -> bool {
        self.job.resources.gpu_share_mib > 0
    }

    pub fn job_id(&self) -> JobId {
        self.job.id
    }

    pub(super) fn resources(&self) -> Resources {
        Resources { gpus: self.count, ..self.job.resources }
    }

    /// Whether there is a reservation to renew, or a time limit to enforce.
    pub(super) fn needs_holder(&self) -> bool {
        !self.resources().is_empty() || self.job.time_limit_seconds.is_some()
    }

    pub(super) fn time_limit_seconds(&self) -> Option<u32> {
        self.job.time_limit_seconds
    }

    /// Lowers the time limit to `seconds`. Returns false if it is already that low.
    pub(super) fn reduce_time_limit(&mut self, seconds: u32) -> bool {
        let is_below_current_limit = self.job.time_limit_seconds.is_none_or(|limit| seconds < limit);
        if is_below_current_limit {
            self.job.time_limit_seconds = Some(seconds);
        }
        is_below_current_limit
    }

    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("only strings and numbers")
    }

    pub(super) fn hosted_job(&self, leader_pid: u32) -> HostedJob {
        HostedJob { resources: self.resources(), leader_pid, ..self.job.clone() }
    }

    /// The request of a job that has not started yet.
    pub(super) fn hold_request(&self) -> HoldReservationRequest {
        let Self { request, acceptable_gpus, count, .. } = *self;
        HoldReservationRequest {
            host: self.daemon.host(),
            request,
            acceptable_gpus,
            count,
            active_gpu_mask: 0,
            age_seconds: 0,
        }
    }

    /// The request of a running job, which also restores its reservation after a restart of the daemon.
    pub(super) fn renewal_request(&self, age_seconds: u32) -> HoldReservationRequest {
        // The daemon takes a mask of zero to mean "not started", so a job without GPUs sends `JOB_SLOT` as a
        // placeholder.
        let active_gpu_mask = if self.has_gpus() { self.devices } else { Claim::JOB_SLOT };
        HoldReservationRequest { active_gpu_mask, age_seconds, ..self.hold_request() }
    }
}
