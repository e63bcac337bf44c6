//! Runs the protocol components against a [`GossipContext`] and applies their effects.
//!
//! Components only read the table of hosts. They return an `Effect` for everything else, such as sending a message or
//! storing a record, and `apply_effect` may in turn run other components.

use std::sync::Arc;
use std::time::Duration;

use crate::model::{Destination, Message, Record, RecordKind, SeededRng, Timestamp};

use super::Node;
use crate::cluster::gossip::broadcast::outbox::Outbox;
use crate::cluster::gossip::broadcast::relay::{BroadcastContext, Relay};
use crate::cluster::gossip::broadcast::relay_selector::RelaySelector;
use crate::cluster::gossip::context::{Effect, Effects, GossipContext};
use crate::cluster::gossip::diagnostics::ConnectivityTester;
use crate::cluster::gossip::failure::heartbeat::FailureDetector;
use crate::cluster::gossip::failure::indirect_probe::IndirectProbes;
use crate::cluster::gossip::failure::reachability::Reachability;
use crate::cluster::gossip::failure::suspicion::SuspicionChecks;
use crate::cluster::gossip::join::discovery::Discovery;
use crate::cluster::gossip::join::initial_sync::InitialSync;
use crate::cluster::gossip::join::reconnect::Reconnector;
use crate::cluster::gossip::local::LocalHost;
use crate::cluster::gossip::repair::digests::DigestSync;
use crate::cluster::gossip::repair::reports::ReportRepair;
use crate::cluster::gossip::repair::stale_owner::StaleRecordNotifier;
use crate::cluster::gossip::state::incarnation::IncarnationClock;
use crate::cluster::gossip::state::live_set::LiveSet;
use crate::cluster::gossip::state::roster::{Roster, StoredRecord};
use crate::cluster::gossip::validate::address::AddressValidator;
use crate::cluster::gossip::validate::corroboration::HostVerifier;
use crate::cluster::gossip::validate::signatures::RecordVerifier;
use crate::cluster::gossip::{NodeOutput, Settings};

/// The protocol components, each of which owns its state.
#[derive(Clone, Debug)]
pub(super) struct NodeComponents {
    /// Random generator shared by the components that have none.
    pub rng: SeededRng,
    pub local_host: LocalHost,
    pub record_verifier: RecordVerifier,
    pub stale_record_notifier: StaleRecordNotifier,
    pub failure_detector: FailureDetector,
    pub indirect_probes: IndirectProbes,
    pub suspicions: SuspicionChecks,
    pub reachability: Reachability,
    pub relay_selector: RelaySelector,
    pub reconnector: Reconnector,
    pub discovery: Discovery,
    pub initial_sync: InitialSync,
    pub diagnostics: ConnectivityTester,
    pub report_repair: ReportRepair,
    pub address_validator: AddressValidator,
    pub host_verifier: HostVerifier,
    pub digest_sync: DigestSync,
    pub relay: Relay,
    pub outbox: Outbox,
}

impl NodeComponents {
    pub fn new(now: Timestamp, local_host: LocalHost, interval: Duration, seed: u64) -> Self {
        let mut rng = SeededRng::new(seed);
        // Separate generators keep these components from disturbing each other's random sequences.
        let mut fork_rng = || SeededRng::new(rng.next_u64());
        let failure_detector = FailureDetector::new(fork_rng());
        let suspicions = SuspicionChecks::new(now, fork_rng());
        let reachability = Reachability::new(fork_rng());
        let relay_selector = RelaySelector::new(&mut rng);

        Self {
            rng,
            local_host,
            record_verifier: RecordVerifier::default(),
            stale_record_notifier: StaleRecordNotifier::default(),
            failure_detector,
            indirect_probes: IndirectProbes::default(),
            suspicions,
            reachability,
            relay_selector,
            reconnector: Reconnector::new(now),
            discovery: Discovery::new(now, interval),
            initial_sync: InitialSync::new(now),
            diagnostics: ConnectivityTester::default(),
            report_repair: ReportRepair::new(now),
            address_validator: AddressValidator::default(),
            host_verifier: HostVerifier::new(now),
            digest_sync: DigestSync::new(now),
            relay: Relay::new(now),
            outbox: Outbox::default(),
        }
    }

    /// From this time, some timer may run ahead of its deadline, to share a wake-up with other work.
    pub fn tick_window_start(&self) -> Timestamp {
        self.local_host
            .tick_window_start()
            .min(self.report_repair.tick_window_start())
            .min(self.digest_sync.tick_window_start())
            .min(self.discovery.tick_window_start())
    }

    /// The earliest deadline of any component except the failure detector, which the caller handles separately.
    pub fn deadline(&self, cx: &GossipContext) -> Timestamp {
        let periodic_deadlines = [
            self.local_host.deadline(),
            self.report_repair.deadline(),
            self.digest_sync.deadline(),
            self.discovery.deadline(cx),
        ];
        let optional_deadlines = [
            self.diagnostics.deadline(),
            self.reconnector.deadline(),
            self.suspicions.deadline(),
            self.reachability.deadline(),
            self.address_validator.deadline(),
            self.initial_sync.deadline(),
            self.outbox.deadline(),
            self.relay.deadline(),
            self.indirect_probes.deadline(),
            self.host_verifier.deadline(),
        ];

        periodic_deadlines.into_iter().chain(optional_deadlines.into_iter().flatten()).min().unwrap_or_default()
    }

    fn context<'a>(
        &self,
        now: Timestamp,
        settings: &'a Settings,
        clock: IncarnationClock,
        roster: &'a Roster,
        live_set: &'a LiveSet,
    ) -> GossipContext<'a> {
        GossipContext {
            now,
            local_id: self.local_host.id(),
            endpoint: self.local_host.endpoint(),
            settings,
            clock,
            is_isolated: self.discovery.is_isolated(),
            is_joining: self.initial_sync.is_joining(),
            roster,
            live_set,
        }
    }
}

impl Node {
    pub(super) fn context(&self, now: Timestamp) -> GossipContext<'_> {
        self.components.context(now, &self.settings, self.clock, &self.roster, &self.live_set)
    }

    /// Calls `action`, then applies the effects that it produced.
    pub(super) fn with_components<R>(
        &mut self,
        now: Timestamp,
        action: impl FnOnce(&mut NodeComponents, &GossipContext<'_>, &mut Effects) -> R,
    ) -> R {
        let cx = self.components.context(now, &self.settings, self.clock, &self.roster, &self.live_set);
        let mut effects = Effects::new();
        let result = action(&mut self.components, &cx, &mut effects);
        for effect in effects {
            self.apply_effect(now, effect);
        }
        result
    }

    pub(super) fn with_broadcast_context(
        &mut self,
        now: Timestamp,
        action: impl FnOnce(&mut Relay, &GossipContext<'_>, &mut BroadcastContext<'_>),
    ) {
        self.with_components(now, |NodeComponents { relay, rng, relay_selector, reachability, outbox, .. }, cx, _| {
            action(relay, cx, &mut BroadcastContext { rng, relay_selector, reachability, outbox });
        });
    }

    pub(super) fn apply_effect(&mut self, now: Timestamp, effect: Effect) {
        match effect {
            Effect::Send(destination, message) => self.send(now, destination, message),
            Effect::SendResponse(destination, records) => self.queue_response(now, destination, records),
            Effect::SendHello(destination) => self.out.push(NodeOutput::Hello { to: destination }),
            Effect::Broadcast(record) => {
                self.with_broadcast_context(now, |relay, cx, fanout| relay.send_urgent_to_relays(cx, &record, fanout))
            }
            Effect::LogEvent(event) => self.out.push(NodeOutput::Event(event)),
            Effect::SessionMayBeExhausted => self
                .with_components(now, |components, cx, out| components.local_host.replace_session_if_keyless(cx, out)),
            Effect::ReplaceSession => {
                self.with_components(now, |components, cx, out| components.local_host.replace_session(cx, out))
            }
            Effect::InvalidateLiveSet => self.live_set.invalidate(),
            Effect::RaiseSuspicion(id) => self.raise_suspicion(now, id),
            Effect::PingsUnanswered(id, since) => self.components.reachability.record_missing_reply(id, since),
            Effect::CheckReachability(id) => self
                .with_components(now, |components, cx, out| components.reachability.start_ping_check(cx.now, id, out)),
            Effect::MarkAlive(id) => self.record_host_alive(now, id, now),
            Effect::ClearLastHeard(id) => self.rewind_last_heard_to_suspicion(id),
            Effect::CheckOutboundReachability(id) => self.with_components(now, |components, cx, out| {
                components.reachability.check_outbound_reachability(cx, id, out)
            }),
            Effect::TakeSample => self.out.push(NodeOutput::TakeSample),
            Effect::GenerateSession => self.out.push(NodeOutput::GenerateSession),
            Effect::StoreLocalRecord(record) => self.store_local_record(now, record),
            Effect::BroadcastRoutineReport => self.with_broadcast_context(now, Relay::send_report_to_relays),
            Effect::BroadcastLocalRecord(kind) => self.broadcast_local_record(now, kind),
            Effect::BroadcastRefutation => {
                let id = self.components.local_host.id();
                let report = self.roster.get(id).and_then(|host| host.report.as_ref());
                if let Some(record) = report.map(|stored| Record::Report(stored.record.clone())) {
                    self.with_broadcast_context(now, |relay, cx, fanout| {
                        relay.broadcast_refutation(cx, &record, fanout)
                    });
                }
            }
            Effect::SendReport(mut witnesses) => {
                // The peers that monitor us get the report too. If they missed it and we then crashed, the report could
                // refute their correct suspicion.
                witnesses.extend(self.components.failure_detector.watchers());
                witnesses.sort_unstable();
                witnesses.dedup();

                let records = self.roster.latest_records(now, self.components.local_host.id());
                for id in witnesses {
                    self.send(now, Destination::Member(id), Message::Bundle { records: records.clone() });
                }
            }
            Effect::BroadcastDeparture(departure) => {
                let record = Record::Departure(departure);
                self.with_broadcast_context(now, |_, cx, fanout| fanout.send_departure_to_relays(cx, &record));
            }
            Effect::LocalIdChanged(old_id) => {
                self.remove_host(old_id);
                let id = self.components.local_host.id();
                if self.remove_host(id).is_some() {
                    self.out.push(NodeOutput::RemoveMember(id));
                }
            }
            Effect::StartInitialSync => {
                // Refresh first, or the previous id would be counted as a peer.
                self.refresh_live_set(now);
                self.components.initial_sync.start(now);
            }
        }
    }

    fn store_local_record(&mut self, now: Timestamp, record: Record) {
        let id = self.components.local_host.id();
        match record {
            Record::Card(metadata) => {
                let metadata = StoredRecord { created_at: now, record: Arc::from(metadata) };
                self.roster.update_local_host(id, |host| host.metadata = Some(metadata));
                self.live_set.invalidate();
            }
            Record::Report(report) => {
                self.roster
                    .update_local_host(id, |host| host.report = Some(StoredRecord { created_at: now, record: report }));
            }
            Record::Departure(_) | Record::Suspicion(_) | Record::Unknown(_) => {}
        }
    }

    /// Broadcasts the local metadata or report urgently.
    fn broadcast_local_record(&mut self, now: Timestamp, kind: RecordKind) {
        let Some(host) = self.roster.get(self.components.local_host.id()) else { return };
        let record = if kind == RecordKind::Card {
            host.metadata.as_ref().map(|stored| Record::Card(Box::new(stored.record.as_ref().clone())))
        } else if kind == RecordKind::Report {
            host.report.as_ref().map(|stored| Record::Report(stored.record.clone()))
        } else {
            None
        };

        if let Some(record) = record {
            self.with_broadcast_context(now, |relay, cx, fanout| relay.send_urgent_to_relays(cx, &record, fanout));
        }
    }
}
