//! Pairwise secrets between hosts, and the exchange of their public keys in the handshake.
//!
//! Every host has the cluster key, so data between two hosts is encrypted with a *pairwise key* that also depends on
//! their X25519 secret. The secret is computed on first use. If either host has no key pair, they use the cluster key
//! alone.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use sha2::{Digest, Sha256};

use super::hellos::Challenge;
use super::keyring::{Cipher, Key, PairwiseKey};
use super::rejects::RejectReason;
use super::seal::Header;
use super::{Session, SharedSecret};
use crate::cluster::rate_limit::Rate;
use crate::model::{PublicKey, SessionId, Timestamp};

/// The rate limit for key agreements: a burst, then 500 a second, which is a fortieth of a CPU. In a cold start of two
/// thousand hosts, each meets all others in the first seconds, which takes a tenth of a CPU second.
pub(super) const KEY_AGREEMENT_RATE: Rate = Rate { burst: 2_048, refill_interval: Duration::from_millis(2) };

/// The state of the pairwise secret with a host that has a public key.
#[derive(Clone, Copy, Debug)]
pub(super) enum PairwiseKeyState {
    /// The secret has not been computed yet; this is the peer's key.
    Pending(PublicKey),
    Agreed(SharedSecret),
}

/// Enough for all hosts of most labs. A full cache is emptied.
const CACHED_KEYS_MAX: usize = 512;

/// Recent pairwise keys, by the peer's session and the cluster key's id. Deriving one costs more than decrypting a
/// datagram. It is valid for one local session and one keyring.
#[derive(Clone, Default)]
pub(super) struct PairwiseKeyCache(BTreeMap<(SessionId, u8), PairwiseKey>);

impl PairwiseKeyCache {
    pub fn cipher(&mut self, key: &Key, secret: Option<SharedSecret>, local: SessionId, peer: SessionId) -> Cipher {
        let Some(secret) = secret else { return key.cluster_cipher() };
        if self.0.len() >= CACHED_KEYS_MAX {
            self.0.clear();
        }
        self.0.entry((peer, key.id())).or_insert_with(|| key.pairwise_key(&secret, [local, peer])).cipher()
    }
}

impl fmt::Debug for PairwiseKeyCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PairwiseKeyCache").finish_non_exhaustive()
    }
}

impl Session {
    /// Stores the public key in a hello (the handshake request) or welcome (its reply), which must match its session.
    /// Returns the rest of the plaintext: a hello's challenge, or a welcome's counter and answer.
    pub(super) fn store_peer_key(&mut self, session: SessionId, plaintext: &[u8]) -> Result<Challenge, RejectReason> {
        let (challenge, key) = plaintext.split_first_chunk().ok_or(RejectReason::Malformed)?;
        let key: PublicKey = key.try_into().map_err(|_| RejectReason::Malformed)?;
        // A host without a key pair sends the default key. Any other derives its session id from its public key.
        let has_key = key != PublicKey::default();
        if has_key != session.has_key() || has_key && SessionId::from_public_key(&key) != session {
            return Err(RejectReason::Malformed);
        }

        // `senders` has the keys of *members*, the peers whose metadata is known, and `peer_keys` those of all others.
        // A key that either already has is left alone, so that a computed secret is kept.
        if has_key && self.senders.pairwise_key_mut(session).is_none() && self.peer_keys.get_mut(&session).is_none() {
            self.peer_keys.put(session, PairwiseKeyState::Pending(key));
        }
        Ok(*challenge)
    }

    /// The secret shared with the owner of `session`, or none if either side has no key. Fails if the key is not known
    /// yet or the rate limit is reached.
    pub(super) fn shared_secret_with(
        &mut self,
        now: Timestamp,
        session: SessionId,
    ) -> Result<Option<SharedSecret>, RejectReason> {
        if !self.id().has_key() || !session.has_key() {
            return Ok(None);
        }

        let (key_state, agreement_rate_limit) = match self.senders.pairwise_key_mut(session) {
            Some(key_state) => (key_state, &mut self.member_agreement_rate_limit),
            None => (
                self.peer_keys.get_mut(&session).ok_or(RejectReason::DecryptionFailed)?,
                &mut self.non_member_agreement_rate_limit,
            ),
        };
        let key = match key_state {
            PairwiseKeyState::Agreed(secret) => return Ok(Some(*secret)),
            PairwiseKeyState::Pending(key) => key,
        };

        if !agreement_rate_limit.try_take(now) {
            return Err(RejectReason::NonMemberRateLimit);
        }
        let secret = self.keys.shared_secret(key).ok_or(RejectReason::Malformed)?;
        *key_state = PairwiseKeyState::Agreed(secret);
        // The cache is not indexed by the secret, so drop any keys that were derived for this session earlier.
        for key in self.keyring.keys() {
            self.key_cache.0.remove(&(session, key.id()));
        }
        Ok(Some(secret))
    }

    /// Decrypts a datagram that was encrypted for the session `receiver`, trying each cluster key that has the header's
    /// key id. Returns the cipher that was used and the plaintext.
    pub(super) fn decrypt_datagram(
        &mut self,
        header: &Header,
        secret: Option<SharedSecret>,
        receiver: u64,
        bytes: &[u8],
    ) -> Result<(Cipher, Vec<u8>), RejectReason> {
        let local = self.id();
        let keys = self.keyring.keys_with_id(header.key_id);
        let mut ciphers = keys.map(|key| self.key_cache.cipher(key, secret, local, header.session));
        ciphers
            .find_map(|cipher| {
                let plaintext = self.encryptor.decrypt_datagram(&cipher, header, receiver, bytes)?;
                Some((cipher, plaintext))
            })
            .ok_or(RejectReason::DecryptionFailed)
    }
}

/// The answer to a hello's challenge. With a pairwise secret, it proves that the responder holds its session's private
/// key. Without one, it proves only that the hello was received.
pub(super) fn challenge_response(secret: Option<SharedSecret>, challenge: Challenge) -> [u8; 8] {
    let mut response = [0; 8];
    match secret {
        Some(secret) => {
            let hash = Sha256::new().chain_update(b"peermon answer 1").chain_update(secret.as_bytes());
            response.copy_from_slice(&hash.chain_update(challenge).finalize()[..8]);
        }
        None => response.copy_from_slice(&challenge[..8]),
    }
    response
}
