//! The table as it is shown to others.

use std::sync::Arc;

use crate::model::{Aged, HostState, NodeId, Record, Report, Row, Timestamp};

use super::Node;
use crate::gossip::state::roster::{Held, Host};

impl Host {
    /// The row that clients see; none without a card. `is_own`: this host's.
    pub fn row(&self, state: HostState, is_own: bool) -> Option<Row> {
        let Held { made: introduced, record: card } = self.card.as_ref()?;
        // Figures of another life are none of the host that the card names, nor does the news of one say how old the
        // other's are. A card of a life that is over is as old as itself. This host's figures are its own in any life, and those
        // that it read last stay until the next are read.
        let life = |held: &&Held<Report>| is_own || held.record.version.incarnation == card.version.incarnation;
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
    /// All hosts whose cards are known and that are where those say, in order of ids, in every state. `before`: what this said
    /// last; rows that have not changed are the same ones.
    #[must_use]
    pub fn rows(&self, now: Timestamp, before: &[Arc<Row>]) -> Vec<Arc<Row>> {
        let (see, mut before) = (self.see(now), before.iter().peekable());
        let shown = self.roster.iter().filter(|(_, host)| host.is_proven());
        let rows = shown.filter_map(|(id, host)| {
            let row = host.row(see.state_of(id, host), id == see.me)?;
            while before.next_if(|old| old.card.id < id).is_some() {}
            Some(before.next_if(|old| ***old == row).map_or_else(|| Arc::new(row), Arc::clone))
        });
        rows.collect()
    }

    /// What this host says of itself: card and report. For tests of members that went mad.
    #[must_use]
    pub fn introduction(&self, now: Timestamp) -> Vec<Aged<Record>> {
        self.roster.cards_of(now, [self.id()])
    }

    /// A suspicion that this host would raise. For the same tests.
    #[must_use]
    pub fn accusation(&self, id: NodeId) -> Record {
        let version = self.roster.get(id).map(|host| host.version()).unwrap_or_default();
        Record::Suspicion(self.rules.own.accuse(id, version))
    }

    /// One of them.
    #[must_use]
    pub fn row(&self, now: Timestamp, id: NodeId) -> Option<Row> {
        let host = self.roster.get(id).filter(|host| host.is_proven())?;
        host.row(self.see(now).state_of(id, host), id == self.id())
    }
}
