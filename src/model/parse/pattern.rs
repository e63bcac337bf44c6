//! Shell patterns: `*`, `?`, `[a-c]` and `[!0-4]`. They match the whole text and ignore letter case.

use std::collections::BTreeSet;
use std::ops::Range;
use std::str::FromStr;

use super::ValueError;
use super::hostlist::{self, HOSTS_MAX, NumberRange};

/// A compiled pattern. Brackets with a numeric range or list, as in `node[8-12,20]`, match those numbers as a host list does.
/// For single digits that is what a shell does too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pattern {
    /// Each list of numbers, with the shell pattern that precedes it.
    globs_with_ranges: Box<[(glob::Pattern, Vec<NumberRange>)]>,
    trailing_glob: Box<glob::Pattern>,
}

impl Pattern {
    /// Whether all of `text` matches.
    #[must_use]
    pub fn matches(&self, text: &str) -> bool {
        let text = text.to_lowercase();
        // A pattern alternates between globs and number lists: `gpu[8-12]*` is `gpu`, 8 to 12, and `*`. A part can
        // match in several ways, so this tracks every offset at which the next part can begin.
        let mut start_offsets = BTreeSet::from([0]);
        for (prefix, ranges) in &self.globs_with_ranges {
            let is_match = |number: &Range<usize>| {
                ranges.iter().any(|range| range.contains(&text[number.clone()]))
                    && start_offsets.range(..=number.start).any(|start| prefix.matches(&text[*start..number.start]))
            };
            start_offsets = digit_spans(&text).filter(is_match).map(|number| number.end).collect();
        }
        start_offsets.iter().any(|start| self.trailing_glob.matches(&text[*start..]))
    }
}

/// Every substring that consists of digits.
fn digit_spans(text: &str) -> impl Iterator<Item = Range<usize>> {
    (0..text.len()).flat_map(|start| {
        let digits = text.as_bytes()[start..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        (1..=digits).map(move |len| start..start + len)
    })
}

impl FromStr for Pattern {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        // Reduce `**` to `*` and write `[^` as `[!`, because the glob crate treats `**` as a path pattern and negates
        // only with `!`.
        let mut chars: Vec<char> = text.to_lowercase().replace("[^", "[!").chars().collect();
        chars.dedup_by(|a, b| *a == '*' && *b == '*');

        let compile_glob = |glob: &str| {
            glob::Pattern::new(glob)
                .map_err(|_| ValueError::expected(text, "a valid pattern (such as gpu* or node[1-4])"))
        };

        let mut globs_with_ranges = Vec::new();
        let mut glob = String::new();
        let mut hosts = 1;
        for piece in String::from_iter(chars).split_inclusive(']') {
            let prefix_and_bracket_contents = piece.strip_suffix(']').and_then(|piece| piece.split_once('['));
            let Some((prefix, bracket_contents)) =
                prefix_and_bracket_contents.filter(|(_, bracket_contents)| is_number_list(bracket_contents))
            else {
                glob += piece;
                continue;
            };

            let ranges = hostlist::parse_ranges(bracket_contents, text)?;
            hosts *= ranges.iter().map(NumberRange::len).sum::<usize>();
            if hosts > HOSTS_MAX {
                return Err(hostlist::too_many_hosts_error(text));
            }
            globs_with_ranges.push((compile_glob(&(std::mem::take(&mut glob) + prefix))?, ranges));
        }

        Ok(Self { globs_with_ranges: globs_with_ranges.into(), trailing_glob: compile_glob(&glob)?.into() })
    }
}

/// `8-12` and `1,3` are lists of numbers; `0-9`, `135` and `1-35-7` are sets of characters.
fn is_number_list(bracket_contents: &str) -> bool {
    bracket_contents.chars().all(|char| char.is_ascii_digit() || "-, ".contains(char))
        && (bracket_contents.contains(',')
            || (bracket_contents.matches('-').count() == 1 && bracket_contents.len() > "0-9".len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_like_shell_globs() {
        for (pattern, matching, non_matching) in [
            ("node[1-2]", "NODE2", "node12"),
            ("node[13]", "node3", "node13"),
            ("node[^1]", "node2", "node1"),
            ("[A-C]?", "b1", "d1"),
            ("**a100*", "NVIDIA A100/80G", "a10"),
            ("node[8-12,20].*", "node11.lab", "node1.lab"),
            ("n[08-10]", "n09", "n9"),
            ("n[8-10]", "n10", "n09"),
            ("*[10-12]?", "é9110", "é911é5"),
            ("r[1-12][1-12]0", "r1110", "r13130"),
            ("", "", "a"),
        ] {
            let compiled: Pattern = pattern.parse().unwrap();
            assert!(compiled.matches(matching) && !compiled.matches(non_matching), "{pattern}");
        }
        assert!("node[1".parse::<Pattern>().is_err() && "n[1-999][1-999]".parse::<Pattern>().is_err());
    }

    #[test]
    fn pattern_size_does_not_grow_with_its_numeric_range() {
        let size = |pattern: &str| format!("{:?}", pattern.parse::<Pattern>().unwrap()).len();
        assert_eq!(size("n[1-9999]"), size("n[1-1000]"));
    }
}
