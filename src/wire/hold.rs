//! Encodes a holder's request and its answer in the client protocol, and the list of GPU processes. A *holder* is the
//! process that keeps a reservation alive while its job runs.
//!
//! A mask has one bit for each of 16 GPUs, so it is below `Claim::JOB_SLOT`, the next bit. A running job without GPUs
//! sends exactly `JOB_SLOT` as its `active_gpu_mask`.

use std::num::NonZeroU32;

use crate::model::Claim;
use crate::model::cbor::{CborError, Reader, Writer};
use crate::model::reservation::{GPU_PROCESSES_MAX, GpuProcess, HoldReservationAnswer, HoldReservationRequest};

pub(super) const HOLD_REQUEST_FIELD_COUNT: usize = 6;
pub(super) const ANSWER_FIELD_COUNT: usize = 3;

/// The longest list of processes that is accepted. This many fit in a request without their sizes.
const PROCESS_ROWS_MAX: usize = 256;

pub(super) fn write(out: &mut Writer, hold: &HoldReservationRequest) {
    out.id(hold.host);
    out.uint(hold.request);
    out.uint(hold.acceptable_gpus);
    out.uint(hold.count);
    out.uint(hold.active_gpu_mask);
    out.uint(hold.age_seconds);
}

pub(super) fn read(reader: &mut Reader<'_>) -> Result<HoldReservationRequest, CborError> {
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

pub(super) fn read_answer(reader: &mut Reader<'_>) -> Result<HoldReservationAnswer, CborError> {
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
        let memory_mib = process.memory_mib.map_or(0, NonZeroU32::get);
        out.array_with_added_number(4, process.came_first.into(), |out| {
            [process.pid, process.uid, process.gpu, memory_mib].into_iter().for_each(|field| out.uint(field));
        });
    }
}

pub(super) fn read_processes(reader: &mut Reader<'_>) -> Result<Vec<GpuProcess>, CborError> {
    let read_fields = |reader: &mut Reader<'_>| Ok((reader.uint()?, reader.uint()?, reader.uint()?));
    reader.bounded_list(PROCESS_ROWS_MAX, |reader| {
        let count = reader.array_header()?;
        let ((pid, uid, gpu), [memory_mib, came_first]) =
            reader.read_elements_and_added_numbers(count, 3, read_fields)?;
        Ok(GpuProcess { pid, uid, gpu, memory_mib: NonZeroU32::new(memory_mib), came_first: came_first != 0 })
    })
}

pub(super) fn write_pids(out: &mut Writer, pids: &[u32]) {
    out.array_header(pids.len());
    pids.iter().for_each(|pid| out.uint(*pid));
}

pub(super) fn read_pids(reader: &mut Reader<'_>) -> Result<Vec<u32>, CborError> {
    reader.bounded_list(PROCESS_ROWS_MAX, Reader::uint)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::NodeId;
    use crate::model::job::{JobId, default_hosted_job};
    use crate::model::reservation::{JobLimits, QueueReply, QueueRequest, SubscriptionTopic};
    use crate::wire::client::{Reply, Request, decode_reply, decode_request, encode_reply, encode_request};
    use crate::wire::samples::decode_hex;

    #[test]
    fn reservation_hold_frame_encoding_is_stable() {
        for (request, body) in [
            (Request::Release(2), "83 01 11 02"),
            (Request::Subscribe(SubscriptionTopic::Sample), "82 01 12"),
            (Request::Subscribe(SubscriptionTopic::Waiter(5)), "83 01 13 05"),
        ] {
            assert_eq!(encode_request(&request)[4..], decode_hex(body));
            assert_eq!(decode_request(&decode_hex(body)), Ok(request));
        }
        for (answer, body) in [
            (HoldReservationAnswer::Held { devices: 4, idle_seconds: 3 }, "01 1819 00 04 03 f6"),
            (HoldReservationAnswer::NotReady, "01 1819 01 00 00 f6"),
            (HoldReservationAnswer::Unavailable, "01 1819 02 00 00 f6"),
            (HoldReservationAnswer::WrongDaemon, "01 1819 03 00 00 f6"),
        ] {
            let reply = Reply::Queue(QueueReply::Held(answer, JobLimits::default()));
            let bytes = decode_hex(&format!("88 {body} 00 00"));
            assert_eq!(encode_reply(&reply)[4..], bytes);
            assert_eq!(decode_reply(&bytes), Ok(reply));
        }
    }

    #[test]
    fn hold_of_a_seventeenth_gpu_is_rejected() {
        let hold = HoldReservationRequest {
            host: NodeId::from_u64(1),
            request: 2,
            acceptable_gpus: 7,
            count: 1,
            active_gpu_mask: 1 << 17,
            age_seconds: 9,
        };
        let request = Request::Queue(QueueRequest::Hold(hold, default_hosted_job(JobId::from_random(1)), Vec::new()));
        assert!(decode_request(&encode_request(&request)[4..]).is_err());
    }

    #[test]
    fn process_that_came_first_has_a_mark() {
        let process = GpuProcess { pid: 1, uid: 2, gpu: 4, memory_mib: None, came_first: true };
        let reply = Reply::GpuProcesses(vec![process, GpuProcess { came_first: false, ..process }]);
        let frame = encode_reply(&reply);
        assert!(frame.ends_with(&decode_hex("82 85 01 02 04 00 01 84 01 02 04 00")));
        assert_eq!(decode_reply(&frame[4..]), Ok(reply));
    }

    #[test]
    fn longest_process_list_fits_in_a_request() {
        let process = GpuProcess {
            pid: u32::MAX,
            uid: u32::MAX,
            gpu: 1 << 15,
            memory_mib: Some(NonZeroU32::MAX),
            came_first: false,
        };
        let frame = encode_request(&Request::SubmitGpuProcesses(vec![process; GPU_PROCESSES_MAX + 1]));
        assert_eq!(decode_request(&frame[4..]), Ok(Request::SubmitGpuProcesses(vec![process; GPU_PROCESSES_MAX])));
    }
}
