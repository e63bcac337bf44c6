//! Notices a job that uses a GPU outside its reservation.
//!
//! The driver's process list shows what a program really uses. The environment covers drivers that have no such list.

use std::fs;
use std::time::Duration;

use super::processes::JobProcesses;
use crate::model::Timestamp;
use crate::model::reservation::GpuProcess;
use crate::os::clock;

/// Programs choose their GPU early, so the pause between checks doubles from the first value to the second.
const CHECK_INTERVAL_MIN: Duration = Duration::from_secs(1);
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(20);

/// The variables that peermon sets, one per vendor. CUDA's is last, because HIP applies it within ROCr's selection.
const GPU_SELECTION_VARIABLES: [&str; 3] = ["ROCR_VISIBLE_DEVICES", "ZE_AFFINITY_MASK", "CUDA_VISIBLE_DEVICES"];

/// A periodic check that warns at most once.
#[derive(Debug)]
pub(super) struct WrongGpuCheck {
    /// The slot mask of the reservation.
    reserved_gpu_mask: u32,
    /// `None` after the warning.
    next_check_time: Option<Timestamp>,
    check_interval: Duration,
}

impl WrongGpuCheck {
    pub fn new(now: Timestamp, reserved_gpu_mask: u32) -> Self {
        Self { reserved_gpu_mask, next_check_time: Some(now), check_interval: CHECK_INTERVAL_MIN }
    }

    /// Returns the warning, if there is one. `gpu_processes` asks the daemon, which may be down or too old to answer.
    pub fn run_if_due(
        &mut self,
        job: &JobProcesses,
        gpu_processes: impl FnOnce() -> Option<Vec<GpuProcess>>,
    ) -> Option<String> {
        let now = clock::now();
        if self.next_check_time.is_none_or(|next_check_time| now < next_check_time) {
            return None;
        }
        let mut processes_on_other_gpus = gpu_processes().unwrap_or_default();
        processes_on_other_gpus.retain(|process| process.gpu & self.reserved_gpu_mask == 0);
        let warning = job.list_job_processes().find_map(|member| {
            let misuse_description = if processes_on_other_gpus.iter().any(|process| u32::try_from(member.pid) == Ok(process.pid)) {
                "computes on".to_owned()
            } else {
                let environment = fs::read(format!("/proc/{}/environ", member.pid)).ok()?;
                format!("has {}, which selects", find_unreserved_gpu_setting(&String::from_utf8_lossy(&environment))?)
            };
            Some(format!(
                "warning: process {} ({}) {misuse_description} a GPU outside this job's reservation, which another job may be \
                 using. Do not change the variable that selects GPUs: the reserved ones are numbered from 0.",
                member.pid,
                member.comm.escape_debug(),
            ))
        });
        self.next_check_time = warning.is_none().then(|| now.after(self.check_interval));
        self.check_interval = (self.check_interval * 2).min(CHECK_INTERVAL_MAX);
        warning
    }
}

/// The assignment in a NUL-separated `environment` that selects a GPU number which `PEERMON_GPUS` does not list.
fn find_unreserved_gpu_setting(environment: &str) -> Option<String> {
    let value = |name: &str| environment.split('\0').find_map(|entry| entry.strip_prefix(name)?.strip_prefix('='));
    let parse_gpu_indices =
        |list: &str| list.split(',').filter_map(|item| item.trim().parse().ok()).collect::<Vec<u32>>();
    let reserved_gpus = parse_gpu_indices(value("PEERMON_GPUS")?);
    let (name, selected) = GPU_SELECTION_VARIABLES.into_iter().find_map(|name| Some((name, value(name)?)))?;
    parse_gpu_indices(selected)
        .iter()
        .any(|gpu| !reserved_gpus.contains(gpu))
        .then(|| format!("{name}={}", selected.escape_debug()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_environment_variables_that_select_unreserved_gpus() {
        let check = |variables: &str| find_unreserved_gpu_setting(&format!("PEERMON_GPUS=1,3\0{variables}\0"));
        for value in ["1,3", "3", "", "-1", "GPU-5a"] {
            assert_eq!(check(&format!("CUDA_VISIBLE_DEVICES={value}")), None, "{value}");
        }
        assert_eq!(check("CUDA_VISIBLE_DEVICES=0\0ROCR_VISIBLE_DEVICES=1,3"), None);
        assert_eq!(check("CUDA_VISIBLE_DEVICES=0,1").as_deref(), Some("CUDA_VISIBLE_DEVICES=0,1"));
    }
}
