//! The records that gossip distributes.
//!
//! Each record describes one host. A host sends a `Report` every interval, its metadata (also called its *card*) when
//! that changes, and a `Departure` when it stops. A peer sends a `Suspicion` if the host falls silent. Versions count
//! up within an *incarnation*, which is normally one run of the daemon.

use std::sync::Arc;

use super::metadata::HostMetadata;
use super::node::{NodeId, Version};

/// A record's payload: zero or more canonical CBOR items. Relays treat it as opaque, so older hosts forward the fields
/// of newer ones intact.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Body(pub Arc<[u8]>);

/// A host's optional metrics, encoded and sorted by metric number. Numbers unknown to this version are preserved.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct OptionalFacts(Vec<(u32, Box<[u8]>)>);

impl OptionalFacts {
    /// Returns the encoded value of a metric.
    #[must_use]
    pub fn get(&self, number: u32) -> Option<&[u8]> {
        // A host has so few that a binary search is slower.
        let (stored, bytes) = self.0.iter().find(|(stored, _)| *stored >= number)?;
        (*stored == number).then_some(bytes)
    }

    /// Inserts or replaces a metric.
    pub fn put(&mut self, number: u32, bytes: &[u8]) {
        match self.0.binary_search_by_key(&number, |(number, _)| *number) {
            Ok(index) => self.0[index].1 = bytes.into(),
            Err(index) => self.0.insert(index, (number, bytes.into())),
        }
    }

    /// Removes a metric.
    pub fn remove(&mut self, number: u32) {
        self.0.retain(|(stored, _)| *stored != number);
    }

    /// Iterates in ascending order of number.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (u32, &[u8])> {
        self.0.iter().map(|(number, bytes)| (*number, &**bytes))
    }
}

/// A sample of the local host, ready to publish. Gossip does not interpret it, so the publisher marks what changed.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct LocalSample {
    /// The payload of the [`Report`].
    pub quick: Body,
    /// The payload of the [`HostMetadata`].
    pub slow: Body,
    /// Whether the host refuses new work.
    pub not_offered: bool,
    /// Whether to send the report immediately.
    pub is_urgent: bool,
    /// Whether the published metadata must be replaced.
    pub outdates_card: bool,
}

/// A link in a one-way hash chain. Earlier links can be computed from it, but later ones cannot.
pub type HashLink = [u8; 7];

/// A signature (Ed25519, RFC 8032).
pub type Signature = [u8; 64];

/// A report's proof of origin, which is much shorter than a signature (TESLA, RFC 4082).
///
/// The host's signed [`HostMetadata`] anchors a hash chain, of which each report reveals the next link. The report's
/// MAC is keyed with the link after that, so the following report verifies it.
///
/// A chain belongs to one incarnation, so such a report carries only its sequence number. Its incarnation is zero until
/// the receiver fills it in from the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChainLink {
    /// The disclosed link.
    pub link: HashLink,
    /// The truncated message authentication code.
    pub mac: [u8; 2],
}

/// A host's current metrics, published once per interval.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Report {
    /// The reporting host.
    pub id: NodeId,
    /// Incremented by the host for each report.
    pub version: Version,
    /// The sequence number of the matching [`HostMetadata`] in the same incarnation.
    pub card: u32,
    /// Whether the host refuses new work. It is outside the payload, so that versions which cannot decode the reason
    /// still obey it.
    pub not_offered: bool,
    /// The proof of origin, if the host authenticates its reports.
    pub link: Option<ChainLink>,
    /// Encoded metrics that change often.
    pub quick: Body,
}

/// A host's announcement that it is leaving the network.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Departure {
    /// The departing host.
    pub id: NodeId,
    /// Higher than that of every report in the incarnation.
    pub version: Version,
    /// The last link of the host's hash chain, which is secret until now and so proves the origin.
    pub end: Option<HashLink>,
    /// Fields of newer versions.
    pub tail: Body,
}

/// A peer's report that a host appears to have crashed. It overrides the suspect's earlier records.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Suspicion {
    /// The suspected host.
    pub id: NodeId,
    /// The newest version of the suspect that the accuser held.
    pub version: Version,
    /// The accusing host.
    pub by: NodeId,
    /// The accuser's signature, if it signs its records.
    pub signature: Option<Box<Signature>>,
    /// Fields of newer versions.
    pub tail: Body,
}

/// A record of a type that this version does not know. It is relayed, stored and expired like a report.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UnknownRecord {
    /// The wire code of the record type.
    pub kind: u32,
    /// The originating host.
    pub id: NodeId,
    /// Incremented only by that host.
    pub version: Version,
    /// The remaining bytes, unchanged.
    pub body: Body,
}

/// A unit of gossip about one host.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Record {
    /// Current metrics.
    Report(Report),
    /// Host metadata.
    Card(Box<HostMetadata>),
    /// A host that left.
    Departure(Departure),
    /// A host that is believed to have crashed.
    Suspicion(Suspicion),
    /// A record type from a newer version.
    Unknown(UnknownRecord),
}

/// The wire codes of the record types.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u32)]
pub enum RecordKind {
    /// [`Report`]
    Report = 0,
    /// [`HostMetadata`]
    Card = 1,
    /// [`Departure`]
    Departure = 2,
    /// [`Suspicion`]
    Suspicion = 3,
}

impl Record {
    /// Returns the id of the host that the record describes.
    #[must_use]
    pub fn id(&self) -> NodeId {
        match self {
            Self::Report(report) => report.id,
            Self::Card(metadata) => metadata.id,
            Self::Departure(departure) => departure.id,
            Self::Suspicion(suspicion) => suspicion.id,
            Self::Unknown(unknown) => unknown.id,
        }
    }

    /// Returns the record's version. For a suspicion, this is the suspect's newest version known to the accuser.
    #[must_use]
    pub fn version(&self) -> Version {
        match self {
            Self::Report(report) => report.version,
            Self::Card(metadata) => metadata.version,
            Self::Departure(departure) => departure.version,
            Self::Suspicion(suspicion) => suspicion.version,
            Self::Unknown(unknown) => unknown.version,
        }
    }

    /// Returns a slight overestimate of the encoded size.
    #[must_use]
    pub fn wire_bytes(&self) -> usize {
        /// The size of a record's fixed-length fields.
        const FIXED_LEN: usize = 40;
        const METADATA_FIXED_LEN: usize = 80;
        match self {
            Self::Card(metadata) => METADATA_FIXED_LEN + metadata.variable_fields_len(),
            Self::Suspicion(Suspicion { tail, signature, .. }) => {
                FIXED_LEN + signature.as_ref().map_or(0, |signature| signature.len()) + tail.0.len()
            }
            Self::Report(Report { quick: tail, .. })
            | Self::Departure(Departure { tail, .. })
            | Self::Unknown(UnknownRecord { body: tail, .. }) => FIXED_LEN + tail.0.len(),
        }
    }

    /// Returns the wire code of the record type.
    #[must_use]
    pub fn kind(&self) -> u32 {
        match self {
            Self::Report(_) => RecordKind::Report as u32,
            Self::Card(_) => RecordKind::Card as u32,
            Self::Departure(_) => RecordKind::Departure as u32,
            Self::Suspicion(_) => RecordKind::Suspicion as u32,
            Self::Unknown(unknown) => unknown.kind,
        }
    }
}
