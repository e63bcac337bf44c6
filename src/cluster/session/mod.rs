//! The secure transport: keys, authenticated encryption, replay protection and rate limits. This module does no I/O.
//!
//! [`Session::decrypt_incoming`] decrypts a datagram or counts the reason for rejecting it. [`Session::seal`] encrypts a message.
//! docs/internals/cryptography.md explains each field and check.
//!
//! A *session* is a daemon's identity for encryption, which is new at every start. Each datagram carries its sender's
//! session and a counter, and is encrypted for the receiver's session. A sender learns that session from gossiped
//! metadata or in a handshake: it sends a *hello* with a challenge, and gets a *welcome* with the answer. A *member* is
//! a peer whose metadata we hold.
//!
//! Hellos and welcomes are encrypted with the cluster key. If both sessions have a key pair, the key for data also
//! depends on their shared secret. `shared_secret_with` (in `pairs`) computes it on first use, and fails if the peer's
//! public key is unknown or a rate limit is reached.
//!
//! # Invariants
//!
//! - A datagram is accepted at most once, and only by the host and session that it was encrypted for. Hellos are the
//!   exception: only replays of the last 4,096 are detected, and a hello has no lasting effect.
//! - A datagram that fails authentication is counted in [`Session::reject_counts`], and changes no replay window.
//! - No more bytes are sent to an address than were received from it, unless a member advertises it or it recently
//!   answered a hello. [`Session::may_send_to_member`] checks an advertised address.
//! - All tables are bounded. Together they take at most about 15 MiB.
//! - Keys never appear in errors or debug output.

mod addresses;
mod hellos;
mod keyring;
pub mod pairing;
mod pairs;
#[cfg(test)]
mod proptests;
mod rejects;
mod seal;
mod senders;
mod strays;
#[cfg(test)]
mod tests;
mod window;

use std::net::{IpAddr, SocketAddr};

use lru::LruCache;

use crate::cluster::auth::{SessionKeys, SharedSecret};
use crate::cluster::rate_limit::TokenBucket;
use crate::model::{
    Destination, Member, Message, NetworkList, NodeId, PublicKey, RejectCount, Sender, SessionId, Timestamp,
};
use crate::wire::datagram::{self, DecodeError};
use crate::wire::limits::ENCRYPTION_OVERHEAD;
use crate::wire::notice;

use addresses::AddressLimits;
use hellos::{Challenge, HelloTracker};
use keyring::{Cipher, Key};
use pairs::{KEY_AGREEMENT_RATE, PairwiseKeyCache, PairwiseKeyState, challenge_response};
use rejects::RejectCounters;
use seal::{DatagramEncryptor, DatagramKind, Header, UNKNOWN_RECEIVER};
use senders::SenderTable;
use strays::UnauthenticatedSenders;

pub use crate::wire::limits::{DATAGRAM_LEN_DEFAULT, DATAGRAM_LEN_MAX, DATAGRAM_LEN_MIN};
pub use keyring::{KEYS_MAX, KeyError, Keyring, format_key_file};
pub use rejects::RejectReason;

/// A session is exhausted above this counter, which leaves a million for the change to the next one.
const COUNTER_EXHAUSTION_THRESHOLD: u32 = u32::MAX - (1 << 20);

/// The plaintext length of a hello and of a welcome, which is no larger. A hello holds a challenge, and a welcome the
/// hello's counter and the answer. Both end with the public key of the sender's session, or zeros if it has none.
const HELLO_LEN: usize = size_of::<Challenge>() + size_of::<PublicKey>();

/// The content of a decrypted datagram.
#[derive(Clone, Debug, PartialEq)]
pub enum DecryptedDatagram {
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
    /// A hello of ours was answered: [`crate::cluster::gossip::NodeInput::WelcomeReceived`].
    Welcome {
        /// The address to which the hello was sent.
        address: SocketAddr,
        /// The session to encrypt for.
        session: SessionId,
        /// The members whose metadata has this address and session.
        verified_members: Vec<NodeId>,
    },
}

/// Encrypted datagrams and their destination.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncryptedDatagrams {
    /// The destination.
    pub to: SocketAddr,
    /// Each is one UDP payload.
    pub datagrams: Vec<Vec<u8>>,
}

/// Maximum queued notices, a few more than one datagram can cause.
const REPLAY_NOTICES_MAX: usize = 16;

/// One host's encryption state.
#[derive(Clone, Debug)]
pub struct Session {
    keys: SessionKeys,
    encryptor: DatagramEncryptor,
    keyring: Keyring,
    allowlist: NetworkList,
    max_datagram_bytes: usize,
    senders: SenderTable,
    hellos: HelloTracker,
    addresses: AddressLimits,
    /// The sessions in which addresses without known metadata have responded.
    verified_sessions: LruCache<SocketAddr, SessionId>,
    /// The public keys of peers without known metadata.
    peer_keys: LruCache<SessionId, PairwiseKeyState>,
    key_cache: PairwiseKeyCache,
    /// Separate limits for members and others, so that a flood of new keys cannot block key agreement with members.
    member_agreement_rate_limit: TokenBucket,
    non_member_agreement_rate_limit: TokenBucket,
    stale_session_senders: UnauthenticatedSenders,
    refused_senders: UnauthenticatedSenders,
    reject_counts: RejectCounters,
    replay_notices: Vec<(SocketAddr, Vec<u8>)>,
    /// Another host is using this host's session, with a higher counter.
    is_session_used_by_other_host: bool,
}

impl Session {
    /// A host that knows no member yet.
    #[must_use]
    pub fn new(
        now: Timestamp,
        network: &str,
        keyring: Keyring,
        allowlist: NetworkList,
        max_datagram_bytes: usize,
        keys: impl Into<SessionKeys>,
    ) -> Self {
        let keys = keys.into();
        Self {
            encryptor: DatagramEncryptor::new(network, keys.session()),
            keys,
            keyring,
            allowlist,
            max_datagram_bytes: max_datagram_bytes.clamp(DATAGRAM_LEN_MIN, DATAGRAM_LEN_MAX),
            senders: SenderTable::new(),
            hellos: HelloTracker::default(),
            addresses: AddressLimits::new(),
            verified_sessions: LruCache::sparse(addresses::TRACKED_ADDRESSES_MAX),
            peer_keys: LruCache::sparse(addresses::TRACKED_ADDRESSES_MAX),
            key_cache: PairwiseKeyCache::default(),
            member_agreement_rate_limit: TokenBucket::with_rate(now, KEY_AGREEMENT_RATE),
            non_member_agreement_rate_limit: TokenBucket::with_rate(now, KEY_AGREEMENT_RATE),
            stale_session_senders: UnauthenticatedSenders::new(),
            refused_senders: UnauthenticatedSenders::new(),
            reject_counts: RejectCounters::default(),
            replay_notices: Vec::new(),
            is_session_used_by_other_host: false,
        }
    }

    /// Checks and decrypts one datagram, in the order given in peermon-status(1). Rejections are counted.
    pub fn decrypt_incoming(
        &mut self,
        now: Timestamp,
        from: SocketAddr,
        bytes: &[u8],
    ) -> Result<DecryptedDatagram, RejectReason> {
        let decrypted = self.validate_and_decrypt(now, from, bytes);
        if let Err(reason) = decrypted {
            self.reject_counts.record(reason, from.ip());
        }
        decrypted
    }

    /// Counts a datagram from `from` that was queued too long to be processed.
    pub fn reject_delayed_datagram(&mut self, from: SocketAddr) -> RejectReason {
        self.reject_counts.record(RejectReason::Late, from.ip());
        RejectReason::Late
    }

    /// Whether the undecryptable `bytes` were encrypted for another session, and a hello to `from` would not amplify
    /// traffic. If so, the caller delivers [`crate::cluster::gossip::NodeInput::UndecryptableDatagram`].
    pub fn should_send_hello_to_stale_peer(&mut self, now: Timestamp, from: SocketAddr, bytes: &[u8]) -> bool {
        let is_data = Header::read(bytes).is_ok_and(|header| header.kind == DatagramKind::Data);
        let hellos_len = (ENCRYPTION_OVERHEAD + HELLO_LEN) * self.keyring.keys().len();
        is_data && self.stale_session_senders.allow_reply(now, from.ip(), bytes.len(), hellos_len)
    }

    /// The reply to the undecryptable `bytes`, if they are a hello and the rate limit allows one. This *refusal* shows the
    /// sender that a daemon of another network runs here. It is a welcome, which no host ever answers.
    pub fn refuse_hello(&mut self, now: Timestamp, from: SocketAddr, bytes: &[u8]) -> Option<Vec<u8>> {
        let header = Header::read(bytes).ok()?;
        if header.kind != DatagramKind::Hello {
            return None;
        }
        let refusal = header.refusal(self.id());
        self.refused_senders.allow_reply(now, from.ip(), bytes.len(), refusal.len()).then_some(refusal)
    }

    /// Whether the header of `bytes` is that of a welcome.
    #[must_use]
    pub fn is_welcome(bytes: &[u8]) -> bool {
        Header::read(bytes).is_ok_and(|header| header.kind == DatagramKind::Welcome)
    }

    /// Returns the queued notices, ready to send, with their destinations.
    ///
    /// A *notice* answers a datagram that was rejected as a replay, and holds the highest counter seen in its session.
    /// If the peer has not reached that counter, it learns that another host is using its session.
    #[must_use]
    pub fn take_replay_notices(&mut self) -> Vec<(SocketAddr, Vec<u8>)> {
        std::mem::take(&mut self.replay_notices)
    }

    /// Encrypts `message` into as many datagrams as it needs. Returns `None` if the member is unknown, the
    /// amplification limit allows no reply, or this session is exhausted. A reply to a non-member is cut to the amount
    /// received from it.
    pub fn seal(&mut self, now: Timestamp, to: &Destination, message: &Message) -> Option<EncryptedDatagrams> {
        let mut plaintexts = datagram::encode(message, self.max_datagram_bytes - ENCRYPTION_OVERHEAD);
        let (to, session, key_ids) = match to {
            Destination::Member(id) => {
                let peer = self.senders.member(*id)?;
                (peer.address, peer.session, peer.key_ids().to_vec())
            }
            Destination::Stranger { address, session } => {
                plaintexts.retain(|text| {
                    self.addresses.try_consume_allowance(address.ip(), ENCRYPTION_OVERHEAD + text.len())
                });
                (*address, *session, self.addresses.key_id(address.ip()).into_iter().collect())
            }
        };

        let secret = self.shared_secret_with(now, session).ok()?;
        let cipher = self.key_cache.cipher(self.keyring.preferred_key(&key_ids), secret, self.id(), session);
        let seal = |text: &Vec<u8>| self.encryptor.encrypt_datagram(&cipher, DatagramKind::Data, session.get(), text);
        let datagrams: Vec<Vec<u8>> = plaintexts.iter().map_while(seal).collect();
        (!datagrams.is_empty()).then_some(EncryptedDatagrams { to, datagrams })
    }

    /// Hellos for any listener at `to`, one for each of our keys.
    pub fn hello(&mut self, now: Timestamp, to: SocketAddr) -> EncryptedDatagrams {
        let ciphers: Vec<Cipher> = self.keyring.keys().iter().map(Key::cluster_cipher).collect();
        EncryptedDatagrams {
            to,
            datagrams: ciphers.iter().filter_map(|cipher| self.encrypt_hello(cipher, now, to)).collect(),
        }
    }

    /// Whether data for member `id` may be sent to its advertised address: either that address answered our hello in
    /// the member's session, or the data does not exceed what came from there. Otherwise a key holder could direct the
    /// whole network's traffic at any address.
    pub fn may_send_to_member(&mut self, id: NodeId, encrypted: &EncryptedDatagrams) -> bool {
        self.is_member_verified(id)
            || encrypted
                .datagrams
                .iter()
                .all(|datagram| self.addresses.try_consume_allowance(encrypted.to.ip(), datagram.len()))
    }

    /// Whether the address of member `id` has answered a hello in the member's session.
    #[must_use]
    pub fn is_member_verified(&self, id: NodeId) -> bool {
        self.senders.member(id).is_some_and(|peer| peer.is_verified)
    }

    /// A hello for member `id` with a key that it holds, if the rate limit allows one.
    pub fn build_hellos_for_member(&mut self, now: Timestamp, id: NodeId) -> Option<EncryptedDatagrams> {
        if !self.senders.allow_hello(now, id) {
            return None;
        }

        let peer = self.senders.member(id)?;
        let to = peer.address;
        let cipher = self.keyring.preferred_key(peer.key_ids()).cluster_cipher();
        Some(EncryptedDatagrams { to, datagrams: vec![self.encrypt_hello(&cipher, now, to)?] })
    }

    /// Adds `member`, or updates its address, session or keys.
    pub fn add_member(&mut self, now: Timestamp, member: Member) {
        let is_verified = self.verified_sessions.peek(&member.address) == Some(&member.session);
        // Datagrams of its previous session may be in flight, or that session may turn out to be the real one.
        if let Some((session, pair)) = self.senders.previous_pairwise_key(&member) {
            self.peer_keys.put(session, pair);
        }
        self.senders.add_member(now, &member, is_verified);
    }

    /// Removes a member.
    pub fn remove_member(&mut self, id: NodeId) {
        self.senders.remove_member(id);
    }

    /// Starts a new session, generated from system entropy. Datagrams for the old one are no longer accepted.
    ///
    /// There is no grace period, because a machine restored from a snapshot would accept replays of the datagrams that
    /// it has forgotten.
    ///
    /// Peers learn the new session from this host's metadata, which they request after its next message. Gossip later
    /// fetches what was lost meanwhile.
    pub fn start_session(&mut self, _now: Timestamp, keys: impl Into<SessionKeys>) {
        self.key_cache = PairwiseKeyCache::default();
        self.keys = keys.into();
        self.encryptor.start_session(self.keys.session());
        self.is_session_used_by_other_host = false;
        self.verified_sessions.clear();
        self.peer_keys.clear();
        // Reset the reply limits of non-members. They do not know the new key, so they could not decrypt a reply.
        self.addresses = AddressLimits::new();
        self.senders.clear_replay_windows();
        self.hellos.clear_outstanding();
    }

    /// The public key of the current session, if this host signs its records.
    #[must_use]
    pub fn public_key(&self) -> Option<PublicKey> {
        self.keys.public_key()
    }

    /// Counts a forged record from `from`.
    pub fn count_forged_record(&mut self, from: IpAddr) {
        self.reject_counts.record(RejectReason::Forged, from);
    }

    /// The current session.
    #[must_use]
    pub fn id(&self) -> SessionId {
        self.encryptor.session()
    }

    /// Whether a new session is needed: the counter is nearly used up, the table of senders is full, or another host is
    /// using this session. If so, the caller delivers [`crate::cluster::gossip::NodeInput::SessionExhausted`].
    #[must_use]
    pub fn is_counter_exhausted(&self) -> bool {
        self.encryptor.counter().is_none_or(|counter| counter > COUNTER_EXHAUSTION_THRESHOLD)
            || self.is_session_used_by_other_host
            || self.senders.is_session_table_full()
    }

    /// Applies a reloaded key file.
    pub fn set_keyring(&mut self, keyring: Keyring) {
        self.keyring = keyring;
        self.key_cache = PairwiseKeyCache::default();
    }

    /// Whether the network uses a key file.
    #[must_use]
    pub fn uses_cluster_key(&self) -> bool {
        self.keyring.has_secret_key()
    }

    /// Applies a reloaded valid_ips.
    pub fn set_allowlist(&mut self, allowlist: NetworkList) {
        self.allowlist = allowlist;
    }

    /// Rejected datagrams by reason, most frequent first.
    #[must_use]
    pub fn reject_counts(&self) -> Vec<RejectCount> {
        self.reject_counts.list()
    }

    /// Advances the counter to `counter` if that is higher, for tests of session exhaustion.
    pub fn advance_datagram_counter(&mut self, counter: u32) {
        self.encryptor.advance_datagram_counter(counter);
    }

    fn validate_and_decrypt(
        &mut self,
        now: Timestamp,
        from: SocketAddr,
        bytes: &[u8],
    ) -> Result<DecryptedDatagram, RejectReason> {
        if !self.allowlist.accepts(from.ip()) {
            return Err(RejectReason::Address);
        }

        let header = Header::read(bytes)?;
        if self.keyring.keys_with_id(header.key_id).next().is_none() {
            return Err(RejectReason::UnknownKey);
        }
        if header.session == self.id() {
            return Err(RejectReason::OwnSession);
        }

        match header.kind {
            DatagramKind::Hello => self.decrypt_hello(now, from, &header, bytes),
            DatagramKind::Welcome => self.decrypt_hello_reply(now, from, &header, bytes),
            DatagramKind::Data => self.decrypt_data(now, from, &header, bytes),
        }
    }

    fn decrypt_hello(
        &mut self,
        now: Timestamp,
        from: SocketAddr,
        header: &Header,
        bytes: &[u8],
    ) -> Result<DecryptedDatagram, RejectReason> {
        let tag = *bytes.last_chunk().ok_or(RejectReason::NotPeermon)?;
        if self.hellos.has_answered(tag) {
            return Err(RejectReason::Replay);
        }

        let (cipher, plaintext) = self.decrypt_datagram(header, None, UNKNOWN_RECEIVER, bytes)?;
        self.hellos.record_answered(tag);
        if !self.addresses.allow_hello(now, from.ip()) {
            return Err(RejectReason::HelloRateLimit);
        }

        // `store_peer_key` checks the public key against the session, and returns the bytes before that key.
        let challenge = self.store_peer_key(header.session, &plaintext)?;
        let secret = self.shared_secret_with(now, header.session)?;
        let answer = challenge_response(secret, challenge);

        let reply_plaintext =
            [&header.counter.to_be_bytes()[..], &answer, &self.keys.public_key().unwrap_or_default()].concat();
        let reply =
            self.encryptor.encrypt_datagram(&cipher, DatagramKind::Welcome, header.session.get(), &reply_plaintext);
        reply.map(|reply| DecryptedDatagram::Hello { reply }).ok_or(RejectReason::SessionTableFull)
    }

    fn decrypt_hello_reply(
        &mut self,
        now: Timestamp,
        from: SocketAddr,
        header: &Header,
        bytes: &[u8],
    ) -> Result<DecryptedDatagram, RejectReason> {
        let (_, plaintext) = self.decrypt_datagram(header, None, self.id().get(), bytes)?;
        let [c0, c1, c2, c3, response @ ..] = self.store_peer_key(header.session, &plaintext)?;
        let counter = u32::from_be_bytes([c0, c1, c2, c3]);

        let challenge = self.hellos.challenge(now, counter, from).ok_or(RejectReason::UnsolicitedWelcome)?;
        // A peer that does not really hold that session's key gives a wrong answer.
        if response != challenge_response(self.shared_secret_with(now, header.session)?, challenge) {
            return Err(RejectReason::UnsolicitedWelcome);
        }

        let address = self.hellos.complete_handshake(counter).ok_or(RejectReason::UnsolicitedWelcome)?;
        self.addresses.record_hello_reply(now, from.ip(), header.key_id);
        self.verified_sessions.put(address, header.session);
        let verified_members = self.senders.mark_verified(address, header.session);
        Ok(DecryptedDatagram::Welcome { address, session: header.session, verified_members })
    }

    fn decrypt_data(
        &mut self,
        now: Timestamp,
        from: SocketAddr,
        header: &Header,
        bytes: &[u8],
    ) -> Result<DecryptedDatagram, RejectReason> {
        let Header { session, counter, .. } = *header;
        if self.senders.has_seen(session, counter) {
            return Err(self.reject_repeated_counter(now, from, header, bytes));
        }

        let secret = self.shared_secret_with(now, session)?;
        let (_, plaintext) = self.decrypt_datagram(header, secret, self.id().get(), bytes)?;
        if let Some(counter) = notice::decode(&plaintext) {
            return Err(self.handle_replay_notice(counter));
        }

        let member = self.senders.session_owner(now, session, from.ip());
        let is_verified = |id| self.senders.member(id).is_some_and(|peer| peer.session == session && peer.is_verified);
        let is_verified = member.is_some_and(is_verified);

        // Limit all senders but verified members by their address, because members are easy to invent. Do this before
        // recording the counter, so that a sender over its limit cannot evict others from the table.
        if !is_verified && !self.addresses.allow_request(now, from.ip()) {
            return Err(RejectReason::NonMemberRateLimit);
        }
        if !self.senders.record_counter(session, counter) {
            return Err(RejectReason::SessionTableFull);
        }

        // Every member also has its own rate limit. For any sender but a verified member, count the bytes received,
        // which limit the size of our replies.
        match member {
            Some(id) if !self.senders.allow_datagram(now, id) => return Err(RejectReason::MemberRateLimit),
            Some(_) if is_verified => {}
            // A member whose session differs from the one in its metadata is answered like a non-member.
            Some(_) | None => self.addresses.record_received(now, from.ip(), bytes.len(), header.key_id),
        }

        let message = datagram::decode(&plaintext).map_err(|error| match error {
            DecodeError::Malformed | DecodeError::OutOfRange => RejectReason::Malformed,
            DecodeError::UnknownKind => RejectReason::UnknownMessageType,
        })?;
        Ok(DecryptedDatagram::Message { sender: Sender { address: from, session, member }, message })
    }
}

impl Session {
    /// Rejects a datagram whose counter was already seen. If it is authentic and not just a network duplicate, another
    /// host may have used the sender's session, so the sender gets a notice.
    fn reject_repeated_counter(
        &mut self,
        now: Timestamp,
        from: SocketAddr,
        header: &Header,
        bytes: &[u8],
    ) -> RejectReason {
        let decrypted = self.shared_secret_with(now, header.session);
        let decrypted = decrypted.and_then(|secret| self.decrypt_datagram(header, secret, self.id().get(), bytes));
        let Ok((cipher, plaintext)) = decrypted else { return RejectReason::Replay };

        // Accept a notice even with a repeated counter. Two hosts may each reject all of the other's counters, and
        // nothing else would then get through.
        if let Some(counter) = notice::decode(&plaintext) {
            return self.handle_replay_notice(counter);
        }
        let Some(highest_counter) = self.senders.record_rejected_counter(now, header.session, header.counter) else {
            return RejectReason::Replay;
        };

        let owner = self.senders.session_owner(now, header.session, from.ip()).and_then(|id| self.senders.member(id));
        let to = owner.filter(|peer| peer.session == header.session).map(|peer| peer.address);
        let encrypted_notice = self.encryptor.encrypt_datagram(
            &cipher,
            DatagramKind::Data,
            header.session.get(),
            &notice::encode(highest_counter),
        );

        // A non-member never gets more than it sent.
        if let Some(encrypted_notice) = encrypted_notice
            && (to.is_some() || encrypted_notice.len() <= bytes.len())
            && self.replay_notices.len() < REPLAY_NOTICES_MAX
        {
            self.replay_notices.push((to.unwrap_or(from), encrypted_notice));
        }
        RejectReason::Replay
    }

    /// Handles a notice that a peer has seen `counter` as the highest in this host's session. If this host has not
    /// reached that counter yet, another host is using the session.
    fn handle_replay_notice(&mut self, counter: u32) -> RejectReason {
        if self.encryptor.counter().is_some_and(|next_counter| counter < next_counter) {
            return RejectReason::Replay;
        }
        self.is_session_used_by_other_host = true;
        RejectReason::SessionUsedElsewhere
    }

    fn encrypt_hello(&mut self, cipher: &Cipher, now: Timestamp, to: SocketAddr) -> Option<Vec<u8>> {
        let counter = self.encryptor.counter()?;
        let derived_key = self.keys.derive_key(b"peermon challenge 1", &counter.to_be_bytes());
        let mut challenge = Challenge::default();
        challenge.copy_from_slice(&derived_key[..size_of::<Challenge>()]);
        self.hellos.record_sent(now, counter, to, challenge);
        let hello = [&challenge[..], &self.keys.public_key().unwrap_or_default()].concat();
        self.encryptor.encrypt_datagram(cipher, DatagramKind::Hello, UNKNOWN_RECEIVER, &hello)
    }
}
