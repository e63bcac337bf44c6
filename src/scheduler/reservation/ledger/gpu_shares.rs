//! Decides which GPUs take further *GPU shares*: reservations of a part of one GPU's memory.
//!
//! A GPU with at least one share is *shared*, and no longer free. What its shares and other programs leave for further
//! shares is its *room*. That room is *kept* while another request has the first right to the GPU, so that an endless
//! sweep of shares cannot keep a job from a whole GPU.

use super::ReservationLedger;
use super::grant::Grant;
use super::plan::Pool;
use super::request::{Demand, Request};
use crate::model::Timestamp;
use crate::model::gpu_share::{SHARES_PER_GPU_MAX, ShareableGpu};

#[derive(Clone, Copy, Debug)]
struct Room {
    /// A mask with only this GPU's bit set.
    gpu: u32,
    /// The largest share that fits.
    left_mib: u32,
    share_count: usize,
    is_kept: bool,
}

impl Room {
    fn of_free_gpu(gpu: ShareableGpu) -> Self {
        Self { gpu: gpu.gpu, left_mib: gpu.nominal_mib, share_count: 0, is_kept: false }
    }

    fn with_share(self, share_mib: u32) -> Self {
        let share_count = self.share_count + 1;
        let left_mib = if share_count < SHARES_PER_GPU_MAX { self.left_mib.saturating_sub(share_mib) } else { 0 };
        Self { left_mib, share_count, ..self }
    }

    fn fits(self, demand: &Demand) -> bool {
        demand.fitting & self.gpu != 0 && (1..=self.left_mib).contains(&demand.gpu_share_mib)
    }
}

/// The rooms of the shared GPUs.
#[derive(Clone, Debug, Default)]
pub(super) struct Rooms(Vec<Room>);

impl Rooms {
    /// The mask of the shared GPUs on which `demand` fits.
    pub fn gpus_that_fit(&self, demand: &Demand) -> u32 {
        self.0.iter().filter(|room| !room.is_kept && room.fits(demand)).map(|room| room.gpu).sum()
    }

    /// The rooms as they would be if none were kept for another request.
    pub fn with_none_kept(&self) -> Self {
        Self(self.0.iter().map(|room| Room { is_kept: false, ..*room }).collect())
    }

    /// What `demand` may choose from: the shared GPUs on which it fits or, if there is none, the free GPUs of `pool`.
    pub fn pool_for(&self, demand: &Demand, pool: Pool) -> Pool {
        match self.gpus_that_fit(demand) {
            0 => pool,
            devices => Pool { devices, ..pool },
        }
    }

    /// Takes a share of `gpu`, which is shared from then on.
    pub fn take(&mut self, gpu: ShareableGpu, share_mib: u32) {
        match self.0.iter_mut().find(|room| room.gpu == gpu.gpu) {
            Some(room) => *room = room.with_share(share_mib),
            None => self.0.push(Room::of_free_gpu(gpu).with_share(share_mib)),
        }
    }

    /// The largest share that fits on `gpu`.
    pub fn left_mib(&self, gpu: u32) -> u32 {
        self.0.iter().find(|room| room.gpu == gpu && !room.is_kept).map_or(0, |room| room.left_mib)
    }
}

impl ReservationLedger {
    /// The mask of the GPUs that have at least one share.
    #[must_use]
    pub fn shared_gpus(&self) -> u32 {
        self.grants.iter().filter(|grant| grant.is_gpu_share()).fold(0, |mask, grant| mask | grant.gpu_mask())
    }

    pub(super) fn shares_on(&self, gpu: u32) -> impl Iterator<Item = &Grant> {
        self.grants.iter().filter(move |grant| grant.is_gpu_share() && grant.gpu_mask() == gpu)
    }

    /// The part of `pool` that `demand` gets, which may be incomplete. A GPU that cannot be divided is given whole.
    pub(super) fn allocate(&self, pool: Pool, demand: &Demand) -> Pool {
        let part = pool.partial_allocation_for(demand);
        let is_shareable = self.measured.shareable_gpu(part.devices).is_some();
        Pool { gpu_share_mib: if is_shareable { demand.gpu_share_mib } else { 0 }, ..part }
    }

    /// The rooms that the grants leave, on the assumption that `idle_gpu_mask` are idle.
    pub(super) fn free_rooms(&self, now: Timestamp, idle_gpu_mask: u32) -> Rooms {
        let shared_gpu_mask = self.shared_gpus();
        let shared_gpus = self.measured.shareable_gpus.iter().filter(|gpu| gpu.gpu & shared_gpu_mask != 0);
        Rooms(shared_gpus.map(|gpu| self.room_on(now, *gpu, idle_gpu_mask)).collect())
    }

    fn room_on(&self, now: Timestamp, gpu: ShareableGpu, idle_gpu_mask: u32) -> Room {
        let shares = self.shares_on(gpu.gpu);
        let mut room = shares.fold(Room::of_free_gpu(gpu), |room, grant| room.with_share(grant.gpu_share_mib));
        if gpu.gpu & idle_gpu_mask == 0 {
            let outsiders_mib = gpu.share_with_memory_mib(self.gpu_processes.outsiders_mib(gpu.gpu));
            // The free memory also reflects the programs whose owner or size is unknown.
            room.left_mib = room.left_mib.saturating_sub(outsiders_mib).min(gpu.share_with_memory_mib(gpu.free_mib));
        }

        let is_awaited_by_other_network = gpu.gpu & self.measured.other_network_locks.awaited_gpu_mask != 0;
        Room { is_kept: is_awaited_by_other_network || self.is_owed_to_another_request(now, room), ..room }
    }

    /// Whether the GPU, if its shares ended now, would go first to a request that does not fit beside them.
    ///
    /// The order is judged as it would be then. With the shares counted, their user would stay behind a request that
    /// loses to that user whenever the GPU is free, and the GPU would run one share at a time.
    fn is_owed_to_another_request(&self, now: Timestamp, room: Room) -> bool {
        let pool_beside_shares = Pool { devices: room.gpu, ..self.free_pool(0) };
        let fits_beside_shares = |request: &Request| {
            room.fits(&request.demand) && pool_beside_shares.shortage_reason(&request.demand).is_none()
        };
        // A probe that asks for no setting aside would not take the GPU.
        let is_rival = |request: &Request| {
            request.demand.fitting & room.gpu != 0
                && (request.intent.set_aside || !request.intent.is_probe)
                && !fits_beside_shares(request)
        };
        if room.left_mib == 0 || !self.queue.active_requests().any(is_rival) {
            return false;
        }

        let mut later = self.clone();
        later.grants.retain(|grant| grant.gpu_mask() != room.gpu);
        later.update_usage();
        let plan = later.plan_with_rooms(now, self.measured.idle_gpu_mask | room.gpu, Rooms::default());
        let first = plan.allotments.iter().find(|(_, allotment)| allotment.withheld_resources.devices & room.gpu != 0);
        first.is_some_and(|(index, _)| is_rival(&self.queue.entries[*index].request))
    }

    /// Whether a running job with `demand` fits on `devices` beside the jobs that hold them. The size of a GPU is
    /// unknown until the first sample.
    pub(super) fn fits_beside_holders(&self, devices: u32, demand: &Demand) -> bool {
        let holders: Vec<&Grant> =
            self.grants.iter().filter(|grant| grant.holder.is_some() && grant.devices & devices != 0).collect();
        if holders.is_empty() {
            return true;
        }

        let shares_mib =
            holders.iter().fold(demand.gpu_share_mib, |sum, grant| sum.saturating_add(grant.gpu_share_mib));
        demand.gpu_share_mib > 0
            && holders.iter().all(|grant| grant.is_gpu_share())
            && holders.len() < SHARES_PER_GPU_MAX
            && self.measured.shareable_gpu(devices).is_none_or(|gpu| shares_mib <= gpu.nominal_mib)
    }

    /// How many GPUs fair order charges for `grant`. A shared GPU is divided among its shares by size.
    pub(super) fn charged_gpus(&self, grant: &Grant) -> f64 {
        if !grant.is_gpu_share() {
            return grant.gpu_mask().count_ones().into();
        }
        let shares_mib: f64 = self.shares_on(grant.gpu_mask()).map(|share| f64::from(share.gpu_share_mib)).sum();
        f64::from(grant.gpu_share_mib) / shares_mib
    }

    /// The memory that the share with this request number may use. Zero if the request has no share.
    #[must_use]
    pub fn gpu_memory_limit_mib(&self, request: u64) -> u32 {
        let Some(grant) = self.grants.iter().find(|grant| grant.request == request && grant.is_gpu_share()) else {
            return 0;
        };
        let gpu = self.measured.shareable_gpu(grant.gpu_mask());
        gpu.map_or(grant.gpu_share_mib, |gpu| gpu.memory_limit_mib(grant.gpu_share_mib))
    }
}
