//! Remembers the last row that each down host had in the host table, so that clients can still show its final metrics.
//! Gossip itself forgets such a host after 60 intervals.
//!
//! The rows can contain the names of users and programs, so they are neither saved nor passed to peers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::model::{NodeId, Row, Timestamp};

/// A little longer than the day for which clients show a down host's last readings.
const RETENTION: Duration = Duration::from_hours(25);

/// Bounds the memory that short-lived or forged hosts can take to a few megabytes.
const ROWS_MAX: usize = 4_096;

#[derive(Debug, Default)]
pub(super) struct LastRows(BTreeMap<NodeId, Arc<Row>>);

impl LastRows {
    /// Keeps the rows of down hosts from the current table `rows`, until they are back or too old.
    pub fn update(&mut self, now: Timestamp, rows: &[Arc<Row>]) {
        self.0.retain(|_, row| now.since(row.measured) < RETENTION);
        for row in rows {
            if row.state.is_available() {
                self.0.remove(&row.card.id);
            } else if self.0.len() < ROWS_MAX || self.0.contains_key(&row.card.id) {
                self.0.insert(row.card.id, Arc::clone(row));
            }
        }
    }

    /// The rows, sorted by id.
    pub fn to_vec(&self) -> Vec<Arc<Row>> {
        self.0.values().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Age, Body, Endpoint, HostMetadata, HostState, SessionId, Version};

    fn row(host: usize, state: HostState) -> Arc<Row> {
        let endpoint = Endpoint { address: [192, 0, 2, 1].into(), port: u16::try_from(host).unwrap(), salt: 0 };
        let metadata = HostMetadata {
            id: endpoint.id(),
            version: Version::default(),
            name: format!("host-{host}").parse().unwrap(),
            endpoint,
            more_addresses: Vec::new(),
            session: SessionId::from_entropy(7),
            key_ids: Vec::new(),
            interval: Age::from_hundredths(500),
            collector: false,
            signed: None,
            slow: Body::default(),
        };
        Arc::new(Row {
            card: metadata.into(),
            state,
            quick: None,
            not_offered: false,
            measured: Timestamp::ZERO,
            introduced: Timestamp::ZERO,
        })
    }

    #[test]
    fn full_table_refreshes_known_hosts() {
        let mut last_rows = LastRows::default();
        let suspects: Vec<_> = (1..=ROWS_MAX).map(|host| row(host, HostState::Suspect)).collect();
        last_rows.update(Timestamp::ZERO, &suspects);

        last_rows.update(Timestamp::ZERO, &[row(1, HostState::Dead), row(ROWS_MAX + 1, HostState::Dead)]);

        let rows = last_rows.to_vec();
        assert_eq!(rows.len(), ROWS_MAX);
        assert!(rows.contains(&row(1, HostState::Dead)));
    }
}
