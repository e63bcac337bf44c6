//! Address validation: a host must answer a hello at the address and in the session on its card. A key holder can spoof
//! any source address, so only a round trip is evidence.
//!
//! A card that would replace a known host or session is held until its address responds. A live owner responds in its
//! own session, which exposes a forged card.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use crate::model::{Aged, Card, Destination, Message, NodeId, Record, Report, Sender, SessionId, Timestamp};

use crate::cluster::gossip::context::{Context, Effect, Effects};
use crate::cluster::gossip::state::roster::Stored;

/// Attempts per validation. At 30% loss all three fail once in eight, and the address is treated as unresponsive.
const HELLOS: u8 = 3;
const HELLO_PAUSE: Duration = Duration::from_millis(150);

/// How long a result is cached. No card triggers another hello during this time.
const ANSWER_AGE_MAX: Duration = Duration::from_secs(1);

/// Maximum concurrent validations, sized for a cold start. Excess cards are dropped and recovered by digest sync.
const ASKED_MAX: usize = 4_096;

/// Above this many validations no further cards are held, which bounds memory.
const WAITING_MAX: usize = 1_024;

/// Ring neighbours on each side that echo a third-party card to its owner.
const SHOWN_BY: usize = 3;

/// Pending validations and cached results.
#[derive(Clone, Debug, Default)]
pub(crate) struct AddressValidator {
    asked: BTreeMap<SocketAddr, Validation>,
    due: Option<Timestamp>,
}

#[derive(Clone, Debug)]
struct Validation {
    hellos: u8,
    /// Time of the next retry, the timeout, or the expiry of the result.
    next: Timestamp,
    answer: Option<Answer>,
    /// Revalidate when the result expires, since the host may have restarted.
    is_wanted_again: bool,
    /// The card awaiting the result.
    card: Option<Stored<Box<Card>>>,
    /// The report that accompanied it.
    report: Option<Stored<Report>>,
    /// Members that supplied the card. Two suffice if the address does not respond.
    vouchers: [Option<IpAddr>; 2],
}

/// A held card that may now be merged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReleasedCard {
    pub address: SocketAddr,
    pub card: Stored<Box<Card>>,
    pub report: Option<Stored<Report>>,
    pub vouchers: [Option<IpAddr>; 2],
}

/// The result of a validation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    In(SessionId),
    Nobody,
}

impl AddressValidator {
    pub fn due(&self) -> Option<Timestamp> {
        self.due
    }

    /// Whether a card of `id` is awaiting validation.
    pub fn is_waiting(&self, id: NodeId) -> bool {
        self.asked.values().any(|asked| asked.card.as_ref().is_some_and(|card| card.record.id == id))
    }

    /// Whether `card` must be held because it conflicts with a known host or its address is full. Starts the necessary
    /// validations.
    pub fn must_wait(
        &mut self,
        cx: &Context,
        made: Timestamp,
        card: &Card,
        voucher: Option<IpAddr>,
        out: &mut Effects,
    ) -> bool {
        let address = card.endpoint.socket();
        let held = cx.roster.get(card.id).and_then(|host| Some((host, host.card.as_ref()?)));
        let is_contested = match held {
            Some((host, held)) => {
                let is_offered = cx.state_of(card.id, host).is_offered();
                held.record.session != card.session && card.version > held.record.version && is_offered
            }
            None => cx.others_at(address, card.id).next().is_some() || cx.roster.is_crowded(address.ip()),
        };
        if !is_contested {
            return false;
        }
        match self.asked.get(&address).and_then(|asked| asked.answer) {
            Some(Answer::In(session)) if session == card.session => false,
            // An unresponsive host keeps its entry while its reports arrive.
            Some(Answer::Nobody) => {
                held.is_none()
                    && (cx.roster.is_crowded(address.ip())
                        || cx.others_at(address, card.id).any(|id| is_offered(cx, id)))
            }
            Some(Answer::In(_)) | None => {
                self.validate(cx.now, address, Some(Stored { made, record: Box::new(card.clone()) }), out);
                self.asked.get_mut(&address).into_iter().for_each(|asked| asked.add_voucher(voucher));
                self.ask_the_unproven(cx, address.ip(), out);
                true
            }
        }
    }

    /// Validates the unverified hosts at a full address.
    fn ask_the_unproven(&mut self, cx: &Context, address: IpAddr, out: &mut Effects) {
        if cx.roster.is_crowded(address) {
            let there = cx.roster.at_address(address);
            let unproven = there.filter(|id| !cx.roster.is_proven(*id));
            let addresses: Vec<SocketAddr> = unproven.filter_map(|id| cx.roster.socket_of(id)).collect();
            addresses.into_iter().for_each(|address| self.validate(cx.now, address, None, out));
        }
    }

    /// Starts validating `address`, or schedules it for when the cached result expires.
    pub fn validate(
        &mut self,
        now: Timestamp,
        address: SocketAddr,
        card: Option<Stored<Box<Card>>>,
        out: &mut Effects,
    ) {
        let card = card.filter(|_| self.asked.len() < WAITING_MAX);
        if let Some(asked) = self.asked.get_mut(&address) {
            if card.is_some() {
                (asked.card, asked.report) = (card, None);
            }
            asked.is_wanted_again = asked.answer.is_some();
        } else if self.asked.len() < ASKED_MAX {
            let next = now.after(HELLO_PAUSE);
            self.asked.insert(
                address,
                Validation {
                    hellos: 1,
                    next,
                    answer: None,
                    is_wanted_again: false,
                    card,
                    report: None,
                    vouchers: [None; 2],
                },
            );
            self.wake_at(next);
            out.push(Effect::Hello(address));
        }
    }

    /// Whether `address` recently responded in `session`.
    pub fn answered_in(&self, address: SocketAddr, session: SessionId) -> bool {
        self.asked.get(&address).is_some_and(|asked| asked.answer == Some(Answer::In(session)))
    }

    /// Whether `sender` was recently validated. Its source port is its listening port or the next one.
    pub fn has_answered(&self, sender: &Sender) -> bool {
        let (ip, port) = (sender.address.ip().to_canonical(), sender.address.port());
        [port, port.saturating_sub(1)].iter().any(|port| self.answered_in(SocketAddr::new(ip, *port), sender.session))
    }

    /// The unverified host at `address` to evict first.
    pub fn least_proven(cx: &Context, address: IpAddr) -> Option<NodeId> {
        let unproven = cx.roster.at_address(address).filter_map(|id| {
            let host = cx.roster.get(id).filter(|host| id != cx.me && !host.is_proven())?;
            Some((host.heard, host.session_seen(), id))
        });
        unproven.min().map(|(.., id)| id)
    }

    /// Holds the latest report with its pending card. Returns whether there is such a card.
    pub fn wait_with(&mut self, id: NodeId, made: Timestamp, record: &Record) -> bool {
        let Record::Report(report) = record else { return false };
        let mut waiting = self.asked.values_mut();
        let asked = waiting.find(|asked| asked.card.as_ref().is_some_and(|card| card.record.id == id));
        let is_newer = |held: &Stored<Report>| held.record.version < report.version;
        asked
            .map(|asked| {
                if asked.report.as_ref().is_none_or(is_newer) {
                    asked.report = Some(Stored { made, record: report.clone() });
                }
            })
            .is_some()
    }

    /// Handles any welcome. Releases the held card if its session matches; otherwise the card may be forged, and ring
    /// neighbours echo it to the responder.
    pub fn answered(
        &mut self,
        cx: &Context,
        address: SocketAddr,
        session: SessionId,
        out: &mut Effects,
    ) -> Option<ReleasedCard> {
        let (answer, next) = (Some(Answer::In(session)), cx.now.after(ANSWER_AGE_MAX));
        if let Some(asked) = self.asked.get_mut(&address) {
            (asked.answer, asked.next, asked.is_wanted_again) = (answer, next, false);
            let card = asked.card.take()?;
            if card.record.session != session {
                if is_beside(cx, card.record.id) {
                    let records = vec![Aged::at(cx.now, card.made, Record::Card(card.record))];
                    out.push(Effect::Send(Destination::Stranger { address, session }, Message::Bundle { records }));
                }
                return None;
            }
            return Some(ReleasedCard { address, card, report: asked.report.take(), vouchers: [None; 2] });
        }
        if self.asked.len() < ASKED_MAX {
            let (card, report, vouchers) = (None, None, [None; 2]);
            let asked = Validation { hellos: 0, next, answer, is_wanted_again: false, card, report, vouchers };
            self.asked.insert(address, asked);
            self.wake_at(next);
        }
        None
    }

    /// Retries and restarts validations. Returns the cards released by a timeout.
    pub fn tick(&mut self, cx: &Context, out: &mut Effects) -> Vec<ReleasedCard> {
        let mut unanswered = Vec::new();
        if self.due.is_none_or(|due| due > cx.now) {
            return unanswered;
        }
        for (address, asked) in self.asked.iter_mut().filter(|(_, asked)| asked.next <= cx.now) {
            if std::mem::take(&mut asked.is_wanted_again) {
                (asked.answer, asked.hellos) = (None, 0);
            }
            if asked.answer.is_none() && asked.hellos < HELLOS {
                asked.hellos += 1;
                asked.next = cx.now.after(HELLO_PAUSE);
                out.push(Effect::Hello(*address));
            } else if asked.answer.is_none() {
                (asked.answer, asked.next) = (Some(Answer::Nobody), cx.now.after(ANSWER_AGE_MAX));
                unanswered.extend(asked.card.take().map(|card| ReleasedCard {
                    address: *address,
                    card,
                    report: asked.report.take(),
                    vouchers: asked.vouchers,
                }));
            }
        }
        self.asked.retain(|_, asked| asked.next > cx.now);
        self.due = self.asked.values().map(|asked| asked.next).min();
        unanswered
    }

    fn wake_at(&mut self, next: Timestamp) {
        self.due = Some(self.due.map_or(next, |due| due.min(next)));
    }
}

impl Validation {
    fn add_voucher(&mut self, voucher: Option<IpAddr>) {
        if !self.vouchers.contains(&voucher)
            && let Some(free) = self.vouchers.iter_mut().find(|free| free.is_none())
        {
            *free = voucher;
        }
    }
}

/// Returns the hosts at `address` whose cards match the session in a welcome.
pub(crate) fn compare(cx: &Context, address: SocketAddr, session: SessionId, out: &mut Effects) -> Vec<NodeId> {
    let (proven, others): (Vec<NodeId>, Vec<NodeId>) =
        cx.others_at(address, cx.me).partition(|id| cx.roster.session_of(*id) == Some(session));
    for id in others {
        // The stored card is forged, or the host has restarted and will ignore it.
        show_card(cx, id, Destination::Stranger { address, session }, out);
    }
    proven
}

fn is_offered(cx: &Context, id: NodeId) -> bool {
    cx.roster.get(id).is_some_and(|host| cx.state_of(id, host).is_offered())
}

/// Echoes the stored card to its owner, which supersedes it if it is forged.
pub(crate) fn show_card(cx: &Context, id: NodeId, to: Destination, out: &mut Effects) {
    let card = cx.roster.card_of(cx.now, id);
    out.extend(card.map(|card| Effect::Send(to, Message::Bundle { records: vec![card] })));
}

/// Echoes a card received from a third party if we are its owner's ring neighbour.
pub(crate) fn let_owner_see_card(cx: &Context, id: NodeId, out: &mut Effects) {
    if is_beside(cx, id) {
        show_card(cx, id, Destination::Member(id), out);
    }
}

/// Whether we are responsible for echoing cards to `id`.
fn is_beside(cx: &Context, id: NodeId) -> bool {
    let ring = &cx.live_set.ring;
    let (Ok(place), Ok(own)) = (ring.binary_search(&id), ring.binary_search(&cx.me)) else { return false };
    let steps = place.abs_diff(own);
    steps.min(ring.len() - steps) <= SHOWN_BY && !cx.is_newcomer
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::gossip::context::fixture::Fixture;
    use crate::model::Version;

    /// A newer card for `host` with a different session.
    fn next_card(fixture: &Fixture, host: usize) -> Card {
        let held = fixture.roster.get(fixture.id(host)).and_then(|host| host.card.as_ref()).unwrap();
        let session = SessionId::from_entropy(99);
        Card { session, version: Version { incarnation: 2, sequence: 1 }, ..held.record.as_ref().clone() }
    }

    #[test]
    fn a_card_with_another_session_waits_until_its_host_has_answered_in_that_one() {
        let fixture = Fixture::new(3);
        let (card, cx) = (next_card(&fixture, 1), fixture.context());
        let (address, mut validator, mut out) = (card.endpoint.socket(), AddressValidator::default(), Effects::new());
        assert!(validator.must_wait(&cx, fixture.now, &card, None, &mut out));
        assert_eq!((&out[..], validator.is_waiting(card.id)), (&[Effect::Hello(address)][..], true));
        // A duplicate causes no second hello.
        assert!(validator.must_wait(&cx, fixture.now, &card, None, &mut out));
        assert_eq!(out.len(), 1);
        let proven = validator.answered(&cx, address, card.session, &mut out);
        assert_eq!(proven.map(|released| *released.card.record), Some(card.clone()));
        assert!(!validator.must_wait(&cx, fixture.now, &card, None, &mut out) && !validator.is_waiting(card.id));
    }

    #[test]
    fn a_card_is_dropped_when_its_owner_answers_in_another_session_and_for_a_second_nobody_is_asked_again() {
        let mut fixture = Fixture::new(3);
        let card = next_card(&fixture, 1);
        let own = fixture.roster.session_of(card.id).unwrap();
        let (address, mut validator, mut out) = (card.endpoint.socket(), AddressValidator::default(), Effects::new());
        validator.must_wait(&fixture.context(), fixture.now, &card, None, &mut out);
        assert_eq!(validator.answered(&fixture.context(), address, own, &mut out), None);
        let shown = out.pop();
        assert!(matches!(shown, Some(Effect::Send(Destination::Stranger { .. }, _))), "its owner sees it: {shown:?}");
        for (millis, hellos) in [(0, 1), (999, 1), (1, 2)] {
            fixture.pass(millis);
            assert_eq!(validator.tick(&fixture.context(), &mut out), []);
            assert!(validator.must_wait(&fixture.context(), fixture.now, &card, None, &mut out));
            assert_eq!(out.len(), hellos, "{millis}");
        }
    }

    #[test]
    fn where_nobody_answers_three_hellos_a_card_counts_after_450_milliseconds() {
        let mut fixture = Fixture::new(3);
        let (start, card) = (fixture.now, next_card(&fixture, 1));
        let (mut validator, mut out) = (AddressValidator::default(), Effects::new());
        validator.must_wait(&fixture.context(), fixture.now, &card, None, &mut out);
        let counts = loop {
            fixture.now = validator.due().unwrap();
            if let Some(released) = validator.tick(&fixture.context(), &mut out).pop() {
                break released.card;
            }
        };
        assert_eq!((out.len(), fixture.now.since(start).as_millis()), (3, 450));
        assert_eq!((*counts.record, counts.made), (card.clone(), start));
        assert!(!validator.must_wait(&fixture.context(), fixture.now, &card, None, &mut out));
    }

    #[test]
    fn a_card_of_a_later_version_in_the_same_session_waits_for_nothing() {
        let fixture = Fixture::new(3);
        let session = fixture.roster.session_of(fixture.id(1)).unwrap();
        let card = Card { session, ..next_card(&fixture, 1) };
        let (mut validator, mut out) = (AddressValidator::default(), Effects::new());
        assert!(!validator.must_wait(&fixture.context(), fixture.now, &card, None, &mut out));
        assert_eq!(out, []);
    }

    #[test]
    fn an_answer_is_whose_card_names_its_session_and_another_card_is_shown_to_who_is_there() {
        let fixture = Fixture::new(3);
        let (id, cx) = (fixture.id(1), fixture.context());
        let address = cx.roster.socket_of(id).unwrap();
        let (session, mut out) = (SessionId::from_entropy(99), Effects::new());
        assert_eq!(compare(&cx, address, session, &mut out), []);
        let records = vec![cx.roster.card_of(cx.now, id).unwrap()];
        let shown = Effect::Send(Destination::Stranger { address, session }, Message::Bundle { records });
        assert_eq!(out, [shown]);
        assert_eq!(compare(&cx, address, cx.roster.session_of(id).unwrap(), &mut Effects::new()), [id]);
    }

    #[test]
    fn three_neighbours_on_either_side_show_a_host_its_card() {
        let fixture = Fixture::new(9);
        let shown_by_this_host = |host: &usize| {
            let mut out = Effects::new();
            let_owner_see_card(&fixture.context(), fixture.id(*host), &mut out);
            !out.is_empty()
        };
        assert_eq!((1..9).filter(shown_by_this_host).collect::<Vec<_>>(), [1, 2, 3, 6, 7, 8]);
    }
}
