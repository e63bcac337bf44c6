//! Transfers the cluster key over an untrusted network, authenticated by a short invitation code.
//!
//! SPAKE2 derives a shared secret from the code. An eavesdropper learns nothing, and an active attacker gets one guess
//! per attempt. Both sides confirm the secret before the key is sent. The secret is bound to the protocol version, both
//! roles and the transcript. docs/internals/cryptography.md lists the messages.

use std::fmt;
use std::str::FromStr;

use aes_gcm_siv::aead::Aead;
use aes_gcm_siv::{Aes256GcmSiv, KeyInit, Nonce};
use hkdf::Hkdf;
use sha2::Sha256;
use spake2::rand_core::CryptoRng;
use spake2::{Ed25519Group, Identity, Password, Spake2};

/// The protocol identifier that both sides send first. It includes the version.
const PROTOCOL_IDENTIFIER: &[u8; 15] = b"peermon join 1\n";

/// The length of a SPAKE2 message: a group element and a byte for the side.
const SPAKE2_MESSAGE_LEN: usize = 33;

/// The length of each side's opening message.
pub const OPENING_MESSAGE_LEN: usize = PROTOCOL_IDENTIFIER.len() + SPAKE2_MESSAGE_LEN;

/// The length of the key confirmation.
pub const KEY_CONFIRMATION_LEN: usize = 32;

/// The digits of a code, few enough to read over the phone. The last is a check digit.
const CODE_DIGITS: usize = 9;

/// The number of possible codes. Three guesses succeed once in 33 million invitations.
const POSSIBLE_JOIN_CODE_COUNT: u64 = 100_000_000;

/// An invitation code. By design, only [`fmt::Display`] prints it.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinCode(String);

/// Why a code is invalid. The error never quotes the input, which may be a mistyped code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinCodeError {
    /// It is not nine digits.
    #[error("a code has {CODE_DIGITS} digits, like 123-456-788")]
    InvalidFormat,
    /// The check digit is wrong.
    #[error("the code is mistyped: a digit is wrong or two are swapped")]
    WrongCheckDigit,
}

impl JoinCode {
    /// Generates a code from system entropy.
    #[must_use]
    pub fn generate(entropy: u64) -> Self {
        let payload = format!("{:08}", entropy % POSSIBLE_JOIN_CODE_COUNT);
        let check = check_digit(&payload);
        Self(format!("{payload}{check}"))
    }
}

/// ISO 7064, MOD 11,10, which detects every single wrong digit and nearly every transposition.
fn check_digit(digits: &str) -> u32 {
    let sum = digits.chars().filter_map(|digit| digit.to_digit(10)).fold(10, |product, digit| {
        let sum = (product + digit) % 10;
        (if sum == 0 { 10 } else { sum }) * 2 % 11
    });
    (11 - sum) % 10
}

impl FromStr for JoinCode {
    type Err = JoinCodeError;

    /// Separators between the digits are ignored.
    fn from_str(text: &str) -> Result<Self, JoinCodeError> {
        let digits: String = text.chars().filter(|char| !matches!(char, ' ' | '-' | '\t')).collect();
        if digits.len() != CODE_DIGITS || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(JoinCodeError::InvalidFormat);
        }
        let (payload, check) = digits.split_at(CODE_DIGITS - 1);
        if check_digit(payload).to_string() != check {
            return Err(JoinCodeError::WrongCheckDigit);
        }
        Ok(Self(digits))
    }
}

impl fmt::Display for JoinCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", &self.0[..3], &self.0[3..6], &self.0[6..])
    }
}

impl fmt::Debug for JoinCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JoinCode")
    }
}

/// A side of the protocol. One side's messages are never valid for the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PairingRole {
    /// Has the key and generated the code.
    Inviter,
    /// Was given the code.
    Joiner,
}

impl PairingRole {
    fn opposite_role(self) -> Self {
        match self {
            Self::Inviter => Self::Joiner,
            Self::Joiner => Self::Inviter,
        }
    }

    fn name(self) -> &'static [u8] {
        match self {
            Self::Inviter => b"peermon join 1: invites",
            Self::Joiner => b"peermon join 1: joins",
        }
    }
}

/// Why the peer's opening message is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PairingError {
    /// It is another program, or another version.
    #[error("the peer does not use this version of the join protocol")]
    ProtocolMismatch,
    /// It is not a group element, or it is a message for this side's own role.
    #[error("the message was altered in transit")]
    InvalidGroupElement,
}

/// One side after its opening message. It can be used only once.
#[derive(Debug)]
pub struct Pairing {
    role: PairingRole,
    exchange: Spake2<Ed25519Group>,
}

impl Pairing {
    /// Starts the protocol and returns the message for the peer.
    pub fn start(role: PairingRole, code: &JoinCode, entropy: impl CryptoRng) -> (Self, [u8; OPENING_MESSAGE_LEN]) {
        let password = Password::new(code.0.as_bytes());
        let [joiner, inviter] = [PairingRole::Joiner, PairingRole::Inviter].map(|role| Identity::new(role.name()));
        let (exchange, spake2_message) = match role {
            PairingRole::Joiner => Spake2::start_a_with_rng(&password, &joiner, &inviter, entropy),
            PairingRole::Inviter => Spake2::start_b_with_rng(&password, &joiner, &inviter, entropy),
        };

        let mut opening_message = [0; OPENING_MESSAGE_LEN];
        opening_message[..PROTOCOL_IDENTIFIER.len()].copy_from_slice(PROTOCOL_IDENTIFIER);
        opening_message[PROTOCOL_IDENTIFIER.len()..].copy_from_slice(&spake2_message);
        (Self { role, exchange }, opening_message)
    }

    /// Processes the peer's opening message. This does not yet show whether the peer knows the code.
    pub fn finish(self, opening_message: &[u8; OPENING_MESSAGE_LEN]) -> Result<PairingSecret, PairingError> {
        let spake2_message = opening_message.strip_prefix(PROTOCOL_IDENTIFIER).ok_or(PairingError::ProtocolMismatch)?;
        let secret = self.exchange.finish(spake2_message).map_err(|_| PairingError::InvalidGroupElement)?;
        Ok(PairingSecret { role: self.role, secret: Hkdf::new(None, &secret) })
    }
}

/// A secret that is equal on both sides if they used the same code, and unrelated otherwise.
pub struct PairingSecret {
    role: PairingRole,
    secret: Hkdf<Sha256>,
}

impl fmt::Debug for PairingSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PairingSecret").field("role", &self.role).finish_non_exhaustive()
    }
}

impl PairingSecret {
    /// The proof that this side knows the code. The inviter sends it only after verifying the joiner's proof.
    #[must_use]
    pub fn key_confirmation(&self) -> [u8; KEY_CONFIRMATION_LEN] {
        self.derive_key(self.role, b"knows the code")
    }

    /// Whether the peer knows the code. The timing reveals nothing, because each secret is checked only once.
    #[must_use]
    pub fn verify_key_confirmation(&self, key_confirmation: &[u8; KEY_CONFIRMATION_LEN]) -> bool {
        *key_confirmation == self.derive_key(self.role.opposite_role(), b"knows the code")
    }

    /// Encrypts `text` for the peer. Each direction has its own single-use key, so send only one message.
    #[must_use]
    pub fn encrypt_message(&self, text: &[u8]) -> Vec<u8> {
        let ciphertext = self.cipher(self.role).encrypt(&Nonce::default(), text);
        ciphertext.expect("it is shorter than the 64 GiB of RFC 8452")
    }

    /// Decrypts the peer's message, or returns `None` if it was altered.
    #[must_use]
    pub fn decrypt_message(&self, ciphertext: &[u8]) -> Option<Vec<u8>> {
        self.cipher(self.role.opposite_role()).decrypt(&Nonce::default(), ciphertext).ok()
    }

    fn cipher(&self, sender: PairingRole) -> Aes256GcmSiv {
        Aes256GcmSiv::new(&self.derive_key(sender, b"says").into())
    }

    fn derive_key(&self, sender: PairingRole, purpose: &[u8]) -> [u8; 32] {
        let mut bytes = [0; 32];
        self.secret
            .expand_multi_info(&[sender.name(), b" ", purpose], &mut bytes)
            .expect("HKDF gives up to 8,160 bytes");
        bytes
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use rand_pcg::Pcg64;
    use rand_pcg::rand_core::{Rng, SeedableRng, TryCryptoRng, TryRng};

    use super::*;

    /// A deterministic generator for tests.
    struct DeterministicRng(Pcg64);

    impl TryRng for DeterministicRng {
        type Error = !;

        fn try_next_u32(&mut self) -> Result<u32, Self::Error> {
            Ok(self.0.next_u32())
        }

        fn try_next_u64(&mut self) -> Result<u64, Self::Error> {
            Ok(self.0.next_u64())
        }

        fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Self::Error> {
            self.0.fill_bytes(bytes);
            Ok(())
        }
    }

    impl TryCryptoRng for DeterministicRng {}

    fn start(role: PairingRole, code: u64, seed: u64) -> (Pairing, [u8; OPENING_MESSAGE_LEN]) {
        Pairing::start(role, &JoinCode::generate(code), DeterministicRng(Pcg64::seed_from_u64(seed)))
    }

    /// Runs both sides, each with its own code.
    fn pair(codes: [u64; 2]) -> [PairingSecret; 2] {
        let (inviter, to_joiner) = start(PairingRole::Inviter, codes[0], 1);
        let (joiner, to_inviter) = start(PairingRole::Joiner, codes[1], 2);
        [inviter.finish(&to_inviter).unwrap(), joiner.finish(&to_joiner).unwrap()]
    }

    #[test]
    fn matching_join_codes_authenticate_and_decrypt() {
        let [inviter, joiner] = pair([7, 7]);
        assert!(
            inviter.verify_key_confirmation(&joiner.key_confirmation())
                && joiner.verify_key_confirmation(&inviter.key_confirmation())
        );
        assert_eq!(joiner.decrypt_message(&inviter.encrypt_message(b"the key")).as_deref(), Some(&b"the key"[..]));
        assert_eq!(inviter.decrypt_message(&joiner.encrypt_message(b"node2")).as_deref(), Some(&b"node2"[..]));
        // A side's own messages are not accepted as the peer's.
        assert!(
            !joiner.verify_key_confirmation(&joiner.key_confirmation())
                && joiner.decrypt_message(&joiner.encrypt_message(b"node2")).is_none()
        );
    }

    #[test]
    fn wrong_join_code_fails_authentication_and_decryption() {
        let [inviter, joiner] = pair([7, 8]);
        assert!(
            !inviter.verify_key_confirmation(&joiner.key_confirmation())
                && !joiner.verify_key_confirmation(&inviter.key_confirmation())
        );
        assert_eq!(joiner.decrypt_message(&inviter.encrypt_message(b"the key")), None);
    }

    #[test]
    fn reflected_or_invalid_opening_message_is_rejected() {
        for role in [PairingRole::Inviter, PairingRole::Joiner] {
            let (pairing, opening_message) = start(role, 7, 1);
            assert_eq!(pairing.finish(&opening_message).err(), Some(PairingError::InvalidGroupElement));
        }
        let (pairing, _) = start(PairingRole::Joiner, 7, 1);
        assert_eq!(pairing.finish(&[b'x'; OPENING_MESSAGE_LEN]).err(), Some(PairingError::ProtocolMismatch));
    }

    #[test]
    fn check_digit_detects_single_digit_errors() {
        let code = JoinCode::generate(12_345_678).to_string();
        for (index, digit) in code.char_indices().filter(|(_, char)| char.is_ascii_digit()) {
            for other in ('0'..='9').filter(|other| *other != digit) {
                let mut mistyped = code.clone();
                mistyped.replace_range(index..=index, &other.to_string());
                assert_eq!(mistyped.parse::<JoinCode>(), Err(JoinCodeError::WrongCheckDigit), "{mistyped}");
            }
        }
    }

    proptest! {
        #[test]
        fn join_code_parses_with_any_separator(entropy: u64) {
            let code = JoinCode::generate(entropy);
            let displayed = code.to_string();
            prop_assert_eq!(displayed.len(), 11);
            for typed in [displayed.clone(), displayed.replace('-', ""), displayed.replace('-', " ")] {
                prop_assert_eq!(&typed.parse::<JoinCode>().unwrap(), &code);
            }
            prop_assert!(displayed[..10].parse::<JoinCode>().is_err());
            prop_assert_eq!(format!("{code:?}"), "JoinCode");
        }

        #[test]
        fn tampered_opening_message_fails_pairing(index in 0..OPENING_MESSAGE_LEN, change in 1u8..) {
            let (inviter, to_joiner) = start(PairingRole::Inviter, 7, 1);
            let (joiner, mut to_inviter) = start(PairingRole::Joiner, 7, 2);
            to_inviter[index] ^= change;
            let joiner = joiner.finish(&to_joiner).unwrap();
            if let Ok(inviter) = inviter.finish(&to_inviter) {
                prop_assert!(!inviter.verify_key_confirmation(&joiner.key_confirmation()) && !joiner.verify_key_confirmation(&inviter.key_confirmation()));
                prop_assert_eq!(joiner.decrypt_message(&inviter.encrypt_message(b"the key")), None);
            }
        }
    }
}
