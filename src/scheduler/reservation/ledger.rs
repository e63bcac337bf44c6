//! The ledger of this host's GPUs, CPUs and memory, which decides who may use them.
//!
//! A command that needs resources (a *waiter*) sends *claims* until the ledger answers with a *grant*. A grant starts
//! out *unclaimed*, and expires unless it is taken over by a *holder*: a process on this host that accompanies the job.
//! It then lasts until the holder releases it or dies.
//!
//! Every change first accounts for the time that has passed, and ends with a new plan of which waiter gets what. The
//! plan may *set resources aside*, which keeps them idle until a large request has all that it needs.

mod claims;
mod credit;
mod gpu_processes;
mod gpu_shares;
mod grant;
mod holds;
mod measurements;
mod plan;
mod queue;
mod request;
mod set_aside;
#[cfg(test)]
mod tests;
mod usage;
mod views;

use std::collections::VecDeque;
use std::time::Duration;

use credit::GpuTimeCredits;
use gpu_processes::GpuProcesses;
use grant::Grant;
pub use grant::ReservationOwner;
use measurements::Measurements;
pub use measurements::{HostSample, OtherNetworkLocks};
use plan::{Plan, Pool};
use queue::Queue;
use request::Demand;
use set_aside::{SetAsideRequest, SetAsideTimeLimiter};
use usage::{Holdings, UsageAccounts};
pub use views::{GrantedGpuMasks, RunningJob};

use crate::model::Timestamp;
use crate::model::gpu_share::ShareableGpu;
use crate::model::reservation::RequestId;

/// Lifetime of a grant whose claim announced no holder.
pub const UNUSED_GRANT_LIFETIME: Duration = Duration::from_secs(30);

/// Time for a holder to arrive: sshd's default `LoginGraceTime`, which bounds a password prompt.
pub const JOB_START_TIMEOUT: Duration = Duration::from_mins(2);

/// For this long after the daemon starts, it grants no GPUs, CPUs or memory, so that running jobs can restore their
/// reservations. Their holders renew every second.
pub const RESTART_GRACE_PERIOD: Duration = Duration::from_secs(5);

/// A job is assumed to have allocated its memory this long after its start.
const MEMORY_RAMP_UP_TIME: Duration = Duration::from_secs(60);

/// Number of finished requests remembered, so that a delayed claim does not revive one.
const FINISHED_REQUESTS_MAX: usize = 256;

/// The administrator's limits for this host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HostLimits {
    /// The most GPUs that one user can hold.
    pub max_gpus_per_user: Option<u8>,
    /// The longest time limit that a job can have.
    pub max_job_time_seconds: Option<u32>,
}

/// Grants and waiters of one host.
#[derive(Clone, Debug)]
pub struct ReservationLedger {
    limits: HostLimits,
    shares_user_names: bool,
    measured: Measurements,
    gpu_processes: GpuProcesses,
    needs_sample: bool,
    started_at: Timestamp,
    updated_at: Timestamp,
    /// Until this time, waiters get no GPUs, CPUs or memory, so that a holder whose grant was lost can ask again first.
    late_holder_priority_until: Timestamp,
    grants: Vec<Grant>,
    queue: Queue,
    /// One *allotment* per waiter: whether it can be served, and what it keeps from those behind it. It refers to
    /// `queue` by index, so it is outdated between `advance` and `replan`.
    plan: Plan,
    finished_requests: VecDeque<u64>,
    /// Each user's current and recent share of the host. The queue serves the lowest share first.
    usage: UsageAccounts,
    /// The GPU time that each user may still waste. Nothing is set aside for a user who has none left.
    credits: GpuTimeCredits,
    /// Counts how long resources have been set aside in vain. At a limit, initially 12 hours, it pauses all setting
    /// aside.
    set_aside_limiter: SetAsideTimeLimiter,
}

impl ReservationLedger {
    /// Creates the ledger of a daemon that starts at `now`.
    #[must_use]
    pub fn new(now: Timestamp) -> Self {
        Self {
            limits: HostLimits::default(),
            shares_user_names: true,
            measured: Measurements::default(),
            gpu_processes: GpuProcesses::default(),
            needs_sample: false,
            started_at: now,
            updated_at: now,
            late_holder_priority_until: now,
            grants: Vec::new(),
            queue: Queue::default(),
            plan: Plan::default(),
            finished_requests: VecDeque::new(),
            usage: UsageAccounts::default(),
            credits: GpuTimeCredits::default(),
            set_aside_limiter: SetAsideTimeLimiter::default(),
        }
    }

    /// Sets the limits for later grants.
    pub fn set_limits(&mut self, limits: HostLimits) {
        self.limits = limits;
    }

    /// The limits in force.
    #[must_use]
    pub fn limits(&self) -> HostLimits {
        self.limits
    }

    /// Decides whether [`ReservationLedger::reservations`] names the holders.
    pub fn set_user_name_sharing(&mut self, shares_user_names: bool) {
        self.shares_user_names = shares_user_names;
    }

    /// Records the GPUs that can be divided into shares. They are a part of the sample that is recorded next.
    pub fn set_shareable_gpus(&mut self, gpus: Vec<ShareableGpu>) {
        self.measured.shareable_gpus = gpus;
    }

    /// Records a sample: the GPUs that exist and those that are idle, with one bit per GPU.
    pub fn record_gpu_sample(&mut self, now: Timestamp, (installed_gpu_mask, idle_gpu_mask): (u32, u32)) {
        self.advance(now);
        self.measured.record_gpus(now, installed_gpu_mask, idle_gpu_mask);
        self.gpu_processes.record_jobs_at_sample(self.gpu_jobs().collect());
        self.needs_sample = false;
        for grant in self.grants.iter_mut().filter(|grant| grant.devices & installed_gpu_mask & !idle_gpu_mask != 0) {
            grant.last_busy_at = Some(now);
        }
        self.replan(now);
    }

    /// Records a new sample of the CPUs and memory.
    pub fn record_host_sample(&mut self, now: Timestamp, sample: HostSample) {
        self.advance(now);
        self.measured.record_host(now, sample);
        for grant in &mut self.grants {
            if grant.holder.as_ref().is_some_and(|holder| now.since(holder.arrived_at) >= MEMORY_RAMP_UP_TIME) {
                grant.pending_allocation_mib = 0;
            }
        }
        self.replan(now);
    }

    /// Records the GPUs that other peermon networks on this machine have reserved, and drops unclaimed grants of them.
    pub fn set_other_network_gpus(&mut self, now: Timestamp, gpu_mask: u32) {
        self.advance(now);
        // GPUs that another network has just given up count as released, and a new sample must show whether they are
        // idle.
        let unlocked_gpu_mask = std::mem::replace(&mut self.measured.other_network_gpu_mask, gpu_mask) & !gpu_mask;
        if unlocked_gpu_mask != 0 {
            self.measured.record_release(now, unlocked_gpu_mask);
            self.needs_sample = true;
        }

        self.grants.retain(|grant| grant.holder.is_some() || grant.gpu_mask() & gpu_mask == 0);
        self.replan(now);
    }

    /// Records what else the locks of those networks show.
    pub fn set_other_network_locks(&mut self, now: Timestamp, locks: OtherNetworkLocks) {
        self.advance(now);
        self.measured.other_network_locks = locks;
        self.replan(now);
    }

    /// Adds `duration` to the users' shares and the idle times, but expires nothing. Simulations use this to skip a
    /// time in which no grant, waiter or sample changes.
    pub fn fast_forward(&mut self, duration: Duration) {
        self.account_elapsed_time(duration);
        self.replan(self.updated_at);
    }

    /// Whether a sample has been needed since the last call.
    pub fn take_gpu_sample_request(&mut self) -> bool {
        std::mem::take(&mut self.needs_sample)
    }

    /// Whether the sensor has reported GPUs since the daemon started.
    #[must_use]
    pub fn has_gpu_sample(&self) -> bool {
        self.measured.gpus_sampled_at.is_some()
    }

    /// Whether no timer is needed.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.grants.is_empty() && !self.needs_sample && self.queue.active_requests().next().is_none()
    }

    /// Accounts for the time since the last change, and expires grants and silent waiters.
    fn advance(&mut self, now: Timestamp) {
        if self.updated_at < now {
            let elapsed = now.since(std::mem::replace(&mut self.updated_at, now));
            self.account_elapsed_time(elapsed);
            self.queue.expire(now);
        }
        self.end_grants(now, |grant| grant.has_expired(now));
    }

    fn account_elapsed_time(&mut self, elapsed: Duration) {
        self.usage.advance(elapsed);
        self.measured.advance(elapsed, self.reserved_resources().cpus.into());

        // Tell the limiter whether resources were idle, and for which request. If there are several, only the first
        // counts. The limiter uses the request's size and the busy GPUs that it awaits to decide when to relax again.
        let first_set_aside_allotment = self.plan.allotments.iter().find(|(_, allotment)| allotment.is_set_aside);
        let set_aside_request = first_set_aside_allotment.map(|(index, allotment)| {
            let demand = &self.queue.entries[*index].request.demand;
            let busy_gpus = demand.fitting & self.measured.installed_gpu_mask & !self.plan.free.devices;
            SetAsideRequest {
                // An empty pool lacks everything, so this is the whole request: 0.75 for 3 of 4 GPUs.
                share: self.missing_resource_share(Pool::default(), demand),
                awaited_gpu_mask: if allotment.available.lacks_devices(demand) { busy_gpus } else { 0 },
            }
        });
        // Remember the request's idle time, which the limiter forgives if the job arrives.
        if let Some((index, _)) = first_set_aside_allotment {
            self.queue.entries[*index].set_aside_time += elapsed;
        }
        self.set_aside_limiter.advance(elapsed, set_aside_request);

        for (index, allotment) in &self.plan.allotments {
            let entry = &mut self.queue.entries[*index];
            // A waiter that asks for setting aside, but gets nothing for 12 hours, is told to choose another host.
            let is_waiting_for_set_aside = entry.request.intent.set_aside && !allotment.is_set_aside;
            entry.set_aside_wait_time =
                if is_waiting_for_set_aside { entry.set_aside_wait_time + elapsed } else { Duration::ZERO };
            // The limiter forgets its idle time when it pauses, so none is left to refund when the job starts.
            if self.set_aside_limiter.is_paused() {
                entry.set_aside_time = Duration::ZERO;
            }
        }
    }

    /// Updates the users' shares and the set-aside limiter from the current grants, and then makes a new plan.
    fn replan(&mut self, now: Timestamp) {
        self.update_usage();
        self.set_aside_limiter.record_free_gpus(self.free_pool(self.measured.idle_gpu_mask).devices);
        self.plan = self.make_plan(now, self.measured.idle_gpu_mask);
    }

    fn update_usage(&mut self) {
        let holdings: Vec<Holdings> =
            self.grants.iter().map(|grant| grant.holdings(self.charged_gpus(grant))).collect();
        let grants = self.grants.iter().zip(holdings).filter(|(grant, _)| !grant.is_empty());
        let holdings_by_user = grants.flat_map(|(grant, held)| grant.charged_users().map(move |user| (user, held)));
        self.usage.set_holdings(holdings_by_user, |held| self.measured.dominant_share(held));
    }

    /// Whether the holders have had time to return after a restart, and the samples that `demand` needs are there.
    fn has_fresh_data_for(&self, now: Timestamp, demand: &Demand) -> bool {
        let is_past_restart_grace = now.since(self.started_at) >= RESTART_GRACE_PERIOD;
        (!demand.has_gpus() || is_past_restart_grace && self.measured.has_recent_gpu_sample(now))
            && (!demand.needs_cpus_or_memory() || is_past_restart_grace && self.measured.host_sampled_at.is_some())
    }

    /// Whether a waiter with `demand` can be served now, if it fits.
    fn is_ready_for(&self, now: Timestamp, demand: &Demand) -> bool {
        let has_late_holder_priority =
            now < self.late_holder_priority_until && (demand.has_gpus() || demand.needs_cpus_or_memory());
        self.has_fresh_data_for(now, demand) && !has_late_holder_priority
    }

    fn mark_request_finished(&mut self, request: u64) {
        // A job that claimed nothing has a random number, for which no delayed claim can arrive.
        if RequestId::decode(request).is_some() && !self.finished_requests.contains(&request) {
            self.finished_requests.truncate(FINISHED_REQUESTS_MAX - 1);
            self.finished_requests.push_front(request);
        }
    }

    /// Removes the selected grants. After a job that held GPUs or memory, a new sample is requested to show them free.
    /// If a grant had no holder and its GPUs were never seen in use, its user's credit pays for the wasted time.
    fn end_grants(&mut self, now: Timestamp, has_ended: impl Fn(&Grant) -> bool) {
        let ended_grants: Vec<Grant> = self.grants.extract_if(.., |grant| has_ended(grant)).collect();
        for grant in ended_grants {
            if grant.holder.is_some() {
                self.measured.record_release(now, grant.gpu_mask());
                self.needs_sample |= grant.gpu_mask() != 0 || grant.memory_mib > 0;
                self.mark_request_finished(grant.request);
            } else if grant.last_busy_at.is_none()
                && let Some(user) = &grant.claimant
            {
                let seconds = now.min(grant.expires_at).since(grant.granted_at).as_secs_f64();
                self.credits.charge(now, user, f64::from(grant.gpu_mask().count_ones()) * seconds);
            }
        }
    }
}
