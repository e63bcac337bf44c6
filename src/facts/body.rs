//! What a host says of itself, and the bytes that are made of it. To all that only carry them they are a [`Body`].
//!
//! A body begins with the facts that every host has, an item each, in the order of their numbers. For each further one follow its
//! number and a byte string, ascending, and nothing for what is absent.

use super::FACTS;
use super::fact::{Bytes, Kind};
use crate::codec::limits::REPORT_MAX;
use crate::codec::{Fault, Reader, Writer};
use crate::model::{Body, Further, Label, Statement};

/// A fact's number and the length of its bytes take no more.
const FURTHER_HEAD_MAX: usize = 5;

/// Upper bound on the size of a report without its body: host id, hash-chain link, sequence number and flags.
const REPORT_HEAD_MAX: usize = 64;

/// How busy a host said it was. `None` is "could not be read", never zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Load {
    /// The kernel's 1-minute load average, in hundredths.
    pub load1_hundredths: Option<u32>,
    /// What the kernel calls available memory, in MiB.
    pub memory_available_mib: Option<u32>,
}

/// All that a host says of itself: what was read here and what the settings add, or what was heard. `None` is "not known",
/// never zero.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct HostFacts {
    /// What changes from moment to moment.
    pub load: Load,
    /// Processors that a process there can use.
    pub cores: Option<u32>,
    /// All memory that a process there can use, in MiB.
    pub memory_total_mib: Option<u32>,
    /// Seconds since that host started, when this was said.
    pub uptime_seconds: Option<u64>,
    /// What its administrator said of it, sorted, at most [`LABELS_MAX`](crate::model::LABELS_MAX).
    pub labels: Vec<Label>,
    /// Version of peermon that runs there.
    pub software: Box<str>,
    /// Nobody may send work there, whatever the figures say. (The head of a report has it, not the body.)
    pub not_offered: bool,
    /// What else it says in its reports, those facts too that this version does not know.
    pub more_quick: Further,
    /// What else it says on its card, likewise.
    pub more_slow: Further,
}

impl HostFacts {
    /// What was heard of a host: the body of its card, and that of its report where there is one of the same life. Beside it
    /// how many facts could not be read; they are unknown.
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

    /// For the report.
    #[must_use]
    pub fn quick(&self) -> Body {
        let body = self.write(Kind::Quick, &self.more_quick);
        if REPORT_HEAD_MAX + body.0.len() <= REPORT_MAX {
            return body;
        }
        // An oversized report would not be sent at all. The spelling of custom numbers is expendable.
        let mut essential = self.more_quick.clone();
        essential.remove(super::own::PRINTED.number);
        self.write(Kind::Quick, &essential)
    }

    /// For the card.
    #[must_use]
    pub fn slow(&self) -> Body {
        self.write(Kind::Slow, &self.more_slow)
    }

    /// What this host says now, which said `told` before.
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

    /// Leaves out further facts of the card, the last ones first, where they take more than `room` bytes; how many.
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

    /// Takes in what a body says. The further facts, and how many could not be read.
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

/// Takes in the next one; whether this version, where it knows the fact, can read it. Fails where nothing behind it can be.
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
    /// The body of a report that says no more than that.
    fn from(load: Load) -> Self {
        HostFacts { load, ..HostFacts::default() }.quick()
    }
}
