//! The locks by which the *holder* of a job's reservation keeps other peermon networks on this machine off its GPUs.

use std::io::{self, Read, Write};

use crate::model::gpu_id::GpuId;
use crate::os::gpu_lock::{GpuLock, GpuLockKind};

/// What a new holder reports to the job's first process, as one byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LockOutcome {
    Locked,
    /// A job of another network has one of the GPUs. The holder has released the reservation.
    Taken,
    /// The system does not allow locks. The job runs without them.
    Failed,
}

impl LockOutcome {
    pub fn send(self, mut pipe: impl Write) -> io::Result<()> {
        pipe.write_all(&[self as u8]).and_then(|()| pipe.flush())
    }

    /// Returns `None` if the holder did not start.
    pub fn receive(mut pipe: impl Read) -> Option<Self> {
        let mut byte = [0];
        pipe.read_exact(&mut byte).ok()?;
        [Self::Locked, Self::Taken, Self::Failed].into_iter().find(|outcome| [*outcome as u8] == byte)
    }
}

/// Takes all locks or none.
pub(super) fn take_all(ids: &[GpuId]) -> (LockOutcome, Vec<GpuLock>) {
    match ids.iter().map(|id| GpuLock::take(*id, GpuLockKind::Job)).collect::<io::Result<Option<Vec<_>>>>() {
        Ok(Some(locks)) => (LockOutcome::Locked, locks),
        Ok(None) => (LockOutcome::Taken, Vec::new()),
        Err(_) => (LockOutcome::Failed, Vec::new()),
    }
}
