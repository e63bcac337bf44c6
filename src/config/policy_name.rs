//! The names of the ranking policies.

use std::fmt;
use std::str::FromStr;

use super::values::ValueError;

/// The name of a ranking policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum PolicyName {
    /// The load per core after adding one job, plus a penalty for scarce memory.
    #[default]
    Balanced,
    /// Load per core.
    Cpu,
    /// Available memory.
    Memory,
    /// All hosts are equal.
    Random,
    /// The exact formula of PeerMon 1.1.
    Classic,
}

impl PolicyName {
    /// All policies.
    pub const ALL: [Self; 5] = [Self::Balanced, Self::Cpu, Self::Memory, Self::Random, Self::Classic];

    /// The name that users type.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Balanced => "balanced",
            Self::Cpu => "cpu",
            Self::Memory => "mem",
            Self::Random => "random",
            Self::Classic => "classic",
        }
    }
}

impl fmt::Display for PolicyName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl FromStr for PolicyName {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        let found = Self::ALL.into_iter().find(|policy| policy.as_str().eq_ignore_ascii_case(text.trim()));
        found.ok_or_else(|| ValueError::expected(text, "a policy (balanced, cpu, mem, random, classic)"))
    }
}
