//! Decides which processes on an NVIDIA GPU are jobs. Every compute process is one, except for the desktop's programs
//! and an idle server of the Multi-Process Service (MPS).

use super::idle::{DESKTOP_VRAM_BYTES_MAX, GraphicsUsage};
use crate::facts::ComputeProcess;

/// The start of the names of the MPS server and its control daemon. The kernel cuts command names to this length.
pub(super) const MPS_PROCESS_NAME_PREFIX: &str = "nvidia-cuda-mps";

/// An MPS server holds about 30 MiB. Before Volta it also holds the memory of its clients, which are not listed.
const IDLE_MPS_SERVER_BYTES_MAX: u64 = 64 << 20;

/// A process that has a context on a GPU.
#[derive(Clone, Debug, Default)]
pub(super) struct Process {
    pub pid: u32,
    /// Its executable, or empty if that is unknown.
    pub name: String,
    /// The GPU memory that it holds.
    pub bytes: Option<u64>,
    pub is_compute: bool,
    pub is_graphics: bool,
}

impl Process {
    fn name_starts_with(&self, prefix: &str) -> bool {
        let executable = self.name.split(' ').next().unwrap_or_default();
        executable.rsplit('/').next().is_some_and(|name| name.starts_with(prefix))
    }

    /// Whether this is an MPS server that holds no client's memory. Such a server keeps running after its clients end.
    fn is_idle_mps_server(&self) -> bool {
        self.name_starts_with(MPS_PROCESS_NAME_PREFIX)
            && self.bytes.is_some_and(|bytes| bytes <= IDLE_MPS_SERVER_BYTES_MAX)
    }

    /// The size of an MPS server is omitted, because that memory belongs to its clients.
    fn to_compute_process(&self) -> ComputeProcess {
        let memory_bytes = if self.name_starts_with(MPS_PROCESS_NAME_PREFIX) { None } else { self.bytes };
        ComputeProcess { pid: self.pid, memory_bytes }
    }

    /// Whether this may be a compositor or a browser, which both draw and compute. So does training that renders its
    /// own scenes, so Python is excluded.
    fn may_be_desktop(&self) -> bool {
        self.is_compute && self.is_graphics && !self.name.is_empty() && !self.name_starts_with("python")
    }
}

/// The memory that `processes` hold together, if it is known for all of them.
fn total_bytes<'a>(mut processes: impl Iterator<Item = &'a Process>) -> Option<u64> {
    processes.try_fold(0_u64, |sum, process| sum.checked_add(process.bytes?))
}

/// What the graphics processes among `processes` hold, without those that count as `jobs`.
pub(super) fn graphics(processes: &[Process], jobs: Option<&[ComputeProcess]>) -> GraphicsUsage {
    let is_job = |process: &Process| jobs.into_iter().flatten().any(|job| job.pid == process.pid);
    let mut graphics = processes.iter().filter(|process| process.is_graphics && !is_job(process)).peekable();
    if graphics.peek().is_none() {
        return GraphicsUsage::Absent;
    }
    total_bytes(graphics).map_or(GraphicsUsage::Desktop, GraphicsUsage::KnownBytes)
}

/// The processes that count as jobs. `memory_bytes` is the size of the GPU.
///
/// Processes that may be the desktop are excluded only if the GPU has a display or a pure graphics process, and if
/// together they hold at most 2 GiB and at most half of its memory.
pub(super) fn jobs(
    processes: &[Process],
    has_display: bool,
    is_exclusive: bool,
    memory_bytes: Option<u64>,
) -> Vec<ComputeProcess> {
    let limit = memory_bytes.map_or(DESKTOP_VRAM_BYTES_MAX, |total| DESKTOP_VRAM_BYTES_MAX.min(total / 2));
    let has_desktop = has_display || processes.iter().any(|process| process.is_graphics && !process.is_compute);
    // In exclusive mode, even a desktop's compute context keeps every job out.
    let is_desktop = has_desktop
        && !is_exclusive
        && total_bytes(processes.iter().filter(|process| process.may_be_desktop())).is_some_and(|bytes| bytes <= limit);

    let is_background_process =
        |process: &Process| process.is_idle_mps_server() || (is_desktop && process.may_be_desktop());
    processes
        .iter()
        .filter(|process| process.is_compute && !is_background_process(process))
        .map(Process::to_compute_process)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drawing_process(pid: u32, name: &str, is_compute: bool) -> Process {
        Process { pid, name: name.to_owned(), bytes: Some(100 << 20), is_compute, is_graphics: true }
    }

    fn job_pids(processes: &[Process], has_display: bool, is_exclusive: bool, memory_bytes: Option<u64>) -> Vec<u32> {
        jobs(processes, has_display, is_exclusive, memory_bytes).iter().map(|process| process.pid).collect()
    }

    #[test]
    fn browser_counts_as_gpu_job_only_on_headless_gpu() {
        let processes = [drawing_process(1, "chromium", true), drawing_process(2, "Xorg", false)];
        assert_eq!(job_pids(&processes[..1], false, false, None), [1]);
        assert!(job_pids(&processes[..1], true, false, None).is_empty());
        assert!(job_pids(&processes, false, false, None).is_empty());
    }

    #[test]
    fn unnamed_gpu_process_counts_as_job() {
        assert_eq!(job_pids(&[drawing_process(1, "", true)], true, false, None), [1]);
    }
}
