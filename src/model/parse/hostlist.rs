//! Host lists in the syntax of Slurm and ClusterShell: `login,node[1-3,7],rack[1-2]-gpu[01-04]`.
//!
//! Commas, spaces and line ends all separate entries. Text around the brackets is kept, so `ada@node[1-2]` and `node[1-2]:1288`
//! work. Brackets that hold a colon are an IPv6 address and stay as they are.

use std::cmp::Ordering;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;

use super::ValueError;

/// The most hosts in one list: as many as the largest supported cluster has.
pub const HOSTS_MAX: usize = 10_000;

/// The longest expanded entry: a user, a DNS name and a port.
const ENTRY_LEN_MAX: usize = 512;

/// A host list whose entries have been parsed as `T`. Use it as the type of a command-line argument.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostList<T>(pub Vec<T>);

impl<T: Clone> HostList<T> {
    /// The entries of all `lists`, in order.
    #[must_use]
    pub fn flatten(lists: &[Self]) -> Vec<T> {
        lists.iter().flat_map(|list| list.0.iter().cloned()).collect()
    }
}

impl<T: FromStr<Err: Display>> FromStr for HostList<T> {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        let parse = |entry: String| entry.parse::<T>().map_err(|error| ValueError::from_error(&error));
        expand(text)?.into_iter().map(parse).collect::<Result<_, _>>().map(Self)
    }
}

/// Expands a list, keeping order and duplicates. An empty list is an error: it usually comes from an unset shell variable.
pub fn expand(text: &str) -> Result<Vec<String>, ValueError> {
    let mut in_brackets = false;
    let is_separator = |char: char| {
        in_brackets = char == '[' || (in_brackets && char != ']');
        !in_brackets && (char == ',' || char.is_whitespace())
    };

    let mut hosts = Vec::new();
    for entry in text.split(is_separator).filter(|entry| !entry.is_empty()) {
        hosts.extend(expand_entry(entry)?);
        if hosts.len() > HOSTS_MAX {
            return Err(too_many_hosts_error(text));
        }
    }

    if hosts.is_empty() { Err(ValueError::from_error(&"a host list cannot be empty")) } else { Ok(hosts) }
}

/// Expands one line of a file. Here only commas separate hosts, so that a heading or `node1 slots=4` is not read as several names.
pub fn expand_line(line: &str) -> Result<Vec<String>, ValueError> {
    if line.split(',').any(|entry| entry.trim().contains(char::is_whitespace)) {
        return Err(ValueError::with_problem(line, "contains a space; separate hosts with commas or line breaks"));
    }
    expand(line)
}

/// Expands one entry to every combination of its brackets: `r[1-2]n[1-2]` gives `r1n1`, `r1n2`, `r2n1` and `r2n2`.
fn expand_entry(entry: &str) -> Result<Vec<String>, ValueError> {
    let mut names = vec![String::new()];
    let mut rest = entry;
    while !rest.is_empty() {
        let (parts, remainder) = match rest.strip_prefix('[') {
            Some(bracketed) => {
                let (bracket_contents, remainder) =
                    bracketed.split_once(']').ok_or_else(|| malformed_entry_error(entry))?;
                let parts = if bracket_contents.contains(':') {
                    vec![format!("[{bracket_contents}]")]
                } else {
                    expand_numbers(bracket_contents, entry)?
                };
                (parts, remainder)
            }
            None => {
                let (literal, remainder) = rest.split_at(rest.find('[').unwrap_or(rest.len()));
                (vec![literal.to_owned()], remainder)
            }
        };

        let max_len = |texts: &[String]| texts.iter().map(String::len).max().unwrap_or(0);
        if names.len() * parts.len() > HOSTS_MAX {
            return Err(too_many_hosts_error(entry));
        }
        if max_len(&names) + max_len(&parts) > ENTRY_LEN_MAX {
            return Err(ValueError::with_problem(entry, "is too long for a host name"));
        }

        names = names.iter().flat_map(|name| parts.iter().map(move |part| format!("{name}{part}"))).collect();
        rest = remainder;
    }
    Ok(names)
}

/// Numbers that are padded with zeros to a width.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NumberRange {
    values: RangeInclusive<u64>,
    width: usize,
}

impl NumberRange {
    pub fn len(&self) -> usize {
        (self.values.end() - self.values.start()) as usize + 1
    }

    /// Whether `text` is one of the numbers, with the right padding.
    pub fn contains(&self, text: &str) -> bool {
        text.parse().is_ok_and(|number| self.values.contains(&number) && self.zero_padded(number) == text)
    }

    fn zero_padded(&self, number: u64) -> String {
        format!("{number:0width$}", width = self.width)
    }
}

/// Expands `1-3,07-10`.
fn expand_numbers(list: &str, entry: &str) -> Result<Vec<String>, ValueError> {
    Ok(parse_ranges(list, entry)?
        .iter()
        .flat_map(|range| range.values.clone().map(|number| range.zero_padded(number)))
        .collect())
}

/// Parses `1-3,07-10`. The first number of a range gives the width.
pub(super) fn parse_ranges(list: &str, entry: &str) -> Result<Vec<NumberRange>, ValueError> {
    let number = |text: &str| {
        let is_decimal = text.len() <= ENTRY_LEN_MAX && text.bytes().all(|byte| byte.is_ascii_digit());
        if !is_decimal {
            return Err(malformed_entry_error(entry));
        }
        text.parse::<u64>().map_err(|_| malformed_entry_error(entry))
    };

    let mut ranges = Vec::new();
    let mut count = 0;
    for range in list.split(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let width = first.trim().len();
        let first = number(first.trim())?;
        let last = number(last.trim())?;
        if last.checked_sub(first).ok_or_else(|| malformed_entry_error(entry))? >= (HOSTS_MAX - count) as u64 {
            return Err(too_many_hosts_error(entry));
        }

        let range = NumberRange { values: first..=last, width };
        count += range.len();
        ranges.push(range);
    }
    Ok(ranges)
}

fn malformed_entry_error(entry: &str) -> ValueError {
    ValueError::expected(entry, "a valid host range (such as node[1-3,7])")
}

pub(super) fn too_many_hosts_error(text: &str) -> ValueError {
    ValueError::with_problem(text, format_args!("has more than {HOSTS_MAX} hosts"))
}

/// Compares names with their numbers by value, so that node2 sorts before node10. Letter case only breaks ties.
#[must_use]
pub fn natural_order(left: &str, right: &str) -> Ordering {
    // Yields a sort key for each run of digits and each other byte. A number compares by its length without leading
    // zeros, and then by its digits, so it cannot overflow.
    fn digit_and_text_runs(text: &str) -> impl Iterator<Item = (u8, usize, &[u8])> {
        text.as_bytes().chunk_by(|a, b| a.is_ascii_digit() && b.is_ascii_digit()).map(|run| {
            if !run[0].is_ascii_digit() {
                return (run[0].to_ascii_lowercase(), 0, &run[..0]);
            }
            let digits = &run[run.iter().take_while(|digit| **digit == b'0').count()..];
            (b'0', digits.len(), digits)
        })
    }
    digit_and_text_runs(left).cmp(digit_and_text_runs(right)).then_with(|| left.cmp(right))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn numeric_ranges_expand_to_host_names() {
        for (text, expected) in [
            ("node[1-3, 7]", "node1 node2 node3 node7"),
            (" a, b\r\nc d,", "a b c d"),
            ("ada@r[1-2]n[09-10].lab", "ada@r1n09.lab ada@r1n10.lab ada@r2n09.lab ada@r2n10.lab"),
            ("[fd77::1]:1288,fd77::[9-10]", "[fd77::1]:1288 fd77::9 fd77::10"),
        ] {
            assert_eq!(expand(text).unwrap().join(" "), expected);
        }
    }

    #[test]
    fn rejects_malformed_and_oversized_lists() {
        let (long, many) = ("n".repeat(100_000), "n ".repeat(HOSTS_MAX + 1));
        for text in [
            "",
            ",",
            "n[",
            "n[]",
            "n[3-1]",
            "n[a-c]",
            "n[1-]",
            "n[0-18446744073709551615]",
            "n[1-999][1-999]",
            &long,
            &many,
        ] {
            assert!(expand(text).unwrap_err().to_string().len() < 200);
        }
        assert_eq!(expand("n[1-10000]").unwrap().len(), HOSTS_MAX);
    }

    proptest! {
        #![proptest_config(crate::model::parse::seeded_proptest_config())]

        #[test]
        fn range_expands_to_one_name_per_number(first in 0..120_u32, extra in 0..20_u32, width in 0..4_usize, separator in "[, \n\t]{1,3}") {
            let last = first + extra;
            let names: Vec<String> = (first..=last).map(|number| format!("n{number:0width$}")).collect();
            prop_assert!(names.is_sorted_by(|a, b| natural_order(a, b).is_lt()));
            prop_assert_eq!(&expand(&format!("n[{first:0width$}-{last:0width$}]")).unwrap(), &names);
            prop_assert_eq!(&expand(&names.join(&separator)).unwrap(), &names);
        }
    }
}
