//! The contents of the files that record a detached job. Each is a JSON object with a `version`. Unknown keys are
//! ignored, so adding one needs no new version.

use std::ffi::OsString;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize};

use super::attempts::Attempt;
use super::process::HostProcess;
use crate::model::HostName;
use crate::model::job::{JobId, JobState, Resources};
use crate::os::clock;
use crate::os::process::privileges;

const FORMAT_VERSION: u64 = 1;

/// What the user submitted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct JobRecord {
    pub id: JobId,
    /// The value of `--name`, or empty.
    pub name: String,
    /// The kernel's name for the submitting host.
    pub origin: String,
    /// Unix time, in seconds.
    pub submitted_at: u64,
    pub resources: Resources,
    pub host_count: u16,
    pub time_limit_seconds: Option<u32>,
    /// For display only.
    pub command: Vec<String>,
    /// An absolute path on the host of the job's [`StartRecord::owner`].
    #[serde(with = "os_text")]
    pub log: PathBuf,
    pub ssh: SshArgs,
    /// Missing from the records of earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub submission: Option<SubmissionDetails>,
}

impl JobRecord {
    /// The job that this one repeats.
    pub fn rerun_of(&self) -> Option<JobId> {
        self.submission.as_ref()?.rerun_of
    }

    pub fn max_running(&self) -> Option<u32> {
        self.submission.as_ref()?.max_running
    }

    pub fn is_first(&self) -> bool {
        self.submission.as_ref().is_some_and(|details| details.is_first)
    }

    /// The option that only the queue can apply, if the job has one. Such a job cannot start in any other way.
    pub fn queue_option(&self) -> Option<&'static str> {
        if self.has_retries_left() { Some("--retries") } else { self.max_running().map(|_| "--max-running") }
    }

    /// See [`SubmissionDetails::store_time_micros`].
    pub fn store_time(&self) -> Option<Duration> {
        self.submission.as_ref()?.store_time_micros.map(Duration::from_micros)
    }
}

/// How a job was submitted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SubmissionDetails {
    /// Unix time, in microseconds.
    pub at_micros: u64,
    /// The same by the clock of the file system that holds the records (the *store*), or 0 if their directory did not
    /// exist yet. Earlier releases omit it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store_time_micros: Option<u64>,
    /// Always 0 in new records. Earlier releases require it, and group the jobs of one submission loop by it.
    #[serde(default)]
    pub loop_started_at_micros: u64,
    pub rerun_of: Option<JobId>,
    /// Present for a job with `--retries`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attempt: Option<Attempt>,
    /// The value of `--max-running`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_running: Option<u32>,
    /// `--first`
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_first: bool,
    /// For display only.
    pub directory: String,
    /// The options of `run`, without the values of `--env`. For display only.
    pub options: Vec<String>,
}

/// The id that a rerun of `id` gets: a hash of `id`, and so the same for every attempt to rerun it. A record can be
/// created only once, so no job is rerun twice.
pub(crate) fn rerun_id(id: JobId) -> JobId {
    JobId::from_random((id.as_u64() + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 8)
}

/// The job's `-l`, `-o` and `-F`, which later logins to its host need too.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "StoredSshArgs", into = "StoredSshArgs")]
pub(crate) struct SshArgs {
    pub login: Option<OsString>,
    pub options: Vec<OsString>,
    /// An absolute path.
    pub config: Option<OsString>,
}

impl SshArgs {
    /// Whether `-l` is absent or names the current user.
    pub fn is_own_account(&self) -> bool {
        self.login.as_deref().is_none_or(privileges::is_current_user)
    }
}

#[derive(Serialize, Deserialize)]
struct StoredSshArgs {
    login: Option<OsText>,
    options: Vec<OsText>,
    config: Option<OsText>,
}

#[derive(Serialize, Deserialize)]
struct OsText(#[serde(with = "os_text")] OsString);

impl From<StoredSshArgs> for SshArgs {
    fn from(StoredSshArgs { login, options, config }: StoredSshArgs) -> Self {
        let to_os_string = |OsText(text)| text;
        Self {
            login: login.map(to_os_string),
            options: options.into_iter().map(to_os_string).collect(),
            config: config.map(to_os_string),
        }
    }
}

impl From<SshArgs> for StoredSshArgs {
    fn from(SshArgs { login, options, config }: SshArgs) -> Self {
        let options = options.into_iter().map(OsText).collect();
        Self { login: login.map(OsText), options, config: config.map(OsText) }
    }
}

/// Where and when a job started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StartRecord {
    /// Unix time, in seconds.
    pub at: u64,
    #[serde(deserialize_with = "at_least_one_host")]
    pub hosts: Vec<HostName>,
    /// The process that writes the log and the [`EndRecord`]: the supervisor or, for several hosts, the coordinator on the
    /// submitting host.
    pub owner: HostProcess,
    /// The address of a single host, for when neither the daemon nor DNS knows its name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<IpAddr>,
}

/// How a job ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EndRecord {
    /// Unix time, in seconds.
    pub at: u64,
    pub state: JobState,
    pub exit_code: Option<i32>,
    /// An explanation for the user.
    pub message: Option<String>,
    /// The last line of the log, as plain text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_line: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage: Option<ResourceUsage>,
}

/// What the processes of a job have used. Those that are still running at its end do not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ResourceUsage {
    /// User and system time of all processes.
    pub cpu_millis: u64,
    /// The largest resident size of any one process.
    pub peak_memory_bytes: u64,
    /// The most memory of all processes together. It is missing for a job that ended before its first sample.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peak_total_memory_bytes: Option<u64>,
    /// The most memory that the job was seen to use on any one GPU.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peak_gpu_memory_bytes: Option<u64>,
}

impl ResourceUsage {
    /// Adds the usage on another host.
    pub fn combine(self, other: Self) -> Self {
        let totals = self.peak_total_memory_bytes.zip(other.peak_total_memory_bytes);
        Self {
            cpu_millis: self.cpu_millis.saturating_add(other.cpu_millis),
            peak_memory_bytes: self.peak_memory_bytes.max(other.peak_memory_bytes),
            peak_total_memory_bytes: totals.map(|(own, other)| own.saturating_add(other)),
            peak_gpu_memory_bytes: self.peak_gpu_memory_bytes.max(other.peak_gpu_memory_bytes),
        }
    }
}

impl EndRecord {
    pub fn now(state: JobState, exit_code: Option<i32>, message: Option<String>) -> Self {
        Self { at: clock::wall_seconds(), state, exit_code, message, last_line: None, usage: None }
    }

    /// Whether the command exited with 0. The job has still failed if its output was lost.
    pub fn has_command_succeeded(&self) -> bool {
        self.exit_code == Some(0)
    }

    /// Whether `--retries` applies to this end. A command that has succeeded is never repeated automatically.
    pub fn is_retryable(&self) -> bool {
        matches!(self.state, JobState::Failed | JobState::Lost) && !self.has_command_succeeded()
    }

    pub(super) fn is_final(&self) -> bool {
        !matches!(self.state, JobState::Waiting | JobState::Running | JobState::Stalled)
    }
}

/// How far a job has got, according to its files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum JobProgress {
    Waiting,
    Started(StartRecord),
    /// The start is `None` if the job never started.
    Ended(Option<StartRecord>, EndRecord),
}

/// The contents of `start.json`. A job that ends before it starts has its end there. The file is created only once, so
/// this also prevents a later start.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase", tag = "event")]
pub(super) enum StartOrEndRecord {
    Started(StartRecord),
    Ended(EndRecord),
}

/// Why a record cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RecordError {
    #[error("the job has no record")]
    Missing,
    #[error("{} is damaged ({reason})", path.display())]
    Damaged { path: PathBuf, reason: String },
    #[error("{} was written by a newer peermon (format {version})", path.display())]
    NewerFormat { path: PathBuf, version: u64 },
    #[error("cannot read {}: {error}", path.display())]
    Io { path: PathBuf, error: io::Error },
}

pub(super) fn encode(contents: &impl Serialize) -> io::Result<String> {
    #[derive(Serialize)]
    struct Versioned<T> {
        version: u64,
        #[serde(flatten)]
        contents: T,
    }
    Ok(serde_json::to_string_pretty(&Versioned { version: FORMAT_VERSION, contents })? + "\n")
}

pub(super) fn decode<T: DeserializeOwned>(text: &str, path: &Path) -> Result<T, RecordError> {
    #[derive(Deserialize)]
    struct Header {
        version: std::num::NonZeroU64,
    }
    let to_damaged_record_error =
        |error: serde_json::Error| RecordError::Damaged { path: path.to_owned(), reason: error.to_string() };
    match serde_json::from_str::<Header>(text).map_err(to_damaged_record_error)?.version.get() {
        FORMAT_VERSION => serde_json::from_str(text).map_err(to_damaged_record_error),
        version => Err(RecordError::NewerFormat { path: path.to_owned(), version }),
    }
}

/// A path or an argument: a string, or an array of bytes if it is not UTF-8.
mod os_text {
    use std::ffi::{OsStr, OsString};
    use std::os::unix::ffi::{OsStrExt, OsStringExt};

    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[derive(Serialize, Deserialize)]
    #[serde(untagged, expecting = "expected a string or an array of bytes")]
    enum TextOrBytes {
        Text(String),
        Bytes(Vec<u8>),
    }

    pub fn serialize<S: Serializer>(value: &impl AsRef<OsStr>, serializer: S) -> Result<S::Ok, S::Error> {
        let bytes = value.as_ref().as_bytes().to_vec();
        String::from_utf8(bytes)
            .map_or_else(|error| TextOrBytes::Bytes(error.into_bytes()), TextOrBytes::Text)
            .serialize(serializer)
    }

    pub fn deserialize<'de, T: From<OsString>, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
        Ok(T::from(match TextOrBytes::deserialize(deserializer)? {
            TextOrBytes::Text(text) => text.into(),
            TextOrBytes::Bytes(bytes) => OsString::from_vec(bytes),
        }))
    }
}

fn at_least_one_host<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<HostName>, D::Error> {
    let hosts = Vec::deserialize(deserializer)?;
    if hosts.is_empty() { Err(D::Error::invalid_length(0, &"at least one host")) } else { Ok(hosts) }
}
