//! Keeps the ledger consistent with the other networks on this machine: marks the GPUs that it has granted, and reserves
//! those that another network has marked.
//!
//! If two daemons grant a GPU at the same moment, the one that cannot mark it withdraws its grant. The job's own mark,
//! which its holder takes, decides any remaining conflict.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::time::Duration;

use tracing::warn;

use super::net::transport::Transport;
use super::reservations::user_names::UserNames;
use crate::cluster::gossip::NodeInput;
use crate::facts::GpuReservation;
use crate::model::Timestamp;
use crate::model::gpu_id::GpuId;
use crate::os::clock;
use crate::os::gpu_mark::{GpuMark, MarkKind, MarkState};

/// Least time between probes while no request waits. These probes cause no wake-up of their own.
const IDLE_PROBE_INTERVAL: Duration = Duration::from_millis(500);

/// While requests wait, a grant is based on probes that are at most this old.
const BUSY_PROBE_INTERVAL: Duration = Duration::from_millis(5);

/// How often the core wakes while requests wait and another network has a GPU.
const RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Least time between two reports that marks cause. Each report goes to all hosts.
const REPORT_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The core thread's view of the marks.
#[derive(Debug, Default)]
pub(super) struct GpuMarks {
    ids: Vec<GpuId>,
    own: BTreeMap<GpuId, GpuMark>,
    /// By slot: since when another network has had the GPU, and the user of its job.
    foreign: BTreeMap<u8, (Timestamp, Option<u32>)>,
    /// The ledger's granted and held GPUs at the last probe.
    ledger_state: (u32, u32),
    probed_at: Timestamp,
    names: UserNames,
    published: Vec<GpuReservation>,
    is_report_due: bool,
    next_report: Timestamp,
    has_logged_failure: bool,
}

impl GpuMarks {
    /// Replaces the ids with those of a new sensor reading.
    pub fn set_ids(&mut self, ids: Vec<GpuId>) {
        if self.ids != ids {
            (self.ids, self.probed_at) = (ids, Timestamp::default());
        }
    }

    /// Call this before the ledger answers claims, and again after it may have changed.
    pub fn update(&mut self, transport: &mut Transport, shares_user_names: bool) {
        if self.ids.is_empty() && self.own.is_empty() && self.foreign.is_empty() {
            return;
        }
        let (now, ledger) = (clock::now(), &transport.membership.reservations().ledger);
        let (state, age) = (ledger.granted_gpus(), now.since(self.probed_at));
        let is_due = age >= IDLE_PROBE_INTERVAL || age >= BUSY_PROBE_INTERVAL && ledger.waiting_count() > 0;
        if !is_due && state == self.ledger_state {
            return;
        }
        (self.ledger_state, self.probed_at) = (state, now);
        if let Err(error) = self.mark_and_probe(now)
            && !std::mem::replace(&mut self.has_logged_failure, true)
        {
            warn!("cannot mark GPUs, so other networks on this machine may reserve the same ones: {error}");
        }
        let reservation = |(slot, (since, uid)): (&u8, &(Timestamp, Option<u32>))| GpuReservation {
            gpus: 1 << slot,
            user: uid.filter(|_| shares_user_names).and_then(|uid| self.names.get(uid)),
            since: *since,
        };
        let reservations: Vec<GpuReservation> = self.foreign.iter().map(reservation).collect();
        if reservations != self.published {
            transport.membership.set_foreign_reservations(now, reservations.clone());
            transport.run_membership_actions();
            (self.published, self.is_report_due) = (reservations, true);
        }
        if self.is_report_due && self.next_report <= now {
            (self.is_report_due, self.next_report) = (false, now.after(REPORT_INTERVAL_MIN));
            transport.handle_input(NodeInput::LocalStateChanged);
        }
    }

    /// When [`GpuMarks::update`] is next due.
    pub fn deadline(&self, transport: &Transport) -> Option<Timestamp> {
        let is_awaited = !self.foreign.is_empty() && transport.membership.reservations().ledger.waiting_count() > 0;
        is_awaited.then(|| self.probed_at.after(RELEASE_POLL_INTERVAL))
    }

    /// After an error, the GPUs of other networks stay as they were last seen.
    fn mark_and_probe(&mut self, now: Timestamp) -> io::Result<()> {
        let (granted, held) = self.ledger_state;
        self.own.retain(|id, _| granted & id.mask() != 0 && self.ids.contains(id));
        let mut foreign = BTreeMap::new();
        for &id in &self.ids {
            // Taking only some marks of a GPU could make both daemons withdraw.
            if foreign.contains_key(&id.slot) {
                continue;
            }
            let is_held = held & id.mask() != 0;
            let mut state = if is_held { MarkState::Free } else { GpuMark::probe(id, MarkKind::Job)? };
            if state == MarkState::Free {
                let is_granted_elsewhere = match self.own.entry(id) {
                    Entry::Occupied(_) => false,
                    Entry::Vacant(entry) if granted & id.mask() != 0 => {
                        GpuMark::take(id, MarkKind::Grant)?.map(|mark| entry.insert(mark)).is_none()
                    }
                    Entry::Vacant(_) => GpuMark::probe(id, MarkKind::Grant)? != MarkState::Free,
                };
                if is_granted_elsewhere && !is_held {
                    state = MarkState::Taken(None);
                }
            }
            if let MarkState::Taken(uid) = state {
                // A mark that has too many probes waiting does not name its user.
                let (since, known_uid) = self.foreign.get(&id.slot).copied().unwrap_or((now, None));
                foreign.insert(id.slot, (since, uid.or(known_uid)));
            }
        }
        self.foreign = foreign;
        Ok(())
    }
}
