//! Assigns process slots to the chosen hosts, for the `-n`, `-s`, `-q` and `-x` options of `mpigen`.

use super::rank::Ranked;
use crate::facts::{Gpus, physical_cores};
use crate::model::HostView;

/// The size of the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// This many hosts.
    Hosts(usize),
    /// Enough hosts for this many CPUs. The last host may exceed the total.
    Cpus(u32),
    /// Exactly this many CPUs. The last host gets only the remainder.
    CpusExactly(u32),
}

/// The slot count to write for each host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Slots {
    /// None.
    Unsaid,
    /// A fixed number (`-s`).
    Each(u32),
    /// One per logical CPU, after the cap (`-q`).
    PerCpu,
    /// One per physical core (`-s cores`), or per CPU if the host does not report its topology.
    PerCore,
    /// One per free GPU (`-s gpus`).
    PerFreeGpu,
}

/// A chosen host.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Share<'a> {
    /// The host.
    pub host: &'a HostView,
    /// The number of slots, or `None` if no count is written.
    pub slots: Option<u32>,
    /// The host's capped core count.
    pub cores: u32,
}

impl Share<'_> {
    /// The number of jobs to count as pending: the slots, or the cores if no slot count is written.
    #[must_use]
    pub fn jobs(&self) -> u32 {
        self.slots.unwrap_or(self.cores)
    }
}

/// The chosen hosts.
#[derive(Clone, Debug, PartialEq)]
pub struct Shares<'a> {
    /// Best first.
    pub shares: Vec<Share<'a>>,
    /// The shortfall in hosts or CPUs.
    pub missing: u32,
}

/// Takes the best hosts of `ranked` until `wanted` is met.
#[must_use]
pub fn share<'a>(ranked: &[Ranked<'a>], wanted: Wanted, slots: Slots) -> Shares<'a> {
    let physical = |ranked: &Ranked<'a>| physical_cores::of(ranked.host).unwrap_or(ranked.cores).min(ranked.cores);
    let of = |ranked: &Ranked<'a>| Share {
        host: ranked.host,
        slots: match slots {
            Slots::Unsaid => None,
            Slots::Each(slots) => Some(slots),
            Slots::PerCpu => Some(ranked.cores),
            Slots::PerCore => Some(physical(ranked)),
            Slots::PerFreeGpu => Gpus::of(ranked.host).and_then(|gpus| gpus.free()).map(|free| free as u32),
        },
        cores: ranked.cores,
    };
    let (cpus, exact) = match wanted {
        Wanted::Hosts(count) => {
            let shares: Vec<Share<'a>> = ranked.iter().take(count).map(of).collect();
            let missing = u32::try_from(count - shares.len()).unwrap_or(u32::MAX);
            return Shares { shares, missing };
        }
        Wanted::Cpus(cpus) => (cpus, false),
        Wanted::CpusExactly(cpus) => (cpus, true),
    };
    let mut missing = cpus;
    let mut shares = Vec::new();
    for ranked in ranked {
        // A host with no CPUs is of no use.
        let cores = if slots == Slots::PerCore { physical(ranked) } else { ranked.cores };
        if missing == 0 {
            break;
        }
        if cores > 0 {
            let taken = if exact { cores.min(missing) } else { cores };
            shares.push(Share { slots: Some(taken), ..of(ranked) });
            missing = missing.saturating_sub(cores);
        }
    }
    Shares { shares, missing }
}
