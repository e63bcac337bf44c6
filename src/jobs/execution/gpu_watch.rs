//! Measures a job's GPU memory for its *holder*, and kills the processes that take what is not the job's: more than its
//! share, or memory on a GPU that another user has reserved.
//!
//! Nothing is killed on a guess. A process counts only if a recent sample gives its size, and if its id is certainly
//! that of a process of this job.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use procfs::process::Stat;
use serde::{Deserialize, Serialize};

use super::processes::JobProcesses;
use crate::jobs::report::GpuOffence;
use crate::model::Timestamp;
use crate::model::reservation::{GPU_PROCESS_SIZE_LIFETIME, GpuProcess};
use crate::os::process::identity::ProcessIdentity;

/// A job may hold this much of another user's GPU. A renderer opens a small context on every card.
const TOLERATED_MIB: u32 = 1_024;

/// The GPUs that a job may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum GpuAllowance {
    /// `--env` has chosen them, or the host has none.
    Any,
    /// Those in this mask, which stays the same when their reservation lapses.
    Whole(u32),
    /// A part of one GPU.
    Share { gpu: u32, limit_mib: u32 },
}

impl GpuAllowance {
    /// What the job may still use once its reservation has lapsed.
    pub fn after_lapse(self) -> Self {
        match self {
            Self::Share { gpu, .. } => Self::Whole(gpu),
            Self::Any | Self::Whole(_) => self,
        }
    }

    /// Judges a job that holds `used_mib` of the GPU whose bit is `gpu`.
    fn find_offence(self, gpu: u32, used_mib: u32, other_users_gpus: u32) -> Option<GpuOffence> {
        match self {
            Self::Any => None,
            Self::Whole(given) if given & gpu != 0 => None,
            Self::Share { gpu: given, limit_mib } if given == gpu => {
                (used_mib > limit_mib).then_some(GpuOffence::ExceededShare { used_mib, limit_mib })
            }
            Self::Whole(_) | Self::Share { .. } => {
                (other_users_gpus & gpu != 0 && used_mib > TOLERATED_MIB).then_some(GpuOffence::OtherUsersGpu)
            }
        }
    }
}

/// What a job holds of one GPU.
#[derive(Debug, Default)]
pub(super) struct GpuUse {
    pub used_mib: u32,
    pub processes: Vec<Stat>,
    pub offence: Option<GpuOffence>,
}

#[derive(Debug, Default)]
pub(super) struct GpuWatch {
    /// The processes that have been found guilty. The driver lists them until it has freed their memory.
    condemned: BTreeSet<ProcessIdentity>,
}

impl GpuWatch {
    /// The job's use of each GPU on which it has a process. Each process is returned with an offence only once.
    pub fn measure(
        &mut self,
        now: Timestamp,
        job: &JobProcesses,
        listed: &[GpuProcess],
        allowance: GpuAllowance,
        other_users_gpus: u32,
    ) -> Vec<GpuUse> {
        let mut uses: BTreeMap<u32, GpuUse> = BTreeMap::new();
        for process in listed {
            if let Some(memory_mib) = process.memory_mib
                && let Some(stat) = job.find_member(process.pid)
                && predates_sample(now, &stat)
                && ProcessIdentity::from_stat(&stat).is_some_and(|identity| !self.condemned.contains(&identity))
            {
                let gpu_use = uses.entry(process.gpu).or_default();
                gpu_use.used_mib = gpu_use.used_mib.saturating_add(memory_mib.get());
                gpu_use.processes.push(stat);
            }
        }

        self.condemned.retain(|process| process.is_running());
        for (gpu, gpu_use) in &mut uses {
            gpu_use.offence = allowance.find_offence(*gpu, gpu_use.used_mib, other_users_gpus);
            if gpu_use.offence.is_some() {
                self.condemned.extend(gpu_use.processes.iter().filter_map(ProcessIdentity::from_stat));
            }
        }
        uses.into_values().collect()
    }
}

/// A younger process may have inherited its id from the one that the driver has listed.
fn predates_sample(now: Timestamp, process: &Stat) -> bool {
    let started_at = Duration::from_millis(process.starttime * 1_000 / procfs::ticks_per_second());
    now.since(Timestamp::ZERO.after(started_at)) > GPU_PROCESS_SIZE_LIFETIME
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHARE: GpuAllowance = GpuAllowance::Share { gpu: 0b01, limit_mib: 8_000 };

    #[test]
    fn share_is_exceeded_only_above_its_limit() {
        assert_eq!(SHARE.find_offence(0b01, 8_000, 0b01), None);
        assert_eq!(
            SHARE.find_offence(0b01, 8_001, 0),
            Some(GpuOffence::ExceededShare { used_mib: 8_001, limit_mib: 8_000 })
        );
        assert_eq!(SHARE.after_lapse().find_offence(0b01, 70_000, 0b01), None);
    }

    #[test]
    fn only_much_of_another_users_gpu_is_an_offence() {
        for allowance in [SHARE, GpuAllowance::Whole(0b01), GpuAllowance::Whole(0)] {
            assert_eq!(allowance.find_offence(0b10, 1_025, 0b10), Some(GpuOffence::OtherUsersGpu));
            assert_eq!(allowance.find_offence(0b10, 1_024, 0b10), None);
            assert_eq!(allowance.find_offence(0b10, 70_000, 0b01), None);
        }
        assert_eq!(GpuAllowance::Any.find_offence(0b10, 70_000, 0b10), None);
    }
}
