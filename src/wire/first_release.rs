//! Decoders for the status and checkup replies of the first release.
//!
//! That release sends positional fields; later ones send one CBOR map. The requests are identical, so a daemon cannot
//! tell which form a client expects and always sends the map. Clients accept both, because an old daemon keeps running
//! after an upgrade until it is restarted.

use crate::model::cbor::{CborError, Reader};
use crate::model::{
    Checkup, ConfiguredProperties, DaemonStatus, FileInUse, IntervalInUse, PeerFinding, Reachability, RejectCount,
    SeedFinding, SeedState, StateCounts,
};

// Field counts of the two replies and of their nested arrays.
pub(super) const STATUS_FIELD_COUNT: usize = 21;
pub(super) const DIAGNOSTICS_FIELD_COUNT: usize = 12;
const HOST_STATE_FIELD_COUNT: usize = 5;
const REJECT_ROW_FIELD_COUNT: usize = 3;
const FILE_IN_USE_FIELD_COUNT: usize = 2;
const INTERVAL_ROW_FIELD_COUNT: usize = 3;
const PEER_ROW_FIELD_COUNT: usize = 3;
const SEED_ROW_FIELD_COUNT: usize = 2;

// The length limits that the first release's encoder applies.
const NETWORK_NAME_LEN_MAX: usize = 64;
const REJECT_REASONS_MAX: usize = 64;
const REJECT_REASON_LEN_MAX: usize = 64;
const PATH_BYTES_MAX: usize = 4_096;
const SEED_ENTRY_LEN_MAX: usize = 260;
const DIAGNOSTIC_FINDINGS_MAX: usize = 1_000;

pub(super) fn read_status(reader: &mut Reader<'_>) -> Result<DaemonStatus, CborError> {
    Ok(DaemonStatus {
        name: reader.name()?,
        software: reader.software_version()?,
        pid: reader.uint()?,
        up_seconds: reader.uint()?,
        network: reader.printable_ascii_text(NETWORK_NAME_LEN_MAX)?.to_owned(),
        keyed: reader.bool()?,
        interval_hundredths: reader.uint()?,
        port: reader.port()?,
        address: reader.unvalidated_address()?,
        hosts: reader.read_extensible_array(HOST_STATE_FIELD_COUNT, read_state_counts)?,
        last_heard_hundredths: reader.optional_uint()?,
        isolated: reader.bool()?,
        twin: reader.bool()?,
        lacking_first_key: reader.uint()?,
        datagrams_in: reader.uint()?,
        datagrams_out: reader.uint()?,
        bytes_in: reader.uint()?,
        bytes_out: reader.uint()?,
        kernel_drops: reader.uint()?,
        send_errors: reader.uint()?,
        rejects: reader.bounded_list(REJECT_REASONS_MAX, |reader| {
            reader.read_extensible_array(REJECT_ROW_FIELD_COUNT, read_reject_count)
        })?,
        // That release does not track these conditions.
        core_moved_hundredths: 0,
        hanging: Vec::new(),
        log_lines_dropped: 0,
        waits_for: None,
        silent_family: None,
    })
}

fn read_state_counts(reader: &mut Reader<'_>) -> Result<StateCounts, CborError> {
    Ok(StateCounts {
        fresh: reader.uint()?,
        late: reader.uint()?,
        suspect: reader.uint()?,
        left: reader.uint()?,
        dead: reader.uint()?,
    })
}

fn read_reject_count(reader: &mut Reader<'_>) -> Result<RejectCount, CborError> {
    Ok(RejectCount {
        reason: reader.printable_ascii_text(REJECT_REASON_LEN_MAX)?.to_owned(),
        count: reader.uint()?,
        last_sender: if reader.null() { None } else { Some(reader.unvalidated_address()?) },
    })
}

pub(super) fn read_diagnostics(reader: &mut Reader<'_>) -> Result<Checkup, CborError> {
    let read_file = |reader: &mut Reader<'_>| {
        reader.read_extensible_array(FILE_IN_USE_FIELD_COUNT, |reader| {
            Ok(FileInUse { path: read_path(reader)?, named: reader.bool()? })
        })
    };

    Ok(Checkup {
        private: reader.bool()?,
        settings: read_file(reader)?,
        machines: read_file(reader)?,
        valid_ips: read_file(reader)?,
        key: read_file(reader)?,
        proc_root: read_path(reader)?,
        bound: if reader.null() { None } else { Some(reader.unvalidated_address()?) },
        intervals: reader.bounded_list(DIAGNOSTIC_FINDINGS_MAX, |reader| {
            reader.read_extensible_array(INTERVAL_ROW_FIELD_COUNT, read_interval)
        })?,
        examined_hundredths: reader.uint()?,
        is_over: reader.bool()?,
        peers: reader.bounded_list(DIAGNOSTIC_FINDINGS_MAX, |reader| {
            reader.read_extensible_array(PEER_ROW_FIELD_COUNT, read_peer_finding)
        })?,
        seeds: reader.bounded_list(DIAGNOSTIC_FINDINGS_MAX, |reader| {
            reader.read_extensible_array(SEED_ROW_FIELD_COUNT, read_seed_finding)
        })?,
        given: ConfiguredProperties::default(),
    })
}

fn read_path(reader: &mut Reader<'_>) -> Result<Box<[u8]>, CborError> {
    let path = reader.bytes()?;
    if path.len() <= PATH_BYTES_MAX { Ok(path.into()) } else { Err(CborError::OutOfRange) }
}

fn read_interval(reader: &mut Reader<'_>) -> Result<IntervalInUse, CborError> {
    Ok(IntervalInUse { hundredths: reader.uint()?, hosts: reader.uint()?, example: reader.name()? })
}

fn read_peer_finding(reader: &mut Reader<'_>) -> Result<PeerFinding, CborError> {
    Ok(PeerFinding {
        name: reader.name()?,
        address: reader.unvalidated_address()?,
        reach: read_variant(reader, &REACHABILITY_VARIANTS)?,
    })
}

fn read_seed_finding(reader: &mut Reader<'_>) -> Result<SeedFinding, CborError> {
    let entry = reader.printable_ascii_text(SEED_ENTRY_LEN_MAX)?.to_owned();
    Ok(SeedFinding { machine: entry, state: read_variant(reader, &SEED_STATES)? })
}

/// Indexed by wire value.
const REACHABILITY_VARIANTS: [Reachability; 3] =
    [Reachability::Reaches, Reachability::OnlyAnswers, Reachability::Silent];
const SEED_STATES: [SeedState; 6] = [
    SeedState::Answers,
    SeedState::Own,
    SeedState::NotAsked,
    SeedState::Refuses,
    SeedState::Silent,
    SeedState::Unresolved,
];

fn read_variant<T: Copy>(reader: &mut Reader<'_>, variants: &[T]) -> Result<T, CborError> {
    variants.get(reader.uint::<usize>()?).copied().ok_or(CborError::OutOfRange)
}
