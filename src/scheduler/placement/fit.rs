//! Chooses the hosts on which a parallel job's slots fit.
//!
//! Such a job runs at the pace of its slowest rank. One rank without a CPU of its own makes it two to three times slower,
//! whereas ranks that only share a core's hardware threads lose little.

use super::rank::RankedHost;
use super::slots::{HostSlots, SlotAssignment, SlotRequest, SlotsPerHost, physical_core_count};
use crate::facts::{Pressure, QueueState, UserPresence, lacks_sshd};
use crate::model::{HostView, NodeId};

/// [`Fit::contention`] if every task has a CPU.
const UNCONTENDED: u64 = 1_000;

/// If the size of a host decides its slots, one with this few CPUs would shrink the job by more than a stray process
/// slows it. It therefore comes after a host with eight CPUs or more that has one task too many.
const TINY_HOST_CPUS_MAX: u32 = 2;
const TINY_HOST_CONTENTION: u64 = UNCONTENDED * 9 / 8 + 1;

/// Memory is scarce below the first amount, and full below the second.
const SCARCE_MEMORY_MIB: u32 = 2_048;
const FULL_MEMORY_MIB: u32 = 512;

/// Scarce memory is also full if it is less than this share of the total.
const FULL_MEMORY_PERCENT: u64 = 3;

/// A host is thrashing if all tasks wait for memory for this share of the time.
const THRASHING_PERCENT: u8 = 20;

/// How well a number of ranks fits on a host. Lower is better, and earlier fields decide first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Fit {
    refuses_logins: bool,
    /// Thousandths of a task per CPU, from [`UNCONTENDED`] up. A console user and a lack of memory count as more tasks.
    contention: u64,
    has_scarce_memory: bool,
    /// The percentage of the ranks that get no idle core.
    sharing_percent: u64,
    /// Whether some of the host's slots are left out. A wholly idle host is likelier to stay so.
    is_partial: bool,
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
    busy: u32,
    refuses_logins: bool,
}

impl Room<'_> {
    fn fit(&self, ranks: u32) -> Fit {
        let host = self.whole.host;
        let tasks = u64::from(self.busy) + u64::from(ranks);
        let mut contention = (tasks * UNCONTENDED).div_ceil(self.cpus.max(1).into()).max(UNCONTENDED);
        if UserPresence::has_console_user_penalty(host) {
            contention += UNCONTENDED;
        }
        if is_out_of_memory(host) {
            contention += 2 * UNCONTENDED;
        }

        let sharing_ranks = ranks.saturating_sub(self.idle_cores());
        Fit {
            refuses_logins: self.refuses_logins,
            contention,
            has_scarce_memory: host.memory_available_mib.is_none_or(|mib| mib < SCARCE_MEMORY_MIB),
            sharing_percent: (u64::from(sharing_ranks) * 100).div_ceil(ranks.max(1).into()),
            is_partial: ranks < self.whole.rank_count(),
        }
    }

    fn idle_cores(&self) -> u32 {
        self.cores.saturating_sub(self.busy)
    }

    fn idle_cpus(&self) -> u32 {
        self.cpus.saturating_sub(self.busy)
    }

    fn offer(&self, index: usize, slots: u32) -> Offer {
        Offer { fit: self.fit(slots), index, slots }
    }
}

/// The CPUs of `host` that are in use, about to be used or reserved.
#[must_use]
pub fn busy_cpus(host: &HostView) -> u32 {
    let expected_load = host.load1_hundredths.unwrap_or(0).saturating_add(host.pending_hundredths);
    (expected_load.saturating_add(50) / 100).max(QueueState::from_host(host).reserved_cpus)
}

fn is_out_of_memory(host: &HostView) -> bool {
    let small_share = u64::from(host.memory_total_mib.unwrap_or(0)) * FULL_MEMORY_PERCENT / 100;
    let limit = small_share.clamp(FULL_MEMORY_MIB.into(), SCARCE_MEMORY_MIB.into());
    host.memory_available_mib.is_some_and(|mib| u64::from(mib) < limit)
        || Pressure::from_host(host).is_some_and(|pressure| pressure.memory >= THRASHING_PERCENT)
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
    let to_room = |ranked: &RankedHost<'a>| {
        let host = ranked.host;
        let cpus = host.cores.unwrap_or(0);
        Room {
            whole: HostSlots::new(ranked, slots),
            cpus,
            cores: if slots == SlotsPerHost::PerCpu { cpus } else { physical_core_count(host, cpus) },
            busy: busy_cpus(host),
            refuses_logins: lacks_sshd(host) || refusing.contains(&host.id),
        }
    };
    let rooms: Vec<Room<'a>> = ranked.iter().map(to_room).collect();

    let may_split_hosts = slots == SlotsPerHost::PerCore;
    match request {
        SlotRequest::Hosts(count) => choose_hosts(&rooms, count, slots),
        SlotRequest::Cpus(total) => choose_slots(&rooms, total, may_split_hosts, false),
        SlotRequest::CpusExactly(total) => choose_slots(&rooms, total, may_split_hosts, true),
    }
}

fn choose_hosts<'a>(rooms: &[Room<'a>], count: usize, slots: SlotsPerHost) -> SlotAssignment<'a> {
    let mut offers = Vec::with_capacity(rooms.len());
    for (index, room) in rooms.iter().enumerate() {
        let mut offer = room.offer(index, room.whole.rank_count());
        if room.cpus <= TINY_HOST_CPUS_MAX && !matches!(slots, SlotsPerHost::Fixed(_)) {
            offer.fit.contention = offer.fit.contention.max(TINY_HOST_CONTENTION);
        }
        offers.push(offer);
    }
    offers.sort_unstable();

    SlotAssignment::of_first_hosts(offers.iter().map(|offer| rooms[offer.index].whole), count)
}

fn choose_slots<'a>(rooms: &[Room<'a>], total: u32, may_split_hosts: bool, is_exact: bool) -> SlotAssignment<'a> {
    let mut assigned = vec![0; rooms.len()];
    let mut order = Vec::new();
    let mut shortfall = total;
    for mut offer in sorted_offers(rooms, may_split_hosts) {
        if shortfall == 0 {
            break;
        }
        if is_exact && !may_split_hosts && offer.fit.contention > UNCONTENDED {
            offer = offer_for_remainder(rooms, &assigned, shortfall).map_or(offer, |other| other.min(offer));
        }

        let mut added = offer.slots.saturating_sub(assigned[offer.index]);
        if is_exact || may_split_hosts && offer.fit.sharing_percent > 0 {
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

/// A host that may be split offers its idle cores, then as many slots as it has idle CPUs, and then all its slots.
fn sorted_offers(rooms: &[Room<'_>], may_split_hosts: bool) -> Vec<Offer> {
    let mut offers = Vec::new();
    for (index, room) in rooms.iter().enumerate() {
        let all_slots = room.whole.rank_count();
        offers.push(room.offer(index, all_slots));
        if may_split_hosts {
            let parts = [room.idle_cores(), room.idle_cpus()].into_iter().filter(|slots| *slots < all_slots);
            offers.extend(parts.map(|slots| room.offer(index, slots)));
        }
    }

    offers.retain(|offer| offer.slots > 0);
    offers.sort_unstable();
    offers
}

/// The last host of an exact total gets only the remainder, which may fit where all its slots would not.
fn offer_for_remainder(rooms: &[Room<'_>], assigned: &[u32], remainder: u32) -> Option<Offer> {
    let unused = rooms.iter().enumerate().filter(|(index, _)| assigned[*index] == 0);
    let large_enough = unused.filter(|(_, room)| room.whole.rank_count() >= remainder);
    large_enough.map(|(index, room)| room.offer(index, remainder)).min()
}
