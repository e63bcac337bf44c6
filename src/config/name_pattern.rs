//! The host name patterns of `[ssh] names`.

use std::str::FromStr;

use crate::model::HostName;
use crate::model::parse::ValueError;
use crate::model::parse::pattern::Pattern;

/// The maximum pattern length, which is that of a host name.
const PATTERN_LENGTH_MAX: usize = 253;

/// A shell pattern that can match a host name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamePattern(Pattern);

impl NamePattern {
    /// Whether `name` matches.
    #[must_use]
    pub fn matches(&self, name: &HostName) -> bool {
        self.0.matches(name.as_str())
    }
}

impl FromStr for NamePattern {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        // Commas and negation are only meaningful inside brackets.
        let mut bytes_outside_brackets = text.split(['[', ']']).step_by(2).flat_map(str::bytes);
        let is_valid = bytes_outside_brackets.all(|byte| byte.is_ascii_alphanumeric() || b"-_.*?".contains(&byte));
        if text.is_empty() || text.len() > PATTERN_LENGTH_MAX || !is_valid {
            return Err(ValueError::expected(text, "a host name pattern (such as node* or gpu[1-8])"));
        }
        text.parse().map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pattern_matches_whole_host_names_like_ssh_config() {
        for (pattern, name, expected) in [
            ("node*", "node1", true),
            ("node*", "NODE1.lab.test", true),
            ("node*", "node", true),
            ("node*", "anode1", false),
            ("node?", "node12", false),
            ("*.lab.test", "node1.lab.test", true),
            ("*.lab.test", "node1.lab.test.evil.example", false),
            ("n*1*2", "n-1-1-2", true),
            ("n*1*2", "n-1-1-3", false),
            ("node1", "node1", true),
            ("node1", "node10", false),
            ("*", "vm-7", true),
            ("gpu[1-12]", "gpu10", true),
        ] {
            let pattern: NamePattern = pattern.parse().unwrap();
            assert_eq!(pattern.matches(&name.parse().unwrap()), expected, "{pattern:?} {name}");
        }
    }

    #[test]
    fn invalid_name_patterns_are_rejected() {
        for text in ["", "a b", "!node1", "node[1-9", "n\u{f6}de", "a,b", &"a".repeat(254)] {
            assert!(text.parse::<NamePattern>().is_err(), "{text}");
        }
    }
}
