//! Caches encoded table rows, so that a row is encoded once per change rather than once per client.
//!
//! The table has one row per host. Three values change without a new row: the age, the uptime and the pending load
//! (jobs that were placed on the host but do not show in its load yet). They are computed for each reply.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::facts;
use crate::model::{Age, NodeId, Row, Timestamp};
use crate::scheduler::placement::advertised::{self, PeerPlacements};
use crate::wire::client::{EncodedRow, TimeAdjustedRow};

/// All rows of the last snapshot.
#[derive(Debug, Default)]
pub(crate) struct RowCache(Vec<CachedRow>);

/// An encoded row and the values needed to update it for each reply.
#[derive(Debug)]
struct CachedRow {
    row: Arc<Row>,
    cores: Option<u32>,
    /// Uptime when the host metadata was created.
    uptime_seconds: Option<u64>,
    encoded: EncodedRow,
    /// Recent placements by this host's clients.
    placements: Option<Box<PeerPlacements>>,
}

impl CachedRow {
    fn new(row: &Arc<Row>) -> Self {
        // Decode the row as of its metadata's creation (`introduced`). `current_rows` adds the time since then.
        let host = facts::host_view_from_row(row, row.introduced);
        let cores = host.cores;
        let uptime_seconds = host.uptime_seconds;
        let placements = row.quick.as_ref().and_then(PeerPlacements::from_report).map(Box::new);
        Self { row: Arc::clone(row), cores, uptime_seconds, encoded: EncodedRow::new(&host), placements }
    }
}

impl RowCache {
    /// Re-encodes the rows that have changed.
    pub fn update(&mut self, rows: &[Arc<Row>]) {
        if self.0.iter().map(|host| host.row.card.id).eq(rows.iter().map(|row| row.card.id)) {
            // Same hosts: update in place, which saves a megabyte for 10,000 hosts.
            let changed_rows = self.0.iter_mut().zip(rows).filter(|(host, row)| !Arc::ptr_eq(&host.row, row));
            for (host, row) in changed_rows {
                *host = CachedRow::new(row);
            }
            return;
        }

        // Both lists are sorted by id, so one pass finds the cached rows that can be reused. The core thread keeps the
        // same `Arc` for a row that has not changed.
        let mut old_rows = std::mem::take(&mut self.0).into_iter().peekable();
        let updated_rows = rows.iter().map(|row| {
            while old_rows.next_if(|old| old.row.card.id < row.card.id).is_some() {}
            old_rows.next_if(|old| Arc::ptr_eq(&old.row, row)).unwrap_or_else(|| CachedRow::new(row))
        });
        self.0 = updated_rows.collect();
    }

    /// Pending jobs per host, as advertised by hosts other than `local_id`.
    pub fn remote_pending_jobs(&self, now: Timestamp, local_id: NodeId) -> BTreeMap<NodeId, f64> {
        let peers = self.0.iter().filter(|host| host.row.card.id != local_id);
        let reports = peers.filter_map(|host| Some((host.placements.as_deref()?, now.since(host.row.measured))));
        advertised::remote_pending_jobs(reports, self.0.iter().map(|host| host.row.card.id))
    }

    /// All rows at `now`. `pending` computes a host's pending load from its id and CPU count.
    pub fn current_rows(
        &self,
        now: Timestamp,
        pending: impl Fn(NodeId, Option<u32>) -> u32,
    ) -> Vec<TimeAdjustedRow<'_>> {
        let rows = self.0.iter().map(|host| {
            let CachedRow { row, cores, uptime_seconds, encoded, .. } = host;
            let age = now.since(row.introduced).as_secs();
            TimeAdjustedRow {
                encoded,
                age_hundredths: Age::between(now, row.measured).as_hundredths().into(),
                pending_hundredths: pending(row.card.id, *cores),
                uptime_seconds: uptime_seconds.map(|uptime| uptime + age),
            }
        });
        rows.collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::facts::{HostFacts, Load};
    use crate::model::{Body, Endpoint, HostMetadata, HostState, SessionId, Version};
    use crate::wire::client::{FRAME_HEADER_LEN, HostTable, Reply, decode_reply, encode_reply, encode_table};

    const START: Timestamp = Timestamp::from_micros(1_000_000_000);

    fn row(host: u8) -> Arc<Row> {
        let endpoint = Endpoint { address: [192, 0, 2, host].into(), port: 1288, salt: 0 };
        let facts =
            HostFacts { cores: Some(8), uptime_seconds: Some(100), software: "2.0.0".into(), ..HostFacts::default() };
        let metadata = HostMetadata {
            id: endpoint.id(),
            version: Version::default(),
            name: format!("host-{host}").parse().unwrap(),
            endpoint,
            more_addresses: vec![[198, 51, 100, host].into()],
            session: SessionId::from_entropy(7),
            key_ids: Vec::new(),
            interval: Age::from_hundredths(500),
            collector: false,
            signed: None,
            slow: facts.encode_metadata(),
        };
        let load = Load { load1_hundredths: Some(50), memory_available_mib: Some(1_000) };
        Arc::new(Row {
            card: metadata.into(),
            state: HostState::Fresh,
            quick: Some(Body::from(load)),
            not_offered: false,
            measured: START,
            introduced: START,
        })
    }

    /// Three hosts. The second has been replaced or has changed.
    fn rows(second: u8) -> Vec<Arc<Row>> {
        let mut rows: Vec<_> = [1, second, 3].map(row).into();
        rows.sort_by_key(|row| row.card.id);
        rows
    }

    #[test]
    fn cached_row_encoding_matches_uncached_encoding() {
        let mut cache = RowCache::default();
        for (rows, seconds) in [(rows(2), 0), (rows(2), 5), (rows(4), 61), (Vec::new(), 62), (rows(9), 70)] {
            let now = START.after(Duration::from_secs(seconds));
            cache.update(&rows);
            let pending = |_, cores: Option<u32>| cores.unwrap() * 100;
            let table = |hosts| HostTable {
                own: row(1).card.id,
                interval_hundredths: 500,
                isolated: false,
                up_seconds: 9,
                hosts,
                hanging: Vec::new(),
            };
            let HostTable { own, interval_hundredths, isolated, up_seconds, hanging, .. } = table(Vec::new());
            let encoded = encode_table(&HostTable {
                own,
                interval_hundredths,
                isolated,
                up_seconds,
                hanging,
                hosts: cache.current_rows(now, pending),
            });
            let mut hosts: Vec<_> = rows.iter().map(|row| facts::host_view_from_row(row, now)).collect();
            hosts.iter_mut().for_each(|host| host.pending_hundredths = 800);
            let expected = Reply::Hosts(table(hosts));
            assert_eq!(encoded, encode_reply(&expected));
            assert_eq!(decode_reply(&encoded[FRAME_HEADER_LEN..]), Ok(expected));
        }
    }

    #[test]
    fn row_cache_reencodes_only_changed_rows() {
        let (mut cache, mut rows) = (RowCache::default(), rows(2));
        let buffer_addresses = |cache: &RowCache| cache.0.iter().map(|host| host.encoded.as_ptr()).collect::<Vec<_>>();
        cache.update(&rows);
        let before = buffer_addresses(&cache);
        rows[1] = Arc::new(Row { state: HostState::Late, ..Row::clone(&rows[1]) });
        cache.update(&rows);
        let after = buffer_addresses(&cache);
        assert_eq!((before[0], before[2]), (after[0], after[2]));
        assert!(Arc::ptr_eq(&cache.0[1].row, &rows[1]));
    }
}
