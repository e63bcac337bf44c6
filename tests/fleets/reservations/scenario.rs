//! What a simulation runs, and what it measures.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use super::checks::Check;

pub const MINUTE: Duration = Duration::from_secs(60);
pub const HOUR: Duration = Duration::from_secs(3_600);
pub const DAY: Duration = Duration::from_secs(86_400);

/// The size of every GPU.
pub const GPU_MIB: u32 = 80 << 10;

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
    /// Whether jobs are detached, and the run ends with the last of them. Otherwise they wait in the foreground.
    pub is_night: bool,
    pub has_shared_home: bool,
    /// A host that fails every job after about this time.
    pub broken_host: Option<(usize, Duration)>,
    pub broken_since: Duration,
    /// Until then the users' mistakes look exactly like a broken host, so a GPU may stay idle.
    pub ambiguous_until: Duration,
    /// The words of every command line, with `PROGRAM` and `SEED` to be replaced.
    pub command: &'static [&'static str],
    /// When a user's logins are refused.
    pub missing_keys: Vec<(u32, Range<Duration>)>,
    /// The mean time until a program outside peermon starts or ends on some GPU.
    pub outsider_interval: Option<Duration>,
    pub limit_changes: Vec<LimitChange>,
}

/// `peermon limit`, for the unfinished jobs of one stream.
#[derive(Clone, Copy)]
pub struct LimitChange {
    pub at: Duration,
    pub stream_index: usize,
    pub limit: Option<u32>,
}

impl Scenario {
    pub fn uid(&self, user: u32) -> u32 {
        if self.policy == Policy::ArrivalOrder { 0 } else { user }
    }

    pub fn is_broken(&self, host: usize, time: Duration) -> bool {
        time >= self.broken_since && self.broken_host.is_some_and(|(broken, _)| broken == host)
    }

    pub fn has_key(&self, user: u32, time: Duration) -> bool {
        !self.missing_keys.iter().any(|(other, times)| *other == user && times.contains(&time))
    }
}

/// The scheduler has no switches. The clients withhold what it needs for one of its rules.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Policy {
    Complete,
    /// All jobs run under one account.
    ArrivalOrder,
    /// Claims carry no intent.
    NoSettingAside,
    /// Claims are dated by their submission, although an earlier job of their user has started since.
    NoDates,
    /// Similar jobs never seem to do better elsewhere.
    NoEvidence,
    /// They always do.
    FalseEvidence,
    /// Each job is a group of its own.
    NoGrouping,
    /// Every poll repeats the refused logins.
    NoLoginPauses,
    /// The runner leaves launches running that it should stop.
    NoStopping,
    /// The runner loses the results of checks.
    NoCheckResults,
    /// The runner finds no running job.
    NoCounting,
    /// The sensor lists no processes.
    NoProcessList,
    /// The runner reads each job's limit only once.
    NoLimitChanges,
}

/// Similar jobs of one user.
#[derive(Clone, Copy)]
pub struct Stream {
    pub user: u32,
    pub gpus: u8,
    /// The size in `--gpu share:SIZE`, or zero.
    pub gpu_share_mib: u32,
    pub hosts: u16,
    pub arrivals: Arrivals,
    pub length: Length,
    pub program: &'static str,
    /// Whether its jobs fail on every host.
    pub has_typo: bool,
    /// When and how the user reacts to that.
    pub correction: Option<(Duration, Correction)>,
    /// `--retries`
    pub retries: u32,
    /// `--max-running`, or in a submission the limit that has replaced it. The jobs are named after their program.
    pub max_running: Option<u32>,
    /// `--first`
    pub is_first: bool,
    /// This many further jobs are submitted as earlier ones end, as GNU parallel does.
    pub fed_jobs: usize,
    /// From when until when no host finds the program.
    pub program_missing: Option<(Duration, Duration)>,
}

#[derive(Clone, Copy)]
pub enum Correction {
    /// The user repairs the cause, and runs `rerun --failed`.
    Rerun,
    /// The user repairs the cause, and relies on `--retries`.
    Repair,
    /// The user cancels the jobs that still wait.
    Cancel,
}

#[derive(Clone, Copy)]
pub enum Arrivals {
    /// This many always wait.
    Backlog(usize),
    /// At random, with this mean interval.
    Every(Duration),
    /// At this time, this many.
    Sweep(Duration, usize),
}

#[derive(Clone, Copy)]
pub enum Length {
    Exponential(Duration),
    Between(Duration, Duration),
}

impl Stream {
    /// Jobs for one GPU, of two hours on average.
    pub fn new(user: u32, arrivals: Arrivals) -> Self {
        Self {
            user,
            gpus: 1,
            gpu_share_mib: 0,
            hosts: 1,
            arrivals,
            length: Length::Exponential(2 * HOUR),
            program: "train",
            correction: None,
            retries: 0,
            max_running: None,
            is_first: false,
            fed_jobs: 0,
            has_typo: false,
            program_missing: None,
        }
    }

    pub fn fails_everywhere(&self, time: Duration) -> bool {
        match self.correction {
            Some((at, Correction::Rerun | Correction::Repair)) => time < at,
            Some((_, Correction::Cancel)) | None => self.has_typo,
        }
    }

    pub fn has_program(&self, time: Duration) -> bool {
        self.program_missing.is_none_or(|(from, to)| !(from..to).contains(&time))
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
    pub outsiders: u32,
    pub restarts: u32,
    pub killed_waiters: u32,
    pub lost_grants: u32,
    pub violations: BTreeMap<Check, String>,
}

#[derive(Clone, Debug, Default)]
pub struct StreamOutcome {
    pub waits: Vec<Duration>,
    /// The ages of the requests that still wait at the end.
    pub unfinished_waits: Vec<Duration>,
    pub gpu_hours: f64,
    pub successes: usize,
    pub failures: usize,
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
