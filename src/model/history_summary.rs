//! The use of hosts over a period.

use serde::{Deserialize, Serialize};

use super::history::{BackfilledPeriod, HistorySpan};
use super::node::HostName;
use super::serde_adapters;

/// The result of `peermon history --all`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HistorySummary {
    /// The age of the period's start.
    pub since_seconds: u64,
    /// The age of its end.
    pub until_seconds: u64,
    /// How far back the history reaches.
    pub covered_seconds: u64,
    /// The number of hosts not recorded because of the memory limit.
    pub unrecorded_hosts: u32,
    /// The hosts that were up in the period, and those that were down but are still listed.
    pub hosts: Vec<HostUsage>,
    /// The use of all these hosts, weighted by their size. Its maxima are those of five-minute or hourly means. A host
    /// that is down and no longer listed counts only until it went down, and is not part of the capacity.
    pub total: UsageSummary,
    /// The means of the whole lab over time, as percentages.
    pub lab: HistorySpan,
    /// The gaps of a minute or more, oldest first.
    pub unobserved: Vec<UnobservedPeriod>,
    /// The periods that were backfilled from peers.
    pub heard_from: Vec<BackfilledPeriod>,
}

/// A period in which nothing is known about a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UnobservedPeriod {
    /// The host name.
    #[serde(with = "serde_adapters::text")]
    pub name: HostName,
    /// The start of the period, in seconds before now.
    pub from_seconds: u64,
    /// The end of the period, in seconds before now.
    pub until_seconds: u64,
}

/// One host of a summary.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HostUsage {
    /// The host name.
    #[serde(with = "serde_adapters::text")]
    pub name: HostName,
    /// Its use.
    #[serde(flatten)]
    pub usage: UsageSummary,
}

/// The use of one host or of all. Means cover the time in which a host was up.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UsageSummary {
    /// The latest known size.
    #[serde(flatten)]
    pub capacity: HostCapacity,
    /// The share of the period in which the host is known to have been up or down.
    pub observed_percent: Option<f64>,
    /// The share of the observed time in which it was up.
    pub up_percent: Option<f64>,
    /// The time in which it was up.
    pub up_seconds: u64,
    /// The mean number of running and waiting tasks.
    pub load_mean: Option<f64>,
    /// The highest load.
    pub load_max: Option<f64>,
    /// The mean share of the memory in use.
    pub memory_used_percent_mean: Option<f64>,
    /// The highest share of the memory in use.
    pub memory_used_percent_max: Option<f64>,
    /// The mean share of the usable GPUs that were reserved or busy.
    pub gpus_busy_percent_mean: Option<f64>,
    /// The highest share of the usable GPUs that were reserved or busy.
    pub gpus_busy_percent_max: Option<f64>,
    /// The share of the time in which a job could have got no GPU.
    pub gpus_all_busy_percent: Option<f64>,
    /// The mean load average, which also counts tasks that are blocked on I/O.
    pub load1_mean: Option<f64>,
    /// The highest load average.
    pub load1_max: Option<f64>,
    /// The mean utilisation of the usable GPUs.
    pub gpu_utilization_percent_mean: Option<f64>,
}

/// The size of a host, as far as it is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HostCapacity {
    /// The number of cores.
    pub cores: Option<u64>,
    /// The installed memory.
    pub memory_total_bytes: Option<u64>,
    /// The number of usable GPUs.
    pub gpus: Option<u64>,
}

impl HostCapacity {
    /// Takes unknown values from `earlier`.
    pub(crate) fn or(self, earlier: Self) -> Self {
        Self {
            cores: self.cores.or(earlier.cores),
            memory_total_bytes: self.memory_total_bytes.or(earlier.memory_total_bytes),
            gpus: self.gpus.or(earlier.gpus),
        }
    }
}
