//! Encodes reservation requests and replies for both protocols.

use crate::model::cbor::{CborError, Reader, Writer};
use crate::model::{Claim, ClaimAnswer};

/// Four fields.
pub(super) fn write(out: &mut Writer, claim: &Claim) {
    out.uint(claim.request);
    out.uint(claim.fitting);
    out.uint(claim.count);
    out.bool(claim.waits);
}

pub(super) fn read(reader: &mut Reader<'_>) -> Result<Claim, CborError> {
    let claim =
        Claim { request: reader.uint()?, fitting: reader.uint()?, count: reader.uint()?, waits: reader.bool()? };
    let is_in_range = claim.fitting <= Claim::ALL && u32::from(claim.count) < Claim::ALL.count_ones();
    if is_in_range { Ok(claim) } else { Err(CborError::OutOfRange) }
}

/// Two fields. `None` means that no answer has arrived yet.
pub(super) fn write_answer(out: &mut Writer, answer: Option<ClaimAnswer>) {
    let (state, value) = match answer {
        Some(ClaimAnswer::Given(granted)) => (0_u8, granted),
        Some(ClaimAnswer::NotNow(ahead)) => (1, ahead),
        Some(ClaimAnswer::Open) => (2, 0),
        None => (3, 0),
    };
    out.uint(state);
    out.uint(value);
}

pub(super) fn read_answer(reader: &mut Reader<'_>) -> Result<Option<ClaimAnswer>, CborError> {
    match (reader.uint::<u64>()?, reader.uint::<u32>()?) {
        (0, granted) if granted <= Claim::ALL => Ok(Some(ClaimAnswer::Given(granted))),
        (1, ahead) => Ok(Some(ClaimAnswer::NotNow(ahead))),
        (2, 0) => Ok(Some(ClaimAnswer::Open)),
        (3, 0) => Ok(None),
        _ => Err(CborError::OutOfRange),
    }
}
