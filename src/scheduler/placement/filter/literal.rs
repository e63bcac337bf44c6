//! Parses the value on the right of a comparison in a host filter, such as `4G` in `mem > 4G`. The name on the left
//! decides how the value is read.

use std::fmt;
use std::net::IpAddr;

use super::{Comparison, Identifier};
use crate::facts::Unit;
use crate::model::parse::hostlist::HostList;
use crate::model::parse::pattern::Pattern;
use crate::model::parse::{self, ValueError, duration, size};
use crate::scheduler::placement::HostPattern;

/// States that a host can have while it is eligible for work.
const AVAILABLE_STATES: [&str; 5] = ["up", "fresh", "late", "warning", "failing"];

/// States that make a host ineligible.
const UNAVAILABLE_STATES: [&str; 6] = ["drained", "collector", "down", "suspect", "left", "dead"];

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Literal {
    /// As typed, without quotes.
    pub text: String,
    pub value: Operand,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Operand {
    /// In the unit of the field.
    Number(f64),
    Flag(bool),
    Pattern(Pattern),
    /// An expanded host list.
    AnyOf(Vec<String>),
    /// Plain text, or a value for a label or fact, whose type only the host's value reveals.
    Text,
}

impl Literal {
    /// Reads `text` for a comparison with `name`. It is an error if no host could ever match.
    pub fn parse(name: &Identifier, comparison: Comparison, text: &str) -> Result<Self, ValueError> {
        Ok(Self { text: text.to_owned(), value: parse_operand(name, comparison, text)? })
    }

    /// Stands in for a value that [`Literal::parse`] rejects, in a settings file that must still load.
    pub fn from_unvalidated_text(text: &str) -> Self {
        Self { text: text.to_owned(), value: parse::number(text).map_or(Operand::Text, Operand::Number) }
    }

    pub fn is_unavailable_state(&self) -> bool {
        UNAVAILABLE_STATES.iter().any(|state| state.eq_ignore_ascii_case(&self.text))
    }
}

fn parse_operand(name: &Identifier, comparison: Comparison, text: &str) -> Result<Operand, ValueError> {
    let is_pattern = matches!(comparison, Comparison::MatchesPattern | Comparison::DoesNotMatchPattern);
    let bytes = || size::parse_memory(text).map(|bytes| Operand::Number(bytes as f64));
    let number =
        |number: Option<f64>| number.map(Operand::Number).ok_or_else(|| ValueError::expected(text, "a number"));

    // The name may be a directory's free space, a label or a custom fact instead of a built-in field. Labels and facts
    // have no declared type, so any text is accepted, except that `<` and `>` need a quantity.
    let Some(field) = name.field() else {
        return match name {
            Identifier::FreeSpace(_) => bytes(),
            _ if is_pattern => text.parse().map(Operand::Pattern),
            _ if comparison.is_ordering() => {
                // The number is only checked here. It stays text, because its unit depends on each host's value.
                number(super::values::parse_number_with_any_unit(text)).map(|_| Operand::Text)
            }
            _ => Ok(Operand::Text),
        };
    };

    match field.unit {
        Unit::Bytes | Unit::ByteRate => bytes(),
        Unit::Age | Unit::Seconds => {
            duration::parse(text).map(|duration_value| Operand::Number(duration_value.as_secs_f64()))
        }
        // `free > 10G` is a mistake, because the field `free` is a number of directories.
        Unit::NamedByteCounts if parse::number(text).is_none() => Err(ValueError::from_error(
            &"free counts the directories of sense.paths; the column FREE is the field mem, and a directory is free.NAME",
        )),
        _ if field.name.ends_with("_percent") => number(parse::number(text.trim_suffix('%'))),
        unit if unit.is_number() && text.ends_with('%') => {
            Err(ValueError::from_error(&format_args!("{field} is not a percentage; use a plain number such as 0.5")))
        }
        unit if unit.is_number() => number(parse::number(text)),
        _ if comparison.is_ordering() => {
            Err(ValueError::from_error(&format_args!("{field} is not numeric; compare it with ==, != or =~")))
        }
        Unit::Flag => {
            parse::parse_boolean(text).map(Operand::Flag).ok_or_else(|| ValueError::expected(text, "true or false"))
        }
        Unit::State => parse_state(text, is_pattern),
        _ if is_pattern => text.parse().map(Operand::Pattern),
        _ => match field.name {
            "name" | "address" | "addresses" if text.contains(['*', '?']) => {
                Err(ValueError::with_problem(text, "is a pattern; compare it with =~ or !~"))
            }
            "name" => text.parse::<HostList<HostPattern>>().map(operand_from_list),
            "address" | "addresses" => text.parse::<HostList<IpAddr>>().map(operand_from_list),
            _ => Ok(Operand::Text),
        },
    }
}

fn operand_from_list<T: ToString>(list: HostList<T>) -> Operand {
    Operand::AnyOf(list.0.iter().map(ToString::to_string).collect())
}

fn parse_state(text: &str, is_pattern: bool) -> Result<Operand, ValueError> {
    let states = [&AVAILABLE_STATES[..], &UNAVAILABLE_STATES[..]].concat();
    let operand = if is_pattern {
        let pattern: Pattern = text.parse()?;
        states.iter().any(|state| pattern.matches(state)).then_some(Operand::Pattern(pattern))
    } else {
        states.iter().any(|state| state.eq_ignore_ascii_case(text)).then_some(Operand::Text)
    };
    operand.ok_or_else(|| ValueError::expected(text, &format!("a state ({})", states.join(", "))))
}

/// Quoted unless it is a single word.
impl fmt::Display for Literal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_word = !self.text.is_empty() && self.text.chars().all(super::parse::is_word_char);
        if is_word && !super::parse::is_keyword(&self.text) {
            return f.write_str(&self.text);
        }
        write!(f, "\"{}\"", self.text.replace('\\', "\\\\").replace('"', "\\\""))
    }
}
