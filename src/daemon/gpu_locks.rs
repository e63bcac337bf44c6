//! Keeps separate peermon networks on one machine from reserving the same GPU.
//!
//! Each network's daemon has its own *ledger* of reservations. A GPU is *granted* once the ledger has given it to a
//! request, and *held* once the job's holder process has taken over that grant. The daemons coordinate through three
//! machine-wide locks per GPU:
//!
//! - `Grant`: a daemon takes it for each GPU that it has granted. If two daemons grant a GPU at the same moment, the
//!   one that cannot take the lock withdraws its grant.
//! - `Job`: the holder takes it. It decides any remaining conflict.
//! - `Next`: a daemon takes it while its requests wait for a GPU that another network has. The other networks then
//!   leave that GPU to it. Otherwise a network with a long queue would always be first to grant the GPU again. A
//!   network that shares the GPU grants no further shares of it.
//!
//! `GpuLocks::update` takes this daemon's locks, *probes* (tests) the others, and enters the GPUs of other networks in
//! the ledger as reserved. See `docs/internals/reservations.md`.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use tracing::warn;

use super::net::transport::Transport;
use super::reservations::user_names::UserNameCache;
use crate::cluster::gossip::NodeInput;
use crate::facts::GpuReservation;
use crate::model::Timestamp;
use crate::model::gpu_id::GpuId;
use crate::os::clock;
use crate::os::gpu_lock::{GpuLock, GpuLockKind, GpuLockProber, GpuLockState};
use crate::scheduler::reservation::ledger::{GrantedGpuMasks, OtherNetworkLocks};

/// Least time between probes while no request waits. These probes cause no wake-up of their own.
const IDLE_PROBE_INTERVAL: Duration = Duration::from_millis(500);

/// While requests wait, a grant is based on probes that are at most this old.
const BUSY_PROBE_INTERVAL: Duration = Duration::from_millis(5);

/// How often the core wakes while requests wait and another network has a GPU.
const RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How long a network may take to grant a GPU that was released to it. This covers a driver's delay in showing it as idle.
/// Without a limit, two networks could deadlock, each with a part of the GPUs that it needs.
const NEXT_LOCK_TIMEOUT: Duration = Duration::from_secs(3);

/// Least time between two reports that locks cause. Each report goes to all hosts.
const REPORT_INTERVAL_MIN: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
struct OtherNetworkLock {
    kind: GpuLockKind,
    /// The user of a job.
    uid: Option<u32>,
    since: Timestamp,
}

#[derive(Debug, Default)]
pub(super) struct GpuLocks {
    /// The names under which GPUs are locked. A GPU can have several, which share its *slot*: its bit in the GPU masks.
    ids: Vec<GpuId>,
    granted_gpu_locks: BTreeMap<GpuId, GpuLock>,
    /// This daemon's `Next` locks, each with the time at which it is given up.
    next_locks: BTreeMap<GpuId, (GpuLock, Timestamp)>,
    /// The locks that keep this network from a GPU, by slot.
    other_network_locks: BTreeMap<u8, OtherNetworkLock>,
    /// What the ledger was last told about them.
    reported_locks: OtherNetworkLocks,
    /// The ledger's granted and held GPUs at the last probe.
    ledger_state: GrantedGpuMasks,
    probed_at: Timestamp,
    prober: GpuLockProber,
    names: UserNameCache,
    published: Vec<GpuReservation>,
    is_report_due: bool,
    next_report_time: Timestamp,
    has_logged_failure: bool,
}

impl GpuLocks {
    pub fn set_gpu_ids(&mut self, ids: Vec<GpuId>) {
        if self.ids != ids {
            self.ids = ids;
            // Make a probe due at the next update.
            self.probed_at = Timestamp::default();
        }
    }

    /// Updates the locks if the grants have changed or a probe is due. Call this before the ledger answers requests,
    /// and again after it may have changed.
    pub fn update(&mut self, transport: &mut Transport, shares_user_names: bool) {
        if self.ids.is_empty()
            && self.granted_gpu_locks.is_empty()
            && self.next_locks.is_empty()
            && self.other_network_locks.is_empty()
        {
            return;
        }

        let now = clock::now();
        let ledger = &transport.membership.reservations().ledger;
        let state = ledger.granted_gpus();
        let age = now.since(self.probed_at);
        let is_due = age >= IDLE_PROBE_INTERVAL || age >= BUSY_PROBE_INTERVAL && ledger.wanted_gpus() != 0;
        if !is_due && state == self.ledger_state {
            return;
        }

        self.ledger_state = state;
        self.probed_at = now;
        let shared_gpu_mask = ledger.shared_gpus();
        match self.lock_and_probe(now, ledger.wanted_gpus()).and_then(|()| self.probe_next_locks(shared_gpu_mask)) {
            Ok(awaited_gpu_mask) => self.report_to_ledger(now, transport, awaited_gpu_mask),
            Err(error) if !std::mem::replace(&mut self.has_logged_failure, true) => {
                warn!("cannot lock GPUs, so other networks on this machine may reserve the same ones: {error}");
            }
            Err(_) => {}
        }

        let to_reservation = |(slot, OtherNetworkLock { uid, since, .. }): (&u8, &OtherNetworkLock)| {
            let name = uid.and_then(|uid| self.names.get(uid));
            let user = if shares_user_names { name } else { None };
            GpuReservation { gpus: 1 << slot, user, since: *since, share_left_mib: None }
        };
        let reservations: Vec<GpuReservation> = self.other_network_locks.iter().map(to_reservation).collect();
        if reservations != self.published {
            transport.membership.set_other_network_reservations(now, reservations.clone());
            transport.run_membership_actions();
            self.published = reservations;
            self.is_report_due = true;
        }

        if self.is_report_due && self.next_report_time <= now {
            self.is_report_due = false;
            self.next_report_time = now.after(REPORT_INTERVAL_MIN);
            transport.handle_input(NodeInput::LocalStateChanged);
        }
    }

    /// The user and the slot mask of each GPU that a job of another network holds.
    pub fn other_network_gpu_users(&mut self) -> impl Iterator<Item = (String, u32)> {
        let names = &mut self.names;
        self.other_network_locks.iter().filter_map(|(slot, lock)| Some((names.get(lock.uid?)?, 1 << slot)))
    }

    /// When [`GpuLocks::update`] is next due.
    pub fn deadline(&self, transport: &Transport) -> Option<Timestamp> {
        let ledger = &transport.membership.reservations().ledger;
        let has_waiting_requests =
            !self.next_locks.is_empty() || !self.other_network_locks.is_empty() && ledger.wanted_gpus() != 0;
        has_waiting_requests.then(|| self.probed_at.after(RELEASE_POLL_INTERVAL))
    }

    /// Updates this daemon's locks and finds those of other networks. After an error, the GPUs of other networks stay
    /// as they were last seen.
    fn lock_and_probe(&mut self, now: Timestamp, wanted_gpu_mask: u32) -> io::Result<()> {
        // Removing a lock releases it. Keep a `Grant` lock while its GPU is granted. Keep a `Next` lock until it
        // expires, as long as its GPU is wanted but not granted.
        let granted = self.ledger_state.granted;
        self.granted_gpu_locks.retain(|id, _| granted & id.mask() != 0 && self.ids.contains(id));
        self.next_locks.retain(|id, (_, expires_at)| wanted_gpu_mask & !granted & id.mask() != 0 && now < *expires_at);

        let mut conflicting_locks = BTreeMap::new();
        for id in self.ids.clone() {
            // After a conflict under one name of a GPU, skip its other names. If two daemons each locked some of the
            // names, both would withdraw.
            if conflicting_locks.contains_key(&id.slot) {
                continue;
            }

            let Some((kind, uid)) = self.lock_or_find_conflict(id)? else { continue };
            // If another network has this GPU and a request here waits for it, take the `Next` lock or extend its time.
            // Do neither if the conflict is that network's own `Next` lock.
            if kind != GpuLockKind::Next && wanted_gpu_mask & id.mask() != 0 {
                let lock = match self.next_locks.remove(&id) {
                    Some((lock, _)) => Some(lock),
                    None => GpuLock::take(id, GpuLockKind::Next)?,
                };
                if let Some(lock) = lock {
                    self.next_locks.insert(id, (lock, now.after(NEXT_LOCK_TIMEOUT)));
                }
            }

            // If this is the lock that was seen last time, keep its user and start time. An unknown user counts as the
            // same one: a lock is a listening socket, which stops revealing its owner when probes have filled its
            // queue.
            let previous = self
                .other_network_locks
                .get(&id.slot)
                .filter(|last| last.kind == kind && (uid.is_none() || uid == last.uid));
            conflicting_locks.insert(id.slot, previous.copied().unwrap_or(OtherNetworkLock { kind, uid, since: now }));
        }

        self.other_network_locks = conflicting_locks;
        Ok(())
    }

    /// The GPUs in `gpu_mask` for which another network waits.
    fn probe_next_locks(&mut self, gpu_mask: u32) -> io::Result<u32> {
        let mut awaited_gpu_mask = 0;
        for id in self.ids.iter().filter(|id| id.mask() & gpu_mask != 0) {
            if self.prober.probe(*id, GpuLockKind::Next)? != GpuLockState::Free {
                awaited_gpu_mask |= id.mask();
            }
        }
        Ok(awaited_gpu_mask)
    }

    fn report_to_ledger(&mut self, now: Timestamp, transport: &mut Transport, awaited_gpu_mask: u32) {
        let jobs = self.other_network_locks.iter().filter_map(|(slot, lock)| Some((lock.uid?, 1 << slot))).collect();
        let locks = OtherNetworkLocks { jobs, awaited_gpu_mask };
        if locks != self.reported_locks {
            self.reported_locks = locks.clone();
            transport
                .membership
                .update_reservations(now, |endpoint| endpoint.ledger.set_other_network_locks(now, locks));
        }
    }

    /// Returns the lock by which another network keeps this one from the GPU, with the user if it is a `Job` lock. Also
    /// takes the `Grant` lock if the GPU is granted here.
    ///
    /// A GPU that is held here has no conflict. A GPU that is only granted here yields to another network's `Job` or
    /// `Grant` lock. Any other GPU also yields to a `Next` lock.
    fn lock_or_find_conflict(&mut self, id: GpuId) -> io::Result<Option<(GpuLockKind, Option<u32>)>> {
        let GrantedGpuMasks { granted, held } = self.ledger_state;
        let is_granted = granted & id.mask() != 0;
        let is_held = held & id.mask() != 0;
        if !is_held && let GpuLockState::Taken(uid) = self.prober.probe(id, GpuLockKind::Job)? {
            return Ok(Some((GpuLockKind::Job, uid)));
        }

        let mut is_taken = |kind| self.prober.probe(id, kind).map(|state| state != GpuLockState::Free);
        let conflicting_lock_kind = if is_granted {
            if !self.granted_gpu_locks.contains_key(&id)
                && let Some(lock) = GpuLock::take(id, GpuLockKind::Grant)?
            {
                self.granted_gpu_locks.insert(id, lock);
            }
            (!is_held && !self.granted_gpu_locks.contains_key(&id)).then_some(GpuLockKind::Grant)
        } else if is_taken(GpuLockKind::Grant)? {
            Some(GpuLockKind::Grant)
        } else if !self.next_locks.contains_key(&id) && is_taken(GpuLockKind::Next)? {
            Some(GpuLockKind::Next)
        } else {
            None
        };
        Ok(conflicting_lock_kind.map(|kind| (kind, None)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::os::entropy;
    use crate::support::wait::{ensure, eventually};

    const NOW: Timestamp = Timestamp::ZERO;

    fn new_gpu() -> GpuId {
        GpuId { slot: 0, hash: entropy::random_u64() }
    }

    fn network(gpu: GpuId, granted: u32) -> GpuLocks {
        GpuLocks { ids: vec![gpu], ledger_state: GrantedGpuMasks { granted, held: 0 }, ..GpuLocks::default() }
    }

    /// Updates the locks of a network that has a request for the GPU, and returns the lock that keeps it waiting.
    fn conflict(network: &mut GpuLocks) -> Option<GpuLockKind> {
        network.lock_and_probe(NOW, 1).unwrap();
        network.other_network_locks.get(&0).map(|lock| lock.kind)
    }

    #[test]
    fn first_grant_excludes_other_networks() {
        let gpu = new_gpu();
        let mut first = network(gpu, 1);
        assert_eq!(conflict(&mut first), None);
        for granted in [0, 1] {
            assert_eq!(conflict(&mut network(gpu, granted)), Some(GpuLockKind::Grant));
        }
    }

    #[test]
    fn job_lock_needs_no_daemon() {
        let gpu = new_gpu();
        let _lock = GpuLock::take(gpu, GpuLockKind::Job).unwrap();
        assert_eq!(conflict(&mut network(gpu, 0)), Some(GpuLockKind::Job));
    }

    #[test]
    fn waiting_network_goes_next() {
        let gpu = new_gpu();
        let lock = GpuLock::take(gpu, GpuLockKind::Job).unwrap();
        let mut waiting = network(gpu, 0);
        conflict(&mut waiting);

        // A process that another test forks keeps the lock until it executes its program.
        drop(lock);
        eventually(|| ensure(conflict(&mut waiting).is_none(), "the job's lock remains"));
        assert_eq!(conflict(&mut network(gpu, 0)), Some(GpuLockKind::Next));

        waiting.lock_and_probe(NOW.after(NEXT_LOCK_TIMEOUT), 1).unwrap();
        assert!(waiting.next_locks.is_empty());
    }
}
