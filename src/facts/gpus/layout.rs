//! Encodes the vendor, kind and physical card of each GPU in the host metadata (fact 30). A *slot* is a GPU's position
//! in the host's list.
//!
//! The first byte counts the GPUs that got no slot. Runs of three bytes follow: length, flags and the driver's index of
//! the first card. A run is either the MIG instances (partitions) of one card or whole cards with consecutive indices.
//! Eight whole NVIDIA cards are thus the single run `[8, 0, 0]`.

use super::{GPUS_MAX, Gpu, GpuVendor};
use crate::model::OptionalFacts;

pub(super) const FACT_NUMBER: u32 = 30;

const VENDOR_MASK: u8 = 0x0f;
const MIG_BIT: u8 = 0x10;
const UNIFIED_MEMORY_BIT: u8 = 0x20;
const MPS_BIT: u8 = 0x40;
const UNKNOWN_DRIVER_INDEX: u8 = u8::MAX;

pub(super) fn write(gpus: &[Gpu], omitted_gpu_count: usize, metadata: &mut OptionalFacts) {
    let mut run_length_entries: Vec<[u8; 3]> = Vec::new();
    for gpu in gpus {
        let flags = gpu.vendor as u8
            | (u8::from(gpu.mig) * MIG_BIT)
            | (u8::from(gpu.unified_memory) * UNIFIED_MEMORY_BIT)
            | (u8::from(gpu.mps) * MPS_BIT);
        let index = gpu.driver_index.unwrap_or(UNKNOWN_DRIVER_INDEX);
        match run_length_entries.last_mut() {
            Some([len, run_flags, first])
                if *run_flags == flags && driver_index_in_run(flags, *first, *len) == index =>
            {
                *len += 1
            }
            _ => run_length_entries.push([1, flags, index]),
        }
    }

    metadata.put(
        FACT_NUMBER,
        &[&[u8::try_from(omitted_gpu_count).unwrap_or(u8::MAX)], run_length_entries.as_flattened()].concat(),
    );
}

fn driver_index_in_run(flags: u8, first: u8, nth: u8) -> u8 {
    if flags & MIG_BIT == 0 { first.saturating_add(nth) } else { first }
}

/// The flags and driver index of each slot.
fn flags_and_driver_indices(bytes: &[u8]) -> impl Iterator<Item = (u8, u8)> {
    let (run_length_entries, _) = bytes.get(1..).unwrap_or_default().as_chunks::<3>();
    run_length_entries
        .iter()
        .flat_map(|&[len, flags, first]| (0..len).map(move |nth| (flags, driver_index_in_run(flags, first, nth))))
}

pub(super) fn is_valid(bytes: &[u8]) -> bool {
    bytes.len() % 3 == 1 && flags_and_driver_indices(bytes).nth(GPUS_MAX).is_none()
}

pub(super) fn decode_layout_into_gpus(metadata: &OptionalFacts, gpus: &mut [Gpu]) {
    for (gpu, (flags, index)) in
        gpus.iter_mut().zip(flags_and_driver_indices(metadata.get(FACT_NUMBER).unwrap_or_default()))
    {
        gpu.vendor = GpuVendor::ALL.get(usize::from(flags & VENDOR_MASK)).copied().unwrap_or(gpu.vendor);
        gpu.mig = flags & MIG_BIT != 0;
        gpu.mps = flags & MPS_BIT != 0;
        gpu.unified_memory = flags & UNIFIED_MEMORY_BIT != 0;
        gpu.driver_index = (index != UNKNOWN_DRIVER_INDEX).then_some(index);
    }
}

/// The number of GPUs beyond [`GPUS_MAX`].
pub(super) fn omitted_gpu_count(metadata: &OptionalFacts) -> u8 {
    metadata.get(FACT_NUMBER).and_then(|bytes| bytes.first().copied()).unwrap_or(0)
}
