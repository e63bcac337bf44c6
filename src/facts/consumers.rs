//! A host's *consumers*: the programs that use most of its CPUs and memory. They travel in the host metadata, which is
//! sent only when it changes, so steady work causes no traffic.

use serde::ser::{Serialize, SerializeStruct, Serializer};

use super::FACTS;
use super::body::HostFacts;
use super::fact::{Fact, FactKind};
use super::fields::{Field, Unit, Value, mib_to_bytes, number};
use crate::model::cbor::{CborError, Reader, Writer};
use crate::model::{Body, HostView};

/// Oversized metadata loses high-numbered facts first, so the consumers give way to more important facts.
const FACT_NUMBER: u32 = 51;

/// The most consumers that a host lists.
pub const CONSUMERS_MAX: usize = 5;

/// The limits of utmp and of the kernel's command name.
const USER_LEN_MAX: usize = 32;
const PROGRAM_LEN_MAX: usize = 15;

pub(super) const CONSUMERS_FACT: Fact = Fact::optional(
    FACT_NUMBER,
    FactKind::Metadata,
    FIELDS,
    |bytes| read(bytes).is_ok(),
    |published, current| published.metadata_facts.get(FACT_NUMBER) != current.metadata_facts.get(FACT_NUMBER),
);

const FIELDS: &[Field] = &[
    Field::new(
        "consumers",
        "CONSUMERS",
        "user, program, CPUs and memory of the heaviest programs",
        Unit::ConsumerList,
        |host| Consumers::from_host(host).map_or(Value::Unknown, |consumers| Value::ConsumerList(consumers.list)),
    )
    .may_be_unknown(),
    Field::new("other_cpus", "OTHER-CPUS", "busy CPUs that consumers does not account for", Unit::Jobs, |host| {
        number(Consumers::from_host(host).map(|consumers| consumers.remainder.cpu_hundredths))
    })
    .may_be_unknown(),
    Field::new(
        "other_memory_bytes",
        "OTHER-MEM",
        "used memory that consumers does not account for",
        Unit::Bytes,
        |host| number(Consumers::from_host(host).map(|consumers| mib_to_bytes(consumers.remainder.memory_mib))),
    )
    .may_be_unknown(),
    Field::new(
        "processes_hidden",
        "HIDDEN",
        "whether other users' processes are hidden from peermon",
        Unit::Flag,
        |host| {
            Consumers::from_host(host).map_or(Value::Unknown, |consumers| Value::Flag(consumers.are_processes_hidden))
        },
    )
    .may_be_unknown(),
];

/// Amounts of CPU and memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Usage {
    /// The mean number of busy CPUs, in hundredths.
    pub cpu_hundredths: u32,
    /// Anonymous and shared memory. A page that several processes use is divided among them.
    pub memory_mib: u32,
}

/// The processes of one user that have the same name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consumer {
    /// `None` if the name is not shared.
    pub user: Option<String>,
    /// `None` if the name is not shared. Its user chooses it; encoding reduces it to printable ASCII.
    pub program: Option<String>,
    /// What the processes use together.
    pub usage: Usage,
}

impl Serialize for Consumer {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut object = serializer.serialize_struct("Consumer", 4)?;
        object.serialize_field("user", &self.user)?;
        object.serialize_field("program", &self.program)?;
        object.serialize_field("cpus", &(f64::from(self.usage.cpu_hundredths) / 100.0))?;
        object.serialize_field("memory_bytes", &mib_to_bytes(self.usage.memory_mib))?;
        object.end()
    }
}

/// What a host's CPUs and memory are used for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Consumers {
    /// At most [`CONSUMERS_MAX`], heaviest first.
    pub list: Vec<Consumer>,
    /// The usage of smaller programs, and that which cannot be attributed.
    pub remainder: Usage,
    /// Whether `/proc` hides the processes of other users, which then count towards the remainder.
    pub are_processes_hidden: bool,
}

impl Consumers {
    /// The consumers that `host` reports.
    #[must_use]
    pub fn from_host(host: &HostView) -> Option<Self> {
        read(host.further.get(FACT_NUMBER)?).ok()
    }

    /// Whether the consumers are the only urgent change between two versions of a host's metadata.
    pub(crate) fn are_only_news(old: &Body, new: &Body) -> bool {
        let [old, new] = [old, new].map(|metadata| HostFacts::decode(None, metadata).0);
        let changed =
            FACTS.iter().filter(|fact| fact.kind == FactKind::Metadata && (fact.is_urgent_change)(&old, &new));
        changed.map(|fact| fact.number).eq([FACT_NUMBER])
    }

    /// Replaces the consumers in a client's view of `host`.
    pub fn add_to_host(&self, host: &mut HostView) {
        host.further.put(FACT_NUMBER, &self.encode());
    }

    /// Removes the names of users and programs from the consumers of `host`.
    pub fn anonymize(host: &mut HostView) {
        if let Some(consumers) = Self::from_host(host) {
            consumers.without_user_names().without_program_names().add_to_host(host);
        }
    }

    /// Removes the names of users.
    #[must_use]
    pub fn without_user_names(mut self) -> Self {
        for consumer in &mut self.list {
            consumer.user = None;
        }
        self
    }

    /// Removes the names of programs.
    #[must_use]
    pub fn without_program_names(mut self) -> Self {
        for consumer in &mut self.list {
            consumer.program = None;
        }
        self
    }

    /// Adds as many consumers as fit in `metadata_len_max` bytes of metadata. The others join the remainder.
    pub fn add_to_facts(mut self, facts: &mut HostFacts, metadata_len_max: usize) {
        loop {
            facts.metadata_facts.put(FACT_NUMBER, &self.encode());
            // If `trim_metadata` had to drop an important fact, try again without the lightest consumer.
            if facts.trim_metadata(metadata_len_max) == 0 {
                return;
            }

            let Some(Consumer { usage, .. }) = self.list.pop() else { return };
            self.remainder.cpu_hundredths = self.remainder.cpu_hundredths.saturating_add(usage.cpu_hundredths);
            self.remainder.memory_mib = self.remainder.memory_mib.saturating_add(usage.memory_mib);
        }
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        out.bool(self.are_processes_hidden);
        write_usage(&mut out, self.remainder);

        out.array_header(self.list.len());
        for consumer in &self.list {
            out.array_header(4);
            out.printable_ascii_text(consumer.user.as_deref().unwrap_or_default(), USER_LEN_MAX);
            out.printable_ascii_text(consumer.program.as_deref().unwrap_or_default(), PROGRAM_LEN_MAX);
            write_usage(&mut out, consumer.usage);
        }
        out.into_bytes()
    }
}

fn write_usage(out: &mut Writer, usage: Usage) {
    out.uint(usage.cpu_hundredths);
    out.uint(usage.memory_mib);
}

fn read(bytes: &[u8]) -> Result<Consumers, CborError> {
    let mut reader = Reader::new(bytes);
    Ok(Consumers {
        are_processes_hidden: reader.bool()?,
        remainder: read_usage(&mut reader)?,
        list: reader.bounded_list(CONSUMERS_MAX, |reader| reader.read_extensible_array(4, read_consumer))?,
    })
}

fn read_consumer(reader: &mut Reader<'_>) -> Result<Consumer, CborError> {
    let to_name = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    Ok(Consumer {
        user: to_name(reader.printable_ascii_text(USER_LEN_MAX)?),
        program: to_name(reader.printable_ascii_text(PROGRAM_LEN_MAX)?),
        usage: read_usage(reader)?,
    })
}

fn read_usage(reader: &mut Reader<'_>) -> Result<Usage, CborError> {
    Ok(Usage { cpu_hundredths: reader.uint()?, memory_mib: reader.uint()? })
}
