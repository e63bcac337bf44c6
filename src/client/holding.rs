//! The requests of a *holder*: the process on a job's host that takes over the job's reservation, renews it while the
//! job runs, and releases it. The GPU sensor's request is here too.

use super::{Client, ClientError};
use crate::model::gpu_id::GpuId;
use crate::model::job::HostedJob;
use crate::model::reservation::{
    GpuProcess, HoldReservationAnswer, HoldReservationRequest, JobLimits, QueueReply, QueueRequest,
};
use crate::wire::client::{Reply, Request};

impl Client {
    /// Takes over or renews a reservation on the daemon's host, or restores it after the daemon has restarted.
    pub(crate) fn hold_job(
        &mut self,
        hold: HoldReservationRequest,
        job: HostedJob,
        foreign_pids: Vec<u32>,
    ) -> Result<(HoldReservationAnswer, JobLimits), ClientError> {
        match self.exchange(&Request::Queue(QueueRequest::Hold(hold, job, foreign_pids)))? {
            Reply::Queue(QueueReply::Held(answer, limits)) => Ok((answer, limits)),
            other => Err(self.unexpected_reply(other)),
        }
    }

    /// The processes that compute on the GPUs of the daemon's host. Only this user's have their real uid.
    pub(crate) fn gpu_processes(&mut self) -> Result<Vec<GpuProcess>, ClientError> {
        match self.exchange(&Request::GpuProcesses)? {
            Reply::GpuProcesses(processes) => Ok(processes),
            other => Err(self.unexpected_reply(other)),
        }
    }

    /// The ids by which the GPUs of the daemon's host are locked against other peermon networks on the same machine.
    pub(crate) fn gpu_ids(&mut self) -> Result<Vec<GpuId>, ClientError> {
        match self.exchange(&Request::GpuIds)? {
            Reply::GpuIds(ids) => Ok(ids),
            other => Err(self.unexpected_reply(other)),
        }
    }

    /// Reports the GPU processes of all users.
    pub(crate) fn submit_gpu_processes(&mut self, processes: Vec<GpuProcess>) -> Result<(), ClientError> {
        self.send_update(&Request::SubmitGpuProcesses(processes))
    }

    /// Ends a reservation that this user holds.
    pub(crate) fn release_reservation(&mut self, request: u64) -> Result<(), ClientError> {
        self.send_update(&Request::Release(request))
    }
}
