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
const GREETING: &[u8; 15] = b"peermon join 1\n";

/// The length of a SPAKE2 message: a group element and a byte for the side.
const ELEMENT_LEN: usize = 33;

/// The length of each side's opening message.
pub const OPENING_LEN: usize = GREETING.len() + ELEMENT_LEN;

/// The length of the key confirmation.
pub const PROOF_LEN: usize = 32;

/// The digits of a code, few enough to read over the phone. The last is a check digit.
const CODE_DIGITS: usize = 9;

/// The number of possible codes. Three guesses succeed once in 33 million invitations.
const CODES: u64 = 100_000_000;

/// An invitation code. By design, only [`fmt::Display`] prints it.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinCode(String);

/// Why a code is invalid. The error never quotes the input, which may be a mistyped code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinCodeError {
    /// It is not nine digits.
    #[error("a code has {CODE_DIGITS} digits, like 123-456-788")]
    Digits,
    /// The check digit is wrong.
    #[error("the code is mistyped: a digit is wrong or two are swapped")]
    Slip,
}

impl JoinCode {
    /// Generates a code from system entropy.
    #[must_use]
    pub fn draw(entropy: u64) -> Self {
        let drawn = format!("{:08}", entropy % CODES);
        let check = check_digit(&drawn);
        Self(format!("{drawn}{check}"))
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
        let digits: String = text.chars().filter(|letter| !matches!(letter, ' ' | '-' | '\t')).collect();
        if digits.len() != CODE_DIGITS || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(JoinCodeError::Digits);
        }
        let (drawn, check) = digits.split_at(CODE_DIGITS - 1);
        if check_digit(drawn).to_string() != check {
            return Err(JoinCodeError::Slip);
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
    Invites,
    /// Was given the code.
    Joins,
}

impl PairingRole {
    fn other(self) -> Self {
        match self {
            Self::Invites => Self::Joins,
            Self::Joins => Self::Invites,
        }
    }

    fn name(self) -> &'static [u8] {
        match self {
            Self::Invites => b"peermon join 1: invites",
            Self::Joins => b"peermon join 1: joins",
        }
    }
}

/// Why the peer's opening message is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PairingError {
    /// It is another program, or another version.
    #[error("the peer does not use this version of the join protocol")]
    Greeting,
    /// It is not a group element, or it is a message for this side's own role.
    #[error("the message was altered in transit")]
    Element,
}

/// One side after its opening message. It can be used only once.
#[derive(Debug)]
pub struct Pairing {
    role: PairingRole,
    exchange: Spake2<Ed25519Group>,
}

impl Pairing {
    /// Starts the protocol and returns the message for the peer.
    pub fn begin(role: PairingRole, code: &JoinCode, entropy: impl CryptoRng) -> (Self, [u8; OPENING_LEN]) {
        let password = Password::new(code.0.as_bytes());
        let [joins, invites] = [PairingRole::Joins, PairingRole::Invites].map(|role| Identity::new(role.name()));
        let (exchange, element) = match role {
            PairingRole::Joins => Spake2::start_a_with_rng(&password, &joins, &invites, entropy),
            PairingRole::Invites => Spake2::start_b_with_rng(&password, &joins, &invites, entropy),
        };
        let mut opening = [0; OPENING_LEN];
        opening[..GREETING.len()].copy_from_slice(GREETING);
        opening[GREETING.len()..].copy_from_slice(&element);
        (Self { role, exchange }, opening)
    }

    /// Processes the peer's opening message. This does not yet show whether the peer knows the code.
    pub fn meet(self, opening: &[u8; OPENING_LEN]) -> Result<Paired, PairingError> {
        let element = opening.strip_prefix(GREETING).ok_or(PairingError::Greeting)?;
        let secret = self.exchange.finish(element).map_err(|_| PairingError::Element)?;
        Ok(Paired { role: self.role, secret: Hkdf::new(None, &secret) })
    }
}

/// A secret that is equal on both sides if they used the same code, and unrelated otherwise.
pub struct Paired {
    role: PairingRole,
    secret: Hkdf<Sha256>,
}

impl fmt::Debug for Paired {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Paired").field("role", &self.role).finish_non_exhaustive()
    }
}

impl Paired {
    /// The proof that this side knows the code. The inviter sends it only after verifying the joiner's proof.
    #[must_use]
    pub fn proof(&self) -> [u8; PROOF_LEN] {
        self.derive(self.role, b"knows the code")
    }

    /// Whether the peer knows the code. The timing reveals nothing, because each secret is checked only once.
    #[must_use]
    pub fn is_proof(&self, proof: &[u8; PROOF_LEN]) -> bool {
        *proof == self.derive(self.role.other(), b"knows the code")
    }

    /// Encrypts `text` for the peer. Each direction has its own single-use key, so send only one message.
    #[must_use]
    pub fn seal(&self, text: &[u8]) -> Vec<u8> {
        let sealed = self.cipher(self.role).encrypt(&Nonce::default(), text);
        sealed.expect("it is shorter than the 64 GiB of RFC 8452")
    }

    /// Decrypts the peer's message, or returns `None` if it was altered.
    #[must_use]
    pub fn open(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        self.cipher(self.role.other()).decrypt(&Nonce::default(), sealed).ok()
    }

    fn cipher(&self, sender: PairingRole) -> Aes256GcmSiv {
        Aes256GcmSiv::new(&self.derive(sender, b"says").into())
    }

    fn derive(&self, sender: PairingRole, purpose: &[u8]) -> [u8; 32] {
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
    struct Repeatable(Pcg64);

    impl TryRng for Repeatable {
        type Error = std::convert::Infallible;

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

    impl TryCryptoRng for Repeatable {}

    fn begin(role: PairingRole, code: u64, seed: u64) -> (Pairing, [u8; OPENING_LEN]) {
        Pairing::begin(role, &JoinCode::draw(code), Repeatable(Pcg64::seed_from_u64(seed)))
    }

    /// Runs both sides, each with its own code.
    fn pair(codes: [u64; 2]) -> [Paired; 2] {
        let (invites, to_joiner) = begin(PairingRole::Invites, codes[0], 1);
        let (joins, to_inviter) = begin(PairingRole::Joins, codes[1], 2);
        [invites.meet(&to_inviter).unwrap(), joins.meet(&to_joiner).unwrap()]
    }

    #[test]
    fn who_knows_the_code_is_believed_and_understood() {
        let [invites, joins] = pair([7, 7]);
        assert!(invites.is_proof(&joins.proof()) && joins.is_proof(&invites.proof()));
        assert_eq!(joins.open(&invites.seal(b"the key")).as_deref(), Some(&b"the key"[..]));
        assert_eq!(invites.open(&joins.seal(b"node2")).as_deref(), Some(&b"node2"[..]));
        // A side's own messages are not accepted as the peer's.
        assert!(!joins.is_proof(&joins.proof()) && joins.open(&joins.seal(b"node2")).is_none());
    }

    #[test]
    fn who_does_not_know_it_is_neither_believed_nor_told_anything() {
        let [invites, joins] = pair([7, 8]);
        assert!(!invites.is_proof(&joins.proof()) && !joins.is_proof(&invites.proof()));
        assert_eq!(joins.open(&invites.seal(b"the key")), None);
    }

    #[test]
    fn whoever_answers_with_ones_own_words_is_no_other_side() {
        for role in [PairingRole::Invites, PairingRole::Joins] {
            let (pairing, opening) = begin(role, 7, 1);
            assert_eq!(pairing.meet(&opening).err(), Some(PairingError::Element));
        }
        let (pairing, _) = begin(PairingRole::Joins, 7, 1);
        assert_eq!(pairing.meet(&[b'x'; OPENING_LEN]).err(), Some(PairingError::Greeting));
    }

    #[test]
    fn a_slip_of_one_digit_is_found_before_it_counts_as_a_guess() {
        let code = JoinCode::draw(12_345_678).to_string();
        for (place, digit) in code.char_indices().filter(|(_, letter)| letter.is_ascii_digit()) {
            for other in ('0'..='9').filter(|other| *other != digit) {
                let mut slip = code.clone();
                slip.replace_range(place..=place, &other.to_string());
                assert_eq!(slip.parse::<JoinCode>(), Err(JoinCodeError::Slip), "{slip}");
            }
        }
    }

    proptest! {
        #[test]
        fn a_code_is_read_however_it_is_typed(entropy: u64) {
            let code = JoinCode::draw(entropy);
            let shown = code.to_string();
            prop_assert_eq!(shown.len(), 11);
            for typed in [shown.clone(), shown.replace('-', ""), shown.replace('-', " ")] {
                prop_assert_eq!(&typed.parse::<JoinCode>().unwrap(), &code);
            }
            prop_assert!(shown[..10].parse::<JoinCode>().is_err());
            prop_assert_eq!(format!("{code:?}"), "JoinCode");
        }

        #[test]
        fn each_byte_that_is_changed_on_its_way_ends_it(place in 0..OPENING_LEN, change in 1u8..) {
            let (invites, to_joiner) = begin(PairingRole::Invites, 7, 1);
            let (joins, mut to_inviter) = begin(PairingRole::Joins, 7, 2);
            to_inviter[place] ^= change;
            let joins = joins.meet(&to_joiner).unwrap();
            if let Ok(invites) = invites.meet(&to_inviter) {
                prop_assert!(!invites.is_proof(&joins.proof()) && !joins.is_proof(&invites.proof()));
                prop_assert_eq!(joins.open(&invites.seal(b"the key")), None);
            }
        }
    }
}
