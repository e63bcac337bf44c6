//! Measures a job's GPU memory for its *holder*, and kills the processes that take what is not the job's: more than its
//! share, or memory on a GPU that another user had reserved before them.
//!
//! Nothing is killed on a guess. A process counts only if a recent sample gives its size, and if its id is certainly
//! that of a process of this job.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use procfs::process::Stat;
use serde::{Deserialize, Serialize};

use super::processes::{JobProcesses, read_stat_if_running};
use crate::jobs::report::GpuOffence;
use crate::model::Timestamp;
use crate::model::reservation::{GPU_PROCESS_SIZE_LIFETIME, GpuProcess};
use crate::os::process::identity::ProcessIdentity;
use crate::os::process::privileges;

/// A job may hold this much of another user's GPU. A renderer opens a small context on every card.
const TOLERATED_MIB: u32 = 1_024;

/// The GPUs that a job may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum GpuAllowance {
    /// `--env` has chosen them, or the host has none.
    Any,
    /// Those in this mask.
    Whole(u32),
    /// A part of one GPU.
    Share { gpu: u32, limit_mib: u32 },
    /// None, because the job is a shell whose reservation of this mask has lapsed.
    Lapsed(u32),
}

impl GpuAllowance {
    /// Judges a job's `processes` on the GPU whose bit is `gpu`. Returns the offence, and the processes to kill for it.
    fn judge<P>(
        self,
        gpu: u32,
        mut processes: Vec<Measured<P>>,
        other_users_gpus: u32,
    ) -> Option<(GpuOffence, Vec<P>)> {
        let offence = match self {
            Self::Any => None,
            Self::Whole(given) if given & gpu != 0 => None,
            Self::Share { gpu: given, limit_mib } if given == gpu => {
                let used_mib = total_mib(&processes);
                (used_mib > limit_mib).then_some(GpuOffence::ExceededShare { used_mib, limit_mib })
            }
            Self::Whole(_) | Self::Share { .. } | Self::Lapsed(_) => {
                processes.retain(|process| !process.came_first);
                let is_intrusion = other_users_gpus & gpu != 0 && total_mib(&processes) > TOLERATED_MIB;
                is_intrusion.then_some(GpuOffence::OtherUsersGpu)
            }
        };
        Some((offence?, processes.into_iter().map(|measured| measured.process).collect()))
    }
}

/// A process of the job, with what the daemon knows about its use of one GPU.
#[derive(Debug)]
struct Measured<P> {
    process: P,
    memory_mib: u32,
    came_first: bool,
}

fn total_mib<P>(processes: &[Measured<P>]) -> u32 {
    processes.iter().fold(0, |sum, process| sum.saturating_add(process.memory_mib))
}

/// What one sample shows about a job.
#[derive(Debug, Default)]
pub(super) struct GpuUse {
    /// The most that it holds of any one GPU. `None` if none of its processes was measured.
    pub most_mib: Option<u32>,
    /// The processes to kill, and why. Each process is returned only once.
    pub offences: Vec<(GpuOffence, Vec<Stat>)>,
    /// The user's processes on the GPU of the job's share that are not the job's.
    pub foreign_pids: Vec<u32>,
}

#[derive(Debug, Default)]
pub(super) struct GpuWatch {
    /// The processes that are known to be the job's. They remain so if they lose their parent.
    members: BTreeSet<ProcessIdentity>,
    /// The processes that have been found guilty. The driver lists them until it has freed their memory.
    condemned: BTreeSet<ProcessIdentity>,
}

impl GpuWatch {
    pub fn measure(
        &mut self,
        now: Timestamp,
        job: &JobProcesses,
        listed: &[GpuProcess],
        allowance: GpuAllowance,
        other_users_gpus: u32,
    ) -> GpuUse {
        let mut gpu_use = GpuUse::default();
        let mut processes_by_gpu: BTreeMap<u32, Vec<Measured<Stat>>> = BTreeMap::new();
        for &GpuProcess { pid, uid, gpu, memory_mib, came_first } in listed {
            let Some(stat) = read_stat_if_running(pid.cast_signed()) else { continue };
            let Some(identity) = ProcessIdentity::from_stat(&stat) else { continue };

            if !self.members.contains(&identity) && !job.is_member(&stat) {
                let is_on_share = matches!(allowance, GpuAllowance::Share { gpu: given, .. } if given == gpu);
                if is_on_share && uid == privileges::current_uid() {
                    gpu_use.foreign_pids.push(pid);
                }
                continue;
            }

            self.members.insert(identity);
            if let Some(memory_mib) = memory_mib
                && predates_sample(now, &stat)
                && !self.condemned.contains(&identity)
            {
                let measured = Measured { process: stat, memory_mib: memory_mib.get(), came_first };
                processes_by_gpu.entry(gpu).or_default().push(measured);
            }
        }

        self.members.retain(|process| process.is_running());
        self.condemned.retain(|process| process.is_running());
        for (gpu, processes) in processes_by_gpu {
            gpu_use.most_mib = gpu_use.most_mib.max(Some(total_mib(&processes)));
            if let Some((offence, guilty)) = allowance.judge(gpu, processes, other_users_gpus) {
                self.condemned.extend(guilty.iter().filter_map(ProcessIdentity::from_stat));
                gpu_use.offences.push((offence, guilty));
            }
        }
        gpu_use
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

    fn first(memory_mib: u32) -> Measured<&'static str> {
        Measured { process: "first", memory_mib, came_first: true }
    }

    fn late(memory_mib: u32) -> Measured<&'static str> {
        Measured { process: "late", memory_mib, came_first: false }
    }

    #[test]
    fn share_is_exceeded_only_above_its_limit() {
        assert_eq!(SHARE.judge(0b01, vec![late(8_000)], 0b01), None);
        assert_eq!(
            SHARE.judge(0b01, vec![first(8_000), late(1)], 0),
            Some((GpuOffence::ExceededShare { used_mib: 8_001, limit_mib: 8_000 }, vec!["first", "late"]))
        );
        assert_eq!(GpuAllowance::Whole(0b01).judge(0b01, vec![late(70_000)], 0b01), None);
    }

    #[test]
    fn only_much_of_another_users_gpu_is_an_offence() {
        for allowance in [SHARE, GpuAllowance::Whole(0b01), GpuAllowance::Whole(0), GpuAllowance::Lapsed(0b10)] {
            assert_eq!(allowance.judge(0b10, vec![late(1_025)], 0b10), Some((GpuOffence::OtherUsersGpu, vec!["late"])));
            assert_eq!(allowance.judge(0b10, vec![late(1_024)], 0b10), None);
            assert_eq!(allowance.judge(0b10, vec![late(70_000)], 0b01), None);
        }
        assert_eq!(GpuAllowance::Any.judge(0b10, vec![late(70_000)], 0b10), None);
    }

    #[test]
    fn process_that_came_first_is_no_intruder() {
        let without_gpus = GpuAllowance::Whole(0);
        assert_eq!(without_gpus.judge(1, vec![first(70_000), late(1_024)], 1), None);
        assert_eq!(
            without_gpus.judge(1, vec![first(70_000), late(1_025)], 1),
            Some((GpuOffence::OtherUsersGpu, vec!["late"]))
        );
    }
}
