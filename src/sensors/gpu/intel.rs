//! Discrete Intel GPUs under Intel's out-of-tree drivers.
//!
//! Mainline kernels do not have these sysfs files, so no Intel GPU is found there.

use std::path::Path;

use super::idle::GpuActivity;
use super::{FreeGpuThresholds, is_runtime_suspended, mark_suspended, read_number, read_text};
use crate::facts::{Gpu, GpuVendor};
use crate::sensors::machine::LocalMachine;

const PCI_VENDOR: u64 = 0x8086;

fn total_vram_bytes(card: &Path) -> Option<u64> {
    let xe_driver_vram_bytes = read_number(&card.join("device/tile0/physical_vram_size_bytes"));
    xe_driver_vram_bytes.or_else(|| read_number(&card.join("lmem_total_bytes"))).filter(|bytes| *bytes > 0)
}

pub(super) fn is_intel_card(card: &Path) -> bool {
    read_number(&card.join("device/vendor")) == Some(PCI_VENDOR) && total_vram_bytes(card).is_some()
}

pub(super) fn read_card(machine: &LocalMachine, card: &Path, thresholds: FreeGpuThresholds) -> Option<Gpu> {
    if !is_intel_card(card) {
        return None;
    }

    let device = card.join("device");
    let total = total_vram_bytes(card)?;
    let model = format!("Intel {}", read_text(&device.join("device")).unwrap_or_default().trim_start_matches("0x"));
    let gpu = Gpu { model, vendor: GpuVendor::Intel, memory_total_bytes: Some(total), ..Gpu::default() };
    if is_runtime_suspended(&device) {
        return Some(mark_suspended(gpu));
    }

    let free = read_number(&card.join("lmem_avail_bytes"));
    let activity = GpuActivity { used_bytes: free.map(|free| total.saturating_sub(free)), ..GpuActivity::default() };
    Some(thresholds.set_gpu_users_and_availability(machine, Gpu { memory_free_bytes: free, ..gpu }, &activity))
}
