//! Evaluates one comparison of a host filter, such as `mem > 4G`: looks up the host's value for the name, and compares
//! it with the literal on the right.

use super::Comparison;
use super::literal::{Literal, Operand};
use crate::facts::{self, CustomValue, Field, Severity, Unit, Value};
use crate::model::HostView;
use crate::model::parse::{self, duration, size};

/// The value that a host reports.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum HostValue {
    Unknown,
    /// A label that the host does not have.
    Absent,
    Flag(bool),
    Number(f64, Unit),
    /// A list; a comparison holds if it holds for any element.
    Texts(Vec<String>),
    /// One value under each of its names, the most specific first.
    Aliases(Vec<String>),
    /// A custom fact as its program printed it.
    Fact(String),
}

impl HostValue {
    pub fn from_field(field: &Field, host: &HostView) -> Self {
        if field.unit == Unit::State {
            return Self::Aliases(state_names(host));
        }
        if field.name == Field::NAME.name {
            return Self::Aliases(vec![host.name.to_string(), host.name.short().to_owned()]);
        }

        let count = |count: usize| Self::Number(count as f64, Unit::Count);
        match field.value(host) {
            Value::Unknown => Self::Unknown,
            Value::Flag(flag) => Self::Flag(flag),
            Value::Number(number) => Self::Number(number as f64 / f64::from(field.unit.display_divisor()), field.unit),
            Value::Text(text) => Self::Texts(vec![text]),
            Value::TextList(texts) => Self::Texts(texts),
            Value::Labels(labels) => Self::Texts(labels.iter().map(ToString::to_string).collect()),
            Value::NamedByteCounts(amounts) => count(amounts.len()),
            Value::ConsumerList(list) => {
                Self::Texts(list.into_iter().flat_map(|consumer| [consumer.user, consumer.program]).flatten().collect())
            }
            Value::GpuList(devices) => count(devices.len()),
            Value::Facts(facts) => count(facts.len()),
        }
    }

    /// A label with exactly this key takes precedence over one that differs in letter case.
    pub fn from_label(key: &str, host: &HostView) -> Self {
        let labels = host.labels.iter().filter(|label| label.key().eq_ignore_ascii_case(key));
        let label = labels.min_by_key(|label| label.key() != key);
        label.map_or(Self::Absent, |label| Self::Aliases(vec![label.value().to_owned()]))
    }

    pub fn from_fact(key: &str, host: &HostView) -> Self {
        let fact = facts::custom_text_of(host).into_iter().find(|(fact_key, _)| fact_key.eq_ignore_ascii_case(key));
        match fact.and_then(|(_, value)| value) {
            Some(CustomValue::Number(number)) => Self::Fact(number.to_string()),
            Some(CustomValue::Text(text)) => Self::Fact(text),
            None => Self::Unknown,
        }
    }

    pub fn from_free_space(name: &str, host: &HostView) -> Self {
        let free = facts::free_bytes_in_dir(host, &name.to_ascii_lowercase());
        free.map_or(Self::Unknown, |bytes| Self::Number(bytes as f64, Unit::Bytes))
    }

    pub fn is_known(&self) -> bool {
        !matches!(self, Self::Unknown | Self::Absent)
    }

    /// Evaluates a name that is used without a comparison. A zero or empty field is false, and so is a missing label. A
    /// label or fact is false if it says `false`, `no`, `off` or `0`, and a fact also if its number is negative.
    pub fn is_truthy(&self) -> Option<bool> {
        match self {
            Self::Unknown => None,
            Self::Absent => Some(false),
            Self::Flag(flag) => Some(*flag),
            Self::Number(number, _) => Some(*number > 0.0),
            Self::Texts(texts) => Some(texts.iter().any(|text| !text.is_empty())),
            Self::Aliases(texts) => {
                let is_false =
                    |text: &String| parse::parse_boolean(text) == Some(false) || parse::number(text) == Some(0.0);
                Some(!texts.iter().all(is_false))
            }
            Self::Fact(text) => {
                parse::parse_boolean(text).or(Some(parse_number_with_any_unit(text).is_none_or(|number| number > 0.0)))
            }
        }
    }

    /// Whether the comparison holds, or `None` if that is unknown: the value is missing, or cannot be compared with
    /// `literal`. A missing label is therefore neither equal nor unequal to anything. For a list, `!=` means that no
    /// element is equal.
    pub fn compare(&self, comparison: Comparison, literal: &Literal) -> Option<bool> {
        match comparison {
            Comparison::NotEqual => return self.compare(Comparison::Equal, literal).map(|is_match| !is_match),
            Comparison::DoesNotMatchPattern => {
                return self.compare(Comparison::MatchesPattern, literal).map(|is_match| !is_match);
            }
            _ => {}
        }

        match (self, &literal.value) {
            (Self::Flag(flag), Operand::Flag(expected)) => Some(flag == expected),
            (Self::Number(number, _), Operand::Number(other)) => Some(compare_numbers(comparison, *number, *other)),
            (Self::Unknown | Self::Absent | Self::Flag(_) | Self::Number(..), _) => None,
            (Self::Texts(texts) | Self::Aliases(texts), _) => {
                super::any_true(texts.iter().map(|text| compare_text(text, comparison, literal)))
            }
            (Self::Fact(text), _) => compare_as_quantities(text, comparison, &literal.text)
                .or_else(|| compare_text(text, comparison, literal)),
        }
    }

    /// The value for an explanation; `None` if it is unknown. Sizes are rounded down, so that too little never looks like enough.
    pub fn to_display_string(&self) -> Option<String> {
        Some(match self {
            Self::Unknown => return None,
            Self::Absent => "no such label".to_owned(),
            Self::Flag(flag) => flag.to_string(),
            Self::Number(bytes, Unit::Bytes | Unit::ByteRate) => {
                let mib = bytes / f64::from(1 << 20);
                if mib < 1024.0 {
                    format!("{}M", mib.floor())
                } else {
                    format!("{}G", (mib * 10.0 / 1024.0).floor() / 10.0)
                }
            }
            Self::Number(seconds, Unit::Age | Unit::Seconds) => format!("{seconds}s"),
            Self::Number(number, _) => number.to_string(),
            Self::Texts(texts) if texts.iter().all(String::is_empty) => "none".to_owned(),
            Self::Texts(texts) => texts.join(" "),
            Self::Aliases(texts) => texts.first()?.clone(),
            Self::Fact(text) => text.clone(),
        })
    }
}

/// Every state that some output shows for `host`: the table, JSON and the history use different words.
fn state_names(host: &HostView) -> Vec<String> {
    let is_alive = host.state.is_available();
    let is_drained = is_alive && facts::drain_of(host).is_some();
    let severity = Severity::worst_on_host(host);
    let states = [
        (is_alive && host.collector, "collector"),
        (is_drained, "drained"),
        (severity.is_some(), severity.map_or("", Severity::as_str)),
        (true, host.state.as_str()),
        (is_alive && !is_drained, "up"),
        (!is_alive, "down"),
    ];
    states.into_iter().filter(|(applies, _)| *applies).map(|(_, state)| state.to_owned()).collect()
}

fn compare_numbers(comparison: Comparison, number: f64, other: f64) -> bool {
    let is_equal = (number - other).abs() < 1e-9 * number.abs().max(1.0);
    match comparison {
        Comparison::Less => number < other,
        Comparison::AtMost => number <= other,
        Comparison::Greater => number > other,
        Comparison::AtLeast => number >= other,
        Comparison::Equal | Comparison::MatchesPattern => is_equal,
        Comparison::NotEqual | Comparison::DoesNotMatchPattern => !is_equal,
    }
}

/// `comparison` is never a negation: [`HostValue::compare`] handles those.
fn compare_text(text: &str, comparison: Comparison, literal: &Literal) -> Option<bool> {
    match &literal.value {
        _ if comparison.is_ordering() => compare_as_quantities(text, comparison, &literal.text),
        Operand::Pattern(pattern) => Some(pattern.matches(text)),
        Operand::AnyOf(names) => Some(names.iter().any(|name| name.eq_ignore_ascii_case(text))),
        Operand::Text | Operand::Number(_) | Operand::Flag(_) => {
            Some(text.to_lowercase() == literal.text.to_lowercase())
        }
    }
}

/// Compares a label or fact, which has no declared type.
///
/// If one side is a plain number, the other may have any unit: `2h` is less than `8000`. Otherwise both must be sizes
/// or both durations: `512m` is a size next to `2G`, and a duration next to `2h`.
fn compare_as_quantities(text: &str, comparison: Comparison, other: &str) -> Option<bool> {
    let parse_both_operands = |parser: fn(&str) -> Option<f64>| parser(text).zip(parser(other));
    let (number, other) = if parse_plain_number(text).or(parse_plain_number(other)).is_some() {
        parse_both_operands(parse_number_with_any_unit)
    } else {
        parse_both_operands(parse_bytes).or_else(|| parse_both_operands(parse_seconds))
    }?;
    Some(compare_numbers(comparison, number, other))
}

/// The value of a number with any unit. With nothing else to go by, `m` is minutes and `M` is MiB.
pub(super) fn parse_number_with_any_unit(text: &str) -> Option<f64> {
    facts::parse_quantity(text)
        .or_else(|| parse_plain_number(text))
        .or_else(|| parse_bytes(text))
        .or_else(|| parse_seconds(text))
}

fn parse_plain_number(text: &str) -> Option<f64> {
    parse::number(text.trim_suffix('%'))
}

fn parse_bytes(text: &str) -> Option<f64> {
    size::bytes(text).ok().map(|bytes| bytes as f64)
}

fn parse_seconds(text: &str) -> Option<f64> {
    duration::parse(text).ok().map(|duration_value| duration_value.as_secs_f64())
}
