//! AMD GPUs, read from amdgpu's sysfs files (Documentation/gpu/amdgpu in the kernel).

use std::path::{Path, PathBuf};

use super::heat::{ThermalState, is_overheating};
use super::idle::{GpuActivity, GraphicsUsage};
use super::{FreeGpuThresholds, directory_entries, is_runtime_suspended, kfd, mark_suspended, read_number, read_text};
use crate::facts::{Gpu, GpuUnusableReason, GpuVendor};
use crate::sensors::machine::{LocalMachine, read};

const PCI_VENDOR: u64 = 0x1002;

/// Without a process list, this much utilisation is taken for a job.
const BUSY_UTILIZATION_PERCENT: u8 = 10;

pub(super) fn is_amd_card(card: &Path) -> bool {
    read_number(&card.join("device/vendor")) == Some(PCI_VENDOR) && card.join("device/mem_info_vram_total").exists()
}

pub(super) fn is_discrete(card: &Path) -> bool {
    is_amd_card(card) && !is_integrated(&card.join("device"))
}

/// Whether the device is integrated graphics (an APU), judged by the absence of files that only discrete cards have.
///
/// sysfs has no flag for this, and the size of "VRAM" proves nothing, because the firmware chooses it for an APU.
fn is_integrated(device: &Path) -> bool {
    let has_discrete_gpu_files = ["mem_busy_percent", "pcie_bw"].iter().any(|file| device.join(file).exists())
        || read_text(&device.join("mem_info_vram_vendor")).is_some_and(|vendor| vendor != "unknown")
        || read_text(&device.join("product_name")).is_some()
        || directory_entries(&device.join("hwmon")).any(|hwmon| hwmon.join("pwm1").exists());
    !has_discrete_gpu_files && device.join("mem_info_gtt_total").exists()
}

/// The AMD GPUs among `cards`, each at the position of its ROCm device number.
///
/// ROCm numbers the nodes of KFD, the kernel's compute interface. A partitioned card has several nodes, which share its
/// memory equally. Cards without a node come last, and cannot compute unless the kernel lists no nodes at all.
pub(super) fn read_amd_gpus(
    machine: &LocalMachine,
    cards: &[PathBuf],
    thresholds: FreeGpuThresholds,
    includes_integrated_gpus: bool,
) -> Vec<Gpu> {
    let cards: Vec<&Path> = cards.iter().map(PathBuf::as_path).filter(|card| is_amd_card(card)).collect();
    let kfd_nodes = kfd::read_gpu_nodes(machine);
    let card_by_kfd_node: Vec<Option<&Path>> = kfd_nodes.iter().map(|node| node.card(&cards)).collect();

    let read_gpu = |card: &Path, node: Option<&kfd::KfdTopologyNode>| {
        let card_uuid = card.file_name().map(|name| name.to_string_lossy().into_owned());
        let gpu = Gpu { card_uuid, ..gpu_with_model(model(machine, &card.join("device"))) };
        if !includes_integrated_gpus && !is_discrete(card) {
            gpu.into_unusable(GpuUnusableReason::Integrated)
        } else if node.is_none() && !kfd_nodes.is_empty() {
            gpu.into_unusable(GpuUnusableReason::ComputeDisabled)
        } else {
            let partition_count = card_by_kfd_node.iter().filter(|other| **other == Some(card)).count().max(1);
            read_gpu_usage(machine, card, node, partition_count as u64, gpu, thresholds)
        }
    };

    let mut list = Vec::new();
    for (node, card) in kfd_nodes.iter().zip(&card_by_kfd_node) {
        list.push(match card {
            Some(card) => read_gpu(card, Some(node)),
            None => gpu_with_model("AMD GPU".to_owned()),
        });
    }
    list.extend(cards.iter().filter(|card| !card_by_kfd_node.contains(&Some(**card))).map(|card| read_gpu(card, None)));

    // Integrated graphics is listed only where it keeps the numbers of later GPUs right.
    while list.last().is_some_and(|gpu| gpu.unusable == Some(GpuUnusableReason::Integrated)) {
        list.pop();
    }
    list
}

fn gpu_with_model(model: String) -> Gpu {
    Gpu { model, vendor: GpuVendor::Amd, ..Gpu::default() }
}

fn read_gpu_usage(
    machine: &LocalMachine,
    card: &Path,
    node: Option<&kfd::KfdTopologyNode>,
    partition_count: u64,
    mut gpu: Gpu,
    thresholds: FreeGpuThresholds,
) -> Gpu {
    let device = card.join("device");
    // An APU also computes in system memory (GTT).
    let memory_pools: &[&str] = if is_integrated(&device) { &["vram", "gtt"] } else { &["vram"] };
    let read_memory_bytes = |field: &str| {
        memory_pools.iter().try_fold(0_u64, |sum, pool| {
            sum.checked_add(read_number(&device.join(format!("mem_info_{pool}_{field}")))? / partition_count)
        })
    };

    // Reading the size does not wake the card.
    gpu.memory_total_bytes = read_memory_bytes("total");
    if is_runtime_suspended(&device) {
        return mark_suspended(gpu);
    }

    let has_display =
        directory_entries(card).any(|connector| read_text(&connector.join("enabled")).as_deref() == Some("enabled"));
    let activity = GpuActivity {
        compute_processes: node.and_then(|node| node.processes(machine)),
        graphics: if has_display { GraphicsUsage::Desktop } else { GraphicsUsage::Unreported },
        used_bytes: read_memory_bytes("used"),
        is_exclusive: false,
    };

    gpu.memory_free_bytes =
        gpu.memory_total_bytes.zip(activity.used_bytes).map(|(total, used)| total.saturating_sub(used));
    gpu.utilization_percent = read_number(&device.join("gpu_busy_percent")).and_then(|busy| u8::try_from(busy).ok());
    gpu.temperature_celsius = read_celsius(&device, "temp1_input").and_then(|celsius| celsius.try_into().ok());
    gpu.overheating = is_overheating(gpu.temperature_celsius, || ThermalState {
        limit_celsius: read_celsius(&device, "temp1_crit"),
        ..ThermalState::default()
    });

    let mut gpu = thresholds.set_gpu_users_and_availability(machine, gpu, &activity);
    if activity.compute_processes.is_none()
        && gpu.utilization_percent.is_some_and(|percent| percent >= BUSY_UTILIZATION_PERCENT)
    {
        gpu.free = Some(false);
    }
    gpu
}

fn read_celsius(device: &Path, file: &str) -> Option<u64> {
    directory_entries(&device.join("hwmon")).find_map(|hwmon| Some(read_number(&hwmon.join(file))? / 1_000))
}

/// The product name from the card or from libdrm's table, or else the PCI device id.
fn model(machine: &LocalMachine, device: &Path) -> String {
    let read_pci_id = |file: &str| Some(read_text(&device.join(file))?.trim_start_matches("0x").to_ascii_uppercase());
    let device_id = read_pci_id("device").unwrap_or_default();
    let revision = read_pci_id("revision").unwrap_or_default();

    // A line is: 7448, 00, AMD Radeon Pro W7900
    let model_name_if_matching = |line: &str| {
        let mut columns = line.splitn(3, ',').map(str::trim);
        let is_match = columns.next()? == device_id
            && u8::from_str_radix(columns.next()?, 16) == u8::from_str_radix(&revision, 16);
        if !is_match {
            return None;
        }
        columns.next().map(str::to_owned)
    };

    let name_from_libdrm =
        || read(&machine.usr_share.join("libdrm/amdgpu.ids"))?.lines().find_map(model_name_if_matching);
    let full_name = read_text(&device.join("product_name")).or_else(name_from_libdrm);
    full_name.map_or_else(|| format!("AMD {device_id}"), |full_name| full_name.trim_start_matches("AMD ").to_owned())
}
