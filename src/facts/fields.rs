//! Output fields: a machine-readable name, a column heading and an accessor. The names are a stable interface.

use std::fmt;
use std::str::FromStr;

use super::{Consumer, CustomValue, FACTS, Gpu};
use crate::model::{HostView, Label};

/// One column, or one member of a JSON object.
#[derive(Clone, Copy, Debug)]
pub struct Field {
    /// The name in `--fields`, JSON and CSV. It includes the unit.
    pub name: &'static str,
    /// The column heading.
    pub heading: &'static str,
    /// The description in `--fields help`.
    pub description: &'static str,
    /// The type of the value, which determines its format.
    pub unit: Unit,
    /// Whether the value can be unknown.
    pub may_be_unknown: bool,
    /// Whether it is a default column. The default columns fit an 80-column terminal.
    pub is_default_column: bool,
    /// Whether it is a default column if any host has a value for it.
    pub is_default_column_if_reported: bool,
    /// A short alias.
    alias: Option<&'static str>,
    /// The section and label of its row in `peermon show`, if it has one.
    pub detail_row: Option<(HostDetailSection, &'static str)>,
    get: for<'a> fn(&'a HostView) -> Value<'a>,
}

/// The type of a field's values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// A string.
    Text,
    /// A host's liveness state.
    State,
    /// A list of strings.
    TextList,
    /// Keys and values.
    Labels,
    /// A boolean.
    Flag,
    /// A count.
    Count,
    /// Hundredths of a job.
    Jobs,
    /// Ten-thousandths of a job per CPU.
    JobsPerCore,
    /// An amount of memory or disk space.
    Bytes,
    /// Bytes per second.
    ByteRate,
    /// A map from names to byte counts.
    NamedByteCounts,
    /// A list of GPUs.
    GpuList,
    /// A list of consumers.
    ConsumerList,
    /// A map from names to numbers or strings.
    Facts,
    /// An age in hundredths of a second.
    Age,
    /// Whole seconds.
    Seconds,
}

impl Unit {
    /// Whether filters compare it as a number. GPU lists and the two kinds of map are compared by their number of
    /// entries.
    #[must_use]
    pub fn is_number(self) -> bool {
        !matches!(self, Self::Text | Self::State | Self::TextList | Self::Labels | Self::Flag | Self::ConsumerList)
    }

    /// The number of stored units per displayed unit. For example, load is stored in hundredths.
    #[must_use]
    pub fn display_divisor(self) -> u32 {
        match self {
            Self::Jobs | Self::Age => 100,
            Self::JobsPerCore => 10_000,
            Self::Text
            | Self::State
            | Self::TextList
            | Self::Labels
            | Self::Flag
            | Self::Count
            | Self::Bytes
            | Self::NamedByteCounts
            | Self::GpuList
            | Self::ByteRate
            | Self::ConsumerList
            | Self::Facts
            | Self::Seconds => 1,
        }
    }
}

/// A host's value for a field.
#[derive(Clone, Debug, PartialEq)]
pub enum Value<'a> {
    /// The host could not read the value or does not report it.
    Unknown,
    /// A string.
    Text(String),
    /// A list of strings without spaces.
    TextList(Vec<String>),
    /// Keys and values, without spaces.
    Labels(&'a [Label]),
    /// A map from names to amounts.
    NamedByteCounts(Vec<(String, Option<u64>)>),
    /// A list of GPUs.
    GpuList(Vec<Gpu>),
    /// A list of consumers.
    ConsumerList(Vec<Consumer>),
    /// A map from names to custom values.
    Facts(Vec<(String, Option<CustomValue>)>),
    /// A boolean.
    Flag(bool),
    /// A number in the field's unit.
    Number(u64),
}

/// The unit suffixes of field names.
const UNIT_SUFFIXES: [&str; 3] = ["_bytes", "_percent", "_seconds"];

/// The total number of fields.
const FIELD_COUNT: usize = {
    let mut count = 0;
    let mut fact = 0;
    while fact < FACTS.len() {
        count += FACTS[fact].fields.len();
        fact += 1;
    }
    count
};

/// The fields of all facts, in JSON and CSV order.
pub const FIELDS: [Field; FIELD_COUNT] = {
    let mut fields = [Field::NAME; FIELD_COUNT];
    let mut index = 0;
    let mut fact = 0;
    while fact < FACTS.len() {
        let mut field = 0;
        while field < FACTS[fact].fields.len() {
            fields[index] = FACTS[fact].fields[field];
            index += 1;
            field += 1;
        }
        fact += 1;
    }
    fields
};

pub(super) fn text(text: impl ToString) -> Value<'static> {
    Value::Text(text.to_string())
}

pub(super) fn number(number: Option<impl Into<u64>>) -> Value<'static> {
    number.map_or(Value::Unknown, |number| Value::Number(number.into()))
}

pub(super) fn mib_to_bytes(mib: u32) -> u64 {
    u64::from(mib) << 20
}

impl Field {
    /// The first field.
    pub const NAME: Self = Self::new("name", "NAME", "host name", Unit::Text, |host| text(&host.name)).default_column();

    /// The field that replaces the name if addresses are requested.
    pub const ADDRESS: Self = Self::new("address", "ADDRESS", "advertised IP address", Unit::Text, |host| {
        // A host that only the history knows has no address.
        if host.address.is_unspecified() { text("") } else { text(host.address) }
    });

    pub(super) const fn new(
        name: &'static str,
        heading: &'static str,
        description: &'static str,
        unit: Unit,
        get: for<'a> fn(&'a HostView) -> Value<'a>,
    ) -> Self {
        Self {
            name,
            heading,
            description,
            unit,
            may_be_unknown: false,
            is_default_column: false,
            is_default_column_if_reported: false,
            alias: None,
            detail_row: None,
            get,
        }
    }

    pub(super) const fn default_column(self) -> Self {
        Self { is_default_column: true, ..self }
    }

    pub(super) const fn with_alias(self, name: &'static str) -> Self {
        Self { alias: Some(name), ..self }
    }

    pub(super) const fn with_detail_row(self, section: HostDetailSection, label: &'static str) -> Self {
        Self { detail_row: Some((section, label)), ..self }
    }

    pub(super) const fn default_column_if_reported(self) -> Self {
        Self { is_default_column_if_reported: true, ..self }
    }

    pub(super) const fn may_be_unknown(self) -> Self {
        Self { may_be_unknown: true, ..self }
    }

    /// The name without its unit suffix, which users may type instead.
    #[must_use]
    pub fn short_name(&self) -> &'static str {
        self.alias.or_else(|| UNIT_SUFFIXES.iter().find_map(|unit| self.name.strip_suffix(unit))).unwrap_or(self.name)
    }

    /// The field's value on `host`.
    #[must_use]
    pub fn value<'a>(&self, host: &'a HostView) -> Value<'a> {
        (self.get)(host)
    }
}

/// A section of `peermon show`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostDetailSection {
    Drain,
    Cpu,
    Memory,
    Disks,
    Network,
    Users,
    Health,
    CustomFacts,
    System,
}

/// The list that `--fields help` prints.
#[must_use]
pub fn field_list_help() -> String {
    FIELDS.iter().map(|field| format!("{field:24}{}\n", field.description)).collect()
}

/// No field has this name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("'{0}' is not a field")]
pub struct UnknownField(pub String);

impl FromStr for Field {
    type Err = UnknownField;

    fn from_str(text: &str) -> Result<Self, UnknownField> {
        let matches_without_unit =
            |field: &Self| UNIT_SUFFIXES.iter().any(|unit| field.name.strip_suffix(unit) == Some(text));
        let is_match = |field: &Self| field.name == text || field.alias == Some(text) || matches_without_unit(field);
        let found = FIELDS.into_iter().find(is_match);
        found.ok_or_else(|| UnknownField(text.escape_debug().to_string()))
    }
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name)
    }
}
