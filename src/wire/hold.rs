//! Encodes a holder's request and its answer in the client protocol, and the list of GPU processes. A *holder* is the
//! process that keeps a reservation alive while its job runs.
//!
//! Requests and answers each have two readers. One is for the message that reserves only GPUs. The other is for the
//! message of a job, which may have no GPUs.
//!
//! A mask has one bit for each of 16 GPUs, so it is below `Claim::JOB_SLOT`, the next bit. A running job without GPUs
//! sends exactly `JOB_SLOT` as its `active_gpu_mask`.

use crate::model::Claim;
use crate::model::cbor::{CborError, Reader, Writer};
use crate::model::reservation::{GPU_PROCESSES_MAX, GpuProcess, HoldReservationAnswer, HoldReservationRequest};

pub(super) const HOLD_REQUEST_FIELD_COUNT: usize = 6;
pub(super) const ANSWER_FIELD_COUNT: usize = 3;

pub(super) fn write(out: &mut Writer, hold: &HoldReservationRequest) {
    out.id(hold.host);
    out.uint(hold.request);
    out.uint(hold.acceptable_gpus);
    out.uint(hold.count);
    out.uint(hold.active_gpu_mask);
    out.uint(hold.age_seconds);
}

/// Reads a request that concerns only GPUs.
pub(super) fn read(reader: &mut Reader<'_>) -> Result<HoldReservationRequest, CborError> {
    let hold = read_job_hold_request(reader)?;
    if hold.active_gpu_mask < Claim::JOB_SLOT { Ok(hold) } else { Err(CborError::OutOfRange) }
}

/// Like `read`, but `active_gpu_mask` may also be `Claim::JOB_SLOT`.
pub(super) fn read_job_hold_request(reader: &mut Reader<'_>) -> Result<HoldReservationRequest, CborError> {
    let hold = HoldReservationRequest {
        host: reader.id()?,
        request: reader.uint()?,
        acceptable_gpus: reader.uint()?,
        count: reader.uint()?,
        active_gpu_mask: reader.uint()?,
        age_seconds: reader.uint()?,
    };

    if hold.acceptable_gpus < Claim::JOB_SLOT && hold.active_gpu_mask <= Claim::JOB_SLOT {
        Ok(hold)
    } else {
        Err(CborError::OutOfRange)
    }
}

pub(super) fn write_answer(out: &mut Writer, answer: HoldReservationAnswer) {
    let fields = match answer {
        HoldReservationAnswer::Held { devices, idle_seconds } => [0, devices, idle_seconds],
        HoldReservationAnswer::NotReady => [1, 0, 0],
        HoldReservationAnswer::Unavailable => [2, 0, 0],
        HoldReservationAnswer::WrongDaemon => [3, 0, 0],
    };
    fields.into_iter().for_each(|field| out.uint(field));
}

/// Reads an answer that concerns only GPUs, in which a held reservation must have at least one.
pub(super) fn read_answer(reader: &mut Reader<'_>) -> Result<HoldReservationAnswer, CborError> {
    match read_job_hold_answer(reader)? {
        HoldReservationAnswer::Held { devices: 0, .. } => Err(CborError::OutOfRange),
        answer => Ok(answer),
    }
}

/// Like `read_answer`, but also accepts a reservation without GPUs.
pub(super) fn read_job_hold_answer(reader: &mut Reader<'_>) -> Result<HoldReservationAnswer, CborError> {
    match [reader.uint::<u32>()?, reader.uint()?, reader.uint()?] {
        [0, devices @ 0..Claim::JOB_SLOT, idle_seconds] => Ok(HoldReservationAnswer::Held { devices, idle_seconds }),
        [1, 0, 0] => Ok(HoldReservationAnswer::NotReady),
        [2, 0, 0] => Ok(HoldReservationAnswer::Unavailable),
        [3, 0, 0] => Ok(HoldReservationAnswer::WrongDaemon),
        _ => Err(CborError::OutOfRange),
    }
}

/// Writes only the first [`GPU_PROCESSES_MAX`].
pub(super) fn write_processes(out: &mut Writer, processes: &[GpuProcess]) {
    let processes = &processes[..processes.len().min(GPU_PROCESSES_MAX)];
    out.array_header(processes.len());
    for process in processes {
        out.array_header(3);
        [process.pid, process.uid, process.gpu].into_iter().for_each(|field| out.uint(field));
    }
}

pub(super) fn read_processes(reader: &mut Reader<'_>) -> Result<Vec<GpuProcess>, CborError> {
    let read =
        |reader: &mut Reader<'_>| Ok(GpuProcess { pid: reader.uint()?, uid: reader.uint()?, gpu: reader.uint()? });
    reader.bounded_list(GPU_PROCESSES_MAX, |reader| reader.read_extensible_array(3, read))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::NodeId;
    use crate::model::reservation::SubscriptionTopic;
    use crate::wire::client::{Reply, Request, decode_reply, decode_request, encode_reply, encode_request};
    use crate::wire::samples::decode_hex;

    #[test]
    fn reservation_hold_frame_encoding_is_stable() {
        let hold = HoldReservationRequest {
            host: NodeId::from_u64(1),
            request: 2,
            acceptable_gpus: 7,
            count: 1,
            active_gpu_mask: 4,
            age_seconds: 9,
        };
        for (request, body) in [
            (Request::Hold(hold), "88 01 10 46 000000000001 02 07 01 04 09"),
            (Request::Release(2), "83 01 11 02"),
            (Request::Subscribe(SubscriptionTopic::Sample), "82 01 12"),
            (Request::Subscribe(SubscriptionTopic::Waiter(5)), "83 01 13 05"),
        ] {
            assert_eq!(encode_request(&request)[4..], decode_hex(body));
            assert_eq!(decode_request(&decode_hex(body)), Ok(request));
        }
        for (answer, body) in [
            (HoldReservationAnswer::Held { devices: 4, idle_seconds: 3 }, "85 01 10 00 04 03"),
            (HoldReservationAnswer::NotReady, "85 01 10 01 00 00"),
            (HoldReservationAnswer::Unavailable, "85 01 10 02 00 00"),
            (HoldReservationAnswer::WrongDaemon, "85 01 10 03 00 00"),
        ] {
            assert_eq!(encode_reply(&Reply::Held(answer))[4..], decode_hex(body));
            assert_eq!(decode_reply(&decode_hex(body)), Ok(Reply::Held(answer)));
        }
        assert!(
            decode_request(
                &encode_request(&Request::Hold(HoldReservationRequest { active_gpu_mask: 1 << 16, ..hold }))[4..]
            )
            .is_err()
        );
    }

    #[test]
    fn longest_process_list_fits_in_a_request() {
        let process = GpuProcess { pid: u32::MAX, uid: u32::MAX, gpu: 1 << 15 };
        let frame = encode_request(&Request::SubmitGpuProcesses(vec![process; GPU_PROCESSES_MAX + 1]));
        assert_eq!(decode_request(&frame[4..]), Ok(Request::SubmitGpuProcesses(vec![process; GPU_PROCESSES_MAX])));
    }
}
