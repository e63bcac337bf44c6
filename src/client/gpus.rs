//! The public view of a host's free GPUs.

use crate::facts::{GpuState, Gpus, unavailable_reason};
use crate::model::HostView;

/// A GPU or MIG instance that is idle, and neither reserved nor set aside for a waiting job.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FreeGpu {
    /// The number that `peermon gpus` shows. Each vendor's GPUs are numbered from 0.
    pub index: usize,
    /// The model name, usually without the vendor.
    pub model: String,
}

impl HostView {
    /// Returns the GPUs that were free at the host's last report. This reserves nothing.
    ///
    /// Returns `None` if their state is unknown, for example because the driver hangs. A host that is not
    /// [available](Self::is_available), or is thrashing, has no free GPUs.
    #[must_use]
    pub fn free_gpus(&self) -> Option<Vec<FreeGpu>> {
        if unavailable_reason(self).is_some() {
            return Some(Vec::new());
        }

        let gpus = Gpus::from_host(self)?;
        if gpus.trouble.is_some() || gpus.free_count().is_none() {
            return None;
        }

        let free = gpus.list.into_iter().filter(|gpu| gpu.state() == GpuState::Free);
        Some(free.map(|gpu| FreeGpu { index: gpu.index, model: gpu.model }).collect())
    }
}
