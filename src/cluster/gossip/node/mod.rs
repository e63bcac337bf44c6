//! One host's part in gossip, by which hosts learn each other's metrics and notice crashes. `cluster::membership`
//! passes in each message, timer and local change, and carries out the resulting actions.
//!
//! The node routes each input to its *components*, each of which runs one part of the protocol. They never call the
//! node, but return effects, which `dispatch` applies.
//!
//! `intake` merges received records, and `verification` decides when a new host is trusted. `accusation` handles crashes,
//! and `liveness` the evidence against them. `joining` fetches the first list of hosts, `membership` removes hosts,
//! `stall` handles a suspend, and `queries` answers the daemon's questions.

mod accusation;
mod dispatch;
mod intake;
mod joining;
mod liveness;
mod membership;
#[cfg(test)]
mod proptests;
mod queries;
mod stall;
#[cfg(test)]
mod tests;
mod verification;

use std::net::SocketAddr;
use std::time::Duration;

use crate::cluster::auth::SessionKeys;
use crate::model::{Aged, Body, Destination, Message, Record, Sender, SessionId, Timestamp, Urgency};

use super::broadcast::relay::BroadcastContext;
use super::broadcast::relay_selector::PeerSelector;
use super::context::Effect;
use super::local::LocalHost;
use super::repair::digests::{MetadataRequest, handle_digest};
use super::repair::reports::handle_report_request;
use super::state::incarnation::IncarnationClock;
use super::state::live_set::LiveSet;
use super::state::roster::Roster;
use super::validate::address::hosts_matching_hello_reply;
use super::{Identity, NodeInput, NodeOutput, Settings};
use dispatch::NodeComponents;
use stall::LongStall;

/// One host's gossip state machine.
#[derive(Clone, Debug)]
pub struct Node {
    settings: Settings,
    clock: IncarnationClock,
    roster: Roster,
    live_set: LiveSet,
    components: NodeComponents,
    /// Outputs of the current step.
    out: Vec<NodeOutput>,
    deadline: Timestamp,
    long_stall: Option<LongStall>,
    /// Judges a host's old and new metadata facts, which gossip cannot read. A minor update starts no fast sync.
    pub(crate) is_minor_update: fn(old: &Body, new: &Body) -> bool,
}

impl Node {
    /// Creates a node without peers. `wall_clock_seconds` is the Unix time, used as the first incarnation. `seed`
    /// should come from system entropy.
    #[must_use]
    pub fn new(
        now: Timestamp,
        settings: Settings,
        identity: Identity,
        keys: SessionKeys,
        wall_clock_seconds: u64,
        seed: u64,
    ) -> Self {
        let interval = settings.interval;
        let local_host = LocalHost::new(now, identity, keys, wall_clock_seconds, interval);
        let mut node = Self {
            settings,
            clock: IncarnationClock::new(now, wall_clock_seconds),
            roster: Roster::default(),
            live_set: LiveSet::new(now, interval),
            components: NodeComponents::new(now, local_host, interval, seed),
            out: Vec::new(),
            deadline: now,
            long_stall: None,
            is_minor_update: |_, _| false,
        };

        node.with_components(now, |components, cx, out| components.local_host.renew_metadata(cx, out));
        node
    }

    /// Processes one input and appends the resulting actions to `out`. Never fails or blocks.
    pub fn step(&mut self, now: Timestamp, input: NodeInput, out: &mut Vec<NodeOutput>) {
        self.detect_stall(now);
        self.refresh_live_set_if_due(now);

        match input {
            NodeInput::Tick => self.tick(now),
            NodeInput::SampleTaken(sample) => {
                self.with_components(now, |components, cx, out| components.local_host.handle_sample(cx, sample, out));
            }
            NodeInput::Received { sender, queue_delay, message } => {
                self.handle_message(now, &sender, queue_delay, message);
                // A host that hears no peer considers itself cut off (*isolated*). Silence is expected, however, once
                // the last live peer has announced its departure.
                if let Some(member) = sender.member {
                    self.components.discovery.is_last_host = self.was_last_to_leave(now, member);
                }
                self.check_for_report_after_stall(now);
            }
            NodeInput::WelcomeReceived { address, session } => {
                // A handshake reply shows which session (run of a daemon) is at `address`. Merge any metadata that
                // waited for this proof first, so that its host is verified with the others below.
                self.components.diagnostics.handle_hello_reply(address);
                let validated_metadata = self.with_components(now, |components, cx, out| {
                    components.address_validator.handle_hello_reply(cx, address, session, out)
                });
                if let Some(validated_metadata) = validated_metadata {
                    self.merge_validated_metadata(now, validated_metadata);
                }

                for id in self.with_components(now, |_, cx, out| hosts_matching_hello_reply(cx, address, session, out))
                {
                    self.verify_by_handshake(id);
                }
                self.handle_hello_reply(now, address, session);
            }
            NodeInput::PortUnreachable { address } => self.handle_port_unreachable(now, address),
            NodeInput::UndecryptableDatagram { source: from } => {
                self.with_components(now, |components, cx, out| {
                    components.reconnector.handle_unknown_sender(cx, from, out)
                });
            }
            NodeInput::Seeds(seeds) => self.components.discovery.set_seeds(seeds, now),
            NodeInput::Reload { allowed_networks, encoded_metadata: metadata_facts, key_ids } => {
                self.settings.allowed_networks = allowed_networks;
                self.components.digest_sync.clear_rejected_hosts();
                self.remove_disallowed_hosts();
                self.with_components(now, |components, cx, out| {
                    components.local_host.apply_reload(cx, metadata_facts, key_ids, out)
                });
            }
            NodeInput::LocalStateChanged => {
                self.with_components(now, |components, _, out| components.local_host.broadcast_state_change(out))
            }
            NodeInput::AddressChanged(identity) => {
                if !self.components.local_host.has_same_socket(&identity) {
                    self.with_components(now, |components, _, out| components.local_host.announce_departure(out));
                }
                self.with_components(now, |components, cx, out| components.local_host.set_identity(cx, identity, out));
            }
            NodeInput::ClockJumped { unix_seconds: wall_clock_seconds } => {
                let min_incarnation = self.clock.handle_clock_jump(now, wall_clock_seconds).unwrap_or_default();
                self.with_components(now, |components, _, out| {
                    components.local_host.begin_incarnation(min_incarnation, out)
                });
                self.reset_silence_timers(now);
                self.components.initial_sync.start(now);
            }
            NodeInput::SessionExhausted => self.apply_effect(now, Effect::ReplaceSession),
            NodeInput::SessionGenerated(keys) => {
                self.with_components(now, |components, cx, out| components.local_host.set_session(cx, keys, out));
            }
            NodeInput::StartConnectivityTest => {
                // Include peers that have only just joined.
                self.refresh_live_set(now);
                self.with_components(now, |components, cx, out| {
                    components.diagnostics.start(cx, components.discovery.seeds(), &mut components.rng, out);
                });
            }
            NodeInput::Leave => {
                self.refresh_live_set(now);
                self.with_components(now, |components, _, out| components.local_host.announce_departure(out));
                for (to, message) in self.components.outbox.take_all(now) {
                    self.send(now, to, message);
                }
            }
        }

        for (to, message) in self.components.outbox.take_due_messages(now) {
            self.send(now, to, message);
        }
        self.deadline = self.schedule_tick(now);
        out.append(&mut self.out);
    }

    /// Notes a datagram with another key, network name or wire version. If it comes from a seed or an absent peer, that
    /// host is still running. Silence then counts as isolation for a while, even if our last live peer has left.
    pub fn record_incompatible_sender(&mut self, now: Timestamp, source: SocketAddr) {
        let NodeComponents { discovery, reconnector, .. } = &mut self.components;
        if discovery.is_last_host
            && discovery.seeds().iter().chain(reconnector.absent_addresses()).any(|peer| peer.ip() == source.ip())
        {
            discovery.record_incompatible_peer(now);
        }
    }

    /// Like [`Node::record_incompatible_sender`], for the refusal of our hello. Only a seed's counts, because we keep
    /// greeting former peers, which may have moved to another network for good.
    pub fn record_refusal(&mut self, now: Timestamp, source: SocketAddr) {
        if self.components.discovery.seeds().contains(&source) {
            self.record_incompatible_sender(now, source);
        }
    }

    /// Chooses the time of the next tick, normally the earliest deadline. Some timers may run before their deadline. If
    /// one may run already, the tick is due now, which saves a wake-up.
    fn schedule_tick(&mut self, now: Timestamp) -> Timestamp {
        if self.components.tick_window_start() <= now {
            return now;
        }

        // Traffic since the failure detector set its deadline may allow a later one. Recompute that deadline only if it
        // would cause the next wake-up.
        let non_heartbeat_deadline = self.components.deadline(&self.context(now)).min(self.live_set.deadline());
        if self.components.failure_detector.deadline().is_some_and(|deadline| deadline < non_heartbeat_deadline) {
            self.with_components(now, |components, cx, _| {
                components.failure_detector.recompute_deadline_if_not_due(cx)
            });
        }

        // A deadline in the past would make the next step look like a stall.
        self.components
            .failure_detector
            .deadline()
            .map_or(non_heartbeat_deadline, |deadline| deadline.min(non_heartbeat_deadline))
            .max(now)
    }

    /// When the next [`NodeInput::Tick`] is due.
    #[must_use]
    pub fn next_deadline(&self) -> Timestamp {
        self.deadline
    }

    fn tick(&mut self, now: Timestamp) {
        self.with_components(now, |components, cx, out| components.local_host.tick(cx, &mut components.rng, out));

        self.with_components(now, |components, cx, out| components.failure_detector.tick(cx, out));
        self.with_components(now, |components, cx, out| components.indirect_probes.tick(cx, out));
        self.with_components(now, |components, cx, out| components.suspicions.tick(cx, out));
        self.with_components(now, |components, cx, out| components.reachability.tick(cx, out));

        self.with_components(now, |components, cx, _| {
            let NodeComponents {
                relay, address_validator: validator, rng, relay_selector, reachability, outbox, ..
            } = components;
            relay.tick(
                cx,
                |id| validator.has_pending_metadata(id),
                &mut BroadcastContext { rng, relay_selector, reachability, outbox },
            );
        });

        self.tick_cluster_join(now);
        let timed_out_metadata =
            self.with_components(now, |components, cx, out| components.address_validator.tick(cx, out));
        for validated_metadata in timed_out_metadata {
            self.merge_validated_metadata(now, validated_metadata);
        }

        let hosts_to_remove = self.with_components(now, |components, cx, out| {
            components.host_verifier.tick(cx, &mut components.address_validator, out)
        });
        for id in hosts_to_remove {
            self.remove_host_and_session(id);
        }

        self.with_components(now, |components, cx, out| components.reconnector.tick(cx, out));
        self.with_components(now, |components, cx, out| {
            let peer_selector =
                PeerSelector { relay_selector: &components.relay_selector, reachability: &components.reachability };
            components.report_repair.tick(cx, &mut components.rng, &peer_selector, out);
        });
        self.with_components(now, |components, cx, out| {
            // A peer whose table matches ours vouches for our unverified hosts, so ask it to confirm a match.
            let wants_digest_match_reply = !components.host_verifier.is_empty();
            let peer_selector =
                PeerSelector { relay_selector: &components.relay_selector, reachability: &components.reachability };
            components.digest_sync.tick(cx, &mut components.rng, &peer_selector, wants_digest_match_reply, out);
        });

        self.with_components(now, |components, cx, out| components.diagnostics.tick(cx, out));
    }

    fn handle_message(&mut self, now: Timestamp, sender: &Sender, queue_delay: Duration, message: Message) {
        if let Some(id) = sender.member {
            // Record the response first, or the peer would be classified as alive but unreachable.
            if matches!(message, Message::Pong { .. }) {
                self.record_reply(id);
            }
            // The first call ends this host's isolation, and the second notes that the peer is alive.
            self.record_datagram_from_member(now, id);
            self.record_datagram_from_host(now, id);
        }

        match message {
            // Records to relay to the hosts that share our first `bits` id bits. We relay only the sender's own
            // records, and a report with which it withdraws its claim that a host has crashed.
            Message::Handover { bits, urgency, records } => {
                let mut outcome = self.merge_records(now, sender, queue_delay, records);
                self.with_components(now, |components, cx, _| {
                    // Do not relay metadata that arrived during our initial sync, since our group fetched it the same
                    // way. A member that did not will request it on the next report.
                    outcome
                        .records_to_relay
                        .retain(|record_ref| !components.initial_sync.arrived_during_initial_sync(cx, record_ref));
                    components.relay.enqueue_for_relaying(cx, sender.member, bits, urgency, &outcome.records_to_relay);
                });
            }
            // Records from a relay or sent directly. The receiver does not relay them.
            Message::Bundle { records } => {
                self.merge_records(now, sender, queue_delay, records);
            }
            // The reply to our request for reports or metadata.
            Message::Found { records } => {
                let outcome = self.merge_records(now, sender, queue_delay, records);
                self.record_sync_response(now, sender, outcome.new_metadata_count);
            }
            // A request for reports that are newer than the `known` versions.
            Message::Look { known } => {
                // A peer that asks us for only our own report keeps missing it, so our relay to that peer may have
                // failed.
                let is_missed_delivery_notice = matches!(&known[..], [known] if known.id == self.id());
                if is_missed_delivery_notice && let Some(requester) = sender.member {
                    self.with_components(now, |components, cx, _| {
                        components.relay_selector.record_missed_delivery(cx, requester)
                    });
                }

                let requester = self.context(now).reply_destination(sender);
                self.with_components(now, |_, cx, out| handle_report_request(cx, requester, &known, out));
            }
            // This and the next five messages compare and repair host metadata (*cards*); see `repair::digests`.
            Message::CardHash { hash, confirm: wants_digest_match_reply } => {
                self.with_components(now, |_, cx, out| handle_digest(cx, sender, hash, wants_digest_match_reply, out));
            }
            Message::Agree => {
                self.confirm_hosts_in_digest(now, sender);
                self.record_matching_digest(now);
            }
            Message::Busy => self.components.initial_sync.reset_matching_digests(),
            Message::Buckets { hashes } => self.handle_bucket_hashes(now, sender, &hashes),
            Message::AskCards { from, to, known } => {
                let requester = self.context(now).reply_destination(sender);
                let request = MetadataRequest { requester, member: sender.member, from, to, known: &known };
                self.with_components(now, |components, cx, out| {
                    components.digest_sync.handle_id_range_request(cx, &mut components.rng, &request, out)
                });
            }
            Message::WantCards { ids } => {
                let requester = self.context(now).reply_destination(sender);
                self.with_components(now, |components, cx, out| {
                    components.digest_sync.handle_id_request(cx, requester, &ids, out)
                });
            }
            Message::Heartbeat => {
                if let Some(id) = sender.member {
                    self.with_components(now, |components, cx, out| {
                        components.failure_detector.handle_heartbeat(cx, id, out)
                    });
                }
            }
            // Pongs are handled above; reservations and history are handled outside gossip.
            Message::Pong { .. }
            | Message::WakeUp(_)
            | Message::DetailedClaims(_)
            | Message::DetailedAnswers(_)
            | Message::JobList(_)
            | Message::Past(_) => {}
            Message::Ping { token } => {
                if let Some(id) = sender.member {
                    self.with_components(now, |components, cx, _| components.failure_detector.record_heartbeat(cx, id));
                    self.components.diagnostics.handle_ping(id, token);
                }
                self.send(now, self.context(now).reply_destination(sender), Message::Pong { token });
            }
            // A request to probe a third host for the sender. `Answer` is the reply.
            Message::Inquire(inquiry) => {
                let requester = self.context(now).reply_destination(sender);
                self.with_components(now, |components, cx, out| {
                    components.indirect_probes.handle_probe_request(cx, requester, inquiry, out)
                });
            }
            Message::RequestPing { token, target } => {
                self.handle_ping_request(now, self.context(now).reply_destination(sender), token, target)
            }
            Message::Answer { token, verdict } => {
                if let Some(id) = sender.member {
                    self.with_components(now, |components, _, out| {
                        components.failure_detector.handle_indirect_probe_result(now, id, token, verdict, out)
                    });
                }
            }
            // The sender has rejected one of our records, and asks us to continue above `version`.
            Message::YourVersion { version } => {
                self.with_components(now, |components, cx, out| {
                    components.local_host.handle_own_version_from_peer(cx, version, out)
                });
            }
        }
    }

    fn handle_port_unreachable(&mut self, now: Timestamp, address: SocketAddr) {
        self.components.diagnostics.handle_port_unreachable(address);
        if let Some(id) = self.context(now).live_host_at(address) {
            self.with_broadcast_context(now, |relay, cx, fanout| relay.retry_with_other_relay(cx, id, fanout));
            self.components.failure_detector.handle_port_unreachable(now, id);
        }
    }

    /// Sends a small or urgent message at once, bypassing the outbox.
    fn send(&mut self, now: Timestamp, to: Destination, message: Message) {
        if let Message::CardHash { .. } = message
            && let Some(session) = self.session_of(&to)
        {
            self.components.host_verifier.record_digest_comparison(now, session);
        }
        if let Destination::Member(id) = to {
            self.components.failure_detector.record_message_sent(now, id);
        }
        self.out.push(NodeOutput::Send { to, message });
    }

    fn session_of(&self, to: &Destination) -> Option<SessionId> {
        match to {
            Destination::Member(id) => self.roster.session_of(*id),
            Destination::Stranger { session, .. } => Some(*session),
        }
    }

    fn queue_response(&mut self, now: Timestamp, to: Destination, records: Vec<Aged<Record>>) {
        self.components.outbox.push(now, Urgency::Urgent, to, Message::Found { records });
    }
}
