//! DeepSpeed's selection of GPUs.
//!
//! `slots=N` in a host file means devices 0 to N − 1. Any other set needs a slot count that covers its highest device, and
//! `--include` on DeepSpeed's command line. For example, devices 2 and 3 of host `a` need `slots=4` and `a:2,3`.

use crate::facts::{Gpu, GpuRequest, GpuVendor, Gpus};
use crate::model::HostView;

/// The devices that a job uses on one host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GpuSelection {
    /// Device numbers in ascending order.
    pub device_indices: Vec<usize>,
    /// Why they may not be the free GPUs.
    pub selection_warning: Option<&'static str>,
}

impl GpuSelection {
    /// Selects `count` free GPUs of one vendor that match `request`, or all of them. Those that are reserved for the
    /// job, which have a bit in `granted_gpu_mask`, come first. If too few are usable, it selects devices 0 to
    /// `count - 1`.
    #[must_use]
    pub fn new(host: &HostView, request: Option<&GpuRequest>, count: Option<usize>, granted_gpu_mask: u32) -> Self {
        let gpus = Gpus::from_host_including_unusable(host).unwrap_or_default().list;
        let matching_gpu_mask = request.map_or(u32::MAX, |request| request.matching_gpu_mask(host));
        let is_gpu_in_mask = |mask: u32, gpu: &Gpu| mask & (1 << gpu.slot) != 0;
        let is_usable = |gpu: &&Gpu| {
            is_gpu_in_mask(granted_gpu_mask, gpu) || is_gpu_in_mask(matching_gpu_mask, gpu) && gpu.free == Some(true)
        };

        let mut usable_gpus: Vec<&Gpu> = gpus.iter().filter(is_usable).collect();
        usable_gpus.sort_by_key(|gpu| (!is_gpu_in_mask(granted_gpu_mask, gpu), gpu.vendor as u8));
        // Each vendor numbers its devices separately.
        let vendor = usable_gpus.first().map(|gpu| gpu.vendor);
        usable_gpus.retain(|gpu| Some(gpu.vendor) == vendor);

        let count = count.unwrap_or(usable_gpus.len().max(1));
        if usable_gpus.len() < count {
            // On a host without GPUs, the slots are CPU processes.
            let selection_warning =
                (!gpus.is_empty()).then_some("it has fewer free GPUs than slots; use -s gpus or --gpu N");
            return Self { device_indices: (0..count).collect(), selection_warning };
        }

        let mut device_indices: Vec<usize> = usable_gpus[..count].iter().map(|gpu| gpu.index).collect();
        device_indices.sort_unstable();

        let has_uncertain_gpu_numbering = vendor == Some(GpuVendor::Nvidia)
            && gpus.iter().any(|gpu| gpu.vendor == GpuVendor::Nvidia && (gpu.mig || gpu.unusable.is_some()));
        let selection_warning =
            "MIG or an unusable card changes CUDA's device numbers; use 'peermon run -n' with torchrun";
        Self { device_indices, selection_warning: has_uncertain_gpu_numbering.then_some(selection_warning) }
    }

    /// The slot count for the host file.
    #[must_use]
    pub fn slot_count(&self) -> u32 {
        self.device_indices.last().map_or(0, |last| *last as u32 + 1)
    }

    /// Whether the host file alone would select other devices too.
    #[must_use]
    pub fn needs_include_argument(&self) -> bool {
        self.device_indices.len() != self.slot_count() as usize
    }
}

/// The value of `--include`, such as `a:2,3@b:1`. Fails with the first name that this syntax cannot express.
pub fn include_argument<'a>(names: &'a [String], selections: &[GpuSelection]) -> Result<String, &'a str> {
    let entry = |(name, selection): (&'a String, &GpuSelection)| {
        let device_indices: Vec<String> = selection.device_indices.iter().map(usize::to_string).collect();
        if name.contains(':') { Err(name.as_str()) } else { Ok(format!("{name}:{}", device_indices.join(","))) }
    };
    Ok(names.iter().zip(selections).map(entry).collect::<Result<Vec<_>, _>>()?.join("@"))
}
