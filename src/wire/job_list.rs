//! Encodes the job list protocol. A daemon fetches a *snapshot* of another host's jobs in chunks, with one request and
//! one reply datagram for each.

use std::num::NonZeroU32;

use crate::model::cbor::{CborError, Reader, Writer};
use crate::model::is_unprintable;
use crate::model::job::{JobId, Resources, WaitReason, is_valid_label};
use crate::model::job_list::{
    CHUNK_BYTES_MAX, Chunk, ChunkRequest, HostJobs, JobGroupAttributes, JobScope, ListedJob, ListedUser,
    SNAPSHOT_JOBS_MAX, Viewer,
};

pub(super) const REQUEST_FIELD_COUNT: usize = 4;
pub(super) const CHUNK_FIELD_COUNT: usize = 5;

/// Extra padding in a request, for the serial number and the total length in the reply.
const REPLY_HEADER_BYTES: usize = 10;

/// The longest login name on Linux.
const USER_NAME_BYTES_MAX: usize = 255;

const JOB_ID_BYTES: usize = 5;

pub(super) fn write_request(out: &mut Writer, request: &ChunkRequest) {
    out.uint(request.query);
    match &request.viewer {
        Some(viewer) => {
            out.array_header(2);
            write_user_name(out, viewer.name.as_deref());
            write_scope(out, viewer.scope);
        }
        None => out.null(),
    }
    out.uint(request.offset);
    // The wanted length is sent as that much padding, so that the reply is never longer than the request.
    out.bytes(&vec![0; usize::from(request.length) + REPLY_HEADER_BYTES]);
}

pub(super) fn read_request(reader: &mut Reader<'_>) -> Result<ChunkRequest, CborError> {
    let query = reader.uint()?;
    let viewer = if reader.null() {
        None
    } else {
        reader.expect_array(2)?;
        Some(Viewer { name: read_user_name(reader)?, scope: read_scope(reader)? })
    };

    let offset = reader.uint()?;
    let length = reader.bytes()?.len().checked_sub(REPLY_HEADER_BYTES).and_then(|length| u16::try_from(length).ok());
    let length = length.filter(|length| *length <= CHUNK_BYTES_MAX).ok_or(CborError::OutOfRange)?;
    Ok(ChunkRequest { query, viewer, offset, length })
}

pub(super) fn write_chunk(out: &mut Writer, chunk: &Chunk) {
    out.uint(chunk.query);
    [chunk.serial, chunk.total, chunk.offset].into_iter().for_each(|field| out.uint(field));
    out.bytes(&chunk.bytes);
}

pub(super) fn read_chunk(reader: &mut Reader<'_>) -> Result<Chunk, CborError> {
    let query = reader.uint()?;
    let serial = reader.uint()?;
    let total = reader.uint()?;
    let offset = reader.uint()?;
    let bytes = reader.bytes()?;

    if bytes.len() > CHUNK_BYTES_MAX.into() {
        return Err(CborError::OutOfRange);
    }
    Ok(Chunk { query, serial, total, offset, bytes: bytes.to_vec() })
}

pub(super) fn write_scope(out: &mut Writer, scope: JobScope) {
    out.uint(scope as u8);
}

pub(super) fn read_scope(reader: &mut Reader<'_>) -> Result<JobScope, CborError> {
    JobScope::ALL.get(reader.uint::<usize>()?).copied().ok_or(CborError::OutOfRange)
}

/// Encodes a snapshot. Later versions may append to each of its arrays of fields.
#[must_use]
pub fn encode_snapshot(snapshot: &HostJobs) -> Vec<u8> {
    let mut out = Writer::default();
    let session_age_seconds = snapshot.session_age_seconds.map_or(0, NonZeroU32::get);
    out.array_with_added_number(7, session_age_seconds, |out| write_snapshot(out, snapshot));
    out.into_bytes()
}

fn write_snapshot(out: &mut Writer, snapshot: &HostJobs) {
    write_resources(out, snapshot.capacity);
    out.uint(snapshot.own_gpus);
    out.uint(snapshot.omitted_jobs);

    out.array_header(snapshot.users.len());
    for user in &snapshot.users {
        out.array_header(4);
        out.uint(user.tag);
        write_user_name(out, user.name.as_deref());
        out.bool(user.is_viewer);
        out.uint(user.share_thousandths);
    }

    out.array_header(snapshot.groups.len());
    for (attributes, jobs) in &snapshot.groups {
        out.array_with_added_number(11, attributes.resources.gpu_share_mib, |out| {
            write_job_attributes(out, attributes);
            out.array_header(jobs.len());
            for job in jobs {
                out.array_header(3);
                out.bytes(&job.id.as_u64().to_be_bytes()[size_of::<u64>() - JOB_ID_BYTES..]);
                out.uint(job.age_seconds);
                out.text(&job.label);
            }
        });
    }
}

/// Decodes a snapshot. Returns `None` if it is malformed or has text that is not safe to print.
#[must_use]
pub fn decode_snapshot(bytes: &[u8]) -> Option<HostJobs> {
    let mut reader = Reader::new(bytes);
    let (mut snapshot, session_age_seconds) = reader.read_array_with_added_number(7, read_snapshot).ok()?;
    snapshot.session_age_seconds = NonZeroU32::new(session_age_seconds);

    let has_valid_user_index =
        |attributes: &JobGroupAttributes| attributes.user.is_none_or(|index| (index as usize) < snapshot.users.len());
    (reader.is_empty() && snapshot.groups.iter().all(|(attributes, _)| has_valid_user_index(attributes)))
        .then_some(snapshot)
}

fn read_snapshot(reader: &mut Reader<'_>) -> Result<HostJobs, CborError> {
    Ok(HostJobs {
        capacity: read_resources(reader)?,
        own_gpus: reader.uint()?,
        omitted_jobs: reader.uint()?,
        users: reader.bounded_list(SNAPSHOT_JOBS_MAX, |reader| reader.read_extensible_array(4, read_user))?,
        groups: reader.bounded_list(SNAPSHOT_JOBS_MAX, read_group)?,
        session_age_seconds: None,
    })
}

fn read_group(reader: &mut Reader<'_>) -> Result<(JobGroupAttributes, Vec<ListedJob>), CborError> {
    let ((mut attributes, jobs), gpu_share_mib) = reader.read_array_with_added_number(11, |reader| {
        let attributes = read_job_attributes(reader)?;
        Ok((attributes, reader.bounded_list(SNAPSHOT_JOBS_MAX, |reader| reader.read_extensible_array(3, read_job))?))
    })?;
    attributes.resources.gpu_share_mib = gpu_share_mib;
    Ok((attributes, jobs))
}

fn read_user(reader: &mut Reader<'_>) -> Result<ListedUser, CborError> {
    Ok(ListedUser {
        tag: reader.uint()?,
        name: read_user_name(reader)?,
        is_viewer: reader.bool()?,
        share_thousandths: reader.uint()?,
    })
}

/// Writes ten fields, of which the resources are three.
fn write_job_attributes(out: &mut Writer, attributes: &JobGroupAttributes) {
    out.optional_uint(attributes.user);
    out.bool(attributes.is_running);
    write_resources(out, attributes.resources);
    out.uint(attributes.host_count);
    out.optional_uint(attributes.time_limit_seconds);
    out.optional_uint(attributes.reason.map(WaitReason::code));
    out.optional_uint(attributes.gpu_idle_seconds);
    out.optional_uint(attributes.pid);
}

fn read_job_attributes(reader: &mut Reader<'_>) -> Result<JobGroupAttributes, CborError> {
    Ok(JobGroupAttributes {
        user: reader.optional_uint()?,
        is_running: reader.bool()?,
        resources: read_resources(reader)?,
        host_count: reader.uint()?,
        time_limit_seconds: reader.optional_uint()?,
        reason: reader.optional_uint()?.map(WaitReason::from_code),
        gpu_idle_seconds: reader.optional_uint()?,
        pid: reader.optional_uint()?,
    })
}

fn read_job(reader: &mut Reader<'_>) -> Result<ListedJob, CborError> {
    let id: [u8; JOB_ID_BYTES] = reader.bytes()?.try_into().map_err(|_| CborError::Malformed)?;
    let id = JobId::from_u64(id.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)));
    let age_seconds = reader.uint()?;
    let label = reader.text()?;

    let id = id.ok_or(CborError::OutOfRange)?;
    if !is_valid_label(label) {
        return Err(CborError::OutOfRange);
    }
    Ok(ListedJob { id, age_seconds, label: label.to_owned() })
}

/// Three fields. The size of a share is not among them, but is added at the end of the enclosing array.
pub(super) fn write_resources(out: &mut Writer, resources: Resources) {
    out.uint(resources.gpus);
    out.uint(resources.cpus);
    out.uint(resources.memory_mib);
}

pub(super) fn read_resources(reader: &mut Reader<'_>) -> Result<Resources, CborError> {
    Ok(Resources { gpus: reader.uint()?, cpus: reader.uint()?, memory_mib: reader.uint()?, gpu_share_mib: 0 })
}

fn write_user_name(out: &mut Writer, name: Option<&str>) {
    match name {
        Some(name) if is_valid_user_name(name) => out.text(name),
        Some(name) => out.printable_ascii_text(name, USER_NAME_BYTES_MAX),
        None => out.null(),
    }
}

fn read_user_name(reader: &mut Reader<'_>) -> Result<Option<String>, CborError> {
    if reader.null() {
        return Ok(None);
    }
    let name = reader.text()?;
    if is_valid_user_name(name) { Ok(Some(name.to_owned())) } else { Err(CborError::OutOfRange) }
}

fn is_valid_user_name(name: &str) -> bool {
    name.len() <= USER_NAME_BYTES_MAX && !name.chars().any(is_unprintable)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Message;
    use crate::model::job_list::JobListMessage;
    use crate::wire::datagram::{decode, encode};
    use crate::wire::limits::PLAINTEXT_LEN_MIN;

    fn encoded_len(message: JobListMessage) -> usize {
        let message = Message::JobList(message);
        let plaintext = encode(&message, PLAINTEXT_LEN_MIN).concat();
        assert_eq!(decode(&plaintext), Ok(message));
        plaintext.len()
    }

    #[test]
    fn reply_is_never_longer_than_its_request() {
        for length in 0..=CHUNK_BYTES_MAX {
            for (query, offset) in [(0, 0), (u64::MAX, u32::MAX)] {
                let request =
                    encoded_len(JobListMessage::Request(ChunkRequest { query, viewer: None, offset, length }));
                let chunk = Chunk { query, serial: u32::MAX, total: u32::MAX, offset, bytes: vec![1; length.into()] };
                assert!(
                    encoded_len(JobListMessage::Reply(chunk)) <= request && request <= PLAINTEXT_LEN_MIN,
                    "{length}"
                );
            }
        }
    }

    fn snapshot(user: u32, name: &str, label: &str) -> HostJobs {
        let resources = Resources { gpus: 2, cpus: 300, memory_mib: 70_000, gpu_share_mib: 0 };
        let attributes = JobGroupAttributes {
            user: Some(user),
            resources,
            host_count: 2,
            reason: Some(WaitReason::Gpus),
            pid: Some(7),
            ..JobGroupAttributes::default()
        };
        let job = ListedJob { id: JobId::from_random(u64::MAX), age_seconds: 9, label: label.to_owned() };
        HostJobs {
            capacity: resources,
            own_gpus: 5,
            omitted_jobs: 1,
            users: vec![ListedUser { tag: 3, name: Some(name.to_owned()), is_viewer: true, share_thousandths: 250 }],
            groups: vec![(attributes, vec![job])],
            session_age_seconds: NonZeroU32::new(70_000),
        }
    }

    #[test]
    fn snapshot_round_trips_and_rejects_truncation() {
        let bytes = encode_snapshot(&snapshot(0, "ada", "größe"));
        assert_eq!(decode_snapshot(&bytes), Some(snapshot(0, "ada", "größe")));
        assert!((0..bytes.len()).all(|len| decode_snapshot(&bytes[..len]).is_none()));
    }

    #[test]
    fn snapshot_with_unsafe_content_is_rejected() {
        for invalid in [snapshot(1, "ada", ""), snapshot(0, "ada", "two\nlines")] {
            assert_eq!(decode_snapshot(&encode_snapshot(&invalid)), None, "{invalid:?}");
        }
        let mut bytes = encode_snapshot(&snapshot(0, "ada", ""));
        let name = bytes.windows(3).position(|window| window == b"ada").unwrap();
        bytes[name] = 0x1b;
        assert_eq!(decode_snapshot(&bytes), None);
    }
}
