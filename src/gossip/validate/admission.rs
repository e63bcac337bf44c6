//! Whether what is heard may be taken in: ages, limits, addresses and valid_ips.

use std::net::IpAddr;

use crate::model::{Card, Record, Sender, Timestamp, can_be_told};

use crate::gossip::context::Scene;
use crate::gossip::state::expiry::Horizon;

/// What becomes of a record that came.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// It is merged into the table.
    Granted,
    /// It is dropped; a newer one may be taken.
    Denied,
    /// Its host has no place here, and is not asked for again before then.
    NoPlace(Timestamp),
}

/// Looks at a record. `alive`: when the youngest record of its host in the datagram was made. `is_unwanted`: its host had no
/// place a while ago.
pub(crate) fn look_at(see: &Scene, alive: Timestamp, sender: &Sender, record: &Record, is_unwanted: bool) -> Admission {
    let host = see.roster.get(record.id());
    let horizon = see.horizon_of(record.id());
    let living = host.is_some_and(|host| host.newest().is_some_and(|made| see.now.since(made) <= horizon.removal()));
    let silence = see.now.since(alive);
    if record.version().incarnation > see.calendar.latest_life(see.now) {
        return Admission::Denied;
    }
    let is_taken = match record {
        Record::Card(card) => {
            if !leads_somewhere(see, card, sender) || !may_have_place(see, card) {
                return Admission::NoPlace(see.now.after(horizon.removal()));
            }
            // A host may be slower than those that are known here: its own T counts.
            let own = Horizon { interval: card.interval().max(horizon.interval) };
            let known_life = host.is_some_and(|host| card.version.incarnation <= host.version().incarnation);
            living && known_life || silence <= own.entry()
        }
        Record::Report(_) | Record::Unknown(_) => {
            let room = host.is_some() || see.roster.len() < see.settings.hosts_max;
            room && !is_unwanted && (living || silence <= horizon.entry())
        }
        // Tombstones and doubts about unknown hosts would be a way to fill the table.
        Record::Departure(_) => host.is_some() && silence <= horizon.tombstone(),
        Record::Suspicion(_) => host.is_some() && silence <= horizon.removal(),
    };
    if is_taken { Admission::Granted } else { Admission::Denied }
}

/// Whether the addresses of a card lead to its host from here. Loopback does where all hosts are of one machine: this
/// one, and who sent the card.
fn leads_somewhere(see: &Scene, card: &Card, sender: &Sender) -> bool {
    let one_machine = see.endpoint.address.is_loopback() && sender.address.ip().to_canonical().is_loopback();
    let leads = |address: &IpAddr| can_be_told(*address) || one_machine && address.is_loopback();
    leads(&card.endpoint.address) && card.more_addresses.iter().all(leads)
}

fn may_have_place(see: &Scene, card: &Card) -> bool {
    let address = card.endpoint.address;
    let held = see.roster.get(card.id).and_then(|host| host.card.as_ref()).map(|held| held.record.endpoint);
    // Two addresses with one id: the owner of the higher one draws another salt (rule 6).
    let keeps_id = held.is_none_or(|held| (held.address, held.port) == (address, card.endpoint.port));
    see.settings.valid.accepts(address) && keeps_id && card.endpoint.socket() != see.endpoint.socket()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::gossip::context::stage::Stage;
    use crate::gossip::node::proptests::{card, endpoint, report};
    use crate::model::{Body, Departure, SessionId, Version};

    const NEXT: Version = Version { incarnation: 1, sequence: 9 };

    fn admission(stage: &Stage, record: &Record, silence: Duration) -> Admission {
        let sender = Sender { address: endpoint(1).socket(), session: SessionId::from_entropy(9), member: None };
        look_at(&stage.see(), stage.now.before(silence), &sender, record, false)
    }

    #[test]
    fn who_is_not_in_the_table_enters_it_only_with_news_that_is_younger_than_three_intervals() {
        let stage = Stage::new(3);
        let (card, report) = (card(77, NEXT, Body::default()), report(77, NEXT, 0, Body::default()));
        for record in [Record::Card(Box::new(card)), Record::Report(report)] {
            assert_eq!(admission(&stage, &record, Duration::from_secs(60)), Admission::Granted);
            assert_eq!(admission(&stage, &record, Duration::from_secs(61)), Admission::Denied);
        }
    }

    #[test]
    fn nobody_takes_the_place_of_this_host_or_leaves_who_was_never_there() {
        let stage = Stage::new(3);
        let at_my_address = Record::Card(Box::new(card(stage.number(0), NEXT, Body::default())));
        assert!(matches!(admission(&stage, &at_my_address, Duration::ZERO), Admission::NoPlace(_)));
        let departure = |id| Record::Departure(Departure { id, version: NEXT, end: None, tail: Body::default() });
        assert_eq!(admission(&stage, &departure(endpoint(77).id()), Duration::ZERO), Admission::Denied);
        assert_eq!(admission(&stage, &departure(stage.id(1)), Duration::ZERO), Admission::Granted);
    }
}
