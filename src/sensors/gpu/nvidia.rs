//! NVIDIA GPUs: finds the cards on the PCI bus and reads them through NVML, or else through `nvidia-smi`.

use std::env;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nvml_wrapper::Nvml;
use nvml_wrapper::error::NvmlError;

use super::processes::MPS_PROCESS_NAME_PREFIX;
use super::{
    FreeGpuThresholds, directory_entries, is_runtime_suspended, mark_suspended, nvml, read_number, read_text,
    read_value_for_key, smi,
};
use crate::facts::{DriverFault, Gpu, GpuUnusableReason, Gpus};
use crate::sensors::machine::{LocalMachine, read};
use crate::sensors::procfs::Memory;

const PCI_VENDOR: u64 = 0x10de;
const PCI_CLASS_DISPLAY: u64 = 0x03;

const UNKNOWN_MODEL: &str = "GPU";

/// How often all processes are searched for NVIDIA's Multi-Process Service (MPS), which can renumber the GPUs.
const MPS_SCAN_INTERVAL: Duration = Duration::from_secs(30);

/// Whether the driver is loaded. This check does not load it.
pub(super) fn is_driver_loaded(machine: &LocalMachine) -> bool {
    machine.proc.join("driver/nvidia/version").exists() || is_wsl(machine)
}

/// WSL 2 has no NVIDIA kernel module. It has `/dev/dxg` whatever the vendor, so only the library shows an NVIDIA GPU.
pub(super) fn is_wsl(machine: &LocalMachine) -> bool {
    let search_path = env::var_os("LD_LIBRARY_PATH").unwrap_or_default();
    let mut dirs = env::split_paths(&search_path).chain([machine.wsl_lib.clone()]);
    machine.dev.join("dxg").exists() && dirs.any(|dir| dir.join(nvml::NVML_LIBRARY_NAME).exists())
}

/// What is kept between readings.
#[derive(Debug, Default)]
pub(super) struct NvidiaDriver {
    /// The library and the number of cards that it was initialised with. Initialising takes up to 3 s per card.
    library: Option<(Nvml, usize)>,
    /// When the processes were last searched for MPS, and whether it was found.
    last_mps_scan: Option<(Instant, bool)>,
}

impl NvidiaDriver {
    /// Reads all cards through NVML. If that fails, `nvidia-smi` is tried, unless the library and the kernel module
    /// have different versions.
    pub fn read_all(&mut self, machine: &LocalMachine, thresholds: FreeGpuThresholds) -> Gpus {
        // The library stays open only if a successful reading puts it back.
        let library = self.library.take();
        if !is_driver_loaded(machine) {
            return Gpus::default();
        }

        let cards: Vec<Gpu> = (0..=u8::MAX)
            .zip(devices_bound_to_driver(machine))
            .map(|(index, device)| read_without_nvml(machine, index, &device))
            .collect();
        // Initialising NVML can wake every card, so it is done only if one is awake and may be in use.
        if !cards.is_empty() && cards.iter().all(|card| card.asleep) {
            return Gpus { trouble: None, list: cards };
        }

        // Reuse the open library, unless the number of cards has changed or an upgrade has replaced its file. Only the
        // new file reveals a version mismatch with the kernel module.
        let library = library.filter(|(_, count)| *count == cards.len() && !nvml::was_library_replaced());
        let nvml_result = library.map_or_else(nvml::open_library, |(library, _)| Ok(library)).and_then(|library| {
            let list = nvml::read_all(&library, machine, &cards, thresholds)?;
            // An open library would keep an administrator from resetting the card or changing its MIG mode.
            let needs_reset_or_reconfiguration =
                |gpu: &Gpu| matches!(gpu.unusable, Some(GpuUnusableReason::Failed | GpuUnusableReason::NoMigInstances));
            if !list.iter().any(needs_reset_or_reconfiguration) {
                self.library = Some((library, cards.len()));
            }
            Ok(list)
        });

        let mut list = match nvml_result {
            Ok(list) => list,
            Err(NvmlError::LibRmVersionMismatch) => {
                return Gpus { trouble: Some(DriverFault::NeedsReboot), list: cards };
            }
            // If `nvidia-smi` lists nothing either and NVML blames the hardware, every card has failed.
            Err(error) => match smi::read_all(machine, &cards, thresholds) {
                list if list.is_empty() && nvml::is_card_failure(&error) => {
                    cards.iter().map(|card| failed_gpu(Some(card))).collect()
                }
                list => list,
            },
        };

        // A single GPU cannot be renumbered.
        if list.len() > 1 && self.is_mps_running(machine) {
            for gpu in &mut list {
                gpu.mps = true;
            }
        }
        Gpus { trouble: None, list }
    }

    /// Searches `/proc` for an MPS process. The driver does not list the control daemon, which has no GPU context.
    fn is_mps_running(&mut self, machine: &LocalMachine) -> bool {
        let is_mps_process =
            |process: PathBuf| read_text(&process.join("comm")).as_deref() == Some(MPS_PROCESS_NAME_PREFIX);
        self.last_mps_scan.take_if(|(time, _)| time.elapsed() >= MPS_SCAN_INTERVAL);
        self.last_mps_scan
            .get_or_insert_with(|| (Instant::now(), directory_entries(&machine.proc).any(is_mps_process)))
            .1
    }
}

/// The cards that NVIDIA's driver controls, in bus order. A card bound to vfio-pci or nouveau is not among them.
pub(super) fn devices_bound_to_driver(machine: &LocalMachine) -> Vec<PathBuf> {
    let is_bound_to_driver = |device: &PathBuf| {
        is_card(device)
            && read_value_for_key(&device.join("uevent"), "DRIVER=")
                .map_or_else(|| gpu_information_file(machine, device).exists(), |driver| driver == "nvidia")
    };
    let mut devices: Vec<PathBuf> =
        directory_entries(&machine.sys.join("bus/pci/devices")).filter(is_bound_to_driver).collect();
    devices.sort_unstable();
    devices
}

/// Whether a card has no driver at all, not even vfio-pci or nouveau.
pub(super) fn has_card_without_driver(machine: &LocalMachine) -> bool {
    let lacks_driver = |device: &Path| read(&device.join("uevent")).is_some_and(|uevent| !uevent.contains("DRIVER="));
    directory_entries(&machine.sys.join("bus/pci/devices")).any(|device| is_card(&device) && lacks_driver(&device))
}

fn is_card(device: &Path) -> bool {
    read_number(&device.join("vendor")) == Some(PCI_VENDOR)
        && read_number(&device.join("class")).is_some_and(|class| class >> 16 == PCI_CLASS_DISPLAY)
}

fn gpu_information_file(machine: &LocalMachine, device: &Path) -> PathBuf {
    machine.proc.join("driver/nvidia/gpus").join(device.file_name().unwrap_or_default()).join("information")
}

/// What the kernel reports about a card without NVML.
fn read_without_nvml(machine: &LocalMachine, index: u8, device: &Path) -> Gpu {
    let name = read_value_for_key(&gpu_information_file(machine, device), "Model:");
    let gpu = Gpu {
        model: model_name(name.as_deref().unwrap_or(UNKNOWN_MODEL)),
        driver_index: Some(index),
        ..Gpu::default()
    };
    if is_runtime_suspended(device) { mark_suspended(gpu) } else { gpu }
}

pub(super) fn model_name(name: &str) -> String {
    name.trim_start_matches("NVIDIA ").to_owned()
}

/// The entry for a failed card, named after `card` if the kernel lists it.
pub(super) fn failed_gpu(card: Option<&Gpu>) -> Gpu {
    let model = card.map_or(UNKNOWN_MODEL, |card| &card.model).to_owned();
    Gpu { model, ..Gpu::default() }.into_unusable(GpuUnusableReason::Failed)
}

/// Gives a GPU without memory of its own, such as a GB10, the machine's.
pub(super) fn set_unified_memory(machine: &LocalMachine, gpu: &mut Gpu) {
    let memory = Memory::parse(&read(&machine.proc.join("meminfo")).unwrap_or_default());
    gpu.unified_memory = true;
    gpu.memory_total_bytes = memory.total_kib.map(|kib| kib << 10);
    gpu.memory_free_bytes = memory.available_kib.map(|kib| kib << 10);
}

/// Sets the memory of `gpu` from the driver's figures. What is neither used nor free is the driver's own.
pub(super) fn set_memory(gpu: &mut Gpu, total: Option<u64>, used: Option<u64>, free: Option<u64>) {
    gpu.memory_total_bytes = total;
    gpu.memory_free_bytes = free;
    let driver_reserved_bytes = || total?.checked_sub(used?)?.checked_sub(free?);
    gpu.memory_driver_bytes = driver_reserved_bytes().filter(|bytes| *bytes > 0);
}
