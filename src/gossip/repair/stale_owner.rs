//! Rule 6: who says something about itself that is older than what is held is told so.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::{Destination, Message, NodeId, Sender, Timestamp, Version};

use crate::gossip::broadcast::relay::Item;
use crate::gossip::context::{Effect, Effects, Scene};
use crate::gossip::validate::address::show_card;

/// An owner is told of its newer version this often at most.
const ONCE_A_SECOND: Duration = Duration::from_secs(1);

/// Owners that are told within a second: more that speak with old versions at once are invented.
const TOLD_MAX: usize = 1_024;

/// When owners were told.
#[derive(Clone, Debug, Default)]
pub(crate) struct Owners {
    told: BTreeMap<NodeId, Timestamp>,
}

impl Owners {
    /// Tells the owner of `item`, which it sent, that `version` is held of it.
    pub fn correct(&mut self, see: &Scene, sender: &Sender, item: &Item, version: Version, out: &mut Effects) {
        if self.told.len() >= TOLD_MAX {
            self.told.retain(|_, told| see.now.since(*told) < ONCE_A_SECOND);
        }
        let was_told = self.told.get(&item.id).is_some_and(|told| see.now.since(*told) < ONCE_A_SECOND);
        let Some(host) = see.roster.get(item.id).filter(|_| !was_told && self.told.len() < TOLD_MAX) else { return };
        self.told.insert(item.id, see.now);
        // A version of a card says nothing to who knows only its own; the card does.
        let is_of_card = item.is_card() && version <= host.card_version().next().unwrap_or(Version::MAX);
        // The card that is held may be of another life, or forged: answer to where this one speaks from.
        let to = Destination::Stranger { address: sender.address, session: sender.session };
        let to = if sender.member == Some(item.id) { see.reply_to(sender) } else { to };
        if is_of_card {
            show_card(see, item.id, to, out);
        } else {
            out.push(Effect::Send(to, Message::YourVersion { version }));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gossip::context::stage::Stage;
    use crate::model::{Record, SessionId};

    #[test]
    fn who_tells_an_old_report_of_its_own_is_told_the_held_version_once_a_second_in_its_session() {
        let mut stage = Stage::new(3);
        let id = stage.id(1);
        let item = Item::of(&Record::Report(stage.roster.get(id).unwrap().report.as_ref().unwrap().record.clone()));
        let (address, session) = (stage.roster.socket_of(id).unwrap(), stage.roster.session_of(id).unwrap());
        let sender = Sender { address, session, member: Some(id) };
        let (version, mut owners, mut out) =
            (Version { incarnation: 7, sequence: 3 }, Owners::default(), Effects::new());
        for (millis, told) in [(0, 1), (999, 1), (1, 2)] {
            stage.pass(millis);
            owners.correct(&stage.see(), &sender, &item, version, &mut out);
            assert_eq!(out.len(), told, "{millis}");
        }
        assert_eq!(out[0], Effect::Send(Destination::Member(id), Message::YourVersion { version }));
        stage.pass(1_000);
        let session = SessionId::from_entropy(99);
        owners.correct(&stage.see(), &Sender { session, ..sender }, &item, version, &mut out);
        let to = Destination::Stranger { address, session };
        assert_eq!(out[2], Effect::Send(to, Message::YourVersion { version }));
    }
}
