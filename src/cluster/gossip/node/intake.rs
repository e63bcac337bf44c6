//! Validates received records, merges them into the table and notifies the components.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use crate::model::{Age, Aged, Card, Member, Message, NodeId, Record, Sender, SessionId, Timestamp, Version};

use super::Node;
use crate::cluster::gossip::Output;
use crate::cluster::gossip::broadcast::relay::Item;
use crate::cluster::gossip::repair::reports::WANTED_MAX;
use crate::cluster::gossip::state::roster::Merged;
use crate::cluster::gossip::validate::address::{AddressValidator, ReleasedCard, let_owner_see_card};
use crate::cluster::gossip::validate::admission::{Admission, check_admission};
use crate::cluster::gossip::validate::signatures::{Authenticity, Source};

/// The result of processing one datagram's records.
#[derive(Clone, Debug, Default)]
pub(super) struct Accepted {
    /// Current records that the sender originated, which may be relayed.
    pub origins: Vec<Item>,
    /// The number of new cards.
    pub new_cards: usize,
}

impl Node {
    /// Merges the acceptable `records`.
    pub(super) fn take(
        &mut self,
        now: Timestamp,
        sender: &Sender,
        lag: Duration,
        mut records: Vec<Aged<Record>>,
    ) -> Accepted {
        let mut taken = Accepted::default();
        let mut wanted: Vec<NodeId> = Vec::new();
        let origin = sender.member.or_else(|| whose_session(&records, sender.session));
        let voucher = self.voucher_of(sender);
        // A live host can have an old card, so its youngest record decides admission. Cards are merged first so that
        // reports can be verified against them.
        let mut signs_of_life: BTreeMap<NodeId, Age> = BTreeMap::new();
        for record in &records {
            let youngest = signs_of_life.entry(record.value.id()).or_insert(record.age);
            *youngest = (*youngest).min(record.age);
        }
        records.sort_by_key(|record| !matches!(record.value, Record::Card(_)));
        for Aged { age, mut value } in records {
            let id = value.id();
            let made = now.before(lag).before(age.as_duration());
            if id == self.parts.own.id() {
                self.run(now, |parts, cx, out| parts.own.hear(cx, &mut parts.dice, made, &value, out));
                continue;
            }
            let sign = signs_of_life.get(&id).copied().unwrap_or(age);
            let alive = now.before(lag).before(sign.as_duration());
            match check_admission(&self.context(now), alive, sender, &value, self.parts.sync.refuses(id, now)) {
                Admission::Granted => {}
                Admission::Denied => continue,
                Admission::NoPlace(until) => {
                    self.parts.sync.refuse(id, until);
                    continue;
                }
            }
            let by = Source { sender, voucher };
            match self.run(now, |parts, cx, _| parts.verifier.verify(cx, by, made, &mut value)) {
                Authenticity::Genuine { forger } => self.out.extend(forger.map(Output::Forged)),
                Authenticity::Restored { forger } => {
                    self.out.push(Output::Forged(forger));
                    self.roster.get_mut(id).into_iter().for_each(|host| host.report = None);
                }
                Authenticity::FromNonNeighbour | Authenticity::Stale if self.watches_for(now, id) => continue,
                Authenticity::Stale => {
                    self.run(now, |parts, cx, out| parts.suspicions.update_a_watcher(cx, id, out));
                    continue;
                }
                // A non-neighbour's suspicion never replaces an active one.
                Authenticity::FromNonNeighbour
                    if self.roster.suspected_by(id).is_none() && self.can_verify(now, id) => {}
                Authenticity::FromNonNeighbour | Authenticity::Dropped => continue,
                Authenticity::Forged => {
                    self.out.push(Output::Forged(by.address()));
                    continue;
                }
                Authenticity::CardMismatch => {
                    // The report may belong to a card that is awaiting address validation.
                    if !self.parts.validator.wait_with(id, made, &value)
                        && wanted.len() < WANTED_MAX
                        && self.parts.repair.wants_another_card(now, id)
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
                if self.run(now, |parts, cx, out| parts.validator.must_wait(cx, made, card, voucher, out)) {
                    // Relayed items are resolved at send time, after the validation.
                    taken.origins.extend(is_origin.then_some(item));
                    continue;
                }
                if !has_card && !self.make_place_for(now, card) {
                    self.parts.sync.refuse(id, now.after(self.context(now).expiry_of(id).removal()));
                    continue;
                }
            }
            let is_report = matches!(value, Record::Report(_));
            let is_suspicion = item.is_suspicion();
            if is_suspicion {
                self.drop_non_neighbour_suspicion(now, id);
            }
            let active_suspicion = self.roster.suspected_by(id);
            let life = value.version().incarnation;
            let named = if let Record::Card(card) = &value { Some(card.session) } else { None };
            let merged = self.roster.merge(now, made, value);
            if !self.roster.is_proven(id) && !is_suspicion {
                let begins = self.roster.session_of(id) != session;
                // A card with another session does not corroborate the stored one.
                let voucher = voucher.filter(|_| named.is_none_or(|named| self.roster.session_of(id) == Some(named)));
                self.hear_of_unproven(now, id, life, begins, origin == Some(id), voucher);
            }
            match merged {
                Merged::News => {
                    self.after_news(now, &item, active_suspicion, &mut taken);
                    if self.roster.session_of(id) != session {
                        self.note_session(now, id);
                    }
                    if item.is_card() && has_card && !is_origin {
                        self.run(now, |_, cx, out| let_owner_see_card(cx, id, out));
                    }
                }
                Merged::Nothing => {}
                // The origin must supersede the stored version, including an equal one from a duplicate host.
                Merged::Outdated(held) if is_origin => self.correct(now, sender, &item, held),
                Merged::Conflicting(held) if is_origin => {
                    self.correct(now, sender, &item, held.next().unwrap_or(Version::MAX));
                }
                Merged::Outdated(_) | Merged::Conflicting(_) => {}
            }
            // An accuser may retract its suspicion by broadcasting the suspect's report.
            let takes_back = is_report
                && origin.is_some()
                && active_suspicion == origin
                && self.roster.active_suspicion(id).is_none();
            if (is_origin || takes_back) && !matches!(merged, Merged::Outdated(_)) {
                taken.origins.push(item);
            }
            if is_suspicion {
                self.check_suspicion(now, id);
            } else if merged == Merged::News {
                // The report may have been withheld. It must not make every watcher classify the suspect as merely
                // unreachable.
                if active_suspicion.is_none_or(|by| by == self.parts.own.id()) {
                    self.note_life(now, id, made);
                }
                if is_report && sender.member != Some(id) {
                    self.note_indirect_report(now, id);
                }
                self.review_suspicion(now, id);
            }
            if is_report
                && merged == Merged::News
                && wanted.len() < WANTED_MAX
                && self.run(now, |parts, cx, _| parts.repair.wants_card(cx, id))
            {
                wanted.push(id);
            }
        }
        if !wanted.is_empty() {
            self.send(now, self.context(now).reply_to(sender), Message::WantCards { ids: wanted });
        }
        taken
    }

    /// Notifies an origin that its record is out of date.
    fn correct(&mut self, now: Timestamp, sender: &Sender, item: &Item, held: Version) {
        self.run(now, |parts, cx, out| parts.owners.correct(cx, sender, item, held, out));
    }

    /// Merges a card released by address validation as if its owner had sent it.
    pub(super) fn take_released(&mut self, now: Timestamp, released: ReleasedCard) {
        let ReleasedCard { address, card, report, vouchers } = released;
        let (id, session) = (card.record.id, card.record.session);
        let mut records = vec![Aged::at(now, card.made, Record::Card(card.record))];
        records.extend(report.map(|report| Aged::at(now, report.made, Record::Report(report.record))));
        self.take(now, &Sender { address, session, member: None }, Duration::ZERO, records);
        if self.roster.session_of(id) == Some(session) {
            vouchers.into_iter().for_each(|voucher| self.vouch(now, id, voucher));
        }
    }

    /// Handles a record of an unverified host in incarnation `life`. `begins` means that the session is new, and
    /// `speaks` that the host itself sent the record.
    fn hear_of_unproven(
        &mut self,
        now: Timestamp,
        id: NodeId,
        life: u64,
        begins: bool,
        speaks: bool,
        voucher: Option<IpAddr>,
    ) {
        let Some((address, session)) = self.roster.socket_of(id).zip(self.roster.session_of(id)) else { return };
        if self.parts.validator.answered_in(address, session) {
            return self.prove(id);
        }
        if begins {
            self.run(now, |parts, cx, out| parts.corroboration.begin(cx, &mut parts.validator, id, speaks, out));
        } else if speaks {
            self.run(now, |parts, cx, out| parts.corroboration.speaks(cx, &mut parts.validator, id, out));
        }
        let is_of_that_life = self.roster.get(id).is_some_and(|host| host.card_version().incarnation == life);
        self.vouch(now, id, voucher.filter(|_| is_of_that_life && !speaks));
    }

    /// Makes room for a new host. Evicts others at the same socket, and an unverified host if the address or the table
    /// is full.
    fn make_place_for(&mut self, now: Timestamp, card: &Card) -> bool {
        let address = card.endpoint.socket();
        let others: Vec<NodeId> = self.context(now).others_at(address, card.id).collect();
        others.into_iter().for_each(|other| self.evict(now, other));
        let is_known = self.roster.get(card.id).is_some();
        let is_crowded = self.roster.is_crowded(address.ip());
        if is_crowded || !is_known && self.roster.len() >= self.settings.hosts_max {
            let anybody = self.parts.corroboration.first().filter(|_| !is_crowded);
            let least = anybody.or_else(|| AddressValidator::least_proven(&self.context(now), address.ip()));
            let Some(least) = least else { return false };
            self.evict(now, least);
        }
        is_known || self.roster.len() < self.settings.hosts_max
    }

    fn evict(&mut self, now: Timestamp, id: NodeId) {
        self.forget(id);
        // Stop watching and contacting the evicted host.
        self.refresh_live_set(now);
    }

    fn after_news(&mut self, now: Timestamp, item: &Item, suspected_by: Option<NodeId>, taken: &mut Accepted) {
        if !item.is_report() {
            self.parts.sync.hurry(now);
        }
        if item.is_card() {
            taken.new_cards += 1;
            self.admit(item.id);
            self.parts.initial_sync.learned(item.id);
            self.live_set.invalidate();
        } else if item.is_departure() || item.is_suspicion() || !self.live_set.is_living(item.id) {
            self.live_set.invalidate();
        }
        if let Some(by) = suspected_by
            && self.roster.suspected_by(item.id).is_none()
        {
            self.live_set.invalidate();
            if by == self.parts.own.id() {
                self.was_refuted(now, item.id);
            }
        }
    }

    /// Passes a member's address, session and keys to the session layer.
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

/// Identifies the sender by the card in `records` that has its session.
fn whose_session(records: &[Aged<Record>], session: SessionId) -> Option<NodeId> {
    records.iter().find_map(|record| match &record.value {
        Record::Card(card) if card.session == session => Some(card.id),
        Record::Card(_) | Record::Report(_) | Record::Departure(_) | Record::Suspicion(_) | Record::Unknown(_) => None,
    })
}
