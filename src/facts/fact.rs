//! The definition of a *fact*: one metric or property that a host gossips about itself. The facts of one kind are
//! encoded together as a *body*, which is the payload of a report or of the host metadata.

use super::body::HostFacts;
use super::fields::Field;
use crate::model::cbor::{CborError, Reader, Writer};

/// The first number of an optional fact. Optional facts follow the mandatory ones, each prefixed by its number.
pub const FIRST_OPTIONAL_FACT_NUMBER: u32 = 16;

/// How a fact is transmitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FactKind {
    /// By the protocol itself: the host's identity, address and report age.
    Header,
    /// In every report.
    Report,
    /// In the host metadata, which is sent when it changes.
    Metadata,
}

/// One fact about hosts.
#[derive(Clone, Copy, Debug)]
pub struct Fact {
    /// A number that is never reused. Below [`FIRST_OPTIONAL_FACT_NUMBER`], it is the fact's position in the body.
    /// `u32::MAX` must stay unused, because test builds of released versions publish it.
    pub number: u32,
    /// How it is transmitted.
    pub kind: FactKind,
    /// The fields that it exposes to users and programs.
    pub fields: &'static [Field],
    pub(super) encoding: Encoding,
    /// Whether a change from one value to another must be broadcast immediately. Other changes of a metadata fact are
    /// sent with the next metadata update.
    pub(super) is_urgent_change: fn(published: &HostFacts, current: &HostFacts) -> bool,
}

/// How a fact is encoded.
#[derive(Clone, Copy, Debug)]
pub(super) enum Encoding {
    /// It is not part of a body.
    None,
    /// As one item at a fixed position.
    Item { write: fn(&mut Writer, &HostFacts), read: fn(&mut Reader<'_>, &mut HostFacts) -> Result<(), CborError> },
    /// As its number and a byte string, which is stored unchanged. The function validates the bytes.
    Optional { is_valid: fn(&[u8]) -> bool },
}

impl Fact {
    /// Defines an optional fact; `number` must be at least [`FIRST_OPTIONAL_FACT_NUMBER`]. Its bytes are stored under that number in
    /// [`HostFacts::report_facts`] or [`HostFacts::metadata_facts`].
    #[must_use]
    pub const fn optional(
        number: u32,
        kind: FactKind,
        fields: &'static [Field],
        is_valid: fn(&[u8]) -> bool,
        is_urgent_change: fn(published: &HostFacts, current: &HostFacts) -> bool,
    ) -> Self {
        Self { number, kind, fields, encoding: Encoding::Optional { is_valid }, is_urgent_change }
    }

    /// Defines a fact that the protocol itself carries.
    pub(super) const fn in_protocol_header(fields: &'static [Field]) -> Self {
        Self { number: 0, kind: FactKind::Header, fields, encoding: Encoding::None, is_urgent_change: |_, _| false }
    }
}
