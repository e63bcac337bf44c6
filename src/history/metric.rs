//! The recorded metrics and their one-byte encodings.

use crate::facts::{GpuState, Gpus, UserPresence, recent_load};
use crate::model::{HostView, MetricSeries};

/// Marks a missing sample.
pub(super) const MISSING_SAMPLE: u8 = u8::MAX;

/// The largest encoded value.
const ENCODED_VALUE_MAX: f64 = 254.0;

/// The value of each byte.
type Scale = [f32; MISSING_SAMPLE as usize];

/// The end of [`LOAD_SCALE`], rounded down.
pub(super) const LOAD_PERCENT_MAX: f64 = 1_525.0;

/// Byte b stands for 6.25 × (2^(b/32) − 1) percent, which is nearly linear up to 6.25 %.
static LOAD_SCALE: Scale = {
    let mut scale = [0.0; MISSING_SAMPLE as usize];
    let mut growth = 1.0_f64;
    let mut byte = 0;
    while byte < scale.len() {
        scale[byte] = (6.25 * (growth - 1.0)) as f32;
        // The factor is 2^(1/32).
        growth *= 1.021_897_148_654_116_6;
        byte += 1;
    }
    scale
};

/// The load average of each byte, in tenths. The step between bytes grows with the load: it is 0.05 below a load of 1,
/// and 1 between 20 and 64. The steps are round numbers, so that a steady number of tasks is usually exact.
static LOAD_AVERAGE_SCALE: Scale = {
    let mut scale = [0.0; MISSING_SAMPLE as usize];
    let mut byte = 1;
    while byte < scale.len() {
        let step = match scale[byte - 1] as u32 {
            0..10 => 0.5,
            10..40 => 1.0,
            40..100 => 2.0,
            100..200 => 5.0,
            200..640 => 10.0,
            640..1_280 => 20.0,
            1_280..2_560 => 40.0,
            2_560..5_120 => 160.0,
            5_120..10_240 => 640.0,
            10_240..20_480 => 1_280.0,
            _ => 2_560.0,
        };
        scale[byte] = scale[byte - 1] + step;
        byte += 1;
    }
    scale
};

/// The byte with the nearest value. Ties go to the even one, so that they do not bias means.
fn nearest_byte(scale: &Scale, value: f64) -> u8 {
    let value = value as f32;
    let above = scale.partition_point(|other| *other < value).clamp(1, scale.len() - 1);
    let middle = f32::midpoint(scale[above - 1], scale[above]);
    let rounds_down = value < middle || value == middle && above % 2 == 1;
    (above - usize::from(rounds_down)) as u8
}

/// In the order of [`Metric::ALL`].
pub(super) type Values = [Option<f64>; Metric::ALL.len()];

/// The current values on `host`, as far as they are known.
pub(super) fn current_values(host: &HostView) -> Values {
    let percent = |part: f64, total: f64| (total > 0.0).then(|| 100.0 * part / total);
    let mut gpus = Gpus::from_host(host).unwrap_or_default().list;
    gpus.retain(|gpu| matches!(gpu.state(), GpuState::Free | GpuState::Reserved | GpuState::Busy));
    let taken_count = gpus.iter().filter(|gpu| gpu.state() != GpuState::Free).count();

    Metric::ALL.map(|metric| match metric {
        Metric::Load => {
            percent(f64::from(recent_load::from_host(host).or(host.load1_hundredths)?) / 100.0, host.cores?.into())
        }
        Metric::Memory => {
            let total = host.memory_total_mib?;
            percent(total.saturating_sub(host.memory_available_mib?).into(), total.into())
        }
        Metric::Gpus => percent(taken_count as f64, gpus.len() as f64),
        Metric::Users => UserPresence::from_host(host).map(|presence| presence.users.into()),
        Metric::LoadAverage => Some(f64::from(host.load1_hundredths?) / 10.0),
        Metric::GpuUtilization => {
            let known = gpus.iter().filter_map(|gpu| gpu.utilization_percent).map(f64::from);
            percent(known.clone().sum(), 100.0 * known.count() as f64)
        }
        Metric::NoGpu if gpus.is_empty() => None,
        Metric::NoGpu => {
            Some(if host.not_offered || host.collector || taken_count == gpus.len() { 100.0 } else { 0.0 })
        }
        Metric::NoGpuInLab => None,
    })
}

/// A recorded metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    /// Runnable tasks as a percentage of CPUs, up to 1,526. The error is at most 1.1 % of the value plus 0.07.
    Load,
    /// Percentage of memory in use, accurate to 0.25.
    Memory,
    /// Percentage of the usable GPUs that are reserved or busy, accurate to 0.25.
    Gpus,
    /// Logged-in users, up to 254.
    Users,
    /// The one-minute load average in tenths, up to a load of 5,632. Up to 256, the error is at most 2.5 % or 0.05.
    LoadAverage,
    /// The mean utilisation of the usable GPUs.
    GpuUtilization,
    /// 100 while a job could get none of the host's GPUs, and otherwise 0.
    NoGpu,
    /// 100 while a job could get no GPU on any host that this host sees. It cannot be derived later from the means of
    /// each host.
    NoGpuInLab,
}

impl Metric {
    /// All metrics.
    pub const ALL: [Self; 8] = [
        Self::Load,
        Self::Memory,
        Self::Gpus,
        Self::Users,
        Self::LoadAverage,
        Self::GpuUtilization,
        Self::NoGpu,
        Self::NoGpuInLab,
    ];

    /// The metrics in a host's history. The others serve only the summary.
    pub(super) const LISTED: [Self; 6] =
        [Self::Load, Self::Memory, Self::Gpus, Self::Users, Self::LoadAverage, Self::GpuUtilization];

    /// The name in JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Load => "load_percent",
            Self::Memory => "memory_used_percent",
            Self::Gpus => "gpus_busy_percent",
            Self::Users => "users",
            Self::LoadAverage => "load1_tenths",
            Self::GpuUtilization => "gpu_utilization_percent",
            Self::NoGpu | Self::NoGpuInLab => "gpus_all_busy_percent",
        }
    }

    /// Whether its maximum is kept. That of the others is nearly always 100 %.
    pub(super) fn has_peak(self) -> bool {
        !matches!(self, Self::GpuUtilization | Self::NoGpu | Self::NoGpuInLab)
    }

    pub(super) fn series(self, mean: Vec<Option<u16>>, max: Vec<Option<u16>>) -> MetricSeries {
        MetricSeries { figure: self.name().to_owned(), mean, max: if self.has_peak() { max } else { Vec::new() } }
    }

    /// Encodes a value.
    pub(super) fn encode(self, value: f64) -> u8 {
        let byte = match self {
            Self::Load => return nearest_byte(&LOAD_SCALE, value),
            Self::LoadAverage => return nearest_byte(&LOAD_AVERAGE_SCALE, value),
            Self::Memory | Self::Gpus | Self::GpuUtilization | Self::NoGpu | Self::NoGpuInLab => value * 2.0,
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
            Self::Load => LOAD_SCALE[usize::from(byte)].into(),
            Self::LoadAverage => LOAD_AVERAGE_SCALE[usize::from(byte)].into(),
            Self::Memory | Self::Gpus | Self::GpuUtilization | Self::NoGpu | Self::NoGpuInLab => encoded_value / 2.0,
            Self::Users => encoded_value,
        })
    }

    /// Decodes a value and rounds it for clients.
    pub(super) fn decode_rounded(self, byte: u8) -> Option<u16> {
        self.decode(byte).map(|value| value.round() as u16)
    }
}
