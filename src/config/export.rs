//! How much of the caller's environment a job gets: `--export` and `[ssh] export`.

use std::str::FromStr;

use super::values::ValueError;

/// The value of `--export`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Export {
    /// Everything for `run` to the same account on a trusted host, and less otherwise.
    #[default]
    Auto,
    /// Everything that is valid on another host.
    All,
    /// Only `PATH` and the variables of a virtual or conda environment.
    Minimal,
}

impl FromStr for Export {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        match text.trim().to_ascii_lowercase().as_str() {
            "auto" => Ok(Self::Auto),
            "all" => Ok(Self::All),
            "minimal" => Ok(Self::Minimal),
            _ => Err(ValueError::expected(text, "auto, all or minimal (use --env for single variables)")),
        }
    }
}
