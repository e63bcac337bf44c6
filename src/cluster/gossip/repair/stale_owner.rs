//! Tells a host that peers ignore its records because their versions are too low, as after a restart with its clock set
//! back. The host then continues with higher versions. The node calls this when a host's own record loses to the stored
//! one.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::{Destination, Message, NodeId, Sender, Timestamp, Version};

use crate::cluster::gossip::broadcast::relay::RecordRef;
use crate::cluster::gossip::context::{Effect, Effects, GossipContext};
use crate::cluster::gossip::validate::address::echo_metadata_to_owner;

/// Minimum time between notices to one host.
const STALE_RECORD_NOTICE_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum hosts notified per second. More would be fake.
const NOTIFIED_HOSTS_MAX: usize = 1_024;

#[derive(Clone, Debug, Default)]
pub(crate) struct StaleRecordNotifier {
    notified_at: BTreeMap<NodeId, Timestamp>,
}

impl StaleRecordNotifier {
    /// Tells the host that sent `record_ref` to use a version above `version`.
    ///
    /// `version` is normally the stored version. If the host sent different content under the stored version 7,
    /// `version` is 8, because a host ignores a notice that is not above its own version.
    pub fn notify_record_owner(
        &mut self,
        cx: &GossipContext,
        sender: &Sender,
        record_ref: &RecordRef,
        version: Version,
        out: &mut Effects,
    ) {
        if self.notified_at.len() >= NOTIFIED_HOSTS_MAX {
            self.notified_at.retain(|_, notified_at| cx.now.since(*notified_at) < STALE_RECORD_NOTICE_INTERVAL);
        }

        let was_notified = self
            .notified_at
            .get(&record_ref.id)
            .is_some_and(|notified_at| cx.now.since(*notified_at) < STALE_RECORD_NOTICE_INTERVAL);
        let Some(host) = cx.roster.get(record_ref.id) else { return };
        if was_notified || self.notified_at.len() >= NOTIFIED_HOSTS_MAX {
            return;
        }
        self.notified_at.insert(record_ref.id, cx.now);

        // If metadata has lost to our stored metadata, send the stored record as the notice. The host would compare
        // `YourVersion` with its report version, which is counted separately. `next` covers the 8 in the example above.
        let is_metadata_conflict =
            record_ref.is_metadata() && version <= host.metadata_version().next().unwrap_or(Version::MAX);
        // Reply to the address and session that sent the record, because the stored metadata may be outdated or forged.
        // `reply_destination` uses the stored address only if the sender has the stored session.
        let destination = Destination::Stranger { address: sender.address, session: sender.session };
        let destination = if sender.member == Some(record_ref.id) { cx.reply_destination(sender) } else { destination };
        if is_metadata_conflict {
            echo_metadata_to_owner(cx, record_ref.id, destination, out);
        } else {
            out.push(Effect::Send(destination, Message::YourVersion { version }));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::gossip::context::fixture::Fixture;
    use crate::model::{Record, SessionId};

    #[test]
    fn outdated_version_notices_are_rate_limited() {
        let mut fixture = Fixture::new(3);
        let id = fixture.id(1);
        let record_ref = RecordRef::from_record(&Record::Report(
            fixture.roster.get(id).unwrap().report.as_ref().unwrap().record.clone(),
        ));
        let (address, session) = (fixture.roster.socket_of(id).unwrap(), fixture.roster.session_of(id).unwrap());
        let sender = Sender { address, session, member: Some(id) };
        let (version, mut owners, mut out) =
            (Version { incarnation: 7, sequence: 3 }, StaleRecordNotifier::default(), Effects::new());
        for (millis, expected_notices) in [(0, 1), (999, 1), (1, 2)] {
            fixture.advance_millis(millis);
            owners.notify_record_owner(&fixture.context(), &sender, &record_ref, version, &mut out);
            assert_eq!(out.len(), expected_notices, "{millis}");
        }
        assert_eq!(out[0], Effect::Send(Destination::Member(id), Message::YourVersion { version }));
        fixture.advance_millis(1_000);
        let session = SessionId::from_entropy(99);
        owners.notify_record_owner(&fixture.context(), &Sender { session, ..sender }, &record_ref, version, &mut out);
        let destination = Destination::Stranger { address, session };
        assert_eq!(out[2], Effect::Send(destination, Message::YourVersion { version }));
    }
}
