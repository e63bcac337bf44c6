//! A field: a name for programs, a heading for people, and what a host says of it. The names are promises to users.

use std::fmt;
use std::str::FromStr;

use super::{FACTS, Gpu, OwnValue};
use crate::model::{HostView, Label};

/// One column, or one member of a JSON object.
#[derive(Clone, Copy, Debug)]
pub struct Field {
    /// As typed after `--fields`, and in JSON and CSV. It carries the unit.
    pub name: &'static str,
    /// Above the column.
    pub heading: &'static str,
    /// For whoever asks what it means.
    pub about: &'static str,
    /// What the value is, and so how it is written.
    pub unit: Unit,
    /// Whether a host may not know it.
    pub may_be_unknown: bool,
    /// Whether the table has it where nobody says which columns: those fit a terminal of 80.
    pub is_usual: bool,
    /// The same where some host has something there.
    pub is_occasional: bool,
    /// What people call it who type it often.
    is_called: Option<&'static str>,
    /// The section and label of its row in `peermon show`, if it has one.
    pub detail: Option<(Section, &'static str)>,
    get: for<'a> fn(&'a HostView) -> Value<'a>,
}

/// What the values of a field are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// A word.
    Text,
    /// How much a host is to be believed.
    State,
    /// Several words.
    Texts,
    /// Keys and values.
    Labels,
    /// Yes or no.
    Flag,
    /// A number of things.
    Count,
    /// Hundredths of a job.
    Jobs,
    /// Ten thousandths of a job for each processor.
    JobsPerCore,
    /// Memory, or space on a disk.
    Bytes,
    /// Names, and bytes for each.
    Amounts,
    /// GPUs.
    Devices,
    /// Names, and a number or a text for each.
    Facts,
    /// Hundredths of a second since something was measured.
    Age,
    /// Whole seconds.
    Span,
}

impl Unit {
    /// Whether it is compared as a number.
    #[must_use]
    pub fn is_number(self) -> bool {
        !matches!(self, Self::Text | Self::State | Self::Texts | Self::Labels | Self::Flag)
    }

    /// How many of its numbers make one of what the field's name says: load is counted in hundredths.
    #[must_use]
    pub fn steps(self) -> u32 {
        match self {
            Self::Jobs | Self::Age => 100,
            Self::JobsPerCore => 10_000,
            Self::Text
            | Self::State
            | Self::Texts
            | Self::Labels
            | Self::Flag
            | Self::Count
            | Self::Bytes
            | Self::Amounts
            | Self::Devices
            | Self::Facts
            | Self::Span => 1,
        }
    }
}

/// What a host says of a field.
#[derive(Clone, Debug, PartialEq)]
pub enum Value<'a> {
    /// The host could not read it, or did not say.
    Unknown,
    /// A word.
    Text(String),
    /// Several words, without spaces.
    Texts(Vec<String>),
    /// Keys and values, without spaces.
    Labels(&'a [Label]),
    /// Names, and how much each has.
    Amounts(Vec<(String, Option<u64>)>),
    /// GPUs.
    Devices(Vec<Gpu>),
    /// Names, and what each is.
    Facts(Vec<(String, Option<OwnValue>)>),
    /// Yes or no.
    Flag(bool),
    /// In the field's unit.
    Number(u64),
}

/// What a name may end with.
const UNITS: [&str; 3] = ["_bytes", "_percent", "_seconds"];

/// How many there are.
const COUNT: usize = {
    let (mut count, mut fact) = (0, 0);
    while fact < FACTS.len() {
        count += FACTS[fact].fields.len();
        fact += 1;
    }
    count
};

/// Those of all facts, in the order in which JSON and CSV have them.
pub const FIELDS: [Field; COUNT] = {
    let mut fields = [Field::NAME; COUNT];
    let (mut place, mut fact) = (0, 0);
    while fact < FACTS.len() {
        let mut field = 0;
        while field < FACTS[fact].fields.len() {
            fields[place] = FACTS[fact].fields[field];
            place += 1;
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

pub(super) fn bytes(mib: u32) -> u64 {
    u64::from(mib) << 20
}

impl Field {
    /// Comes first.
    pub const NAME: Self = Self::new("name", "NAME", "host name", Unit::Text, |host| text(&host.name)).usual();

    /// Stands for the name where addresses are wished.
    pub const ADDRESS: Self = Self::new("address", "ADDRESS", "advertised IP address", Unit::Text, |host| {
        // A host that only the history knows has no address.
        if host.address.is_unspecified() { text("") } else { text(host.address) }
    });

    pub(super) const fn new(
        name: &'static str,
        heading: &'static str,
        about: &'static str,
        unit: Unit,
        get: for<'a> fn(&'a HostView) -> Value<'a>,
    ) -> Self {
        Self {
            name,
            heading,
            about,
            unit,
            may_be_unknown: false,
            is_usual: false,
            is_occasional: false,
            is_called: None,
            detail: None,
            get,
        }
    }

    pub(super) const fn usual(self) -> Self {
        Self { is_usual: true, ..self }
    }

    pub(super) const fn called(self, name: &'static str) -> Self {
        Self { is_called: Some(name), ..self }
    }

    pub(super) const fn shown_in(self, section: Section, label: &'static str) -> Self {
        Self { detail: Some((section, label)), ..self }
    }

    pub(super) const fn occasional(self) -> Self {
        Self { is_occasional: true, ..self }
    }

    pub(super) const fn may_be_unknown(self) -> Self {
        Self { may_be_unknown: true, ..self }
    }

    /// Its name without the unit, for whoever types.
    #[must_use]
    pub fn short_name(&self) -> &'static str {
        self.is_called.or_else(|| UNITS.iter().find_map(|unit| self.name.strip_suffix(unit))).unwrap_or(self.name)
    }

    /// What `host` says of it.
    #[must_use]
    pub fn of<'a>(&self, host: &'a HostView) -> Value<'a> {
        (self.get)(host)
    }
}

/// A section of `peermon show`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Section {
    Drain,
    Cpu,
    Memory,
    Disks,
    Users,
    Health,
    CustomFacts,
    System,
}

/// The list that `--fields help` prints.
#[must_use]
pub fn help() -> String {
    FIELDS.iter().map(|field| format!("{field:24}{}\n", field.about)).collect()
}

/// No field has this name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("'{0}' is not a field")]
pub struct UnknownField(pub String);

impl FromStr for Field {
    type Err = UnknownField;

    fn from_str(text: &str) -> Result<Self, UnknownField> {
        let without_unit = |field: &Self| UNITS.iter().any(|unit| field.name.strip_suffix(unit) == Some(text));
        let is_it = |field: &Self| field.name == text || field.is_called == Some(text) || without_unit(field);
        let found = FIELDS.into_iter().find(is_it);
        found.ok_or_else(|| UnknownField(text.escape_debug().to_string()))
    }
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name)
    }
}
