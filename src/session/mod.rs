//! The secure transport: keys, authenticated encryption, replay protection and rate limits. This module does no I/O.
//!
//! [`Session::open`] decrypts a datagram or counts the reason for rejecting it. [`Session::seal`] encrypts a message.
//! docs/internals/cryptography.md explains each field and check.
//!
//! # Invariants
//!
//! - A datagram is accepted at most once, and only by the host and session that it was encrypted for. Hellos are the
//!   exception: only replays of the last 4,096 are detected, and a hello has no lasting effect.
//! - A rejected datagram changes only a counter in [`Session::rejects`].
//! - No more bytes are sent to an address than were received from it, unless a member advertises it or it recently
//!   answered a hello. [`Session::may_send`] checks an advertised address.
//! - All tables are bounded. Together they take at most about 15 MiB.
//! - Keys never appear in errors or debug output.

mod addresses;
mod budget;
mod hellos;
mod keyring;
#[cfg(test)]
mod laws;
pub mod pairing;
mod pairs;
mod recent;
mod rejects;
mod seal;
mod senders;
mod strays;
mod window;

use std::net::{IpAddr, SocketAddr};

use crate::authentic::{SessionKeys, SharedSecret};
use crate::model::{
    Destination, Member, Message, NetworkList, NodeId, PublicKey, RejectCount, Sender, SessionId, Timestamp,
};
use crate::wire::datagram::{self, DecodeError};
use crate::wire::limits::SEAL_OVERHEAD;
use crate::wire::notice;

use addresses::Addresses;
use budget::TokenBucket;
use hellos::{Challenge, Hellos};
use keyring::{Cipher, Key};
use pairs::{AGREEMENTS, PairKey, answer};
use recent::Recent;
use rejects::Rejects;
use seal::{DatagramKind, Header, NOBODY, Sealer};
use senders::Senders;
use strays::Strays;

pub use crate::wire::limits::{DATAGRAM_DEFAULT, DATAGRAM_MAX, DATAGRAM_MIN};
pub use keyring::{KEYS_MAX, KeyError, Keyring, new_key_file};
pub use rejects::Reject;

/// A session is spent above this counter: a million are left until the next one has begun.
const LAST_COUNTER: u32 = u32::MAX - (1 << 20);

/// Plaintext of a hello and of a welcome, which is no longer than its question: a challenge, or the counter of the hello and the
/// answer to it; and the public key of the sender's session. All zero is none.
const HELLO: usize = size_of::<Challenge>() + size_of::<PublicKey>();

/// What was in a datagram that opened.
#[derive(Clone, Debug, PartialEq)]
pub enum Opened {
    /// For the state machine.
    Message {
        /// Who sent it.
        sender: Sender,
        /// What it says.
        message: Message,
    },
    /// Somebody asks for this host's session: send `reply` (never longer than the question) to where it
    /// came from, from the port and address that were asked.
    Hello {
        /// The sealed welcome.
        reply: Vec<u8>,
    },
    /// A hello of ours was answered: [`crate::gossip::Input::Welcomed`].
    Welcome {
        /// Who answered: the address that was asked.
        address: SocketAddr,
        /// The session to seal for.
        session: SessionId,
        /// Members whose cards say that they are there, in that session.
        proven: Vec<NodeId>,
    },
}

/// Sealed datagrams and where they go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sealed {
    /// Where they go.
    pub to: SocketAddr,
    /// Each is one UDP payload.
    pub datagrams: Vec<Vec<u8>>,
}

/// Notices that wait to be sent: as many as one datagram can bring about, and some.
const NOTICES_MAX: usize = 16;

/// Everything about one host's sealing.
#[derive(Clone, Debug)]
pub struct Session {
    keys: SessionKeys,
    sealer: Sealer,
    keyring: Keyring,
    valid: NetworkList,
    max_datagram: usize,
    senders: Senders,
    hellos: Hellos,
    addresses: Addresses,
    /// In which session addresses answered, whose card is not here yet.
    answered: Recent<SocketAddr, SessionId>,
    /// The keys of those whose card is not here yet.
    met: Recent<SessionId, PairKey>,
    /// With members, and with others: who comes with ever new keys keeps no members apart.
    agreements: [TokenBucket; 2],
    strays: Strays,
    rejects: Rejects,
    notices: Vec<(SocketAddr, Vec<u8>)>,
    /// Somebody else speaks in this host's session, and further than this host.
    is_overtaken: bool,
}

impl Session {
    /// A host that knows no member yet.
    #[must_use]
    pub fn new(
        now: Timestamp,
        network: &str,
        keyring: Keyring,
        valid: NetworkList,
        max_datagram: usize,
        keys: impl Into<SessionKeys>,
    ) -> Self {
        let keys = keys.into();
        Self {
            sealer: Sealer::new(network, keys.session()),
            keys,
            keyring,
            valid,
            max_datagram: max_datagram.clamp(DATAGRAM_MIN, DATAGRAM_MAX),
            senders: Senders::new(),
            hellos: Hellos::default(),
            addresses: Addresses::new(),
            answered: Recent::new(addresses::ADDRESSES_MAX),
            met: Recent::new(addresses::ADDRESSES_MAX),
            agreements: [TokenBucket::full(now, AGREEMENTS); 2],
            strays: Strays::new(),
            rejects: Rejects::default(),
            notices: Vec::new(),
            is_overtaken: false,
        }
    }

    /// Checks and opens one datagram, in the order of docs/security.md. A refusal is counted.
    pub fn open(&mut self, now: Timestamp, from: SocketAddr, bytes: &[u8]) -> Result<Opened, Reject> {
        let opened = self.check(now, from, bytes);
        if let Err(reason) = opened {
            self.rejects.count(reason, from.ip());
        }
        opened
    }

    /// A datagram from `from` came too late to be looked at.
    pub fn refuse_late(&mut self, from: SocketAddr) -> Reject {
        self.rejects.count(Reject::Late, from.ip());
        Reject::Late
    }

    /// Whether `bytes`, which did not open, were sealed for another session, and a hello to `from` would not be more
    /// than came from there: [`crate::gossip::Input::Strayed`] is due.
    pub fn take_stray(&mut self, now: Timestamp, from: SocketAddr, bytes: &[u8]) -> bool {
        let is_data = Header::read(bytes).is_ok_and(|header| header.kind == DatagramKind::Data);
        let hellos = (SEAL_OVERHEAD + HELLO) * self.keyring.keys().len();
        is_data && self.strays.take(now, from.ip(), bytes.len(), hellos)
    }

    /// What this host's sealing has to say to that of others since the last call, and where it goes: "a counter of yours
    /// came here before". To be sent as it is; whoever reads it compares with its own counter, so a copy of an old
    /// datagram is no harm, and a session that somebody else has spent is found out in a moment.
    #[must_use]
    pub fn notices(&mut self) -> Vec<(SocketAddr, Vec<u8>)> {
        std::mem::take(&mut self.notices)
    }

    /// Seals `message`, as many datagrams as it takes. `None`: that member is not (or no longer) known, or
    /// nothing of an answer may go where its question came from, or this session has come to its end. An
    /// answer to a stranger loses those datagrams that are more than came from there.
    pub fn seal(&mut self, now: Timestamp, to: &Destination, message: &Message) -> Option<Sealed> {
        let mut plaintexts = datagram::encode(message, self.max_datagram - SEAL_OVERHEAD);
        let (to, session, key_ids) = match to {
            Destination::Member(id) => {
                let peer = self.senders.member(*id)?;
                (peer.address, peer.session, peer.key_ids().to_vec())
            }
            Destination::Stranger { address, session } => {
                plaintexts.retain(|text| self.addresses.spend(address.ip(), SEAL_OVERHEAD + text.len()));
                (*address, *session, self.addresses.key_id(address.ip()).into_iter().collect())
            }
        };
        let secret = self.secret_with(now, session).ok()?;
        let with = self.cipher(self.keyring.for_holder_of(&key_ids), secret, session);
        let seal = |text: &Vec<u8>| self.sealer.seal(&with, DatagramKind::Data, session.get(), text);
        let datagrams: Vec<Vec<u8>> = plaintexts.iter().map_while(seal).collect();
        (!datagrams.is_empty()).then_some(Sealed { to, datagrams })
    }

    /// Hellos to whoever listens at `to`: one for each key of ours.
    pub fn hello(&mut self, now: Timestamp, to: SocketAddr) -> Sealed {
        let with: Vec<Cipher> = self.keyring.keys().iter().map(Key::for_all).collect();
        Sealed { to, datagrams: with.iter().filter_map(|with| self.seal_hello(with, now, to)).collect() }
    }

    /// Whether what is sealed for the member `id` may go to where its card says that it is: a hello of ours was answered
    /// there in its session, or no more goes there than came from there. Whoever holds the key could else point the whole
    /// network at anybody.
    pub fn may_send(&mut self, id: NodeId, sealed: &Sealed) -> bool {
        let is_proven = self.senders.member(id).is_some_and(|peer| peer.is_proven);
        is_proven || sealed.datagrams.iter().all(|datagram| self.addresses.spend(sealed.to.ip(), datagram.len()))
    }

    /// A hello to the member `id`, where it may be greeted now, with a key that it holds.
    pub fn greet(&mut self, now: Timestamp, id: NodeId) -> Option<Sealed> {
        if !self.senders.may_greet(now, id) {
            return None;
        }
        let peer = self.senders.member(id)?;
        let (to, with) = (peer.address, self.keyring.for_holder_of(peer.key_ids()).for_all());
        Some(Sealed { to, datagrams: vec![self.seal_hello(&with, now, to)?] })
    }

    /// From now on `member` is one, or its address, session or keys changed.
    pub fn admit(&mut self, now: Timestamp, member: Member) {
        let is_proven = self.answered.get(member.address) == Some(&member.session);
        // What it says in the session before is under way, or it is the right one after all.
        if let Some((session, pair)) = self.senders.pairing_before(&member) {
            self.met.insert(session, pair);
        }
        self.senders.admit(now, &member, is_proven);
    }

    /// From now on it is not.
    pub fn dismiss(&mut self, id: NodeId) {
        self.senders.dismiss(id);
    }

    /// This host begins a new session, drawn from the system's entropy; the old one no longer opens.
    ///
    /// There is no time of grace. A machine restored from a snapshot has lost the windows of the old session
    /// since, so what was captured would open again. What is lost until the others know the new session is
    /// asked for again: whatever this host says next makes them ask for its card.
    pub fn begin(&mut self, _now: Timestamp, keys: impl Into<SessionKeys>) {
        self.keys = keys.into();
        self.sealer.begin(self.keys.session());
        self.is_overtaken = false;
        self.answered.clear();
        self.met.clear();
        // Nobody there knows the new key: what was saved up for them would open nowhere.
        self.addresses = Addresses::new();
        self.senders.forget_heard();
        self.hellos.forget_asked();
    }

    /// The public key of the session in which this host seals, where it proves what it says.
    #[must_use]
    pub fn public_key(&self) -> Option<PublicKey> {
        self.keys.public()
    }

    /// Somebody at `from` said in another's name what that one did not say.
    pub fn note_forged(&mut self, from: IpAddr) {
        self.rejects.count(Reject::Forged, from);
    }

    /// The session in which this host seals now.
    #[must_use]
    pub fn id(&self) -> SessionId {
        self.sealer.session()
    }

    /// The counter or a table is used up, or somebody else has used up the counter at other hosts:
    /// [`crate::gossip::Input::SessionSpent`] is due.
    #[must_use]
    pub fn is_spent(&self) -> bool {
        self.sealer.counter().is_none_or(|counter| counter > LAST_COUNTER)
            || self.is_overtaken
            || self.senders.is_full()
    }

    /// The key file was read again.
    pub fn set_keyring(&mut self, keyring: Keyring) {
        self.keyring = keyring;
    }

    /// Whether a key file closes the network.
    #[must_use]
    pub fn is_keyed(&self) -> bool {
        self.keyring.is_keyed()
    }

    /// valid_ips was read again.
    pub fn set_valid(&mut self, valid: NetworkList) {
        self.valid = valid;
    }

    /// Refused datagrams by reason, most frequent first.
    #[must_use]
    pub fn rejects(&self) -> Vec<RejectCount> {
        self.rejects.list()
    }

    /// Goes on with `counter`, where that is higher than the next: what a long life does. For tests of the
    /// end of a session.
    pub fn skip_to_counter(&mut self, counter: u32) {
        self.sealer.skip_to(counter);
    }

    fn check(&mut self, now: Timestamp, from: SocketAddr, bytes: &[u8]) -> Result<Opened, Reject> {
        if !self.valid.accepts(from.ip()) {
            return Err(Reject::Address);
        }
        let header = Header::read(bytes)?;
        if self.keyring.with_id(header.key_id).next().is_none() {
            return Err(Reject::UnknownKey);
        }
        if header.session == self.id() {
            return Err(Reject::OwnSession);
        }
        match header.kind {
            DatagramKind::Hello => self.open_hello(now, from, &header, bytes),
            DatagramKind::Welcome => self.open_welcome(now, from, &header, bytes),
            DatagramKind::Data => self.open_data(now, from, &header, bytes),
        }
    }

    fn open_hello(
        &mut self,
        now: Timestamp,
        from: SocketAddr,
        header: &Header,
        bytes: &[u8],
    ) -> Result<Opened, Reject> {
        let tag = *bytes.last_chunk().ok_or(Reject::NotOurs)?;
        if self.hellos.has_answered(tag) {
            return Err(Reject::Replay);
        }
        let (with, plaintext) = self.unseal(header, None, NOBODY, bytes)?;
        self.hellos.remember(tag);
        if !self.addresses.take_hello(now, from.ip()) {
            return Err(Reject::HelloBudget);
        }
        let challenge = self.meet(header.session, &plaintext)?;
        let secret = self.secret_with(now, header.session)?;
        let answer = answer(secret, challenge);
        let welcome = [&header.counter.to_be_bytes()[..], &answer, &self.keys.public().unwrap_or_default()].concat();
        let reply = self.sealer.seal(&with, DatagramKind::Welcome, header.session.get(), &welcome);
        reply.map(|reply| Opened::Hello { reply }).ok_or(Reject::Crowded)
    }

    fn open_welcome(
        &mut self,
        now: Timestamp,
        from: SocketAddr,
        header: &Header,
        bytes: &[u8],
    ) -> Result<Opened, Reject> {
        let (_, plaintext) = self.unseal(header, None, self.id().get(), bytes)?;
        let [c0, c1, c2, c3, given @ ..] = self.meet(header.session, &plaintext)?;
        let counter = u32::from_be_bytes([c0, c1, c2, c3]);
        let challenge = self.hellos.challenge(now, counter, from).ok_or(Reject::Unasked)?;
        // Who only says that it has that session's key answers something else.
        if given != answer(self.secret_with(now, header.session)?, challenge) {
            return Err(Reject::Unasked);
        }
        let address = self.hellos.take(counter).ok_or(Reject::Unasked)?;
        self.addresses.welcome(now, from.ip(), header.key_id);
        self.answered.insert(address, header.session);
        let proven = self.senders.prove(address, header.session);
        Ok(Opened::Welcome { address, session: header.session, proven })
    }

    fn open_data(&mut self, now: Timestamp, from: SocketAddr, header: &Header, bytes: &[u8]) -> Result<Opened, Reject> {
        let Header { session, counter, .. } = *header;
        if self.senders.has_seen(session, counter) {
            return Err(self.refuse_counter(now, from, header, bytes));
        }
        let secret = self.secret_with(now, session)?;
        let (_, plaintext) = self.unseal(header, secret, self.id().get(), bytes)?;
        if let Some(counter) = notice::decode(&plaintext) {
            return Err(self.take_notice(counter));
        }
        let member = self.senders.owner(now, session, from.ip());
        let is_proven = |id| self.senders.member(id).is_some_and(|peer| peer.session == session && peer.is_proven);
        let is_proven = member.is_some_and(is_proven);
        // Whoever has answered no hello shares the budget of its address with the strangers there: members are easily invented. A
        // stranger over its budget leaves no mark, so that it can't push others out of the table.
        if !is_proven && !self.addresses.take_question(now, from.ip()) {
            return Err(Reject::StrangerBudget);
        }
        if !self.senders.mark(session, counter) {
            return Err(Reject::Crowded);
        }
        match member {
            Some(id) if !self.senders.take_budget(now, id) => return Err(Reject::MemberBudget),
            Some(_) if is_proven => {}
            // A member in another session than its card's is answered as a stranger is.
            Some(_) | None => self.addresses.receive(now, from.ip(), bytes.len(), header.key_id),
        }
        let message = datagram::decode(&plaintext).map_err(|error| match error {
            DecodeError::Malformed | DecodeError::OutOfRange => Reject::Malformed,
            DecodeError::UnknownKind => Reject::NewerMessage,
        })?;
        Ok(Opened::Message { sender: Sender { address: from, session, member }, message })
    }
}

impl Session {
    /// A counter that came before is a copy, or its owner's own word after somebody else spoke in that session.
    fn refuse_counter(&mut self, now: Timestamp, from: SocketAddr, header: &Header, bytes: &[u8]) -> Reject {
        let opened = self.secret_with(now, header.session);
        let opened = opened.and_then(|secret| self.unseal(header, secret, self.id().get(), bytes));
        let Ok((with, plaintext)) = opened else { return Reject::Replay };
        // Where two hosts' sessions are spent at each other, nothing else would come through.
        if let Some(counter) = notice::decode(&plaintext) {
            return self.take_notice(counter);
        }
        let Some(highest) = self.senders.refuse(now, header.session, header.counter) else { return Reject::Replay };
        let owner = self.senders.owner(now, header.session, from.ip()).and_then(|id| self.senders.member(id));
        let to = owner.filter(|peer| peer.session == header.session).map(|peer| peer.address);
        let told = self.sealer.seal(&with, DatagramKind::Data, header.session.get(), &notice::encode(highest));
        // No stranger gets more than came.
        let told = told.filter(|told| to.is_some() || told.len() <= bytes.len());
        if self.notices.len() < NOTICES_MAX {
            self.notices.extend(told.map(|told| (to.unwrap_or(from), told)));
        }
        Reject::Replay
    }

    /// Somebody holds `counter` as the highest of this host's session. This host has used only those below its own.
    fn take_notice(&mut self, counter: u32) -> Reject {
        if self.sealer.counter().is_some_and(|own| counter < own) {
            return Reject::Replay;
        }
        self.is_overtaken = true;
        Reject::Overtaken
    }

    fn seal_hello(&mut self, with: &Cipher, now: Timestamp, to: SocketAddr) -> Option<Vec<u8>> {
        let counter = self.sealer.counter()?;
        let drawn = self.keys.derive(b"peermon challenge 1", &counter.to_be_bytes());
        let mut challenge = Challenge::default();
        challenge.copy_from_slice(&drawn[..size_of::<Challenge>()]);
        self.hellos.ask(now, counter, to, challenge);
        let hello = [&challenge[..], &self.keys.public().unwrap_or_default()].concat();
        self.sealer.seal(with, DatagramKind::Hello, NOBODY, &hello)
    }
}
