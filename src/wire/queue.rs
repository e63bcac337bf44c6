//! Encodes the client requests with which a command queues a job, reserves resources for it and keeps that reservation,
//! and their replies. `QueueRequest` and `QueueReply` explain each message.
//!
//! The number given to `frame` and `fields.read` counts CBOR items. A claim takes four. An intent, an answer to a claim
//! and that answer's details take two each. A job is one nested array, in which its resources take three items.

#[cfg(test)]
mod tests;

use super::client::{FrameError, FrameFieldReader, frame};
use super::job_list::{read_resources, write_resources};
use super::{claim, hold};
use crate::model::SubmissionKey;
use crate::model::cbor::{CborError, Reader, Writer};
use crate::model::job::{HostedJob, JobId, JobRequest, WAITING_JOBS_PER_USER_MAX, is_valid_label};
use crate::model::reservation::{
    JOBS_PER_REQUEST_MAX, JobLimits, ProcessToken, QueuePosition, QueueReply, QueueRequest, WaitStatus,
};

mod request {
    pub const ENQUEUE_CODE: u64 = 23;
    pub const DEQUEUE_CODE: u64 = 24;
    pub const ACTIVE_JOBS_CODE: u64 = 25;
    pub const WAIT_CODE: u64 = 26;
    pub const CLAIM_FOR_JOB_CODE: u64 = 27;
    pub const HOLD_JOB_CODE: u64 = 28;
}

mod reply {
    pub const ACTIVE_JOBS_CODE: u64 = 22;
    pub const QUEUE_POSITION_CODE: u64 = 23;
    pub const DETAILED_ANSWER_CODE: u64 = 24;
    pub const JOB_HELD_CODE: u64 = 25;
    pub const QUEUE_FULL_CODE: u64 = 26;
}

const JOB_REQUEST_FIELD_COUNT: usize = 10;
const HOSTED_JOB_FIELD_COUNT: usize = 8;

pub(super) fn encode_request(request: &QueueRequest) -> Vec<u8> {
    match request {
        QueueRequest::Enqueue(token, jobs) => frame(2, request::ENQUEUE_CODE, |out| {
            out.uint(token.0);
            out.array_header(jobs.len());
            for job in jobs {
                write_job_request(out, job);
            }
        }),
        QueueRequest::Dequeue(token, ids) => frame(2, request::DEQUEUE_CODE, |out| {
            out.uint(token.0);
            write_ids(out, ids);
        }),
        QueueRequest::Turns(token) => frame(1, request::ACTIVE_JOBS_CODE, |out| out.uint(token.0)),
        QueueRequest::Wait(token, job, status) => frame(5, request::WAIT_CODE, |out| {
            out.uint(token.0);
            write_job_request(out, job);
            out.uint(status.submitted.0);
            claim::write_wait_reason(out, status.reason);
            out.bool(status.is_avoiding_hosts);
        }),
        QueueRequest::Claim(host, job_claim, job, intent) => frame(8, request::CLAIM_FOR_JOB_CODE, |out| {
            out.id(*host);
            claim::write(out, job_claim);
            write_job_request(out, job);
            claim::write_intent(out, *intent);
        }),
        QueueRequest::Hold(job_hold, job, foreign_pids) => {
            let has_pids = !foreign_pids.is_empty();
            frame(hold::HOLD_REQUEST_FIELD_COUNT + 1 + usize::from(has_pids), request::HOLD_JOB_CODE, |out| {
                hold::write(out, job_hold);
                write_hosted_job(out, job);
                if has_pids {
                    hold::write_pids(out, foreign_pids);
                }
            })
        }
    }
}

pub(super) fn decode_request(kind: u64, fields: FrameFieldReader<'_>) -> Result<QueueRequest, FrameError> {
    match kind {
        request::ENQUEUE_CODE => fields.read(2, |reader| {
            Ok(QueueRequest::Enqueue(read_token(reader)?, reader.bounded_list(JOBS_PER_REQUEST_MAX, read_job_request)?))
        }),
        request::DEQUEUE_CODE => fields.read(2, |reader| {
            Ok(QueueRequest::Dequeue(
                read_token(reader)?,
                reader.bounded_list(JOBS_PER_REQUEST_MAX, claim::read_job_id)?,
            ))
        }),
        request::ACTIVE_JOBS_CODE => fields.read(1, read_token).map(QueueRequest::Turns),
        request::WAIT_CODE => fields.read(5, |reader| {
            let token = read_token(reader)?;
            let job = read_job_request(reader)?;
            let status = WaitStatus {
                submitted: SubmissionKey(reader.uint()?),
                reason: claim::read_wait_reason(reader)?,
                is_avoiding_hosts: reader.bool()?,
            };
            Ok(QueueRequest::Wait(token, job, status))
        }),
        request::CLAIM_FOR_JOB_CODE => fields.read(8, |reader| {
            Ok(QueueRequest::Claim(
                reader.id()?,
                claim::read(reader)?,
                read_job_request(reader)?,
                claim::read_intent(reader)?,
            ))
        }),
        request::HOLD_JOB_CODE => {
            let has_pids = fields.count > hold::HOLD_REQUEST_FIELD_COUNT + 1;
            fields.read(hold::HOLD_REQUEST_FIELD_COUNT + 1 + usize::from(has_pids), |reader| {
                let job_hold = hold::read(reader)?;
                let job = read_hosted_job(reader)?;
                let foreign_pids = if has_pids { hold::read_pids(reader)? } else { Vec::new() };
                Ok(QueueRequest::Hold(job_hold, job, foreign_pids))
            })
        }
        kind => Err(FrameError::UnknownKind(kind)),
    }
}

pub(super) fn encode_reply(reply: &QueueReply) -> Vec<u8> {
    match reply {
        QueueReply::Turns(ids) => frame(1, reply::ACTIVE_JOBS_CODE, |out| write_ids(out, ids)),
        QueueReply::Position(position) => frame(2, reply::QUEUE_POSITION_CODE, |out| {
            out.bool(position.has_turn);
            out.uint(position.ahead);
        }),
        QueueReply::Claimed(answer, details) => frame(4, reply::DETAILED_ANSWER_CODE, |out| {
            claim::write_answer(out, *answer);
            claim::write_answer_details(out, *details);
        }),
        QueueReply::Held(answer, limits) => frame(hold::ANSWER_FIELD_COUNT + 3, reply::JOB_HELD_CODE, |out| {
            hold::write_answer(out, *answer);
            out.optional_uint(limits.max_job_time_seconds);
            out.uint(limits.gpu_memory_mib);
            out.uint(limits.other_users_gpus);
        }),
        QueueReply::Full(limit) => frame(1, reply::QUEUE_FULL_CODE, |out| out.uint(*limit)),
    }
}

pub(super) fn decode_reply(kind: u64, fields: FrameFieldReader<'_>) -> Result<QueueReply, FrameError> {
    match kind {
        reply::ACTIVE_JOBS_CODE => fields
            .read(1, |reader| reader.bounded_list(WAITING_JOBS_PER_USER_MAX, claim::read_job_id))
            .map(QueueReply::Turns),
        reply::QUEUE_POSITION_CODE => fields.read(2, |reader| {
            Ok(QueueReply::Position(QueuePosition { has_turn: reader.bool()?, ahead: reader.uint()? }))
        }),
        reply::DETAILED_ANSWER_CODE => fields.read(4, |reader| {
            Ok(QueueReply::Claimed(claim::read_answer(reader)?, claim::read_answer_details(reader)?))
        }),
        reply::JOB_HELD_CODE => fields.read(hold::ANSWER_FIELD_COUNT + 3, |reader| {
            let answer = hold::read_answer(reader)?;
            let limits = JobLimits {
                max_job_time_seconds: reader.optional_uint()?,
                gpu_memory_mib: reader.uint()?,
                other_users_gpus: reader.uint()?,
            };
            Ok(QueueReply::Held(answer, limits))
        }),
        reply::QUEUE_FULL_CODE => fields.read(1, Reader::uint).map(QueueReply::Full),
        kind => Err(FrameError::UnknownKind(kind)),
    }
}

fn read_token(reader: &mut Reader<'_>) -> Result<ProcessToken, CborError> {
    reader.uint().map(ProcessToken)
}

fn write_ids(out: &mut Writer, ids: &[JobId]) {
    out.array_header(ids.len());
    ids.iter().for_each(|id| out.uint(id.as_u64()));
}

fn read_label(reader: &mut Reader<'_>) -> Result<String, CborError> {
    let label = reader.text()?;
    if is_valid_label(label) { Ok(label.to_owned()) } else { Err(CborError::OutOfRange) }
}

fn write_job_request(out: &mut Writer, job: &JobRequest) {
    out.array_with_added_numbers(JOB_REQUEST_FIELD_COUNT, &[job.resources.gpu_share_mib, job.is_first.into()], |out| {
        out.uint(job.id.as_u64());
        out.text(&job.label);
        write_resources(out, job.resources);
        out.uint(job.min_free_memory_mib);
        out.uint(job.hosts);
        out.optional_uint(job.time_limit_seconds);
        out.uint(job.age_seconds);
        out.uint(job.shape);
    });
}

fn read_job_request(reader: &mut Reader<'_>) -> Result<JobRequest, CborError> {
    let count = reader.array_header()?;
    let (mut job, [gpu_share_mib, first]) =
        reader.read_elements_and_added_numbers(count, JOB_REQUEST_FIELD_COUNT, |reader| {
            Ok(JobRequest {
                id: claim::read_job_id(reader)?,
                label: read_label(reader)?,
                resources: read_resources(reader)?,
                min_free_memory_mib: reader.uint()?,
                hosts: reader.uint()?,
                time_limit_seconds: reader.optional_uint()?,
                age_seconds: reader.uint()?,
                shape: reader.uint()?,
                is_first: false,
            })
        })?;
    job.resources.gpu_share_mib = gpu_share_mib;
    job.is_first = first != 0;
    Ok(job)
}

fn write_hosted_job(out: &mut Writer, job: &HostedJob) {
    out.array_with_added_number(HOSTED_JOB_FIELD_COUNT, job.resources.gpu_share_mib, |out| {
        out.uint(job.id.as_u64());
        out.text(&job.label);
        write_resources(out, job.resources);
        out.uint(job.hosts);
        out.optional_uint(job.time_limit_seconds);
        out.uint(job.leader_pid);
    });
}

fn read_hosted_job(reader: &mut Reader<'_>) -> Result<HostedJob, CborError> {
    let (mut job, gpu_share_mib) = reader.read_array_with_added_number(HOSTED_JOB_FIELD_COUNT, |reader| {
        Ok(HostedJob {
            id: claim::read_job_id(reader)?,
            label: read_label(reader)?,
            resources: read_resources(reader)?,
            hosts: reader.uint()?,
            time_limit_seconds: reader.optional_uint()?,
            leader_pid: reader.uint()?,
        })
    })?;
    job.resources.gpu_share_mib = gpu_share_mib;
    Ok(job)
}
