//! Publishes a running job's memory use in in-memory files of its supervisor, which other processes open through
//! `/proc`. Measuring therefore never writes to a home directory.
//!
//! The supervisor writes the job's main memory, and the job's holder writes what it has found on the GPUs.

use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::jobs::report::GpuOffence;
use crate::model::job::JobId;
use crate::os::process::memory_file;

/// The JSON is padded to this size, so that one write replaces it.
const FILE_BYTES: usize = 128;

/// The memory of all of a job's processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MemoryUse {
    pub current_bytes: u64,
    pub peak_bytes: u64,
    /// From [`GpuFindings`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peak_gpu_bytes: Option<u64>,
}

impl MemoryUse {
    /// Returns `None` unless `pid` is the job's supervisor and has taken a sample.
    pub fn read(id: JobId, pid: u32) -> Option<Self> {
        Some(Self { peak_gpu_bytes: GpuFindings::read(id, pid).peak_bytes, ..read_json(pid, &usage_file_name(id))? })
    }

    /// Adds the use on another host.
    pub fn combine(self, other: Self) -> Self {
        Self {
            current_bytes: self.current_bytes.saturating_add(other.current_bytes),
            peak_bytes: self.peak_bytes.saturating_add(other.peak_bytes),
            peak_gpu_bytes: self.peak_gpu_bytes.max(other.peak_gpu_bytes),
        }
    }
}

pub(super) struct MemoryFile(File);

impl MemoryFile {
    pub fn create(id: JobId) -> io::Result<Self> {
        memory_file::create(&usage_file_name(id)).map(Self)
    }

    pub fn write(&self, memory: MemoryUse) -> io::Result<()> {
        write_json(&self.0, &memory)
    }
}

/// What a job's holder has seen on the GPUs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GpuFindings {
    /// The most memory on any one GPU.
    pub peak_bytes: Option<u64>,
    /// The first reason for which it has killed processes.
    pub offence: Option<GpuOffence>,
}

impl GpuFindings {
    /// Creates the supervisor's file, which lasts until it is closed.
    pub(super) fn create_file(id: JobId) -> io::Result<File> {
        memory_file::create(&gpu_file_name(id))
    }

    /// The findings in the file of the supervisor `pid`.
    pub fn read(id: JobId, pid: u32) -> Self {
        read_json(pid, &gpu_file_name(id)).unwrap_or_default()
    }

    /// Adds these findings to that file. A job without a running supervisor has none.
    pub fn add_to_file(self, id: JobId, pid: u32) -> io::Result<()> {
        let Some(path) = memory_file::find(pid, &gpu_file_name(id)) else { return Ok(()) };
        let earlier = Self::read(id, pid);
        let all =
            Self { peak_bytes: earlier.peak_bytes.max(self.peak_bytes), offence: earlier.offence.or(self.offence) };
        write_json(&OpenOptions::new().write(true).open(path)?, &all)
    }
}

fn read_json<T: DeserializeOwned>(pid: u32, name: &str) -> Option<T> {
    let file = File::open(memory_file::find(pid, name)?).ok()?;
    serde_json::from_str(&io::read_to_string(file.take(FILE_BYTES as u64)).ok()?).ok()
}

fn write_json(file: &File, value: &impl Serialize) -> io::Result<()> {
    let json = serde_json::to_string(value)?;
    file.write_all_at(format!("{json:FILE_BYTES$}").as_bytes(), 0)
}

fn usage_file_name(id: JobId) -> String {
    format!("peermon-usage-{id}")
}

fn gpu_file_name(id: JobId) -> String {
    format!("peermon-gpus-{id}")
}
