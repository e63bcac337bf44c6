//! Read-only views of this host's reservation ledger, for its reports and for job lists.
//!
//! A *holder* is a process that accompanies a job and has taken over its grant. A *placeholder* is a request that only
//! keeps its position in the queue, because its other conditions, such as a low load, are not met here. A mask may also
//! contain the bit of the job slot, which is not a GPU; `& ALL_GPUS_MASK` removes it.

use super::ReservationLedger;
use super::grant::ReservationOwner;
use super::plan::Pool;
use super::request::{ALL_GPUS_MASK, Demand};
use crate::facts::GpuReservation;
use crate::model::Timestamp;
use crate::model::job::{HostedJob, Resources};

/// The GPUs that a ledger has granted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GrantedGpuMasks {
    /// All of them.
    pub granted: u32,
    /// Those that have a holder.
    pub held: u32,
}

/// A reservation that has a holder.
#[derive(Clone, Copy, Debug)]
pub struct RunningJob<'a> {
    /// The job, as its holder describes it.
    pub job: &'a HostedJob,
    /// The holder. The name is present even if this host does not share names.
    pub owner: &'a ReservationOwner,
    /// The user who claimed it, unless the holder came without a grant.
    pub submitter: Option<&'a str>,
    /// One bit per GPU.
    pub gpu_mask: u32,
    /// What is reserved.
    pub resources: Resources,
    /// When it was granted.
    pub started_at: Timestamp,
    /// Time since any of its GPUs was last seen in use.
    pub gpu_idle_seconds: Option<u32>,
}

impl ReservationLedger {
    /// Each reservation of GPUs, as this host publishes it.
    pub fn reservations(&self) -> impl Iterator<Item = GpuReservation> {
        self.grants.iter().filter(|grant| grant.gpu_mask() != 0).map(|grant| {
            let holder = if self.shares_user_names { grant.holder.as_ref() } else { None };
            GpuReservation {
                gpus: grant.gpu_mask(),
                user: holder.and_then(|holder| holder.owner.name.clone()),
                since: grant.granted_at,
                share_left_mib: grant.is_gpu_share().then(|| self.plan.free_rooms.left_mib(grant.gpu_mask())),
            }
        })
    }

    /// The GPUs on which a job of any user but `uid` has a reservation, in any network on the machine.
    #[must_use]
    pub fn gpus_held_by_others(&self, uid: u32) -> u32 {
        self.gpu_jobs().filter(|(owner, _)| *owner != uid).fold(0, |all, (_, gpu_mask)| all | gpu_mask)
    }

    /// The uid and the GPU mask of each running job that has GPUs, in any network on the machine.
    pub(super) fn gpu_jobs(&self) -> impl Iterator<Item = (u32, u32)> {
        let gpu_grants = self.grants.iter().filter(|grant| grant.gpu_mask() != 0);
        let own_jobs = gpu_grants.filter_map(|grant| Some((grant.holder.as_ref()?.owner.uid, grant.gpu_mask())));
        own_jobs.chain(self.measured.other_network_locks.jobs.iter().copied())
    }

    /// The GPUs that this network or another one on the machine has reserved.
    #[must_use]
    pub fn reserved_gpus(&self) -> u32 {
        self.grants.iter().fold(self.measured.other_network_gpu_mask, |gpu_mask, grant| gpu_mask | grant.gpu_mask())
    }

    /// The jobs that run on this host.
    pub fn running_jobs(&self) -> impl Iterator<Item = RunningJob<'_>> {
        self.grants.iter().filter_map(|grant| {
            let holder = grant.holder.as_ref()?;
            Some(RunningJob {
                job: &holder.job,
                owner: &holder.owner,
                submitter: grant.claimant.as_deref(),
                gpu_mask: grant.gpu_mask(),
                resources: Resources {
                    gpu_share_mib: grant.gpu_share_mib,
                    ..sum([(grant.devices, grant.cpus, grant.memory_mib)].into_iter())
                },
                started_at: grant.granted_at,
                gpu_idle_seconds: grant.gpu_idle_seconds(self.measured.gpus_sampled_at),
            })
        })
    }

    /// The GPUs of all grants.
    #[must_use]
    pub fn granted_gpus(&self) -> GrantedGpuMasks {
        let mut masks = GrantedGpuMasks::default();
        for grant in &self.grants {
            masks.granted |= grant.gpu_mask();
            if grant.holder.is_some() {
                masks.held |= grant.gpu_mask();
            }
        }
        masks
    }

    /// The mask of the GPUs that waiting requests would accept.
    #[must_use]
    pub fn wanted_gpus(&self) -> u32 {
        let requests = self.queue.active_requests().filter(|request| !request.is_placeholder);
        requests.fold(0, |mask, request| mask | request.demand.fitting) & ALL_GPUS_MASK
    }

    /// The sum of all grants.
    #[must_use]
    pub fn reserved_resources(&self) -> Resources {
        sum(self.grants.iter().map(|grant| (grant.devices, grant.cpus, grant.memory_mib)))
    }

    /// The mask of the GPUs that are kept idle for waiting requests.
    #[must_use]
    pub fn set_aside_gpus(&self) -> u32 {
        self.set_aside_pools().fold(0, |mask, part| mask | part.devices) & ALL_GPUS_MASK
    }

    /// Everything that is kept idle for waiting requests.
    #[must_use]
    pub fn set_aside_resources(&self) -> Resources {
        sum(self.set_aside_pools().map(|part| (part.devices, part.cpus, part.memory_mib)))
    }

    /// The number of requests that wait for GPUs, CPUs or memory, including the followers that queue behind them on
    /// their submitting hosts.
    #[must_use]
    pub fn waiting_count(&self) -> usize {
        let needs_resources = |demand: &Demand| demand.has_gpus() || demand.needs_cpus_or_memory();
        (self.queue.active_requests())
            .filter(|request| !request.is_placeholder && needs_resources(&request.demand))
            .fold(0, |count: usize, request| count.saturating_add(request.followers as usize).saturating_add(1))
    }

    /// Each user's current plus past share. The lowest is served first, and a user who is not listed has none.
    pub fn user_shares(&self) -> impl Iterator<Item = (&str, f64)> {
        self.usage.shares()
    }

    /// The resources that are kept idle for each waiting request that has asked for this. The plan also keeps resources
    /// briefly for a request that only asks whether it would fit, and those are omitted.
    fn set_aside_pools(&self) -> impl Iterator<Item = Pool> {
        (self.plan.allotments.iter())
            .filter(|(index, allotment)| allotment.is_set_aside && self.queue.entries[*index].request.intent.set_aside)
            .map(|(_, allotment)| allotment.withheld_resources)
    }
}

/// Adds up device masks, CPUs and memory. A GPU that is in several masks counts once.
fn sum(parts: impl Iterator<Item = (u32, u32, u32)>) -> Resources {
    let mut gpu_mask = 0;
    let mut total = Resources::default();
    for (devices, cpus, memory_mib) in parts {
        gpu_mask |= devices & ALL_GPUS_MASK;
        total.cpus = total.cpus.saturating_add(u16::try_from(cpus).unwrap_or(u16::MAX));
        total.memory_mib = total.memory_mib.saturating_add(memory_mib);
    }
    Resources { gpus: gpu_mask.count_ones() as u8, ..total }
}
