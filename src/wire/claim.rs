//! Encodes *claims*, which ask a host to reserve GPUs or room for a job, and their answers. A *detailed* claim also
//! describes the job. Datagrams and client frames share these fields.

use super::split::ListFormat;
use crate::model::cbor::{CborError, Reader, Writer};
use crate::model::job::{
    AnswerDetails, ClaimDetails, ClaimIntent, DetailedAnswer, DetailedClaim, JobId, USER_NAME_BYTES_MAX, WaitReason,
};
use crate::model::{Claim, ClaimAnswer};

const DETAILED_CLAIM_FIELD_COUNT: usize = 16;
const DETAILED_ANSWER_FIELD_COUNT: usize = 5;

pub(super) const CLAIM_LIST_FORMAT: ListFormat<DetailedClaim> =
    ListFormat { write: write_detailed_claim, keep_together: |_, _| false };

pub(super) const ANSWER_LIST_FORMAT: ListFormat<DetailedAnswer> =
    ListFormat { write: write_detailed_answer, keep_together: |_, _| false };

/// Writes four fields: the request number, the mask of acceptable resources, their count, and whether the client waits.
pub(super) fn write(out: &mut Writer, claim: &Claim) {
    out.uint(claim.request);
    out.uint(claim.fitting);
    out.uint(claim.count);
    out.bool(claim.waits);
}

pub(super) fn read(reader: &mut Reader<'_>) -> Result<Claim, CborError> {
    let claim =
        Claim { request: reader.uint()?, fitting: reader.uint()?, count: reader.uint()?, waits: reader.bool()? };
    // `ALL` has 17 bits: 16 GPUs and the job slot. The mask may have no other bit, and the count is at most 16.
    let is_in_range = claim.fitting <= Claim::ALL && u32::from(claim.count) < Claim::ALL.count_ones();
    if is_in_range { Ok(claim) } else { Err(CborError::OutOfRange) }
}

/// Writes two fields: the kind of answer and a value. The value is the granted mask, the number of requests ahead, or
/// zero. `None` means that no answer has arrived yet. Kind 2 is retired.
pub(super) fn write_answer(out: &mut Writer, answer: Option<ClaimAnswer>) {
    let (state, value) = match answer {
        Some(ClaimAnswer::Given(granted)) => (0_u8, granted),
        Some(ClaimAnswer::NotNow(ahead)) => (1, ahead),
        None => (3, 0),
    };
    out.uint(state);
    out.uint(value);
}

pub(super) fn read_answer(reader: &mut Reader<'_>) -> Result<Option<ClaimAnswer>, CborError> {
    match (reader.uint::<u64>()?, reader.uint::<u32>()?) {
        (0, granted) if granted <= Claim::ALL => Ok(Some(ClaimAnswer::Given(granted))),
        (1, ahead) => Ok(Some(ClaimAnswer::NotNow(ahead))),
        (3, 0) => Ok(None),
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

/// The size of a share is an added field, for which 3.1.0 would drop the datagram. See `SchedulingPolicy::grants_shares`.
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
        out.uint(details.submitted_unix_micros);
        out.uint(details.turn_unix_seconds);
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
    Ok(ClaimDetails {
        user: reader.printable_ascii_text(USER_NAME_BYTES_MAX)?.to_owned(),
        job: read_job_id(reader)?,
        cpus: reader.uint()?,
        memory_mib: reader.uint()?,
        min_free_memory_mib: reader.uint()?,
        hosts: reader.uint()?,
        time_limit_seconds: reader.optional_uint()?,
        submitted_unix_micros: reader.uint()?,
        turn_unix_seconds: reader.uint()?,
        followers: reader.uint()?,
        intent: read_intent(reader)?,
        gpu_share_mib: 0,
    })
}

fn write_detailed_answer(out: &mut Writer, answer: &DetailedAnswer) {
    out.array_header(DETAILED_ANSWER_FIELD_COUNT);
    out.uint(answer.request);
    write_answer(out, Some(answer.answer));
    write_answer_details(out, answer.details);
}

pub(super) fn read_detailed_answer(reader: &mut Reader<'_>) -> Result<DetailedAnswer, CborError> {
    reader.expect_array(DETAILED_ANSWER_FIELD_COUNT)?;
    Ok(DetailedAnswer {
        request: reader.uint()?,
        answer: read_answer(reader)?.ok_or(CborError::OutOfRange)?,
        details: read_answer_details(reader)?,
    })
}
