//! Keeps a job's GPUs, CPUs and memory reserved for as long as the job runs.
//!
//! The ledger *grants* resources before a job starts. A process that accompanies the job on this host, its *holder*,
//! then asks every second to keep them. There are three cases:
//!
//! - The ledger knows the grant, so the holder takes it over or renews it.
//! - The job has not started, and its grant has expired or was lost. It needs free resources.
//! - The job is running but unknown, usually because the daemon has restarted.
//!
//! `advance` expires grants and silent waiting requests. `replan` decides what each waiting request could get.

use std::time::Duration;

use super::grant::{Grant, Holder, ReservationOwner};
use super::plan::Pool;
use super::queue::QueueEntry;
use super::request::{ALL_GPUS_MASK, Demand};
use super::{MEMORY_RAMP_UP_TIME, RESTART_GRACE_PERIOD, ReservationLedger};
use crate::model::job::{HostedJob, Resources};
use crate::model::reservation::{HoldReservationAnswer, HoldReservationRequest};
use crate::model::{Claim, Timestamp};

/// A holder whose process cannot be watched (TCP, another PID namespace) must renew within this time.
const LEASE_DURATION: Duration = Duration::from_secs(10);

/// If a holder that has lost its grant is told to ask again, waiting requests get no resources for this long.
const LATE_HOLDER_PRIORITY_PERIOD: Duration = Duration::from_millis(500);

/// For this long after the daemon starts, a job that is older than the daemon is restored ahead of all waiting
/// requests.
const JOB_RESTORE_PERIOD: Duration = Duration::from_mins(2);

/// While a share is held, each renewal asks for a sample that is at most this old, so that a job that exceeds its share
/// is found before its neighbours fail. A job with whole GPUs asks once, because other users' processes in the first
/// sample after its arrival may stay.
const WATCHED_GPU_SAMPLE_AGE_MAX: Duration = Duration::from_millis(900);

/// Bounds the memory that one local user can make the daemon use.
pub(super) const HOLDS_PER_USER_MAX: usize = 1_024;

/// A reservation has two processes: the command and its holder.
const PROCESSES_PER_RESERVATION_MAX: usize = 2;

impl ReservationLedger {
    /// Takes over, renews or restores the reservation of `job`, which may be empty. A running job without GPUs sets
    /// `active_gpu_mask` to [`Claim::JOB_SLOT`].
    pub fn hold(
        &mut self,
        now: Timestamp,
        hold: HoldReservationRequest,
        owner: ReservationOwner,
        job: HostedJob,
    ) -> HoldReservationAnswer {
        self.advance(now);
        self.needs_sample |= hold.count > 0 && !self.measured.has_recent_gpu_sample(now);
        if let Some(sampled_at) = self.measured.gpus_sampled_at
            && now.since(sampled_at) > WATCHED_GPU_SAMPLE_AGE_MAX
        {
            let predates_job = hold.count > 0 && now.since(sampled_at).as_secs_f64() > hold.age_seconds.into();
            self.needs_sample |= predates_job || job.resources.gpu_share_mib > 0;
        }

        let answer = match self.find_or_make_grant(now, hold, &owner, job.resources) {
            Ok(index) => self.register_holder(now, index, owner, job),
            Err(answer) => answer,
        };
        self.replan(now);
        answer
    }

    /// Ends a reservation that user `uid` holds.
    pub fn release_reservation(&mut self, now: Timestamp, request: u64, uid: u32) {
        self.advance(now);
        self.end_grants(now, |grant| grant.request == request && grant.is_held_by(uid));
        self.replan(now);
    }

    /// Runs the timers, and ends the reservations whose processes have all died.
    pub fn end_dead_reservations(&mut self, now: Timestamp, is_alive: impl Fn(u32) -> bool) {
        for grant in &mut self.grants {
            if let Some(holder) = grant.holder.as_mut().filter(|holder| !holder.processes.is_empty()) {
                holder.processes.retain(|pid| is_alive(*pid));
                // The grant expires now if that was the last process. The ledger ignores this time while one is left.
                grant.expires_at = now;
            }
        }

        self.advance(now);
        self.replan(now);
    }

    fn find_or_make_grant(
        &mut self,
        now: Timestamp,
        hold: HoldReservationRequest,
        owner: &ReservationOwner,
        resources: Resources,
    ) -> Result<usize, HoldReservationAnswer> {
        // `active_gpu_mask` is zero until the job starts. It then has the job's GPUs, or `JOB_SLOT` if there are none.
        // A running job may take over a grant without a holder only if the GPUs are the same.
        //
        // A grant of `JOB_SLOT` is never held. In a grant, that bit only makes jobs that reserve nothing start one at
        // a time.
        let matches_request = |grant: &Grant| {
            grant.request == hold.request
                && grant.devices & Claim::JOB_SLOT == 0
                && (grant.holder.is_some()
                    || hold.active_gpu_mask == 0
                    || hold.active_gpu_mask & ALL_GPUS_MASK == grant.devices)
        };
        if let Some(index) = self.grants.iter().position(matches_request) {
            return Ok(index);
        }

        if self.grants.iter().filter(|grant| grant.is_held_by(owner.uid)).count() >= HOLDS_PER_USER_MAX {
            return Err(HoldReservationAnswer::Unavailable);
        }

        let demand = Demand {
            fitting: hold.acceptable_gpus & ALL_GPUS_MASK,
            count: hold.count,
            gpu_share_mib: if hold.count == 1 && hold.active_gpu_mask.count_ones() <= 1 {
                resources.gpu_share_mib
            } else {
                0
            },
            cpus: resources.cpus.into(),
            memory_mib: resources.memory_mib,
            free_memory_mib: resources.memory_mib,
        };
        let allocation = if hold.active_gpu_mask == 0 {
            self.admit_job_without_grant(now, hold, owner, &demand)?
        } else {
            self.restore_running_job(now, hold, &demand)?
        };

        let granted_at = now.before(Duration::from_secs(hold.age_seconds.into()));
        self.grants.push(Grant::new(hold.host, hold.request, allocation, granted_at));
        Ok(self.grants.len() - 1)
    }

    /// Finds resources for a job that has not started and has no grant. It goes before the waiters only if its grant has
    /// expired or may have been lost in a restart.
    fn admit_job_without_grant(
        &mut self,
        now: Timestamp,
        hold: HoldReservationRequest,
        owner: &ReservationOwner,
        demand: &Demand,
    ) -> Result<Pool, HoldReservationAnswer> {
        if demand.count == 0 && !demand.needs_cpus_or_memory() {
            return Ok(Pool::default());
        }

        // A user at the limit can get only further shares of the user's own GPUs.
        let own_gpu_mask = owner.name.as_ref().map_or(0, |name| self.usage.gpus_held_by(name));
        let gpu_count = own_gpu_mask.count_ones() + demand.gpu_count();
        let is_at_limit =
            demand.has_gpus() && self.limits.max_gpus_per_user.is_some_and(|limit| gpu_count > limit.into());
        let demand = &Demand { fitting: demand.fitting & if is_at_limit { own_gpu_mask } else { u32::MAX }, ..*demand };

        let may_skip_queue = now.since(self.started_at) < RESTART_GRACE_PERIOD + LATE_HOLDER_PRIORITY_PERIOD
            || self.queue.entries.iter().any(|entry| entry.was_granted && entry.request.id.encode() == hold.request);
        // `free` ignores the waiting requests, and `remaining` is what they leave.
        let available_pool_for = |idle_gpu_mask| {
            let plan = self.make_plan(now, idle_gpu_mask);
            let (pool, rooms) =
                if may_skip_queue { (plan.free, plan.free_rooms) } else { (plan.remaining, plan.remaining_rooms) };
            rooms.pool_for(demand, pool)
        };
        let pool = available_pool_for(self.measured.idle_gpu_mask);
        // `has_fresh_data_for` is false if a sample that this demand needs is missing. It is also false in the daemon's
        // first 5 s, while running jobs restore their reservations.
        if pool.shortage_reason(demand).is_none() && self.has_fresh_data_for(now, demand) {
            return Ok(self.allocate(pool, demand));
        }

        // If a new sample could make the job fit, request one and answer `NotReady`. Otherwise refuse.
        let lacks_host_sample = demand.needs_cpus_or_memory() && self.measured.host_sampled_at.is_none();
        if !lacks_host_sample
            && available_pool_for(self.measured.possibly_idle_gpu_mask(now)).shortage_reason(demand).is_some()
        {
            return Err(HoldReservationAnswer::Unavailable);
        }

        if may_skip_queue {
            self.late_holder_priority_until = now.after(LATE_HOLDER_PRIORITY_PERIOD);
        }
        self.needs_sample = true;
        Err(HoldReservationAnswer::NotReady)
    }

    /// Returns what a running job that the ledger does not know may keep.
    ///
    /// Any local user can claim to have such a job. Except after a restart, it therefore gets only GPUs that are in use or
    /// that nobody wants, and its CPUs and memory only if they fit and nobody waits for any.
    fn restore_running_job(
        &mut self,
        now: Timestamp,
        hold: HoldReservationRequest,
        demand: &Demand,
    ) -> Result<Pool, HoldReservationAnswer> {
        let devices = hold.active_gpu_mask & ALL_GPUS_MASK;
        let uptime = now.since(self.started_at);
        // The extra second allows for the rounding of the age.
        let predates_daemon = u64::from(hold.age_seconds) + 1 >= uptime.as_secs();
        let is_in_restore_period = uptime < RESTART_GRACE_PERIOD || uptime < JOB_RESTORE_PERIOD && predates_daemon;

        // Refuse the job if the holders of its GPUs leave no room. After the restore period, also refuse it if one may
        // be idle and is wanted: a waiting request could use it, or it is granted to a job that has not arrived.
        //
        // A GPU may be idle if the last sample says so, if the driver may still be releasing it, or if there is no
        // recent sample.
        let awaited = self.queue.active_requests().fold(0, |all, other| all | other.demand.fitting);
        let unclaimed_grants = self.grants.iter().filter(|grant| grant.holder.is_none());
        let wanted = unclaimed_grants.fold(awaited, |all, grant| all | grant.devices);
        let contested_gpu_mask =
            if is_in_restore_period { 0 } else { wanted & self.measured.possibly_idle_gpu_mask(now) };
        if devices & contested_gpu_mask != 0 || !self.fits_beside_holders(devices, demand) {
            return Err(HoldReservationAnswer::Unavailable);
        }

        // Drop the grants without a holder that share this job's GPUs, because a running job outranks one that has not
        // started. Drop this request's own old grant too, unless it is only the job slot.
        self.grants.retain(|grant| {
            let is_superseded = grant.request == hold.request && grant.devices != Claim::JOB_SLOT;
            grant.holder.is_some() || grant.devices & devices == 0 && !is_superseded
        });

        let gpus =
            Pool { devices, gpu_share_mib: if devices == 0 { 0 } else { demand.gpu_share_mib }, ..Pool::default() };
        let reserved = self.reserved_resources();
        let are_cpus_and_memory_free = !self.queue.active_requests().any(|other| other.demand.needs_cpus_or_memory())
            && u32::from(reserved.cpus) + demand.cpus <= self.measured.host.cores.into()
            && reserved.memory_mib.saturating_add(demand.memory_mib) <= self.measured.host.memory_total_mib;
        if !is_in_restore_period && !are_cpus_and_memory_free {
            return Ok(gpus);
        }

        self.measured.record_restored_cpus(demand.cpus);
        // `free_memory_mib` is kept back from the measured free memory, because the job may not have allocated it yet.
        let is_still_allocating_memory = Duration::from_secs(hold.age_seconds.into()) < MEMORY_RAMP_UP_TIME;
        let free_memory_mib = if is_still_allocating_memory { demand.memory_mib } else { 0 };
        Ok(Pool { cpus: demand.cpus, memory_mib: demand.memory_mib, free_memory_mib, ..gpus })
    }

    fn register_holder(
        &mut self,
        now: Timestamp,
        index: usize,
        owner: ReservationOwner,
        job: HostedJob,
    ) -> HoldReservationAnswer {
        let holdings = self.grants[index].holdings(self.charged_gpus(&self.grants[index]));
        let grant = &mut self.grants[index];
        let is_new_holder = grant.holder.is_none();
        let holder = grant.holder.get_or_insert_with(|| Holder {
            owner: owner.clone(),
            job: job.clone(),
            processes: Vec::new(),
            arrived_at: now,
            foreign_pids: Vec::new(),
        });
        if holder.owner.uid != owner.uid {
            return HoldReservationAnswer::Unavailable;
        }

        let new_process = owner.pid.filter(|pid| !holder.processes.contains(pid));
        holder.processes.extend(new_process);
        holder.processes.truncate(PROCESSES_PER_RESERVATION_MAX);
        holder.owner = ReservationOwner { name: owner.name.or(holder.owner.name.take()), ..owner };
        holder.job = job;
        grant.expires_at = now.after(LEASE_DURATION);

        // The job has arrived, so its request leaves the queue. Resources may have been kept idle while it waited. That
        // time was not wasted, so it is taken off the host's account of wasted time.
        let is_fulfilled_entry = |entry: &mut QueueEntry| is_new_holder && entry.request.id.encode() == grant.request;
        for entry in self.queue.entries.extract_if(.., is_fulfilled_entry) {
            if !entry.set_aside_time.is_zero() {
                self.set_aside_limiter.record_start(self.measured.dominant_share(holdings), entry.set_aside_time);
            }
        }

        let idle_seconds = grant.gpu_idle_seconds(self.measured.gpus_sampled_at).unwrap_or(0);
        HoldReservationAnswer::Held { devices: grant.gpu_mask(), idle_seconds }
    }
}
