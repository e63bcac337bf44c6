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
    /// One per logical CPU, after the cap (`-q`).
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
    /// The host's capped core count.
    pub cores: u32,
}

impl HostSlots<'_> {
    /// The number of jobs to count as pending: the slots, or the cores if no slot count is written.
    #[must_use]
    pub fn pending_job_count(&self) -> u32 {
        self.slots.unwrap_or(self.cores)
    }
}

/// The chosen hosts.
#[derive(Clone, Debug, PartialEq)]
pub struct SlotAssignment<'a> {
    /// Best first.
    pub hosts: Vec<HostSlots<'a>>,
    /// The shortfall in hosts or CPUs.
    pub shortfall: u32,
}

/// Takes the best hosts of `ranked` until `request` is met.
#[must_use]
pub fn assign_slots<'a>(ranked: &[RankedHost<'a>], request: SlotRequest, slots: SlotsPerHost) -> SlotAssignment<'a> {
    let physical_core_count =
        |ranked: &RankedHost<'a>| physical_cores::from_host(ranked.host).unwrap_or(ranked.cores).min(ranked.cores);
    let to_host_slots = |ranked: &RankedHost<'a>| HostSlots {
        host: ranked.host,
        slots: match slots {
            SlotsPerHost::Unspecified => None,
            SlotsPerHost::Fixed(slots) => Some(slots),
            SlotsPerHost::PerCpu => Some(ranked.cores),
            SlotsPerHost::PerCore => Some(physical_core_count(ranked)),
            SlotsPerHost::PerFreeGpu => {
                Gpus::from_host(ranked.host).and_then(|gpus| gpus.free_count()).map(|free| free as u32)
            }
        },
        cores: ranked.cores,
    };

    let (cpus, exact) = match request {
        SlotRequest::Hosts(count) => {
            let hosts: Vec<HostSlots<'a>> = ranked.iter().take(count).map(to_host_slots).collect();
            let shortfall = u32::try_from(count - hosts.len()).unwrap_or(u32::MAX);
            return SlotAssignment { hosts, shortfall };
        }
        SlotRequest::Cpus(cpus) => (cpus, false),
        SlotRequest::CpusExactly(cpus) => (cpus, true),
    };

    let mut shortfall = cpus;
    let mut hosts = Vec::new();
    for ranked in ranked {
        // A host with no CPUs is of no use.
        let cores = if slots == SlotsPerHost::PerCore { physical_core_count(ranked) } else { ranked.cores };
        if shortfall == 0 {
            break;
        }
        if cores > 0 {
            let assigned = if exact { cores.min(shortfall) } else { cores };
            hosts.push(HostSlots { slots: Some(assigned), ..to_host_slots(ranked) });
            shortfall = shortfall.saturating_sub(cores);
        }
    }
    SlotAssignment { hosts, shortfall }
}
