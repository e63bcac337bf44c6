//! Publishes a running job's memory use in an in-memory file of its supervisor, which `peermon jobs` reads through
//! `/proc`. Measuring therefore never writes to a home directory.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;

use serde::{Deserialize, Serialize};

use crate::model::job::JobId;
use crate::os::process::memory_file;

/// The JSON is padded to this size, so that one write replaces it.
const FILE_BYTES: usize = 128;

/// The memory of all of a job's processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MemoryUse {
    pub current_bytes: u64,
    pub peak_bytes: u64,
}

impl MemoryUse {
    /// Returns `None` unless `pid` is the job's supervisor and has taken a sample.
    pub fn read(id: JobId, pid: u32) -> Option<Self> {
        let file = File::open(memory_file::find(pid, &file_name(id))?).ok()?;
        serde_json::from_str(&io::read_to_string(file.take(FILE_BYTES as u64)).ok()?).ok()
    }

    /// Adds the use on another host.
    pub fn combine(self, other: Self) -> Self {
        Self {
            current_bytes: self.current_bytes.saturating_add(other.current_bytes),
            peak_bytes: self.peak_bytes.saturating_add(other.peak_bytes),
        }
    }
}

pub(super) struct MemoryFile(File);

impl MemoryFile {
    pub fn create(id: JobId) -> io::Result<Self> {
        memory_file::create(&file_name(id)).map(Self)
    }

    pub fn write(&self, memory: MemoryUse) -> io::Result<()> {
        let json = serde_json::to_string(&memory)?;
        self.0.write_all_at(format!("{json:FILE_BYTES$}").as_bytes(), 0)
    }
}

fn file_name(id: JobId) -> String {
    format!("peermon-usage-{id}")
}
