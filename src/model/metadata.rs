//! Host metadata: the properties that rarely change.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;
use std::time::Duration;

use super::node::{HostName, NodeId, PublicKey, SessionId, Version};
use super::record::{Body, HashLink, Signature};
use super::time::Age;

/// The maximum number of secondary addresses in a [`HostMetadata`], enough for a few dual-stack interfaces.
pub const NETWORK_ADDRESSES_MAX: usize = 8;

/// The maximum number of labels in a [`HostMetadata`], which leaves room for other metadata.
pub const LABELS_MAX: usize = 8;

/// The maximum length of a label's key and of its value, in bytes.
const LABEL_PART_LEN_MAX: usize = 32;

/// A `KEY=VALUE` label, as set with `--label`. Each part has at most 32 characters, from a set that is safe in tables
/// and shells.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Label {
    key: Box<str>,
    value: Box<str>,
}

/// An error while parsing a [`Label`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LabelError {
    /// The `=` or the key is missing.
    #[error("a label must have the form KEY=VALUE")]
    Form,
    /// A part is too long.
    #[error("a label's key and value are limited to {LABEL_PART_LEN_MAX} characters each")]
    TooLong,
    /// The label contains a character that is not allowed.
    #[error("a label may contain only letters, digits and -_./:+@% (no spaces)")]
    Character,
}

impl Label {
    /// Returns the key.
    #[must_use]
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Returns the value.
    #[must_use]
    pub fn value(&self) -> &str {
        &self.value
    }
}

impl FromStr for Label {
    type Err = LabelError;

    fn from_str(text: &str) -> Result<Self, LabelError> {
        let (key, value) = text.split_once('=').ok_or(LabelError::Form)?;
        if key.is_empty() {
            return Err(LabelError::Form);
        }
        if key.len() > LABEL_PART_LEN_MAX || value.len() > LABEL_PART_LEN_MAX {
            return Err(LabelError::TooLong);
        }

        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./:+@%".contains(&byte);
        if !key.bytes().all(is_allowed) || !value.bytes().all(is_allowed) {
            return Err(LabelError::Character);
        }
        Ok(Self { key: key.into(), value: value.into() })
    }
}

impl fmt::Display for Label {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.key, self.value)
    }
}

/// A host's gossip address, from which its id is derived.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Endpoint {
    /// The address that it advertises.
    pub address: IpAddr,
    /// The UDP port that it listens on.
    pub port: u16,
    /// Incremented to resolve an id collision.
    pub salt: u32,
}

impl Endpoint {
    /// Derives the host's id.
    #[must_use]
    pub fn id(&self) -> NodeId {
        NodeId::derive(self.address, self.port, self.salt)
    }

    /// Returns the UDP socket address.
    #[must_use]
    pub fn socket(&self) -> SocketAddr {
        SocketAddr::new(self.address, self.port)
    }
}

/// A host's metadata record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostMetadata {
    /// Equal to [`Endpoint::id`] of `endpoint`; checked on receipt.
    pub id: NodeId,
    /// The incarnation is shared with the host's reports; the sequence counts metadata changes.
    pub version: Version,
    /// The host name.
    pub name: HostName,
    /// The gossip address.
    pub endpoint: Endpoint,
    /// Its other addresses, at most [`NETWORK_ADDRESSES_MAX`], sorted, without the advertised one.
    pub more_addresses: Vec<IpAddr>,
    /// The session for which peers encrypt their messages.
    pub session: SessionId,
    /// The first hash byte of each of the host's cluster keys, primary key first. At most four.
    pub key_ids: Vec<u8>,
    /// The report interval, from 0.2 to 300 s.
    pub interval: Age,
    /// Whether the host only collects metrics and accepts no work.
    pub collector: bool,
    /// The proof of origin, if the host signs its records.
    pub signed: Option<Box<OriginProof>>,
    /// Encoded metrics that rarely change.
    pub slow: Body,
}

/// The proof that a [`HostMetadata`] comes from the host it describes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OriginProof {
    /// The session's public key.
    pub key: PublicKey,
    /// The sequence number of the report at which the hash chain starts.
    pub base: u32,
    /// The first link of the hash chain. Each report proves its origin by revealing the next one.
    pub anchor: HashLink,
    /// The signature over the metadata, excluding this field and the age.
    pub signature: Signature,
}

impl HostMetadata {
    /// Estimates the encoded size of the variable-length fields. Each address counts as IPv6, plus a byte for its
    /// header.
    #[must_use]
    pub(super) fn variable_fields_len(&self) -> usize {
        let proof_len = self.signed.as_ref().map_or(0, |_| size_of::<OriginProof>() + 2);
        self.name.as_str().len() + proof_len + self.slow.0.len() + 17 * self.more_addresses.len()
    }

    /// Returns the report interval.
    #[must_use]
    pub fn interval(&self) -> Duration {
        self.interval.as_duration()
    }
}
