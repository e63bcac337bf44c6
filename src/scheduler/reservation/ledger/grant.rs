//! One reservation, from its grant to the end of its job.
//!
//! The ledger makes a grant in answer to a *claim*. The grant expires unless it is taken over by a *holder*: a process
//! on this host that accompanies the job and renews the reservation.

use std::time::Duration;

use super::plan::Pool;
use super::request::ALL_GPUS_MASK;
use super::usage::Holdings;
use crate::model::job::HostedJob;
use crate::model::{Claim, NodeId, Timestamp};

/// The local client that sent a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReservationOwner {
    /// Its user.
    pub uid: u32,
    /// Its process, if the daemon can see it.
    pub pid: Option<u32>,
    /// The user's name, once it is known.
    pub name: Option<String>,
}

#[derive(Clone, Debug)]
pub(super) struct Grant {
    pub requester: NodeId,
    pub request: u64,
    /// `None` if the holder came without a grant.
    pub claimant: Option<String>,
    /// One bit per GPU, or the *job slot*, which makes jobs that reserve nothing else start one at a time.
    pub devices: u32,
    /// The size of its share of its one GPU. Zero if it has its GPUs whole.
    pub gpu_share_mib: u32,
    pub cpus: u32,
    pub memory_mib: u32,
    /// Memory that the job is about to allocate, so that samples do not show it yet.
    pub pending_allocation_mib: u32,
    pub granted_at: Timestamp,
    /// Ignored while the holder has a process that the daemon can watch.
    pub expires_at: Timestamp,
    pub last_busy_at: Option<Timestamp>,
    pub holder: Option<Holder>,
}

#[derive(Clone, Debug)]
pub(super) struct Holder {
    pub owner: ReservationOwner,
    pub job: HostedJob,
    pub processes: Vec<u32>,
    pub arrived_at: Timestamp,
    /// The owner's processes on the GPU of its share that are not the job's, at the last renewal.
    pub foreign_pids: Vec<u32>,
}

impl Grant {
    pub fn new(requester: NodeId, request: u64, allocation: Pool, granted_at: Timestamp) -> Self {
        Self {
            requester,
            request,
            claimant: None,
            devices: allocation.devices,
            gpu_share_mib: allocation.gpu_share_mib,
            cpus: allocation.cpus,
            memory_mib: allocation.memory_mib,
            pending_allocation_mib: allocation.free_memory_mib,
            granted_at,
            expires_at: granted_at,
            last_busy_at: None,
            holder: None,
        }
    }

    pub fn gpu_mask(&self) -> u32 {
        self.devices & ALL_GPUS_MASK
    }

    pub fn is_gpu_share(&self) -> bool {
        self.gpu_share_mib > 0
    }

    /// The mask in the answer to its claim. A grant of only CPUs or memory reports the job slot, because a mask of zero
    /// acknowledges a cancellation.
    pub fn reply_device_mask(&self) -> u32 {
        if self.devices == 0 { Claim::JOB_SLOT } else { self.devices }
    }

    pub fn is_held_by(&self, uid: u32) -> bool {
        self.holder.as_ref().is_some_and(|holder| holder.owner.uid == uid)
    }

    pub fn has_expired(&self, now: Timestamp) -> bool {
        self.expires_at <= now && self.holder.as_ref().is_none_or(|holder| holder.processes.is_empty())
    }

    pub fn holdings(&self, charged_gpus: f64) -> Holdings {
        Holdings {
            gpus: charged_gpus,
            gpu_mask: self.gpu_mask(),
            cpus: self.cpus,
            memory_mib: self.memory_mib.max(self.pending_allocation_mib),
            has_job_slot: self.devices & Claim::JOB_SLOT != 0,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.devices | self.cpus | self.memory_mib | self.pending_allocation_mib == 0
    }

    /// The users whose share of the host includes this grant: the claimant, and the holder's account if it differs.
    pub fn charged_users(&self) -> impl Iterator<Item = &str> {
        let claimant = self.claimant.as_deref();
        let holder = self.holder.as_ref().and_then(|holder| holder.owner.name.as_deref());
        claimant.into_iter().chain(holder.filter(|user| Some(*user) != claimant))
    }

    /// How long all its GPUs had been idle at the last sample. Later time does not count, so that a stopped sensor
    /// cannot make a busy GPU look idle.
    pub fn gpu_idle_seconds(&self, sampled_at: Option<Timestamp>) -> Option<u32> {
        if self.gpu_mask() == 0 {
            return None;
        }

        let since = self.last_busy_at.unwrap_or(self.holder.as_ref()?.arrived_at);
        let idle = sampled_at.map_or(Duration::ZERO, |sampled_at| sampled_at.since(since));
        Some(u32::try_from(idle.as_secs()).unwrap_or(u32::MAX))
    }
}
