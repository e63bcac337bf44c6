//! The requests of a process whose jobs wait in the local daemon's queue.
//!
//! The process registers its jobs, and the daemon gives the oldest few of each kind their *turn*. Only those may
//! *claim*, which means asking a host for a reservation. See `docs/internals/reservations.md`.

use std::sync::LazyLock;

use super::{Client, ClientError};
use crate::model::job::{AnswerDetails, ClaimIntent, JobId, JobRequest};
use crate::model::reservation::{
    JOBS_PER_REQUEST_MAX, ProcessToken, QueuePosition, QueueReply, QueueRequest, WaitStatus,
};
use crate::model::{Claim, ClaimAnswer, NodeId};
use crate::os::entropy;
use crate::wire::client::{Reply, Request};

/// Why jobs could not be registered.
#[derive(Debug, thiserror::Error)]
pub(crate) enum QueueError {
    /// The user already has as many waiting jobs as the daemon accepts.
    #[error("the daemon refused the request: too many waiting jobs (the limit is {0} per user on this host)")]
    Full(u32),
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// The random number by which the daemon recognises this process across its connections.
pub(super) fn process_token() -> ProcessToken {
    static TOKEN: LazyLock<u64> = LazyLock::new(entropy::random_u64);
    ProcessToken(*TOKEN)
}

impl Client {
    /// Registers waiting jobs, oldest first, for as long as this process lives. Returns [`Client::jobs_allowed_to_claim`]. If the queue
    /// is full, some of the jobs may have been registered.
    pub(crate) fn enqueue(&mut self, jobs: &[JobRequest]) -> Result<Vec<JobId>, QueueError> {
        for chunk in jobs.chunks(JOBS_PER_REQUEST_MAX) {
            match self.send_queue_request(QueueRequest::Enqueue(process_token(), chunk.to_vec()))? {
                Reply::Ack => {}
                other => return Err(self.registration_error(other)),
            }
        }
        Ok(self.jobs_allowed_to_claim()?)
    }

    /// Withdraws this process's registration of the jobs.
    pub(crate) fn dequeue(&mut self, ids: &[JobId]) -> Result<(), ClientError> {
        for chunk in ids.chunks(JOBS_PER_REQUEST_MAX) {
            self.send_update(&Request::Queue(QueueRequest::Dequeue(process_token(), chunk.to_vec())))?;
        }
        Ok(())
    }

    /// This process's jobs that may ask hosts for a reservation, oldest first.
    pub(crate) fn jobs_allowed_to_claim(&mut self) -> Result<Vec<JobId>, ClientError> {
        match self.send_queue_request(QueueRequest::Turns(process_token()))? {
            Reply::Queue(QueueReply::Turns(ids)) => Ok(ids),
            other => Err(self.unexpected_reply(other)),
        }
    }

    /// Registers one job if necessary, and reports why it waits.
    pub(crate) fn report_waiting(&mut self, job: JobRequest, status: WaitStatus) -> Result<QueuePosition, QueueError> {
        match self.send_queue_request(QueueRequest::Wait(process_token(), job, status))? {
            Reply::Queue(QueueReply::Position(position)) => Ok(position),
            other => Err(self.registration_error(other)),
        }
    }

    /// Asks `host` to reserve resources for `job`. Returns `None` until that host has answered, so repeat the call.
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

    fn send_queue_request(&mut self, request: QueueRequest) -> Result<Reply, ClientError> {
        self.exchange(&Request::Queue(request))
    }

    fn registration_error(&self, reply: Reply) -> QueueError {
        match reply {
            Reply::Queue(QueueReply::Full(limit)) => QueueError::Full(limit),
            other => self.unexpected_reply(other).into(),
        }
    }
}
