//! The definition of a fact.

use super::body::HostFacts;
use super::fields::Field;
use crate::model::cbor::{Fault, Reader, Writer};

/// The first number of an optional fact. Optional facts follow the mandatory ones, each prefixed by its number.
pub const FURTHER: u32 = 16;

/// How a fact is transmitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// By the protocol itself: the host's identity, address and report age.
    Head,
    /// In every report.
    Quick,
    /// In the host metadata, which is sent when it changes.
    Slow,
}

/// One fact about hosts.
#[derive(Clone, Copy, Debug)]
pub struct Fact {
    /// A number that is never reused. Below [`FURTHER`], it is the fact's position in the body.
    pub number: u32,
    /// How it is transmitted.
    pub kind: Kind,
    /// The fields that it exposes to users and programs.
    pub fields: &'static [Field],
    pub(super) bytes: Bytes,
    /// Whether a change from one value to another must be broadcast immediately. Other changes of a slow fact are sent
    /// with the next metadata update.
    pub(super) is_news: fn(told: &HostFacts, now: &HostFacts) -> bool,
}

/// How a fact is encoded.
#[derive(Clone, Copy, Debug)]
pub(super) enum Bytes {
    /// It is not part of a body.
    None,
    /// As one item at a fixed position.
    Item { write: fn(&mut Writer, &HostFacts), read: fn(&mut Reader<'_>, &mut HostFacts) -> Result<(), Fault> },
    /// As its number and a byte string, which is stored unchanged. The function validates the bytes.
    Further { is_readable: fn(&[u8]) -> bool },
}

impl Fact {
    /// Defines an optional fact; `number` must be at least [`FURTHER`]. Its bytes are stored under that number in
    /// [`HostFacts::more_quick`] or [`HostFacts::more_slow`].
    #[must_use]
    pub const fn further(
        number: u32,
        kind: Kind,
        fields: &'static [Field],
        is_readable: fn(&[u8]) -> bool,
        is_news: fn(told: &HostFacts, now: &HostFacts) -> bool,
    ) -> Self {
        Self { number, kind, fields, bytes: Bytes::Further { is_readable }, is_news }
    }

    /// Defines a fact that the protocol itself carries.
    pub(super) const fn head(fields: &'static [Field]) -> Self {
        Self { number: 0, kind: Kind::Head, fields, bytes: Bytes::None, is_news: |_, _| false }
    }
}
