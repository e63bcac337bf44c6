//! Adds this host's reservations to the GPU sensor's reading, just before a report is sent. The sensor sees only what
//! runs, so a GPU that is reserved but still idle would otherwise appear free.
//!
//! A GPU is *set aside* if it is idle but kept for a waiting job. Its *slot* is its position in the host's list.

use super::{GpuState, Gpus, details, shares, usage};
use crate::facts::HostFacts;
use crate::facts::activity::ACTIVITY_FACT;
use crate::model::Timestamp;
use crate::model::cbor::limits::REPORT_LEN_MAX;

/// The room in a report after its largest header: id, chain link, sequence, flag and metadata version.
const REPORT_BODY_BYTES_MAX: usize = REPORT_LEN_MAX - 32;

/// The encoded number and length of the user names fact.
const FACT_HEADER_BYTES: usize = 4;

/// GPUs that one job has reserved.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GpuReservation {
    /// One bit per slot.
    pub gpus: u32,
    /// The owner. Must be `None` unless this host shares user names.
    pub user: Option<String>,
    /// When the reservation began.
    pub since: Timestamp,
    /// If it is a share, the largest further share that fits on its GPU.
    pub share_left_mib: Option<u32>,
}

/// Tracks when each slot entered its current state, which includes whether it is set aside.
#[derive(Clone, Debug, Default)]
pub struct GpuPublisher {
    slot_states_with_start_times: Vec<((GpuState, bool), Timestamp)>,
}

impl GpuPublisher {
    /// Marks GPUs that are reserved or set aside as taken, and adds owners, durations and the number of waiting
    /// requests.
    ///
    /// Call this after all other facts are set. An oversized report would not be sent at all, so durations,
    /// temperatures, shares and statuses are dropped, in that order, until it fits. User names get the room that is
    /// left.
    pub fn add_reservations_to_facts(
        &mut self,
        now: Timestamp,
        facts: &mut HostFacts,
        reservations: &[GpuReservation],
        queue_len: usize,
    ) {
        let mut gpus = Gpus::decode(&facts.report_facts, &facts.metadata_facts).unwrap_or_default().list;
        self.slot_states_with_start_times.resize(gpus.len(), ((GpuState::Unknown, false), now));
        if gpus.is_empty() {
            return;
        }

        for (gpu, (state, since)) in gpus.iter_mut().zip(&mut self.slot_states_with_start_times) {
            let gpu_mask = 1 << gpu.slot;
            let on_gpu = || reservations.iter().filter(|reservation| reservation.gpus & gpu_mask != 0);
            let reservation = on_gpu().min_by_key(|reservation| reservation.since);
            gpu.reserved = reservation.is_some();
            gpu.set_aside &= !gpu.reserved;
            gpu.user_names.extend(on_gpu().filter_map(|reservation| reservation.user.clone()));
            let share_left_mib = reservation.and_then(|reservation| reservation.share_left_mib);
            gpu.share_left_bytes = share_left_mib.map(|mib| u64::from(mib) << 20);

            if *state != (gpu.state(), gpu.set_aside) {
                *state = (gpu.state(), gpu.set_aside);
                *since = now;
            }
            if let (GpuState::Reserved, Some(reservation)) = (gpu.state(), reservation) {
                *since = reservation.since;
            }
        }

        let report = &mut facts.report_facts;
        usage::mark_reserved(&gpus, report);
        details::write_gpu_statuses(&gpus, queue_len, report);
        shares::write(&gpus, report);
        details::write_state_durations(
            self.slot_states_with_start_times.iter().map(|(_, since)| now.since(*since).as_secs()),
            report,
        );
        report.remove(details::USERS_FACT_NUMBER);

        // Take the activity fact out while measuring, so that the GPU facts get the room first. It is put back below,
        // and `encode_report` drops it if it does not fit.
        let activity = report.get(ACTIVITY_FACT.number).map(<[u8]>::to_vec);
        report.remove(ACTIVITY_FACT.number);
        for optional in [
            details::STATE_DURATIONS_FACT_NUMBER,
            details::TEMPERATURES_FACT_NUMBER,
            shares::FACT_NUMBER,
            details::STATUS_FACT_NUMBER,
        ] {
            if facts.encode_report().0.len() > REPORT_BODY_BYTES_MAX {
                facts.report_facts.remove(optional);
            }
        }

        let available_bytes = REPORT_BODY_BYTES_MAX.saturating_sub(facts.encode_report().0.len() + FACT_HEADER_BYTES);
        details::write_users(&gpus, available_bytes, &mut facts.report_facts);
        if let Some(activity) = activity {
            facts.report_facts.put(ACTIVITY_FACT.number, &activity);
        }
    }
}
