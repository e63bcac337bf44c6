//! Fact 19: one byte of driver state, then flags, memory use and utilisation for each slot.

use super::{DriverFault, GPUS_MAX, Gpu, pack, unpack};
use crate::model::OptionalFacts;

pub(super) const NUMBER: u32 = 19;

/// The low bits of the flags hold the number of users; all set means unknown.
const USERS: u8 = 0x07;
const ASLEEP: u8 = 0x08;
const FREE: u8 = 0x10;
const TAKEN: u8 = 0x20;
const CLOSED: u8 = 0x40;

/// Memory use is a fraction with this denominator.
const MEMORY_STEPS: u64 = 254;
const UNKNOWN: u8 = u8::MAX;

/// A validated view of the fact.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Usage<'a> {
    pub fault: Option<DriverFault>,
    entries: &'a [u8],
}

impl<'a> Usage<'a> {
    pub fn from_report(report: &'a OptionalFacts) -> Self {
        report.get(NUMBER).and_then(Self::read).unwrap_or_default()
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
        let [flags, _, _] = unpack(self.entries, slot)?;
        (flags & (FREE | TAKEN) != 0).then_some(flags & FREE != 0)
    }

    pub fn is_grantable(self, slot: usize) -> bool {
        unpack(self.entries, slot).is_some_and(|[flags, _, _]| flags & (FREE | CLOSED) == FREE)
    }

    /// Fills in a GPU whose slot and total memory are set.
    pub fn apply(self, gpu: &mut Gpu) {
        let Some([flags, memory, utilization]) = unpack(self.entries, gpu.slot) else { return };
        let unused = MEMORY_STEPS.checked_sub(memory.into());
        gpu.memory_free_bytes = gpu.memory_total_bytes.zip(unused).map(|(total, unused)| total * unused / MEMORY_STEPS);
        gpu.utilization_percent = (utilization != UNKNOWN).then_some(utilization);
        gpu.users = Some(flags & USERS).filter(|users| *users != USERS);
        gpu.free = self.is_free(gpu.slot);
        gpu.asleep = flags & ASLEEP != 0;
        gpu.closed = flags & CLOSED != 0;
    }
}

pub(super) fn write(fault: Option<DriverFault>, gpus: &[Gpu], report: &mut OptionalFacts) {
    match fault {
        None => put_entries(&pack(gpus.iter().map(entry)), report),
        Some(DriverFault::Stuck) => report.put(NUMBER, &[1]),
        Some(DriverFault::NeedsReboot) => report.put(NUMBER, &[2]),
    }
}

fn put_entries(entries: &[u8], report: &mut OptionalFacts) {
    report.put(NUMBER, &[&[0], entries].concat());
}

fn entry(gpu: &Gpu) -> [u8; 3] {
    let flag = |is_set: bool, bit: u8| if is_set { bit } else { 0 };
    let flags = gpu.users.map_or(USERS, |users| users.min(USERS - 1))
        | flag(gpu.asleep, ASLEEP)
        | flag(gpu.free == Some(true), FREE)
        | flag(gpu.free == Some(false), TAKEN)
        | flag(gpu.closed, CLOSED);
    let used = gpu.memory_total_bytes.zip(gpu.memory_free_bytes).map_or(UNKNOWN, |(total, free)| {
        // Rounded up, so that free memory is never overstated.
        total.saturating_sub(free).saturating_mul(MEMORY_STEPS).div_ceil(total.max(1)).min(MEMORY_STEPS) as u8
    });
    [flags, used, gpu.utilization_percent.map_or(UNKNOWN, |percent| percent.min(100))]
}

/// Marks the reserved GPUs of `list` as taken.
pub(super) fn mark_reserved(gpus: &[Gpu], report: &mut OptionalFacts) {
    map_flags(gpus.len(), report, |slot, flags| if gpus[slot].reserved { (flags & !FREE) | TAKEN } else { flags });
}

pub(super) fn hide_user_counts(report: &mut OptionalFacts) {
    map_flags(GPUS_MAX, report, |_, flags| flags | USERS);
}

/// Edits the flags in place, because decoding and encoding again would round the memory twice.
fn map_flags(slots: usize, report: &mut OptionalFacts, map: impl Fn(usize, u8) -> u8) {
    let usage = Usage::from_report(report);
    let entries = pack((0..slots).filter_map(|slot| {
        let [flags, memory, utilization] = unpack(usage.entries, slot)?;
        Some([map(slot, flags), memory, utilization])
    }));
    if !entries.is_empty() {
        put_entries(&entries, report);
    }
}
