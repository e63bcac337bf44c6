//! One-line output for monitoring systems: Nagios-compatible plugins (Monitoring Plugins Development Guidelines) and
//! Checkmk local checks.

use super::one_line;

/// Maximum hosts named, since the line may be sent as a phone alert.
const NAMED_MAX: usize = 5;

/// A plugin state. Its number is the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum MonitoringState {
    /// OK.
    Ok = 0,
    /// WARNING.
    Warning = 1,
    /// CRITICAL.
    Critical = 2,
    /// UNKNOWN.
    Unknown = 3,
}

/// The monitoring system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MonitoringFormat {
    /// A plugin of Nagios, Icinga, Naemon …
    Nagios,
    /// A Checkmk local check.
    Checkmk,
}

/// A host count and its thresholds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CountedHosts {
    what: &'static str,
    found: usize,
    all: usize,
    /// A lower count is a warning.
    warning: usize,
    /// A lower count is critical.
    critical: usize,
}

impl CountedHosts {
    /// Counts live hosts among the known ones. A twentieth may be down, and in a small network one down host is only a
    /// warning.
    #[must_use]
    pub fn living(found: usize, all: usize) -> Self {
        Self { what: "fresh", found, all, warning: (all * 95).div_ceil(100), critical: all * 90 / 100 }
    }

    /// Counts eligible hosts against a required number.
    #[must_use]
    pub fn offered(found: usize, all: usize, wanted: usize) -> Self {
        Self { what: "offered", found, all, warning: wanted, critical: wanted }
    }

    /// The resulting state.
    #[must_use]
    pub fn state(&self) -> MonitoringState {
        if self.found < self.critical {
            MonitoringState::Critical
        } else if self.found < self.warning {
            MonitoringState::Warning
        } else {
            MonitoringState::Ok
        }
    }

    /// Formats the result line.
    #[must_use]
    pub fn line(&self, format: MonitoringFormat, missing: &[&str]) -> String {
        let Self { what, found, all, warning, critical } = self;
        let figures = format!("{what}={found};{warning}:;{critical}:;0;{all}");
        let named = missing[..missing.len().min(NAMED_MAX)].join(", ");
        let more = missing.len().saturating_sub(NAMED_MAX);
        let missing = match (named.is_empty(), more) {
            (true, _) => String::new(),
            (false, 0) => format!("; down: {named}"),
            (false, more) => format!("; down: {named} and {more} more"),
        };
        line(format, self.state(), &format!("{found} of {all} hosts {what}{missing}"), Some(&figures))
    }
}

/// `figures` is the performance data. `text` is untrusted.
#[must_use]
pub fn line(format: MonitoringFormat, state: MonitoringState, text: &str, figures: Option<&str>) -> String {
    // This character starts the performance data.
    let text = one_line(text).replace('|', "/");
    match format {
        MonitoringFormat::Nagios => {
            let figures = figures.map(|figures| format!("|{figures}")).unwrap_or_default();
            format!("PEERMON {} - {text}{figures}\n", format!("{state:?}").to_uppercase())
        }
        MonitoringFormat::Checkmk => format!("{} \"peermon hosts\" {} {text}\n", state as u8, figures.unwrap_or("-")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_of_a_few_is_worth_a_warning_and_a_tenth_of_many_a_call() {
        let state = |found, all| CountedHosts::living(found, all).state();
        for (found, all, expected) in [
            (1, 1, MonitoringState::Ok),
            (3, 4, MonitoringState::Warning),
            (2, 4, MonitoringState::Critical),
            (95, 100, MonitoringState::Ok),
            (94, 100, MonitoringState::Warning),
            (89, 100, MonitoringState::Critical),
        ] {
            assert_eq!(state(found, all), expected, "{found} of {all}");
        }
        assert_eq!(CountedHosts::offered(1, 9, 2).state(), MonitoringState::Critical);
    }

    #[test]
    fn each_reads_the_line_that_it_knows() {
        let hosts = CountedHosts::living(98, 100);
        assert_eq!(
            hosts.line(MonitoringFormat::Nagios, &["node7", "node9"]),
            "PEERMON OK - 98 of 100 hosts fresh; down: node7, node9|fresh=98;95:;90:;0;100\n"
        );
        let checkmk = "0 \"peermon hosts\" fresh=98;95:;90:;0;100 98 of 100 hosts fresh\n";
        assert_eq!(hosts.line(MonitoringFormat::Checkmk, &[]), checkmk);
        let odd = line(MonitoringFormat::Nagios, MonitoringState::Unknown, "no|pipe\nhere", None);
        assert_eq!(odd, "PEERMON UNKNOWN - no/pipe\\nhere\n");
    }
}
