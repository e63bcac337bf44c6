//! Reads records from the table for sending, stamped with their current ages.

use crate::model::{Aged, NodeId, Record, Timestamp};

use super::roster::Roster;

/// Maximum bytes of unknown record kinds per response: about one datagram.
const UNKNOWN_BYTES_MAX: usize = 1_024;

impl Roster {
    /// A host's latest report and its records of unknown kinds.
    pub fn news_about(&self, now: Timestamp, id: NodeId) -> Vec<Aged<Record>> {
        let Some(host) = self.get(id) else { return Vec::new() };
        let unknown = host.unknown.iter().map(|held| Aged::at(now, held.made, Record::Unknown(held.record.clone())));
        self.report_of(now, id).into_iter().chain(unknown).collect()
    }

    /// A host's latest report.
    pub fn report_of(&self, now: Timestamp, id: NodeId) -> Option<Aged<Record>> {
        let held = self.get(id)?.report.as_ref()?;
        Some(Aged::at(now, held.made, Record::Report(held.record.clone())))
    }

    /// The card of a host.
    pub fn card_of(&self, now: Timestamp, id: NodeId) -> Option<Aged<Record>> {
        let held = self.get(id)?.card.as_ref()?;
        Some(Aged::at(now, held.made, Record::Card(Box::new(held.record.as_ref().clone()))))
    }

    /// Cards and reports of the verified hosts among `ids`.
    pub fn cards_of(&self, now: Timestamp, ids: impl IntoIterator<Item = NodeId>) -> Vec<Aged<Record>> {
        let mut records = Vec::new();
        for id in ids.into_iter().filter(|id| self.is_proven(*id)) {
            if let Some(card) = self.card_of(now, id) {
                records.push(card);
                records.extend(self.news_about(now, id));
            }
        }
        bound_unknown(&mut records);
        records
    }

    /// The suspicion of `id`, if it is active locally.
    pub fn suspicion_of(&self, now: Timestamp, id: NodeId) -> Option<Aged<Record>> {
        self.get(id).filter(|host| host.is_suspected())?;
        self.accusation_of(now, id)
    }

    /// The unrefuted suspicion of `id`, even if direct contact overrides it locally.
    pub fn accusation_of(&self, now: Timestamp, id: NodeId) -> Option<Aged<Record>> {
        let host = self.get(id).filter(|host| host.is_accused())?;
        let held = host.suspicion.as_ref()?;
        Some(Aged::at(now, held.made, Record::Suspicion(held.record.clone())))
    }

    /// The tombstone of a host that left.
    pub fn departure_of(&self, now: Timestamp, id: NodeId) -> Option<Aged<Record>> {
        let held = self.get(id)?.departure.as_ref()?;
        Some(Aged::at(now, held.made, Record::Departure(held.record.clone())))
    }
}

/// Limits unknown record kinds in a response. They are also broadcast with every report.
pub(crate) fn bound_unknown(records: &mut Vec<Aged<Record>>) {
    let mut left = UNKNOWN_BYTES_MAX;
    records.retain(|record| {
        let Record::Unknown(_) = record.value else { return true };
        let rest = left.checked_sub(record.value.wire_bytes());
        left = rest.unwrap_or(left);
        rest.is_some()
    });
}
