//! The types that describe a job: its id, resources and state, and why it waits.
//!
//! A waiting job is a `JobRequest` in the queue of the host that submitted it. A running job is a `HostedJob` on its
//! target, where a *holder* process keeps its reservation.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

pub use super::claim::{AnswerDetails, CLAIMS_PER_DATAGRAM, ClaimDetails, ClaimIntent, DetailedAnswer, DetailedClaim};
use super::node::HostName;
use super::serde_adapters::is_unprintable;

/// The longest label of a job.
pub const JOB_LABEL_BYTES_MAX: usize = 48;

/// The longest user name in a claim, with room for a domain. Longer names are cut.
pub const USER_NAME_BYTES_MAX: usize = 64;

/// The most jobs that one user may have waiting on one submitting host: a full queue of detached jobs, and room for others.
pub const WAITING_JOBS_PER_USER_MAX: usize = 12_000;

/// The base-32 alphabet of RFC 4648, which has no digits that look like letters.
const ID_ALPHABET: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";
const ID_LEN: usize = 8;

/// The number of ids. The first character is a letter, so that an id never looks like a number.
const POSSIBLE_ID_COUNT: u64 = 26 << (5 * (ID_LEN - 1));

/// Identifies a job. It is written as eight characters, such as `kq3vx7ab`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct JobId(u64);

/// The text is not a job id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid job id (expected 8 characters, such as kq3vx7ab)")]
pub struct JobIdError;

impl JobId {
    /// Makes an id from random bits. It returns the same id for the result of [`JobId::as_u64`].
    #[must_use]
    pub const fn from_random(bits: u64) -> Self {
        Self(bits % POSSIBLE_ID_COUNT)
    }

    /// The inverse of [`JobId::as_u64`]. Returns `None` if no id has this number.
    #[must_use]
    pub fn from_u64(number: u64) -> Option<Self> {
        (number < POSSIBLE_ID_COUNT).then_some(Self(number))
    }

    /// The id as a number of at most 40 bits.
    #[must_use]
    pub const fn as_u64(self) -> u64 {
        self.0
    }
}

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let char_at_place =
            |place: usize| char::from(ID_ALPHABET[(self.0 >> (5 * place)) as usize % ID_ALPHABET.len()]);
        f.pad(&(0..ID_LEN).rev().map(char_at_place).collect::<String>())
    }
}

impl FromStr for JobId {
    type Err = JobIdError;

    fn from_str(text: &str) -> Result<Self, JobIdError> {
        if text.len() != ID_LEN {
            return Err(JobIdError);
        }

        let append_digit =
            |number: u64, byte: u8| Some(number << 5 | ID_ALPHABET.iter().position(|digit| *digit == byte)? as u64);
        text.bytes().try_fold(0, append_digit).and_then(Self::from_u64).ok_or(JobIdError)
    }
}

impl From<JobId> for String {
    fn from(id: JobId) -> Self {
        id.to_string()
    }
}

impl TryFrom<String> for JobId {
    type Error = JobIdError;

    fn try_from(text: String) -> Result<Self, JobIdError> {
        text.parse()
    }
}

/// Whether `label` is short enough and safe to print. It may be empty.
#[must_use]
pub fn is_valid_label(label: &str) -> bool {
    label.len() <= JOB_LABEL_BYTES_MAX && !label.chars().any(is_unprintable)
}

/// The amounts that a job reserves on each of its hosts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Resources {
    /// `--gpu`
    pub gpus: u8,
    /// `--cpus`
    pub cpus: u16,
    /// `--memory`
    pub memory_mib: u32,
    /// The size in `--gpu share:SIZE`, for which `gpus` is 1. Zero if the GPUs are reserved whole.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub gpu_share_mib: u32,
}

fn is_zero(number: &u32) -> bool {
    *number == 0
}

impl Resources {
    /// The same amounts, with a whole GPU in place of a share.
    #[must_use]
    pub fn with_whole_gpus(self) -> Self {
        Self { gpu_share_mib: 0, ..self }
    }

    /// Whether nothing is reserved.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The state of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum JobState {
    /// It has not started yet.
    Waiting,
    /// Its command runs.
    Running,
    /// It exited with 0.
    Done,
    /// It exited with another code, or could not start.
    Failed,
    /// Its user cancelled it.
    Cancelled,
    /// It reached its time limit.
    Timeout,
    /// It disappeared without an exit status.
    Lost,
    /// It is queued, but cannot start at present, for example because its submitting host is down or has rebooted.
    Stalled,
}

impl JobState {
    /// All states, with those that need the user's attention first.
    pub const ALL: [Self; 8] = [
        Self::Running,
        Self::Waiting,
        Self::Stalled,
        Self::Failed,
        Self::Timeout,
        Self::Lost,
        Self::Cancelled,
        Self::Done,
    ];

    /// Whether the job has ended without success, and not at its user's request.
    #[must_use]
    pub fn is_failure(self) -> bool {
        matches!(self, Self::Failed | Self::Timeout | Self::Lost)
    }

    /// The name in tables and JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Running => "running",
            Self::Done => "done",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
            Self::Timeout => "timeout",
            Self::Lost => "lost",
            Self::Stalled => "stalled",
        }
    }
}

/// The [shape](JobRequest::shape) under which the jobs that a limit holds are registered. They keep their places, but get
/// no turns.
pub const HELD_SHAPE: u64 = u64::MAX - 1;

/// What a job asks for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobRequest {
    /// The job.
    pub id: JobId,
    /// `--name`, or empty. See [`is_valid_label`].
    pub label: String,
    /// The amounts per host.
    pub resources: Resources,
    /// `--mem-free`, or zero.
    pub min_free_memory_mib: u32,
    /// The number of hosts.
    pub hosts: u16,
    /// `--time`
    pub time_limit_seconds: Option<u32>,
    /// Time since the job was submitted.
    pub age_seconds: u32,
    /// A stable hash of everything that decides which hosts can serve the job.
    pub shape: u64,
    /// `--first`
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_first: bool,
}

/// Why a job has not started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WaitReason {
    /// The matching hosts are busy.
    Resources,
    /// Too few GPUs are free.
    Gpus,
    /// Too few CPUs are free.
    Cpus,
    /// Too little memory is free.
    Memory,
    /// Its user has earlier jobs of the same kind, or as many running as `--max-running` allows.
    EarlierJobs,
    /// Its user has reached `max_gpus_per_user`.
    UserLimit,
    /// What is free is set aside for another job.
    SetAside,
    /// No host meets its conditions at present.
    NoEligibleHost,
    /// The matching hosts do not answer.
    Unreachable,
    /// It has its hosts and is logging in.
    Starting,
}

impl WaitReason {
    /// All reasons. The position is the wire code, so new ones go at the end.
    pub const ALL: [Self; 10] = [
        Self::Resources,
        Self::Gpus,
        Self::Cpus,
        Self::Memory,
        Self::EarlierJobs,
        Self::UserLimit,
        Self::SetAside,
        Self::NoEligibleHost,
        Self::Unreachable,
        Self::Starting,
    ];

    /// The wire code.
    #[must_use]
    pub fn code(self) -> u8 {
        self as u8
    }

    /// The reason with this wire code. An unknown code, from a newer version, gives [`WaitReason::Resources`].
    #[must_use]
    pub fn from_code(code: u8) -> Self {
        Self::ALL.get(usize::from(code)).copied().unwrap_or(Self::Resources)
    }
}

impl fmt::Display for WaitReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Resources => "hosts are busy",
            Self::Gpus => "no free GPUs",
            Self::Cpus => "no free CPUs",
            Self::Memory => "not enough memory",
            Self::EarlierJobs => "behind earlier jobs",
            Self::UserLimit => "at max_gpus_per_user",
            Self::SetAside => "set aside for another job",
            Self::NoEligibleHost => "no eligible host",
            Self::Unreachable => "hosts are unreachable",
            Self::Starting => "starting",
        })
    }
}

/// A job as its holder describes it to the target's daemon.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostedJob {
    /// The job.
    pub id: JobId,
    /// `--name`, or empty. See [`is_valid_label`].
    pub label: String,
    /// The amounts on this host.
    pub resources: Resources,
    /// The number of hosts on which the job runs.
    pub hosts: u16,
    /// The time limit in force.
    pub time_limit_seconds: Option<u32>,
    /// The process that `peermon cancel` signals.
    pub leader_pid: u32,
}

/// A job on one host that has no name, amounts or time limit.
pub(crate) fn default_hosted_job(id: JobId) -> HostedJob {
    HostedJob {
        id,
        label: String::new(),
        resources: Resources::default(),
        hosts: 1,
        time_limit_seconds: None,
        leader_pid: 0,
    }
}

/// A row of the job list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobSummary {
    /// The job.
    pub id: JobId,
    /// Its user, unless the name is hidden.
    pub user: Option<String>,
    /// Whether it belongs to the user who asked.
    pub is_own: bool,
    /// Its label, unless it has none or the label is hidden.
    pub label: Option<String>,
    /// Its state.
    pub state: JobState,
    /// The host on which it waits.
    pub origin: Option<HostName>,
    /// The hosts on which it runs.
    pub hosts: Vec<HostName>,
    /// The number of hosts that it asked for.
    pub host_count: u16,
    /// The amounts per host.
    pub resources: Resources,
    /// Time since it was submitted or, if it runs, since it started.
    pub age_seconds: u32,
    /// Time since any of its GPUs was last seen in use.
    pub gpu_idle_seconds: Option<u32>,
    /// Why it waits.
    pub reason: Option<WaitReason>,
    /// Its time limit.
    pub time_limit_seconds: Option<u32>,
    /// For the user's own jobs, the process to signal on each host, or the process that waits for the job to start.
    pub pids: Vec<(HostName, u32)>,
}

/// The running and waiting jobs of a network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobList {
    /// The jobs.
    pub jobs: Vec<JobSummary>,
    /// The hosts that did not answer.
    pub silent_hosts: Vec<HostName>,
    /// Always empty. 4.0.0 requires the field.
    #[serde(default)]
    pub older_hosts: Vec<HostName>,
    /// Whether a host hid the names of other users.
    pub hides_names: bool,
    /// The number of further jobs that did not fit in the list.
    pub omitted_jobs: u32,
    /// The slot mask of the GPUs that the user has reserved or uses on each host.
    pub own_gpus: Vec<(HostName, u32)>,
    /// The age in seconds of the user's oldest login session on each host. Only a list of the user's own jobs has these.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub own_sessions: Vec<(HostName, u32)>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn job_id_round_trips_through_text() {
        assert_eq!(JobId::from_random(0).to_string(), "aaaaaaaa");
        assert_eq!(JobId::from_random(POSSIBLE_ID_COUNT - 1).to_string(), "z7777777");
        for bits in [1, POSSIBLE_ID_COUNT, 0x0123_4567_89ab_cdef, u64::MAX] {
            let id = JobId::from_random(bits);
            assert_eq!((id.to_string().parse(), JobId::from_u64(id.as_u64())), (Ok(id), Some(id)));
        }
    }

    #[test]
    fn malformed_job_id_is_rejected() {
        for text in
            ["", "abcdefg", "abcdefghi", "2bcdefgh", "abcdefg1", "ABCDEFGH", "../../ab", "abcdefü", &"a".repeat(99)]
        {
            assert_eq!(text.parse::<JobId>(), Err(JobIdError), "{text}");
        }
    }

    #[test]
    fn wait_reason_codes_round_trip() {
        assert_eq!(WaitReason::ALL.map(|reason| WaitReason::from_code(reason.code())), WaitReason::ALL);
        assert_eq!(WaitReason::from_code(200), WaitReason::Resources);
    }
}
