//! Read-only queries: table rows and node status.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use crate::model::{
    Aged, Body, Card, Examination, HostName, HostState, Member, NodeId, Record, Report, Row, Statement, Timestamp,
};

use super::Node;
use crate::cluster::gossip::Summary;
use crate::cluster::gossip::state::roster::{Host, Stored};

impl Host {
    /// The row shown to clients, or `None` without a card. `is_own` marks the local host.
    pub fn row(&self, state: HostState, is_own: bool) -> Option<Row> {
        let Stored { made: introduced, record: card } = self.card.as_ref()?;
        // A report from another incarnation supplies neither metrics nor age; the card's own age is used instead. The
        // local host keeps its last metrics until the next sample.
        let life = |held: &&Stored<Report>| is_own || held.record.version.incarnation == card.version.incarnation;
        let report = self.report.as_ref().filter(life);
        Some(Row {
            card: Arc::clone(card),
            state,
            quick: report.map(|held| held.record.quick.clone()),
            not_offered: report.is_some_and(|held| held.record.not_offered),
            measured: report.map_or(*introduced, |held| held.made),
            introduced: *introduced,
        })
    }
}

impl Node {
    /// Rows of all verified hosts in any state, sorted by id. Unchanged rows are shared with `before`, the previous
    /// result.
    #[must_use]
    pub fn rows(&self, now: Timestamp, before: &[Arc<Row>]) -> Vec<Arc<Row>> {
        let (cx, mut before) = (self.context(now), before.iter().peekable());
        let shown = self.roster.iter().filter(|(_, host)| host.is_proven());
        let rows = shown.filter_map(|(id, host)| {
            let row = host.row(cx.state_of(id, host), id == cx.me)?;
            while before.next_if(|old| old.card.id < id).is_some() {}
            Some(before.next_if(|old| ***old == row).map_or_else(|| Arc::new(row), Arc::clone))
        });
        rows.collect()
    }

    /// The local card and report, for tests of malicious members.
    #[must_use]
    pub fn introduction(&self, now: Timestamp) -> Vec<Aged<Record>> {
        self.roster.cards_of(now, [self.id()])
    }

    /// A signed suspicion of `id`, for tests of malicious members.
    #[must_use]
    pub fn accusation(&self, id: NodeId) -> Record {
        let version = self.roster.get(id).map(|host| host.version()).unwrap_or_default();
        Record::Suspicion(self.parts.own.accuse(id, version))
    }

    /// The row of one verified host.
    #[must_use]
    pub fn row(&self, now: Timestamp, id: NodeId) -> Option<Row> {
        let host = self.roster.get(id).filter(|host| host.is_proven())?;
        host.row(self.context(now).state_of(id, host), id == self.id())
    }

    /// The local host's id.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.parts.own.id()
    }

    /// Contents of the latest local report and card. `None` before the first sample.
    #[must_use]
    pub fn said(&self) -> Option<&Statement> {
        self.parts.own.said()
    }

    /// The body of the latest local card.
    #[must_use]
    pub fn on_card(&self) -> Option<&Body> {
        Some(&self.roster.get(self.id())?.card.as_ref()?.record.slow)
    }

    /// The host metadata that comes from the configuration.
    #[must_use]
    pub fn as_set(&self) -> &Body {
        self.parts.own.as_set()
    }

    /// Whether the initial sync is still running.
    #[must_use]
    pub fn is_newcomer(&self) -> bool {
        self.parts.initial_sync.is_newcomer()
    }

    /// The number of table entries, including unverified ones. At most [`crate::cluster::gossip::HOSTS_MAX`].
    #[must_use]
    pub fn table_size(&self) -> usize {
        self.roster.len()
    }

    /// Whether the node is isolated or has heard no member since `since`.
    #[must_use]
    pub fn is_alone_since(&self, since: Timestamp) -> bool {
        self.parts.join.is_isolated() || self.parts.join.heard().is_none_or(|heard| heard < since)
    }

    /// All admitted peers.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        let others = self.roster.iter().filter(|(id, _)| *id != self.parts.own.id());
        let member = |id: NodeId, card: &Card| Member {
            id,
            address: card.endpoint.socket(),
            session: card.session,
            key_ids: card.key_ids.clone(),
            key: card.signed.as_ref().map(|signed| signed.key),
        };
        others.filter_map(|(id, host)| Some(member(id, &host.card.as_ref()?.record))).collect()
    }

    /// Up to `most` advertised peer addresses.
    #[must_use]
    pub fn some_addresses(&self, most: usize) -> Vec<SocketAddr> {
        let others = self.roster.iter().filter(|(id, _)| *id != self.parts.own.id());
        others.filter_map(|(_, host)| Some(host.card.as_ref()?.record.endpoint.socket())).take(most).collect()
    }

    /// Membership status for `--status`.
    #[must_use]
    pub fn summary(&self, now: Timestamp) -> Summary {
        let first_key = self.parts.own.first_key();
        let lacks = |id: &&NodeId| {
            let card = self.roster.get(**id).and_then(|host| host.card.as_ref());
            card.is_some_and(|held| first_key.is_some_and(|key| !held.record.key_ids.contains(&key)))
        };
        let lacking = self.live_set.living.iter().filter(lacks).count();
        Summary {
            hosts: self.live_set.counts,
            last_heard: self.parts.join.heard().map(|heard| now.since(heard)),
            isolated: self.parts.join.is_isolated(),
            twin: self.parts.own.is_twin(),
            lacking_first_key: u32::try_from(lacking).unwrap_or(u32::MAX),
        }
    }

    /// Results so far of the latest connectivity check, if any.
    #[must_use]
    pub fn examination(&self, now: Timestamp) -> Option<Examination> {
        self.parts.diagnostics.found(now)
    }

    /// Maps each interval in use, in hundredths of a second, to its number of live hosts and an example.
    #[must_use]
    pub fn intervals(&self) -> BTreeMap<u32, (u32, HostName)> {
        let mut intervals = BTreeMap::new();
        let cards = self.live_set.living.iter().filter_map(|id| self.roster.get(*id)?.card.as_ref());
        for card in cards.map(|held| &held.record) {
            let (hosts, _) = intervals.entry(card.interval.as_hundredths()).or_insert_with(|| (0, card.name.clone()));
            *hosts += 1;
        }
        intervals
    }
}
