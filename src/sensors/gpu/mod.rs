//! Reads the GPUs of this machine.
//!
//! Each vendor's module reads its cards, and `idle` decides which are free. Afterwards, `known_cards` restores those
//! that could not be queried.
//!
//! Drivers can hang, so only a separate process (`peermon sense --read`) queries them. Suspended cards are not queried,
//! because that would wake them.

mod amd;
mod heat;
mod idle;
mod ids;
mod intel;
mod kfd;
mod known_cards;
mod nvidia;
mod nvml;
mod processes;
mod smi;

use std::cmp::Reverse;
use std::num::NonZeroU32;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{env, fs};

use super::machine::{LocalMachine, read};
use crate::facts::{ComputeProcess, GPUS_MAX, Gpu, Gpus};
use crate::model::gpu_share::ShareableGpu;
use crate::model::reservation::GpuProcess;
pub use idle::FreeGpuThresholds;
pub use ids::gpu_ids;
pub use known_cards::KnownCards;

/// The kernel gives this fixed name to the PID namespace that is outside all containers.
const INITIAL_PID_NAMESPACE: &str = "pid:[4026531836]";

/// Whether the machine has a GPU other than integrated graphics. Wakes no card.
#[must_use]
pub fn has_discrete_gpu(machine: &LocalMachine) -> bool {
    nvidia::is_driver_loaded(machine)
        || drm_cards(machine).iter().any(|card| amd::is_discrete(card) || intel::is_intel_card(card))
}

/// Like [`has_discrete_gpu`], but including integrated graphics, which `[sense] gpu_integrated` can enable.
#[must_use]
pub fn has_any_gpu(machine: &LocalMachine) -> bool {
    has_discrete_gpu(machine) || drm_cards(machine).iter().any(|card| amd::is_amd_card(card))
}

/// The number of NVIDIA cards on the PCI bus. Wakes no card.
#[must_use]
pub fn nvidia_card_count(machine: &LocalMachine) -> usize {
    nvidia::devices_bound_to_driver(machine).len()
}

/// The number of cards that NVIDIA's driver lists, whether or not it can start them. Wakes no card.
#[must_use]
pub fn nvidia_driver_card_count(machine: &LocalMachine) -> usize {
    directory_entries(&machine.proc.join("driver/nvidia/gpus")).count()
}

/// Whether an NVIDIA card has no driver although NVIDIA's tools are installed, as after a kernel upgrade.
#[must_use]
pub fn lacks_nvidia_driver(machine: &LocalMachine) -> bool {
    let search_path = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&search_path).any(|dir| dir.join("nvidia-smi").is_file())
        && nvidia::has_card_without_driver(machine)
}

/// Takes readings, and keeps NVIDIA's library initialised between them.
#[derive(Debug, Default)]
pub struct GpuReader {
    nvidia: nvidia::NvidiaDriver,
}

impl GpuReader {
    /// All GPUs, grouped by vendor and in each vendor's device order.
    pub fn read_all(
        &mut self,
        machine: &LocalMachine,
        thresholds: FreeGpuThresholds,
        includes_integrated_gpus: bool,
    ) -> Gpus {
        let cards = drm_cards(machine);
        let mut gpus = self.nvidia.read_all(machine, thresholds);
        gpus.list.extend(amd::read_amd_gpus(machine, &cards, thresholds, includes_integrated_gpus));
        gpus.list.extend(cards.iter().filter_map(|card| intel::read_card(machine, card, thresholds)));
        gpus
    }
}

/// The compute processes in a reading whose owners can be looked up, largest first.
///
/// They have sizes only outside containers. Inside one, the driver lists the host's process ids, and one of those can
/// equal the id of an unrelated process.
#[must_use]
pub fn compute_processes(machine: &LocalMachine, gpus: &Gpus) -> Vec<GpuProcess> {
    let are_ids_reliable =
        fs::read_link(machine.proc.join("self/ns/pid")).is_ok_and(|link| link == Path::new(INITIAL_PID_NAMESPACE));

    let mut processes = Vec::new();
    for (slot, gpu) in gpus.list.iter().enumerate().take(GPUS_MAX) {
        for ComputeProcess { pid, memory_bytes } in gpu.compute_processes.iter().copied() {
            let Ok(directory) = fs::metadata(machine.proc.join(pid.to_string())) else { continue };
            let memory_bytes = memory_bytes.filter(|_| are_ids_reliable);
            let memory_mib = memory_bytes.and_then(|bytes| NonZeroU32::new(u32::try_from(bytes >> 20).ok()?));
            processes.push(GpuProcess { pid, uid: directory.uid(), gpu: 1 << slot, memory_mib, came_first: false });
        }
    }
    processes.sort_by_key(|process| Reverse(process.memory_mib));
    processes
}

/// The GPUs in a reading that can be divided into shares.
#[must_use]
pub fn shareable_gpus(gpus: &Gpus) -> Vec<ShareableGpu> {
    let readable_gpus = gpus.list.iter().take(GPUS_MAX).filter(|_| gpus.trouble.is_none());
    readable_gpus.enumerate().filter_map(|(slot, gpu)| gpu.to_shareable(slot)).collect()
}

fn drm_cards(machine: &LocalMachine) -> Vec<PathBuf> {
    numbered_entries(&machine.sys.join("class/drm"), "card").into_iter().map(|(_, path)| path).collect()
}

fn directory_entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// The entries of `directory` whose name is `prefix` and a number, in numeric order.
fn numbered_entries(directory: &Path, prefix: &str) -> Vec<(u32, PathBuf)> {
    let number = |path: &Path| path.file_name()?.to_str()?.strip_prefix(prefix)?.parse().ok();
    let mut found: Vec<(u32, PathBuf)> =
        directory_entries(directory).filter_map(|path| Some((number(&path)?, path))).collect();
    found.sort_unstable();
    found
}

fn read_text(path: &Path) -> Option<String> {
    Some(read(path)?.trim().to_owned()).filter(|text| !text.is_empty())
}

fn read_number(path: &Path) -> Option<u64> {
    let text = read_text(path)?;
    text.strip_prefix("0x").map_or_else(|| text.parse().ok(), |digits| u64::from_str_radix(digits, 16).ok())
}

/// The rest of the first line of a file that starts with `key`.
fn read_value_for_key(path: &Path, key: &str) -> Option<String> {
    read(path)?.lines().find_map(|line| line.strip_prefix(key)).map(|value| value.trim().to_owned())
}

fn is_runtime_suspended(device: &Path) -> bool {
    read_text(&device.join("power/runtime_status")).as_deref() == Some("suspended")
}

/// A suspended card counts as free, because the kernel suspends only an idle one.
fn mark_suspended(gpu: Gpu) -> Gpu {
    Gpu { asleep: true, free: Some(true), ..gpu }
}
