//! The recorded metrics and their one-byte encodings.

use crate::facts::{Gpus, UserPresence, recent_load};
use crate::model::HostView;

/// Marks a missing sample.
pub(super) const MISSING_SAMPLE: u8 = u8::MAX;

/// The largest encoded value.
const ENCODED_VALUE_MAX: f64 = 254.0;

/// The load scale is nearly linear up to this percentage; above it, 32 steps double the value. Encoding uses a binary
/// search because a logarithm would load libm into every daemon.
const LINEAR_LOAD_LIMIT_PERCENT: f64 = 6.25;
const LOAD_SCALE_GROWTH_FACTOR: f64 = 1.021_897_148_654_116_6;

fn decode_load(byte: u8) -> f64 {
    LINEAR_LOAD_LIMIT_PERCENT * (LOAD_SCALE_GROWTH_FACTOR.powi(byte.into()) - 1.0)
}

/// The byte that encodes the nearest load.
fn encode_load(load: f64) -> u8 {
    let (mut low, mut high) = (0, MISSING_SAMPLE - 1);
    while low < high {
        let middle = low + (high - low) / 2;
        if decode_load(middle) < load {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    if low > 0 && load - decode_load(low - 1) < decode_load(low) - load { low - 1 } else { low }
}

/// A recorded metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    /// Runnable tasks as a percentage of CPUs, up to 1,526. The error is at most 1.1 % of the value plus 0.07.
    Load,
    /// Percentage of memory in use, accurate to 0.25.
    Memory,
    /// Percentage of GPUs in use, accurate to 0.25.
    Gpus,
    /// Logged-in users, up to 254.
    Users,
}

impl Metric {
    /// All metrics.
    pub const ALL: [Self; 4] = [Self::Load, Self::Memory, Self::Gpus, Self::Users];

    /// The name in JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Load => "load_percent",
            Self::Memory => "memory_used_percent",
            Self::Gpus => "gpus_busy_percent",
            Self::Users => "users",
        }
    }

    /// The current value on `host`, if known.
    pub(super) fn current_value(self, host: &HostView) -> Option<f64> {
        let percent = |part: f64, total: f64| (total > 0.0).then(|| 100.0 * part / total);
        match self {
            Self::Load => {
                percent(f64::from(recent_load::from_host(host).or(host.load1_hundredths)?) / 100.0, host.cores?.into())
            }
            Self::Memory => {
                let available = host.memory_available_mib?;
                let total = host.memory_total_mib?;
                percent(total.saturating_sub(available).into(), total.into())
            }
            Self::Gpus => {
                let gpus = Gpus::from_host(host).filter(|gpus| !gpus.list.is_empty())?;
                let total = gpus.list.len() as f64;
                percent(total - gpus.free_count()? as f64, total)
            }
            Self::Users => UserPresence::from_host(host).map(|presence| presence.users.into()),
        }
    }

    /// Encodes a value.
    pub(super) fn encode(self, value: f64) -> u8 {
        let byte = match self {
            Self::Load => return encode_load(value),
            Self::Memory | Self::Gpus => value * 2.0,
            Self::Users => value,
        };
        byte.round().clamp(0.0, ENCODED_VALUE_MAX) as u8
    }

    /// Decodes a value.
    pub(super) fn decode(self, byte: u8) -> Option<f64> {
        if byte == MISSING_SAMPLE {
            return None;
        }

        let encoded_value = f64::from(byte);
        Some(match self {
            Self::Load => decode_load(byte),
            Self::Memory | Self::Gpus => encoded_value / 2.0,
            Self::Users => encoded_value,
        })
    }

    /// Decodes a value and rounds it for clients.
    pub(super) fn decode_rounded(self, byte: u8) -> Option<u16> {
        self.decode(byte).map(|value| value.round() as u16)
    }
}
