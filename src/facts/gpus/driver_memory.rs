//! Encodes the memory that the driver keeps for itself, as one byte per GPU in the host metadata (fact 35). The usage
//! fact counts this memory as not free, so readers subtract it to find what programs use.

use super::{Gpu, pack_entries, unpack_entry};
use crate::model::OptionalFacts;

pub(super) const FACT_NUMBER: u32 = 35;

/// The unit of an entry. Drivers keep less than the 2 GiB that a byte can then express.
const DRIVER_MEMORY_UNIT_BYTES: u64 = 8 << 20;

pub(super) fn write(gpus: &[Gpu], metadata: &mut OptionalFacts) {
    let encode_driver_memory =
        |gpu: &Gpu| [u8::try_from(gpu.memory_driver_bytes.unwrap_or(0) / DRIVER_MEMORY_UNIT_BYTES).unwrap_or(u8::MAX)];
    let bytes = pack_entries(gpus.iter().map(encode_driver_memory));
    if bytes != [0] {
        metadata.put(FACT_NUMBER, &bytes);
    }
}

pub(super) fn decode_into_gpus(metadata: &OptionalFacts, gpus: &mut [Gpu]) {
    let entries = metadata.get(FACT_NUMBER).unwrap_or_default();
    for (slot, gpu) in gpus.iter_mut().enumerate() {
        let bytes = unpack_entry(entries, slot).map(|[unit_count]| u64::from(unit_count) * DRIVER_MEMORY_UNIT_BYTES);
        gpu.memory_driver_bytes = bytes.filter(|bytes| *bytes > 0);
    }
}
