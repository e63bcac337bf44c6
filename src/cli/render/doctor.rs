//! Text output of `peermon doctor`: one line per check, followed by a suggested fix.

use super::table::{Cell, Side, Tone, lines};
use super::{Style, safe};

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

    fn tone(self) -> Tone {
        match self {
            Self::Ok => Tone::Plain,
            Self::Skip => Tone::Faint,
            Self::Warn => Tone::Caution,
            Self::Fail => Tone::Alarm,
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
    pub says: String,
    /// The suggested fix, as a command if possible.
    pub fix: Option<String>,
}

/// The name under which a check is displayed. JSON keeps the released names.
#[must_use]
pub fn label(check: &str) -> &str {
    match check {
        "twins" => "duplicates",
        "mixture" => "versions",
        "figures" => "metrics",
        other => other,
    }
}

/// Formats the findings as a table.
#[must_use]
pub fn findings(findings: &[Finding], style: Style) -> String {
    let mut rows = Vec::new();
    for finding in findings {
        let Finding { check, verdict, says, fix } = finding;
        let word = Cell { text: verdict.as_str().to_owned(), tone: verdict.tone() };
        rows.push(vec![word, Cell::from(label(check).to_owned()), Cell::from(safe(says))]);
        if let Some(fix) = fix {
            rows.push(vec![String::new().into(), String::new().into(), Cell::from(format!("fix: {}", safe(fix)))]);
        }
    }
    lines(&rows, &[Side::Left; 3], style)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_for_each_check_and_how_to_fix_it_below() {
        let finding = |check, verdict, says: &str, fix: Option<&str>| Finding {
            check,
            verdict,
            says: says.to_owned(),
            fix: fix.map(str::to_owned),
        };
        let found = [
            finding("daemon", CheckVerdict::Ok, "answers", None),
            finding("client-port", CheckVerdict::Fail, "belongs to \x1b[2J", Some("kill 7")),
            finding("seeds", CheckVerdict::Skip, "no daemon", None),
        ];
        assert_eq!(
            findings(&found, Style::Plain),
            "ok    daemon       answers\n\
             FAIL  client-port  belongs to \\u{1b}[2J\n\
             \x20                  fix: kill 7\n\
             skip  seeds        no daemon\n"
        );
        assert!(findings(&found, Style::Colour).contains("\x1b[31mFAIL\x1b[0m"));
    }
}
