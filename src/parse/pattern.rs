//! Shell patterns: `*`, `?`, `[a-c]` and `[!0-4]`. They match the whole text and ignore letter case.

use std::str::FromStr;

use super::ValueError;
use super::hostlist::{self, HOSTS_MAX};

/// A compiled pattern. Brackets with a numeric range or list, as in `node[8-12,20]`, match those numbers as a host list does.
/// For single digits that is what a shell does too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pattern(Vec<glob::Pattern>);

impl Pattern {
    /// Whether all of `text` matches.
    #[must_use]
    pub fn matches(&self, text: &str) -> bool {
        let text = text.to_lowercase();
        self.0.iter().any(|pattern| pattern.matches(&text))
    }
}

impl FromStr for Pattern {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        // The glob crate gives `**` a meaning for paths, and knows only `!` for negation.
        let mut chars: Vec<char> = text.to_lowercase().replace("[^", "[!").chars().collect();
        chars.dedup_by(|a, b| *a == '*' && *b == '*');
        let mut globs = vec![String::new()];
        for piece in String::from_iter(chars).split_inclusive(']') {
            let range = piece.strip_suffix(']').and_then(|piece| piece.split_once('['));
            let (before, parts) = match range.filter(|(_, inside)| is_number_list(inside)) {
                Some((before, inside)) => (before, hostlist::numbers(inside, text)?),
                None => (piece, vec![String::new()]),
            };
            if globs.len() * parts.len() > HOSTS_MAX {
                return Err(hostlist::too_many(text));
            }
            globs =
                globs.iter().flat_map(|glob| parts.iter().map(move |part| format!("{glob}{before}{part}"))).collect();
        }
        let compiled: Result<_, _> = globs.iter().map(|glob| glob::Pattern::new(glob)).collect();
        compiled.map(Self).map_err(|_| ValueError::of(text, "a valid pattern (such as gpu* or node[1-4])"))
    }
}

/// `8-12` and `1,3` are lists of numbers; `0-9`, `135` and `1-35-7` are sets of characters.
fn is_number_list(inside: &str) -> bool {
    inside.chars().all(|char| char.is_ascii_digit() || "-, ".contains(char))
        && (inside.contains(',') || (inside.matches('-').count() == 1 && inside.len() > "0-9".len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_like_a_shell() {
        for (pattern, matching, other) in [
            ("node[1-2]", "NODE2", "node12"),
            ("node[13]", "node3", "node13"),
            ("node[^1]", "node2", "node1"),
            ("[A-C]?", "b1", "d1"),
            ("**a100*", "NVIDIA A100/80G", "a10"),
            ("node[8-12,20].*", "node11.lab", "node1.lab"),
            ("", "", "a"),
        ] {
            let compiled: Pattern = pattern.parse().unwrap();
            assert!(compiled.matches(matching) && !compiled.matches(other), "{pattern}");
        }
        assert!("node[1".parse::<Pattern>().is_err() && "n[1-999][1-999]".parse::<Pattern>().is_err());
    }
}
