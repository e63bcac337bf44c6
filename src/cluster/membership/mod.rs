//! Everything that a daemon exchanges with its peers passes through here. This module combines gossip ([`Node`]),
//! encryption ([`Session`]) and reservations, and does no I/O.
//!
//! Like quinn-proto's `Endpoint`, it takes datagrams and timer events and returns actions. The daemon and each
//! simulated host drive it from an event loop:
//!
//! ```text
//! receive_datagram(now, from, ...)     handle a datagram
//! handle_input(now, input)             handle another event
//! tick(now)                            handle the deadline
//! poll(now)                            take the next action, until there is none
//! deadline()                           the latest time for the next tick
//! ```
//!
//! All actions pass through one queue, which only [`Membership::poll`] drains. Messages are encrypted as they leave it,
//! so a session change stays in order with the messages around it.

#[cfg(test)]
mod tests;
mod unsent;

use std::collections::{BTreeSet, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use crate::cluster::auth::SessionKeys;
use crate::cluster::gossip::{Event, Identity, Node, NodeInput, NodeOutput, Settings};
use crate::cluster::session::{DecryptedDatagram, EncryptedDatagrams, Keyring, RejectReason, Session};
use crate::facts::{self, Consumers, GpuPublisher, GpuReservation, Gpus, HostFacts, QueueState};
use crate::model::gpu_share::ShareableGpu;
use crate::model::{
    BackfillMessage, Body, ClaimAnswer, Destination, Family, HostView, Label, Member, Message, NetworkList, NodeId,
    Timestamp,
};

use crate::model::job_list::JobListMessage;
use crate::model::reservation::SubscriptionTopic;
use crate::scheduler::reservation::endpoint::ReservationEndpoint;
use crate::scheduler::reservation::forwarder::OutgoingClaim;
use unsent::UnsentMessages;

/// A datagram that was queued for longer is dropped: this process was stopped, and repair will fetch the contents
/// again.
const RECEIVE_QUEUE_DELAY_MAX: Duration = Duration::from_secs(1);

/// The values that the I/O layer supplies at each start.
#[derive(Clone, Debug)]
pub struct StartParams {
    /// The session keys, from system entropy.
    pub keys: SessionKeys,
    /// The Unix time, as a hint for the incarnation.
    pub wall_seconds: u64,
    /// The random seed, from system entropy.
    pub seed: u64,
}

/// The result of receiving a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReceiveOutcome {
    /// It was encrypted for this host and was decrypted.
    Accepted,
    /// It was a hello (a handshake request), which any listener at this address may answer.
    Hello,
    /// It was rejected and counted in [`Session::reject_counts`].
    Rejected(RejectReason),
}

/// An action for the I/O layer.
#[derive(Clone, Debug, PartialEq)]
pub enum IoAction {
    /// Send datagrams.
    Transmission(Transmission),
    /// Sample this host's metrics and respond with [`Membership::publish_metrics`].
    SampleMetrics,
    /// Generate a session from system entropy and respond with [`Membership::start_session`].
    GenerateSession,
    /// Log an event.
    Event(Event),
    /// A history backfill message arrived. History is kept outside the membership; reply with [`Membership::send`].
    Backfill(NodeId, BackfillMessage),
    /// A message of the job list protocol arrived, which also runs outside the membership.
    JobList(NodeId, JobListMessage),
}

/// Encrypted datagrams to send.
#[derive(Clone, Debug, PartialEq)]
pub struct Transmission {
    /// The source port and address.
    pub source: TransmitSource,
    /// The destination.
    pub to: SocketAddr,
    /// Each is one UDP payload.
    pub datagrams: Vec<Vec<u8>>,
    /// What they contain.
    pub content: TransmitContent,
}

/// The source of outgoing datagrams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransmitSource {
    /// A reply, sent from the port and, if known, the address that received the request.
    Reply(Option<IpAddr>),
    /// Anything but a reply. It is sent from the daemon's second port, the gossip port plus one.
    NextPort,
}

/// The content of outgoing datagrams.
#[derive(Clone, Debug, PartialEq)]
pub enum TransmitContent {
    /// A gossip message.
    Message(Message),
    /// A hello, which starts a handshake.
    Hello,
    /// The response to a hello.
    Welcome,
    /// A notice that a counter was reused; see [`Session::take_replay_notices`].
    ReplayNotice,
}

#[derive(Clone, Debug)]
enum QueuedAction {
    Transmission(Transmission),
    /// An output of the state machine, with the local address that received the request.
    Output(Option<IpAddr>, NodeOutput),
    /// The session, this daemon's identity for encryption, must be replaced, for example because its datagram counter
    /// is nearly used up.
    SessionExhausted,
    Backfill(NodeId, BackfillMessage),
    JobList(NodeId, JobListMessage),
}

/// One host's part in the network.
#[derive(Clone, Debug)]
pub struct Membership {
    node: Node,
    session: Session,
    queue: VecDeque<QueuedAction>,
    unsent: UnsentMessages,
    outputs: Vec<NodeOutput>,
    is_messaging_disabled: bool,
    /// Whether the host is leaving. Messages are then sent at once, even to an address that has not answered a
    /// handshake.
    is_leaving: bool,
    unresponsive_ip_family: Option<Family>,
    reservations: ReservationEndpoint,
    gpus: GpuPublisher,
    /// The GPUs that other networks on this machine have reserved.
    other_network_reservations: Vec<GpuReservation>,
    /// The configured labels for which the metadata has no room.
    omitted_labels: Vec<Label>,
}

impl Membership {
    /// Creates a host without peers in the named network.
    #[must_use]
    pub fn new(
        now: Timestamp,
        settings: Settings,
        identity: Identity,
        network: &str,
        keyring: Keyring,
        params: StartParams,
    ) -> Self {
        let StartParams { keys, wall_seconds, seed } = params;
        let session = Session::new(
            now,
            network,
            keyring,
            settings.allowed_networks.clone(),
            settings.max_datagram_bytes,
            keys.clone(),
        );
        let mut node = Node::new(now, settings, identity, keys, wall_seconds, seed);
        node.is_minor_update = Consumers::are_only_news;

        Self {
            node,
            session,
            queue: VecDeque::new(),
            unsent: UnsentMessages::default(),
            outputs: Vec::new(),
            is_messaging_disabled: false,
            is_leaving: false,
            unresponsive_ip_family: None,
            reservations: ReservationEndpoint::new(now),
            gpus: GpuPublisher::default(),
            other_network_reservations: Vec::new(),
            omitted_labels: Vec::new(),
        }
    }

    /// The gossip state.
    #[must_use]
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// The encryption state.
    #[must_use]
    pub fn session(&self) -> &Session {
        &self.session
    }

    /// The latest time for the next [`Membership::tick`].
    #[must_use]
    pub fn deadline(&self) -> Timestamp {
        self.unsent.hello_deadline().into_iter().fold(self.node.next_deadline(), Timestamp::min)
    }

    /// Handles the deadline. Receive all queued datagrams first, so that they are not mistaken for silence.
    pub fn tick(&mut self, now: Timestamp) {
        self.handle_input(now, NodeInput::Tick);
    }

    /// Handles a datagram from `from` to a local address, which waited in the socket for `socket_queue_delay`.
    pub fn receive_datagram(
        &mut self,
        now: Timestamp,
        from: SocketAddr,
        to: Option<IpAddr>,
        socket_queue_delay: Duration,
        bytes: &[u8],
    ) -> ReceiveOutcome {
        if socket_queue_delay > RECEIVE_QUEUE_DELAY_MAX {
            return ReceiveOutcome::Rejected(self.session.reject_delayed_datagram(from));
        }

        let decrypted = self.session.decrypt_incoming(now, from, bytes);
        let is_exhausted = self.session.is_counter_exhausted();
        let notices = self.session.take_replay_notices();
        if self.is_messaging_disabled {
            return match decrypted {
                Ok(DecryptedDatagram::Message { .. } | DecryptedDatagram::Welcome { .. }) => ReceiveOutcome::Accepted,
                Ok(DecryptedDatagram::Hello { .. }) => ReceiveOutcome::Hello,
                Err(reason) => ReceiveOutcome::Rejected(reason),
            };
        }

        let notice = |(to, notice)| {
            transmission_action(TransmitSource::NextPort, to, vec![notice], TransmitContent::ReplayNotice)
        };
        self.queue.extend(notices.into_iter().map(notice));

        let outcome = match decrypted {
            Ok(DecryptedDatagram::Message { sender, message }) => {
                self.handle_non_gossip_request(now, to, sender.member, &message);
                self.handle_input_at_local_address(
                    now,
                    to,
                    NodeInput::Received { sender, queue_delay: socket_queue_delay, message },
                );
                ReceiveOutcome::Accepted
            }
            Ok(DecryptedDatagram::Welcome { address, session, verified_members }) => {
                self.handle_input_at_local_address(now, to, NodeInput::WelcomeReceived { address, session });
                for id in verified_members {
                    self.queue_unsent_messages(now, id);
                }
                ReceiveOutcome::Accepted
            }
            Ok(DecryptedDatagram::Hello { reply }) => {
                self.queue.push_back(transmission_action(
                    TransmitSource::Reply(to),
                    from,
                    vec![reply],
                    TransmitContent::Welcome,
                ));
                ReceiveOutcome::Hello
            }
            Err(reason) => {
                if reason.is_incompatibility() {
                    self.handle_incompatible_datagram(now, from, to, bytes);
                }
                if reason == RejectReason::DecryptionFailed
                    && self.session.should_send_hello_to_stale_peer(now, from, bytes)
                {
                    self.handle_input(now, NodeInput::UndecryptableDatagram { source: from });
                }
                ReceiveOutcome::Rejected(reason)
            }
        };

        if is_exhausted {
            self.queue.push_back(QueuedAction::SessionExhausted);
        }
        outcome
    }

    /// Handles a datagram with another key, network name or wire version.
    fn handle_incompatible_datagram(&mut self, now: Timestamp, from: SocketAddr, to: Option<IpAddr>, bytes: &[u8]) {
        if Session::is_welcome(bytes) {
            return self.node.record_refusal(now, from);
        }

        self.node.record_incompatible_sender(now, from);
        if let Some(refusal) = self.session.refuse_hello(now, from, bytes) {
            let source = TransmitSource::Reply(to);
            self.queue.push_back(transmission_action(source, from, vec![refusal], TransmitContent::Welcome));
        }
    }

    /// Queues the messages that were waiting for a welcome from `id`.
    fn queue_unsent_messages(&mut self, now: Timestamp, id: NodeId) {
        for (local_address, message) in self.unsent.take_messages_for(now, id) {
            let send = NodeOutput::Send { to: Destination::Member(id), message };
            self.queue.push_back(QueuedAction::Output(local_address, send));
        }
    }

    /// Handles any other input.
    pub fn handle_input(&mut self, now: Timestamp, input: NodeInput) {
        self.handle_input_at_local_address(now, None, input);
    }

    /// Responds to [`IoAction::SampleMetrics`] with this host's metrics. Adds the configured labels, the software
    /// version, the queue state and the GPU reservations before gossip publishes them.
    pub fn publish_metrics(&mut self, now: Timestamp, sample: &HostFacts) {
        let (HostFacts { mut labels, software, .. }, _) = HostFacts::decode(None, self.node.configured_metadata());
        labels.retain(|label| !self.omitted_labels.contains(label));
        let mut facts = HostFacts { labels, software, ..sample.clone() };
        if self.node.advertises_isolation() {
            facts::mark_isolated(&mut facts);
        }
        self.queue_state().add_to_facts(&mut facts);

        let ledger = &self.reservations.ledger;
        let gpu_reservations: Vec<GpuReservation> =
            ledger.reservations().chain(self.other_network_reservations.iter().cloned()).collect();
        self.gpus.add_reservations_to_facts(now, &mut facts, &gpu_reservations, ledger.waiting_count());

        // Compare with the published values, not the last sample, so that gradual changes are noticed.
        let published_facts = self.published_facts().unwrap_or_default();
        self.handle_input(now, NodeInput::SampleTaken(facts.to_sample(&published_facts)));
    }

    /// Leaves these labels out of later samples. Returns whether that is a change.
    pub fn omit_labels(&mut self, labels: &[Label]) -> bool {
        std::mem::replace(&mut self.omitted_labels, labels.to_vec()) != labels
    }

    /// The facts that this host last published.
    fn published_facts(&self) -> Option<HostFacts> {
        let last_sample = self.node.last_sample()?;
        let metadata = self.node.advertised_metadata().unwrap_or(&last_sample.slow);
        let (facts, _) = HostFacts::decode(Some(&last_sample.quick), metadata);
        Some(HostFacts { refuses_new_jobs: last_sample.not_offered, ..facts })
    }

    /// What this host reports about its queue and its reserved amounts.
    #[must_use]
    pub fn queue_state(&self) -> QueueState {
        let ledger = &self.reservations.ledger;
        let reserved = ledger.reserved_resources();
        let set_aside = ledger.set_aside_resources();

        QueueState {
            waiting: u32::try_from(ledger.waiting_count()).unwrap_or(u32::MAX),
            set_aside_gpus: ledger.set_aside_gpus(),
            reserved_cpus: reserved.cpus.into(),
            reserved_memory_mib: reserved.memory_mib,
            set_aside_cpus: set_aside.cpus.into(),
            set_aside_memory_mib: set_aside.memory_mib,
        }
    }

    /// Replaces the reservations of other networks on this machine. Their GPUs are not granted, and are published as
    /// reserved.
    pub fn set_other_network_reservations(&mut self, now: Timestamp, reservations: Vec<GpuReservation>) {
        let gpu_mask = reservations.iter().fold(0, |mask, reservation| mask | reservation.gpus);
        self.other_network_reservations = reservations;
        self.update_reservations(now, |endpoint| endpoint.ledger.set_other_network_gpus(now, gpu_mask));
    }

    /// Records a sample from the GPU sensor. Unlike [`Membership::publish_metrics`], it must not be given a cached one.
    pub fn handle_gpu_sample(&mut self, now: Timestamp, sample: &HostFacts, shareable_gpus: Vec<ShareableGpu>) {
        self.update_reservations(now, |endpoint| {
            endpoint.ledger.set_shareable_gpus(shareable_gpus);
            endpoint.ledger.record_gpu_sample(now, (Gpus::all_gpu_mask(sample), Gpus::free_gpu_mask(sample)))
        });
    }

    /// Sends a reservation request and returns the answer, if one has arrived.
    pub fn claim(&mut self, now: Timestamp, outgoing: &OutgoingClaim) -> Option<ClaimAnswer> {
        let local_id = self.node.id();
        let (answer, _) =
            self.update_reservations(now, |endpoint| endpoint.forward_claim(now, local_id, outgoing, None))?;
        Some(answer)
    }

    /// Changes the reservation state and queues the resulting messages.
    pub fn update_reservations<T>(&mut self, now: Timestamp, change: impl FnOnce(&mut ReservationEndpoint) -> T) -> T {
        let result = change(&mut self.reservations);
        for (host, message) in self.reservations.take_outgoing_messages(now, self.node.id()) {
            self.send(Destination::Member(host), message);
        }
        result
    }

    /// The reservation state. The caller runs its timers, because they check local processes.
    #[must_use]
    pub fn reservations(&self) -> &ReservationEndpoint {
        &self.reservations
    }

    /// Returns the reservation events for local subscribers.
    pub fn take_reservation_events(&mut self) -> BTreeSet<SubscriptionTopic> {
        self.reservations.take_events()
    }

    fn handle_non_gossip_request(
        &mut self,
        now: Timestamp,
        local_address: Option<IpAddr>,
        sender: Option<NodeId>,
        message: &Message,
    ) {
        match (sender, message) {
            (Some(sender_id), Message::WakeUp(_) | Message::DetailedClaims(_) | Message::DetailedAnswers(_)) => {
                let reply = self.update_reservations(now, |endpoint| endpoint.receive_message(now, sender_id, message));
                if let Some(message) = reply {
                    let to = Destination::Member(sender_id);
                    self.queue.push_back(QueuedAction::Output(local_address, NodeOutput::Send { to, message }));
                }
            }
            (Some(sender_id), Message::JobList(message)) => {
                self.queue.push_back(QueuedAction::JobList(sender_id, message.clone()))
            }
            (Some(sender_id), Message::Past(backfill)) => {
                self.queue.push_back(QueuedAction::Backfill(sender_id, backfill.clone()))
            }
            _ => {}
        }
    }

    /// The client view of all hosts, including this one, sorted by id.
    #[must_use]
    pub fn hosts(&self, now: Timestamp) -> Vec<HostView> {
        self.node.host_table_rows(now, &[]).iter().map(|row| facts::host_view_from_row(row, now)).collect()
    }

    /// The response to [`IoAction::GenerateSession`].
    pub fn start_session(&mut self, now: Timestamp, keys: SessionKeys) {
        self.session.start_session(now, keys.clone());
        // The new session has dropped the members' pairwise secrets. Adding them again supplies their public keys.
        self.node.members().into_iter().for_each(|member| self.add_member(now, member));
        self.handle_input(now, NodeInput::SessionGenerated(keys));
    }

    /// Applies a reloaded configuration.
    pub fn reload(&mut self, now: Timestamp, keyring: Keyring, allowlist: NetworkList, metadata_body: Body) {
        let key_ids = keyring.key_ids();
        self.session.set_allowlist(allowlist.clone());
        self.session.set_keyring(keyring);
        self.handle_input(
            now,
            NodeInput::Reload { allowed_networks: allowlist, encoded_metadata: metadata_body, key_ids },
        );
    }

    /// Whether the host has no address to advertise. Until it has one, it neither sends nor accepts messages.
    #[must_use]
    pub fn is_messaging_disabled(&self) -> bool {
        self.is_messaging_disabled
    }

    /// See [`Membership::is_messaging_disabled`].
    pub fn set_messaging_disabled(&mut self, is_messaging_disabled: bool) {
        self.is_messaging_disabled = is_messaging_disabled;
    }

    /// Avoids an IP family in which this host gets no replies, although other hosts may. For example, if that is IPv4,
    /// each member that also has an IPv6 address is contacted there. `None` restores the advertised addresses.
    pub fn avoid_address_family(&mut self, now: Timestamp, unresponsive_ip_family: Option<Family>) {
        if self.unresponsive_ip_family != unresponsive_ip_family {
            self.unresponsive_ip_family = unresponsive_ip_family;
            self.node.members().into_iter().for_each(|member| self.add_member(now, member));
        }
    }

    /// Advances the counter to `counter` if that is higher, for tests of session exhaustion.
    pub fn advance_datagram_counter(&mut self, counter: u32) {
        self.session.advance_datagram_counter(counter);
    }

    /// Sends `message` outside the gossip protocol's own rules.
    pub fn send(&mut self, to: Destination, message: Message) {
        self.queue.push_back(QueuedAction::Output(None, NodeOutput::Send { to, message }));
    }

    /// Starts a handshake with member `id`, unless one has been completed.
    pub fn verify_member(&mut self, now: Timestamp, id: NodeId) {
        if !self.session.is_member_verified(id) {
            let hellos = self.session.build_hellos_for_member(now, id);
            self.queue.extend(hellos.map(hello_transmission).map(QueuedAction::Transmission));
        }
    }

    /// Returns the next action, if any.
    pub fn poll(&mut self, now: Timestamp) -> Option<IoAction> {
        self.poll_with_message_transform(now, |_, message| message)
    }

    /// Like [`Membership::poll`], but `transform_message` can rewrite each outgoing message, given this host's id. This
    /// simulates another version.
    pub fn poll_with_message_transform(
        &mut self,
        now: Timestamp,
        transform_message: impl Fn(NodeId, Message) -> Message,
    ) -> Option<IoAction> {
        loop {
            match self.queue.pop_front()? {
                QueuedAction::Transmission(transmission) if !self.is_messaging_disabled => {
                    return Some(IoAction::Transmission(transmission));
                }
                QueuedAction::Transmission(_) => {}
                QueuedAction::SessionExhausted => self.handle_input(now, NodeInput::SessionExhausted),
                QueuedAction::JobList(sender_id, message) => return Some(IoAction::JobList(sender_id, message)),
                QueuedAction::Backfill(sender_id, backfill) => return Some(IoAction::Backfill(sender_id, backfill)),
                QueuedAction::Output(local_address, output) => match output {
                    NodeOutput::Send { .. } | NodeOutput::Hello { .. } if self.is_messaging_disabled => {}
                    NodeOutput::Send { to, message } => {
                        let message = transform_message(self.node.id(), message);
                        if let Some(encrypted) = self.encrypt_message(now, local_address, &to, message) {
                            return Some(IoAction::Transmission(encrypted));
                        }
                    }
                    NodeOutput::Hello { to } => {
                        return Some(IoAction::Transmission(hello_transmission(self.session.hello(now, to))));
                    }
                    NodeOutput::AddMember(member) => self.add_member(now, member),
                    NodeOutput::RemoveMember(id) => self.session.remove_member(id),
                    NodeOutput::ReportForgery(from) => self.session.count_forged_record(from),
                    NodeOutput::TakeSample => return Some(IoAction::SampleMetrics),
                    NodeOutput::GenerateSession => return Some(IoAction::GenerateSession),
                    NodeOutput::Event(event) => return Some(IoAction::Event(event)),
                },
            }
        }
    }

    fn handle_input_at_local_address(&mut self, now: Timestamp, local_address: Option<IpAddr>, input: NodeInput) {
        self.is_leaving |= matches!(input, NodeInput::Leave);
        // Any input is an occasion to send the hellos that are due for messages held in `unsent`.
        for id in self.unsent.take_hosts_needing_hello(now) {
            self.queue.extend(
                self.session.build_hellos_for_member(now, id).map(hello_transmission).map(QueuedAction::Transmission),
            );
        }
        self.node.step(now, input, &mut self.outputs);
        self.queue.extend(self.outputs.drain(..).map(|output| QueuedAction::Output(local_address, output)));
    }

    /// Encrypts `message`. A member's address may have to answer a handshake first. The message then waits in `unsent`,
    /// and this returns the hello, if one is due.
    fn encrypt_message(
        &mut self,
        now: Timestamp,
        local_address: Option<IpAddr>,
        to: &Destination,
        message: Message,
    ) -> Option<Transmission> {
        let encrypted = self.session.seal(now, to, &message)?;
        if let Destination::Member(id) = to
            && !self.is_leaving
            && !self.session.may_send_to_member(*id, &encrypted)
        {
            let should_send_hello = self.unsent.push(now, *id, local_address, message);
            return if should_send_hello {
                self.session.build_hellos_for_member(now, *id).map(hello_transmission)
            } else {
                None
            };
        }

        let source = if message.is_reply() { TransmitSource::Reply(local_address) } else { TransmitSource::NextPort };
        Some(Transmission {
            source,
            to: encrypted.to,
            datagrams: encrypted.datagrams,
            content: TransmitContent::Message(message),
        })
    }

    /// Passes a member to the session layer, with an address in the other IP family if its own family gets no replies.
    fn add_member(&mut self, now: Timestamp, mut member: Member) {
        if self.unresponsive_ip_family == Some(Family::from_address(member.address.ip()))
            && let Some(row) = self.node.row(now, member.id)
            && let Some(other) = row
                .card
                .more_addresses
                .iter()
                .find(|other| self.unresponsive_ip_family != Some(Family::from_address(**other)))
        {
            member.address.set_ip(*other);
        }
        self.session.add_member(now, member);
    }
}

fn hello_transmission(encrypted: EncryptedDatagrams) -> Transmission {
    Transmission {
        source: TransmitSource::NextPort,
        to: encrypted.to,
        datagrams: encrypted.datagrams,
        content: TransmitContent::Hello,
    }
}

fn transmission_action(
    source: TransmitSource,
    to: SocketAddr,
    datagrams: Vec<Vec<u8>>,
    content: TransmitContent,
) -> QueuedAction {
    QueuedAction::Transmission(Transmission { source, to, datagrams, content })
}
