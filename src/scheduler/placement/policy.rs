//! The ranking policies and their cost functions. A lower cost is better.

use super::pending;
use crate::facts::UserPresence;
use crate::model::HostView;

/// KiB per MiB, the unit in which hosts report memory.
const KIB_PER_MIB: u64 = 1024;

/// MiB per GiB, the unit of the `balanced` cost.
const MIB_PER_GIB: f64 = 1024.0;

/// PeerMon 1.1's `CPU_DELTA`. The classic policy multiplies the load per core by it.
const CLASSIC_CPU_MULTIPLIER: f64 = 100.0;

/// The divisor that PeerMon 1.1 derives from `CPU_DELTA`. With it, each whole 0.11 of load per core costs 1.
const CLASSIC_CPU_DIVISOR: f64 = 11.0;

/// A ranking policy.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Policy {
    /// The load per core after adding one job, plus a penalty that matters only if memory is scarce.
    Balanced {
        /// Costs within this difference are tied.
        tie_tolerance: f64,
    },
    /// Load per core.
    Cpu {
        /// Costs within this difference are tied.
        tie_tolerance: f64,
    },
    /// Available memory.
    Memory {
        /// Amounts within this many bytes are tied.
        tie_tolerance_bytes: u64,
    },
    /// All hosts are equal.
    Random,
    /// The exact formula of PeerMon 1.1. It ignores pending jobs, and ties come from its own quantisation.
    Classic {
        /// The sort key.
        key: ClassicPolicySortKey,
        /// Its `MEM_DELTA`, in KiB: [`Policy::CLASSIC_MEMORY_STEP_KIB`], or [`Policy::CLASSIC_MPI_MEMORY_STEP_KIB`].
        memory_step_kib: u64,
    },
}

/// The sort key of PeerMon 1.1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClassicPolicySortKey {
    /// `-c`
    Cpu,
    /// `-m`
    Memory,
    /// Neither or both.
    Both,
}

/// What one host costs, in the terms of the policy.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Cost {
    /// The sum of both terms.
    Balanced {
        /// (load + pending + 1) / cores, plus 1 if the console is in use
        load_cost: f64,
        /// 1 GiB / available memory
        memory_cost: f64,
    },
    /// The only term.
    Cpu {
        /// (load + pending) / cores, plus 1 if the console is in use
        load_per_core: f64,
    },
    /// The negated available memory, so that lower is better.
    Memory {
        /// Available memory in MiB, or 0 if unknown, so that such a host ranks last.
        available_mib: u32,
    },
    /// No cost.
    Random,
    /// `total` is `cpu`, `memory` or PeerMon 1.1's combination of both.
    Classic {
        /// The quantised load, or the raw load on a host with no cores.
        cpu: f64,
        /// The negated available memory in KiB, quantised.
        memory: f64,
        /// The sort key.
        total: f64,
    },
}

impl Cost {
    /// The number that is compared.
    #[must_use]
    pub fn total(&self) -> f64 {
        match *self {
            Self::Balanced { load_cost, memory_cost } => load_cost + memory_cost,
            Self::Cpu { load_per_core } => load_per_core,
            Self::Memory { available_mib } => -f64::from(available_mib),
            Self::Random => 0.0,
            Self::Classic { total, .. } => total,
        }
    }
}

impl Policy {
    /// The default of `--cpu-delta`.
    pub const DEFAULT_CPU_TIE_TOLERANCE: f64 = 0.1;
    /// The default of `--mem-delta`: 1 GiB.
    pub const DEFAULT_MEM_TIE_TOLERANCE_BYTES: u64 = 1 << 30;
    /// PeerMon 1.1's `MEM_DELTA` in smarterSSH.
    pub const CLASSIC_MEMORY_STEP_KIB: u64 = 1_000_000;
    /// PeerMon 1.1's `MEM_DELTA` in autoMPIgen.
    pub const CLASSIC_MPI_MEMORY_STEP_KIB: u64 = 100_000;

    /// The cost of `host`. It is meaningful only if the host reports its load and cores ([`HostView::is_available`]).
    #[must_use]
    pub fn cost(&self, host: &HostView) -> Cost {
        self.cost_with_cores(host, host.cores.unwrap_or(0))
    }

    /// The cost with a capped core count, and with the load scaled in proportion.
    pub(super) fn cost_with_cores(&self, host: &HostView, cores: u32) -> Cost {
        let core_count_ratio = f64::from(cores) / f64::from(host.cores.unwrap_or(0).max(1));
        let load = from_hundredths(host.load1_hundredths.unwrap_or(0)) * if cores > 0 { core_count_ratio } else { 1.0 };
        // A console user counts as one more job on each core.
        let console_penalty = if UserPresence::has_console_user_penalty(host) { f64::from(cores) } else { 0.0 };
        let expected_load = load + from_hundredths(pending::unseen_load_hundredths(host)) + console_penalty;

        match *self {
            Self::Balanced { .. } => Cost::Balanced {
                load_cost: divide_by_cores(expected_load + 1.0, cores),
                // Unknown memory counts as 1 GiB, so the host beats only those that report less.
                memory_cost: host.memory_available_mib.map_or(1.0, |mib| MIB_PER_GIB / f64::from(mib)),
            },
            Self::Cpu { .. } => Cost::Cpu { load_per_core: divide_by_cores(expected_load, cores) },
            Self::Memory { .. } => Cost::Memory { available_mib: host.memory_available_mib.unwrap_or(0) },
            Self::Random => Cost::Random,
            Self::Classic { key, memory_step_kib } => {
                let memory_kib = u64::from(host.memory_available_mib.unwrap_or(0)) * KIB_PER_MIB;
                classic_policy_cost(key, memory_step_kib, load, cores, memory_kib)
            }
        }
    }

    /// Whether this policy estimates how fast a job will run. The others ask for one particular order.
    #[must_use]
    pub fn weighs_expected_load(&self) -> bool {
        matches!(self, Self::Balanced { .. } | Self::Cpu { .. })
    }

    /// Whether this policy reproduces PeerMon 1.1, which trusts whatever hosts report.
    pub(super) fn is_classic_policy(&self) -> bool {
        matches!(self, Self::Classic { .. })
    }

    /// Hosts whose total costs differ by at most this much are tied.
    #[must_use]
    pub fn tie_tolerance(&self) -> f64 {
        match *self {
            Self::Balanced { tie_tolerance } | Self::Cpu { tie_tolerance } => tie_tolerance,
            Self::Memory { tie_tolerance_bytes } => tie_tolerance_bytes as f64 / f64::from(1 << 20),
            Self::Random | Self::Classic { .. } => 0.0,
        }
    }
}

fn from_hundredths(number: u32) -> f64 {
    f64::from(number) / 100.0
}

/// A host without a usable CPU ranks last, even if it is idle.
fn divide_by_cores(load: f64, cores: u32) -> f64 {
    if cores == 0 { f64::INFINITY } else { load / f64::from(cores) }
}

/// The sort key of PeerMon 1.1: the load per core in whole steps, the negated memory rounded to `step_kib`, or
/// `memory / (1 + cpu)`. Memory that rounds to zero counts as a hundredth of a step.
///
/// The quotient is rounded as in 1.1, whose division of whole numbers floors. A hundredth of a step is a float in 1.1,
/// so `int()` truncates that quotient toward zero instead.
fn classic_policy_cost(key: ClassicPolicySortKey, step_kib: u64, load: f64, cores: u32, memory_kib: u64) -> Cost {
    let cpu = match cores {
        0 => load,
        _ => (load / f64::from(cores) * CLASSIC_CPU_MULTIPLIER / CLASSIC_CPU_DIVISOR).trunc(),
    };
    let steps = (memory_kib + step_kib / 2) / step_kib;
    let memory = match steps {
        0 => -0.01 * step_kib as f64,
        _ => -((steps * step_kib) as f64),
    };

    let total = match key {
        ClassicPolicySortKey::Cpu => cpu,
        ClassicPolicySortKey::Memory => memory,
        ClassicPolicySortKey::Both if steps == 0 => (memory / (1.0 + cpu)).trunc(),
        ClassicPolicySortKey::Both => (memory / (1.0 + cpu)).floor(),
    };
    Cost::Classic { cpu, memory, total }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn assert_classic_sort_keys((load, cores, memory_kib): (f64, u32, u64), step_kib: u64, keys: [f64; 3]) {
        for (key, expected) in
            [ClassicPolicySortKey::Cpu, ClassicPolicySortKey::Memory, ClassicPolicySortKey::Both].into_iter().zip(keys)
        {
            assert_eq!(classic_policy_cost(key, step_kib, load, cores, memory_kib).total(), expected, "{key:?}");
        }
    }

    #[test]
    fn classic_policy_matches_peermon_1_1_exactly() {
        const SSH_STEP_KIB: u64 = Policy::CLASSIC_MEMORY_STEP_KIB;
        const MPIGEN_STEP_KIB: u64 = Policy::CLASSIC_MPI_MEMORY_STEP_KIB;
        const GIB: u64 = 1 << 20; // in KiB

        // int(4.0 / 8 * 100 / 11) = int(4.54) = 4; k = floor((134,217,728 + 500,000) / 1,000,000) = 134;
        // floor(-134,000,000 / (1 + 4)) = -26,800,000
        assert_classic_sort_keys((4.0, 8, 128 * GIB), SSH_STEP_KIB, [4.0, -134e6, -26_800_000.0]);
        // int(0) = 0; k = floor((16,777,216 + 500,000) / 1,000,000) = 17; -17,000,000 / 1
        assert_classic_sort_keys((0.0, 8, 16 * GIB), SSH_STEP_KIB, [0.0, -17e6, -17_000_000.0]);
        // k = floor((300,000 + 500,000) / 1,000,000) = 0: -0.01 * 1,000,000 = -10,000
        assert_classic_sort_keys((0.0, 8, 300_000), SSH_STEP_KIB, [0.0, -10_000.0, -10_000.0]);
        // Half a step rounds up: k = floor((500,000 + 500,000) / 1,000,000) = 1
        assert_classic_sort_keys((0.0, 8, 500_000), SSH_STEP_KIB, [0.0, -1e6, -1e6]);
        // Without whole steps int() goes toward zero: int(-10,000 / (1 + 6)) = int(-1428.57) = -1428,
        // where int(5.28 / 7 * 100 / 11) = int(6.857) = 6
        assert_classic_sort_keys((5.28, 7, 0), SSH_STEP_KIB, [6.0, -10_000.0, -1428.0]);
        // and with them floor goes away from it: floor(-1,000,000 / 7) = floor(-142,857.14) = -142,858
        assert_classic_sort_keys((5.28, 7, GIB), SSH_STEP_KIB, [6.0, -1e6, -142_858.0]);
        // autoMPIgen's steps are ten times as fine: k = floor((16,777,216 + 50,000) / 100,000) = 168
        assert_classic_sort_keys((0.0, 8, 16 * GIB), MPIGEN_STEP_KIB, [0.0, -16_800_000.0, -16_800_000.0]);
        // No cores: the load itself. floor(-17,000,000 / (1 + 2.5)) = floor(-4,857,142.86) = -4,857,143
        assert_classic_sort_keys((2.5, 0, 16 * GIB), SSH_STEP_KIB, [2.5, -17e6, -4_857_143.0]);
    }
}
