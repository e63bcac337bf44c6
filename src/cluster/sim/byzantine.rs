//! The ways in which a malicious member can misreport other hosts.

use crate::facts::Load;
use crate::model::{Message, NodeId, Record, Verdict};

/// How a member treats other hosts' records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Manner {
    /// It relays them faithfully.
    Honest,
    /// It alters them.
    SaysThatAllAreIdle,
    /// It withholds them.
    TellsNothing,
}

impl Manner {
    /// Applies the behaviour to a message from the host with this id.
    pub fn says(self) -> fn(NodeId, Message) -> Message {
        match self {
            Self::Honest => |_, message| message,
            Self::SaysThatAllAreIdle => say_that_all_are_idle,
            Self::TellsNothing => say_nothing_of_others,
        }
    }
}

/// Rewrites a message to claim that every host is alive and idle.
fn say_that_all_are_idle(own: NodeId, mut message: Message) -> Message {
    if let Message::Answer { verdict, .. } = &mut message {
        *verdict = Verdict::Alive;
    }
    for record in message.records_mut().into_iter().flatten() {
        if let Record::Report(report) = &mut record.value
            && report.id != own
        {
            report.quick = Load { load1_hundredths: Some(0), memory_available_mib: Some(1 << 20) }.into();
        }
    }
    message
}

/// Rewrites a message as a relay that does not forward handovers.
fn say_nothing_of_others(own: NodeId, mut message: Message) -> Message {
    if let Message::Bundle { records } = &mut message {
        records.retain(|record| record.value.id() == own);
    }
    message
}
