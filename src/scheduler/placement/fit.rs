//! Chooses the hosts on which a parallel job's slots fit, for `mpigen`. Each slot runs one process, called a *rank*.
//!
//! Such a job runs at the pace of its slowest rank. One rank without a CPU of its own makes it two to three times
//! slower, whereas ranks that only share a core's hardware threads lose little. Each host therefore offers a number of
//! slots, and the offers with the best `Fit` are taken.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::rank::RankedHost;
use super::slots::{HostSlots, SlotAssignment, SlotRequest, SlotsPerHost, physical_core_count};
use super::ties::MUCH_FASTER_CLASSES;
use crate::facts::{QueueState, UserPresence, lacks_sshd, recent_load};
use crate::model::{HostView, NodeId};

/// [`Fit::contention`] if every task has a CPU.
const UNCONTENDED: u64 = 1_000;

/// A host with at most this many cores is *tiny*.
///
/// If the user asks for a number of hosts without fixing their slots, a tiny host shrinks the job. That costs more than
/// one stray process does, so the host counts as just worse than 9 tasks on 8 CPUs.
const TINY_HOST_CORES_MAX: u32 = 2;
const TINY_HOST_CONTENTION: u64 = UNCONTENDED * 9 / 8 + 1;

/// Memory is scarce if each rank gets less than this.
const RANK_MEMORY_MIB: u32 = 512;

/// Memory is full if less than this share is available, within the given limits.
const FULL_MEMORY_PERCENT: u64 = 3;
const FULL_MEMORY_MIB_MIN: u64 = 512;
const FULL_MEMORY_MIB_MAX: u64 = 2_048;

/// How well a number of ranks fits on a host. Lower is better, and earlier fields decide first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Fit {
    refuses_logins: bool,
    /// Thousandths of a task per CPU, from [`UNCONTENDED`] up. A console user and a lack of memory count as more tasks.
    contention: u64,
    has_scarce_memory: bool,
    /// A tiny, slow host holds a job back more than the second threads of other hosts do.
    is_tiny_and_slow: bool,
    /// Whether some rank gets no idle core.
    shares_cores: bool,
    /// The contention if tasks that may only be pausing resume. See [`Room::usually_busy`].
    usual_contention: u64,
    has_pending_work: bool,
    /// Prefers fast clocks and large offers. Each step down from the fastest clock adds 1, and so does each doubling of
    /// the hosts needed. For 32 ranks, an offer of 16 adds 1, and an offer of 4 adds 3.
    slowness: u32,
    /// Pending work decays, so this prefers the host that was least recently in a host file, whose job may yet start.
    pending_hundredths: u32,
}

/// A number of slots that one host could take.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Offer {
    fit: Fit,
    /// The host's position in the ranking, which has already shuffled the ties.
    index: usize,
    slots: u32,
}

/// What a host has left for the job.
struct Room<'a> {
    /// The host with all its slots.
    whole: HostSlots<'a>,
    cpus: u32,
    /// The cores, which are hardware threads if the job counts those.
    cores: u32,
    /// The CPUs that are in use or reserved, from `busy_cpus`.
    busy: u32,
    /// Like `busy`, but at least the load average if that exceeds half the CPUs, because its tasks may only be pausing.
    usually_busy: u32,
    speed_class: u32,
    /// The ranks of the whole job, or 1 if it asks for a number of hosts.
    job_ranks: u32,
    refuses_logins: bool,
}

impl Room<'_> {
    fn fit(&self, ranks: u32) -> Fit {
        let host = self.whole.host;
        let mut contention = self.contention(self.busy, ranks);
        if UserPresence::has_console_user_penalty(host) {
            contention += UNCONTENDED;
        }
        if is_out_of_memory(host) {
            contention += 2 * UNCONTENDED;
        }

        let hosts_needed = self.job_ranks.div_ceil(ranks.max(1));
        Fit {
            refuses_logins: self.refuses_logins,
            contention,
            has_scarce_memory: ranks > self.ranks_with_memory(),
            is_tiny_and_slow: self.cores <= TINY_HOST_CORES_MAX && self.speed_class >= MUCH_FASTER_CLASSES,
            shares_cores: ranks > self.cores.saturating_sub(self.busy),
            usual_contention: self.contention(self.usually_busy, ranks),
            has_pending_work: whole_tasks(host.pending_hundredths) > 0,
            slowness: self.speed_class + hosts_needed.ilog2(),
            pending_hundredths: host.pending_hundredths,
        }
    }

    fn contention(&self, busy: u32, ranks: u32) -> u64 {
        let tasks = u64::from(busy) + u64::from(ranks);
        (tasks * UNCONTENDED).div_ceil(self.cpus.max(1).into()).max(UNCONTENDED)
    }

    fn ranks_with_memory(&self) -> u32 {
        self.whole.host.memory_available_mib.unwrap_or(0) / RANK_MEMORY_MIB
    }

    /// The size of a host's next offer, which includes the `taken` slots: as many as it can take before the fit
    /// worsens. An idle host with 8 cores and memory for 6 ranks offers 6, then 8. Once no CPU is idle, each offer adds
    /// one slot.
    fn next_slot_count(&self, taken: u32) -> u32 {
        let idle_cores = self.cores.saturating_sub(self.busy);
        let idle_cpus = self.cpus.saturating_sub(self.usually_busy);
        let limits = [idle_cores, self.ranks_with_memory(), idle_cpus.max(taken + 1)];
        limits.into_iter().filter(|limit| *limit > taken).fold(self.whole.rank_count(), u32::min)
    }

    fn offer(&self, index: usize, slots: u32) -> Offer {
        Offer { fit: self.fit(slots), index, slots }
    }
}

/// The CPUs of `host` that are in use or reserved, including `pending_hundredths` of work that has just been sent
/// there. The run queue decides, because the load average shows short jobs long after their end.
#[must_use]
pub fn busy_cpus(host: &HostView, pending_hundredths: u32) -> u32 {
    let load = host.load1_hundredths.unwrap_or(0);
    let running = recent_load::still_running(host).unwrap_or(load);
    // Tasks that the run queue has beyond the load average may be the pending work, so they are not counted twice. With
    // a load of 1, 3 running and 2 pending, 3 CPUs are busy.
    let expected = running.max(load.min(running).saturating_add(pending_hundredths));
    whole_tasks(expected).max(QueueState::from_host(host).reserved_cpus)
}

fn whole_tasks(hundredths: u32) -> u32 {
    hundredths.saturating_add(50) / 100
}

fn is_out_of_memory(host: &HostView) -> bool {
    let small_share = u64::from(host.memory_total_mib.unwrap_or(0)) * FULL_MEMORY_PERCENT / 100;
    let limit = small_share.clamp(FULL_MEMORY_MIB_MIN, FULL_MEMORY_MIB_MAX);
    host.memory_available_mib.is_some_and(|mib| u64::from(mib) < limit)
}

/// Meets `request` with the hosts on which the slots fit best. Hosts that fit equally well keep the order of `ranked`.
/// Those without an sshd and the `refusing` ones come last.
#[must_use]
pub fn fit_slots<'a>(
    ranked: &[RankedHost<'a>],
    request: SlotRequest,
    slots: SlotsPerHost,
    refusing: &[NodeId],
) -> SlotAssignment<'a> {
    let job_ranks = match request {
        SlotRequest::Hosts(_) => 1,
        SlotRequest::Cpus(total) | SlotRequest::CpusExactly(total) => total.max(1),
    };
    let to_room = |ranked: &RankedHost<'a>| {
        let host = ranked.host;
        let cpus = host.cores.unwrap_or(0);
        let busy = busy_cpus(host, host.pending_hundredths);
        let load = whole_tasks(host.load1_hundredths.unwrap_or(0));
        Room {
            whole: HostSlots::new(ranked, slots),
            cpus,
            cores: if slots == SlotsPerHost::PerCpu { cpus } else { physical_core_count(host, cpus) },
            busy,
            usually_busy: if load > cpus / 2 { busy.max(load) } else { busy },
            speed_class: ranked.speed_class,
            job_ranks,
            refuses_logins: lacks_sshd(host) || refusing.contains(&host.id),
        }
    };
    let rooms: Vec<Room<'a>> = ranked.iter().map(to_room).collect();

    let may_split_hosts = slots == SlotsPerHost::PerCore;
    match request {
        SlotRequest::Hosts(count) => choose_hosts(&rooms, count, slots),
        SlotRequest::Cpus(total) | SlotRequest::CpusExactly(total) => {
            let is_exact = matches!(request, SlotRequest::CpusExactly(_));
            choose_slots(&rooms, total, may_split_hosts, is_exact)
        }
    }
}

fn choose_hosts<'a>(rooms: &[Room<'a>], count: usize, slots: SlotsPerHost) -> SlotAssignment<'a> {
    let mut offers = Vec::with_capacity(rooms.len());
    for (index, room) in rooms.iter().enumerate() {
        let mut offer = room.offer(index, room.whole.rank_count());
        if room.cores <= TINY_HOST_CORES_MAX && !matches!(slots, SlotsPerHost::Fixed(_)) {
            offer.fit.contention = offer.fit.contention.max(TINY_HOST_CONTENTION);
        }
        offers.push(offer);
    }
    offers.sort_unstable();

    SlotAssignment::of_first_hosts(offers.iter().map(|offer| rooms[offer.index].whole), count)
}

/// Takes the best offers until they add up to `total` slots.
///
/// With `may_split_hosts`, a host offers its slots in parts instead of all at once. With `is_exact`, the last offer is
/// cut so that the total is not exceeded.
fn choose_slots<'a>(rooms: &[Room<'a>], total: u32, may_split_hosts: bool, is_exact: bool) -> SlotAssignment<'a> {
    let mut assigned = vec![0; rooms.len()];
    let mut order = Vec::new();
    let mut shortfall = total;
    let mut offers = first_offers(rooms, may_split_hosts);
    while shortfall > 0
        && let Some(Reverse(mut offer)) = offers.pop()
    {
        let room = &rooms[offer.index];
        if offer.slots < room.whole.rank_count() {
            offers.push(Reverse(room.offer(offer.index, room.next_slot_count(offer.slots))));
        }
        // If this offer fits badly, an unused host may fit better by taking only the missing slots.
        if is_exact && !may_split_hosts && (offer.fit.contention > UNCONTENDED || offer.fit.has_scarce_memory) {
            offer = offer_for_remainder(rooms, &assigned, shortfall).map_or(offer, |other| other.min(offer));
        }

        let mut added = offer.slots.saturating_sub(assigned[offer.index]);
        // Stop at the total if it is exact, or if surplus ranks on a split host would share cores.
        if is_exact || may_split_hosts && offer.fit.shares_cores {
            added = added.min(shortfall);
        }
        if assigned[offer.index] == 0 {
            order.push(offer.index);
        }
        assigned[offer.index] += added;
        shortfall = shortfall.saturating_sub(added);
    }

    let hosts = order.into_iter().map(|index| HostSlots { slots: Some(assigned[index]), ..rooms[index].whole });
    SlotAssignment { hosts: hosts.collect(), shortfall }
}

fn first_offers(rooms: &[Room<'_>], may_split_hosts: bool) -> BinaryHeap<Reverse<Offer>> {
    let mut offers = BinaryHeap::new();
    for (index, room) in rooms.iter().enumerate() {
        let slots = if may_split_hosts { room.next_slot_count(0) } else { room.whole.rank_count() };
        if slots > 0 {
            offers.push(Reverse(room.offer(index, slots)));
        }
    }
    offers
}

/// The last host of an exact total gets only the remainder, which may fit where all its slots would not.
fn offer_for_remainder(rooms: &[Room<'_>], assigned: &[u32], remainder: u32) -> Option<Offer> {
    let unused = rooms.iter().enumerate().filter(|(index, _)| assigned[*index] == 0);
    let large_enough = unused.filter(|(_, room)| room.whole.rank_count() >= remainder);
    large_enough.map(|(index, room)| room.offer(index, remainder)).min()
}
