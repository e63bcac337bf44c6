//! Divides this host's free resources among the waiting requests, in the order of service.
//!
//! A request that fits withholds its part from later ones until its command (the *waiter*) asks again and gets the
//! grant. A request that does not fit withholds nothing, unless its waiter has asked this host to *set aside* resources
//! for it.
//!
//! For example, one GPU is free, request A needs two, and request B behind it needs one. Normally B gets the GPU. If A
//! has asked for setting aside, the GPU stays idle until a second one becomes free.

use std::time::Duration;

use super::gpu_shares::Rooms;
use super::request::{ALL_GPUS_MASK, Demand, Request};
use super::usage::Holdings;
use super::{RESTART_GRACE_PERIOD, ReservationLedger};
use crate::model::job::WaitReason;
use crate::model::reservation::lowest_set_bits;
use crate::model::{Claim, Timestamp};

/// A job that needs several hosts may *probe*: it asks which hosts would grant its request, so that it takes none until
/// it can have all.
///
/// A probe that fits withholds its part for this long. Its waiter then has time to ask for setting aside, before a
/// later request takes the resources.
const PROBE_SET_ASIDE_TIMEOUT: Duration = Duration::from_secs(5);

/// Resources that are free, or a part of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Pool {
    /// One bit per GPU, and one for the *job slot*, which makes jobs that reserve nothing else start one at a time.
    pub devices: u32,
    /// In a part that is a GPU share, its size. Otherwise zero.
    pub gpu_share_mib: u32,
    pub cpus: u32,
    /// Installed memory less reservations.
    pub memory_mib: u32,
    /// Measured free memory, less what was promised to jobs that have not had time to allocate it.
    pub free_memory_mib: u32,
}

impl Pool {
    /// The first resource of which there is too little.
    pub fn shortage_reason(&self, demand: &Demand) -> Option<WaitReason> {
        if self.lacks_devices(demand) {
            Some(if demand.has_gpus() { WaitReason::Gpus } else { WaitReason::EarlierJobs })
        } else if self.cpus < demand.cpus {
            Some(WaitReason::Cpus)
        } else if self.memory_mib < demand.memory_mib || self.free_memory_mib < demand.free_memory_mib {
            Some(WaitReason::Memory)
        } else {
            None
        }
    }

    /// A demand needs `count` of the devices in its mask `fitting`.
    pub fn lacks_devices(&self, demand: &Demand) -> bool {
        (self.devices & demand.fitting).count_ones() < demand.count.into()
    }

    /// As much of `demand` as there is. CPUs and memory follow only once the GPUs are complete, because a GPU job that ends
    /// usually frees them too.
    pub fn partial_allocation_for(&self, demand: &Demand) -> Self {
        let devices = lowest_set_bits(self.devices & demand.fitting, demand.count);
        if self.lacks_devices(demand) {
            return Self { devices, ..Self::default() };
        }
        Self {
            devices,
            gpu_share_mib: 0,
            cpus: self.cpus.min(demand.cpus),
            memory_mib: self.memory_mib.min(demand.memory_mib),
            free_memory_mib: self.free_memory_mib.min(demand.free_memory_mib),
        }
    }

    fn without(self, part: Self) -> Self {
        Self {
            devices: self.devices & !part.devices,
            gpu_share_mib: 0,
            cpus: self.cpus.saturating_sub(part.cpus),
            memory_mib: self.memory_mib.saturating_sub(part.memory_mib),
            free_memory_mib: self.free_memory_mib.saturating_sub(part.free_memory_mib),
        }
    }
}

/// The result for one request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Allotment {
    /// `None` if it can be served.
    pub wait_reason: Option<WaitReason>,
    /// What the earlier requests leave.
    pub available: Pool,
    /// What it keeps from later requests.
    pub withheld_resources: Pool,
    /// Whether `withheld_resources` stays idle until other resources, here or elsewhere, become free.
    pub is_set_aside: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Plan {
    /// Queue indices, in the order of service.
    pub allotments: Vec<(usize, Allotment)>,
    /// What is free before any waiter is considered.
    pub free: Pool,
    /// What is left after the waiters have withheld their parts.
    pub remaining: Pool,
    /// The same two for the GPUs that are shared, which are in neither pool.
    pub free_rooms: Rooms,
    pub remaining_rooms: Rooms,
}

impl Plan {
    /// Why `demand` does not fit after the planned requests. The reason names a resource only if the host lacks it even
    /// without them.
    fn explain_shortage(&self, demand: &Demand) -> WaitReason {
        if let Some(reason) = self.free_rooms.with_none_kept().pool_for(demand, self.free).shortage_reason(demand) {
            return reason;
        }

        let needs_kept_room = self.free_rooms.pool_for(demand, self.free).lacks_devices(demand);
        let is_set_aside = needs_kept_room || self.allotments.iter().any(|(_, allotment)| allotment.is_set_aside);
        if is_set_aside { WaitReason::SetAside } else { WaitReason::EarlierJobs }
    }
}

impl ReservationLedger {
    /// Plans on the assumption that `idle_gpu_mask` are idle.
    pub(super) fn make_plan(&self, now: Timestamp, idle_gpu_mask: u32) -> Plan {
        self.plan_with_rooms(now, idle_gpu_mask, self.free_rooms(now, idle_gpu_mask))
    }

    pub(super) fn plan_with_rooms(&self, now: Timestamp, idle_gpu_mask: u32, free_rooms: Rooms) -> Plan {
        let free = self.free_pool(idle_gpu_mask);
        let order = self.queue.service_order(&self.usage);
        let mut plan = Plan {
            allotments: Vec::with_capacity(order.len()),
            free,
            remaining: free,
            remaining_rooms: free_rooms.clone(),
            free_rooms,
        };

        let mut earliest_placeholder_claim_time: Option<Timestamp> = None;
        for index in order {
            let entry = &self.queue.entries[index];
            let mut allotment = self.compute_allotment(now, &plan, &entry.request);
            let has_probe_timed_out = entry.ready_since.is_some_and(|since| now.since(since) > PROBE_SET_ASIDE_TIMEOUT);
            if allotment.is_set_aside && !entry.request.intent.set_aside && has_probe_timed_out {
                allotment.withheld_resources = Pool::default();
                allotment.is_set_aside = false;
            }

            // A *placeholder* is a request that only keeps its position, because a condition excludes this host.
            // Suppose that A and then B wait for a low load, and the load drops. B must not win just because it notices
            // first. So B waits until A has asked again since B became eligible.
            if earliest_placeholder_claim_time.is_some_and(|heard| heard < entry.eligible_since) {
                allotment.wait_reason.get_or_insert(WaitReason::EarlierJobs);
            }
            if entry.request.is_placeholder {
                earliest_placeholder_claim_time =
                    earliest_placeholder_claim_time.into_iter().chain([entry.last_heard]).min();
            }

            let part = allotment.withheld_resources;
            plan.remaining = plan.remaining.without(part);
            if part.gpu_share_mib > 0
                && let Some(gpu) = self.measured.shareable_gpu(part.devices)
            {
                plan.remaining_rooms.take(gpu, part.gpu_share_mib);
            }
            plan.allotments.push((index, allotment));
        }
        plan
    }

    /// The result for `request` if it comes after all requests in `plan`.
    pub(super) fn compute_allotment(&self, now: Timestamp, plan: &Plan, request: &Request) -> Allotment {
        let demand = &match self.permitted_demand(now, plan, request) {
            Ok(demand) => demand,
            Err(reason) => {
                return Allotment {
                    wait_reason: Some(reason),
                    available: plan.remaining,
                    withheld_resources: Pool::default(),
                    is_set_aside: false,
                };
            }
        };
        let available = plan.remaining_rooms.pool_for(demand, plan.remaining);

        let wait_reason = available.shortage_reason(demand).map(|_| plan.explain_shortage(demand));

        // A request that can start always withholds its part. Withholding for any other request keeps resources idle,
        // so it needs the permission of `may_set_aside_for`.
        let can_start = wait_reason.is_none() && !request.intent.is_probe;
        let wants_set_aside = request.intent.set_aside || wait_reason.is_none();
        let should_withhold = can_start || wants_set_aside && self.may_set_aside_for(now, request);
        let withheld_resources = if should_withhold { self.allocate(available, demand) } else { Pool::default() };
        Allotment {
            wait_reason,
            available,
            withheld_resources,
            is_set_aside: !can_start && withheld_resources != Pool::default(),
        }
    }

    /// Whether resources may stay idle for `request`. Setting aside must not be paused on this host, the request must
    /// fit once all jobs with reservations have ended, and its user must not have used up the allowance (*credit*) for
    /// wasted GPU time.
    pub(super) fn may_set_aside_for(&self, now: Timestamp, request: &Request) -> bool {
        // A job that has not started has no memory to free.
        let held_grants = self.grants.iter().filter(|grant| grant.holder.is_some());
        let held_memory_mib = held_grants.map(|grant| grant.memory_mib.max(grant.pending_allocation_mib));
        // Until this time, running jobs may still be restoring their reservations after a restart of the daemon.
        let restored_at = self.started_at.after(RESTART_GRACE_PERIOD);
        let attainable_resources = Pool {
            devices: self.measured.usable_gpu_mask(self.reserved_gpus(), restored_at) | Claim::JOB_SLOT,
            gpu_share_mib: 0,
            cpus: self.measured.usable_cpus(),
            memory_mib: self.measured.host.memory_total_mib,
            free_memory_mib: held_memory_mib.fold(self.measured.host.memory_available_mib, u32::saturating_add),
        };

        !self.set_aside_limiter.is_paused()
            && attainable_resources.shortage_reason(&request.demand).is_none()
            && !self.credits.is_exhausted(now, &request.user)
    }

    /// What `pool` lacks for `demand`, as the largest fraction of any of the host's resources. Lacking 1 of 4 GPUs and
    /// 4 of 32 CPUs gives 0.25.
    pub(super) fn missing_resource_share(&self, pool: Pool, demand: &Demand) -> f64 {
        let memory_mib = demand.memory_mib.saturating_sub(pool.memory_mib);
        self.measured.dominant_share(Holdings {
            gpus: demand.gpu_count().saturating_sub((pool.devices & demand.fitting).count_ones()).into(),
            cpus: demand.cpus.saturating_sub(pool.cpus),
            memory_mib: memory_mib.max(demand.free_memory_mib.saturating_sub(pool.free_memory_mib)),
            ..Holdings::default()
        })
    }

    /// What `request` may get, or why it must wait regardless of how much is free.
    fn permitted_demand(&self, now: Timestamp, plan: &Plan, request: &Request) -> Result<Demand, WaitReason> {
        let exceeds_time_limit = (request.time_limit_seconds.zip(self.limits.max_job_time_seconds))
            .is_some_and(|(requested, limit)| requested > limit);
        if request.is_placeholder || exceeds_time_limit {
            return Err(WaitReason::NoEligibleHost);
        }
        if !request.demand.has_gpus() {
            return Ok(request.demand);
        }

        let demand = self.restrict_to_gpu_limit(plan, request).ok_or(WaitReason::UserLimit)?;

        // A user who has used up the credit for wasted GPU time gets no further GPUs while an earlier grant still
        // awaits its job.
        let is_throttled = self.credits.is_exhausted(now, &request.user)
            && self.grants.iter().any(|grant| {
                grant.holder.is_none() && grant.gpu_mask() != 0 && grant.claimant.as_ref() == Some(&request.user)
            });
        if is_throttled { Err(WaitReason::EarlierJobs) } else { Ok(demand) }
    }

    /// Applies `max_gpus_per_user` to `request`, counting its user's grants and earlier requests in `plan`. A user at
    /// the limit can get only further shares of the user's own GPUs. Returns `None` if there is no such way.
    fn restrict_to_gpu_limit(&self, plan: &Plan, request: &Request) -> Option<Demand> {
        let Some(limit) = self.limits.max_gpus_per_user else { return Some(request.demand) };

        let mut own_gpu_mask = self.usage.gpus_held_by(&request.user);
        let mut gpu_count = request.demand.gpu_count();
        for (index, allotment) in &plan.allotments {
            let earlier = &self.queue.entries[*index].request;
            if earlier.user != request.user {
                continue;
            }

            own_gpu_mask |= allotment.withheld_resources.devices & ALL_GPUS_MASK;
            // An earlier request that waits at the limit counts in full if it has chosen this host. Otherwise the
            // user's smaller jobs would keep overtaking it, and it would never get below the limit.
            if earlier.intent.set_aside
                && allotment.wait_reason == Some(WaitReason::UserLimit)
                && !self.is_larger_than_gpu_limit(earlier)
            {
                gpu_count += earlier.demand.gpu_count();
            }
        }

        if own_gpu_mask.count_ones() + gpu_count <= limit.into() {
            return Some(request.demand);
        }
        let fitting = plan.remaining_rooms.gpus_that_fit(&request.demand) & own_gpu_mask;
        (fitting != 0).then_some(Demand { fitting, ..request.demand })
    }

    /// Whether `request` would exceed `max_gpus_per_user` even if its user held nothing.
    pub(super) fn is_larger_than_gpu_limit(&self, request: &Request) -> bool {
        self.limits.max_gpus_per_user.is_some_and(|limit| request.demand.gpu_count() > limit.into())
    }

    /// What no grant and no other work uses.
    pub(super) fn free_pool(&self, idle_gpu_mask: u32) -> Pool {
        let measured = Pool {
            devices: idle_gpu_mask & !self.measured.other_network_gpu_mask | Claim::JOB_SLOT,
            gpu_share_mib: 0,
            cpus: self.measured.usable_cpus(),
            memory_mib: self.measured.host.memory_total_mib,
            free_memory_mib: self.measured.host.memory_available_mib,
        };

        self.grants.iter().fold(measured, |pool, grant| {
            pool.without(Pool {
                devices: grant.devices,
                gpu_share_mib: grant.gpu_share_mib,
                cpus: grant.cpus,
                memory_mib: grant.memory_mib,
                free_memory_mib: grant.pending_allocation_mib,
            })
        })
    }
}
