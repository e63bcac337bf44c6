//! Reads NVIDIA GPUs through NVML, which is loaded at run time. Needs driver R510 or later.

use std::cell::OnceCell;
use std::ffi::OsStr;

use nvml_wrapper::enum_wrappers::device::{ComputeMode, TemperatureSensor};
use nvml_wrapper::enums::device::UsedGpuMemory;
use nvml_wrapper::error::NvmlError;
use nvml_wrapper::{Device, Nvml};

use super::idle::{Activity, Graphics};
use super::{FreeRule, nvidia, smi};
use crate::facts::{Gpu, GpuUnusable};
use crate::sensors::machine::LocalMachine;

/// The unversioned name exists only if the development package is installed.
const LIBRARY: &str = "libnvidia-ml.so.1";

/// Reads every card. `pci_cards` is what the kernel lists. An error means that the library is unusable.
pub(super) fn read_all(machine: &LocalMachine, pci_cards: &[Gpu], rule: FreeRule) -> Result<Vec<Gpu>, NvmlError> {
    let nvml = Nvml::builder().lib_path(OsStr::new(LIBRARY)).init()?;
    let can_list_processes = !nvml.sys_driver_version().is_ok_and(|version| has_broken_process_lists(&version));
    let reader = Reader { machine, rule, can_list_processes, smi_processes: OnceCell::new() };
    let count = u8::try_from(nvml.device_count()?).unwrap_or(u8::MAX);
    let (mut list, mut hidden) = (Vec::new(), 0);
    for index in 0..count {
        // Both lists are in bus order, but a container's NVML sees only some of the cards.
        let card = pci_cards.get(usize::from(index)).filter(|_| pci_cards.len() == usize::from(count));
        let result = match card {
            Some(card) if card.asleep => Ok(vec![card.clone()]),
            _ => nvml.device_by_index(index.into()).and_then(|device| reader.read_card(&device)),
        };
        let gpus = match result {
            Ok(gpus) => gpus,
            // A card that a device cgroup hides has no number in CUDA or nvidia-smi either.
            Err(NvmlError::NoPermission) => {
                hidden += 1;
                continue;
            }
            Err(error) if is_card_failure(&error) => vec![nvidia::failed_gpu(card)],
            Err(error) => return Err(error),
        };
        list.extend(gpus.into_iter().map(|gpu| Gpu { driver_index: Some(index - hidden), ..gpu }));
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

struct Reader<'a> {
    machine: &'a LocalMachine,
    rule: FreeRule,
    /// Whether NVML's process calls are safe to use.
    can_list_processes: bool,
    smi_processes: OnceCell<Option<smi::Processes>>,
}

impl Reader<'_> {
    /// The card itself, or its instances if it is in MIG mode.
    fn read_card(&self, device: &Device<'_>) -> Result<Vec<Gpu>, NvmlError> {
        let is_mig = device.mig_mode().is_ok_and(|mode| mode.current == 1);
        let mut gpus = Vec::new();
        for index in 0..if is_mig { device.mig_device_count()? } else { 0 } {
            match device.mig_device_by_index(index) {
                Ok(instance) => gpus.push(self.device(&instance, true)?),
                Err(error) if is_card_failure(&error) => return Err(error),
                // Instance indices are sparse.
                Err(_) => {}
            }
        }
        if !is_mig {
            gpus.push(self.device(device, false)?);
        } else if gpus.is_empty() {
            let memory_total_bytes = device.memory_info().ok().map(|memory| memory.total);
            let gpu = Gpu { model: nvidia::model_name(&device.name()?), memory_total_bytes, ..Gpu::default() };
            gpus.push(gpu.into_unusable(GpuUnusable::NoMigInstances));
        }
        let uuid = device.uuid().ok();
        let temperature_celsius =
            device.temperature(TemperatureSensor::Gpu).ok().and_then(|value| value.try_into().ok());
        Ok(gpus.into_iter().map(|gpu| Gpu { card_uuid: uuid.clone(), temperature_celsius, ..gpu }).collect())
    }

    fn device(&self, device: &Device<'_>, mig: bool) -> Result<Gpu, NvmlError> {
        let mut gpu = Gpu { model: nvidia::model_name(&device.name()?), mig, ..Gpu::default() };
        let used_bytes = match device.memory_info() {
            Ok(memory) => {
                (gpu.memory_total_bytes, gpu.memory_free_bytes) = (Some(memory.total), Some(memory.free));
                Some(memory.used)
            }
            Err(NvmlError::NotSupported) => {
                nvidia::use_system_memory(self.machine, &mut gpu);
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
        let activity = Activity {
            compute: self.compute_processes(device, mig),
            graphics: if mig { Graphics::Absent } else { self.graphics(device) },
            used_bytes,
            is_exclusive: matches!(mode, ComputeMode::ExclusiveProcess | ComputeMode::ExclusiveThread),
        };
        let gpu = self.rule.apply(self.machine, gpu, &activity);
        Ok(if mode == ComputeMode::Prohibited { gpu.into_unusable(GpuUnusable::ComputeDisabled) } else { gpu })
    }

    fn compute_processes(&self, device: &Device<'_>, mig: bool) -> Option<Vec<u32>> {
        match self.can_list_processes.then(|| device.running_compute_processes()) {
            Some(Ok(processes)) => Some(processes.iter().map(|process| process.pid).collect()),
            // nvidia-smi attributes processes to cards, not to instances.
            None | Some(Err(NvmlError::FunctionNotFound | NvmlError::FailedToLoadSymbol(_))) if !mig => {
                Some(self.smi_processes.get_or_init(smi::Processes::read).as_ref()?.pids_on_card(&device.uuid().ok()?))
            }
            None | Some(Err(_)) => None,
        }
    }

    fn graphics(&self, device: &Device<'_>) -> Graphics {
        match self.can_list_processes.then(|| device.running_graphics_processes()) {
            Some(Ok(processes)) if processes.is_empty() => Graphics::Absent,
            Some(Ok(processes)) => {
                let held_bytes = processes.iter().try_fold(0_u64, |sum, process| match process.used_gpu_memory {
                    UsedGpuMemory::Used(bytes) => sum.checked_add(bytes),
                    UsedGpuMemory::Unavailable => None,
                });
                held_bytes.map_or(Graphics::Desktop, Graphics::Holding)
            }
            None | Some(Err(_)) if device.is_display_active().unwrap_or(false) => Graphics::Desktop,
            None | Some(Err(_)) => Graphics::Unlisted,
        }
    }
}
