//! Remembers the last row that each down host had in the host table, so that clients can still show its final metrics.
//! Gossip itself forgets such a host after 60 intervals. If the host died, the row also outlasts its return.
//!
//! The rows can contain the names of users and programs, so they are neither saved nor passed to peers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::model::{HistoryPeriod, HostState, NodeId, Row, Timestamp};

const RETENTION: Duration = Duration::from_secs(HistoryPeriod::DOWN_HOST_SECONDS);

/// The size of each map. It bounds the memory that short-lived or forged hosts can take to a few megabytes.
const ROWS_MAX: usize = 4_096;

type RowsById = BTreeMap<NodeId, Arc<Row>>;

#[derive(Debug, Default)]
pub(super) struct LastRows {
    /// The hosts that are down.
    down: RowsById,
    /// The row with which a host died before it came back. Each has at most one, however often it dies.
    earlier_deaths: RowsById,
}

impl LastRows {
    /// Keeps the rows of down hosts from the current table `rows`, until they are too old.
    pub fn update(&mut self, now: Timestamp, rows: &[Arc<Row>]) {
        for kept_rows in [&mut self.down, &mut self.earlier_deaths] {
            kept_rows.retain(|_, row| now.since(row.measured) < RETENTION);
        }

        for row in rows {
            // The metadata of a restarted host may arrive before the report that makes it available.
            let is_back = |last: &Arc<Row>| row.state.is_available() || has_restarted(last, row);
            if self.down.get(&row.card.id).is_some_and(is_back)
                && let Some(last) = self.down.remove(&row.card.id)
                && self.is_death_to_keep(&last, row)
            {
                insert_if_room(&mut self.earlier_deaths, &last);
            }
            if !row.state.is_available() {
                insert_if_room(&mut self.down, row);
            }
        }
    }

    /// Whether to keep the `last` row of an outage that has ended with the `current` one.
    ///
    /// A restart without a goodbye is a crash, however brief. Any other silence counts only once the host is dead, and
    /// never replaces a crash, because a fault of the network looks the same.
    fn is_death_to_keep(&self, last: &Row, current: &Row) -> bool {
        if has_restarted(last, current) {
            return last.state != HostState::Left;
        }
        let has_crashed = self.earlier_deaths.get(&current.card.id).is_some_and(|kept| has_restarted(kept, current));
        last.state == HostState::Dead && !has_crashed
    }

    /// The rows of the hosts that are down, sorted by id.
    pub fn down_rows(&self) -> Vec<Arc<Row>> {
        self.down.values().cloned().collect()
    }

    /// The row with which each host last died, whether or not it is back, sorted by id.
    pub fn death_rows(&self) -> Vec<Arc<Row>> {
        let still_dead = self.down.iter().filter(|(_, row)| row.state == HostState::Dead);
        let latest: BTreeMap<_, _> = self.earlier_deaths.iter().chain(still_dead).collect();
        latest.into_values().cloned().collect()
    }
}

fn has_restarted(earlier: &Row, later: &Row) -> bool {
    earlier.card.session != later.card.session
}

fn insert_if_room(rows: &mut RowsById, row: &Arc<Row>) {
    if rows.len() < ROWS_MAX || rows.contains_key(&row.card.id) {
        rows.insert(row.card.id, Arc::clone(row));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::HostState::{Dead, Fresh, Left, Suspect};
    use crate::model::{Age, Body, Endpoint, HostMetadata, HostState, SessionId, Version};

    fn row(host: usize, state: HostState) -> Arc<Row> {
        row_of_boot(host, 7, state)
    }

    fn row_of_boot(host: usize, boot: u8, state: HostState) -> Arc<Row> {
        let endpoint = Endpoint { address: [192, 0, 2, 1].into(), port: u16::try_from(host).unwrap(), salt: 0 };
        let metadata = HostMetadata {
            id: endpoint.id(),
            version: Version::default(),
            name: format!("host-{host}").parse().unwrap(),
            endpoint,
            more_addresses: Vec::new(),
            session: SessionId::from_entropy(boot.into()),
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

    /// Checks which death remains after one host has gone through `states`, each with the number of its boot.
    #[track_caller]
    fn check_death(states: &[(u8, HostState)], expected: Option<(u8, HostState)>) {
        let mut last_rows = LastRows::default();
        for (boot, state) in states {
            last_rows.update(Timestamp::ZERO, &[row_of_boot(1, *boot, *state)]);
        }
        assert_eq!(last_rows.death_rows(), Vec::from_iter(expected.map(|(boot, state)| row_of_boot(1, boot, state))));
    }

    #[test]
    fn death_outlasts_the_return() {
        check_death(&[(1, Dead), (2, Fresh)], Some((1, Dead)));
        check_death(&[(1, Dead), (2, Dead), (2, Fresh)], Some((1, Dead)));
        check_death(&[(1, Dead), (1, Fresh)], Some((1, Dead)));
        check_death(&[(1, Suspect), (2, Fresh)], Some((1, Suspect)));
        check_death(&[(1, Dead), (2, Fresh), (2, Dead), (3, Fresh)], Some((2, Dead)));
    }

    #[test]
    fn lesser_outages_replace_no_crash() {
        check_death(&[(1, Left), (2, Fresh), (2, Suspect), (2, Fresh)], None);
        check_death(&[(1, Dead), (2, Fresh), (2, Left), (3, Fresh), (3, Left)], Some((1, Dead)));
        check_death(&[(1, Dead), (2, Fresh), (2, Dead), (2, Fresh)], Some((1, Dead)));
    }

    #[test]
    fn rows_last_four_days() {
        let mut last_rows = LastRows::default();
        last_rows.update(Timestamp::ZERO, &[row(1, Dead), row(2, Left)]);
        for (hours, count) in [(95, 1), (96, 0)] {
            last_rows.update(Timestamp::ZERO.after(Duration::from_hours(hours)), &[row_of_boot(1, 8, Fresh)]);
            assert_eq!((last_rows.death_rows().len(), last_rows.down_rows().len()), (count, count), "{hours}");
        }
    }

    #[test]
    fn flapping_lab_takes_bounded_memory() {
        let mut last_rows = LastRows::default();
        for boot in 0..4 {
            for state in [Fresh, Dead] {
                let first_host = 1 + usize::from(boot) * 100;
                let rows: Vec<_> = (first_host..).take(ROWS_MAX).map(|host| row_of_boot(host, boot, state)).collect();
                last_rows.update(Timestamp::ZERO, &rows);
            }
        }
        assert_eq!(last_rows.down.len(), ROWS_MAX);
        assert!(last_rows.earlier_deaths.len() <= ROWS_MAX);
    }

    #[test]
    fn full_table_refreshes_known_hosts() {
        let mut last_rows = LastRows::default();
        let suspects: Vec<_> = (1..=ROWS_MAX).map(|host| row(host, HostState::Suspect)).collect();
        last_rows.update(Timestamp::ZERO, &suspects);

        last_rows.update(Timestamp::ZERO, &[row(1, HostState::Dead), row(ROWS_MAX + 1, HostState::Dead)]);

        let rows = last_rows.down_rows();
        assert_eq!(rows.len(), ROWS_MAX);
        assert!(rows.contains(&row(1, HostState::Dead)));
    }
}
