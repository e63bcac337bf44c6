//! One-line output for monitoring systems: Nagios-compatible plugins (Monitoring Plugins Development Guidelines) and
//! Checkmk local checks.

use std::borrow::Borrow;

use super::escape_to_one_line;
use crate::facts::{Problem, Severity};
use crate::model::HostName;

/// Maximum entries in each list, since the line may be sent as a phone alert.
const LISTED_HOSTS_MAX: usize = 5;

/// A plugin state. Its number is the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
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
pub struct HostCountCheck {
    label: &'static str,
    count: usize,
    total: usize,
    /// A lower count is a warning.
    warning_threshold: usize,
    /// A lower count is critical.
    critical_threshold: usize,
}

impl HostCountCheck {
    /// Counts live hosts among the known ones. Below 95% (rounded up) is a warning, and below 90% (rounded down) is
    /// critical. Of five hosts, one that is down is thus a warning, and two are critical.
    #[must_use]
    pub fn for_liveness(count: usize, total: usize) -> Self {
        Self {
            label: "fresh",
            count,
            total,
            warning_threshold: (total * 95).div_ceil(100),
            critical_threshold: total * 90 / 100,
        }
    }

    /// Counts live hosts, of which up to `max_down` may be missing. More are a warning, or critical if fewer than 90%
    /// are live.
    #[must_use]
    pub fn for_down_host_limit(count: usize, total: usize, max_down: usize) -> Self {
        let default_check = Self::for_liveness(count, total);
        let warning_threshold = total.saturating_sub(max_down);
        Self {
            warning_threshold,
            critical_threshold: default_check.critical_threshold.min(warning_threshold),
            ..default_check
        }
    }

    /// Counts eligible hosts against a required number.
    #[must_use]
    pub fn for_availability(count: usize, total: usize, required: usize) -> Self {
        Self { label: "offered", count, total, warning_threshold: required, critical_threshold: required }
    }

    /// The resulting state.
    #[must_use]
    pub fn state(&self) -> MonitoringState {
        if self.count < self.critical_threshold {
            MonitoringState::Critical
        } else if self.count < self.warning_threshold {
            MonitoringState::Warning
        } else {
            MonitoringState::Ok
        }
    }

    /// Formats the result line, which names the hosts that are `down_hosts` and the `problems` of the others.
    #[must_use]
    pub fn format_line(
        &self,
        format: MonitoringFormat,
        state: MonitoringState,
        down_hosts: &[&str],
        problems: &[(&HostName, Problem)],
    ) -> String {
        let Self { label, count, total, warning_threshold, critical_threshold } = self;
        // The format is `label=value;warning;critical;min;max`. A threshold of `9:` alerts below 9.
        let perf_data = format!("{label}={count};{warning_threshold}:;{critical_threshold}:;0;{total}");

        let mut text = format!("{count} of {total} hosts {label}{}", format_list("down", down_hosts));
        for severity in [Severity::Failing, Severity::Warning] {
            let matching_problems = problems.iter().filter(|(_, problem)| problem.severity == severity);
            let entries: Vec<String> = matching_problems.map(|(host, problem)| format!("{host} ({problem})")).collect();
            text += &format_list(severity.as_str(), &entries);
        }
        format_status_line(format, state, &text, Some(&perf_data))
    }
}

fn format_list(heading: &str, entries: &[impl Borrow<str>]) -> String {
    let listed_entries = entries[..entries.len().min(LISTED_HOSTS_MAX)].join(", ");
    match entries.len().saturating_sub(LISTED_HOSTS_MAX) {
        _ if entries.is_empty() => String::new(),
        0 => format!("; {heading}: {listed_entries}"),
        remaining => format!("; {heading}: {listed_entries} and {remaining} more"),
    }
}

/// Formats a result line. `text` is untrusted.
#[must_use]
pub fn format_status_line(
    format: MonitoringFormat,
    state: MonitoringState,
    text: &str,
    perf_data: Option<&str>,
) -> String {
    // A `|` in the text would start the performance data.
    let text = escape_to_one_line(text).replace('|', "/");
    match format {
        MonitoringFormat::Nagios => {
            let perf_data = perf_data.map(|perf_data| format!("|{perf_data}")).unwrap_or_default();
            format!("PEERMON {} - {text}{perf_data}\n", format!("{state:?}").to_uppercase())
        }
        MonitoringFormat::Checkmk => format!("{} \"peermon hosts\" {} {text}\n", state as u8, perf_data.unwrap_or("-")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alert_thresholds_scale_with_host_count() {
        let state = |count, total| HostCountCheck::for_liveness(count, total).state();
        for (count, total, expected) in [
            (1, 1, MonitoringState::Ok),
            (3, 4, MonitoringState::Warning),
            (2, 4, MonitoringState::Critical),
            (95, 100, MonitoringState::Ok),
            (94, 100, MonitoringState::Warning),
            (89, 100, MonitoringState::Critical),
        ] {
            assert_eq!(state(count, total), expected, "{count} of {total}");
        }
        assert_eq!(HostCountCheck::for_availability(1, 9, 2).state(), MonitoringState::Critical);
    }

    #[test]
    fn formats_nagios_and_checkmk_lines() {
        let hosts = HostCountCheck::for_liveness(98, 100);
        assert_eq!(
            hosts.format_line(MonitoringFormat::Nagios, hosts.state(), &["node7", "node9"], &[]),
            "PEERMON OK - 98 of 100 hosts fresh; down: node7, node9|fresh=98;95:;90:;0;100\n"
        );
        let checkmk = "0 \"peermon hosts\" fresh=98;95:;90:;0;100 98 of 100 hosts fresh\n";
        assert_eq!(hosts.format_line(MonitoringFormat::Checkmk, hosts.state(), &[], &[]), checkmk);
        let escaped = format_status_line(MonitoringFormat::Nagios, MonitoringState::Unknown, "no|pipe\nhere", None);
        assert_eq!(escaped, "PEERMON UNKNOWN - no/pipe\\nhere\n");
    }
}
