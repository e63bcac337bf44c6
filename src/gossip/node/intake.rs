//! What is heard is merged into the table, and what follows from that.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use crate::model::{Age, Aged, Card, Member, Message, NodeId, Record, Sender, SessionId, Timestamp, Version};

use super::Node;
use crate::gossip::Output;
use crate::gossip::broadcast::relay::Item;
use crate::gossip::state::roster::Merged;
use crate::gossip::validate::address::{Proofs, Waited, let_owner_see_card};
use crate::gossip::validate::admission::{Admission, look_at};
use crate::gossip::validate::signatures::{Bringer, Word};

/// Most cards that are asked for after one datagram: as many reports as fit into the largest.
pub(crate) const WANTED_MAX: usize = 64;

/// What taking the records of one datagram came to.
#[derive(Clone, Debug, Default)]
pub(crate) struct Taken {
    /// What its sender says as the origin, and what is held now in just this version: it may be relayed.
    pub origins: Vec<Item>,
    /// How many cards were news.
    pub new_cards: usize,
}

impl Node {
    /// Takes what may be taken of `records`.
    pub(crate) fn take(
        &mut self,
        now: Timestamp,
        sender: &Sender,
        lag: Duration,
        mut records: Vec<Aged<Record>>,
    ) -> Taken {
        let mut taken = Taken::default();
        let mut wanted: Vec<NodeId> = Vec::new();
        let origin = sender.member.or_else(|| whose_session(&records, sender.session));
        let voice = self.voice_of(sender);
        // A card may be old while its host is not: the youngest of what came together counts. Cards first,
        // so that a report finds the card that came with it.
        let mut signs_of_life: BTreeMap<NodeId, Age> = BTreeMap::new();
        for record in &records {
            let youngest = signs_of_life.entry(record.value.id()).or_insert(record.age);
            *youngest = (*youngest).min(record.age);
        }
        records.sort_by_key(|record| !matches!(record.value, Record::Card(_)));
        for Aged { age, mut value } in records {
            let id = value.id();
            let made = now.before(lag).before(age.as_duration());
            if id == self.rules.own.id() {
                self.rule(now, |rules, see, out| rules.own.hear(see, &mut rules.dice, made, &value, out));
                continue;
            }
            let sign = signs_of_life.get(&id).copied().unwrap_or(age);
            let alive = now.before(lag).before(sign.as_duration());
            match look_at(&self.see(now), alive, sender, &value, self.rules.sync.refuses(id, now)) {
                Admission::Granted => {}
                Admission::Denied => continue,
                Admission::NoPlace(until) => {
                    self.rules.sync.refuse(id, until);
                    continue;
                }
            }
            let by = Bringer { sender, voice };
            match self.rule(now, |rules, see, _| rules.authors.judge(see, by, made, &mut value)) {
                Word::Genuine { forger } => self.out.extend(forger.map(Output::Forged)),
                Word::Restored { forger } => {
                    self.out.push(Output::Forged(forger));
                    self.roster.get_mut(id).into_iter().for_each(|host| host.report = None);
                }
                Word::OfAStranger | Word::Stale if self.watches_for(now, id) => continue,
                Word::Stale => {
                    self.rule(now, |rules, see, out| rules.doubts.update_a_watcher(see, id, out));
                    continue;
                }
                // Nor does it take the place of one that counts.
                Word::OfAStranger if self.roster.doubted_by(id).is_none() && self.can_look(now, id) => {}
                Word::OfAStranger | Word::Dropped => continue,
                Word::Forged => {
                    self.out.push(Output::Forged(by.address()));
                    continue;
                }
                Word::OfAnotherCard => {
                    // It may be that of a card that came with it, and waits for its host's answer.
                    if !self.rules.proofs.wait_with(id, made, &value)
                        && wanted.len() < WANTED_MAX
                        && self.rules.looks.wants_another_card(now, id)
                    {
                        wanted.push(id);
                    }
                    continue;
                }
            }
            let item = Item::of(&value);
            let is_origin = match &value {
                Record::Suspicion(suspicion) => origin == Some(suspicion.by),
                Record::Report(_) | Record::Card(_) | Record::Departure(_) | Record::Unknown(_) => origin == Some(id),
            };
            let has_card = self.roster.get(id).is_some_and(|host| host.card.is_some());
            let session = self.roster.session_of(id);
            if let Record::Card(card) = &value {
                if self.rule(now, |rules, see, out| rules.proofs.must_wait(see, made, card, voice, out)) {
                    // What is relayed is looked up when it is told: by then the answer is here.
                    taken.origins.extend(is_origin.then_some(item));
                    continue;
                }
                if !has_card && !self.make_place_for(now, card) {
                    self.rules.sync.refuse(id, now.after(self.see(now).horizon_of(id).removal()));
                    continue;
                }
            }
            let is_report = matches!(value, Record::Report(_));
            let is_suspicion = item.is_suspicion();
            if is_suspicion {
                self.forget_a_strangers_word(now, id);
            }
            let doubt = self.roster.doubted_by(id);
            let life = value.version().incarnation;
            let named = if let Record::Card(card) = &value { Some(card.session) } else { None };
            let merged = self.roster.merge(now, made, value);
            if !self.roster.is_proven(id) && !is_suspicion {
                let begins = self.roster.session_of(id) != session;
                // Who tells of another card of that life than the one that is held says nothing of this one.
                let voice = voice.filter(|_| named.is_none_or(|named| self.roster.session_of(id) == Some(named)));
                self.hear_of_unproven(now, id, life, begins, origin == Some(id), voice);
            }
            match merged {
                Merged::News => {
                    self.after_news(now, &item, doubt, &mut taken);
                    if self.roster.session_of(id) != session {
                        self.note_session(now, id);
                    }
                    if item.is_card() && has_card && !is_origin {
                        self.rule(now, |_, see, out| let_owner_see_card(see, id, out));
                    }
                }
                Merged::Nothing => {}
                // It can tell itself from its twin only by going above both.
                Merged::Outdated(held) if is_origin => self.correct(now, sender, &item, held),
                Merged::Conflicting(held) if is_origin => {
                    self.correct(now, sender, &item, held.next().unwrap_or(Version::MAX));
                }
                Merged::Outdated(_) | Merged::Conflicting(_) => {}
            }
            // Whoever accused a host may take that back with a record of the host's.
            let takes_back = is_report && origin.is_some() && doubt == origin && self.roster.doubt(id).is_none();
            if (is_origin || takes_back) && !matches!(merged, Merged::Outdated(_)) {
                taken.origins.push(item);
            }
            if is_suspicion {
                self.weigh_suspicion(now, id);
            } else if merged == Merged::News {
                // One report may have been kept back: it does not make all watchers of a suspect leave it to others.
                if doubt.is_none_or(|by| by == self.rules.own.id()) {
                    self.note_life(now, id, made);
                }
                if is_report && sender.member != Some(id) {
                    self.note_hearsay(now, id);
                }
                self.review_suspicion(now, id);
            }
            if is_report
                && merged == Merged::News
                && wanted.len() < WANTED_MAX
                && self.rule(now, |rules, see, _| rules.looks.wants_card(see, id))
            {
                wanted.push(id);
            }
        }
        if !wanted.is_empty() {
            self.send(now, self.see(now).reply_to(sender), Message::WantCards { ids: wanted });
        }
        taken
    }

    /// Rule 6.
    fn correct(&mut self, now: Timestamp, sender: &Sender, item: &Item, held: Version) {
        self.rule(now, |rules, see, out| rules.owners.correct(see, sender, item, held, out));
    }

    /// A card that waited counts now, as if its host had brought it itself.
    pub(crate) fn take_waited(&mut self, now: Timestamp, waited: Waited) {
        let Waited { address, card, report, voices } = waited;
        let (id, session) = (card.record.id, card.record.session);
        let mut records = vec![Aged::at(now, card.made, Record::Card(card.record))];
        records.extend(report.map(|report| Aged::at(now, report.made, Record::Report(report.record))));
        self.take(now, &Sender { address, session, member: None }, Duration::ZERO, records);
        if self.roster.session_of(id) == Some(session) {
            voices.into_iter().for_each(|voice| self.vouch(now, id, voice));
        }
    }

    /// Something came of a host that has yet to show that it is there. `life`: its incarnation. `begins`: its session is new
    /// here.
    fn hear_of_unproven(
        &mut self,
        now: Timestamp,
        id: NodeId,
        life: u64,
        begins: bool,
        speaks: bool,
        voice: Option<IpAddr>,
    ) {
        let Some((address, session)) = self.roster.socket_of(id).zip(self.roster.session_of(id)) else { return };
        if self.rules.proofs.answered_in(address, session) {
            return self.prove(id);
        }
        if begins {
            self.rule(now, |rules, see, out| rules.voices.begin(see, &mut rules.proofs, id, speaks, out));
        } else if speaks {
            self.rule(now, |rules, see, out| rules.voices.speaks(see, &mut rules.proofs, id, out));
        }
        let is_of_that_life = self.roster.get(id).is_some_and(|host| host.card_version().incarnation == life);
        self.vouch(now, id, voice.filter(|_| is_of_that_life && !speaks));
    }

    /// Makes a place for a new host: where it is nobody else is, and at an address with too many hosts one that never
    /// showed that it is there makes room.
    fn make_place_for(&mut self, now: Timestamp, card: &Card) -> bool {
        let address = card.endpoint.socket();
        let others: Vec<NodeId> = self.see(now).others_at(address, card.id).collect();
        others.into_iter().for_each(|other| self.give_place(now, other));
        let is_known = self.roster.get(card.id).is_some();
        let is_crowded = self.roster.is_crowded(address.ip());
        if is_crowded || !is_known && self.roster.len() >= self.settings.hosts_max {
            let anybody = self.rules.voices.first().filter(|_| !is_crowded);
            let least = anybody.or_else(|| Proofs::least_proven(&self.see(now), address.ip()));
            let Some(least) = least else { return false };
            self.give_place(now, least);
        }
        is_known || self.roster.len() < self.settings.hosts_max
    }

    fn give_place(&mut self, now: Timestamp, id: NodeId) {
        self.forget(id);
        // Nobody shall watch or greet who is not in the table.
        self.recount(now);
    }

    fn after_news(&mut self, now: Timestamp, item: &Item, doubted_by: Option<NodeId>, taken: &mut Taken) {
        if !item.is_report() {
            self.rules.sync.hurry(now);
        }
        if item.is_card() {
            taken.new_cards += 1;
            self.admit(item.id);
            self.rules.rounds.learned(item.id);
            self.census.outdate();
        } else if item.is_departure() || item.is_suspicion() || !self.census.is_living(item.id) {
            self.census.outdate();
        }
        if let Some(by) = doubted_by
            && self.roster.doubted_by(item.id).is_none()
        {
            self.census.outdate();
            if by == self.rules.own.id() {
                self.was_refuted(now, item.id);
            }
        }
    }

    /// The sealing must know where a member is, its session and its keys.
    fn admit(&mut self, id: NodeId) {
        let Some(held) = self.roster.get(id).and_then(|host| host.card.as_ref()) else { return };
        let card = &held.record;
        self.out.push(Output::Admit(Member {
            id,
            address: card.endpoint.socket(),
            session: card.session,
            key_ids: card.key_ids.clone(),
            key: card.signed.as_ref().map(|signed| signed.key),
        }));
    }
}

/// The host among `records` whose card says that it seals with `session`: it speaks for itself.
fn whose_session(records: &[Aged<Record>], session: SessionId) -> Option<NodeId> {
    records.iter().find_map(|record| match &record.value {
        Record::Card(card) if card.session == session => Some(card.id),
        Record::Card(_) | Record::Report(_) | Record::Departure(_) | Record::Suspicion(_) | Record::Unknown(_) => None,
    })
}
