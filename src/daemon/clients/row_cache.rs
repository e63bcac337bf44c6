//! Caches encoded table rows, so that a row is encoded once per change rather than once per client.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::facts::{self, SentJobs};
use crate::model::{Age, NodeId, Row, Timestamp};
use crate::scheduler::placement::pending;
use crate::wire::client::{PresentRow, WrittenRow};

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
    written: WrittenRow,
    /// Recent placements by this host's clients.
    sent: Vec<SentJobs>,
}

impl CachedRow {
    fn new(row: &Arc<Row>) -> Self {
        let host = facts::view(row, row.introduced);
        let (cores, uptime_seconds) = (host.cores, host.uptime_seconds);
        let sent = row.quick.as_ref().map(SentJobs::heard).unwrap_or_default();
        Self { row: Arc::clone(row), cores, uptime_seconds, written: WrittenRow::new(&host), sent }
    }
}

impl RowCache {
    /// Re-encodes the rows that have changed.
    pub fn follow(&mut self, rows: &[Arc<Row>]) {
        if self.0.iter().map(|host| host.row.card.id).eq(rows.iter().map(|row| row.card.id)) {
            // Same hosts: update in place, which saves a megabyte for 10,000 hosts.
            let changed = self.0.iter_mut().zip(rows).filter(|(host, row)| !Arc::ptr_eq(&host.row, row));
            return changed.for_each(|(host, row)| *host = CachedRow::new(row));
        }
        let mut before = std::mem::take(&mut self.0).into_iter().peekable();
        let written = rows.iter().map(|row| {
            while before.next_if(|old| old.row.card.id < row.card.id).is_some() {}
            before.next_if(|old| Arc::ptr_eq(&old.row, row)).unwrap_or_else(|| CachedRow::new(row))
        });
        self.0 = written.collect();
    }

    /// Pending jobs per host, as advertised by peers other than `own`.
    pub fn on_the_way(&self, now: Timestamp, own: NodeId) -> BTreeMap<NodeId, f64> {
        let mut sums = BTreeMap::new();
        for host in self.0.iter().filter(|host| !host.sent.is_empty() && host.row.card.id != own) {
            for sent in &host.sent {
                let since = now.since(host.row.measured) + Duration::from_secs(sent.seconds.into());
                *sums.entry(sent.to).or_default() += pending::fading(sent.jobs.into(), since);
            }
        }
        sums
    }

    /// All rows at `now`. `pending` computes a host's pending load from its id and CPU count.
    pub fn at(&self, now: Timestamp, pending: impl Fn(NodeId, Option<u32>) -> u32) -> Vec<PresentRow<'_>> {
        let rows = self.0.iter().map(|host| {
            let CachedRow { row, cores, uptime_seconds, written, .. } = host;
            let since = now.since(row.introduced).as_secs();
            PresentRow {
                written,
                age_hundredths: Age::at(now, row.measured).as_hundredths().into(),
                pending_hundredths: pending(row.card.id, *cores),
                uptime_seconds: uptime_seconds.map(|uptime| uptime + since),
            }
        });
        rows.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::{HostFacts, Load};
    use crate::model::{Body, Card, Endpoint, HostState, SessionId, Version};
    use crate::wire::client::{FRAME_HEADER_LEN, HostTable, Reply, decode_reply, encode_reply, encode_table};

    const START: Timestamp = Timestamp::from_micros(1_000_000_000);

    fn row(host: u8) -> Arc<Row> {
        let endpoint = Endpoint { address: [192, 0, 2, host].into(), port: 1288, salt: 0 };
        let facts =
            HostFacts { cores: Some(8), uptime_seconds: Some(100), software: "2.0.0".into(), ..HostFacts::default() };
        let card = Card {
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
            slow: facts.slow(),
        };
        let load = Load { load1_hundredths: Some(50), memory_available_mib: Some(1_000) };
        Arc::new(Row {
            card: card.into(),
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
    fn clients_are_sent_the_rows_as_they_are_whatever_was_written_before() {
        let mut written = RowCache::default();
        for (rows, seconds) in [(rows(2), 0), (rows(2), 5), (rows(4), 61), (Vec::new(), 62), (rows(9), 70)] {
            let now = START.after(Duration::from_secs(seconds));
            written.follow(&rows);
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
            let sent = encode_table(&HostTable {
                own,
                interval_hundredths,
                isolated,
                up_seconds,
                hanging,
                hosts: written.at(now, pending),
            });
            let mut hosts: Vec<_> = rows.iter().map(|row| facts::view(row, now)).collect();
            hosts.iter_mut().for_each(|host| host.pending_hundredths = 800);
            let whole = Reply::Hosts(table(hosts));
            assert_eq!(sent, encode_reply(&whole));
            assert_eq!(decode_reply(&sent[FRAME_HEADER_LEN..]), Ok(whole));
        }
    }

    #[test]
    fn only_rows_that_have_changed_are_written_anew() {
        let (mut written, mut rows) = (RowCache::default(), rows(2));
        let places = |written: &RowCache| written.0.iter().map(|host| host.written.as_ptr()).collect::<Vec<_>>();
        written.follow(&rows);
        let before = places(&written);
        rows[1] = Arc::new(Row { state: HostState::Late, ..Row::clone(&rows[1]) });
        written.follow(&rows);
        let after = places(&written);
        assert_eq!((before[0], before[2]), (after[0], after[2]));
        assert!(Arc::ptr_eq(&written.0[1].row, &rows[1]));
    }
}
