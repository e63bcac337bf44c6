//! Encodes *claims*, which ask a host to reserve GPUs or room for a job, and their answers. A *detailed* claim also
//! describes the job. Datagrams and client frames share these fields.

use super::split::ListFormat;
use crate::model::cbor::{CborError, Reader, Writer};
use crate::model::job::{
    AnswerDetails, ClaimDetails, ClaimIntent, DetailedAnswer, DetailedClaim, JobId, USER_NAME_BYTES_MAX, WaitReason,
};
use crate::model::reservation::RequestId;
use crate::model::{Claim, ClaimAnswer, ClaimOrder, SubmissionKey};

const DETAILED_CLAIM_FIELD_COUNT: usize = 16;
const DETAILED_ANSWER_FIELD_COUNT: usize = 5;

/// The first field of an answer. Kind 2 is retired.
mod answer_kind {
    pub const GRANT: u64 = 0;
    pub const REFUSAL: u64 = 1;
    pub const UNANSWERED: u64 = 3;
}

/// A refusal's value counts the requests ahead in its low 30 bits. The other two bits are flags.
const REQUESTS_AHEAD_MASK: u32 = (1 << 30) - 1;
const SETTLING_BIT: u32 = 1 << 31;

/// A wake-up has the form of a refusal with both flags and a count of zero.
const WAKE_UP_VALUE: u32 = !REQUESTS_AHEAD_MASK;

pub(super) const CLAIM_LIST_FORMAT: ListFormat<DetailedClaim> =
    ListFormat { write: write_detailed_claim, keep_together: |_, _| false };

pub(super) const ANSWER_LIST_FORMAT: ListFormat<DetailedAnswer> =
    ListFormat { write: write_detailed_answer, keep_together: |_, _| false };

/// Writes four fields: the request number, the mask of acceptable resources, their count, and whether the client waits.
pub(super) fn write(out: &mut Writer, claim: &Claim) {
    out.uint(claim.request.encode());
    out.uint(claim.fitting);
    out.uint(claim.count);
    out.bool(claim.waits);
}

pub(super) fn read(reader: &mut Reader<'_>) -> Result<Claim, CborError> {
    let claim = Claim {
        request: read_request_id(reader)?,
        fitting: reader.uint()?,
        count: reader.uint()?,
        waits: reader.bool()?,
    };
    // `ALL` has 17 bits: 16 GPUs and the job slot. The mask may have no other bit, and the count is at most 16.
    let is_in_range = claim.fitting <= Claim::ALL && u32::from(claim.count) < Claim::ALL.count_ones();
    if is_in_range { Ok(claim) } else { Err(CborError::OutOfRange) }
}

fn read_request_id(reader: &mut Reader<'_>) -> Result<RequestId, CborError> {
    RequestId::decode(reader.uint()?).ok_or(CborError::OutOfRange)
}

/// Writes two fields: the kind of answer and a value. `None` means that no answer has arrived yet.
pub(super) fn write_answer(out: &mut Writer, answer: Option<ClaimAnswer>) {
    let (kind, value) = match answer {
        Some(ClaimAnswer::Given(granted)) => (answer_kind::GRANT, granted),
        Some(ClaimAnswer::Cancelled) => (answer_kind::GRANT, 0),
        Some(ClaimAnswer::NotNow(ahead)) => (answer_kind::REFUSAL, ahead),
        Some(ClaimAnswer::Settling(ahead)) => (answer_kind::REFUSAL, ahead | SETTLING_BIT),
        None => (answer_kind::UNANSWERED, 0),
    };
    out.uint(kind);
    out.uint(value);
}

pub(super) fn read_answer(reader: &mut Reader<'_>) -> Result<Option<ClaimAnswer>, CborError> {
    let kind = reader.uint()?;
    let value: u32 = reader.uint()?;
    let flags = value & !REQUESTS_AHEAD_MASK;

    match (kind, value) {
        (answer_kind::GRANT, 0) => Ok(Some(ClaimAnswer::Cancelled)),
        (answer_kind::GRANT, 1..=Claim::ALL) => Ok(Some(ClaimAnswer::Given(value))),
        (answer_kind::REFUSAL, _) if flags == 0 => Ok(Some(ClaimAnswer::NotNow(value))),
        (answer_kind::REFUSAL, _) if flags == SETTLING_BIT => {
            Ok(Some(ClaimAnswer::Settling(value & REQUESTS_AHEAD_MASK)))
        }
        (answer_kind::UNANSWERED, 0) => Ok(None),
        _ => Err(CborError::OutOfRange),
    }
}

/// Three fields.
pub(super) fn write_wake_up(out: &mut Writer, id: RequestId) {
    out.uint(id.encode());
    out.uint(answer_kind::REFUSAL);
    out.uint(WAKE_UP_VALUE);
}

pub(super) fn read_wake_up(reader: &mut Reader<'_>) -> Result<RequestId, CborError> {
    let id = read_request_id(reader)?;
    match (reader.uint()?, reader.uint()?) {
        (answer_kind::REFUSAL, WAKE_UP_VALUE) => Ok(id),
        _ => Err(CborError::OutOfRange),
    }
}

pub(super) fn read_job_id(reader: &mut Reader<'_>) -> Result<JobId, CborError> {
    JobId::from_u64(reader.uint()?).ok_or(CborError::OutOfRange)
}

pub(super) fn write_wait_reason(out: &mut Writer, reason: Option<WaitReason>) {
    out.optional_uint(reason.map(WaitReason::code));
}

pub(super) fn read_wait_reason(reader: &mut Reader<'_>) -> Result<Option<WaitReason>, CborError> {
    Ok(reader.optional_uint()?.map(WaitReason::from_code))
}

/// Two fields.
pub(super) fn write_intent(out: &mut Writer, intent: ClaimIntent) {
    out.bool(intent.set_aside);
    out.bool(intent.is_probe);
}

pub(super) fn read_intent(reader: &mut Reader<'_>) -> Result<ClaimIntent, CborError> {
    Ok(ClaimIntent { set_aside: reader.bool()?, is_probe: reader.bool()? })
}

/// Two fields.
pub(super) fn write_answer_details(out: &mut Writer, details: AnswerDetails) {
    write_wait_reason(out, details.reason);
    out.optional_uint(details.shortfall);
}

pub(super) fn read_answer_details(reader: &mut Reader<'_>) -> Result<AnswerDetails, CborError> {
    Ok(AnswerDetails { reason: read_wait_reason(reader)?, shortfall: reader.optional_uint()? })
}

/// The size of a share is a last field, which a claim for whole GPUs omits.
fn write_detailed_claim(out: &mut Writer, DetailedClaim { claim, details }: &DetailedClaim) {
    out.array_with_added_number(DETAILED_CLAIM_FIELD_COUNT, details.gpu_share_mib, |out| {
        write(out, claim);
        out.printable_ascii_text(&details.user, USER_NAME_BYTES_MAX);
        out.uint(details.job.as_u64());
        out.uint(details.cpus);
        out.uint(details.memory_mib);
        out.uint(details.min_free_memory_mib);
        out.uint(details.hosts);
        out.optional_uint(details.time_limit_seconds);
        write_times(out, details);
        out.uint(details.followers);
        write_intent(out, details.intent);
    });
}

pub(super) fn read_detailed_claim(reader: &mut Reader<'_>) -> Result<DetailedClaim, CborError> {
    let read_fields = |reader: &mut Reader<'_>| Ok((read(reader)?, read_claim_details(reader)?));
    let ((claim, details), gpu_share_mib) =
        reader.read_array_with_added_number(DETAILED_CLAIM_FIELD_COUNT, read_fields)?;
    Ok(DetailedClaim { claim, details: ClaimDetails { gpu_share_mib, ..details } })
}

fn read_claim_details(reader: &mut Reader<'_>) -> Result<ClaimDetails, CborError> {
    let user = reader.printable_ascii_text(USER_NAME_BYTES_MAX)?.to_owned();
    let job = read_job_id(reader)?;
    let cpus = reader.uint()?;
    let memory_mib = reader.uint()?;
    let min_free_memory_mib = reader.uint()?;
    let hosts = reader.uint()?;
    let time_limit_seconds = reader.optional_uint()?;
    let (submitted_unix_micros, order) = read_times(reader, hosts)?;

    Ok(ClaimDetails {
        user,
        job,
        cpus,
        memory_mib,
        min_free_memory_mib,
        hosts,
        time_limit_seconds,
        submitted_unix_micros,
        order,
        followers: reader.uint()?,
        intent: read_intent(reader)?,
        gpu_share_mib: 0,
    })
}

/// Writes two fields: the key of the submission, and the time in the claim's order. No field names the kind of order,
/// because it follows from these two and the number of hosts.
fn write_times(out: &mut Writer, details: &ClaimDetails) {
    out.uint(SubmissionKey::from(details.submission()).0);
    out.uint(match details.order {
        ClaimOrder::SingleHost { date_unix_seconds } => date_unix_seconds,
        ClaimOrder::MultiHost { first_turn_unix_seconds } | ClaimOrder::Interactive { first_turn_unix_seconds } => {
            first_turn_unix_seconds
        }
    });
}

/// Returns the time of submission in Unix microseconds, and the order.
fn read_times(reader: &mut Reader<'_>, hosts: u16) -> Result<(u64, ClaimOrder), CborError> {
    let key = SubmissionKey(reader.uint()?);
    let unix_seconds = reader.uint()?;
    let submission = key.submission(unix_seconds);

    let order = if submission.is_interactive {
        ClaimOrder::Interactive { first_turn_unix_seconds: unix_seconds }
    } else if hosts > 1 {
        ClaimOrder::MultiHost { first_turn_unix_seconds: unix_seconds }
    } else {
        ClaimOrder::SingleHost { date_unix_seconds: unix_seconds }
    };
    Ok((submission.unix_micros, order))
}

fn write_detailed_answer(out: &mut Writer, answer: &DetailedAnswer) {
    out.array_header(DETAILED_ANSWER_FIELD_COUNT);
    out.uint(answer.request.encode());
    write_answer(out, Some(answer.answer));
    write_answer_details(out, answer.details);
}

pub(super) fn read_detailed_answer(reader: &mut Reader<'_>) -> Result<DetailedAnswer, CborError> {
    reader.expect_array(DETAILED_ANSWER_FIELD_COUNT)?;
    Ok(DetailedAnswer {
        request: read_request_id(reader)?,
        answer: read_answer(reader)?.ok_or(CborError::OutOfRange)?,
        details: read_answer_details(reader)?,
    })
}
