//! NVIDIA GPUs: finds the cards on the PCI bus and reads them through NVML, or else through `nvidia-smi`.

use std::path::{Path, PathBuf};

use nvml_wrapper::error::NvmlError;

use super::{FreeRule, entries, is_asleep, mark_asleep, nvml, read_number, read_value, smi};
use crate::facts::{DriverFault, Gpu, GpuUnusable, Gpus};
use crate::sensors::machine::{LocalMachine, read};
use crate::sensors::procfs::Memory;

const PCI_VENDOR: u64 = 0x10de;
const PCI_CLASS_DISPLAY: u64 = 0x03;

const UNKNOWN_MODEL: &str = "GPU";

/// Whether the kernel module is loaded. This check does not load it.
pub(super) fn is_loaded(machine: &LocalMachine) -> bool {
    machine.proc.join("driver/nvidia/version").exists()
}

pub(super) fn read_all(machine: &LocalMachine, rule: FreeRule) -> Gpus {
    if !is_loaded(machine) {
        return Gpus::default();
    }
    let cards: Vec<Gpu> = (0..=u8::MAX)
        .zip(bound_devices(machine))
        .map(|(index, device)| read_without_nvml(machine, index, &device))
        .collect();
    // Initialising NVML can wake every card, so it is done only if one is awake and may be in use.
    if !cards.is_empty() && cards.iter().all(|card| card.asleep) {
        return Gpus { trouble: None, list: cards };
    }
    let list = match nvml::read_all(machine, &cards, rule) {
        Ok(list) => list,
        Err(NvmlError::LibRmVersionMismatch) => return Gpus { trouble: Some(DriverFault::NeedsReboot), list: cards },
        Err(error) => match smi::read_all(machine, &cards, rule) {
            list if list.is_empty() && nvml::is_card_failure(&error) => {
                cards.iter().map(|card| failed_gpu(Some(card))).collect()
            }
            list => list,
        },
    };
    Gpus { trouble: None, list }
}

/// The cards that NVIDIA's driver controls, in bus order. A card bound to vfio-pci or nouveau is not among them.
pub(super) fn bound_devices(machine: &LocalMachine) -> Vec<PathBuf> {
    let is_bound = |device: &PathBuf| {
        read_number(&device.join("vendor")) == Some(PCI_VENDOR)
            && read_number(&device.join("class")).is_some_and(|class| class >> 16 == PCI_CLASS_DISPLAY)
            && read_value(&device.join("uevent"), "DRIVER=")
                .map_or_else(|| information_path(machine, device).exists(), |driver| driver == "nvidia")
    };
    let mut devices: Vec<PathBuf> = entries(&machine.sys.join("bus/pci/devices")).filter(is_bound).collect();
    devices.sort_unstable();
    devices
}

fn information_path(machine: &LocalMachine, device: &Path) -> PathBuf {
    machine.proc.join("driver/nvidia/gpus").join(device.file_name().unwrap_or_default()).join("information")
}

/// What the kernel reports about a card without NVML.
fn read_without_nvml(machine: &LocalMachine, index: u8, device: &Path) -> Gpu {
    let name = read_value(&information_path(machine, device), "Model:");
    let gpu = Gpu {
        model: model_name(name.as_deref().unwrap_or(UNKNOWN_MODEL)),
        driver_index: Some(index),
        ..Gpu::default()
    };
    if is_asleep(device) { mark_asleep(gpu) } else { gpu }
}

pub(super) fn model_name(name: &str) -> String {
    name.trim_start_matches("NVIDIA ").to_owned()
}

/// The entry for a failed card, named after `card` if the kernel lists it.
pub(super) fn failed_gpu(card: Option<&Gpu>) -> Gpu {
    let model = card.map_or(UNKNOWN_MODEL, |card| &card.model).to_owned();
    Gpu { model, ..Gpu::default() }.into_unusable(GpuUnusable::Failed)
}

/// Gives a GPU without memory of its own, such as a GB10, the machine's.
pub(super) fn use_system_memory(machine: &LocalMachine, gpu: &mut Gpu) {
    let memory = Memory::parse(&read(&machine.proc.join("meminfo")).unwrap_or_default());
    gpu.unified_memory = true;
    gpu.memory_total_bytes = memory.total_kib.map(|kib| kib << 10);
    gpu.memory_free_bytes = memory.available_kib.map(|kib| kib << 10);
}
