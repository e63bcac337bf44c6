//! A session's key pair, used for signatures and key agreement.

use std::fmt;
use std::sync::Arc;

use ed25519_dalek::{Signer, SigningKey, VerifyingKey};
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

use crate::model::{PublicKey, SessionId, Signature};

use super::sim_cache;

/// The secrets of one session. They are never stored or shared.
#[derive(Clone)]
pub struct SessionKeys {
    session: SessionId,
    secret: Arc<SessionSecret>,
}

struct SessionSecret {
    bytes: Zeroizing<[u8; 32]>,
    /// None if this host does not sign its records.
    ed25519_key: Option<SigningKey>,
}

/// A secret that only two hosts share.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct SharedSecret([u8; 32]);

impl SessionKeys {
    /// Generates the keys from system entropy, never from a generator that a clone of this process could repeat.
    /// `signs_records` enables record signing.
    #[must_use]
    pub fn generate(entropy: [u8; 32], signs_records: bool) -> Self {
        let ed25519_key = signs_records.then(|| SigningKey::from_bytes(&entropy));
        let session = match &ed25519_key {
            Some(ed25519_key) => SessionId::from_public_key(ed25519_key.verifying_key().as_bytes()),
            None => SessionId::from_entropy(leading_u64(&hash(&[b"peermon plain session 1", &entropy]))),
        };
        Self { session, secret: Arc::new(SessionSecret { bytes: Zeroizing::new(entropy), ed25519_key }) }
    }

    /// The session id.
    #[must_use]
    pub fn session(&self) -> SessionId {
        self.session
    }

    /// The public key, if this host signs its records.
    #[must_use]
    pub fn public_key(&self) -> Option<PublicKey> {
        self.secret.ed25519_key.as_ref().map(|ed25519_key| ed25519_key.verifying_key().to_bytes())
    }

    /// Derives a secret for `purpose` that only this host knows. The result is deterministic.
    #[must_use]
    pub fn derive_key(&self, purpose: &[u8], context: &[u8]) -> [u8; 32] {
        hash(&[purpose, &*self.secret.bytes, context])
    }

    /// The secret shared with the owner of a public key (X25519, RFC 7748). The Ed25519 key serves for both signing and
    /// key agreement, through the birational map; Thormarker showed that this is safe (IACR ePrint 2021/509).
    #[must_use]
    pub fn shared_secret(&self, key: &PublicKey) -> Option<SharedSecret> {
        let signing_key = self.secret.ed25519_key.as_ref()?;
        let secret_bytes = sim_cache::cached_secret(signing_key.verifying_key().as_bytes(), key, || {
            match VerifyingKey::from_bytes(key) {
                // This gives the same point as the Montgomery ladder, is also constant-time, and uses vector instructions
                // if available.
                Ok(peer_key) => {
                    peer_key.to_edwards().mul_clamped(signing_key.to_scalar_bytes()).to_montgomery().to_bytes()
                }
                Err(_) => [0; 32],
            }
        });

        // An invalid or small-order key would make the secret public.
        (secret_bytes != [0; 32]).then_some(SharedSecret(secret_bytes))
    }

    pub(super) fn sign(&self, message: &[u8]) -> Option<Signature> {
        self.secret.ed25519_key.as_ref().map(|ed25519_key| ed25519_key.sign(message).to_bytes())
    }
}

impl SharedSecret {
    /// The secret's bytes, for key derivation.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

/// Creates a session with no key and predictable secrets, for tests.
impl From<SessionId> for SessionKeys {
    fn from(session: SessionId) -> Self {
        let bytes = Zeroizing::new(hash(&[b"guessed", &session.get().to_be_bytes()]));
        Self { session, secret: Arc::new(SessionSecret { bytes, ed25519_key: None }) }
    }
}

impl PartialEq for SessionKeys {
    fn eq(&self, other: &Self) -> bool {
        self.session == other.session
    }
}

impl fmt::Debug for SessionKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SessionKeys({:?})", self.session)
    }
}

impl fmt::Debug for SharedSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SharedSecret")
    }
}

/// Whether the owner of `key` signed `message`.
pub(super) fn is_valid_signature(key: &PublicKey, message: &[u8], signature: &Signature) -> bool {
    sim_cache::signature(key, message, signature, || {
        let signature = ed25519_dalek::Signature::from_bytes(signature);
        VerifyingKey::from_bytes(key).is_ok_and(|key| key.verify_strict(message, &signature).is_ok())
    })
}

/// Every part but the last has a fixed length, so the concatenation is unambiguous.
pub(super) fn hash(parts: &[&[u8]]) -> [u8; 32] {
    parts.iter().fold(Sha256::new(), |hash, part| hash.chain_update(part)).finalize().into()
}

fn leading_u64(bytes: &[u8; 32]) -> u64 {
    bytes[..8].iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_host_pair_derives_one_unique_shared_secret() {
        let [a, b, c] = [1, 2, 3].map(|seed| SessionKeys::generate([seed; 32], true));
        let shared = a.shared_secret(&b.public_key().unwrap());
        assert!(shared.is_some() && shared == b.shared_secret(&a.public_key().unwrap()));
        assert!(
            shared != c.shared_secret(&a.public_key().unwrap()) && shared != c.shared_secret(&b.public_key().unwrap())
        );
        assert_eq!(a.shared_secret(&[0; 32]), None, "small-order keys are rejected");
        assert!(a.session().has_key() && a.session() != b.session());
    }

    #[test]
    fn session_without_signing_has_no_public_key() {
        let unsigned = SessionKeys::generate([1; 32], false);
        assert!(!unsigned.session().has_key() && unsigned.public_key().is_none() && unsigned.sign(b"words").is_none());
        assert_ne!(unsigned.session(), SessionKeys::generate([2; 32], false).session());
    }
}
