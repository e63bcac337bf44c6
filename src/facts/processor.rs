//! The CPU's model, architecture and maximum clock.

use super::body::HostFacts;
use super::fact::{Fact, FactKind};
use super::fields::{Field, HostDetailSection, Unit, Value, number, text};
use crate::model::HostView;
use crate::model::cbor::{Reader, Writer};

const FACT_NUMBER: u32 = 52;

pub const MODEL_FIELD_NAME: &str = "cpu_model";
pub const ARCH_FIELD_NAME: &str = "cpu_arch";
pub const MAX_MHZ_FIELD_NAME: &str = "cpu_max_mhz";

/// The length of an x86 brand string.
const TEXT_LEN_MAX: usize = 48;

pub(super) const PROCESSOR_FACT: Fact = Fact::optional(
    FACT_NUMBER,
    FactKind::Metadata,
    FIELDS,
    |bytes| read(bytes).is_some(),
    |published, current| published.metadata_facts.get(FACT_NUMBER) != current.metadata_facts.get(FACT_NUMBER),
);

const FIELDS: &[Field] = &[
    Field::new(MODEL_FIELD_NAME, "CPU", "CPU model", Unit::Text, |host| known_text(Processor::from_host(host).model))
        .with_detail_row(HostDetailSection::Cpu, "Model")
        .may_be_unknown(),
    Field::new(ARCH_FIELD_NAME, "ARCH", "CPU architecture, such as x86_64", Unit::Text, |host| {
        known_text(Processor::from_host(host).architecture)
    })
    .with_detail_row(HostDetailSection::Cpu, "Architecture")
    .may_be_unknown(),
    Field::new(MAX_MHZ_FIELD_NAME, "MHZ", "maximum clock of the fastest core, in MHz", Unit::Count, |host| {
        number(Processor::max_mhz_of(host))
    })
    .with_detail_row(HostDetailSection::Cpu, "Maximum MHz")
    .may_be_unknown(),
];

/// A host's CPU. An empty text is unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Processor {
    /// `None` without cpufreq, as in most virtual machines.
    pub max_mhz: Option<u32>,
    /// The instruction set, such as `aarch64`.
    pub architecture: String,
    /// The name that the kernel reports.
    pub model: String,
}

impl Processor {
    fn from_host(host: &HostView) -> Self {
        host.further.get(FACT_NUMBER).and_then(read).unwrap_or_default()
    }

    /// The clock that `host` reports.
    #[must_use]
    pub fn max_mhz_of(host: &HostView) -> Option<u32> {
        match host.further.get(FACT_NUMBER)? {
            // Every real clock is a two-byte CBOR integer. The general decoder would take a tenth of the time of a ranking.
            [0x19, high @ 1..=255, low, ..] => Some(u16::from_be_bytes([*high, *low]).into()),
            bytes => Reader::new(bytes).optional_uint().ok()?,
        }
    }

    /// Adds the CPU to this host's facts.
    pub fn add_to_facts(&self, facts: &mut HostFacts) {
        let mut out = Writer::default();
        out.optional_uint(self.max_mhz);
        out.printable_ascii_text(&self.architecture, TEXT_LEN_MAX);
        out.printable_ascii_text(&self.model, TEXT_LEN_MAX);
        facts.metadata_facts.put(FACT_NUMBER, out.as_bytes());
    }
}

fn read(bytes: &[u8]) -> Option<Processor> {
    let mut reader = Reader::new(bytes);
    Some(Processor {
        max_mhz: reader.optional_uint().ok()?,
        architecture: reader.printable_ascii_text(TEXT_LEN_MAX).ok()?.to_owned(),
        model: reader.printable_ascii_text(TEXT_LEN_MAX).ok()?.to_owned(),
    })
}

fn known_text(value: String) -> Value<'static> {
    if value.is_empty() { Value::Unknown } else { text(value) }
}
