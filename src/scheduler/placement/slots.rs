//! Assigns process slots to the chosen hosts, for the `-n`, `-s`, `-q` and `-x` options of `mpigen`.

use super::rank::RankedHost;
use crate::facts::{Gpus, physical_cores};
use crate::model::HostView;

/// The size of the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlotRequest {
    /// This many hosts.
    Hosts(usize),
    /// Enough hosts for this many CPUs. The last host may exceed the total.
    Cpus(u32),
    /// Exactly this many CPUs. The last host gets only the remainder.
    CpusExactly(u32),
}

/// The slot count to write for each host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlotsPerHost {
    /// None.
    Unspecified,
    /// A fixed number (`-s`).
    Fixed(u32),
    /// One per logical CPU (`-q`), as counted in `HostSlots::cores`.
    PerCpu,
    /// One per physical core (`-s cores`), or per CPU if the host does not report its topology.
    PerCore,
    /// One per free GPU (`-s gpus`).
    PerFreeGpu,
}

/// A chosen host.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct HostSlots<'a> {
    /// The host.
    pub host: &'a HostView,
    /// The number of slots, or `None` if no count is written.
    pub slots: Option<u32>,
    /// The host's logical CPUs. Except under the `classic` policy, ranking caps them at 8 times the median of the
    /// eligible hosts, in case the count is false.
    pub cores: u32,
}

impl<'a> HostSlots<'a> {
    pub(super) fn new(&RankedHost { host, cores, .. }: &RankedHost<'a>, slots: SlotsPerHost) -> Self {
        let slots = match slots {
            SlotsPerHost::Unspecified => None,
            SlotsPerHost::Fixed(slots) => Some(slots),
            SlotsPerHost::PerCpu => Some(cores),
            SlotsPerHost::PerCore => Some(physical_core_count(host, cores)),
            SlotsPerHost::PerFreeGpu => Gpus::free_on(host).map(|free| free as u32),
        };
        Self { host, slots, cores }
    }

    /// The number of processes to expect. Without a slot count, Open MPI starts one for each physical core.
    #[must_use]
    pub fn rank_count(&self) -> u32 {
        self.slots.unwrap_or_else(|| physical_core_count(self.host, self.cores))
    }
}

/// The physical cores of `host`, or `cpus` if that is less or the topology is unknown.
pub(super) fn physical_core_count(host: &HostView, cpus: u32) -> u32 {
    physical_cores::from_host(host).unwrap_or(cpus).min(cpus)
}

/// The chosen hosts.
#[derive(Clone, Debug, PartialEq)]
pub struct SlotAssignment<'a> {
    /// Best first.
    pub hosts: Vec<HostSlots<'a>>,
    /// The shortfall in hosts or CPUs.
    pub shortfall: u32,
}

impl<'a> SlotAssignment<'a> {
    pub(super) fn of_first_hosts(hosts: impl Iterator<Item = HostSlots<'a>>, count: usize) -> Self {
        let hosts: Vec<HostSlots<'a>> = hosts.take(count).collect();
        let shortfall = u32::try_from(count - hosts.len()).unwrap_or(u32::MAX);
        Self { hosts, shortfall }
    }
}

/// Takes the hosts of `ranked` in their order until `request` is met, whether or not the slots fit.
#[must_use]
pub fn assign_slots<'a>(ranked: &[RankedHost<'a>], request: SlotRequest, slots: SlotsPerHost) -> SlotAssignment<'a> {
    let to_host_slots = |ranked: &RankedHost<'a>| HostSlots::new(ranked, slots);
    let (cpus, exact) = match request {
        SlotRequest::Hosts(count) => return SlotAssignment::of_first_hosts(ranked.iter().map(to_host_slots), count),
        SlotRequest::Cpus(cpus) => (cpus, false),
        SlotRequest::CpusExactly(cpus) => (cpus, true),
    };

    let mut shortfall = cpus;
    let mut hosts = Vec::new();
    for ranked in ranked {
        let cores =
            if slots == SlotsPerHost::PerCore { physical_core_count(ranked.host, ranked.cores) } else { ranked.cores };
        if shortfall == 0 {
            break;
        }
        // A host with no CPUs is of no use.
        if cores > 0 {
            let assigned = if exact { cores.min(shortfall) } else { cores };
            hosts.push(HostSlots { slots: Some(assigned), ..to_host_slots(ranked) });
            shortfall = shortfall.saturating_sub(cores);
        }
    }
    SlotAssignment { hosts, shortfall }
}

/// Like [`assign_slots`], but gives each host the same number of CPUs, for formats that require it.
///
/// It tries the best host alone, then the best two, and so on, until some of them meet the total. For exactly 12 CPUs,
/// hosts with 8, 2 and 6 give 6 each on the first and the third. The second is too small for that share.
#[must_use]
pub fn assign_equal_slots<'a>(
    ranked: &[RankedHost<'a>],
    request: SlotRequest,
    slots: SlotsPerHost,
) -> SlotAssignment<'a> {
    let (SlotRequest::Cpus(total) | SlotRequest::CpusExactly(total)) = request else {
        return assign_slots(ranked, request, slots);
    };
    let candidates = ranked.iter().map(|ranked| HostSlots::new(ranked, slots));

    let mut best = SlotAssignment { hosts: Vec::new(), shortfall: total };
    // The sizes of the hosts so far, largest first.
    let mut sizes: Vec<u32> = Vec::new();
    for candidate in candidates.clone() {
        sizes.insert(sizes.partition_point(|size| *size >= candidate.rank_count()), candidate.rank_count());
        // Try the largest host, then the two largest, and so on. `size` is the smallest of those `count` hosts.
        for (count, &size) in (1_u32..).zip(&sizes) {
            // `Cpus` may exceed the total, so each host gives the full `size`. `CpusExactly` may not: for 12 CPUs, two
            // hosts of 8 give 6 each.
            let share = if request == SlotRequest::Cpus(total) { size } else { size.min(total / count) };
            let shortfall = total.saturating_sub(share.saturating_mul(count));
            if shortfall < best.shortfall {
                let hosts = candidates.clone().filter(|host| host.rank_count() >= share).take(count as usize);
                let hosts = hosts.map(|host| HostSlots { slots: Some(share), ..host }).collect();
                best = SlotAssignment { hosts, shortfall };
            }
        }
        if best.shortfall == 0 {
            break;
        }
    }
    best
}
