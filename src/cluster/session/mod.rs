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
mod hellos;
mod keyring;
mod lru;
pub mod pairing;
mod pairs;
#[cfg(test)]
mod proptests;
mod rejects;
mod seal;
mod senders;
mod strays;
mod window;

use std::net::{IpAddr, SocketAddr};

use crate::cluster::auth::{SessionKeys, SharedSecret};
use crate::cluster::rate_limit::TokenBucket;
use crate::model::{
    Destination, Member, Message, NetworkList, NodeId, PublicKey, RejectCount, Sender, SessionId, Timestamp,
};
use crate::wire::datagram::{self, DecodeError};
use crate::wire::limits::SEAL_OVERHEAD;
use crate::wire::notice;

use addresses::AddressLimits;
use hellos::{Challenge, Hellos};
use keyring::{Cipher, Key};
use lru::LruMap;
use pairs::{AGREEMENT_RATE, PairKey, challenge_response};
use rejects::Rejects;
use seal::{DatagramKind, Header, Sealer, UNKNOWN_RECEIVER};
use senders::Senders;
use strays::StraySenders;

pub use crate::wire::limits::{DATAGRAM_DEFAULT, DATAGRAM_MAX, DATAGRAM_MIN};
pub use keyring::{KEYS_MAX, KeyError, Keyring, new_key_file};
pub use rejects::Reject;

/// A session is exhausted above this counter, which leaves a million for the change to the next one.
const LAST_COUNTER: u32 = u32::MAX - (1 << 20);

/// The plaintext length of a hello and of a welcome, which is no larger. A hello holds a challenge, and a welcome the
/// hello's counter and the answer. Both end with the public key of the sender's session, or zeros if it has none.
const HELLO_LEN: usize = size_of::<Challenge>() + size_of::<PublicKey>();

/// The content of a decrypted datagram.
#[derive(Clone, Debug, PartialEq)]
pub enum Opened {
    /// A message for the state machine.
    Message {
        /// The sender.
        sender: Sender,
        /// The message.
        message: Message,
    },
    /// A hello. Send `reply`, which is never larger than the request, to its source, from the port and address that
    /// received it.
    Hello {
        /// The encrypted welcome.
        reply: Vec<u8>,
    },
    /// A hello of ours was answered: [`crate::cluster::gossip::Input::WelcomeReceived`].
    Welcome {
        /// The address to which the hello was sent.
        address: SocketAddr,
        /// The session to encrypt for.
        session: SessionId,
        /// The members whose metadata has this address and session.
        verified: Vec<NodeId>,
    },
}

/// Encrypted datagrams and their destination.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sealed {
    /// The destination.
    pub to: SocketAddr,
    /// Each is one UDP payload.
    pub datagrams: Vec<Vec<u8>>,
}

/// Maximum queued notices, a few more than one datagram can cause.
const NOTICES_MAX: usize = 16;

/// One host's encryption state.
#[derive(Clone, Debug)]
pub struct Session {
    keys: SessionKeys,
    sealer: Sealer,
    keyring: Keyring,
    allowlist: NetworkList,
    max_datagram: usize,
    senders: Senders,
    hellos: Hellos,
    addresses: AddressLimits,
    /// The sessions in which addresses without known metadata have responded.
    verified_sessions: LruMap<SocketAddr, SessionId>,
    /// The public keys of peers without known metadata.
    peer_keys: LruMap<SessionId, PairKey>,
    /// Separate limits for members and others, so that a flood of new keys cannot block key agreement with members.
    agreement_budgets: [TokenBucket; 2],
    strays: StraySenders,
    rejects: Rejects,
    notices: Vec<(SocketAddr, Vec<u8>)>,
    /// Another host is using this host's session, with a higher counter.
    is_overtaken: bool,
}

impl Session {
    /// A host that knows no member yet.
    #[must_use]
    pub fn new(
        now: Timestamp,
        network: &str,
        keyring: Keyring,
        allowlist: NetworkList,
        max_datagram: usize,
        keys: impl Into<SessionKeys>,
    ) -> Self {
        let keys = keys.into();
        Self {
            sealer: Sealer::new(network, keys.session()),
            keys,
            keyring,
            allowlist,
            max_datagram: max_datagram.clamp(DATAGRAM_MIN, DATAGRAM_MAX),
            senders: Senders::new(),
            hellos: Hellos::default(),
            addresses: AddressLimits::new(),
            verified_sessions: LruMap::new(addresses::ADDRESSES_MAX),
            peer_keys: LruMap::new(addresses::ADDRESSES_MAX),
            agreement_budgets: [TokenBucket::with_rate(now, AGREEMENT_RATE); 2],
            strays: StraySenders::new(),
            rejects: Rejects::default(),
            notices: Vec::new(),
            is_overtaken: false,
        }
    }

    /// Checks and decrypts one datagram, in the order given in docs/security.md. Rejections are counted.
    pub fn open(&mut self, now: Timestamp, from: SocketAddr, bytes: &[u8]) -> Result<Opened, Reject> {
        let opened = self.check_and_open(now, from, bytes);
        if let Err(reason) = opened {
            self.rejects.record(reason, from.ip());
        }
        opened
    }

    /// Counts a datagram from `from` that was queued too long to be processed.
    pub fn reject_late(&mut self, from: SocketAddr) -> Reject {
        self.rejects.record(Reject::Late, from.ip());
        Reject::Late
    }

    /// Whether the undecryptable `bytes` were encrypted for another session, and a hello to `from` would not amplify
    /// traffic. If so, the caller delivers [`crate::cluster::gossip::Input::StrayDatagram`].
    pub fn should_greet_stray(&mut self, now: Timestamp, from: SocketAddr, bytes: &[u8]) -> bool {
        let is_data = Header::read(bytes).is_ok_and(|header| header.kind == DatagramKind::Data);
        let hellos_len = (SEAL_OVERHEAD + HELLO_LEN) * self.keyring.keys().len();
        is_data && self.strays.allow_reply(now, from.ip(), bytes.len(), hellos_len)
    }

    /// The notices queued since the last call, ready to send, with their destinations. Each tells a peer that one of
    /// its counters was seen before. The peer compares it with its own counter, so a replay is harmless and a session
    /// that another host has used up is detected quickly.
    #[must_use]
    pub fn take_notices(&mut self) -> Vec<(SocketAddr, Vec<u8>)> {
        std::mem::take(&mut self.notices)
    }

    /// Encrypts `message` into as many datagrams as it needs. Returns `None` if the member is unknown, the
    /// amplification limit allows no reply, or this session is exhausted. A reply to a non-member is cut to the amount
    /// received from it.
    pub fn seal(&mut self, now: Timestamp, to: &Destination, message: &Message) -> Option<Sealed> {
        let mut plaintexts = datagram::encode(message, self.max_datagram - SEAL_OVERHEAD);
        let (to, session, key_ids) = match to {
            Destination::Member(id) => {
                let peer = self.senders.member(*id)?;
                (peer.address, peer.session, peer.key_ids().to_vec())
            }
            Destination::Stranger { address, session } => {
                plaintexts.retain(|text| self.addresses.try_spend(address.ip(), SEAL_OVERHEAD + text.len()));
                (*address, *session, self.addresses.key_id(address.ip()).into_iter().collect())
            }
        };
        let secret = self.secret_with(now, session).ok()?;
        let cipher = self.cipher(self.keyring.preferred_key(&key_ids), secret, session);
        let seal = |text: &Vec<u8>| self.sealer.seal(&cipher, DatagramKind::Data, session.get(), text);
        let datagrams: Vec<Vec<u8>> = plaintexts.iter().map_while(seal).collect();
        (!datagrams.is_empty()).then_some(Sealed { to, datagrams })
    }

    /// Hellos for any listener at `to`, one for each of our keys.
    pub fn hello(&mut self, now: Timestamp, to: SocketAddr) -> Sealed {
        let ciphers: Vec<Cipher> = self.keyring.keys().iter().map(Key::cluster_cipher).collect();
        Sealed { to, datagrams: ciphers.iter().filter_map(|cipher| self.seal_hello(cipher, now, to)).collect() }
    }

    /// Whether data for member `id` may be sent to its advertised address: either that address answered our hello in
    /// the member's session, or the data does not exceed what came from there. Otherwise a key holder could direct the
    /// whole network's traffic at any address.
    pub fn may_send(&mut self, id: NodeId, sealed: &Sealed) -> bool {
        let is_verified = self.senders.member(id).is_some_and(|peer| peer.is_verified);
        is_verified || sealed.datagrams.iter().all(|datagram| self.addresses.try_spend(sealed.to.ip(), datagram.len()))
    }

    /// A hello for member `id` with a key that it holds, if the rate limit allows one.
    pub fn hello_to_member(&mut self, now: Timestamp, id: NodeId) -> Option<Sealed> {
        if !self.senders.allow_hello(now, id) {
            return None;
        }
        let peer = self.senders.member(id)?;
        let (to, cipher) = (peer.address, self.keyring.preferred_key(peer.key_ids()).cluster_cipher());
        Some(Sealed { to, datagrams: vec![self.seal_hello(&cipher, now, to)?] })
    }

    /// Adds `member`, or updates its address, session or keys.
    pub fn add_member(&mut self, now: Timestamp, member: Member) {
        let is_verified = self.verified_sessions.get(member.address) == Some(&member.session);
        // Datagrams of its previous session may be in flight, or that session may turn out to be the real one.
        if let Some((session, pair)) = self.senders.previous_pair_key(&member) {
            self.peer_keys.insert(session, pair);
        }
        self.senders.add_member(now, &member, is_verified);
    }

    /// Removes a member.
    pub fn remove_member(&mut self, id: NodeId) {
        self.senders.remove_member(id);
    }

    /// Starts a new session, generated from system entropy. Datagrams for the old one are no longer accepted.
    ///
    /// There is no grace period: a machine restored from a snapshot has outdated replay windows, so captured datagrams
    /// would be accepted again. Repair recovers what is lost until peers learn the new session, and this host's next
    /// message makes them request its metadata.
    pub fn start_session(&mut self, _now: Timestamp, keys: impl Into<SessionKeys>) {
        self.keys = keys.into();
        self.sealer.start_session(self.keys.session());
        self.is_overtaken = false;
        self.verified_sessions.clear();
        self.peer_keys.clear();
        // Those peers do not know the new key, so their credit is useless.
        self.addresses = AddressLimits::new();
        self.senders.clear_windows();
        self.hellos.clear_outstanding();
    }

    /// The public key of the current session, if this host signs its records.
    #[must_use]
    pub fn public_key(&self) -> Option<PublicKey> {
        self.keys.public_key()
    }

    /// Counts a forged record from `from`.
    pub fn count_forged(&mut self, from: IpAddr) {
        self.rejects.record(Reject::Forged, from);
    }

    /// The current session.
    #[must_use]
    pub fn id(&self) -> SessionId {
        self.sealer.session()
    }

    /// Whether the counter or a table is exhausted, or another host has used up the counter at peers. If so, the caller
    /// delivers [`crate::cluster::gossip::Input::SessionExhausted`].
    #[must_use]
    pub fn is_exhausted(&self) -> bool {
        self.sealer.counter().is_none_or(|counter| counter > LAST_COUNTER)
            || self.is_overtaken
            || self.senders.is_full()
    }

    /// Applies a reloaded key file.
    pub fn set_keyring(&mut self, keyring: Keyring) {
        self.keyring = keyring;
    }

    /// Whether the network uses a key file.
    #[must_use]
    pub fn is_keyed(&self) -> bool {
        self.keyring.is_keyed()
    }

    /// Applies a reloaded valid_ips.
    pub fn set_allowlist(&mut self, allowlist: NetworkList) {
        self.allowlist = allowlist;
    }

    /// Rejected datagrams by reason, most frequent first.
    #[must_use]
    pub fn rejects(&self) -> Vec<RejectCount> {
        self.rejects.list()
    }

    /// Advances the counter to `counter` if that is higher, for tests of session exhaustion.
    pub fn skip_to_counter(&mut self, counter: u32) {
        self.sealer.skip_to(counter);
    }

    fn check_and_open(&mut self, now: Timestamp, from: SocketAddr, bytes: &[u8]) -> Result<Opened, Reject> {
        if !self.allowlist.accepts(from.ip()) {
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
        let (cipher, plaintext) = self.unseal(header, None, UNKNOWN_RECEIVER, bytes)?;
        self.hellos.record_answered(tag);
        if !self.addresses.allow_hello(now, from.ip()) {
            return Err(Reject::HelloBudget);
        }
        let challenge = self.store_peer_key(header.session, &plaintext)?;
        let secret = self.secret_with(now, header.session)?;
        let answer = challenge_response(secret, challenge);
        let welcome =
            [&header.counter.to_be_bytes()[..], &answer, &self.keys.public_key().unwrap_or_default()].concat();
        let reply = self.sealer.seal(&cipher, DatagramKind::Welcome, header.session.get(), &welcome);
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
        let [c0, c1, c2, c3, response @ ..] = self.store_peer_key(header.session, &plaintext)?;
        let counter = u32::from_be_bytes([c0, c1, c2, c3]);
        let challenge = self.hellos.challenge(now, counter, from).ok_or(Reject::Unasked)?;
        // A peer that does not really hold that session's key gives a wrong answer.
        if response != challenge_response(self.secret_with(now, header.session)?, challenge) {
            return Err(Reject::Unasked);
        }
        let address = self.hellos.complete(counter).ok_or(Reject::Unasked)?;
        self.addresses.record_welcome(now, from.ip(), header.key_id);
        self.verified_sessions.insert(address, header.session);
        let verified = self.senders.mark_verified(address, header.session);
        Ok(Opened::Welcome { address, session: header.session, verified })
    }

    fn open_data(&mut self, now: Timestamp, from: SocketAddr, header: &Header, bytes: &[u8]) -> Result<Opened, Reject> {
        let Header { session, counter, .. } = *header;
        if self.senders.has_seen(session, counter) {
            return Err(self.reject_repeated_counter(now, from, header, bytes));
        }
        let secret = self.secret_with(now, session)?;
        let (_, plaintext) = self.unseal(header, secret, self.id().get(), bytes)?;
        if let Some(counter) = notice::decode(&plaintext) {
            return Err(self.handle_notice(counter));
        }
        let member = self.senders.owner(now, session, from.ip());
        let is_verified = |id| self.senders.member(id).is_some_and(|peer| peer.session == session && peer.is_verified);
        let is_verified = member.is_some_and(is_verified);
        // An unverified member shares its address's budget with non-members, because members are easy to invent. A
        // non-member over its budget leaves no state, so it cannot evict others from the table.
        if !is_verified && !self.addresses.allow_request(now, from.ip()) {
            return Err(Reject::StrangerBudget);
        }
        if !self.senders.mark(session, counter) {
            return Err(Reject::Crowded);
        }
        match member {
            Some(id) if !self.senders.allow_datagram(now, id) => return Err(Reject::MemberBudget),
            Some(_) if is_verified => {}
            // A member whose session differs from the one in its metadata is answered like a non-member.
            Some(_) | None => self.addresses.record_received(now, from.ip(), bytes.len(), header.key_id),
        }
        let message = datagram::decode(&plaintext).map_err(|error| match error {
            DecodeError::Malformed | DecodeError::OutOfRange => Reject::Malformed,
            DecodeError::UnknownKind => Reject::NewerMessage,
        })?;
        Ok(Opened::Message { sender: Sender { address: from, session, member }, message })
    }
}

impl Session {
    /// A repeated counter is either a replay, or the real owner after another host has used its session.
    fn reject_repeated_counter(&mut self, now: Timestamp, from: SocketAddr, header: &Header, bytes: &[u8]) -> Reject {
        let opened = self.secret_with(now, header.session);
        let opened = opened.and_then(|secret| self.unseal(header, secret, self.id().get(), bytes));
        let Ok((cipher, plaintext)) = opened else { return Reject::Replay };
        // If two hosts have each other's sessions marked as used up, nothing else would get through.
        if let Some(counter) = notice::decode(&plaintext) {
            return self.handle_notice(counter);
        }
        let Some(highest) = self.senders.record_rejected(now, header.session, header.counter) else {
            return Reject::Replay;
        };
        let owner = self.senders.owner(now, header.session, from.ip()).and_then(|id| self.senders.member(id));
        let to = owner.filter(|peer| peer.session == header.session).map(|peer| peer.address);
        let sealed_notice =
            self.sealer.seal(&cipher, DatagramKind::Data, header.session.get(), &notice::encode(highest));
        // A non-member never gets more than it sent.
        let sealed_notice = sealed_notice.filter(|sealed_notice| to.is_some() || sealed_notice.len() <= bytes.len());
        if self.notices.len() < NOTICES_MAX {
            self.notices.extend(sealed_notice.map(|sealed_notice| (to.unwrap_or(from), sealed_notice)));
        }
        Reject::Replay
    }

    /// Handles a notice that a peer has seen `counter` as the highest in this host's session. This host has used only
    /// those below its own counter.
    fn handle_notice(&mut self, counter: u32) -> Reject {
        if self.sealer.counter().is_some_and(|next_counter| counter < next_counter) {
            return Reject::Replay;
        }
        self.is_overtaken = true;
        Reject::Overtaken
    }

    fn seal_hello(&mut self, cipher: &Cipher, now: Timestamp, to: SocketAddr) -> Option<Vec<u8>> {
        let counter = self.sealer.counter()?;
        let derived = self.keys.derive(b"peermon challenge 1", &counter.to_be_bytes());
        let mut challenge = Challenge::default();
        challenge.copy_from_slice(&derived[..size_of::<Challenge>()]);
        self.hellos.record_sent(now, counter, to, challenge);
        let hello = [&challenge[..], &self.keys.public_key().unwrap_or_default()].concat();
        self.sealer.seal(cipher, DatagramKind::Hello, UNKNOWN_RECEIVER, &hello)
    }
}
