//! One parser for each kind of value that users type: sizes, durations, points in time, host lists and patterns.
//!
//! Flags, filters, settings and files all use these, so they accept the same spellings and give the same errors. The caller
//! chooses the parser from the type of the field: `30m` is 30 MiB as a size and 30 minutes as a duration. Letter case and
//! surrounding spaces never matter.

pub mod duration;
pub mod hostlist;
pub mod pattern;
pub mod size;
pub mod text;
pub mod time;

/// Characters of the input that an error message repeats: enough to recognise it, however long it is.
const EXCERPT_LEN_MAX: usize = 80;

/// Why a value was rejected, as a message for the user.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ValueError(String);

impl ValueError {
    /// "'`text`' is not `description`".
    pub(crate) fn expected(text: &str, description: &str) -> Self {
        Self::with_problem(text, format_args!("is not {description}"))
    }

    /// "'`text`' `problem`".
    pub(crate) fn with_problem(text: &str, problem: impl std::fmt::Display) -> Self {
        Self(format!("'{}' {problem}", excerpt(text)))
    }

    /// The message of another error.
    pub(crate) fn from_error(error: &impl std::fmt::Display) -> Self {
        Self(error.to_string())
    }
}

/// The start of `text` with control characters escaped, for quoting in a message.
#[must_use]
pub fn excerpt(text: &str) -> String {
    match text.char_indices().nth(EXCERPT_LEN_MAX) {
        Some((end, _)) => format!("{}...", text[..end].escape_debug()),
        None => text.escape_debug().to_string(),
    }
}

/// Parses `true`, `yes`, `on` and their opposites.
#[must_use]
pub fn parse_boolean(text: &str) -> Option<bool> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" => Some(true),
        "false" | "no" | "off" => Some(false),
        _ => None,
    }
}

/// Parses a finite number that has no unit.
#[must_use]
pub fn number(text: &str) -> Option<f64> {
    text.trim().parse().ok().filter(|number: &f64| number.is_finite())
}

/// Property tests use a fixed seed, so that a failure can be reproduced.
#[cfg(test)]
fn seeded_proptest_config() -> proptest::test_runner::Config {
    proptest::test_runner::Config { rng_seed: proptest::test_runner::RngSeed::Fixed(1288), ..Default::default() }
}
