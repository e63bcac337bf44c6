//! Encodes the GPU details in a host's reports. A *slot* is a GPU's position in the host's list.
//!
//! - Fact 29 has the number of waiting requests, and then a status byte per slot: reserved, overheating or unusable.
//! - Fact 32 has a temperature byte per slot.
//! - Fact 33 has two bytes per slot for how long the GPU has been in its state.
//! - Fact 34 has the names of the users, each with a mask of slots.
//!
//! Facts 29, 32 and 33 omit repeated entries at the end, so the last entry also applies to all later slots.

use std::collections::BTreeMap;

use super::{GPUS_MAX, Gpu, GpuUnusableReason, pack_entries, unpack_entry};
use crate::facts::QueueState;
use crate::model::OptionalFacts;

pub(super) const STATUS_FACT_NUMBER: u32 = 29;
pub(super) const TEMPERATURES_FACT_NUMBER: u32 = 32;
pub(super) const STATE_DURATIONS_FACT_NUMBER: u32 = 33;
pub(super) const USERS_FACT_NUMBER: u32 = 34;

/// The bits of a status byte.
const UNUSABLE_REASON_MASK: u8 = 0x0f;
const GPU_RESERVED_BIT: u8 = 0x10;
const GPU_OVERHEATING_BIT: u8 = 0x20;

pub(super) const NO_TEMPERATURE: u8 = u8::MAX;

/// A duration has two bits that select one of these units, in seconds, and a 14-bit count.
const DURATION_UNIT_SECONDS: [u64; 4] = [1, 60, 3_600, 86_400];
const DURATION_VALUE_BITS: u32 = 14;
const DURATION_VALUE_MAX: u16 = (1 << DURATION_VALUE_BITS) - 1;

/// The longest user name that utmp allows. Longer names are cut.
const USER_NAME_LEN_MAX: usize = 32;

/// Enough for eight users with names of nine characters.
const USER_LIST_BYTES_MAX: usize = 96;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct GpuStatus {
    pub reserved: bool,
    pub unusable: Option<GpuUnusableReason>,
}

/// The status of every possible slot.
pub(super) fn decode_gpu_statuses(report: &OptionalFacts) -> impl Iterator<Item = GpuStatus> {
    let entries = status_entries(report);
    (0..GPUS_MAX).map(move |slot| {
        let [byte] = unpack_entry(entries, slot).unwrap_or([0]);
        let unusable = GpuUnusableReason::ALL.into_iter().find(|reason| *reason as u8 == byte & UNUSABLE_REASON_MASK);
        GpuStatus { reserved: byte & GPU_RESERVED_BIT != 0, unusable }
    })
}

fn status_entries(report: &OptionalFacts) -> &[u8] {
    report.get(STATUS_FACT_NUMBER).and_then(|bytes| bytes.get(1..)).unwrap_or_default()
}

/// Whether any GPU is overheating. This changes too often to be part of [`GpuStatus`], whose changes trigger an
/// immediate report.
pub(super) fn is_any_overheating(report: &OptionalFacts) -> bool {
    status_entries(report).iter().any(|byte| byte & GPU_OVERHEATING_BIT != 0)
}

pub(super) fn decode_details_into_gpus(report: &OptionalFacts, gpus: &mut [Gpu]) {
    let [temperatures, durations, users] = [TEMPERATURES_FACT_NUMBER, STATE_DURATIONS_FACT_NUMBER, USERS_FACT_NUMBER]
        .map(|number| report.get(number).unwrap_or_default());
    let users = read_users(users).unwrap_or_default();
    let set_aside_gpus = QueueState::from_facts(report).set_aside_gpus;

    for (gpu, status) in gpus.iter_mut().zip(decode_gpu_statuses(report)) {
        let slot = gpu.slot;
        gpu.reserved = status.reserved;
        gpu.unusable = status.unusable;
        gpu.set_aside = set_aside_gpus & (1 << slot) != 0 && !status.reserved && status.unusable.is_none();
        gpu.temperature_celsius =
            unpack_entry(temperatures, slot).map(|[byte]| byte).filter(|byte| *byte != NO_TEMPERATURE);
        gpu.overheating =
            unpack_entry(status_entries(report), slot).is_some_and(|[byte]| byte & GPU_OVERHEATING_BIT != 0);
        gpu.state_seconds = unpack_entry(durations, slot).map(decode_duration);
        let gpu_users = users.iter().filter(|(mask, _)| mask & (1 << slot) != 0);
        gpu.user_names = gpu_users.map(|(_, name)| (*name).to_owned()).collect();
    }
}

pub(super) fn write_gpu_statuses(gpus: &[Gpu], waiting: usize, report: &mut OptionalFacts) {
    let status = |gpu: &Gpu| {
        [gpu.unusable.map_or(0, |reason| reason as u8)
            | (u8::from(gpu.reserved) * GPU_RESERVED_BIT)
            | (u8::from(gpu.overheating) * GPU_OVERHEATING_BIT)]
    };
    let mut bytes = vec![u8::try_from(waiting).unwrap_or(u8::MAX)];
    bytes.extend(pack_entries(gpus.iter().map(status)));
    if bytes.iter().any(|byte| *byte != 0) {
        report.put(STATUS_FACT_NUMBER, &bytes);
    }
}

pub(super) fn write_temperatures(gpus: &[Gpu], report: &mut OptionalFacts) {
    let bytes = pack_entries(gpus.iter().map(|gpu| [gpu.temperature_celsius.unwrap_or(NO_TEMPERATURE)]));
    if bytes != [NO_TEMPERATURE] {
        report.put(TEMPERATURES_FACT_NUMBER, &bytes);
    }
}

pub(super) fn write_state_durations(seconds: impl Iterator<Item = u64>, report: &mut OptionalFacts) {
    report.put(STATE_DURATIONS_FACT_NUMBER, &pack_entries(seconds.map(encode_duration)));
}

fn encode_duration(seconds: u64) -> [u8; 2] {
    let encoded = (0_u16..).zip(DURATION_UNIT_SECONDS).find_map(|(code, unit)| {
        let count = u16::try_from(seconds / unit).ok().filter(|count| *count <= DURATION_VALUE_MAX)?;
        Some((code << DURATION_VALUE_BITS) | count)
    });
    encoded.unwrap_or(u16::MAX).to_be_bytes()
}

fn decode_duration(bytes: [u8; 2]) -> u64 {
    let encoded = u16::from_be_bytes(bytes);
    u64::from(encoded & DURATION_VALUE_MAX) * DURATION_UNIT_SECONDS[usize::from(encoded >> DURATION_VALUE_BITS)]
}

/// Writes a slot mask, a length and a name for as many users as fit into `max_len` bytes.
pub(super) fn write_users(gpus: &[Gpu], max_len: usize, report: &mut OptionalFacts) {
    let mut gpu_masks_by_user: BTreeMap<Vec<u8>, u16> = BTreeMap::new();
    for (slot, gpu) in gpus.iter().enumerate() {
        for name in gpu.user_names.iter().filter(|name| !name.is_empty()) {
            let sanitized_name = name.chars().map(|char| if char.is_ascii_graphic() { char as u8 } else { b'_' });
            *gpu_masks_by_user.entry(sanitized_name.take(USER_NAME_LEN_MAX).collect()).or_default() |= 1 << slot;
        }
    }

    let mut bytes = Vec::new();
    for (name, mask) in gpu_masks_by_user {
        let entry = [&mask.to_be_bytes()[..], &[name.len() as u8], &name].concat();
        if bytes.len() + entry.len() <= max_len.min(USER_LIST_BYTES_MAX) {
            bytes.extend(entry);
        }
    }
    if !bytes.is_empty() {
        report.put(USERS_FACT_NUMBER, &bytes);
    }
}

pub(super) fn read_users(mut bytes: &[u8]) -> Option<Vec<(u16, &str)>> {
    let mut users = Vec::new();
    while !bytes.is_empty() {
        let (&[high, low, len], rest) = bytes.split_first_chunk::<3>()?;
        let (name, rest) = rest.split_at_checked(len.into())?;
        if !(1..=USER_NAME_LEN_MAX).contains(&name.len()) || !name.iter().all(u8::is_ascii_graphic) {
            return None;
        }
        users.push((u16::from_be_bytes([high, low]), str::from_utf8(name).ok()?));
        bytes = rest;
    }
    Some(users)
}
