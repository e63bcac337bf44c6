//! Notifies a host that its records are older than the stored ones, so that it starts a new incarnation.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::{Destination, Message, NodeId, Sender, Timestamp, Version};

use crate::cluster::gossip::broadcast::relay::Item;
use crate::cluster::gossip::context::{Context, Effect, Effects};
use crate::cluster::gossip::validate::address::show_card;

/// Minimum time between notices to one host.
const ONCE_A_SECOND: Duration = Duration::from_secs(1);

/// Maximum hosts notified per second. More would be fake.
const TOLD_MAX: usize = 1_024;

/// When each host was last notified.
#[derive(Clone, Debug, Default)]
pub(crate) struct StaleOwners {
    told: BTreeMap<NodeId, Timestamp>,
}

impl StaleOwners {
    /// Notifies the owner of `item` that we hold `version`.
    pub fn correct(&mut self, cx: &Context, sender: &Sender, item: &Item, version: Version, out: &mut Effects) {
        if self.told.len() >= TOLD_MAX {
            self.told.retain(|_, told| cx.now.since(*told) < ONCE_A_SECOND);
        }
        let was_told = self.told.get(&item.id).is_some_and(|told| cx.now.since(*told) < ONCE_A_SECOND);
        let Some(host) = cx.roster.get(item.id).filter(|_| !was_told && self.told.len() < TOLD_MAX) else { return };
        self.told.insert(item.id, cx.now);
        // Card versions are separate from report versions, so send the card itself.
        let is_of_card = item.is_card() && version <= host.card_version().next().unwrap_or(Version::MAX);
        // The stored card may be outdated or forged, so reply to the actual sender.
        let to = Destination::Stranger { address: sender.address, session: sender.session };
        let to = if sender.member == Some(item.id) { cx.reply_to(sender) } else { to };
        if is_of_card {
            show_card(cx, item.id, to, out);
        } else {
            out.push(Effect::Send(to, Message::YourVersion { version }));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::gossip::context::fixture::Fixture;
    use crate::model::{Record, SessionId};

    #[test]
    fn who_tells_an_old_report_of_its_own_is_told_the_held_version_once_a_second_in_its_session() {
        let mut fixture = Fixture::new(3);
        let id = fixture.id(1);
        let item = Item::of(&Record::Report(fixture.roster.get(id).unwrap().report.as_ref().unwrap().record.clone()));
        let (address, session) = (fixture.roster.socket_of(id).unwrap(), fixture.roster.session_of(id).unwrap());
        let sender = Sender { address, session, member: Some(id) };
        let (version, mut owners, mut out) =
            (Version { incarnation: 7, sequence: 3 }, StaleOwners::default(), Effects::new());
        for (millis, told) in [(0, 1), (999, 1), (1, 2)] {
            fixture.pass(millis);
            owners.correct(&fixture.context(), &sender, &item, version, &mut out);
            assert_eq!(out.len(), told, "{millis}");
        }
        assert_eq!(out[0], Effect::Send(Destination::Member(id), Message::YourVersion { version }));
        fixture.pass(1_000);
        let session = SessionId::from_entropy(99);
        owners.correct(&fixture.context(), &Sender { session, ..sender }, &item, version, &mut out);
        let to = Destination::Stranger { address, session };
        assert_eq!(out[2], Effect::Send(to, Message::YourVersion { version }));
    }
}
