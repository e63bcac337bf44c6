//! Remembers the last rows of hosts that are down, which gossip forgets after 60 intervals.
//!
//! The rows can contain the names of users and programs, so they are neither saved nor passed to peers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::model::{NodeId, Row, Timestamp};

/// A little longer than the day for which a down host is listed.
const RETENTION: Duration = Duration::from_secs(25 * 3_600);

/// Bounds the memory that short-lived or forged hosts can take to a few megabytes.
const ROWS_MAX: usize = 4_096;

#[derive(Debug, Default)]
pub(super) struct LastRows(BTreeMap<NodeId, Arc<Row>>);

impl LastRows {
    /// Takes the current table.
    pub fn update(&mut self, now: Timestamp, rows: &[Arc<Row>]) {
        self.0.retain(|_, row| now.since(row.measured) < RETENTION);
        for row in rows {
            if row.state.is_available() {
                self.0.remove(&row.card.id);
            } else if self.0.len() < ROWS_MAX {
                self.0.insert(row.card.id, Arc::clone(row));
            }
        }
    }

    /// The rows, sorted by id.
    pub fn to_vec(&self) -> Vec<Arc<Row>> {
        self.0.values().cloned().collect()
    }
}
