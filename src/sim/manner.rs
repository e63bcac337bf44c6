//! The ways in which a malicious member can misreport other hosts.

use crate::facts::Load;
use crate::model::{Message, NodeId, Record, Verdict};

/// What a member does with what others say.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Manner {
    /// It tells that.
    Honest,
    /// It changes that.
    SaysThatAllAreIdle,
    /// It keeps that to itself.
    TellsNothing,
}

impl Manner {
    /// What becomes of a message of the host with that id.
    pub fn says(self) -> fn(NodeId, Message) -> Message {
        match self {
            Self::Honest => |_, message| message,
            Self::SaysThatAllAreIdle => say_that_all_are_idle,
            Self::TellsNothing => say_nothing_of_others,
        }
    }
}

/// What a member says that leads all others astray: everybody lives, and has nothing to do.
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

/// What a member says that is asked to tell its group what others hand to it, and does not.
fn say_nothing_of_others(own: NodeId, mut message: Message) -> Message {
    if let Message::Bundle { records } = &mut message {
        records.retain(|record| record.value.id() == own);
    }
    message
}
