//! Pairwise secrets between hosts, and the exchange of their public keys in the handshake.

use std::time::Duration;

use sha2::{Digest, Sha256};

use super::budget::Rate;
use super::hellos::Challenge;
use super::keyring::{Cipher, Key};
use super::rejects::Reject;
use super::seal::Header;
use super::{Session, SharedSecret};
use crate::model::{PublicKey, SessionId, Timestamp};

/// Hosts with which this one agrees on a secret: so many at once, and then 500 a second, which are a fortieth of a processor. In a
/// network of two thousand that starts, each meets all others in the first seconds; that is a tenth of a second's work.
pub(super) const AGREEMENTS: Rate = Rate { burst: 2_048, pause: Duration::from_millis(2) };

/// How what is said between this host and one that has a key is sealed.
#[derive(Clone, Copy, Debug)]
pub(super) enum PairKey {
    /// With what this host will share with the one that has this key.
    Met(PublicKey),
    /// With this.
    Agreed(SharedSecret),
}

impl Session {
    /// Remembers the key that a hello or a welcome shows, which must be that of its session. Returns what else it says.
    pub(super) fn meet(&mut self, session: SessionId, plaintext: &[u8]) -> Result<Challenge, Reject> {
        let (challenge, key) = plaintext.split_first_chunk().ok_or(Reject::Malformed)?;
        let key: PublicKey = key.try_into().map_err(|_| Reject::Malformed)?;
        let has_key = key != PublicKey::default();
        if has_key != session.has_key() || has_key && SessionId::of_key(&key) != session {
            return Err(Reject::Malformed);
        }
        if has_key && self.senders.pairing(session).is_none() && self.met.touch(session).is_none() {
            self.met.insert(session, PairKey::Met(key));
        }
        Ok(*challenge)
    }

    /// What this host shares with whoever speaks in `session`; nothing, where one of the two has no key. Fails where the key is
    /// not known (yet), or too many are to be agreed with.
    pub(super) fn secret_with(&mut self, now: Timestamp, session: SessionId) -> Result<Option<SharedSecret>, Reject> {
        if !self.id().has_key() || !session.has_key() {
            return Ok(None);
        }
        let (pair, budget) = match self.senders.pairing(session) {
            Some(pair) => (pair, &mut self.agreements[0]),
            None => (self.met.touch(session).ok_or(Reject::DoesNotOpen)?, &mut self.agreements[1]),
        };
        let key = match pair {
            PairKey::Agreed(secret) => return Ok(Some(*secret)),
            PairKey::Met(key) => key,
        };
        if !budget.take(now, AGREEMENTS) {
            return Err(Reject::StrangerBudget);
        }
        let secret = self.keys.agree(key).ok_or(Reject::Malformed)?;
        *pair = PairKey::Agreed(secret);
        Ok(Some(secret))
    }

    pub(super) fn cipher(&self, key: &Key, secret: Option<SharedSecret>, session: SessionId) -> Cipher {
        secret.map_or_else(|| key.for_all(), |secret| key.for_pair(&secret, [self.id(), session]))
    }

    /// The plaintext, and what opened it: one of our keys, and the secret that is shared with the sender.
    pub(super) fn unseal(
        &self,
        header: &Header,
        secret: Option<SharedSecret>,
        receiver: u64,
        bytes: &[u8],
    ) -> Result<(Cipher, Vec<u8>), Reject> {
        let keys = self.keyring.with_id(header.key_id);
        let mut ciphers = keys.map(|key| self.cipher(key, secret, header.session));
        ciphers
            .find_map(|with| {
                let plaintext = self.sealer.open(&with, header, receiver, bytes)?;
                Some((with, plaintext))
            })
            .ok_or(Reject::DoesNotOpen)
    }
}

/// What a welcome says to a challenge: only who has the key of its session can say it to who has that of the hello's. Without
/// keys it shows that the hello was received.
pub(super) fn answer(secret: Option<SharedSecret>, challenge: Challenge) -> [u8; 8] {
    let mut answer = [0; 8];
    match secret {
        Some(secret) => {
            let hash = Sha256::new().chain_update(b"peermon answer 1").chain_update(secret.as_bytes());
            answer.copy_from_slice(&hash.chain_update(challenge).finalize()[..8]);
        }
        None => answer.copy_from_slice(&challenge[..8]),
    }
    answer
}
