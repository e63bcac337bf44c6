//! Text output of `peermon doctor`: one line per check, followed by a suggested fix.

use super::table::{Alignment, Cell, Emphasis, format_rows};
use super::{ColourStyle, escape_to_ascii};

/// The outcome of a check, ordered by severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CheckVerdict {
    /// No problem found.
    Ok,
    /// The check could not run.
    Skip,
    /// Works, but needs attention.
    Warn,
    /// Does not work.
    Fail,
}

impl CheckVerdict {
    /// The stable spelling used in text and JSON output.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Skip => "skip",
            Self::Warn => "warn",
            Self::Fail => "FAIL",
        }
    }

    fn emphasis_for_verdict(self) -> Emphasis {
        match self {
            Self::Ok => Emphasis::Plain,
            Self::Skip => Emphasis::Dim,
            Self::Warn => Emphasis::Warning,
            Self::Fail => Emphasis::Error,
        }
    }
}

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The check's name.
    pub check: &'static str,
    /// The outcome.
    pub verdict: CheckVerdict,
    /// A one-line description.
    pub message: String,
    /// The suggested fix, as a command if possible.
    pub fix: Option<String>,
}

/// The name under which a check is displayed. JSON keeps the released names.
#[must_use]
pub fn display_name_for_check(check: &str) -> &str {
    match check {
        "twins" => "duplicates",
        "mixture" => "versions",
        "figures" => "metrics",
        other => other,
    }
}

/// Formats the findings as a table.
#[must_use]
pub fn findings(findings: &[Finding], style: ColourStyle) -> String {
    let mut rows = Vec::new();
    for finding in findings {
        let Finding { check, verdict, message, fix } = finding;
        let verdict_cell = Cell { text: verdict.as_str().to_owned(), emphasis: verdict.emphasis_for_verdict() };
        rows.push(vec![
            verdict_cell,
            Cell::from(display_name_for_check(check).to_owned()),
            Cell::from(escape_to_ascii(message)),
        ]);
        if let Some(fix) = fix {
            rows.push(vec![
                String::new().into(),
                String::new().into(),
                Cell::from(format!("fix: {}", escape_to_ascii(fix))),
            ]);
        }
    }
    format_rows(&rows, &[Alignment::Left; 3], style)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_are_printed_with_suggested_fix_below() {
        let finding = |check, verdict, message: &str, fix: Option<&str>| Finding {
            check,
            verdict,
            message: message.to_owned(),
            fix: fix.map(str::to_owned),
        };
        let results = [
            finding("daemon", CheckVerdict::Ok, "answers", None),
            finding("client-port", CheckVerdict::Fail, "belongs to \x1b[2J", Some("kill 7")),
            finding("seeds", CheckVerdict::Skip, "no daemon", None),
        ];
        assert_eq!(
            findings(&results, ColourStyle::Plain),
            "ok    daemon       answers\n\
             FAIL  client-port  belongs to \\u{1b}[2J\n\
             \x20                  fix: kill 7\n\
             skip  seeds        no daemon\n"
        );
        assert!(findings(&results, ColourStyle::Colour).contains("\x1b[31mFAIL\x1b[0m"));
    }
}
