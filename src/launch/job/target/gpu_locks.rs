//! The marks by which a holder keeps other networks on the machine away from its job's GPUs.

use std::io::{self, Read, Write};

use crate::client::{Client, ClientError};
use crate::model::gpu_id::GpuId;
use crate::os::gpu_lock::{GpuMark, MarkKind};

/// What a new holder reports to the job's first process, as one byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MarkOutcome {
    Marked,
    /// A job of another network has one of the GPUs. The holder has released the reservation.
    Taken,
    /// The system does not allow marks. The job runs without them.
    Failed,
}

impl MarkOutcome {
    pub fn send(self, mut pipe: impl Write) -> io::Result<()> {
        pipe.write_all(&[self as u8]).and_then(|()| pipe.flush())
    }

    /// Returns `None` if the holder did not start.
    pub fn receive(mut pipe: impl Read) -> Option<Self> {
        let mut byte = [0];
        pipe.read_exact(&mut byte).ok()?;
        [Self::Marked, Self::Taken, Self::Failed].into_iter().find(|outcome| [*outcome as u8] == byte)
    }
}

/// The ids of the host's GPUs. An older daemon has none, and ignores marks.
pub(super) fn fetch_ids(mut daemon: Client) -> Result<Vec<GpuId>, ClientError> {
    daemon.gpu_ids().or_else(|error| if error.is_from_older_daemon() { Ok(Vec::new()) } else { Err(error) })
}

/// Takes all marks or none.
pub(super) fn take_all(ids: &[GpuId]) -> (MarkOutcome, Vec<GpuMark>) {
    match ids.iter().map(|id| GpuMark::take(*id, MarkKind::Job)).collect::<io::Result<Option<Vec<_>>>>() {
        Ok(Some(marks)) => (MarkOutcome::Marked, marks),
        Ok(None) => (MarkOutcome::Taken, Vec::new()),
        Err(_) => (MarkOutcome::Failed, Vec::new()),
    }
}
