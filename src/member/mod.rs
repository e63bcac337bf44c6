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

mod held;
#[cfg(test)]
mod laws;

use std::collections::{BTreeSet, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use crate::authentic::SessionKeys;
use crate::facts::{self, GpuPublisher, GpuReservation, Gpus, HostFacts};
use crate::gossip::{Event, Identity, Input, Node, Output, Settings};
use crate::model::{
    Body, Claim, ClaimAnswer, Destination, Family, HostView, Member, Message, NetworkList, NodeId, PastTalk, Timestamp,
};
use crate::session::{Keyring, Opened, Reject, Sealed, Session};

use crate::reservation::endpoint::Endpoint;
use crate::reservation::protocol::Topic;
use held::UnsentMessages;

/// A datagram that lay in the socket for longer is dropped: this process was stopped, and what is in it is asked for again.
const LAG_MAX: Duration = Duration::from_secs(1);

/// What the shell draws and reads for each start.
#[derive(Clone, Debug)]
pub struct Life {
    /// From the system's entropy.
    pub keys: SessionKeys,
    /// Seconds since 1970: a hint for the incarnation.
    pub wall_seconds: u64,
    /// From the system's entropy.
    pub seed: u64,
}

/// What became of a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Receipt {
    /// It was sealed for this host alone, and opened.
    Ours,
    /// A hello, which whoever listens here may answer.
    Hello,
    /// It is counted in [`Session::rejects`].
    Refused(Reject),
}

/// What the shell is to do.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Send datagrams.
    Transmit(Transmit),
    /// Read this host's load and answer with [`Membership::publish`].
    Measure,
    /// Draw a session from the system's entropy, and answer with [`Membership::begin`].
    DrawSession,
    /// Tell the operator.
    Event(Event),
    /// A member speaks of the last day. What is remembered is no part of the membership: [`Membership::speak`] answers it.
    Past(NodeId, PastTalk),
}

/// Datagrams, sealed.
#[derive(Clone, Debug, PartialEq)]
pub struct Transmit {
    /// From which port and address they leave.
    pub source: Source,
    /// Where they go.
    pub to: SocketAddr,
    /// Each is one UDP payload.
    pub datagrams: Vec<Vec<u8>>,
    /// What was sealed.
    pub content: Content,
}

/// From where datagrams leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// An answer: from the port that was asked, and from the address that was, where it is known.
    Asked(Option<IpAddr>),
    /// What nobody asked for: from the port above.
    Above,
}

/// What is in datagrams that leave.
#[derive(Clone, Debug, PartialEq)]
pub enum Content {
    /// What the state machine says.
    Message(Message),
    /// "Who listens there?"
    Hello,
    /// The answer to that.
    Welcome,
    /// "A counter of yours came here before": [`Session::notices`].
    Notice,
}

/// What is to be done, in this order.
#[derive(Clone, Debug)]
enum Todo {
    Transmit(Transmit),
    /// The state machine wants it; beside it the address of ours that was asked.
    Output(Option<IpAddr>, Output),
    /// The session was found to be spent.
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
    /// Of the step at hand.
    outputs: Vec<Output>,
    is_mute: bool,
    /// It says goodbye: nothing can wait for an answer any more.
    is_leaving: bool,
    silent: Option<Family>,
    reservations: Endpoint,
    gpus: GpuPublisher,
}

impl Membership {
    /// A host that knows nobody, in the network of that name.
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

    /// What it knows.
    #[must_use]
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// How it seals.
    #[must_use]
    pub fn session(&self) -> &Session {
        &self.session
    }

    /// When [`Membership::tick`] is wanted at the latest.
    #[must_use]
    pub fn deadline(&self) -> Timestamp {
        self.held.due().into_iter().fold(self.node.next_deadline(), Timestamp::min)
    }

    /// The deadline has come. What has arrived by now is to be received before: what lies in a socket is no silence.
    pub fn tick(&mut self, now: Timestamp) {
        self.step(now, Input::Tick);
    }

    /// A datagram came from `from` to that address of ours, and lay in the socket for `lag`.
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

    /// Anything else happened.
    pub fn step(&mut self, now: Timestamp, input: Input) {
        self.step_asked(now, None, input);
    }

    /// The answer to [`Action::Measure`]: this host's figures. Labels and software are those of its identity.
    pub fn publish(&mut self, now: Timestamp, read: &HostFacts) {
        let (HostFacts { labels, software, .. }, _) = HostFacts::heard(None, self.node.as_set());
        let mut facts = HostFacts { labels, software, ..read.clone() };
        let ledger = &self.reservations.ledger;
        let reserved =
            ledger.reserved().map(|(gpus, since, user)| GpuReservation { gpus, since, user: user.map(str::to_owned) });
        self.gpus.publish(now, &mut facts, &reserved.collect::<Vec<_>>(), ledger.waiting());
        let told = self.node.said().map(|said| {
            // What changes little by little is compared with what others have, not with the last reading.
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

    /// What is no gossip: a host is asked for something by another one.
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

    /// All hosts, this one included, in order of ids, as a client is shown them.
    #[must_use]
    pub fn hosts(&self, now: Timestamp) -> Vec<HostView> {
        self.node.rows(now, &[]).iter().map(|row| facts::view(row, now)).collect()
    }

    /// The answer to [`Action::DrawSession`].
    pub fn begin(&mut self, now: Timestamp, keys: SessionKeys) {
        self.session.begin(now, keys.clone());
        self.node.members().into_iter().for_each(|member| self.admit(now, member));
        self.step(now, Input::SessionDrawn(keys));
    }

    /// Files were read again.
    pub fn reload(&mut self, now: Timestamp, keyring: Keyring, valid: NetworkList, slow: Body) {
        let key_ids = keyring.key_ids();
        self.session.set_valid(valid.clone());
        self.session.set_keyring(keyring);
        self.step(now, Input::Reload { valid, slow, key_ids });
    }

    /// Whether it has no address that others could be told: until it has, it says nothing and takes nothing in.
    #[must_use]
    pub fn is_mute(&self) -> bool {
        self.is_mute
    }

    /// See [`Membership::is_mute`].
    pub fn set_mute(&mut self, is_mute: bool) {
        self.is_mute = is_mute;
    }

    /// From now on members are spoken to in the other family, as long as they have an address there: in this one nobody
    /// answers this host. Others may reach each other there all the same.
    pub fn avoid(&mut self, now: Timestamp, silent: Option<Family>) {
        if self.silent != silent {
            self.silent = silent;
            self.node.members().into_iter().for_each(|member| self.admit(now, member));
        }
    }

    /// Goes on with `counter`, where that is higher than the next: what a long life does. For tests of the end of a session.
    pub fn skip_to_counter(&mut self, counter: u32) {
        self.session.skip_to_counter(counter);
    }

    /// Says `message` besides what its rules say.
    pub fn speak(&mut self, to: Destination, message: Message) {
        self.todo.push_back(Todo::Output(None, Output::Send { to, message }));
    }

    /// What is to be done next; nothing, until something happens.
    pub fn poll(&mut self, now: Timestamp) -> Option<Action> {
        self.poll_saying(now, |_, message| message)
    }

    /// As [`Membership::poll`], for a host of another version: `say` has the last word on what this one (the id) says.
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

    /// Tells the sealing of a member, and of where it is reached.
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
