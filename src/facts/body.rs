//! A host's facts (the metrics and properties that it gossips) and their encoding. The *report* is sent every interval,
//! and the *metadata* when it changes. Relays treat the facts in each as an opaque [`Body`].
//!
//! A body starts with the mandatory facts, one item each, in order of fact number. Each optional fact follows as its
//! number and a byte string, in ascending order. Absent facts take no space.

use std::borrow::Cow;

use super::activity::ACTIVITY_FACT;
use super::custom::ORIGINAL_TEXT_FACT;
use super::disk_used::DISK_USED_FACT;
use super::fact::{Encoding, FactKind};
use super::processor::PROCESSOR_FACT;
use super::recent_load::PEAK_FACT;
use super::users::SEAT_FACT;
use super::{FACTS, checks, custom, drain, flags, gpus, physical_cores, scheduling, space};
use crate::model::cbor::limits::REPORT_LEN_MAX;
use crate::model::cbor::{CborError, Reader, Writer};
use crate::model::{Body, Label, LocalSample, OptionalFacts};

/// Upper bound on the encoded size of a fact's number and length.
const FACT_HEADER_BYTES_MAX: usize = 5;

/// Upper bound on the size of a report without its body: host id, hash-chain link, sequence number and flags.
const REPORT_HEADER_BYTES_MAX: usize = 64;

/// The optional metadata facts by which peers choose hosts and GPUs. Labels and other facts make room for them.
const SCHEDULING_FACTS: [u32; 11] = [
    flags::HOST_FLAGS_FACT.number,
    space::DISK_SPACE_FACT.number,
    gpus::SHORT_MODEL_NAMES_FACT.number,
    custom::CUSTOM_KEYS_FACT.number,
    drain::DRAIN_FACT.number,
    checks::WORST_CHECK_RESULT_FACT.number,
    gpus::LAYOUT_FACT.number,
    gpus::FULL_MODEL_NAMES_FACT.number,
    gpus::DRIVER_MEMORY_FACT.number,
    scheduling::POLICY_FACT.number,
    physical_cores::PHYSICAL_CORES_FACT.number,
];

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
    pub refuses_new_jobs: bool,
    /// The optional facts in its reports, including those unknown to this version.
    pub report_facts: OptionalFacts,
    /// The optional facts in its metadata, including those unknown to this version.
    pub metadata_facts: OptionalFacts,
}

impl HostFacts {
    /// Decodes a host's metadata body and, if there is one from the same incarnation, its report body. Also returns the
    /// number of undecodable facts, which are treated as unknown.
    #[must_use]
    pub fn decode(report: Option<&Body>, metadata: &Body) -> (Self, u32) {
        let mut facts = Self::default();
        let mut unreadable_fact_count = 0;
        if let Some(report) = report {
            (facts.report_facts, unreadable_fact_count) = facts.read(FactKind::Report, report);
        }
        let (metadata_facts, unreadable_metadata_count) = facts.read(FactKind::Metadata, metadata);
        facts.metadata_facts = metadata_facts;
        (facts, unreadable_fact_count + unreadable_metadata_count)
    }

    /// Encodes the report body.
    #[must_use]
    pub fn encode_report(&self) -> Body {
        let mut facts = Cow::Borrowed(&self.report_facts);
        let mut body = self.write(FactKind::Report, &facts);
        // An oversized report would not be sent at all, so these facts are dropped, in order, until it fits.
        for expendable in [PEAK_FACT.number, ACTIVITY_FACT.number, ORIGINAL_TEXT_FACT.number, SEAT_FACT.number] {
            if REPORT_HEADER_BYTES_MAX + body.0.len() > REPORT_LEN_MAX {
                facts.to_mut().remove(expendable);
                body = self.write(FactKind::Report, &facts);
            }
        }
        body
    }

    /// The length of the largest fact that the report could take without losing another.
    pub(super) fn spare_report_bytes(&self) -> usize {
        let used = REPORT_HEADER_BYTES_MAX + self.write(FactKind::Report, &self.report_facts).0.len();
        REPORT_LEN_MAX.saturating_sub(used + FACT_HEADER_BYTES_MAX)
    }

    /// Encodes the metadata body.
    #[must_use]
    pub fn encode_metadata(&self) -> Body {
        self.write(FactKind::Metadata, &self.metadata_facts)
    }

    /// Builds the sample to publish, marking what has changed since `published`.
    #[must_use]
    pub fn to_sample(&self, published: &Self) -> LocalSample {
        let has_urgent_change =
            |kind| FACTS.iter().any(|fact| fact.kind == kind && (fact.is_urgent_change)(published, self));
        LocalSample {
            quick: self.encode_report(),
            slow: self.encode_metadata(),
            not_offered: self.refuses_new_jobs,
            is_urgent: self.refuses_new_jobs != published.refuses_new_jobs || has_urgent_change(FactKind::Report),
            outdates_card: has_urgent_change(FactKind::Metadata),
        }
    }

    /// Chooses the `labels` to omit, longest first, so that the facts that scheduling needs fit in the metadata.
    ///
    /// `max_len` is the room for optional facts beside all labels. Also returns the room without the omitted ones.
    #[must_use]
    pub fn labels_to_omit(&self, labels: &[Label], mut max_len: usize) -> (Vec<Label>, usize) {
        let needed_len = self.metadata_len(|number| SCHEDULING_FACTS.contains(&number));
        let mut kept = labels.to_vec();
        kept.sort_by_key(encoded_label_len);

        let mut omitted = Vec::new();
        while max_len < needed_len
            && let Some(label) = kept.pop()
        {
            max_len += encoded_label_len(&label);
            omitted.push(label);
        }
        (omitted, max_len)
    }

    /// Drops optional metadata facts until they fit in `max_len` bytes. Returns how many important facts it dropped.
    ///
    /// The CPU description and the disk percentage are unimportant, and go first. The others follow, highest number
    /// first, and those that scheduling needs last.
    pub fn trim_metadata(&mut self, max_len: usize) -> usize {
        for unimportant in [PROCESSOR_FACT.number, DISK_USED_FACT.number] {
            if self.metadata_len(|_| true) > max_len {
                self.metadata_facts.remove(unimportant);
            }
        }

        let mut dropped_fact_count = 0;
        while self.metadata_len(|_| true) > max_len {
            let numbers = self.metadata_facts.iter().map(|(number, _)| number);
            let Some(number) = numbers.max_by_key(|number| (!SCHEDULING_FACTS.contains(number), *number)) else {
                break;
            };
            self.metadata_facts.remove(number);
            dropped_fact_count += 1;
        }
        dropped_fact_count
    }

    /// Upper bound on the encoded size of the selected optional metadata facts.
    fn metadata_len(&self, is_selected: impl Fn(u32) -> bool) -> usize {
        let selected = self.metadata_facts.iter().filter(|(number, _)| is_selected(*number));
        selected.map(|(_, bytes)| FACT_HEADER_BYTES_MAX + bytes.len()).sum()
    }

    fn write(&self, kind: FactKind, optional_facts: &OptionalFacts) -> Body {
        let mut out = Writer::default();
        for fact in FACTS.iter().filter(|fact| fact.kind == kind) {
            if let Encoding::Item { write, .. } = fact.encoding {
                write(&mut out, self);
            }
        }
        for (number, bytes) in optional_facts.iter() {
            out.uint(number);
            out.bytes(bytes);
        }
        Body(out.into_bytes().into())
    }

    /// Decodes a body. Returns the optional facts and the number of undecodable ones.
    fn read(&mut self, kind: FactKind, body: &Body) -> (OptionalFacts, u32) {
        let mut reader = Reader::new(&body.0);
        let mut unreadable_fact_count = 0;
        for fact in FACTS.iter().filter(|fact| fact.kind == kind) {
            let Encoding::Item { read, .. } = fact.encoding else { continue };
            if reader.is_empty() {
                break;
            }
            let mut item = reader.clone();
            if reader.skip_item().is_err() {
                return (OptionalFacts::default(), unreadable_fact_count + 1);
            }
            unreadable_fact_count += u32::from(read(&mut item, self).is_err());
        }

        let mut optional_facts = OptionalFacts::default();
        while !reader.is_empty() {
            let is_readable = read_optional_fact(kind, &mut reader, &mut optional_facts);
            unreadable_fact_count += u32::from(is_readable != Ok(true));
            if is_readable.is_err() {
                break;
            }
        }
        (optional_facts, unreadable_fact_count)
    }
}

fn encoded_label_len(label: &Label) -> usize {
    let mut list = Writer::default();
    list.labels(std::slice::from_ref(label));
    // The list's header takes one byte.
    list.len() - 1
}

/// Reads the next optional fact. Returns false if it is a known fact that cannot be decoded, and fails if the rest of
/// the body is unreadable.
fn read_optional_fact(
    kind: FactKind,
    reader: &mut Reader<'_>,
    optional_facts: &mut OptionalFacts,
) -> Result<bool, CborError> {
    let number = reader.uint()?;
    let bytes = reader.bytes()?;
    if optional_facts.iter().last().is_some_and(|(last, _)| last >= number) {
        return Err(CborError::OutOfRange);
    }

    let known_fact = FACTS.iter().find(|fact| fact.kind == kind && fact.number == number);
    let is_readable = match known_fact.map(|fact| fact.encoding) {
        Some(Encoding::Optional { is_valid: is_readable }) => is_readable(bytes),
        Some(Encoding::Item { .. }) => return Err(CborError::OutOfRange),
        Some(Encoding::None) | None => true,
    };
    if is_readable {
        optional_facts.put(number, bytes);
    }
    Ok(is_readable)
}

impl From<Load> for Body {
    /// A report body that contains only these metrics.
    fn from(load: Load) -> Self {
        HostFacts { load, ..HostFacts::default() }.encode_report()
    }
}
