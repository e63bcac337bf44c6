//! Discrete Intel GPUs under Intel's out-of-tree drivers.
//!
//! Mainline kernels do not have these sysfs files, so no Intel GPU is found there.

use std::path::Path;

use super::idle::Activity;
use super::{FreeRule, is_asleep, mark_asleep, read_number, read_text};
use crate::facts::{Gpu, GpuVendor};
use crate::sensors::machine::LocalMachine;

const PCI_VENDOR: u64 = 0x8086;

fn total_memory(card: &Path) -> Option<u64> {
    let xe = read_number(&card.join("device/tile0/physical_vram_size_bytes"));
    xe.or_else(|| read_number(&card.join("lmem_total_bytes"))).filter(|bytes| *bytes > 0)
}

pub(super) fn is_card(card: &Path) -> bool {
    read_number(&card.join("device/vendor")) == Some(PCI_VENDOR) && total_memory(card).is_some()
}

pub(super) fn read_card(machine: &LocalMachine, card: &Path, rule: FreeRule) -> Option<Gpu> {
    if !is_card(card) {
        return None;
    }
    let (device, total) = (card.join("device"), total_memory(card)?);
    let model = format!("Intel {}", read_text(&device.join("device")).unwrap_or_default().trim_start_matches("0x"));
    let gpu = Gpu { model, vendor: GpuVendor::Intel, memory_total_bytes: Some(total), ..Gpu::default() };
    if is_asleep(&device) {
        return Some(mark_asleep(gpu));
    }
    let free = read_number(&card.join("lmem_avail_bytes"));
    let activity = Activity { used_bytes: free.map(|free| total.saturating_sub(free)), ..Activity::default() };
    Some(rule.apply(machine, Gpu { memory_free_bytes: free, ..gpu }, &activity))
}
