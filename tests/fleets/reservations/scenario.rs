//! What a simulation runs, and what it measures.

use std::time::Duration;

pub const MINUTE: Duration = Duration::from_secs(60);
pub const HOUR: Duration = Duration::from_secs(3_600);
pub const DAY: Duration = Duration::from_secs(86_400);

#[derive(Clone)]
pub struct Scenario {
    pub gpu_hosts: usize,
    pub gpus_per_host: u8,
    pub duration: Duration,
    pub streams: Vec<Stream>,
    pub loss_percent: usize,
    /// The mean time between faults, which are partitions and daemon restarts in equal parts.
    pub fault_interval: Duration,
    pub partition_max: Duration,
    /// Whether some waiters are killed and some logins outlast their grants.
    pub has_unreliable_clients: bool,
    pub policy: Policy,
}

/// The scheduler has no switches. The clients withhold what it needs for one of its rules.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Policy {
    Complete,
    /// All jobs run under one account.
    ArrivalOrder,
    /// Claims carry no intent.
    NoSettingAside,
}

/// Similar jobs of one user.
#[derive(Clone, Copy)]
pub struct Stream {
    pub user: u32,
    pub gpus: u8,
    pub hosts: u16,
    pub arrivals: Arrivals,
    pub length: Length,
    /// Whether it sends claims without details, as released versions do.
    pub is_older: bool,
}

#[derive(Clone, Copy)]
pub enum Arrivals {
    /// This many always wait.
    Backlog(usize),
    /// At random, with this mean interval.
    Every(Duration),
    Once(Duration),
}

#[derive(Clone, Copy)]
pub enum Length {
    Exponential(Duration),
    Between(Duration, Duration),
}

impl Stream {
    /// Jobs for one GPU, of two hours on average.
    pub fn new(user: u32, arrivals: Arrivals) -> Self {
        Self { user, gpus: 1, hosts: 1, arrivals, length: Length::Exponential(2 * HOUR), is_older: false }
    }
}

#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// In the order of the scenario's streams.
    pub streams: Vec<StreamOutcome>,
    /// The fraction of GPU time with a job.
    pub busy: f64,
    /// For each host, the fraction of the time in which it had GPUs set aside.
    pub set_aside_time: Vec<f64>,
    pub partitions: u32,
    pub restarts: u32,
    pub killed_waiters: u32,
    pub lost_grants: u32,
}

#[derive(Clone, Debug, Default)]
pub struct StreamOutcome {
    pub waits: Vec<Duration>,
    /// The ages of the requests that still wait at the end.
    pub unfinished_waits: Vec<Duration>,
    pub gpu_hours: f64,
}

impl StreamOutcome {
    /// A request that has not started counts as waiting for ever.
    pub fn median_wait(&self) -> Duration {
        let mut waits = self.waits.clone();
        waits.extend(self.unfinished_waits.iter().map(|_| Duration::MAX));
        waits.sort_unstable();
        waits[waits.len() / 2]
    }

    pub fn longest_wait(&self) -> Duration {
        self.waits.iter().chain(&self.unfinished_waits).copied().max().unwrap()
    }
}
