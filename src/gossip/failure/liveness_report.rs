//! Rule 5, a sign of life: where somebody does not hear this host, who hears it can show a report of this moment there.

use std::time::Duration;

use crate::model::{NodeId, Timestamp};

use crate::gossip::context::Scene;
use crate::gossip::rate_limit::Budget;

/// Who is shown that this host lives: so many at once, then one a second.
const WITNESSES_MAX: u32 = 8;
const WITNESS_PAUSE: Duration = Duration::from_secs(1);

/// A report of this moment is shown to all that ask for one.
const OF_THIS_MOMENT: Duration = Duration::from_millis(50);

/// Who is to see the next report of this host.
#[derive(Clone, Debug)]
pub(crate) struct Witnesses {
    waiting: Vec<NodeId>,
    budget: Budget,
}

/// What a witness gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sign {
    Nothing,
    /// The report that was made just now.
    Newest,
    /// One that is still to be made.
    Next,
}

impl Witnesses {
    pub fn new(now: Timestamp) -> Self {
        Self { waiting: Vec::new(), budget: Budget::new(now, WITNESSES_MAX, WITNESS_PAUSE) }
    }

    pub fn ask(&mut self, see: &Scene, witness: NodeId) -> Sign {
        if !self.budget.take(see.now) {
            return Sign::Nothing;
        }
        let newest = see.roster.get(see.me).and_then(|host| host.report.as_ref()).map(|held| held.made);
        if newest.is_some_and(|newest| see.now.since(newest) < OF_THIS_MOMENT) {
            return Sign::Newest;
        }
        self.waiting.push(witness);
        Sign::Next
    }

    /// A report was made: who waited for it.
    pub fn take(&mut self) -> Vec<NodeId> {
        std::mem::take(&mut self.waiting)
    }
}
