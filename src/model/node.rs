//! Host ids, host names, session ids and record versions.

use std::cmp::Ordering;
use std::fmt;
use std::net::IpAddr;
use std::num::NonZeroU64;
use std::str::FromStr;

use sha2::{Digest, Sha256};

/// A host's id and position on the ring: 48 bits of the hash of its advertised address, port and salt.
///
/// Peers verify the id against the host's metadata. Among 10,000 hosts the probability of a collision is 2 in 10^7;
/// changing the salt resolves one.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct NodeId([u8; 6]);

impl NodeId {
    /// Derives the id of the host that advertises `address` and `port`. `salt` is 0 unless ids have collided.
    #[must_use]
    pub fn derive(address: IpAddr, port: u16, salt: u32) -> Self {
        let mut hash = Sha256::new();
        hash.update(b"peermon id 1");
        match address.to_canonical() {
            IpAddr::V4(v4) => hash.update(v4.octets()),
            IpAddr::V6(v6) => hash.update(v6.octets()),
        }
        hash.update(port.to_be_bytes());
        hash.update(salt.to_be_bytes());

        let digest = hash.finalize();
        let mut id = [0; 6];
        id.copy_from_slice(&digest[..6]);
        Self(id)
    }

    /// Creates an id from its bytes.
    #[must_use]
    pub const fn from_bytes(bytes: [u8; 6]) -> Self {
        Self(bytes)
    }

    /// Creates an id from the low 48 bits of `number`.
    #[must_use]
    pub const fn from_u64(number: u64) -> Self {
        let [_, _, bytes @ ..] = number.to_be_bytes();
        Self(bytes)
    }

    /// Returns the id's bytes.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; 6] {
        &self.0
    }

    /// Returns the id as a 48-bit number, which is its position on the ring.
    #[must_use]
    pub fn as_u64(self) -> u64 {
        let [a, b, c, d, e, f] = self.0;
        u64::from(u32::from_be_bytes([a, b, c, d])) << 16 | u64::from(u16::from_be_bytes([e, f]))
    }
}

/// Orders by bytes, without the `memcmp` call that a size-optimised build would generate.
impl Ord for NodeId {
    fn cmp(&self, other: &Self) -> Ordering {
        self.as_u64().cmp(&other.as_u64())
    }
}

impl PartialOrd for NodeId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NodeId({self})")
    }
}

/// The public key (Ed25519, RFC 8032) of a session.
pub type PublicKey = [u8; 32];

/// The non-zero id of an encryption session. A message encrypted for one session cannot be decrypted in another. On the
/// wire, zero means that the receiver's session is unknown.
///
/// If the host signs its records, the id is a hash of its public key with the top bit set. Otherwise it is random.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId(NonZeroU64);

impl SessionId {
    /// Creates a session id, or returns `None` for zero.
    #[must_use]
    pub const fn new(number: u64) -> Option<Self> {
        match NonZeroU64::new(number) {
            Some(number) => Some(Self(number)),
            None => None,
        }
    }

    /// The top bit, which is set if the session has a key.
    const HAS_KEY_BIT: u64 = 1 << 63;

    /// Creates the id of a session without a key from random bits. Zero is mapped to one.
    #[must_use]
    pub const fn from_entropy(entropy: u64) -> Self {
        match NonZeroU64::new(entropy & !Self::HAS_KEY_BIT) {
            Some(number) => Self(number),
            None => Self(NonZeroU64::MIN),
        }
    }

    /// Derives the id from a public key.
    #[must_use]
    pub fn from_public_key(key: &PublicKey) -> Self {
        let digest = Sha256::new().chain_update(b"peermon session 1").chain_update(key).finalize();
        let number = digest[..8].iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte));
        // The top bit is set, so the id is not zero.
        Self(NonZeroU64::new(number | Self::HAS_KEY_BIT).unwrap_or(NonZeroU64::MAX))
    }

    /// Returns whether the id was derived from a public key.
    #[must_use]
    pub const fn has_key(self) -> bool {
        self.0.get() & Self::HAS_KEY_BIT != 0
    }

    /// Returns the value used in datagram headers.
    #[must_use]
    pub const fn get(self) -> u64 {
        self.0.get()
    }
}

impl fmt::Debug for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SessionId({:016x})", self.0)
    }
}

/// The version of a host's record. Only that host increments it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Version {
    /// Starts at the host's Unix time in seconds. A host that sees a higher incarnation of itself moves above it, so
    /// the clock need not be correct.
    pub incarnation: u64,
    /// A counter within the incarnation.
    pub sequence: u32,
}

impl Version {
    /// The highest version.
    pub const MAX: Self = Self { incarnation: u64::MAX, sequence: u32::MAX };

    /// Returns the next version, or `None` on overflow.
    #[must_use]
    pub fn next(self) -> Option<Self> {
        match self.sequence.checked_add(1) {
            Some(sequence) => Some(Self { sequence, ..self }),
            None => self.next_incarnation(),
        }
    }

    /// Returns the first version of the next incarnation, or `None` on overflow.
    #[must_use]
    pub fn next_incarnation(self) -> Option<Self> {
        Some(Self { incarnation: self.incarnation.checked_add(1)?, sequence: 1 })
    }
}

/// The maximum length of a host name in DNS (RFC 1035, 2.3.4).
pub const HOST_NAME_MAX: usize = 253;

/// A host name that is safe to pass to `ssh` and to write to a host file or a terminal.
///
/// It consists of letters, digits, `-`, `_` and `.`, does not start with `-` or `.`, and is at most [`HOST_NAME_MAX`]
/// bytes long.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HostName(Box<str>);

/// An error while parsing a [`HostName`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HostNameError {
    /// The name is empty.
    #[error("a host name cannot be empty")]
    Empty,
    /// The name is longer than [`HOST_NAME_MAX`] bytes.
    #[error("a host name is limited to {HOST_NAME_MAX} characters")]
    TooLong,
    /// The name contains a character other than letters, digits, `-`, `_` and `.`.
    #[error("a host name may contain only letters, digits, '-', '_' and '.'")]
    Character,
    /// The name ends in more than one dot.
    #[error("a host name cannot end in two dots")]
    Dots,
    /// The name starts with `-` or `.`.
    #[error("a host name cannot start with '-' or '.'")]
    Start,
}

impl HostName {
    /// Parses user input, removing one trailing dot if present.
    pub fn parse_user_input(text: &str) -> Result<Self, HostNameError> {
        match text.strip_suffix('.') {
            Some(name) if name.ends_with('.') => Err(HostNameError::Dots),
            Some(name) => name.parse(),
            None => text.parse(),
        }
    }

    /// Returns the name as a string.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the part before the first dot.
    #[must_use]
    pub fn short(&self) -> &str {
        self.0.split('.').next().unwrap_or(&self.0)
    }
}

impl FromStr for HostName {
    type Err = HostNameError;

    fn from_str(text: &str) -> Result<Self, HostNameError> {
        let first = text.bytes().next().ok_or(HostNameError::Empty)?;
        if text.len() > HOST_NAME_MAX {
            return Err(HostNameError::TooLong);
        }
        if !text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.')) {
            return Err(HostNameError::Character);
        }
        if matches!(first, b'-' | b'.') {
            return Err(HostNameError::Start);
        }
        Ok(Self(text.into()))
    }
}

impl fmt::Display for HostName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl serde::Serialize for HostName {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> serde::Deserialize<'de> for HostName {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        <String as serde::Deserialize>::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

impl fmt::Debug for HostName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&*self.0, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsafe_host_names_are_rejected() {
        let long = "a".repeat(254);
        for name in ["", "-oProxyCommand=x", ".x", "a b", "a\n", "a\u{202e}b", "a\x1b[31m", "ä", &long] {
            assert!(HostName::from_str(name).is_err(), "{name:?}");
        }
        for name in ["a", "lab-7.cs.example.edu", "10.0.0.1", "_gw", "Node7"] {
            assert_eq!(HostName::from_str(name).unwrap().as_str(), name);
        }
    }

    #[test]
    fn id_depends_on_canonical_address_port_and_salt() {
        let v4 = NodeId::derive("192.0.2.1".parse().unwrap(), 1288, 0);
        assert_eq!(v4, NodeId::derive("::ffff:192.0.2.1".parse().unwrap(), 1288, 0));
        assert_ne!(v4, NodeId::derive("192.0.2.1".parse().unwrap(), 1289, 0));
        assert_ne!(v4, NodeId::derive("192.0.2.1".parse().unwrap(), 1288, 1));
    }

    #[test]
    fn versions_order_by_incarnation_then_sequence() {
        let old = Version { incarnation: 1, sequence: 90 };
        assert!(Version { incarnation: 2, sequence: 1 } > old);
        assert_eq!(
            Version { incarnation: 1, sequence: u32::MAX }.next(),
            Version { incarnation: 2, sequence: 1 }.into()
        );
        assert_eq!(Version { incarnation: u64::MAX, sequence: u32::MAX }.next(), None);
    }
}
