//! Combines the gossip state machine ([`Node`]) with the secure transport ([`Session`]). This module does no I/O.
//!
//! Like quinn-proto's `Endpoint`, it takes datagrams and timer events and returns actions. The daemon and each
//! simulated host drive it from an event loop:
//!
//! ```text
//! receive(now, from, to, lag, bytes)   handle a datagram
//! step(now, input)                     handle another event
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
use crate::cluster::gossip::{Event, Identity, Input, Node, Output, Settings};
use crate::cluster::session::{Keyring, Opened, Reject, Sealed, Session};
use crate::facts::{self, GpuPublisher, GpuReservation, Gpus, HostFacts};
use crate::model::{
    Body, Claim, ClaimAnswer, Destination, Family, HostView, Member, Message, NetworkList, NodeId, PastTalk, Timestamp,
};

use crate::model::reservation::Topic;
use crate::scheduler::reservation::endpoint::Endpoint;
use unsent::UnsentMessages;

/// A datagram that was queued for longer is dropped: this process was stopped, and repair will fetch the contents
/// again.
const LAG_MAX: Duration = Duration::from_secs(1);

/// The values that the I/O layer supplies at each start.
#[derive(Clone, Debug)]
pub struct Life {
    /// The session keys, from system entropy.
    pub keys: SessionKeys,
    /// The Unix time, as a hint for the incarnation.
    pub wall_seconds: u64,
    /// The random seed, from system entropy.
    pub seed: u64,
}

/// The result of receiving a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Receipt {
    /// It was encrypted for this host and was decrypted.
    Ours,
    /// A hello, which any listener at this address may answer.
    Hello,
    /// It was rejected and counted in [`Session::rejects`].
    Refused(Reject),
}

/// An action for the I/O layer.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Send datagrams.
    Transmit(Transmit),
    /// Sample this host's metrics and respond with [`Membership::publish`].
    Measure,
    /// Generate a session from system entropy and respond with [`Membership::begin`].
    DrawSession,
    /// Log an event.
    Event(Event),
    /// A history backfill message arrived. History is kept outside the membership; reply with [`Membership::speak`].
    Past(NodeId, PastTalk),
}

/// Encrypted datagrams to send.
#[derive(Clone, Debug, PartialEq)]
pub struct Transmit {
    /// The source port and address.
    pub source: Source,
    /// The destination.
    pub to: SocketAddr,
    /// Each is one UDP payload.
    pub datagrams: Vec<Vec<u8>>,
    /// What they contain.
    pub content: Content,
}

/// The source of outgoing datagrams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// A reply, sent from the port and, if known, the address that received the request.
    Asked(Option<IpAddr>),
    /// An unsolicited message, sent from the next port up.
    Above,
}

/// The content of outgoing datagrams.
#[derive(Clone, Debug, PartialEq)]
pub enum Content {
    /// A gossip message.
    Message(Message),
    /// A hello, which starts a handshake.
    Hello,
    /// The response to a hello.
    Welcome,
    /// A notice that a counter was reused; see [`Session::notices`].
    Notice,
}

/// An entry in the action queue.
#[derive(Clone, Debug)]
enum Todo {
    Transmit(Transmit),
    /// An output of the state machine, with the local address that received the request.
    Output(Option<IpAddr>, Output),
    /// The session is exhausted.
    LeaveSession,
    Past(NodeId, PastTalk),
}

/// One host's part in the network.
#[derive(Clone, Debug)]
pub struct Membership {
    node: Node,
    session: Session,
    todo: VecDeque<Todo>,
    held: UnsentMessages,
    /// The outputs of the current step.
    outputs: Vec<Output>,
    is_mute: bool,
    /// Whether the host is leaving, so that no message can wait for a handshake.
    is_leaving: bool,
    silent: Option<Family>,
    reservations: Endpoint,
    gpus: GpuPublisher,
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
        life: Life,
    ) -> Self {
        let Life { keys, wall_seconds, seed } = life;
        let session = Session::new(now, network, keyring, settings.valid.clone(), settings.max_datagram, keys.clone());
        let node = Node::new(now, settings, identity, keys, wall_seconds, seed);
        Self {
            node,
            session,
            todo: VecDeque::new(),
            held: UnsentMessages::default(),
            outputs: Vec::new(),
            is_mute: false,
            is_leaving: false,
            silent: None,
            reservations: Endpoint::new(now),
            gpus: GpuPublisher::default(),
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
        self.held.due().into_iter().fold(self.node.next_deadline(), Timestamp::min)
    }

    /// Handles the deadline. Receive all queued datagrams first, so that they are not mistaken for silence.
    pub fn tick(&mut self, now: Timestamp) {
        self.step(now, Input::Tick);
    }

    /// Handles a datagram from `from` to a local address, which was queued in the socket for `lag`.
    pub fn receive(
        &mut self,
        now: Timestamp,
        from: SocketAddr,
        to: Option<IpAddr>,
        lag: Duration,
        bytes: &[u8],
    ) -> Receipt {
        if lag > LAG_MAX {
            return Receipt::Refused(self.session.refuse_late(from));
        }
        let opened = self.session.open(now, from, bytes);
        let (spent, notices) = (self.session.is_spent(), self.session.notices());
        if self.is_mute {
            return match opened {
                Ok(Opened::Message { .. } | Opened::Welcome { .. }) => Receipt::Ours,
                Ok(Opened::Hello { .. }) => Receipt::Hello,
                Err(reason) => Receipt::Refused(reason),
            };
        }
        let notice = |(to, notice)| transmit(Source::Above, to, vec![notice], Content::Notice);
        self.todo.extend(notices.into_iter().map(notice));
        let receipt = match opened {
            Ok(Opened::Message { sender, message }) => {
                self.take_question(now, to, sender.member, &message);
                self.step_asked(now, to, Input::Received { sender, lag, message });
                Receipt::Ours
            }
            Ok(Opened::Welcome { address, session, proven }) => {
                self.step_asked(now, to, Input::Welcomed { address, session });
                for id in proven {
                    let ready = self.held.take(now, id).into_iter();
                    let send = |message| Output::Send { to: Destination::Member(id), message };
                    self.todo.extend(ready.map(|(asked, message)| Todo::Output(asked, send(message))));
                }
                Receipt::Ours
            }
            Ok(Opened::Hello { reply }) => {
                self.todo.push_back(transmit(Source::Asked(to), from, vec![reply], Content::Welcome));
                Receipt::Hello
            }
            Err(reason) => {
                if reason == Reject::DoesNotOpen && self.session.take_stray(now, from, bytes) {
                    self.step(now, Input::Strayed { from });
                }
                Receipt::Refused(reason)
            }
        };
        if spent {
            self.todo.push_back(Todo::LeaveSession);
        }
        receipt
    }

    /// Handles any other input.
    pub fn step(&mut self, now: Timestamp, input: Input) {
        self.step_asked(now, None, input);
    }

    /// The response to [`Action::Measure`]: this host's metrics. Labels and version come from its identity.
    pub fn publish(&mut self, now: Timestamp, read: &HostFacts) {
        let (HostFacts { labels, software, .. }, _) = HostFacts::heard(None, self.node.as_set());
        let mut facts = HostFacts { labels, software, ..read.clone() };
        let ledger = &self.reservations.ledger;
        let reserved =
            ledger.reserved().map(|(gpus, since, user)| GpuReservation { gpus, since, user: user.map(str::to_owned) });
        self.gpus.publish(now, &mut facts, &reserved.collect::<Vec<_>>(), ledger.waiting());
        let told = self.node.said().map(|said| {
            // Compare with the published values, not the last sample, so that gradual changes are noticed.
            let (told, _) = HostFacts::heard(Some(&said.quick), self.node.on_card().unwrap_or(&said.slow));
            HostFacts { not_offered: said.not_offered, ..told }
        });
        self.step(now, Input::Measured(facts.statement(&told.unwrap_or_default())));
    }

    /// Records a sample from the GPU sensor. Unlike [`Membership::publish`], it must not be given a cached one.
    pub fn observe_gpus(&mut self, now: Timestamp, sample: &HostFacts) {
        self.reserve(now, |endpoint| endpoint.ledger.observe(now, Gpus::places(sample)));
    }

    /// Sends a claim to `host` and returns the answer, if one has arrived.
    pub fn claim(&mut self, now: Timestamp, host: NodeId, claim: Claim) -> Option<ClaimAnswer> {
        let own = self.node.id();
        self.reserve(now, |endpoint| endpoint.claim(now, own, host, claim, None))
    }

    /// Changes the reservation state and queues the resulting messages.
    pub fn reserve<T>(&mut self, now: Timestamp, change: impl FnOnce(&mut Endpoint) -> T) -> T {
        let result = change(&mut self.reservations);
        for (host, message) in self.reservations.flush(now, self.node.id()) {
            self.speak(Destination::Member(host), message);
        }
        result
    }

    /// The reservation state. The caller runs its timers, because they check local processes.
    #[must_use]
    pub fn reservations(&self) -> &Endpoint {
        &self.reservations
    }

    /// Returns the reservation events for local subscribers.
    pub fn take_reservation_events(&mut self) -> BTreeSet<Topic> {
        self.reservations.take_events()
    }

    /// Handles the requests that are not part of gossip.
    fn take_question(&mut self, now: Timestamp, asked: Option<IpAddr>, sender: Option<NodeId>, message: &Message) {
        match (sender, message) {
            (Some(by), Message::Claim(claim)) => {
                let answer = self.reserve(now, |endpoint| endpoint.ledger.answer(now, by, *claim));
                let message = Message::Claimed { request: claim.request, answer };
                self.todo.push_back(Todo::Output(asked, Output::Send { to: Destination::Member(by), message }));
            }
            (Some(by), Message::Claimed { request, answer }) => {
                self.reservations.receive_answer(by, *request, *answer);
            }
            (Some(by), Message::Past(talk)) => self.todo.push_back(Todo::Past(by, talk.clone())),
            _ => {}
        }
    }

    /// The client view of all hosts, including this one, sorted by id.
    #[must_use]
    pub fn hosts(&self, now: Timestamp) -> Vec<HostView> {
        self.node.rows(now, &[]).iter().map(|row| facts::view(row, now)).collect()
    }

    /// The response to [`Action::DrawSession`].
    pub fn begin(&mut self, now: Timestamp, keys: SessionKeys) {
        self.session.begin(now, keys.clone());
        self.node.members().into_iter().for_each(|member| self.admit(now, member));
        self.step(now, Input::SessionDrawn(keys));
    }

    /// Applies a reloaded configuration.
    pub fn reload(&mut self, now: Timestamp, keyring: Keyring, valid: NetworkList, slow: Body) {
        let key_ids = keyring.key_ids();
        self.session.set_valid(valid.clone());
        self.session.set_keyring(keyring);
        self.step(now, Input::Reload { valid, slow, key_ids });
    }

    /// Whether the host has no address to advertise. Until it has one, it neither sends nor accepts messages.
    #[must_use]
    pub fn is_mute(&self) -> bool {
        self.is_mute
    }

    /// See [`Membership::is_mute`].
    pub fn set_mute(&mut self, is_mute: bool) {
        self.is_mute = is_mute;
    }

    /// Switches to members' addresses in the other family, where they have one, because this host gets no replies in
    /// the current one. Other hosts may still reach each other in it.
    pub fn avoid(&mut self, now: Timestamp, silent: Option<Family>) {
        if self.silent != silent {
            self.silent = silent;
            self.node.members().into_iter().for_each(|member| self.admit(now, member));
        }
    }

    /// Advances the counter to `counter` if that is higher, for tests of session exhaustion.
    pub fn skip_to_counter(&mut self, counter: u32) {
        self.session.skip_to_counter(counter);
    }

    /// Sends `message` outside the gossip protocol's own rules.
    pub fn speak(&mut self, to: Destination, message: Message) {
        self.todo.push_back(Todo::Output(None, Output::Send { to, message }));
    }

    /// Returns the next action, if any.
    pub fn poll(&mut self, now: Timestamp) -> Option<Action> {
        self.poll_saying(now, |_, message| message)
    }

    /// Like [`Membership::poll`], but `say` can rewrite each outgoing message, given this host's id. This simulates
    /// another version.
    pub fn poll_saying(&mut self, now: Timestamp, say: impl Fn(NodeId, Message) -> Message) -> Option<Action> {
        loop {
            match self.todo.pop_front()? {
                Todo::Transmit(transmit) if !self.is_mute => return Some(Action::Transmit(transmit)),
                Todo::Transmit(_) => {}
                Todo::LeaveSession => self.step(now, Input::SessionSpent),
                Todo::Past(by, talk) => return Some(Action::Past(by, talk)),
                Todo::Output(asked, output) => match output {
                    Output::Send { .. } | Output::Hello { .. } if self.is_mute => {}
                    Output::Send { to, message } => {
                        let message = say(self.node.id(), message);
                        if let Some(sealed) = self.seal(now, asked, &to, message) {
                            return Some(Action::Transmit(sealed));
                        }
                    }
                    Output::Hello { to } => return Some(Action::Transmit(hello(self.session.hello(now, to)))),
                    Output::Admit(member) => self.admit(now, member),
                    Output::Dismiss(id) => self.session.dismiss(id),
                    Output::Forged(from) => self.session.note_forged(from),
                    Output::Measure => return Some(Action::Measure),
                    Output::DrawSession => return Some(Action::DrawSession),
                    Output::Event(event) => return Some(Action::Event(event)),
                },
            }
        }
    }

    fn step_asked(&mut self, now: Timestamp, asked: Option<IpAddr>, input: Input) {
        self.is_leaving |= matches!(input, Input::Leave);
        for id in self.held.take_due(now) {
            self.todo.extend(self.session.greet(now, id).map(hello).map(Todo::Transmit));
        }
        self.node.step(now, input, &mut self.outputs);
        self.todo.extend(self.outputs.drain(..).map(|output| Todo::Output(asked, output)));
    }

    fn seal(&mut self, now: Timestamp, asked: Option<IpAddr>, to: &Destination, message: Message) -> Option<Transmit> {
        let sealed = self.session.seal(now, to, &message)?;
        if let Destination::Member(id) = to
            && !self.is_leaving
            && !self.session.may_send(*id, &sealed)
        {
            let is_due = self.held.push(now, *id, asked, message);
            return if is_due { self.session.greet(now, *id).map(hello) } else { None };
        }
        let source = if message.is_answer() { Source::Asked(asked) } else { Source::Above };
        Some(Transmit { source, to: sealed.to, datagrams: sealed.datagrams, content: Content::Message(message) })
    }

    /// Passes a member and its address to the session layer.
    fn admit(&mut self, now: Timestamp, mut member: Member) {
        if self.silent == Some(Family::of(member.address.ip()))
            && let Some(row) = self.node.row(now, member.id)
            && let Some(other) = row.card.more_addresses.iter().find(|other| self.silent != Some(Family::of(**other)))
        {
            member.address.set_ip(*other);
        }
        self.session.admit(now, member);
    }
}

fn hello(sealed: Sealed) -> Transmit {
    Transmit { source: Source::Above, to: sealed.to, datagrams: sealed.datagrams, content: Content::Hello }
}

fn transmit(source: Source, to: SocketAddr, datagrams: Vec<Vec<u8>>, content: Content) -> Todo {
    Todo::Transmit(Transmit { source, to, datagrams, content })
}
