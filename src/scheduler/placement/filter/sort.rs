//! `--sort`: orders hosts by the names that expressions use.

use std::cmp::Ordering;
use std::str::FromStr;

use super::Identifier;
use super::values::{HostValue, parse_number_with_any_unit};
use crate::model::HostView;
use crate::model::parse::ValueError;
use crate::model::parse::hostlist::natural_order;

/// A field, `label.KEY`, `fact.KEY` or `free.NAME`. A leading `-` reverses the order, as in `ps --sort`.
#[derive(Clone, Debug)]
pub struct SortKey {
    name: Identifier,
    is_descending: bool,
}

impl FromStr for SortKey {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        let text = text.trim();
        match super::parse::parse_name(text.trim_prefix(['-', '+']), 0) {
            Identifier::BareWord(word, _) if word.eq_ignore_ascii_case("cpus") => {
                Err(ValueError::with_problem(&word, "is not a field; did you mean 'cores'?"))
            }
            Identifier::BareWord(word, _) => {
                Err(ValueError::expected(&word, "a field (see --fields help), label.KEY or fact.KEY"))
            }
            name => Ok(Self { name, is_descending: text.starts_with('-') }),
        }
    }
}

impl SortKey {
    /// Sorts `hosts` by `keys`. Ties keep their order, and hosts without a value come last in either direction.
    pub fn sort(keys: &[Self], hosts: &mut Vec<&HostView>) {
        // Each pass is stable, so sorting by the first key last leaves the later keys to break its ties.
        for key in keys.iter().rev() {
            let mut keyed: Vec<_> = hosts.iter().map(|host| (key.sort_value(host), *host)).collect();
            keyed.sort_by(|(left, _), (right, _)| match (left, right) {
                (Some(left), Some(right)) if key.is_descending => compare(right, left),
                (Some(left), Some(right)) => compare(left, right),
                _ => left.is_none().cmp(&right.is_none()),
            });
            *hosts = keyed.into_iter().map(|(_, host)| host).collect();
        }
    }

    /// Whether this is the field with this full name.
    #[must_use]
    pub fn is_field(&self, field: &str) -> bool {
        self.name.is_field(field)
    }

    /// The key to sort by. Text that is not a number gets infinity, and so sorts after all numbers.
    fn sort_value(&self, host: &HostView) -> Option<(f64, String)> {
        let text = match self.name.resolve(host) {
            HostValue::Unknown | HostValue::Absent => return None,
            HostValue::Number(number, _) => return Some((number, String::new())),
            HostValue::Flag(flag) => flag.to_string(),
            HostValue::Texts(texts) => texts.join(" "),
            HostValue::Aliases(texts) => texts.into_iter().next()?,
            HostValue::Fact(text) => text,
        };

        if text.is_empty() {
            return None;
        }
        // A label or custom fact such as `16G` sorts as a number. The text of a built-in field always sorts as text.
        let number = if self.name.field().is_none() { parse_number_with_any_unit(&text) } else { None };
        Some((number.unwrap_or(f64::INFINITY), text))
    }
}

fn compare(left: &(f64, String), right: &(f64, String)) -> Ordering {
    left.0.total_cmp(&right.0).then_with(|| natural_order(&left.1, &right.1))
}
