//! The requests of a process whose jobs wait in the local daemon's queue.
//!
//! The process registers its jobs, and the daemon gives the oldest few of each kind their *turn*. Only those may
//! *claim*, which means asking a host for a reservation. See `docs/internals/reservations.md`.

use std::sync::LazyLock;

use super::refusal::QUEUE_FULL_PREFIX;
use super::{Client, ClientError};
use crate::model::job::{AnswerDetails, ClaimIntent, JobId, JobRequest};
use crate::model::reservation::{
    JOBS_PER_REQUEST_MAX, ProcessToken, QueuePosition, QueueReply, QueueRequest, WaitStatus,
};
use crate::model::{Claim, ClaimAnswer, NodeId};
use crate::os::entropy;
use crate::wire::client::{Reply, Request};

/// The random number by which the daemon recognises this process across its connections.
pub(super) fn process_token() -> ProcessToken {
    static TOKEN: LazyLock<u64> = LazyLock::new(entropy::random_u64);
    ProcessToken(*TOKEN)
}

impl Client {
    /// Registers waiting jobs, oldest first, for as long as this process lives. Returns [`Client::jobs_allowed_to_claim`]. If the queue
    /// is full, some of the jobs may have been registered.
    pub(crate) fn enqueue(&mut self, jobs: &[JobRequest]) -> Result<Vec<JobId>, ClientError> {
        for chunk in jobs.chunks(JOBS_PER_REQUEST_MAX) {
            self.send_queue_update(QueueRequest::Enqueue(process_token(), chunk.to_vec()))?;
        }
        self.jobs_allowed_to_claim()
    }

    /// Withdraws this process's registration of the jobs.
    pub(crate) fn dequeue(&mut self, ids: &[JobId]) -> Result<(), ClientError> {
        ids.chunks(JOBS_PER_REQUEST_MAX)
            .try_for_each(|chunk| self.send_queue_update(QueueRequest::Dequeue(process_token(), chunk.to_vec())))
    }

    /// This process's jobs that may ask hosts for a reservation, oldest first.
    pub(crate) fn jobs_allowed_to_claim(&mut self) -> Result<Vec<JobId>, ClientError> {
        match self.send_queue_request(QueueRequest::Turns(process_token()))? {
            Reply::Queue(QueueReply::Turns(ids)) => Ok(ids),
            other => Err(self.unexpected_reply(other)),
        }
    }

    /// Registers one job if necessary, and reports why it waits.
    pub(crate) fn report_waiting(&mut self, job: JobRequest, status: WaitStatus) -> Result<QueuePosition, ClientError> {
        match self.send_queue_request(QueueRequest::Wait(process_token(), job, status))? {
            Reply::Queue(QueueReply::Position(position)) => Ok(position),
            other => Err(self.unexpected_reply(other)),
        }
    }

    /// Like [`Client::claim`], for a host that advertises fair queueing.
    pub(crate) fn claim_for_job(
        &mut self,
        host: NodeId,
        claim: Claim,
        job: JobRequest,
        intent: ClaimIntent,
    ) -> Result<Option<(ClaimAnswer, AnswerDetails)>, ClientError> {
        match self.send_queue_request(QueueRequest::Claim(host, claim, job, intent))? {
            Reply::Queue(QueueReply::Claimed(answer, details)) => Ok(answer.map(|answer| (answer, details))),
            other => Err(self.unexpected_reply(other)),
        }
    }

    fn send_queue_update(&mut self, request: QueueRequest) -> Result<(), ClientError> {
        match self.send_queue_request(request)? {
            Reply::Ack => Ok(()),
            other => Err(self.unexpected_reply(other)),
        }
    }

    /// The reserved GPUs of the daemon's host.
    pub(crate) fn reserved_gpu_mask(&mut self) -> Result<u32, ClientError> {
        match self.send_queue_request(QueueRequest::ReservedGpus)? {
            Reply::Queue(QueueReply::ReservedGpus(gpu_mask)) => Ok(gpu_mask),
            other => Err(self.unexpected_reply(other)),
        }
    }

    fn send_queue_request(&mut self, request: QueueRequest) -> Result<Reply, ClientError> {
        match self.exchange(&Request::Queue(request))? {
            Reply::Queue(QueueReply::Full(limit)) => {
                Err(ClientError::Refused(format!("{QUEUE_FULL_PREFIX} (the limit is {limit} per user on this host)")))
            }
            reply => Ok(reply),
        }
    }
}
