//! What a command can ask a daemon about the hosts' past, and the replies.
//!
//! Some field names are terse, but are part of the released API.

use serde::{Deserialize, Serialize};

use super::node::HostName;
use super::serde_adapters;

/// A history query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HistoryQuery {
    /// The last day of one host.
    Host(HostName),
    /// All hosts as they were this many seconds ago. `Then(0)` also lists the hosts that went down in the last four
    /// days.
    Then(u32),
    /// The last day's events of all hosts.
    Events,
}

/// A past period, in seconds before now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryPeriod {
    /// The age of its start.
    pub since_seconds: u64,
    /// The age of its end.
    pub until_seconds: u64,
}

impl HistoryPeriod {
    /// The age up to which a daemon keeps five-minute cells.
    pub const DAY_SECONDS: u64 = 24 * 3_600;

    /// How long a host that is down stays listed: a long weekend.
    pub(crate) const DOWN_HOST_SECONDS: u64 = 4 * Self::DAY_SECONDS;

    /// The longest history that a daemon keeps.
    pub const MONTH_SECONDS: u64 = 30 * Self::DAY_SECONDS;

    /// The period of this length that ends now.
    #[must_use]
    pub const fn last(seconds: u64) -> Self {
        Self { since_seconds: seconds, until_seconds: 0 }
    }

    /// Whether it includes the time `age_seconds` ago.
    #[must_use]
    pub fn contains(self, age_seconds: u64) -> bool {
        (self.until_seconds..=self.since_seconds).contains(&age_seconds)
    }

    /// Whether it starts within the last day.
    #[must_use]
    pub fn is_within_day(self) -> bool {
        self.since_seconds <= Self::DAY_SECONDS
    }
}

/// An encoded backfill message, with which a daemon fills a gap in its history from a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackfillMessage {
    /// A request for the missing period.
    Asked(Box<[u8]>),
    /// One part of the reply.
    Told(Box<[u8]>),
}

impl BackfillMessage {
    /// Returns the payload.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        match self {
            Self::Asked(bytes) | Self::Told(bytes) => bytes,
        }
    }
}

/// The result of a history query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryReply {
    /// How far back the history reaches, in seconds.
    pub since_seconds: u64,
    /// The number of hosts not recorded because of the memory limit.
    pub without: u32,
    /// The history of the requested hosts.
    pub hosts: Vec<HostHistory>,
    /// The matching events, oldest first.
    pub events: Vec<LabEvent>,
    /// The periods that this daemon missed, and has copied from peers.
    #[serde(default)]
    pub heard_from: Vec<BackfilledPeriod>,
}

/// A period of history that was backfilled from a peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackfilledPeriod {
    /// The peer that supplied it.
    #[serde(with = "serde_adapters::text")]
    pub name: HostName,
    /// The start of the period, in seconds before now.
    pub from_seconds: u64,
    /// The end of the period, in seconds before now.
    pub until_seconds: u64,
}

/// The history of one host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostHistory {
    /// The host name.
    #[serde(with = "serde_adapters::text")]
    pub name: HostName,
    /// The latest state, or that at the requested time: `up`, `drained`, `suspected`, `left`, `dead` or `unknown`.
    #[serde(deserialize_with = "serde_adapters::plain")]
    pub state: String,
    /// The last ten minutes at full resolution, or the requested point in time.
    pub recent: HistorySpan,
    /// The last day or the requested period, downsampled to means and maxima.
    pub day: HistorySpan,
}

impl HostHistory {
    /// What [`HostHistory::state`] says.
    pub(crate) fn past_state(&self) -> PastState {
        match self.state.as_str() {
            "up" => PastState::Up,
            "drained" => PastState::Drained,
            "suspected" => PastState::Suspected,
            "left" => PastState::Left,
            "dead" => PastState::Dead,
            _ => PastState::Unknown,
        }
    }
}

/// A host's state in the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PastState {
    Up,
    Drained,
    Suspected,
    Left,
    Dead,
    /// The host was not observed, or its state comes from a later version.
    Unknown,
}

/// A set of evenly spaced time series.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistorySpan {
    /// The time between samples.
    pub step_seconds: u32,
    /// The age of the last sample.
    pub ended_seconds: u64,
    /// One series for each metric.
    pub figures: Vec<MetricSeries>,
}

/// The samples of one metric, oldest first. `None` marks a gap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetricSeries {
    /// The metric: `load_percent` (running tasks relative to cores), `memory_used_percent`, `gpus_busy_percent`, `users`,
    /// `load1_tenths` (ten times the load average) or `gpu_utilization_percent`. Later versions may add others.
    #[serde(deserialize_with = "serde_adapters::plain")]
    pub figure: String,
    /// The mean of each step.
    pub mean: Vec<Option<u16>>,
    /// The maximum of each step. Empty if each step is a single sample, or if the metric has no maxima.
    pub max: Vec<Option<u16>>,
}

/// A change in a host's state, or the start or end of one of its problems.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LabEvent {
    /// The age of the event.
    pub ago_seconds: u64,
    /// The host name.
    #[serde(with = "serde_adapters::text")]
    pub name: HostName,
    /// `joined`, `back`, `suspected`, `left`, `dead`, `drained` or `undrained`; for a problem, `warning`, `failing` or
    /// `recovered`. Later versions may add others.
    #[serde(deserialize_with = "serde_adapters::plain")]
    pub what: String,
    /// The reason, or an empty string if none was given. For a problem, `NAME: MESSAGE`, or only the name once it has
    /// ended.
    #[serde(deserialize_with = "serde_adapters::printable")]
    pub reason: String,
}

impl LabEvent {
    /// What [`LabEvent::reason`] holds.
    pub(crate) fn detail(&self) -> EventDetail<'_> {
        // The reason for a drain is free text.
        if self.what != "drained" && self.reason.starts_with("seat=") {
            EventDetail::SeatLabel(&self.reason)
        } else {
            EventDetail::Reason(&self.reason)
        }
    }
}

/// What the history stores with an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EventDetail<'a> {
    /// A text for people, which may be empty.
    Reason(&'a str),
    /// The label, such as `seat=B12-07`, of a host that went down. It cannot be looked up once the host has left the
    /// table.
    SeatLabel(&'a str),
}
