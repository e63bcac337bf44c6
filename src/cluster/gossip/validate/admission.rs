//! Admission checks on received records: age, table limits, addresses and `valid_ips`.

use std::net::IpAddr;

use crate::model::{Card, Record, Sender, Timestamp, can_be_told};

use crate::cluster::gossip::context::Context;
use crate::cluster::gossip::state::expiry::Expiry;

/// The admission decision for a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// Accept it.
    Granted,
    /// Drop it. A newer one may be accepted.
    Denied,
    /// Reject the host, and do not request it again before this time.
    NoPlace(Timestamp),
}

/// Checks a record. `alive` is the creation time of its host's youngest record in the datagram. `is_unwanted` means
/// that the host was recently rejected.
pub(crate) fn check_admission(
    cx: &Context,
    alive: Timestamp,
    sender: &Sender,
    record: &Record,
    is_unwanted: bool,
) -> Admission {
    let host = cx.roster.get(record.id());
    let expiry = cx.expiry_of(record.id());
    let living = host.is_some_and(|host| host.newest().is_some_and(|made| cx.now.since(made) <= expiry.removal()));
    let silence = cx.now.since(alive);
    if record.version().incarnation > cx.clock.max_incarnation(cx.now) {
        return Admission::Denied;
    }
    let is_taken = match record {
        Record::Card(card) => {
            if !has_usable_addresses(cx, card, sender) || !may_have_place(cx, card) {
                return Admission::NoPlace(cx.now.after(expiry.removal()));
            }
            // The host's interval may be longer than the known ones.
            let own = Expiry { interval: card.interval().max(expiry.interval) };
            let known_life = host.is_some_and(|host| card.version.incarnation <= host.version().incarnation);
            living && known_life || silence <= own.entry()
        }
        Record::Report(_) | Record::Unknown(_) => {
            let room = host.is_some() || cx.roster.len() < cx.settings.hosts_max;
            room && !is_unwanted && (living || silence <= expiry.entry())
        }
        // Departures and suspicions of unknown hosts could be used to fill the table.
        Record::Departure(_) => host.is_some() && silence <= expiry.tombstone(),
        Record::Suspicion(_) => host.is_some() && silence <= expiry.removal(),
    };
    if is_taken { Admission::Granted } else { Admission::Denied }
}

/// Whether all addresses on a card are usable. Loopback is allowed only if we and the sender are both on loopback.
fn has_usable_addresses(cx: &Context, card: &Card, sender: &Sender) -> bool {
    let one_machine = cx.endpoint.address.is_loopback() && sender.address.ip().to_canonical().is_loopback();
    let leads = |address: &IpAddr| can_be_told(*address) || one_machine && address.is_loopback();
    leads(&card.endpoint.address) && card.more_addresses.iter().all(leads)
}

fn may_have_place(cx: &Context, card: &Card) -> bool {
    let address = card.endpoint.address;
    let held = cx.roster.get(card.id).and_then(|host| host.card.as_ref()).map(|held| held.record.endpoint);
    // On an id collision, the host with the higher address changes its salt.
    let keeps_id = held.is_none_or(|held| (held.address, held.port) == (address, card.endpoint.port));
    cx.settings.valid.accepts(address) && keeps_id && card.endpoint.socket() != cx.endpoint.socket()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::cluster::gossip::context::fixture::Fixture;
    use crate::cluster::gossip::test_records::{card, endpoint, report};
    use crate::model::{Body, Departure, SessionId, Version};

    const NEXT: Version = Version { incarnation: 1, sequence: 9 };

    fn admission(fixture: &Fixture, record: &Record, silence: Duration) -> Admission {
        let sender = Sender { address: endpoint(1).socket(), session: SessionId::from_entropy(9), member: None };
        check_admission(&fixture.context(), fixture.now.before(silence), &sender, record, false)
    }

    #[test]
    fn who_is_not_in_the_table_enters_it_only_with_news_that_is_younger_than_three_intervals() {
        let fixture = Fixture::new(3);
        let (card, report) = (card(77, NEXT, Body::default()), report(77, NEXT, 0, Body::default()));
        for record in [Record::Card(Box::new(card)), Record::Report(report)] {
            assert_eq!(admission(&fixture, &record, Duration::from_secs(60)), Admission::Granted);
            assert_eq!(admission(&fixture, &record, Duration::from_secs(61)), Admission::Denied);
        }
    }

    #[test]
    fn nobody_takes_the_place_of_this_host_or_leaves_who_was_never_there() {
        let fixture = Fixture::new(3);
        let at_my_address = Record::Card(Box::new(card(fixture.number(0), NEXT, Body::default())));
        assert!(matches!(admission(&fixture, &at_my_address, Duration::ZERO), Admission::NoPlace(_)));
        let departure = |id| Record::Departure(Departure { id, version: NEXT, end: None, tail: Body::default() });
        assert_eq!(admission(&fixture, &departure(endpoint(77).id()), Duration::ZERO), Admission::Denied);
        assert_eq!(admission(&fixture, &departure(fixture.id(1)), Duration::ZERO), Admission::Granted);
    }
}
