//! A host's facts and their encoding. Relays treat the encoding as an opaque [`Body`].
//!
//! A body starts with the mandatory facts, one item each, in order of fact number. Each optional fact follows as its
//! number and a byte string, in ascending order. Absent facts take no space.

use super::FACTS;
use super::fact::{Bytes, Kind};
use crate::model::cbor::limits::REPORT_MAX;
use crate::model::cbor::{Fault, Reader, Writer};
use crate::model::{Body, Further, Label, Statement};

/// Upper bound on the encoded size of a fact's number and length.
const FURTHER_HEAD_MAX: usize = 5;

/// Upper bound on the size of a report without its body: host id, hash-chain link, sequence number and flags.
const REPORT_HEAD_MAX: usize = 64;

/// A host's reported load. `None` means unreadable, which is distinct from zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Load {
    /// The kernel's 1-minute load average, in hundredths.
    pub load1_hundredths: Option<u32>,
    /// Available memory as the kernel reports it, in MiB.
    pub memory_available_mib: Option<u32>,
}

/// All facts about one host, either sampled locally and combined with the settings, or received from a peer. `None`
/// means unknown, which is distinct from zero.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct HostFacts {
    /// The rapidly changing metrics.
    pub load: Load,
    /// The number of usable logical CPUs.
    pub cores: Option<u32>,
    /// Total usable memory, in MiB.
    pub memory_total_mib: Option<u32>,
    /// The uptime in seconds when the facts were recorded.
    pub uptime_seconds: Option<u64>,
    /// The administrator's labels, sorted, at most [`LABELS_MAX`](crate::model::LABELS_MAX).
    pub labels: Vec<Label>,
    /// The host's peermon version.
    pub software: Box<str>,
    /// Whether the host refuses new work regardless of its metrics. This is sent in the report's header, not its body.
    pub not_offered: bool,
    /// The optional facts in its reports, including those unknown to this version.
    pub more_quick: Further,
    /// The optional facts in its metadata, including those unknown to this version.
    pub more_slow: Further,
}

impl HostFacts {
    /// Decodes a host's metadata body and, if there is one from the same incarnation, its report body. Also returns the
    /// number of undecodable facts, which are treated as unknown.
    #[must_use]
    pub fn heard(quick: Option<&Body>, slow: &Body) -> (Self, u32) {
        let mut facts = Self::default();
        let mut unreadable = 0;
        if let Some(quick) = quick {
            (facts.more_quick, unreadable) = facts.read(Kind::Quick, quick);
        }
        let (more_slow, more) = facts.read(Kind::Slow, slow);
        facts.more_slow = more_slow;
        (facts, unreadable + more)
    }

    /// Encodes the report body.
    #[must_use]
    pub fn quick(&self) -> Body {
        let body = self.write(Kind::Quick, &self.more_quick);
        if REPORT_HEAD_MAX + body.0.len() <= REPORT_MAX {
            return body;
        }
        // An oversized report would not be sent at all. The spelling of custom numbers is expendable.
        let mut essential = self.more_quick.clone();
        essential.remove(super::custom::PRINTED.number);
        self.write(Kind::Quick, &essential)
    }

    /// Encodes the metadata body.
    #[must_use]
    pub fn slow(&self) -> Body {
        self.write(Kind::Slow, &self.more_slow)
    }

    /// Builds the sample to publish, marking what has changed since `told`.
    #[must_use]
    pub fn statement(&self, told: &Self) -> Statement {
        let has_news = |kind| FACTS.iter().any(|fact| fact.kind == kind && (fact.is_news)(told, self));
        Statement {
            quick: self.quick(),
            slow: self.slow(),
            not_offered: self.not_offered,
            is_urgent: self.not_offered != told.not_offered || has_news(Kind::Quick),
            outdates_card: has_news(Kind::Slow),
        }
    }

    /// Drops optional metadata facts, last first, until they fit in `room` bytes. Returns the number dropped.
    pub fn fit_card(&mut self, room: usize) -> usize {
        let mut left_out = 0;
        loop {
            let (mut len, mut last) = (0, None);
            for (number, bytes) in self.more_slow.iter() {
                (len, last) = (len + FURTHER_HEAD_MAX + bytes.len(), Some(number));
            }
            match last.filter(|_| len > room) {
                Some(last) => self.more_slow.remove(last),
                None => return left_out,
            }
            left_out += 1;
        }
    }

    fn write(&self, kind: Kind, further: &Further) -> Body {
        let mut out = Writer::default();
        for fact in FACTS.iter().filter(|fact| fact.kind == kind) {
            if let Bytes::Item { write, .. } = fact.bytes {
                write(&mut out, self);
            }
        }
        for (number, bytes) in further.iter() {
            out.uint(number);
            out.bytes(bytes);
        }
        Body(out.into_bytes().into())
    }

    /// Decodes a body. Returns the optional facts and the number of undecodable ones.
    fn read(&mut self, kind: Kind, body: &Body) -> (Further, u32) {
        let mut rest = Reader::new(&body.0);
        let mut unreadable = 0;
        for fact in FACTS.iter().filter(|fact| fact.kind == kind) {
            let Bytes::Item { read, .. } = fact.bytes else { continue };
            if rest.is_empty() {
                break;
            }
            let mut item = rest.clone();
            if rest.skip().is_err() {
                return (Further::default(), unreadable + 1);
            }
            unreadable += u32::from(read(&mut item, self).is_err());
        }
        let mut further = Further::default();
        while !rest.is_empty() {
            let is_readable = read_further(kind, &mut rest, &mut further);
            unreadable += u32::from(is_readable != Ok(true));
            if is_readable.is_err() {
                break;
            }
        }
        (further, unreadable)
    }
}

/// Reads the next optional fact. Returns false if it is a known fact that cannot be decoded, and fails if the rest of
/// the body is unreadable.
fn read_further(kind: Kind, rest: &mut Reader<'_>, further: &mut Further) -> Result<bool, Fault> {
    let (number, bytes) = (rest.uint()?, rest.bytes()?);
    if further.iter().last().is_some_and(|(last, _)| last >= number) {
        return Err(Fault::OutOfRange);
    }
    let known = FACTS.iter().find(|fact| fact.kind == kind && fact.number == number);
    let is_readable = match known.map(|fact| fact.bytes) {
        Some(Bytes::Further { is_readable }) => is_readable(bytes),
        Some(Bytes::Item { .. }) => return Err(Fault::OutOfRange),
        Some(Bytes::None) | None => true,
    };
    if is_readable {
        further.put(number, bytes);
    }
    Ok(is_readable)
}

impl From<Load> for Body {
    /// A report body that contains only these metrics.
    fn from(load: Load) -> Self {
        HostFacts { load, ..HostFacts::default() }.quick()
    }
}
