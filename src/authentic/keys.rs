//! A session's key pair, used for signatures and key agreement.

use std::fmt;
use std::sync::Arc;

use ed25519_dalek::{Signer, SigningKey, VerifyingKey};
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

use crate::model::{PublicKey, SessionId, Signature};

use super::once;

/// What a host draws for one session. Nothing of it is stored, and nobody else ever has it.
#[derive(Clone)]
pub struct SessionKeys {
    session: SessionId,
    secret: Arc<Secret>,
}

struct Secret {
    bytes: Zeroizing<[u8; 32]>,
    /// None where this host proves nothing.
    signing: Option<SigningKey>,
}

/// What two hosts know together, and nobody else.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct SharedSecret([u8; 32]);

impl SessionKeys {
    /// From the system's entropy, never from a generator that a copy of this process could repeat. `is_authentic`: whether this
    /// host proves what it says.
    #[must_use]
    pub fn draw(entropy: [u8; 32], is_authentic: bool) -> Self {
        let signing = is_authentic.then(|| SigningKey::from_bytes(&entropy));
        let session = match &signing {
            Some(signing) => SessionId::of_key(signing.verifying_key().as_bytes()),
            None => SessionId::from_entropy(number(&hash(&[b"peermon plain session 1", &entropy]))),
        };
        Self { session, secret: Arc::new(Secret { bytes: Zeroizing::new(entropy), signing }) }
    }

    /// The session.
    #[must_use]
    pub fn session(&self) -> SessionId {
        self.session
    }

    /// Its public key, where this host proves what it says.
    #[must_use]
    pub fn public(&self) -> Option<PublicKey> {
        self.secret.signing.as_ref().map(|signing| signing.verifying_key().to_bytes())
    }

    /// Something that only this host can know, for `purpose`; the same each time.
    #[must_use]
    pub fn derive(&self, purpose: &[u8], of: &[u8]) -> [u8; 32] {
        hash(&[purpose, &*self.secret.bytes, of])
    }

    /// What this host shares with who has that key (X25519, RFC 7748). The key of Ed25519 serves for both, as in its
    /// birational form; that the two do no harm to each other was shown by Thormarker (IACR ePrint 2021/509).
    #[must_use]
    pub fn agree(&self, key: &PublicKey) -> Option<SharedSecret> {
        let own = self.secret.signing.as_ref()?;
        let shared = once::secret(own.verifying_key().as_bytes(), key, || match VerifyingKey::from_bytes(key) {
            // The same point as by Montgomery's ladder, also in constant time, and with vector instructions where there are any.
            Ok(theirs) => theirs.to_edwards().mul_clamped(own.to_scalar_bytes()).to_montgomery().to_bytes(),
            Err(_) => [0; 32],
        });
        // No key, or one of small order: everybody would know the secret.
        (shared != [0; 32]).then_some(SharedSecret(shared))
    }

    pub(super) fn sign(&self, words: &[u8]) -> Option<Signature> {
        self.secret.signing.as_ref().map(|signing| signing.sign(words).to_bytes())
    }
}

impl SharedSecret {
    /// Its bytes, from which keys are made.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

/// Without a key, and with secrets that anybody can guess: for tests.
impl From<SessionId> for SessionKeys {
    fn from(session: SessionId) -> Self {
        let bytes = Zeroizing::new(hash(&[b"guessed", &session.get().to_be_bytes()]));
        Self { session, secret: Arc::new(Secret { bytes, signing: None }) }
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

/// Whether who has `key` signed `words`.
pub(super) fn has_signed(key: &PublicKey, words: &[u8], signature: &Signature) -> bool {
    once::signature(key, words, signature, || {
        let signature = ed25519_dalek::Signature::from_bytes(signature);
        VerifyingKey::from_bytes(key).is_ok_and(|key| key.verify_strict(words, &signature).is_ok())
    })
}

/// The parts have fixed lengths, or come last.
pub(super) fn hash(parts: &[&[u8]]) -> [u8; 32] {
    parts.iter().fold(Sha256::new(), |hash, part| hash.chain_update(part)).finalize().into()
}

fn number(bytes: &[u8; 32]) -> u64 {
    bytes[..8].iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_hosts_share_a_secret_that_depends_on_both() {
        let [a, b, c] = [1, 2, 3].map(|seed| SessionKeys::draw([seed; 32], true));
        let shared = a.agree(&b.public().unwrap());
        assert!(shared.is_some() && shared == b.agree(&a.public().unwrap()));
        assert!(shared != c.agree(&a.public().unwrap()) && shared != c.agree(&b.public().unwrap()));
        assert_eq!(a.agree(&[0; 32]), None, "of small order");
        assert!(a.session().has_key() && a.session() != b.session());
    }

    #[test]
    fn who_proves_nothing_has_a_session_without_a_key() {
        let plain = SessionKeys::draw([1; 32], false);
        assert!(!plain.session().has_key() && plain.public().is_none() && plain.sign(b"words").is_none());
        assert_ne!(plain.session(), SessionKeys::draw([2; 32], false).session());
    }
}
