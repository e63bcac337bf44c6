//! Runs the protocol components against a [`Context`] and applies their effects.

use std::sync::Arc;
use std::time::Duration;

use crate::model::{Destination, Dice, Message, Record, RecordKind, Timestamp};

use super::Node;
use crate::cluster::gossip::broadcast::outbox::Outbox;
use crate::cluster::gossip::broadcast::relay::{Fanout, Relay};
use crate::cluster::gossip::broadcast::relay_selector::FirstHops;
use crate::cluster::gossip::context::{Context, Effect, Effects};
use crate::cluster::gossip::diagnostics::Diagnostics;
use crate::cluster::gossip::failure::heartbeat::FailureDetector;
use crate::cluster::gossip::failure::indirect_probe::IndirectProbes;
use crate::cluster::gossip::failure::reachability::Reachability;
use crate::cluster::gossip::failure::suspicion::SuspicionChecks;
use crate::cluster::gossip::join::discovery::Discovery;
use crate::cluster::gossip::join::initial_sync::InitialSync;
use crate::cluster::gossip::join::reconnect::Reconnect;
use crate::cluster::gossip::local::LocalHost;
use crate::cluster::gossip::repair::digests::DigestSync;
use crate::cluster::gossip::repair::reports::ReportRepair;
use crate::cluster::gossip::repair::stale_owner::StaleOwners;
use crate::cluster::gossip::state::incarnation::IncarnationClock;
use crate::cluster::gossip::state::live_set::LiveSet;
use crate::cluster::gossip::state::roster::{Roster, Stored};
use crate::cluster::gossip::validate::address::AddressValidator;
use crate::cluster::gossip::validate::corroboration::Corroboration;
use crate::cluster::gossip::validate::signatures::RecordVerifier;
use crate::cluster::gossip::{Output, Settings};

/// The protocol components, each of which owns its state.
#[derive(Clone, Debug)]
pub(super) struct Components {
    /// Random generator shared by the components that have none.
    pub dice: Dice,
    pub own: LocalHost,
    pub verifier: RecordVerifier,
    pub owners: StaleOwners,
    pub detector: FailureDetector,
    pub indirect_probes: IndirectProbes,
    pub suspicions: SuspicionChecks,
    pub reach: Reachability,
    pub first_hops: FirstHops,
    pub reconnect: Reconnect,
    pub join: Discovery,
    pub initial_sync: InitialSync,
    pub diagnostics: Diagnostics,
    pub repair: ReportRepair,
    pub validator: AddressValidator,
    pub corroboration: Corroboration,
    pub sync: DigestSync,
    pub relay: Relay,
    pub outbox: Outbox,
}

impl Components {
    pub fn new(now: Timestamp, own: LocalHost, interval: Duration, seed: u64) -> Self {
        let mut dice = Dice::new(seed);
        // Separate generators keep these components from disturbing each other's random sequences.
        let mut own_dice = || Dice::new(dice.number());
        let (detector, suspicions, reach) =
            (FailureDetector::new(own_dice()), SuspicionChecks::new(now, own_dice()), Reachability::new(own_dice()));
        let first_hops = FirstHops::new(&mut dice);
        Self {
            dice,
            own,
            verifier: RecordVerifier::default(),
            owners: StaleOwners::default(),
            detector,
            indirect_probes: IndirectProbes::default(),
            suspicions,
            reach,
            first_hops,
            reconnect: Reconnect::new(now),
            join: Discovery::new(now, interval),
            initial_sync: InitialSync::new(now),
            diagnostics: Diagnostics::default(),
            repair: ReportRepair::new(now),
            validator: AddressValidator::default(),
            corroboration: Corroboration::new(now),
            sync: DigestSync::new(now),
            relay: Relay::new(now),
            outbox: Outbox::default(),
        }
    }

    /// The earliest time at which a timer may run ahead of its deadline.
    pub fn ready(&self) -> Timestamp {
        self.own.ready().min(self.repair.ready()).min(self.join.ready())
    }

    /// The earliest deadline of any component except the failure detector, whose deadline may be out of date.
    pub fn due(&self, cx: &Context) -> Timestamp {
        let always = [self.own.due(), self.repair.due(), self.sync.due(), self.join.due(cx)];
        let rare = [
            self.diagnostics.due(),
            self.reconnect.due(),
            self.suspicions.due(),
            self.reach.due(),
            self.validator.due(),
        ];
        let sometimes = [
            self.initial_sync.due(),
            self.outbox.due(),
            self.relay.due(),
            self.indirect_probes.due(),
            self.corroboration.due(),
        ];
        always.into_iter().chain(sometimes.into_iter().chain(rare).flatten()).min().unwrap_or_default()
    }

    /// Builds the components' view of the node.
    fn context<'a>(
        &self,
        now: Timestamp,
        settings: &'a Settings,
        clock: IncarnationClock,
        roster: &'a Roster,
        live_set: &'a LiveSet,
    ) -> Context<'a> {
        Context {
            now,
            me: self.own.id(),
            endpoint: self.own.endpoint(),
            settings,
            clock,
            is_isolated: self.join.is_isolated(),
            is_newcomer: self.initial_sync.is_newcomer(),
            roster,
            live_set,
        }
    }
}

impl Node {
    /// The read-only view of this node at `now`.
    pub(super) fn context(&self, now: Timestamp) -> Context<'_> {
        self.parts.context(now, &self.settings, self.clock, &self.roster, &self.live_set)
    }

    /// Calls `decide`, then applies the effects that it produced.
    pub(super) fn run<R>(
        &mut self,
        now: Timestamp,
        decide: impl FnOnce(&mut Components, &Context<'_>, &mut Effects) -> R,
    ) -> R {
        let cx = self.parts.context(now, &self.settings, self.clock, &self.roster, &self.live_set);
        let mut effects = Effects::new();
        let decided = decide(&mut self.parts, &cx, &mut effects);
        for effect in effects {
            self.apply(now, effect);
        }
        decided
    }

    /// Runs a broadcast operation.
    pub(super) fn fan_out(&mut self, now: Timestamp, tell: impl FnOnce(&mut Relay, &Context<'_>, &mut Fanout<'_>)) {
        self.run(now, |Components { relay, dice, first_hops, reach, outbox, .. }, cx, _| {
            tell(relay, cx, &mut Fanout { dice, first_hops, reach, outbox });
        });
    }

    pub(super) fn apply(&mut self, now: Timestamp, effect: Effect) {
        match effect {
            Effect::Send(to, message) => self.send(now, to, message),
            Effect::Answer(to, records) => self.send_found(now, to, records),
            Effect::Hello(to) => self.out.push(Output::Hello { to }),
            Effect::Broadcast(record) => self.fan_out(now, |relay, cx, by| relay.hand_over_urgent(cx, &record, by)),
            Effect::Event(event) => self.out.push(Output::Event(event)),
            Effect::SessionAtRisk => self.run(now, |parts, cx, out| parts.own.session_at_risk(cx, out)),
            Effect::ReplaceSession => self.run(now, |parts, cx, out| parts.own.replace_session(cx, out)),
            Effect::InvalidateLiveSet => self.live_set.invalidate(),
            Effect::Suspect(id) => self.suspect(now, id),
            Effect::Unanswered(id, since) => self.parts.reach.note_silence(id, since),
            Effect::CheckReachability(id) => self.run(now, |parts, cx, out| parts.reach.question(cx.now, id, out)),
            Effect::Alive(id) => self.note_life(now, id, now),
            Effect::ExpireContact(id) => self.expire_contact(id),
            Effect::NotHeardBy(id) => self.run(now, |parts, cx, out| parts.reach.is_not_heard_by(cx, id, out)),
            Effect::Measure => self.out.push(Output::Measure),
            Effect::DrawSession => self.out.push(Output::DrawSession),
            Effect::StoreLocal(record) => self.store_local(now, record),
            Effect::HandOver => self.fan_out(now, Relay::hand_over_report),
            Effect::BroadcastLocal(kind) => self.broadcast_local(now, kind),
            Effect::Refute => {
                let id = self.parts.own.id();
                let report = self.roster.get(id).and_then(|host| host.report.as_ref());
                if let Some(record) = report.map(|held| Record::Report(held.record.clone())) {
                    self.fan_out(now, |relay, cx, by| relay.refute(cx, &record, by));
                }
            }
            Effect::SendReport(mut witnesses) => {
                witnesses.extend(self.parts.detector.watchers());
                witnesses.sort_unstable();
                witnesses.dedup();
                let records = self.roster.news_about(now, self.parts.own.id());
                for id in witnesses {
                    self.send(now, Destination::Member(id), Message::Bundle { records: records.clone() });
                }
            }
            Effect::Depart(departure) => {
                let record = Record::Departure(departure);
                self.fan_out(now, |_, cx, by| by.hand_over_departure(cx, &record));
            }
            Effect::Renamed(before) => {
                self.remove(before);
                let id = self.parts.own.id();
                if self.remove(id).is_some() {
                    self.out.push(Output::Dismiss(id));
                }
            }
            Effect::StartInitialSync => {
                // Refresh first, or the previous id would be counted as a peer.
                self.refresh_live_set(now);
                self.parts.initial_sync.begin(now);
            }
        }
    }

    /// Stores a local record in the table.
    fn store_local(&mut self, now: Timestamp, record: Record) {
        let id = self.parts.own.id();
        match record {
            Record::Card(card) => {
                let card = Stored { made: now, record: Arc::from(card) };
                self.roster.put_own(id, |host| host.card = Some(card));
                self.live_set.invalidate();
            }
            Record::Report(report) => {
                self.roster.put_own(id, |host| host.report = Some(Stored { made: now, record: report }));
            }
            Record::Departure(_) | Record::Suspicion(_) | Record::Unknown(_) => {}
        }
    }

    /// Broadcasts the local card or report urgently.
    fn broadcast_local(&mut self, now: Timestamp, kind: RecordKind) {
        let Some(host) = self.roster.get(self.parts.own.id()) else { return };
        let card = host.card.as_ref().filter(|_| kind == RecordKind::Card);
        let report = host.report.as_ref().filter(|_| kind == RecordKind::Report);
        let card = card.map(|held| Record::Card(Box::new(held.record.as_ref().clone())));
        if let Some(record) = card.or_else(|| report.map(|held| Record::Report(held.record.clone()))) {
            self.fan_out(now, |relay, cx, by| relay.hand_over_urgent(cx, &record, by));
        }
    }
}
