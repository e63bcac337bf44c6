//! The locks by which the *holder* of a job's reservation keeps other peermon networks on this machine off its GPUs.

use std::io::{self, Read, Write};

use crate::jobs::ticket::ReservationTicket;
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

/// The locks of one job, which are released on drop.
#[derive(Debug, Default)]
pub(super) struct JobGpuLocks(Vec<GpuLock>);

impl JobGpuLocks {
    /// Takes all locks or none. The shares of one network hold a GPU's locks together.
    pub fn take(ids: &[GpuId], ticket: &ReservationTicket) -> (LockOutcome, Self) {
        let take_lock = |id: &GpuId| {
            if ticket.is_gpu_share() {
                GpuLock::share(*id, ticket.daemon.host())
            } else {
                GpuLock::take(*id, GpuLockKind::Job)
            }
        };
        match reserved_ids(ids, ticket).map(take_lock).collect() {
            Ok(Some(locks)) => (LockOutcome::Locked, Self(locks)),
            Ok(None) => (LockOutcome::Taken, Self::default()),
            Err(_) => (LockOutcome::Failed, Self::default()),
        }
    }

    /// If taking the locks has failed, the job runs without them, and each renewal tries again.
    pub fn renew(&mut self, ids: &[GpuId], ticket: &ReservationTicket) {
        self.0.iter().for_each(GpuLock::discard_probes);
        if self.0.len() < reserved_ids(ids, ticket).count() {
            *self = Self::take(ids, ticket).1;
        }
    }
}

/// None is left once the reservation has lapsed.
fn reserved_ids<'a>(ids: &'a [GpuId], ticket: &ReservationTicket) -> impl Iterator<Item = &'a GpuId> {
    ids.iter().filter(|id| id.mask() & ticket.devices != 0)
}
