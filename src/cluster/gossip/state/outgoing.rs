//! Reads records from the table for sending, stamped with their current ages.

use crate::model::{Aged, NodeId, Record, Timestamp};

use super::roster::Roster;

/// Maximum bytes of unknown record kinds per response: about one datagram.
const UNKNOWN_RECORD_BYTES_MAX: usize = 1_024;

impl Roster {
    /// A host's latest report and its records of *unknown kinds*, which a newer version has defined and this one only
    /// passes on.
    pub fn latest_records(&self, now: Timestamp, id: NodeId) -> Vec<Aged<Record>> {
        let Some(host) = self.get(id) else { return Vec::new() };
        let relayable_unknown_records = host
            .unknown_records
            .iter()
            .map(|stored| Aged::new(now, stored.created_at, Record::Unknown(stored.record.clone())));
        self.report_of(now, id).into_iter().chain(relayable_unknown_records).collect()
    }

    /// A host's latest report.
    pub fn report_of(&self, now: Timestamp, id: NodeId) -> Option<Aged<Record>> {
        let stored = self.get(id)?.report.as_ref()?;
        Some(Aged::new(now, stored.created_at, Record::Report(stored.record.clone())))
    }

    /// The metadata of a host.
    pub fn metadata_of(&self, now: Timestamp, id: NodeId) -> Option<Aged<Record>> {
        let stored = self.get(id)?.metadata.as_ref()?;
        Some(Aged::new(now, stored.created_at, Record::Card(Box::new(stored.record.as_ref().clone()))))
    }

    /// Metadata records and reports of the verified hosts among `ids`.
    pub fn metadata_and_reports(&self, now: Timestamp, ids: impl IntoIterator<Item = NodeId>) -> Vec<Aged<Record>> {
        let mut records = Vec::new();
        for id in ids.into_iter().filter(|id| self.is_verified(*id)) {
            if let Some(metadata) = self.metadata_of(now, id) {
                records.push(metadata);
                records.extend(self.latest_records(now, id));
            }
        }
        limit_unknown_records(&mut records);
        records
    }

    /// The unrefuted suspicion of `id`, unless this host has heard `id` directly since it was raised.
    pub fn suspicion_of(&self, now: Timestamp, id: NodeId) -> Option<Aged<Record>> {
        self.get(id).filter(|host| host.is_suspected())?;
        self.unrefuted_suspicion_of(now, id)
    }

    /// The unrefuted suspicion of `id`, even if direct contact overrides it locally.
    pub fn unrefuted_suspicion_of(&self, now: Timestamp, id: NodeId) -> Option<Aged<Record>> {
        let host = self.get(id).filter(|host| host.has_unrefuted_suspicion())?;
        let stored = host.suspicion.as_ref()?;
        Some(Aged::new(now, stored.created_at, Record::Suspicion(stored.record.clone())))
    }

    /// The tombstone of a host that left.
    pub fn departure_of(&self, now: Timestamp, id: NodeId) -> Option<Aged<Record>> {
        let stored = self.get(id)?.departure.as_ref()?;
        Some(Aged::new(now, stored.created_at, Record::Departure(stored.record.clone())))
    }
}

/// Drops the records of unknown kinds that do not fit in `UNKNOWN_RECORD_BYTES_MAX`. The receiver still gets them
/// later, because they are broadcast with every report.
pub(crate) fn limit_unknown_records(records: &mut Vec<Aged<Record>>) {
    let mut bytes_left = UNKNOWN_RECORD_BYTES_MAX;
    records.retain(|record| {
        let Record::Unknown(_) = record.value else { return true };
        let bytes_left_after_record = bytes_left.checked_sub(record.value.wire_bytes());
        bytes_left = bytes_left_after_record.unwrap_or(bytes_left);
        bytes_left_after_record.is_some()
    });
}
