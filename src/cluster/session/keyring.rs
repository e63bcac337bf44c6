//! Cluster keys, read from a key file or, in an open network, derived from the network name.

use std::fmt;

use aes::Aes256;
use aes_gcm_siv::{Aes256GcmSiv, KeyInit};
use hkdf::Hkdf;
use sha2::{Digest, Sha256};
use zeroize::{ZeroizeOnDrop, Zeroizing};

use crate::cluster::auth::SharedSecret;
use crate::model::SessionId;

/// Maximum keys in a keyring. A handshake sends one hello per key.
pub use crate::wire::limits::KEY_IDS_MAX as KEYS_MAX;

/// The key length for AES-256.
const KEY_BYTES: usize = 32;

/// The length of a key in a key file.
const KEY_HEX_DIGITS: usize = 2 * KEY_BYTES;

/// Fails to compile unless the cipher crate's feature for wiping key material on drop is enabled.
const _: () = {
    const fn assert_zeroized_on_drop<T: ZeroizeOnDrop>() {}
    assert_zeroized_on_drop::<Aes256>();
};

/// One key. The raw bytes are not kept, and the derived material is never printed and is wiped on drop.
#[derive(Clone)]
pub(super) struct Key {
    id: u8,
    /// A value that uniquely identifies the key.
    hash: [u8; 32],
    cipher: Aes256GcmSiv,
    /// The material from which pairwise keys are derived.
    pairwise_salt: Zeroizing<[u8; 32]>,
}

impl Key {
    fn new(bytes: &[u8; KEY_BYTES]) -> Self {
        let mut hash = Sha256::new();
        hash.update(b"peermon key id 1");
        hash.update(bytes);
        let hash: [u8; 32] = hash.finalize().into();
        let pairwise_salt = Sha256::new().chain_update(b"peermon pairs 1").chain_update(bytes).finalize().into();

        Self {
            id: hash[0],
            hash,
            cipher: Aes256GcmSiv::new(bytes.into()),
            pairwise_salt: Zeroizing::new(pairwise_salt),
        }
    }

    /// The key for two sessions whose hosts share `secret`. Deriving it needs both the cluster key and one of the
    /// two session keys (HKDF, RFC 5869).
    pub fn pairwise_key(&self, secret: &SharedSecret, sessions: [SessionId; 2]) -> PairwiseKey {
        let [first, second] = if sessions[0] < sessions[1] { sessions } else { [sessions[1], sessions[0]] };
        let mut key = Box::new(Zeroizing::new([0; KEY_BYTES]));
        let hkdf_info = [&b"peermon pair 1"[..], &first.get().to_be_bytes(), &second.get().to_be_bytes()];
        Hkdf::<Sha256>::new(Some(&*self.pairwise_salt), secret.as_bytes())
            .expand_multi_info(&hkdf_info, &mut **key)
            .expect("HKDF can always produce one block");
        PairwiseKey { key_id: self.id, bytes: key }
    }

    /// The cipher that all holders of the cluster key share.
    pub fn cluster_cipher(&self) -> Cipher {
        Cipher { key_id: self.id, cipher: self.cipher.clone() }
    }

    /// The first byte of the key's hash, which selects the key without trial decryption.
    pub fn id(&self) -> u8 {
        self.id
    }
}

/// The key that two sessions share.
#[derive(Clone)]
pub(super) struct PairwiseKey {
    key_id: u8,
    /// Boxed, so that a move leaves no copy behind.
    bytes: Box<Zeroizing<[u8; KEY_BYTES]>>,
}

impl PairwiseKey {
    pub fn cipher(&self) -> Cipher {
        Cipher { key_id: self.key_id, cipher: Aes256GcmSiv::new((&**self.bytes).into()) }
    }
}

/// The cipher for one datagram.
#[derive(Clone)]
pub(super) struct Cipher {
    /// The id of the cluster key.
    pub key_id: u8,
    pub cipher: Aes256GcmSiv,
}

/// Up to four 32-byte keys. All of them decrypt; the first one that a member's metadata lists encrypts.
#[derive(Clone)]
pub struct Keyring {
    keys: Vec<Key>,
    has_secret_key: bool,
}

/// Why a key file is invalid. The error never reveals a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// Nothing but comments and empty lines.
    #[error("no key found; expected a line of {KEY_HEX_DIGITS} hex digits")]
    Empty,
    /// A line has the wrong length.
    #[error("line {line}: expected {KEY_HEX_DIGITS} hex digits, found {actual_length} characters")]
    WrongLength {
        /// The line number, from 1.
        line: usize,
        /// The number of characters found.
        actual_length: usize,
    },
    /// A line has the right length but is not hexadecimal.
    #[error("line {line}: expected {KEY_HEX_DIGITS} hex digits, found a non-hex character")]
    InvalidDigit {
        /// The line number, from 1.
        line: usize,
    },
    /// All bytes of a key are equal, so it is a guessable placeholder.
    #[error("line {line}: the key is not random")]
    Guessable {
        /// The line number, from 1.
        line: usize,
    },
    /// A key is repeated.
    #[error("line {line}: duplicate of the key on line {first}")]
    DuplicateKey {
        /// The line number, from 1.
        line: usize,
        /// The line of its first occurrence.
        first: usize,
    },
    /// Two keys have the same id, so a host with only one of them could not tell which is meant.
    #[error("line {line}: this key has the same id as the key on line {first}")]
    SameId {
        /// The line number, from 1.
        line: usize,
        /// The line of the other key.
        first: usize,
    },
    /// More than [`KEYS_MAX`].
    #[error("line {line}: more than {KEYS_MAX} keys")]
    TooMany {
        /// The line number, from 1.
        line: usize,
    },
}

impl KeyError {
    /// How to fix it.
    #[must_use]
    pub const fn hint(&self) -> &'static str {
        match self {
            Self::Empty | Self::WrongLength { .. } | Self::InvalidDigit { .. } | Self::Guessable { .. } => {
                "copy another host's key; only for a new network: peermon keygen FILE"
            }
            Self::SameId { .. } => "replace the new key with another from peermon keygen; one pair in 256 collides",
            Self::DuplicateKey { .. } | Self::TooMany { .. } => "remove the keys that are no longer used",
        }
    }
}

impl Keyring {
    /// Parses a key file: up to [`KEYS_MAX`] keys of 64 hex digits, one per line. `#` starts a comment.
    pub fn parse(text: &str) -> Result<Self, KeyError> {
        // Allocate enough at once, because reallocation would leave a copy of the keys behind.
        let mut keys: Vec<Key> = Vec::with_capacity(KEYS_MAX);
        let mut parsed: Vec<(usize, Zeroizing<[u8; KEY_BYTES]>)> = Vec::with_capacity(KEYS_MAX);

        for (line, content) in (1..).zip(text.lines()) {
            let digits = content.split('#').next().unwrap_or_default().trim();
            if digits.is_empty() {
                continue;
            }

            let bytes = parse_key_bytes(line, digits)?;
            if let Some((first, _)) = parsed.iter().find(|(_, other)| *other == bytes) {
                return Err(KeyError::DuplicateKey { line, first: *first });
            }
            if parsed.len() >= KEYS_MAX {
                return Err(KeyError::TooMany { line });
            }

            let key = Key::new(&bytes);
            if let Some(index) = keys.iter().position(|other| other.id == key.id) {
                return Err(KeyError::SameId { line, first: parsed[index].0 });
            }

            parsed.push((line, bytes));
            keys.push(key);
        }

        if keys.is_empty() { Err(KeyError::Empty) } else { Ok(Self { keys, has_secret_key: true }) }
    }

    /// The keyring of an open network: one key derived from the network name. It gives no security, but separates
    /// networks and detects corruption.
    #[must_use]
    pub fn for_open_network(network: &str) -> Self {
        let mut hash = Sha256::new();
        hash.update(b"peermon open network 1");
        hash.update(network);
        Self { keys: vec![Key::new(&hash.finalize().into())], has_secret_key: false }
    }

    /// Whether it came from a key file.
    #[must_use]
    pub fn has_secret_key(&self) -> bool {
        self.has_secret_key
    }

    /// First byte of the hash of each key, in order.
    #[must_use]
    pub fn key_ids(&self) -> Vec<u8> {
        self.keys.iter().map(Key::id).collect()
    }

    /// Whether the keyrings share a key, so that their owners can communicate.
    #[must_use]
    pub fn shares_key_with(&self, other: &Self) -> bool {
        self.keys.iter().any(|key| other.keys.iter().any(|other| other.hash == key.hash))
    }

    /// All keys, in order.
    pub(super) fn keys(&self) -> &[Key] {
        &self.keys
    }

    /// Our first key that a host with these key ids holds, or else our first key.
    pub(super) fn preferred_key(&self, ids: &[u8]) -> &Key {
        self.keys.iter().find(|key| ids.contains(&key.id)).unwrap_or(&self.keys[0])
    }

    /// All keys with this id.
    pub(super) fn keys_with_id(&self, id: u8) -> impl Iterator<Item = &Key> {
        self.keys.iter().filter(move |key| key.id == id)
    }
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keyring").field("keyed", &self.has_secret_key).field("keys", &self.keys.len()).finish()
    }
}

/// The text of a new key file with one key. The bytes must come from system entropy.
#[must_use]
pub fn format_key_file(entropy: &[u8; KEY_BYTES]) -> String {
    let digits = hex::encode(entropy);
    format!(
        "# peermon cluster key. Anyone who has it can join the network, so keep it secret (mode 0600, or\n\
         # 0640 with group peermon). Copy it to every host. Up to {KEYS_MAX} keys, one per line; the first is primary.\n\
         {digits}\n"
    )
}

fn parse_key_bytes(line: usize, digits: &str) -> Result<Zeroizing<[u8; KEY_BYTES]>, KeyError> {
    let actual_length = digits.chars().count();
    if actual_length != KEY_HEX_DIGITS {
        return Err(KeyError::WrongLength { line, actual_length });
    }

    let mut bytes = Zeroizing::new([0; KEY_BYTES]);
    hex::decode_to_slice(digits, &mut *bytes).map_err(|_| KeyError::InvalidDigit { line })?;

    if bytes.iter().all(|byte| *byte == bytes[0]) { Err(KeyError::Guessable { line }) } else { Ok(bytes) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Key number `number`, as in a file.
    fn digits(number: u8) -> String {
        format!("{:062x}{number:02x}", 1)
    }

    #[track_caller]
    fn assert_rejected(text: &str, expected: KeyError, expected_text: &str) {
        let error = Keyring::parse(text).unwrap_err();
        assert_eq!(error, expected, "{text:?}");
        assert!(error.to_string().contains(expected_text), "{error}");
        assert!(!error.hint().is_empty());
    }

    #[test]
    fn parses_key_file_with_comments_and_multiple_keys() {
        let text = format!("# lab\n\n  {} # new\r\n\t{}\n", digits(1).to_uppercase(), digits(2));
        let ring = Keyring::parse(&text).unwrap();
        assert!(ring.has_secret_key());
        let key_id = |number| Keyring::parse(&digits(number)).unwrap().key_ids()[0];
        assert_eq!(ring.key_ids(), [key_id(1), key_id(2)]);
        let four = (1..=4).map(digits).collect::<Vec<_>>().join("\n");
        assert_eq!(Keyring::parse(&four).unwrap().key_ids().len(), 4);
    }

    #[test]
    fn invalid_key_file_reports_error_and_line() {
        let key = digits(1);
        assert_rejected("", KeyError::Empty, "no key");
        assert_rejected("# nothing\n\n", KeyError::Empty, "64 hex digits");
        assert_rejected(&key[1..], KeyError::WrongLength { line: 1, actual_length: 63 }, "found 63");
        assert_rejected(&format!("#\n{key}00"), KeyError::WrongLength { line: 2, actual_length: 66 }, "line 2");
        assert_rejected("{\"k\": 1}", KeyError::WrongLength { line: 1, actual_length: 8 }, "hex digits");
        assert_rejected(&format!("{}g", &key[1..]), KeyError::InvalidDigit { line: 1 }, "non-hex");
        assert_rejected(&format!("{}é", &key[1..]), KeyError::InvalidDigit { line: 1 }, "non-hex");
        assert_rejected(&"0".repeat(64), KeyError::Guessable { line: 1 }, "not random");
        assert_rejected(&format!("{key}\n\n{key}"), KeyError::DuplicateKey { line: 3, first: 1 }, "line 1");
        let five = (1..=5).map(digits).collect::<Vec<_>>().join("\n");
        assert_rejected(&five, KeyError::TooMany { line: 5 }, "more than 4");
    }

    #[test]
    fn colliding_key_ids_are_rejected() {
        let id = |number| Key::new(&parse_key_bytes(1, &digits(number)).unwrap()).id;
        let clash = (1..=u8::MAX).find_map(|b| (0..b).find(|a| id(*a) == id(b)).map(|a| (a, b)));
        let (a, b) = clash.expect("two of 256 keys share a one-byte id");
        let text = format!("{}\n{}", digits(a), digits(b));
        assert_rejected(&text, KeyError::SameId { line: 2, first: 1 }, "id");
    }

    #[test]
    fn keyless_network_derives_key_from_its_name() {
        let (lab, other) = (Keyring::for_open_network("lab"), Keyring::for_open_network("other"));
        assert!(!lab.has_secret_key());
        assert_eq!(lab.key_ids(), Keyring::for_open_network("lab").key_ids());
        assert_ne!(lab.key_ids(), other.key_ids());
    }

    #[test]
    fn generated_key_file_parses() {
        let mut entropy = [0; KEY_BYTES];
        entropy.iter_mut().zip(1..).for_each(|(byte, number)| *byte = number);
        let ring = Keyring::parse(&format_key_file(&entropy)).unwrap();
        assert_eq!(ring.key_ids(), [Key::new(&entropy).id]);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(1_000))]

        #[test]
        fn errors_and_debug_output_never_leak_keys(entropy: [u8; KEY_BYTES], cut in 0usize..64, junk in "[g-z]{1,4}") {
            let digits = hex::encode(entropy);
            let texts = [
                digits.clone(),
                digits[cut..].to_owned(),
                format!("{digits}{junk}"),
                format!("{}{}", &digits[..63], &junk[..1]),
                format!("{digits}\n{digits}"),
            ];
            for text in texts {
                let output = match Keyring::parse(&text) {
                    Ok(ring) => format!("{ring:?}"),
                    Err(error) => format!("{error} {error:?} {}", error.hint()),
                };
                prop_assert!(digits.as_bytes().windows(6).all(|part| {
                    !output.contains(std::str::from_utf8(part).unwrap())
                }), "{}", output);
            }
        }

        #[test]
        fn parsing_arbitrary_text_never_panics(text in "\\PC{0,80}|([0-9a-f]{64}\n){0,6}|(#?[0-9a-fA-F]{63,65}\n?){0,6}") {
            if let Ok(ring) = Keyring::parse(&text) {
                prop_assert!((1..=KEYS_MAX).contains(&ring.key_ids().len()));
            }
        }
    }
}
