//! Reads NVIDIA GPUs through NVML, which is loaded at run time. Needs driver R510 or later.
//!
//! A card yields one `Gpu`, or one for each instance if it is partitioned with MIG (Multi-Instance GPU).

use std::cell::OnceCell;
use std::ffi::OsStr;
use std::path::Path;

use nvml_wrapper::bitmasks::device::ThrottleReasons;
use nvml_wrapper::enum_wrappers::device::{ComputeMode, TemperatureSensor, TemperatureThreshold};
use nvml_wrapper::enums::device::{SampleValue, UsedGpuMemory};
use nvml_wrapper::error::NvmlError;
use nvml_wrapper::struct_wrappers::device::ProcessInfo;
use nvml_wrapper::structs::device::FieldId;
use nvml_wrapper::sys_exports::field_id::{NVML_FI_DEV_GET_GPU_RECOVERY_ACTION, NVML_FI_DEV_REMAPPED_FAILURE};
use nvml_wrapper::{Device, Nvml};

use super::heat::{ThermalState, is_overheating};
use super::idle::{GpuActivity, GraphicsUsage};
use super::processes::{self, MPS_PROCESS_NAME_PREFIX, Process};
use super::{FreeGpuThresholds, nvidia, smi};
use crate::facts::{Gpu, GpuUnusableReason};
use crate::sensors::machine::{LocalMachine, read};

/// The unversioned name exists only if the development package is installed.
pub(super) const NVML_LIBRARY_NAME: &str = "libnvidia-ml.so.1";

/// The recovery actions "reset", "reboot", "drain and reset", "bus reset" and "system reboot" (`nvmlDeviceGpuRecoveryAction_t`).
const RESET_REQUIRED_ACTION_CODES: [u64; 5] = [1, 2, 4, 6, 7];

/// Room for the path of a process's executable.
const PROCESS_NAME_BYTES_MAX: usize = 4_096;

pub(super) fn open_library() -> Result<Nvml, NvmlError> {
    Nvml::builder().lib_path(OsStr::new(NVML_LIBRARY_NAME)).init()
}

/// Whether a driver upgrade has replaced the loaded library. Jobs load the new one, which may not match the running
/// kernel module. The old library would hide that failure.
pub(super) fn was_library_replaced() -> bool {
    let maps = read(Path::new("/proc/self/maps")).unwrap_or_default();
    maps.lines().any(|line| line.contains("libnvidia-ml.so") && line.ends_with("(deleted)"))
}

/// Reads every card. `pci_cards` is what the kernel lists. An error means that the library is unusable.
pub(super) fn read_all(
    nvml: &Nvml,
    machine: &LocalMachine,
    pci_cards: &[Gpu],
    thresholds: FreeGpuThresholds,
) -> Result<Vec<Gpu>, NvmlError> {
    let can_list_processes = !nvml.sys_driver_version().is_ok_and(|version| has_broken_process_lists(&version));
    let reader = NvmlReader { machine, thresholds, can_list_processes, smi_processes: OnceCell::new() };
    let count = u8::try_from(nvml.device_count()?).unwrap_or(u8::MAX);

    let mut list = Vec::new();
    let mut hidden_card_count = 0;
    for index in 0..count {
        // Both lists are in bus order, but a container's NVML sees only some of the cards.
        let card = if pci_cards.len() == usize::from(count) { pci_cards.get(usize::from(index)) } else { None };
        let result = match card {
            Some(card) if card.asleep => Ok(vec![card.clone()]),
            _ => nvml.device_by_index(index.into()).and_then(|device| reader.read_card(&device)),
        };
        let gpus = match result {
            Ok(gpus) => gpus,
            // A card that a device cgroup hides has no number in CUDA or nvidia-smi either.
            Err(NvmlError::NoPermission) => {
                hidden_card_count += 1;
                continue;
            }
            Err(error) if is_card_failure(&error) => vec![nvidia::failed_gpu(card)],
            Err(error) => return Err(error),
        };
        list.extend(gpus.into_iter().map(|gpu| Gpu { driver_index: Some(index - hidden_card_count), ..gpu }));
    }
    Ok(list)
}

/// Whether `error` points to the hardware rather than to the library.
pub(super) fn is_card_failure(error: &NvmlError) -> bool {
    use NvmlError::{CorruptedInfoROM, GpuLost, InsufficientPower, IrqIssue, ResetRequired, Timeout, Unknown};
    matches!(error, CorruptedInfoROM | GpuLost | InsufficientPower | IrqIssue | ResetRequired | Timeout | Unknown)
}

/// R535 before 535.104 changed the structure that the `_v3` process calls fill, or lacks those calls.
fn has_broken_process_lists(version: &str) -> bool {
    let mut parts = version.split('.').map_while(|part| part.parse::<u32>().ok());
    matches!((parts.next(), parts.next()), (Some(535), Some(..104)))
}

/// Whether the driver asks for a reset, or has run out of spare memory rows. Such a card still answers every query.
fn needs_repair(device: &Device<'_>) -> bool {
    // Older drivers and most desktop cards lack these fields.
    let field = |id: u32| match device.field_values_for(&[FieldId(id)]).ok()?.pop()?.ok()?.value.ok()? {
        SampleValue::U32(value) => Some(u64::from(value)),
        SampleValue::U64(value) => Some(value),
        SampleValue::I64(value) => value.try_into().ok(),
        SampleValue::F64(_) => None,
    };
    field(NVML_FI_DEV_GET_GPU_RECOVERY_ACTION).is_some_and(|action| RESET_REQUIRED_ACTION_CODES.contains(&action))
        || field(NVML_FI_DEV_REMAPPED_FAILURE).is_some_and(|failure| failure != 0)
}

fn read_thermal_state(device: &Device<'_>) -> ThermalState {
    let reasons = device.current_throttle_reasons().unwrap_or(ThrottleReasons::empty());
    ThermalState {
        has_hardware_slowdown: reasons.contains(ThrottleReasons::HW_THERMAL_SLOWDOWN),
        limit_celsius: device.temperature_threshold(TemperatureThreshold::Slowdown).ok().map(u64::from),
    }
}

/// The compute slices of a MIG instance and of the GPU instance whose memory it shares: 1 and 3 for `MIG 1c.3g.71gb`.
fn parse_mig_slice_counts(model: &str) -> Option<(u64, u64)> {
    let (compute_slices, rest) = model.split_once("MIG ")?.1.split_once("c.")?;
    let compute_slices = compute_slices.parse().ok()?;
    let all = rest.split_once("g.")?.0.parse().ok()?;
    (1..all).contains(&compute_slices).then_some((compute_slices, all))
}

struct NvmlReader<'a> {
    machine: &'a LocalMachine,
    thresholds: FreeGpuThresholds,
    /// Whether NVML's process calls are safe to use.
    can_list_processes: bool,
    smi_processes: OnceCell<Option<smi::ComputeProcesses>>,
}

impl NvmlReader<'_> {
    /// The card itself, or its instances if it is in MIG mode.
    fn read_card(&self, device: &Device<'_>) -> Result<Vec<Gpu>, NvmlError> {
        let uuid = device.uuid().ok();
        if needs_repair(device) {
            let gpu = Gpu { model: nvidia::model_name(&device.name()?), card_uuid: uuid, ..Gpu::default() };
            return Ok(vec![gpu.into_unusable(GpuUnusableReason::Failed)]);
        }

        let is_mig = device.mig_mode().is_ok_and(|mode| mode.current == 1);
        let instance_count = if is_mig { device.mig_device_count()? } else { 0 };
        let mut gpus = Vec::new();
        for index in 0..instance_count {
            match device.mig_device_by_index(index) {
                Ok(instance) => gpus.push(self.read_gpu(&instance, is_mig)?),
                Err(error) if is_card_failure(&error) => return Err(error),
                // Instance indices are sparse.
                Err(_) => {}
            }
        }
        if !is_mig {
            gpus.push(self.read_gpu(device, is_mig)?);
        } else if gpus.is_empty() {
            let memory_total_bytes = device.memory_info().ok().map(|memory| memory.total);
            let gpu = Gpu { model: nvidia::model_name(&device.name()?), memory_total_bytes, ..Gpu::default() };
            gpus.push(gpu.into_unusable(GpuUnusableReason::NoMigInstances));
        }

        let temperature_celsius =
            device.temperature(TemperatureSensor::Gpu).ok().and_then(|value| value.try_into().ok());
        let overheating = is_overheating(temperature_celsius, || read_thermal_state(device));
        Ok(gpus
            .into_iter()
            .map(|gpu| Gpu { card_uuid: uuid.clone(), temperature_celsius, overheating, ..gpu })
            .collect())
    }

    /// Reads a whole card or one MIG instance.
    fn read_gpu(&self, device: &Device<'_>, mig: bool) -> Result<Gpu, NvmlError> {
        let mut gpu = Gpu { model: nvidia::model_name(&device.name()?), mig, ..Gpu::default() };
        let used_bytes = match device.memory_info() {
            Ok(memory) => {
                // Compute instances that share a GPU instance each report all of its memory. Divide it by their slices,
                // so that it is not promised twice.
                let (compute_slices, all) = parse_mig_slice_counts(&gpu.model).unwrap_or((1, 1));
                let [total, used, free] =
                    [memory.total, memory.used, memory.free].map(|bytes| Some(bytes / all * compute_slices));
                nvidia::set_memory(&mut gpu, total, used, free);
                used
            }
            Err(NvmlError::NotSupported) => {
                nvidia::set_unified_memory(self.machine, &mut gpu);
                None
            }
            Err(NvmlError::NoPermission) => None,
            Err(error) => return Err(error),
        };
        gpu.utilization_percent = match device.utilization_rates() {
            Err(error @ (NvmlError::GpuLost | NvmlError::ResetRequired)) => return Err(error),
            rates => rates.ok().and_then(|rates| rates.gpu.try_into().ok()),
        };

        let mode = device.compute_mode().unwrap_or(ComputeMode::Default);
        let is_exclusive = matches!(mode, ComputeMode::ExclusiveProcess | ComputeMode::ExclusiveThread);

        // MIG instances run no graphics. `None` means that the graphics processes are unknown.
        let graphics_processes = match (mig, self.can_list_processes) {
            (true, _) => Some(Vec::new()),
            (false, true) => device.running_graphics_processes().ok(),
            (false, false) => None,
        };
        let graphics_processes: Option<Vec<Process>> = graphics_processes
            .map(|list| list.iter().map(|info| Process { is_graphics: true, ..to_process(info) }).collect());

        let mut drawing_processes = graphics_processes.clone().unwrap_or_default();
        let compute_processes = self.compute_processes(device, mig, &drawing_processes).map(|mut list| {
            // A desktop's programs may both compute and draw, but are no jobs. `jobs` looks for two signs of a
            // desktop: an active display, and processes that only draw.
            let has_display =
                list.iter().any(|process| process.is_graphics) && device.is_display_active().unwrap_or(false);
            drawing_processes.retain(|drawing| list.iter().all(|process| process.pid != drawing.pid));
            list.append(&mut drawing_processes);
            processes::jobs(&list, has_display, is_exclusive, gpu.memory_total_bytes)
        });
        let graphics = match &graphics_processes {
            // The Windows desktop holds memory, but is not listed.
            _ if nvidia::is_wsl(self.machine) => GraphicsUsage::Desktop,
            Some(list) => processes::graphics(list, compute_processes.as_deref()),
            None if device.is_display_active().unwrap_or(false) => GraphicsUsage::Desktop,
            None => GraphicsUsage::Unreported,
        };

        let activity = GpuActivity { compute_processes, graphics, used_bytes, is_exclusive };
        let gpu = self.thresholds.set_gpu_users_and_availability(self.machine, gpu, &activity);
        Ok(if mode == ComputeMode::Prohibited { gpu.into_unusable(GpuUnusableReason::ComputeDisabled) } else { gpu })
    }

    fn compute_processes(&self, device: &Device<'_>, mig: bool, graphics: &[Process]) -> Option<Vec<Process>> {
        match self.can_list_processes.then(|| device.running_compute_processes()) {
            Some(Ok(list)) => {
                let to_compute_process = |info: &ProcessInfo| Process {
                    name: device.nvml().sys_process_name(info.pid, PROCESS_NAME_BYTES_MAX).unwrap_or_default(),
                    is_compute: true,
                    is_graphics: graphics.iter().any(|process| process.pid == info.pid),
                    ..to_process(info)
                };
                Some(with_mps_clients(device, list.iter().map(to_compute_process).collect()))
            }
            // If NVML's call is unsafe or missing, ask nvidia-smi, which knows only whole cards, not MIG instances.
            None | Some(Err(NvmlError::FunctionNotFound | NvmlError::FailedToLoadSymbol(_))) if !mig => Some(
                self.smi_processes
                    .get_or_init(smi::ComputeProcesses::read)
                    .as_ref()?
                    .processes_on_card(&device.uuid().ok()?),
            ),
            None | Some(Err(_)) => None,
        }
    }
}

fn to_process(info: &ProcessInfo) -> Process {
    let bytes = match info.used_gpu_memory {
        UsedGpuMemory::Used(bytes) => Some(bytes),
        UsedGpuMemory::Unavailable => None,
    };
    Process { pid: info.pid, bytes, ..Process::default() }
}

/// Adds the clients of any MPS (Multi-Process Service) server in `list`. If listing them fails, the server's size is
/// made unknown, so that it counts as a job in their place.
fn with_mps_clients(device: &Device<'_>, mut list: Vec<Process>) -> Vec<Process> {
    if !list.iter().any(|process| process.name.contains(MPS_PROCESS_NAME_PREFIX)) {
        return list;
    }

    match device.mps_running_compute_processes() {
        Ok(mut clients) => {
            clients.retain(|client| list.iter().all(|process| process.pid != client.pid));
            list.extend(clients.iter().map(|client| Process { is_compute: true, ..to_process(client) }));
        }
        // Before Volta, the server's size shows whether it has clients.
        Err(NvmlError::NotSupported) => {}
        Err(_) => {
            for server in list.iter_mut().filter(|process| process.name.contains(MPS_PROCESS_NAME_PREFIX)) {
                server.bytes = None;
            }
        }
    }
    list
}
