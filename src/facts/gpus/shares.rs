//! Encodes what each shared GPU has left for further shares, as two bytes per GPU in a host's reports (fact 57).

use super::{Gpu, pack_entries, unpack_entry};
use crate::model::OptionalFacts;

pub(super) const FACT_NUMBER: u32 = 57;

/// The unit of an entry, which can then express 1 TiB.
const UNIT_BYTES: u64 = 16 << 20;

const NOT_SHARED: u16 = u16::MAX;

pub(super) fn write(gpus: &[Gpu], report: &mut OptionalFacts) {
    let to_units = |bytes: u64| (bytes / UNIT_BYTES).min(u64::from(NOT_SHARED - 1)) as u16;
    let bytes = pack_entries(gpus.iter().map(|gpu| gpu.share_left_bytes.map_or(NOT_SHARED, to_units).to_be_bytes()));
    if bytes != NOT_SHARED.to_be_bytes() {
        report.put(FACT_NUMBER, &bytes);
    }
}

pub(super) fn decode_into_gpus(report: &OptionalFacts, gpus: &mut [Gpu]) {
    let entries = report.get(FACT_NUMBER).unwrap_or_default();
    for gpu in gpus {
        let units = unpack_entry(entries, gpu.slot).map(u16::from_be_bytes).filter(|units| *units != NOT_SHARED);
        gpu.share_left_bytes = units.map(|units| u64::from(units) * UNIT_BYTES);
    }
}
