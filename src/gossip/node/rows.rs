//! Read-only queries: table rows and node status.

use std::sync::Arc;

use crate::model::{Aged, HostState, NodeId, Record, Report, Row, Timestamp};

use super::Node;
use crate::gossip::state::roster::{Host, Stored};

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
}
