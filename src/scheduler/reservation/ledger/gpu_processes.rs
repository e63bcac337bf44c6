//! What the ledger concludes from the processes that the sensor finds on the GPUs: which of them came before another
//! user's reservation, and which are *outsiders*. An outsider runs on a GPU without belonging to one of its shares.

use std::collections::BTreeMap;

use super::ReservationLedger;
use crate::model::Timestamp;
use crate::model::reservation::GpuProcess;

/// Root's processes are never outsiders, because they may be a share's Docker container.
const ROOT_UID: u32 = 0;

#[derive(Clone, Copy, Debug)]
struct Sighting {
    first_listed_at: Timestamp,
    came_first: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct GpuProcesses {
    /// By process id and GPU. A process stays here until it ends, even if a sample omits it.
    sightings: BTreeMap<(u32, u32), Sighting>,
    /// The uid and the GPU mask of each running job, at the last sample and at the one before it.
    jobs_at_samples: [Vec<(u32, u32)>; 2],
    /// The outsiders in the last sample.
    outsiders: Vec<GpuProcess>,
}

impl GpuProcesses {
    pub fn record_jobs_at_sample(&mut self, jobs: Vec<(u32, u32)>) {
        self.jobs_at_samples.swap(0, 1);
        self.jobs_at_samples[0] = jobs;
    }

    /// The memory that outsiders hold on `gpu`.
    pub fn outsiders_mib(&self, gpu: u32) -> u32 {
        let sizes = self.outsiders.iter().filter(|process| process.gpu == gpu).filter_map(|process| process.memory_mib);
        sizes.fold(0, |sum, mib| sum.saturating_add(mib.get()))
    }

    /// A process comes first unless other users have held its GPU at both of the last two samples. One that is new in
    /// the first sample after their arrival may have been there before them.
    fn record_sighting(&mut self, now: Timestamp, process: GpuProcess) -> Sighting {
        let is_other_users_job = |(uid, gpu_mask): &(u32, u32)| *uid != process.uid && gpu_mask & process.gpu != 0;
        let is_taken = self.jobs_at_samples.iter().all(|jobs| jobs.iter().any(is_other_users_job));

        let new_sighting = Sighting { first_listed_at: now, came_first: false };
        let sighting = self.sightings.entry((process.pid, process.gpu)).or_insert(new_sighting);
        sighting.came_first |= !is_taken;
        *sighting
    }
}

impl ReservationLedger {
    /// Records the processes of the last GPU sample, and sets [`GpuProcess::came_first`] in each.
    pub fn record_gpu_processes(
        &mut self,
        now: Timestamp,
        processes: &mut [GpuProcess],
        is_alive: impl Fn(u32) -> bool,
    ) {
        self.advance(now);
        let is_listed = |pid: u32| processes.iter().any(|process| process.pid == pid);
        self.gpu_processes.sightings.retain(|(pid, _), _| is_listed(*pid) || is_alive(*pid));

        self.gpu_processes.outsiders.clear();
        for process in processes {
            let sighting = self.gpu_processes.record_sighting(now, *process);
            process.came_first = sighting.came_first;
            if process.uid != ROOT_UID && !self.may_belong_to_share(*process, sighting.first_listed_at) {
                self.gpu_processes.outsiders.push(*process);
            }
        }
        self.replan(now);
    }

    /// Records which of its user's processes are not part of the job with this request number, as its holder says.
    pub fn set_foreign_pids(&mut self, request: u64, uid: u32, pids: Vec<u32>) {
        let grant = self.grants.iter_mut().find(|grant| grant.request == request && grant.is_held_by(uid));
        if let Some(holder) = grant.and_then(|grant| grant.holder.as_mut()) {
            holder.foreign_pids = pids;
        }
    }

    /// Whether the process's user has a share of its GPU that is older than the process, and whose holder has not
    /// called the process foreign. The holder of 4.0.0 never does.
    fn may_belong_to_share(&self, process: GpuProcess, first_listed_at: Timestamp) -> bool {
        let older_shares = self.shares_on(process.gpu).filter(|grant| grant.granted_at <= first_listed_at);
        let mut holders = older_shares.filter_map(|grant| grant.holder.as_ref());
        holders.any(|holder| holder.owner.uid == process.uid && !holder.foreign_pids.contains(&process.pid))
    }
}
