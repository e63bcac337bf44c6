//! The ledger of GPU reservations on this host.
//!
//! A grant starts out *unclaimed* and expires unless a holder takes it over. It then lasts until the holder releases it or
//! dies. Waiters are served in order of arrival, and free GPUs are set aside for an earlier request that needs more of them.
//!
//! A waiter whose other conditions (low load, say) are not met yet queues with an empty mask. A later waiter is served only
//! after that one has asked again, which gives it the first chance.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::time::Duration;

use super::credit::GpuTimeCredits;
use crate::model::reservation::{
    HoldReservationAnswer, HoldReservationRequest, RETRY_SOON_BIT, RequestId, expects_holder, lowest_set_bits,
};
use crate::model::{Claim, ClaimAnswer, NodeId, Timestamp};

/// Lifetime of a grant that gets no holder.
pub const UNUSED_GRANT_LIFETIME: Duration = Duration::from_secs(30);

/// Time for a holder to arrive: sshd's default `LoginGraceTime`, which bounds a password prompt.
pub const JOB_START_TIMEOUT: Duration = Duration::from_secs(120);

/// Lifetime of a grant without GPUs. By then the job shows in the host's load.
const NON_GPU_GRANT_LIFETIME: Duration = Duration::from_secs(10);

/// No GPU is granted for this long after a start. Holders renew every second.
pub const RESTART_GRACE_PERIOD: Duration = Duration::from_secs(5);

/// A holder whose process cannot be watched (TCP, another PID namespace) must renew within this time.
const LEASE_DURATION: Duration = Duration::from_secs(10);

/// Maximum age of the sample on which a grant is based.
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(5);

/// A driver can take this long to report a GPU as free after its job has ended.
const DRIVER_RELEASE_DELAY_MAX: Duration = Duration::from_millis(1_500);

/// A late holder that was told to ask again has precedence for this long.
const LATE_JOB_PRIORITY_PERIOD: Duration = Duration::from_millis(500);

/// A silent waiter is skipped after the first period and loses its position after the second.
const WAITER_INACTIVITY_TIMEOUT: Duration = Duration::from_secs(10);
const QUEUE_POSITION_LIFETIME: Duration = Duration::from_secs(900);

/// Queue limits, per requesting host and in total. Further waiters join as room becomes available.
const WAITERS_PER_HOST_MAX: usize = 256;
const WAITERS_MAX: usize = 1_024;

/// Bounds what local users can add by restoring reservations. A host has at most 16 GPUs.
const RESERVATIONS_PER_USER_MAX: usize = 32;

/// A reservation has two processes: the command and its holder.
const PROCESSES_PER_RESERVATION_MAX: usize = 2;

/// Number of finished requests remembered, so that a delayed claim does not revive one.
const FINISHED_REQUESTS_MAX: usize = 256;

const ALL_GPUS_MASK: u32 = Claim::JOB_SLOT - 1;

/// The local client that sent a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReservationOwner {
    /// Its user.
    pub uid: u32,
    /// Its process, if the daemon can see it.
    pub pid: Option<u32>,
    /// The user's name, if this host shares names.
    pub name: Option<String>,
}

/// Grants and waiters of one host.
#[derive(Clone, Debug)]
pub struct ReservationLedger {
    /// The GPUs that exist and those that are idle in the latest sample, as bits of [`Claim::fitting`].
    all_gpus: u32,
    free_gpus: u32,
    sampled_at: Option<Timestamp>,
    needs_gpu_sample: bool,
    /// Recently released GPUs, and until when a busy sample of them is not final.
    recently_released_gpus: (u32, Timestamp),
    restart_grace_end: Timestamp,
    late_job_priority_end: Timestamp,
    grants: Vec<GpuGrant>,
    queue: Vec<QueueEntry>,
    finished_requests: VecDeque<u64>,
    credits: GpuTimeCredits,
    last_update_time: Timestamp,
}

#[derive(Clone, Debug)]
struct GpuGrant {
    requester: NodeId,
    request: u64,
    gpu_mask: u32,
    granted_at: Timestamp,
    /// Applies unless the holder's processes are watched.
    expires_at: Timestamp,
    last_busy: Option<Timestamp>,
    holder: Option<ReservationHolder>,
}

#[derive(Clone, Debug)]
struct ReservationHolder {
    owner: ReservationOwner,
    processes: Vec<u32>,
    arrived_at: Timestamp,
}

#[derive(Clone, Copy, Debug)]
struct QueueEntry {
    requester: NodeId,
    claim: Claim,
    last_heard: Timestamp,
    /// When its mask stopped being empty.
    eligible_since: Timestamp,
    /// An inactive entry only preserves a position.
    is_active: bool,
    wake_up_sent: bool,
    /// GPU-seconds charged for GPUs set aside. They are refunded when a holder arrives.
    charged_gpu_seconds: f64,
}

impl QueueEntry {
    fn belongs_to(&self, requester: NodeId, request: u64) -> bool {
        let waiter = |request| RequestId::decode(request).map_or(request, |id| RequestId { attempt: 0, ..id }.encode());
        self.requester == requester && waiter(self.claim.request) == waiter(request)
    }
}

impl ReservationLedger {
    /// Creates the ledger of a daemon that starts at `now`.
    #[must_use]
    pub fn new(now: Timestamp) -> Self {
        Self {
            all_gpus: 0,
            free_gpus: 0,
            sampled_at: None,
            needs_gpu_sample: false,
            recently_released_gpus: (0, now),
            restart_grace_end: now.after(RESTART_GRACE_PERIOD),
            late_job_priority_end: now,
            grants: Vec::new(),
            queue: Vec::new(),
            finished_requests: VecDeque::new(),
            credits: GpuTimeCredits::default(),
            last_update_time: now,
        }
    }

    /// Records a sample: the GPUs that exist and those that are idle.
    pub fn record_gpu_sample(&mut self, now: Timestamp, (all_gpus, free_gpus): (u32, u32)) {
        self.charge_credits_and_expire_stale(now);
        (self.all_gpus, self.free_gpus, self.sampled_at, self.needs_gpu_sample) =
            (all_gpus, free_gpus, Some(now), false);
        self.recently_released_gpus.0 &= !free_gpus;
        for grant in self.grants.iter_mut().filter(|grant| grant.gpu_mask & all_gpus & !free_gpus != 0) {
            grant.last_busy = Some(now);
        }
    }

    /// Answers a claim from host `requester`. The answer is never `Open`, on which older clients start without a
    /// reservation.
    pub fn answer_claim(&mut self, now: Timestamp, requester: NodeId, claim: Claim) -> ClaimAnswer {
        self.charge_credits_and_expire_stale(now);
        if claim.count == 0 {
            self.cancel_claim(now, requester, claim);
            return ClaimAnswer::Given(0);
        }
        if let Some(grant) =
            self.grants.iter().find(|grant| grant.requester == requester && grant.request == claim.request)
        {
            return ClaimAnswer::Given(grant.gpu_mask);
        }
        if self.finished_requests.contains(&claim.request) {
            return ClaimAnswer::NotNow(0);
        }
        let position = self.enqueue_claim(now, requester, claim);
        let try_select_gpus = |idle: u32| {
            let (remaining, ahead) = self.gpus_left_by_earlier_waiters(now, position, claim, idle);
            (select_lowest_bits(claim.fitting & remaining, claim.count), ahead)
        };
        let wants_gpus = claim.fitting & ALL_GPUS_MASK != 0;
        let is_blocked = wants_gpus && (!self.can_grant_gpus(now) || self.is_requester_throttled(now, requester));
        let (gpu_mask, ahead) = try_select_gpus(self.free_gpus);
        let Some(gpu_mask) = gpu_mask.filter(|_| !is_blocked) else {
            let may_be_free_soon = try_select_gpus(self.possibly_free_gpus(now)).0.is_some();
            self.needs_gpu_sample |= may_be_free_soon && (gpu_mask.is_none() || !self.has_recent_sample(now));
            let settling_flag =
                if may_be_free_soon && RequestId::decode(claim.request).is_some() { RETRY_SOON_BIT } else { 0 };
            return ClaimAnswer::NotNow(ahead | settling_flag);
        };
        if let Some(position) = position {
            self.queue[position].is_active = false;
        }
        let lifetime = match (wants_gpus, expects_holder(claim.request)) {
            (false, _) => NON_GPU_GRANT_LIFETIME,
            (true, false) => UNUSED_GRANT_LIFETIME,
            (true, true) => JOB_START_TIMEOUT,
        };
        let (request, expires_at) = (claim.request, now.after(lifetime));
        self.grants.push(GpuGrant {
            requester,
            request,
            gpu_mask,
            granted_at: now,
            expires_at,
            last_busy: None,
            holder: None,
        });
        ClaimAnswer::Given(gpu_mask)
    }

    /// Lets a local holder take over, renew or restore a reservation.
    pub fn hold(
        &mut self,
        now: Timestamp,
        hold: HoldReservationRequest,
        owner: ReservationOwner,
    ) -> HoldReservationAnswer {
        self.charge_credits_and_expire_stale(now);
        self.needs_gpu_sample |= !self.has_recent_sample(now);
        if hold.running_on != 0 {
            // A running job outranks a grant whose job has not started. That job's holder will reserve again.
            let conflicts = |grant: &GpuGrant| grant.gpu_mask & hold.running_on != 0 || grant.request == hold.request;
            self.grants.retain(|grant| grant.holder.is_some() || !conflicts(grant));
        }
        let existing_grant_index =
            self.grants.iter().position(|grant| grant.request == hold.request && grant.gpu_mask <= ALL_GPUS_MASK);
        let index =
            match existing_grant_index.map_or_else(|| self.grant_gpus_without_queueing(now, hold, owner.uid), Ok) {
                Ok(index) => index,
                Err(answer) => return answer,
            };
        let grant = &mut self.grants[index];
        let holder = grant.holder.get_or_insert_with(|| ReservationHolder {
            owner: owner.clone(),
            processes: Vec::new(),
            arrived_at: now,
        });
        if holder.owner.uid != owner.uid {
            return HoldReservationAnswer::Unavailable;
        }
        let new_process = owner.pid.filter(|pid| !holder.processes.contains(pid));
        holder.processes.extend(new_process);
        holder.processes.truncate(PROCESSES_PER_RESERVATION_MAX);
        holder.owner = owner;
        grant.expires_at = now.after(LEASE_DURATION);
        for entry in self.queue.extract_if(.., |entry| entry.belongs_to(grant.requester, hold.request)) {
            self.credits.charge(now, entry.requester, -entry.charged_gpu_seconds);
        }
        // Only sampled time counts: a stopped sensor must not make a busy GPU look idle.
        let idle = self
            .sampled_at
            .map_or(Duration::ZERO, |sampled_at| sampled_at.since(grant.last_busy.unwrap_or(holder.arrived_at)));
        HoldReservationAnswer::Held {
            devices: grant.gpu_mask,
            idle_seconds: u32::try_from(idle.as_secs()).unwrap_or(u32::MAX),
        }
    }

    /// Ends a reservation that user `uid` holds.
    pub fn release_reservation(&mut self, now: Timestamp, request: u64, uid: u32) {
        self.charge_credits_and_expire_stale(now);
        self.end_grants(now, |grant| grant.request == request && grant.is_held_by(uid));
    }

    /// Ends the reservations whose processes have all died.
    pub fn end_dead_reservations(&mut self, now: Timestamp, is_alive: impl Fn(u32) -> bool) {
        for grant in &mut self.grants {
            if let Some(holder) = grant.holder.as_mut().filter(|holder| !holder.processes.is_empty()) {
                holder.processes.retain(|pid| is_alive(*pid));
                grant.expires_at = now;
            }
        }
        self.charge_credits_and_expire_stale(now);
    }

    /// Charges for GPUs set aside, and expires grants and silent waiters.
    pub fn charge_credits_and_expire_stale(&mut self, now: Timestamp) {
        let elapsed = now.since(self.last_update_time).min(WAITER_INACTIVITY_TIMEOUT).as_secs_f64();
        self.last_update_time = now;
        for (position, gpu_mask) in self.set_aside_gpus_by_waiter(now) {
            let gpu_seconds = f64::from((gpu_mask & ALL_GPUS_MASK).count_ones()) * elapsed;
            self.queue[position].charged_gpu_seconds += gpu_seconds;
            self.credits.charge(now, self.queue[position].requester, gpu_seconds);
        }
        self.end_grants(now, |grant| {
            grant.expires_at <= now && grant.holder.as_ref().is_none_or(|holder| holder.processes.is_empty())
        });
        self.queue.retain_mut(|entry| {
            let time_since_last_claim = now.since(entry.last_heard);
            entry.is_active &= time_since_last_claim <= WAITER_INACTIVITY_TIMEOUT;
            time_since_last_claim <= QUEUE_POSITION_LIFETIME
        });
        if self.recently_released_gpus.1 <= now {
            self.recently_released_gpus.0 = 0;
        }
    }

    /// Returns the waiters that can now be served, each once per claim that it sent.
    pub fn take_waiters_to_wake(&mut self, now: Timestamp) -> Vec<(NodeId, RequestId)> {
        let (can_grant_gpus, mut woken) = (self.can_grant_gpus(now), Vec::new());
        for (position, gpu_mask) in self.set_aside_gpus_by_waiter(now) {
            let QueueEntry { requester, claim, wake_up_sent, .. } = self.queue[position];
            if wake_up_sent || !(can_grant_gpus || gpu_mask == Claim::JOB_SLOT) {
                continue;
            }
            let (remaining, _) = self.gpus_left_by_earlier_waiters(now, Some(position), claim, self.free_gpus);
            if select_lowest_bits(claim.fitting & remaining, claim.count).is_some() {
                self.queue[position].wake_up_sent = true;
                woken.extend(RequestId::decode(claim.request).map(|id| (requester, id)));
            }
        }
        woken
    }

    /// Whether a sample has been needed since the last call.
    pub fn take_gpu_sample_request(&mut self) -> bool {
        std::mem::take(&mut self.needs_gpu_sample)
    }

    /// Whether the sensor has reported since the daemon started.
    #[must_use]
    pub fn has_gpu_sample(&self) -> bool {
        self.sampled_at.is_some()
    }

    /// Whether no timer is needed.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.grants.is_empty() && !self.needs_gpu_sample && !self.queue.iter().any(|entry| entry.is_active)
    }

    /// The GPUs, start time and user name of each reservation.
    pub fn reservations(&self) -> impl Iterator<Item = (u32, Timestamp, Option<&str>)> {
        self.grants.iter().filter(|grant| grant.gpu_mask & ALL_GPUS_MASK != 0).map(|grant| {
            let user = grant.holder.as_ref().and_then(|holder| holder.owner.name.as_deref());
            (grant.gpu_mask & ALL_GPUS_MASK, grant.granted_at, user)
        })
    }

    /// The number of requests waiting for GPUs.
    #[must_use]
    pub fn waiting_count(&self) -> usize {
        self.queue.iter().filter(|entry| entry.is_active && entry.claim.fitting & ALL_GPUS_MASK != 0).count()
    }

    /// Makes a grant for a holder that has none. A late holder has already had its turn, so it does not queue.
    fn grant_gpus_without_queueing(
        &mut self,
        now: Timestamp,
        hold: HoldReservationRequest,
        uid: u32,
    ) -> Result<usize, HoldReservationAnswer> {
        if self.grants.iter().filter(|grant| grant.is_held_by(uid)).count() >= RESERVATIONS_PER_USER_MAX {
            return Err(HoldReservationAnswer::Unavailable);
        }
        let select_gpus_from = |idle: u32| {
            select_lowest_bits(hold.acceptable_gpus & ALL_GPUS_MASK & self.ungranted_gpus(idle), hold.count)
        };
        let gpu_mask = match select_gpus_from(self.free_gpus) {
            _ if hold.running_on != 0 => hold.running_on,
            Some(gpu_mask) if self.restart_grace_end <= now && self.has_recent_sample(now) => gpu_mask,
            _ if select_gpus_from(self.possibly_free_gpus(now)).is_none() => {
                return Err(HoldReservationAnswer::Unavailable);
            }
            _ => {
                (self.late_job_priority_end, self.needs_gpu_sample) = (now.after(LATE_JOB_PRIORITY_PERIOD), true);
                return Err(HoldReservationAnswer::Settling);
            }
        };
        let (request, granted_at) = (hold.request, now.before(Duration::from_secs(hold.age_seconds.into())));
        self.grants.push(GpuGrant {
            requester: hold.host,
            request,
            gpu_mask,
            granted_at,
            expires_at: now,
            last_busy: None,
            holder: None,
        });
        Ok(self.grants.len() - 1)
    }

    /// Withdraws a claim. With `claim.waits` the waiter keeps its position. A remote host cannot end a held reservation.
    fn cancel_claim(&mut self, now: Timestamp, requester: NodeId, claim: Claim) {
        self.queue.retain_mut(|entry| {
            let is_cancelled = entry.requester == requester && entry.claim.request == claim.request;
            entry.is_active &= !is_cancelled;
            !is_cancelled || claim.waits
        });
        self.end_grants(now, |grant| {
            grant.requester == requester && grant.request == claim.request && grant.holder.is_none()
        });
        self.mark_request_finished(claim.request);
    }

    fn mark_request_finished(&mut self, request: u64) {
        // Older clients reuse a request number after cancelling it.
        if RequestId::decode(request).is_some() && !self.finished_requests.contains(&request) {
            self.finished_requests.truncate(FINISHED_REQUESTS_MAX - 1);
            self.finished_requests.push_front(request);
        }
    }

    fn end_grants(&mut self, now: Timestamp, has_ended: impl Fn(&GpuGrant) -> bool) {
        let ended: Vec<GpuGrant> = self.grants.extract_if(.., |grant| has_ended(grant)).collect();
        for grant in ended {
            if grant.holder.is_some() {
                self.recently_released_gpus =
                    (self.recently_released_gpus.0 | grant.gpu_mask, now.after(DRIVER_RELEASE_DELAY_MAX));
                self.needs_gpu_sample = true;
                self.mark_request_finished(grant.request);
            } else if grant.last_busy.is_none() {
                let seconds = now.min(grant.expires_at).since(grant.granted_at).as_secs_f64();
                self.credits.charge(
                    now,
                    grant.requester,
                    f64::from((grant.gpu_mask & ALL_GPUS_MASK).count_ones()) * seconds,
                );
            }
        }
    }

    /// Adds or refreshes a waiter and returns its position. `None` means behind all waiters.
    fn enqueue_claim(&mut self, now: Timestamp, requester: NodeId, claim: Claim) -> Option<usize> {
        let new_entry = QueueEntry {
            requester,
            claim,
            last_heard: now,
            eligible_since: now,
            is_active: true,
            wake_up_sent: false,
            charged_gpu_seconds: 0.0,
        };
        if let Some(position) = self.queue.iter().position(|entry| entry.belongs_to(requester, claim.request)) {
            let entry = &mut self.queue[position];
            let eligible_since = if entry.claim.fitting == 0 { now } else { entry.eligible_since };
            *entry = QueueEntry { eligible_since, charged_gpu_seconds: entry.charged_gpu_seconds, ..new_entry };
            return Some(position);
        }
        if !claim.waits {
            return None;
        }
        let is_host_at_waiter_limit =
            self.queue.iter().filter(|entry| entry.requester == requester).count() >= WAITERS_PER_HOST_MAX;
        if is_host_at_waiter_limit || self.queue.len() >= WAITERS_MAX {
            let evicted_position = self
                .queue
                .iter()
                .position(|entry| !entry.is_active && (entry.requester == requester || !is_host_at_waiter_limit))?;
            self.queue.remove(evicted_position);
        }
        self.queue.push(new_entry);
        Some(self.queue.len() - 1)
    }

    /// Returns what the waiters before `position` leave of `idle`, and how many of them compete with `claim`.
    fn gpus_left_by_earlier_waiters(
        &self,
        now: Timestamp,
        position: Option<usize>,
        claim: Claim,
        idle: u32,
    ) -> (u32, u32) {
        let eligible_since = position.map(|position| self.queue[position].eligible_since);
        let (mut remaining, mut ahead) = (self.ungranted_gpus(idle), 0);
        for entry in self.queue[..position.unwrap_or(self.queue.len())].iter().filter(|entry| entry.is_active) {
            let awaits_earlier_waiter = entry.claim.fitting == 0
                && eligible_since.is_some_and(|eligible_since| entry.last_heard < eligible_since);
            remaining &= if awaits_earlier_waiter { 0 } else { !self.gpus_set_aside_for(now, entry, remaining) };
            ahead += u32::from(awaits_earlier_waiter || claim.fitting == 0 || entry.claim.fitting & claim.fitting != 0);
        }
        (remaining, ahead)
    }

    /// The queue positions for which something is set aside, and what.
    fn set_aside_gpus_by_waiter(&self, now: Timestamp) -> Vec<(usize, u32)> {
        let (mut remaining, mut shares) = (self.ungranted_gpus(self.free_gpus), Vec::new());
        for (position, entry) in self.queue.iter().enumerate() {
            let gpus_for_waiter = self.gpus_set_aside_for(now, entry, remaining);
            if gpus_for_waiter != 0 {
                remaining &= !gpus_for_waiter;
                shares.push((position, gpus_for_waiter));
            }
        }
        shares
    }

    /// The part of `available` that is set aside for `entry`.
    fn gpus_set_aside_for(&self, now: Timestamp, entry: &QueueEntry, available: u32) -> u32 {
        let Claim { fitting, count, .. } = entry.claim;
        if !entry.is_active
            || fitting & available == 0
            || fitting != Claim::JOB_SLOT && self.is_requester_throttled(now, entry.requester)
        {
            return 0;
        }
        let may_reserve_partially = select_lowest_bits(fitting & self.all_gpus, count).is_some()
            && !self.credits.is_exhausted(now, entry.requester);
        select_lowest_bits(fitting & available, count).unwrap_or(if may_reserve_partially {
            fitting & available
        } else {
            0
        })
    }

    /// A host without credit gets one unclaimed grant at a time.
    fn is_requester_throttled(&self, now: Timestamp, requester: NodeId) -> bool {
        let is_unclaimed = |grant: &GpuGrant| {
            grant.requester == requester && grant.holder.is_none() && grant.gpu_mask != Claim::JOB_SLOT
        };
        self.credits.is_exhausted(now, requester) && self.grants.iter().any(is_unclaimed)
    }

    fn ungranted_gpus(&self, idle: u32) -> u32 {
        self.grants.iter().fold(idle | Claim::JOB_SLOT, |remaining, grant| remaining & !grant.gpu_mask)
    }

    /// The GPUs that the next sample might show as idle.
    fn possibly_free_gpus(&self, now: Timestamp) -> u32 {
        if self.has_recent_sample(now) { self.free_gpus | self.recently_released_gpus.0 } else { ALL_GPUS_MASK }
    }

    fn has_recent_sample(&self, now: Timestamp) -> bool {
        self.sampled_at.is_some_and(|sampled_at| now.since(sampled_at) <= SAMPLE_AGE_MAX)
    }

    fn can_grant_gpus(&self, now: Timestamp) -> bool {
        self.restart_grace_end.max(self.late_job_priority_end) <= now && self.has_recent_sample(now)
    }
}

impl GpuGrant {
    fn is_held_by(&self, uid: u32) -> bool {
        self.holder.as_ref().is_some_and(|holder| holder.owner.uid == uid)
    }
}

/// Picks exactly `count` of `bits`, if there are enough.
fn select_lowest_bits(bits: u32, count: u8) -> Option<u32> {
    (count > 0 && bits.count_ones() >= u32::from(count)).then(|| lowest_set_bits(bits, count))
}
