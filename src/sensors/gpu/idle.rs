//! Decides whether a GPU is free for a job, from what its driver reports.
//!
//! A GPU is free if it has no more compute processes than are tolerated (by default none), is not rendering, and has
//! little memory in use (by default 10%). A desktop's memory does not count, up to a limit, so a workstation's GPU can
//! be free while it drives a screen.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;

use crate::facts::{ComputeProcess, Gpu};
use crate::os::process::processes::user_name;
use crate::sensors::machine::LocalMachine;

/// Graphics processes that hold more than this are an application, not just a desktop.
pub(super) const DESKTOP_VRAM_BYTES_MAX: u64 = 2 << 30;

/// What a desktop is assumed to hold if the driver does not attribute memory to processes.
const ASSUMED_DESKTOP_VRAM_BYTES: u64 = 1 << 30;

/// Scrolling and video playback stay below this utilisation; a renderer or a game does not.
const RENDERING_UTILIZATION_MIN: u8 = 50;

/// With less memory in use nothing renders, and a high utilisation is a stale sample of a job that just ended.
const RENDERING_VRAM_BYTES_MIN: u64 = 128 << 20;

/// The limits up to which a GPU counts as free.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FreeGpuThresholds {
    /// The share of memory in use, apart from a desktop's.
    pub memory_percent: u8,
    /// The number of compute processes.
    pub processes: u32,
}

impl Default for FreeGpuThresholds {
    fn default() -> Self {
        Self { memory_percent: 10, processes: 0 }
    }
}

/// What a driver reports about the use of one GPU.
#[derive(Clone, Debug, Default)]
pub(super) struct GpuActivity {
    /// Its compute processes, without those of a desktop.
    pub compute_processes: Option<Vec<ComputeProcess>>,
    pub graphics: GraphicsUsage,
    /// Allocated memory, without what the driver keeps for itself.
    pub used_bytes: Option<u64>,
    /// Whether the compute mode allows only one process.
    pub is_exclusive: bool,
}

/// What is known about graphics processes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum GraphicsUsage {
    /// There are none.
    Absent,
    /// They hold this many bytes.
    KnownBytes(u64),
    /// There may be a desktop of unknown size.
    Desktop,
    /// There is no sign of a desktop, but something may render off screen.
    #[default]
    Unreported,
}

impl GraphicsUsage {
    /// The memory that counts as a desktop's on a GPU of `total_bytes`, if there may be one.
    fn desktop_bytes(self, total_bytes: u64) -> Option<u64> {
        match self {
            Self::Absent | Self::Unreported => None,
            Self::KnownBytes(bytes) => Some(bytes.min(DESKTOP_VRAM_BYTES_MAX).min(total_bytes / 2)),
            Self::Desktop => Some(ASSUMED_DESKTOP_VRAM_BYTES.min(total_bytes / 4)),
        }
    }
}

impl FreeGpuThresholds {
    /// Completes `gpu` with its users and whether it is free.
    pub(super) fn set_gpu_users_and_availability(
        self,
        machine: &LocalMachine,
        mut gpu: Gpu,
        activity: &GpuActivity,
    ) -> Gpu {
        if let Some(processes) = &activity.compute_processes {
            let owner = |process: &ComputeProcess| fs::metadata(machine.proc.join(process.pid.to_string())).ok();
            let owners: BTreeSet<u32> = processes.iter().filter_map(owner).map(|directory| directory.uid()).collect();
            // In a container the driver lists the host's process ids, whose owners cannot be looked up.
            let are_owners_known = processes.is_empty() || !owners.is_empty();
            gpu.users = are_owners_known.then(|| u8::try_from(owners.len()).unwrap_or(u8::MAX));
            gpu.user_names = owners.into_iter().map(user_name).collect();
            gpu.compute_processes.clone_from(processes);
            gpu.closed = activity.is_exclusive && !processes.is_empty();
        }

        gpu.exclusive = activity.is_exclusive;
        gpu.memory_desktop_bytes = gpu.memory_total_bytes.and_then(|total| activity.graphics.desktop_bytes(total));
        gpu.free = self.is_free(&gpu, activity);
        gpu
    }

    fn is_free(self, gpu: &Gpu, activity: &GpuActivity) -> Option<bool> {
        let has_compute_jobs =
            activity.compute_processes.as_ref().map(|processes| processes.len() > self.processes as usize);
        // Utilisation caused by a tolerated compute process does not count.
        let is_rendering = activity.graphics != GraphicsUsage::Absent
            && activity.compute_processes.as_ref().is_none_or(Vec::is_empty)
            && activity.used_bytes.is_none_or(|used| used >= RENDERING_VRAM_BYTES_MIN)
            && gpu.utilization_percent.is_some_and(|percent| percent >= RENDERING_UTILIZATION_MIN);
        if gpu.closed || is_rendering || has_compute_jobs == Some(true) {
            return Some(false);
        }
        // Such a GPU shares the system's memory, whose use says nothing about the GPU.
        if gpu.unified_memory {
            return has_compute_jobs.map(|has_compute_jobs| !has_compute_jobs);
        }

        let (total, used) = gpu.memory_total_bytes.zip(activity.used_bytes)?;
        let used_by_others = used.saturating_sub(gpu.memory_desktop_bytes.unwrap_or(0));
        Some(used_by_others <= total / 100 * u64::from(self.memory_percent))
    }
}
