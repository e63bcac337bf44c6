//! How many processes go to each of the chosen hosts: `mpigen`'s `-n`, `-s`, `-q`, `-x`.

use super::rank::Ranked;
use crate::facts::{Gpus, physical_cores};
use crate::model::HostView;

/// What is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// So many hosts.
    Hosts(usize),
    /// Hosts that have so many processors together; the last one may have more than are missing.
    Cpus(u32),
    /// The same, and the last host gets only what is missing.
    CpusExactly(u32),
}

/// What is said of each host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Slots {
    /// Nothing.
    Unsaid,
    /// So many (`-s`).
    Each(u32),
    /// As many as it has processors that count (`-q`).
    PerCpu,
    /// One per physical core (`-s cores`), or per CPU if the host does not report its topology.
    PerCore,
    /// As many as it has free GPUs (`-s gpus`).
    PerFreeGpu,
}

/// A chosen host.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Share<'a> {
    /// The host.
    pub host: &'a HostView,
    /// How many processes go there; `None`: nothing is said of it.
    pub slots: Option<u32>,
    /// How many of its cores count.
    pub cores: u32,
}

impl Share<'_> {
    /// How many jobs that means for the host: the slots, or its cores where nothing is said.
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
    /// Hosts or processors that were asked for and are not there.
    pub missing: u32,
}

/// Takes the best of `ranked` until there is what is `wanted`.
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
        // Zero processors help nobody.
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
