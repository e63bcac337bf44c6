//! The ways in which a malicious member of a simulated fleet can misreport other hosts.
//!
//! Hosts relay each other's records, such as load reports, in *bundles*, and answer inquiries about whether a third
//! host is alive.

use crate::facts::Load;
use crate::model::{Message, NodeId, Record, Verdict};

/// How a member treats other hosts' records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RelayBehaviour {
    /// It relays them faithfully.
    Honest,
    /// It alters them.
    ForgesIdleReports,
    /// It withholds them.
    DropsRecords,
}

impl RelayBehaviour {
    /// Applies the behaviour to a message from the host with this id.
    pub fn message_transform(self) -> fn(NodeId, Message) -> Message {
        match self {
            Self::Honest => |_, message| message,
            Self::ForgesIdleReports => forge_idle_reports,
            Self::DropsRecords => keep_only_own_records,
        }
    }
}

/// Rewrites a message to claim that every host is alive and idle.
fn forge_idle_reports(local_id: NodeId, mut message: Message) -> Message {
    if let Message::Answer { verdict, .. } = &mut message {
        *verdict = Verdict::Alive;
    }
    for record in message.records_mut().into_iter().flatten() {
        if let Record::Report(report) = &mut record.value
            && report.id != local_id
        {
            report.quick = Load { load1_hundredths: Some(0), memory_available_mib: Some(1 << 20) }.into();
        }
    }
    message
}

/// Removes the records of all other hosts from a bundle.
fn keep_only_own_records(local_id: NodeId, mut message: Message) -> Message {
    if let Message::Bundle { records } = &mut message {
        records.retain(|record| record.value.id() == local_id);
    }
    message
}
