//! Encodes the current use of a host's GPUs in its reports (fact 19).
//!
//! The first byte is the driver's state. Unless that is a fault, three bytes follow for each *slot* (a GPU's position
//! in the host's list): flags, memory use and utilisation. Repeated entries at the end are omitted.

use super::{DriverFault, GPUS_MAX, Gpu, pack_entries, unpack_entry};
use crate::model::OptionalFacts;

pub(super) const FACT_NUMBER: u32 = 19;

/// The low bits of the flags hold the number of users; all set means unknown.
const USER_COUNT_MASK: u8 = 0x07;
const SUSPENDED_BIT: u8 = 0x08;
const FREE_BIT: u8 = 0x10;
const NOT_FREE_BIT: u8 = 0x20;
const REJECTS_NEW_PROCESSES_BIT: u8 = 0x40;

/// Memory use is a fraction with this denominator.
const TOTAL_MEMORY_UNITS: u64 = 254;
const UNKNOWN_VALUE: u8 = u8::MAX;

/// A validated view of the fact.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Usage<'a> {
    pub fault: Option<DriverFault>,
    entries: &'a [u8],
}

impl<'a> Usage<'a> {
    pub fn from_report(report: &'a OptionalFacts) -> Self {
        report.get(FACT_NUMBER).and_then(Self::read).unwrap_or_default()
    }

    pub fn read(bytes: &'a [u8]) -> Option<Self> {
        let (fault, entries) = bytes.split_first()?;
        let fault = match fault {
            0 => None,
            1 => Some(DriverFault::Stuck),
            2 => Some(DriverFault::NeedsReboot),
            _ => return None,
        };
        (entries.len().is_multiple_of(3) && entries.len() <= 3 * GPUS_MAX).then_some(Self { fault, entries })
    }

    pub fn is_free(self, slot: usize) -> Option<bool> {
        let [flags, _, _] = unpack_entry(self.entries, slot)?;
        (flags & (FREE_BIT | NOT_FREE_BIT) != 0).then_some(flags & FREE_BIT != 0)
    }

    pub fn is_reservable(self, slot: usize) -> bool {
        unpack_entry(self.entries, slot)
            .is_some_and(|[flags, _, _]| flags & (FREE_BIT | REJECTS_NEW_PROCESSES_BIT) == FREE_BIT)
    }

    /// Fills in a GPU whose slot and total memory are set.
    pub fn read_into_gpu(self, gpu: &mut Gpu) {
        let Some([flags, memory, utilization]) = unpack_entry(self.entries, gpu.slot) else { return };
        // `memory` is the part in use, in 254ths. The subtraction fails only for 255, which means unknown.
        let free_memory_units = TOTAL_MEMORY_UNITS.checked_sub(memory.into());
        gpu.memory_free_bytes = gpu
            .memory_total_bytes
            .zip(free_memory_units)
            .map(|(total, free_memory_units)| total * free_memory_units / TOTAL_MEMORY_UNITS);

        gpu.utilization_percent = (utilization != UNKNOWN_VALUE).then_some(utilization);
        gpu.users = Some(flags & USER_COUNT_MASK).filter(|users| *users != USER_COUNT_MASK);
        gpu.free = self.is_free(gpu.slot);
        gpu.asleep = flags & SUSPENDED_BIT != 0;
        gpu.closed = flags & REJECTS_NEW_PROCESSES_BIT != 0;
    }
}

pub(super) fn write(fault: Option<DriverFault>, gpus: &[Gpu], report: &mut OptionalFacts) {
    match fault {
        None => store_usage_entries(&pack_entries(gpus.iter().map(encode_entry)), report),
        Some(DriverFault::Stuck) => report.put(FACT_NUMBER, &[1]),
        Some(DriverFault::NeedsReboot) => report.put(FACT_NUMBER, &[2]),
    }
}

fn store_usage_entries(entries: &[u8], report: &mut OptionalFacts) {
    report.put(FACT_NUMBER, &[&[0], entries].concat());
}

fn encode_entry(gpu: &Gpu) -> [u8; 3] {
    let flag = |is_set: bool, bit: u8| if is_set { bit } else { 0 };
    let flags = gpu.users.map_or(USER_COUNT_MASK, |users| users.min(USER_COUNT_MASK - 1))
        | flag(gpu.asleep, SUSPENDED_BIT)
        | flag(gpu.free == Some(true), FREE_BIT)
        | flag(gpu.free == Some(false), NOT_FREE_BIT)
        | flag(gpu.closed, REJECTS_NEW_PROCESSES_BIT);

    let used = gpu.memory_total_bytes.zip(gpu.memory_free_bytes).map_or(UNKNOWN_VALUE, |(total, free)| {
        // Rounded up, so that free memory is never overstated.
        total.saturating_sub(free).saturating_mul(TOTAL_MEMORY_UNITS).div_ceil(total.max(1)).min(TOTAL_MEMORY_UNITS)
            as u8
    });
    [flags, used, gpu.utilization_percent.map_or(UNKNOWN_VALUE, |percent| percent.min(100))]
}

/// Marks the GPUs that are reserved or set aside as taken.
pub(super) fn mark_reserved(gpus: &[Gpu], report: &mut OptionalFacts) {
    update_gpu_flags(gpus.len(), report, |slot, flags| {
        if gpus[slot].reserved || gpus[slot].set_aside { (flags & !FREE_BIT) | NOT_FREE_BIT } else { flags }
    });
}

pub(super) fn hide_user_counts(report: &mut OptionalFacts) {
    update_gpu_flags(GPUS_MAX, report, |_, flags| flags | USER_COUNT_MASK);
}

/// Edits the flags in place, because decoding and encoding again would round the memory twice.
fn update_gpu_flags(slot_count: usize, report: &mut OptionalFacts, map: impl Fn(usize, u8) -> u8) {
    let usage = Usage::from_report(report);
    let entries = pack_entries((0..slot_count).filter_map(|slot| {
        let [flags, memory, utilization] = unpack_entry(usage.entries, slot)?;
        Some([map(slot, flags), memory, utilization])
    }));
    if !entries.is_empty() {
        store_usage_entries(&entries, report);
    }
}
