//! Health check results, sent in the host metadata. Only checks that do not pass have a result.
//!
//! The worst result has a fact of its own. The remaining (*extra*) results share
//! a second fact, and are shortened or omitted to fit.
//!
//! A failing check can *drain* its host, which then gets no new work. The number of such drains is limited, so that a
//! faulty check or a common fault cannot drain the whole cluster.

use super::body::HostFacts;
use super::fact::{Fact, FactKind};
use super::fields::{Field, Unit, Value, text};
use super::problems::Severity;
use crate::model::{HostState, HostView, NodeId};

/// The worst result. Layout: level (1 byte), reason.
const FACT_NUMBER: u32 = 28;

/// The remaining results. Layout: for each, a length (1 byte) and the layout above.
const EXTRA_CHECK_RESULTS_FACT_NUMBER: u32 = 48;

/// Limits on the remaining results, which share the host metadata with labels and custom facts.
const EXTRA_RESULTS_MAX: usize = 7;
const EXTRA_RESULTS_BYTES_MAX: usize = 126;

/// Maximum length of the message.
const REASON_LEN_MAX: usize = 64;

/// The result of the default sshd check. Peers recognise it by this exact text, so it is short enough never to be
/// truncated among the extra results.
const SSHD_MISSING_REASON: &str = "sshd: is down";

/// Accompanies messages about that result, because the check sees neither Tailscale SSH nor Dropbear on another port.
pub const OTHER_SSH_SERVER_HINT: &str = "a host with another ssh server needs sense.checks.sshd = \"off\"";

/// Ends a list of results that is incomplete. It is never truncated either.
pub(super) const OMISSION_REASON: &str = "others: omitted";

/// Checks may drain one in this many hosts, and always at least one.
const HOSTS_PER_ALLOWED_DRAIN: usize = 5;

pub(super) const WORST_CHECK_RESULT_FACT: Fact = Fact::optional(
    FACT_NUMBER,
    FactKind::Metadata,
    &[
        Field::new("check", "CHECK", "message of the worst health check; empty if all pass", Unit::Text, |host| {
            text(HealthCheckResult::from_host(host).map(|result| result.reason).unwrap_or_default())
        }),
        Field::new("failing", "FAILING", "whether a health check or a GPU is failing", Unit::Flag, |host| {
            Value::Flag(Severity::worst_on_host(host) == Some(Severity::Failing))
        }),
    ],
    |bytes| read(bytes).is_some(),
    |published, current| published.metadata_facts.get(FACT_NUMBER) != current.metadata_facts.get(FACT_NUMBER),
);

pub(super) const EXTRA_CHECK_RESULTS_FACT: Fact = Fact::optional(
    EXTRA_CHECK_RESULTS_FACT_NUMBER,
    FactKind::Metadata,
    &[],
    |bytes| read_extra_results(bytes).is_some(),
    |published, current| {
        published.metadata_facts.get(EXTRA_CHECK_RESULTS_FACT_NUMBER)
            != current.metadata_facts.get(EXTRA_CHECK_RESULTS_FACT_NUMBER)
    },
);

/// The severity of a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum HealthCheckLevel {
    /// A warning.
    Warning = 1,
    /// A failure, which should drain the host.
    Failing = 2,
    /// A failure that has drained the host.
    Drained = 3,
}

/// The result of a check that does not pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HealthCheckResult {
    /// The severity.
    pub level: HealthCheckLevel,
    /// The check's name and message.
    pub reason: String,
}

impl HealthCheckResult {
    /// Creates the result of `check`.
    #[must_use]
    pub fn new(level: HealthCheckLevel, check: &str, message: &str) -> Self {
        let reason = format!("{check}: {message}");
        let printable_chars = reason.chars().filter(|char| *char == ' ' || char.is_ascii_graphic());
        Self { level, reason: printable_chars.take(REASON_LEN_MAX).collect::<String>().trim().to_owned() }
    }

    /// Adds the result to this host's facts.
    pub fn add_to_facts(&self, facts: &mut HostFacts) {
        facts.metadata_facts.put(FACT_NUMBER, &[&[self.level as u8], self.reason.as_bytes()].concat());
    }

    /// Adds `results`, worst first, to this host's facts. Returns how many did not fit. Messages are shortened first.
    pub fn add_results_to_facts(results: &[Self], facts: &mut HostFacts) -> usize {
        let Some((worst, extra_results)) = results.split_first() else { return 0 };
        worst.add_to_facts(facts);

        let mut listed_count = extra_results.len();
        let mut bytes = write_extra_results(extra_results);
        while listed_count > 0 && bytes.is_none() {
            listed_count -= 1;
            bytes = write_extra_results(&[&extra_results[..listed_count], &[Self::omission()]].concat());
        }

        if let Some(bytes) = bytes
            && !bytes.is_empty()
        {
            facts.metadata_facts.put(EXTRA_CHECK_RESULTS_FACT_NUMBER, &bytes);
        }
        extra_results.len() - listed_count
    }

    fn omission() -> Self {
        Self { level: HealthCheckLevel::Warning, reason: OMISSION_REASON.to_owned() }
    }

    /// The name, and as many whole words of the message as fit in `len_max` bytes. With 12 bytes, `disk: only 2% free`
    /// becomes `disk: only`.
    fn shortened_reason(&self, len_max: usize) -> &str {
        let Some(start) = self.reason.get(..=len_max) else { return &self.reason };
        match start.rsplit_once(' ') {
            Some((words, _)) if words.contains(": ") => words,
            Some(_) | None => self.name_and_message().0,
        }
    }

    /// The name of the check, and its message, which may be empty.
    #[must_use]
    pub fn name_and_message(&self) -> (&str, &str) {
        self.reason.split_once(": ").unwrap_or_else(|| (self.reason.trim_end_matches(':'), ""))
    }

    /// All results that `host` reports, worst first.
    #[must_use]
    pub fn all_reported_by_host(host: &HostView) -> Vec<Self> {
        let extra_results =
            host.further.get(EXTRA_CHECK_RESULTS_FACT_NUMBER).and_then(read_extra_results).unwrap_or_default();
        Self::from_host(host).into_iter().chain(extra_results).collect()
    }

    /// The worst result in this host's facts.
    #[must_use]
    pub fn from_facts(facts: &HostFacts) -> Option<Self> {
        facts.metadata_facts.get(FACT_NUMBER).and_then(read)
    }

    /// The worst result that `host` reports.
    #[must_use]
    pub fn from_host(host: &HostView) -> Option<Self> {
        host.further.get(FACT_NUMBER).and_then(read)
    }
}

/// Adds the warning of the default sshd check to the results in this host's facts, ahead of other warnings.
pub fn mark_sshd_missing(facts: &mut HostFacts) {
    let mut results =
        vec![HealthCheckResult { level: HealthCheckLevel::Warning, reason: SSHD_MISSING_REASON.to_owned() }];
    results.extend(results_in_facts(facts));
    results.sort_by_key(|result| std::cmp::Reverse(result.level));
    HealthCheckResult::add_results_to_facts(&results, facts);
}

/// Appends the daemon's own `warnings` to the results in this host's facts, except where a check has the same name. The
/// warnings are shortened or dropped to keep the metadata within `metadata_len_max` bytes.
pub fn add_warnings(mut warnings: Vec<HealthCheckResult>, facts: &mut HostFacts, metadata_len_max: usize) {
    if warnings.is_empty() {
        return;
    }
    let results = results_in_facts(facts);
    warnings.retain(|warning| results.iter().all(|result| result.name_and_message().0 != warning.name_and_message().0));

    // Try ever shorter lists until one fits. For two warnings, these are `[a: text, b: text]`, `[a: text, b]`,
    // `[a, b]`, `[a, others: omitted]` and `[a]`. If none fits, `facts` stays unchanged.
    let mut omission = None;
    while !warnings.is_empty() {
        let mut extended = facts.clone();
        HealthCheckResult::add_results_to_facts(
            &[results.as_slice(), warnings.as_slice(), omission.as_slice()].concat(),
            &mut extended,
        );
        // The list fits if `trim_metadata` need not drop an important fact to make room.
        if extended.trim_metadata(metadata_len_max) == 0 {
            *facts = extended;
            return;
        }

        if let Some(warning) = warnings.iter_mut().rfind(|warning| !warning.name_and_message().1.is_empty()) {
            warning.reason = warning.name_and_message().0.to_owned();
        } else if warnings.len() == 1 && omission.is_some() {
            // The last warning is worth more than the notice.
            omission = None;
        } else {
            warnings.pop();
            omission = Some(HealthCheckResult::omission());
        }
    }
}

fn results_in_facts(facts: &HostFacts) -> Vec<HealthCheckResult> {
    let extra_results = facts.metadata_facts.get(EXTRA_CHECK_RESULTS_FACT_NUMBER).and_then(read_extra_results);
    HealthCheckResult::from_facts(facts).into_iter().chain(extra_results.unwrap_or_default()).collect()
}

/// Whether `host` reports that its sshd no longer listens.
#[must_use]
pub fn lacks_sshd(host: &HostView) -> bool {
    // Ranking asks this of every host, and most have no results.
    if host.further.get(FACT_NUMBER).is_none() {
        return false;
    }
    HealthCheckResult::all_reported_by_host(host).iter().any(|result| result.reason == SSHD_MISSING_REASON)
}

/// Removes the warning of the default sshd check from `host`, for work that needs no login there.
pub fn ignore_missing_sshd(host: &mut HostView) {
    if !lacks_sshd(host) {
        return;
    }

    let mut results = HealthCheckResult::all_reported_by_host(host);
    results.retain(|result| result.reason != SSHD_MISSING_REASON);
    let mut facts = HostFacts::default();
    HealthCheckResult::add_results_to_facts(&results, &mut facts);

    for number in [FACT_NUMBER, EXTRA_CHECK_RESULTS_FACT_NUMBER] {
        match facts.metadata_facts.get(number) {
            Some(bytes) => host.further.put(number, bytes),
            None => host.further.remove(number),
        }
    }
}

fn read(bytes: &[u8]) -> Option<HealthCheckResult> {
    let (level, reason) = bytes.split_first()?;
    let level = match level {
        1 => HealthCheckLevel::Warning,
        2 => HealthCheckLevel::Failing,
        3 => HealthCheckLevel::Drained,
        _ => return None,
    };

    let reason = str::from_utf8(reason).ok().filter(|reason| reason.len() <= REASON_LEN_MAX)?;
    let is_printable_ascii = reason.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic());
    is_printable_ascii.then(|| HealthCheckResult { level, reason: reason.to_owned() })
}

/// Encodes the extra results, each shortened to an equal share of the space. Returns `None` if they do not fit.
fn write_extra_results(results: &[HealthCheckResult]) -> Option<Vec<u8>> {
    if results.len() > EXTRA_RESULTS_MAX {
        return None;
    }

    // Two bytes of each share hold the length and the level.
    let reason_len_max = EXTRA_RESULTS_BYTES_MAX / results.len().max(1) - 2;
    let mut bytes = Vec::new();
    for result in results {
        let reason = result.shortened_reason(reason_len_max);
        bytes.extend([1 + reason.len() as u8, result.level as u8]);
        bytes.extend(reason.bytes());
    }
    (bytes.len() <= EXTRA_RESULTS_BYTES_MAX).then_some(bytes)
}

fn read_extra_results(mut bytes: &[u8]) -> Option<Vec<HealthCheckResult>> {
    let mut results = Vec::new();
    while let Some((len, rest)) = bytes.split_first() {
        let (entry, rest) = rest.split_at_checked(usize::from(*len))?;
        results.push(read(entry)?);
        bytes = rest;
    }
    (results.len() <= EXTRA_RESULTS_MAX).then_some(results)
}

/// Whether the failing host `local_id` may drain itself, given all known `hosts`. Checks may drain a fifth of the live
/// hosts, and at least one. Hosts that are already drained come first, then those with the lowest ids, so all hosts
/// agree.
#[must_use]
pub fn may_drain_local_host(local_id: NodeId, hosts: &[HostView]) -> bool {
    let live_hosts = hosts.iter().filter(|host| matches!(host.state, HostState::Fresh | HostState::Late));
    let mut count = 0;
    let mut higher_priority_hosts = 0;
    for host in live_hosts {
        count += 1;
        higher_priority_hosts += match HealthCheckResult::from_host(host).map(|result| result.level) {
            _ if host.id == local_id => 0,
            Some(HealthCheckLevel::Drained) => 1,
            Some(HealthCheckLevel::Failing) => usize::from(host.id < local_id),
            Some(HealthCheckLevel::Warning) | None => 0,
        };
    }
    higher_priority_hosts < (count / HOSTS_PER_ALLOWED_DRAIN).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn health_check_names_survive_message_truncation() {
        let names = ["sshd", "disk.scratch_1234", "c", "d", "e", "f", "g", "h", "i"];
        let results = names.map(|name| HealthCheckResult::new(HealthCheckLevel::Warning, name, &"x".repeat(60)));
        let mut facts = HostFacts::default();
        assert_eq!(HealthCheckResult::add_results_to_facts(&results[..4], &mut facts), 0);
        assert_eq!(HealthCheckResult::from_facts(&facts).as_ref(), results.first());
        let extra_results =
            read_extra_results(facts.metadata_facts.get(EXTRA_CHECK_RESULTS_FACT_NUMBER).unwrap()).unwrap();
        assert_eq!(extra_results.iter().map(|result| result.name_and_message().0).collect::<Vec<_>>(), names[1..4]);
        assert_eq!(HealthCheckResult::add_results_to_facts(&results, &mut facts), 2);
        assert!(facts.metadata_facts.get(EXTRA_CHECK_RESULTS_FACT_NUMBER).unwrap().len() <= EXTRA_RESULTS_BYTES_MAX);
        assert_eq!((read_extra_results(b"\x05\x01a"), read_extra_results(b"\x00")), (None, None));
    }

    #[test]
    fn check_result_is_sanitized_and_round_trips() {
        let result = HealthCheckResult::new(HealthCheckLevel::Failing, "sshd", "refuses\u{1b}[31m port 22\u{202e}");
        assert_eq!(result.reason, "sshd: refuses[31m port 22");
        let mut facts = HostFacts::default();
        result.add_to_facts(&mut facts);
        assert_eq!(HealthCheckResult::from_facts(&facts), Some(result));
        assert_eq!((read(&[]), read(b"\x04a"), read(b"\x01a\x1b")), (None, None, None));
        assert_eq!(
            HealthCheckResult::new(HealthCheckLevel::Warning, "x", &"y".repeat(99)).reason.len(),
            REASON_LEN_MAX
        );
    }

    #[test]
    fn incomplete_list_says_so() {
        // Too many results, too long names, and too little room in the metadata.
        for (count, name, len_max) in
            [(30, "disk.srv_u", 500), (7, "disk.srv_projects_2026", 500), (6, "disk.srv_u", 70)]
        {
            let warnings = (0..count).map(|index| {
                HealthCheckResult::new(HealthCheckLevel::Warning, &format!("{name}{index}"), "/srv/projects is full")
            });
            let mut facts = HostFacts::default();
            add_warnings(warnings.collect(), &mut facts, len_max);

            let results = results_in_facts(&facts);
            assert_eq!(results[1].reason, format!("{name}1"));
            assert_eq!(results.last(), Some(&HealthCheckResult::omission()));
        }
    }

    #[test]
    fn warnings_displace_no_fact() {
        for (len_max, expected) in [(200, Some("memory: almost none is available")), (125, Some("memory")), (108, None)]
        {
            let mut facts = HostFacts::default();
            facts.metadata_facts.put(41, &[0; 100]);
            let warning = HealthCheckResult::new(HealthCheckLevel::Warning, "memory", "almost none is available");
            add_warnings(vec![warning], &mut facts, len_max);

            assert_eq!(facts.trim_metadata(len_max), 0);
            assert!(facts.metadata_facts.get(41).is_some());
            assert_eq!(HealthCheckResult::from_facts(&facts).map(|result| result.reason).as_deref(), expected);
        }
    }
}
