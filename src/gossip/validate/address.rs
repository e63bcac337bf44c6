//! Whether a host is where its card says: it has answered a hello of this host's there, in the session that the card
//! names. Only that shows it, since whoever holds the key can say anything in anybody's name and from any address.
//!
//! Where somebody is known, a card that says that another host lives there, or the same one in another session, waits
//! until that address has answered. An owner that lives answers in its own session, so a forged card never counts.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use crate::model::{Aged, Card, Destination, Message, NodeId, Record, Report, Sender, SessionId, Timestamp};

use crate::gossip::context::{Effect, Effects, Scene};
use crate::gossip::state::roster::Held;

/// Hellos to an address that was named on a card, and their distance: at 30 % loss all three are lost, or their
/// answers, once in eight times, and then the card counts as it would if nobody were there.
const HELLOS: u8 = 3;
const HELLO_PAUSE: Duration = Duration::from_millis(150);

/// An answer counts for so long: whatever cards say meanwhile, nobody there is asked again.
const ANSWER_AGE_MAX: Duration = Duration::from_secs(1);

/// Addresses that are asked at once: a lab that starts. A card that finds no room is dropped, and comes again when cards are
/// compared.
const ASKED_MAX: usize = 4_096;

/// Where more are asked no card waits, so that memory is bounded.
const WAITING_MAX: usize = 1_024;

/// So many neighbours on either side of the ring show a host what others say in its name.
const SHOWN_BY: usize = 3;

/// What is known and asked about addresses.
#[derive(Clone, Debug, Default)]
pub(crate) struct Proofs {
    asked: BTreeMap<SocketAddr, AskedAddress>,
    due: Option<Timestamp>,
}

#[derive(Clone, Debug)]
struct AskedAddress {
    hellos: u8,
    /// When to ask again, or to give up; of an address that answered, when to forget that.
    next: Timestamp,
    answer: Option<Answer>,
    /// Somebody asked when it had just answered: it may have begun another life since.
    is_wanted_again: bool,
    /// The card that waits for the answer,
    card: Option<Held<Box<Card>>>,
    /// and the report that came with it.
    report: Option<Held<Report>>,
    /// Where members are that brought it: two count where nobody answers.
    voices: [Option<IpAddr>; 2],
}

/// A card that waited, and that counts now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Waited {
    pub address: SocketAddr,
    pub card: Held<Box<Card>>,
    pub report: Option<Held<Report>>,
    pub voices: [Option<IpAddr>; 2],
}

/// What came of asking.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    In(SessionId),
    Nobody,
}

impl Proofs {
    pub fn due(&self) -> Option<Timestamp> {
        self.due
    }

    /// Whether a card of `id` waits for an answer.
    pub fn is_waiting(&self, id: NodeId) -> bool {
        self.asked.values().any(|asked| asked.card.as_ref().is_some_and(|card| card.record.id == id))
    }

    /// Whether `card` must wait, since somebody is known where it says that its host is, or too many are. Then those
    /// addresses are asked.
    pub fn must_wait(
        &mut self,
        see: &Scene,
        made: Timestamp,
        card: &Card,
        voice: Option<IpAddr>,
        out: &mut Effects,
    ) -> bool {
        let address = card.endpoint.socket();
        let held = see.roster.get(card.id).and_then(|host| Some((host, host.card.as_ref()?)));
        let is_contested = match held {
            Some((host, held)) => {
                let is_offered = see.state_of(card.id, host).is_offered();
                held.record.session != card.session && card.version > held.record.version && is_offered
            }
            None => see.others_at(address, card.id).next().is_some() || see.roster.is_crowded(address.ip()),
        };
        if !is_contested {
            return false;
        }
        match self.asked.get(&address).and_then(|asked| asked.answer) {
            Some(Answer::In(session)) if session == card.session => false,
            // Who is there and can't be asked is believed as long as its news comes.
            Some(Answer::Nobody) => {
                held.is_none()
                    && (see.roster.is_crowded(address.ip())
                        || see.others_at(address, card.id).any(|id| is_offered(see, id)))
            }
            Some(Answer::In(_)) | None => {
                self.ask_who_is_at(see.now, address, Some(Held { made, record: Box::new(card.clone()) }), out);
                self.asked.get_mut(&address).into_iter().for_each(|asked| asked.add_voice(voice));
                self.ask_the_unproven(see, address.ip(), out);
                true
            }
        }
    }

    /// Where places are few, those that are there must show it too.
    fn ask_the_unproven(&mut self, see: &Scene, address: IpAddr, out: &mut Effects) {
        if see.roster.is_crowded(address) {
            let there = see.roster.at_address(address);
            let unproven = there.filter(|id| !see.roster.is_proven(*id));
            let addresses: Vec<SocketAddr> = unproven.filter_map(|id| see.roster.socket_of(id)).collect();
            addresses.into_iter().for_each(|address| self.ask_who_is_at(see.now, address, None, out));
        }
    }

    /// Says hello to `address`; if that was asked a moment ago, once the answer is old.
    pub fn ask_who_is_at(
        &mut self,
        now: Timestamp,
        address: SocketAddr,
        card: Option<Held<Box<Card>>>,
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
                AskedAddress {
                    hellos: 1,
                    next,
                    answer: None,
                    is_wanted_again: false,
                    card,
                    report: None,
                    voices: [None; 2],
                },
            );
            self.wake_at(next);
            out.push(Effect::Hello(address));
        }
    }

    /// Whether somebody answered at `address`, in `session`, a moment ago.
    pub fn answered_in(&self, address: SocketAddr, session: SessionId) -> bool {
        self.asked.get(&address).is_some_and(|asked| asked.answer == Some(Answer::In(session)))
    }

    /// The same of who sent something, which leaves from the port where questions are taken, or from the one above.
    pub fn has_answered(&self, sender: &Sender) -> bool {
        let (ip, port) = (sender.address.ip().to_canonical(), sender.address.port());
        [port, port.saturating_sub(1)].iter().any(|port| self.answered_in(SocketAddr::new(ip, *port), sender.session))
    }

    /// Of the hosts at a crowded address the one that has shown least that it is there; none where all have.
    pub fn least_proven(see: &Scene, address: IpAddr) -> Option<NodeId> {
        let unproven = see.roster.at_address(address).filter_map(|id| {
            let host = see.roster.get(id).filter(|host| id != see.me && !host.is_proven())?;
            Some((host.heard, host.life_came(), id))
        });
        unproven.min().map(|(.., id)| id)
    }

    /// Whether `record` waits with the card to which it belongs. (The newest does, whichever came first.)
    pub fn wait_with(&mut self, id: NodeId, made: Timestamp, record: &Record) -> bool {
        let Record::Report(report) = record else { return false };
        let mut waiting = self.asked.values_mut();
        let asked = waiting.find(|asked| asked.card.as_ref().is_some_and(|card| card.record.id == id));
        let is_newer = |held: &Held<Report>| held.record.version < report.version;
        asked
            .map(|asked| {
                if asked.report.as_ref().is_none_or(is_newer) {
                    asked.report = Some(Held { made, record: report.clone() });
                }
            })
            .is_some()
    }

    /// Somebody at `address` answered in `session`, whyever it was greeted. Returns the card that waited for just that; another one
    /// is shown to whoever answered, in whose name somebody else speaks.
    pub fn answered(
        &mut self,
        see: &Scene,
        address: SocketAddr,
        session: SessionId,
        out: &mut Effects,
    ) -> Option<Waited> {
        let (answer, next) = (Some(Answer::In(session)), see.now.after(ANSWER_AGE_MAX));
        if let Some(asked) = self.asked.get_mut(&address) {
            (asked.answer, asked.next, asked.is_wanted_again) = (answer, next, false);
            let card = asked.card.take()?;
            if card.record.session != session {
                if is_beside(see, card.record.id) {
                    let records = vec![Aged::at(see.now, card.made, Record::Card(card.record))];
                    out.push(Effect::Send(Destination::Stranger { address, session }, Message::Bundle { records }));
                }
                return None;
            }
            return Some(Waited { address, card, report: asked.report.take(), voices: [None; 2] });
        }
        if self.asked.len() < ASKED_MAX {
            let (card, report, voices) = (None, None, [None; 2]);
            let asked = AskedAddress { hellos: 0, next, answer, is_wanted_again: false, card, report, voices };
            self.asked.insert(address, asked);
            self.wake_at(next);
        }
        None
    }

    /// Asks again where nobody answered, and where somebody wants to know it again. Returns the cards that count because nobody does.
    pub fn tick(&mut self, see: &Scene, out: &mut Effects) -> Vec<Waited> {
        let mut unanswered = Vec::new();
        if self.due.is_none_or(|due| due > see.now) {
            return unanswered;
        }
        for (address, asked) in self.asked.iter_mut().filter(|(_, asked)| asked.next <= see.now) {
            if std::mem::take(&mut asked.is_wanted_again) {
                (asked.answer, asked.hellos) = (None, 0);
            }
            if asked.answer.is_none() && asked.hellos < HELLOS {
                asked.hellos += 1;
                asked.next = see.now.after(HELLO_PAUSE);
                out.push(Effect::Hello(*address));
            } else if asked.answer.is_none() {
                (asked.answer, asked.next) = (Some(Answer::Nobody), see.now.after(ANSWER_AGE_MAX));
                unanswered.extend(asked.card.take().map(|card| Waited {
                    address: *address,
                    card,
                    report: asked.report.take(),
                    voices: asked.voices,
                }));
            }
        }
        self.asked.retain(|_, asked| asked.next > see.now);
        self.due = self.asked.values().map(|asked| asked.next).min();
        unanswered
    }

    fn wake_at(&mut self, next: Timestamp) {
        self.due = Some(self.due.map_or(next, |due| due.min(next)));
    }
}

impl AskedAddress {
    fn add_voice(&mut self, voice: Option<IpAddr>) {
        if !self.voices.contains(&voice)
            && let Some(free) = self.voices.iter_mut().find(|free| free.is_none())
        {
            *free = voice;
        }
    }
}

/// Holds an answer against the cards of all who are said to be there. Returns whose it is.
pub(crate) fn compare(see: &Scene, address: SocketAddr, session: SessionId, out: &mut Effects) -> Vec<NodeId> {
    let (proven, others): (Vec<NodeId>, Vec<NodeId>) =
        see.others_at(address, see.me).partition(|id| see.roster.session_of(*id) == Some(session));
    for id in others {
        // Somebody else speaks in its name, or it has begun a new life: then this is no news to it.
        show_card(see, id, Destination::Stranger { address, session }, out);
    }
    proven
}

fn is_offered(see: &Scene, id: NodeId) -> bool {
    see.roster.get(id).is_some_and(|host| see.state_of(id, host).is_offered())
}

/// Shows a host what is held as its card: if that is not its own, it goes above.
pub(crate) fn show_card(see: &Scene, id: NodeId, to: Destination, out: &mut Effects) {
    let card = see.roster.card_of(see.now, id);
    out.extend(card.map(|card| Effect::Send(to, Message::Bundle { records: vec![card] })));
}

/// The card of `id` changed, and somebody else said so: its neighbours on the ring show it.
pub(crate) fn let_owner_see_card(see: &Scene, id: NodeId, out: &mut Effects) {
    if is_beside(see, id) {
        show_card(see, id, Destination::Member(id), out);
    }
}

/// Whether this host is one of those that show `id` what others say in its name.
fn is_beside(see: &Scene, id: NodeId) -> bool {
    let ring = &see.census.ring;
    let (Ok(place), Ok(own)) = (ring.binary_search(&id), ring.binary_search(&see.me)) else { return false };
    let steps = place.abs_diff(own);
    steps.min(ring.len() - steps) <= SHOWN_BY && !see.is_newcomer
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gossip::context::stage::Stage;
    use crate::model::Version;

    /// What a card says that comes after the one which is held of `host`, in another session.
    fn next_card(stage: &Stage, host: usize) -> Card {
        let held = stage.roster.get(stage.id(host)).and_then(|host| host.card.as_ref()).unwrap();
        let session = SessionId::from_entropy(99);
        Card { session, version: Version { incarnation: 2, sequence: 1 }, ..held.record.as_ref().clone() }
    }

    #[test]
    fn a_card_with_another_session_waits_until_its_host_has_answered_in_that_one() {
        let stage = Stage::new(3);
        let (card, see) = (next_card(&stage, 1), stage.see());
        let (address, mut proofs, mut out) = (card.endpoint.socket(), Proofs::default(), Effects::new());
        assert!(proofs.must_wait(&see, stage.now, &card, None, &mut out));
        assert_eq!((&out[..], proofs.is_waiting(card.id)), (&[Effect::Hello(address)][..], true));
        // Who asks twice says hello once.
        assert!(proofs.must_wait(&see, stage.now, &card, None, &mut out));
        assert_eq!(out.len(), 1);
        let proven = proofs.answered(&see, address, card.session, &mut out);
        assert_eq!(proven.map(|waited| *waited.card.record), Some(card.clone()));
        assert!(!proofs.must_wait(&see, stage.now, &card, None, &mut out) && !proofs.is_waiting(card.id));
    }

    #[test]
    fn a_card_is_dropped_when_its_owner_answers_in_another_session_and_for_a_second_nobody_is_asked_again() {
        let mut stage = Stage::new(3);
        let card = next_card(&stage, 1);
        let own = stage.roster.session_of(card.id).unwrap();
        let (address, mut proofs, mut out) = (card.endpoint.socket(), Proofs::default(), Effects::new());
        proofs.must_wait(&stage.see(), stage.now, &card, None, &mut out);
        assert_eq!(proofs.answered(&stage.see(), address, own, &mut out), None);
        let shown = out.pop();
        assert!(matches!(shown, Some(Effect::Send(Destination::Stranger { .. }, _))), "its owner sees it: {shown:?}");
        for (millis, hellos) in [(0, 1), (999, 1), (1, 2)] {
            stage.pass(millis);
            assert_eq!(proofs.tick(&stage.see(), &mut out), []);
            assert!(proofs.must_wait(&stage.see(), stage.now, &card, None, &mut out));
            assert_eq!(out.len(), hellos, "{millis}");
        }
    }

    #[test]
    fn where_nobody_answers_three_hellos_a_card_counts_after_450_milliseconds() {
        let mut stage = Stage::new(3);
        let (start, card) = (stage.now, next_card(&stage, 1));
        let (mut proofs, mut out) = (Proofs::default(), Effects::new());
        proofs.must_wait(&stage.see(), stage.now, &card, None, &mut out);
        let counts = loop {
            stage.now = proofs.due().unwrap();
            if let Some(waited) = proofs.tick(&stage.see(), &mut out).pop() {
                break waited.card;
            }
        };
        assert_eq!((out.len(), stage.now.since(start).as_millis()), (3, 450));
        assert_eq!((*counts.record, counts.made), (card.clone(), start));
        assert!(!proofs.must_wait(&stage.see(), stage.now, &card, None, &mut out));
    }

    #[test]
    fn a_card_of_a_later_version_in_the_same_session_waits_for_nothing() {
        let stage = Stage::new(3);
        let session = stage.roster.session_of(stage.id(1)).unwrap();
        let card = Card { session, ..next_card(&stage, 1) };
        let (mut proofs, mut out) = (Proofs::default(), Effects::new());
        assert!(!proofs.must_wait(&stage.see(), stage.now, &card, None, &mut out));
        assert_eq!(out, []);
    }

    #[test]
    fn an_answer_is_whose_card_names_its_session_and_another_card_is_shown_to_who_is_there() {
        let stage = Stage::new(3);
        let (id, see) = (stage.id(1), stage.see());
        let address = see.roster.socket_of(id).unwrap();
        let (session, mut out) = (SessionId::from_entropy(99), Effects::new());
        assert_eq!(compare(&see, address, session, &mut out), []);
        let records = vec![see.roster.card_of(see.now, id).unwrap()];
        let shown = Effect::Send(Destination::Stranger { address, session }, Message::Bundle { records });
        assert_eq!(out, [shown]);
        assert_eq!(compare(&see, address, see.roster.session_of(id).unwrap(), &mut Effects::new()), [id]);
    }

    #[test]
    fn three_neighbours_on_either_side_show_a_host_its_card() {
        let stage = Stage::new(9);
        let shown_by_this_host = |host: &usize| {
            let mut out = Effects::new();
            let_owner_see_card(&stage.see(), stage.id(*host), &mut out);
            !out.is_empty()
        };
        assert_eq!((1..9).filter(shown_by_this_host).collect::<Vec<_>>(), [1, 2, 3, 6, 7, 8]);
    }
}
