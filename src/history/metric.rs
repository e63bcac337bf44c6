//! What is remembered of a host, each figure in a byte.

use crate::facts::{Gpus, Presence, recent_load};
use crate::model::HostView;

/// Nothing was heard, or it was not known.
pub(super) const GAP: u8 = u8::MAX;

/// The greatest that is no gap.
const BYTE_MAX: f64 = 254.0;

/// The load's scale is nearly even up to this share of the cores in percent; above, 32 steps double it. (A logarithm would bring a mathematical
/// library into each daemon's memory.)
const LOAD_KNEE: f64 = 6.25;
const LOAD_STEP: f64 = 1.021_897_148_654_116_6;

fn load_of(byte: u8) -> f64 {
    LOAD_KNEE * (LOAD_STEP.powi(byte.into()) - 1.0)
}

/// The byte whose load is the nearest.
fn byte_of(load: f64) -> u8 {
    let (mut low, mut high) = (0, GAP - 1);
    while low < high {
        let middle = low + (high - low) / 2;
        if load_of(middle) < load {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    if low > 0 && load - load_of(low - 1) < load_of(low) - load { low - 1 } else { low }
}

/// A figure of the past.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PastFigure {
    /// Tasks that run or wait, of the cores, in percent: up to 1,526 %, right to 1.1 % of itself and 0.07.
    Load,
    /// Memory in use, in percent: right to a quarter of one.
    Memory,
    /// GPUs on which somebody computes, in percent: likewise.
    Gpus,
    /// People who are logged in: up to 254.
    Users,
}

impl PastFigure {
    /// All there are.
    pub const ALL: [Self; 4] = [Self::Load, Self::Memory, Self::Gpus, Self::Users];

    /// As it is told.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Load => "load_percent",
            Self::Memory => "memory_used_percent",
            Self::Gpus => "gpus_busy_percent",
            Self::Users => "users",
        }
    }

    /// What `host` says of it; none for what it does not have.
    pub(super) fn of(self, host: &HostView) -> Option<f64> {
        let share = |part: f64, all: f64| (all > 0.0).then(|| 100.0 * part / all);
        match self {
            Self::Load => {
                share(f64::from(recent_load::of(host).or(host.load1_hundredths)?) / 100.0, host.cores?.into())
            }
            Self::Memory => {
                let (available, total) = (host.memory_available_mib?, host.memory_total_mib?);
                share(total.saturating_sub(available).into(), total.into())
            }
            Self::Gpus => {
                let gpus = Gpus::of(host).filter(|gpus| !gpus.list.is_empty())?;
                let all = gpus.list.len() as f64;
                share(all - gpus.free()? as f64, all)
            }
            Self::Users => Presence::of(host).map(|there| there.users.into()),
        }
    }

    /// The nearest byte.
    pub(super) fn byte(self, value: f64) -> u8 {
        let byte = match self {
            Self::Load => return byte_of(value),
            Self::Memory | Self::Gpus => value * 2.0,
            Self::Users => value,
        };
        byte.round().clamp(0.0, BYTE_MAX) as u8
    }

    /// What it means.
    pub(super) fn value(self, byte: u8) -> Option<f64> {
        let byte = Some(byte).filter(|byte| *byte != GAP)?;
        let scaled = f64::from(byte);
        Some(match self {
            Self::Load => load_of(byte),
            Self::Memory | Self::Gpus => scaled / 2.0,
            Self::Users => scaled,
        })
    }

    /// The same, as it is told.
    pub(super) fn told(self, byte: u8) -> Option<u16> {
        self.value(byte).map(|value| value.round() as u16)
    }
}
