//! Read-only queries: table rows and node status.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use crate::model::{
    Aged, Body, ConnectivityTest, HostMetadata, HostName, HostState, LocalSample, Member, NodeId, Record, Report, Row,
    Timestamp,
};

use super::Node;
use crate::cluster::gossip::MembershipSummary;
use crate::cluster::gossip::context::GossipContext;
use crate::cluster::gossip::state::roster::{Host, StoredRecord};

impl Host {
    /// The row shown to clients, or `None` without metadata. `is_local` marks the local host.
    pub fn row(&self, state: HostState, is_local: bool) -> Option<Row> {
        let StoredRecord { created_at: metadata_created_at, record: metadata } = self.metadata.as_ref()?;

        // A report from another incarnation supplies neither metrics nor age; the metadata's own age is used instead.
        // The local host keeps its last metrics until the next sample.
        let is_current_incarnation = |stored: &&StoredRecord<Report>| {
            is_local || stored.record.version.incarnation == metadata.version.incarnation
        };
        let report = self.report.as_ref().filter(is_current_incarnation);

        Some(Row {
            card: Arc::clone(metadata),
            state,
            quick: report.map(|stored| stored.record.quick.clone()),
            not_offered: report.is_some_and(|stored| stored.record.not_offered),
            measured: report.map_or(*metadata_created_at, |stored| stored.created_at),
            introduced: *metadata_created_at,
        })
    }
}

impl Node {
    /// The row of `host`. The local row takes `not_offered` from the last sample, not from the report. The report also
    /// sets that flag while this host hears no peer, but the host can then still run its own users' work.
    fn host_table_row(&self, cx: &GossipContext, id: NodeId, host: &Host) -> Option<Row> {
        let is_local = id == cx.local_id;
        let mut row = host.row(cx.state_of(id, host), is_local)?;
        if is_local {
            row.not_offered = self.last_sample().is_some_and(|sample| sample.not_offered);
        }
        Some(row)
    }

    /// Rows of all hosts whose address and session are verified, in any state and sorted by id. Unchanged rows are
    /// shared with `previous_rows`, which must be sorted by id too.
    #[must_use]
    pub fn host_table_rows(&self, now: Timestamp, previous_rows: &[Arc<Row>]) -> Vec<Arc<Row>> {
        let cx = self.context(now);
        let mut previous_rows = previous_rows.iter().peekable();

        let verified_hosts = self.roster.iter().filter(|(_, host)| host.is_verified());
        let host_table_rows = verified_hosts.filter_map(|(id, host)| {
            let row = self.host_table_row(&cx, id, host)?;
            while previous_rows.next_if(|old| old.card.id < id).is_some() {}
            Some(previous_rows.next_if(|old| ***old == row).map_or_else(|| Arc::new(row), Arc::clone))
        });
        host_table_rows.collect()
    }

    /// The local metadata and report, for tests of malicious members.
    #[must_use]
    pub fn local_records(&self, now: Timestamp) -> Vec<Aged<Record>> {
        self.roster.metadata_and_reports(now, [self.id()])
    }

    /// A signed suspicion of `id`, for tests of malicious members.
    #[must_use]
    pub fn signed_suspicion(&self, id: NodeId) -> Record {
        let version = self.roster.get(id).map(|host| host.version()).unwrap_or_default();
        Record::Suspicion(self.components.local_host.build_suspicion(id, version))
    }

    /// The row of one verified host.
    #[must_use]
    pub fn row(&self, now: Timestamp, id: NodeId) -> Option<Row> {
        let host = self.roster.get(id).filter(|host| host.is_verified())?;
        self.host_table_row(&self.context(now), id, host)
    }

    /// The local host's id.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.components.local_host.id()
    }

    /// Contents of the latest local report and metadata. `None` before the first sample.
    #[must_use]
    pub fn last_sample(&self) -> Option<&LocalSample> {
        self.components.local_host.last_sample()
    }

    /// The body of the latest local metadata.
    #[must_use]
    pub fn advertised_metadata(&self) -> Option<&Body> {
        Some(&self.roster.get(self.id())?.metadata.as_ref()?.record.slow)
    }

    /// The host metadata that comes from the configuration.
    #[must_use]
    pub fn configured_metadata(&self) -> &Body {
        self.components.local_host.configured_metadata()
    }

    /// The number of table entries, including unverified ones. At most [`crate::cluster::gossip::HOSTS_MAX`].
    #[must_use]
    pub fn table_size(&self) -> usize {
        self.roster.len()
    }

    /// Whether reports mark this host as unavailable because it hears no peer.
    #[must_use]
    pub fn advertises_isolation(&self) -> bool {
        self.components.local_host.advertises_isolation()
    }

    /// Whether the node is isolated, is the last one running, or has heard no member since `since`.
    #[must_use]
    pub fn has_heard_no_member_since(&self, since: Timestamp) -> bool {
        self.components.discovery.is_isolated()
            || self.components.discovery.is_last_host
            || self.components.discovery.last_heard().is_none_or(|last_heard| last_heard < since)
    }

    /// All admitted peers.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        let others = self.roster.iter().filter(|(id, _)| *id != self.components.local_host.id());
        let member = |id: NodeId, metadata: &HostMetadata| Member {
            id,
            address: metadata.endpoint.socket(),
            session: metadata.session,
            key_ids: metadata.key_ids.clone(),
            key: metadata.signed.as_ref().map(|signed| signed.key),
        };
        others.filter_map(|(id, host)| Some(member(id, &host.metadata.as_ref()?.record))).collect()
    }

    /// Up to `max_count` advertised peer addresses.
    #[must_use]
    pub fn peer_addresses(&self, max_count: usize) -> Vec<SocketAddr> {
        let others = self.roster.iter().filter(|(id, _)| *id != self.components.local_host.id());
        others.filter_map(|(_, host)| Some(host.metadata.as_ref()?.record.endpoint.socket())).take(max_count).collect()
    }

    /// Membership status for `--status`.
    #[must_use]
    pub fn summary(&self, now: Timestamp) -> MembershipSummary {
        let preferred_key_id = self.components.local_host.preferred_key_id();
        let lacks_preferred_key = |id: &&NodeId| {
            let metadata = self.roster.get(**id).and_then(|host| host.metadata.as_ref());
            metadata.is_some_and(|stored| preferred_key_id.is_some_and(|key| !stored.record.key_ids.contains(&key)))
        };
        let members_without_key = self.live_set.live_ids.iter().filter(lacks_preferred_key).count();

        let stall = self.stall_awaiting_report();
        let silent_since = self.components.discovery.silence_across_stall(&self.context(now));
        let last_heard = match stall {
            Some(stall) => stall.last_heard,
            None => silent_since.or(self.components.discovery.last_heard()),
        };

        MembershipSummary {
            hosts: self.live_set.counts,
            last_heard: last_heard.map(|last_heard| now.since(last_heard)),
            isolated: self.components.discovery.is_isolated(),
            since_long_stall: self.long_stall.map(|stall| now.since(stall.ended_at)),
            is_awaiting_report: stall.is_some() || silent_since.is_some(),
            has_duplicate_id: self.components.local_host.has_duplicate_id(),
            members_without_preferred_key: u32::try_from(members_without_key).unwrap_or(u32::MAX),
        }
    }

    /// Results so far of the latest connectivity check, if any.
    #[must_use]
    pub fn connectivity_test_results(&self, now: Timestamp) -> Option<ConnectivityTest> {
        self.components.diagnostics.results(now)
    }

    /// Maps each interval in use, in hundredths of a second, to its number of live hosts and an example.
    #[must_use]
    pub fn report_intervals_in_use(&self) -> BTreeMap<u32, (u32, HostName)> {
        let mut report_intervals_in_use = BTreeMap::new();
        let metadata_records = self.live_set.live_ids.iter().filter_map(|id| self.roster.get(*id)?.metadata.as_ref());
        for metadata in metadata_records.map(|stored| &stored.record) {
            let (hosts, _) = report_intervals_in_use
                .entry(metadata.interval.as_hundredths())
                .or_insert_with(|| (0, metadata.name.clone()));
            *hosts += 1;
        }
        report_intervals_in_use
    }
}
