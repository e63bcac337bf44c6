//! Health check results, sent in the host metadata. A failing check can drain its host, but the number of such drains
//! is limited so that a faulty check or a common fault cannot drain the whole cluster.

use super::body::HostFacts;
use super::fact::{Fact, Kind};
use super::fields::{Field, Section, Unit, Value, text};
use crate::model::{HostState, HostView, NodeId};

const NUMBER: u32 = 28;

/// Maximum length of the message.
const REASON_MAX: usize = 64;

/// Checks may drain one in this many hosts, and always at least one.
const HOSTS_PER_DRAIN: usize = 5;

pub(super) const FACT: Fact = Fact::further(
    NUMBER,
    Kind::Slow,
    &[
        Field::new("check", "CHECK", "message of the worst health check; empty if all pass", Unit::Text, |host| {
            text(CheckResult::of(host).map(|found| found.reason).unwrap_or_default())
        })
        .shown_in(Section::Health, "Check"),
        Field::new(
            "failing",
            "FAILING",
            "whether a health check is failing (warnings do not count)",
            Unit::Flag,
            |host| Value::Flag(CheckResult::of(host).is_some_and(|found| found.level != CheckLevel::Warning)),
        )
        .shown_in(Section::Health, "Check failing"),
    ],
    |bytes| read(bytes).is_some(),
    |told, now| told.more_slow.get(NUMBER) != now.more_slow.get(NUMBER),
);

/// The severity of a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CheckLevel {
    /// A warning.
    Warning = 1,
    /// A failure, which should drain the host.
    Failing = 2,
    /// A failure that has drained the host.
    Drained = 3,
}

/// The most severe problem found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckResult {
    /// The severity.
    pub level: CheckLevel,
    /// The check's name and message.
    pub reason: String,
}

impl CheckResult {
    /// Creates the result of `check`.
    #[must_use]
    pub fn new(level: CheckLevel, check: &str, said: &str) -> Self {
        let reason = format!("{check}: {said}");
        let plain = reason.chars().filter(|char| *char == ' ' || char.is_ascii_graphic());
        Self { level, reason: plain.take(REASON_MAX).collect::<String>().trim().to_owned() }
    }

    /// Adds the result to this host's facts.
    pub fn tell(&self, facts: &mut HostFacts) {
        facts.more_slow.put(NUMBER, &[&[self.level as u8], self.reason.as_bytes()].concat());
    }

    /// The result in this host's facts.
    #[must_use]
    pub fn said(facts: &HostFacts) -> Option<Self> {
        facts.more_slow.get(NUMBER).and_then(read)
    }

    /// The result that `host` reports.
    #[must_use]
    pub fn of(host: &HostView) -> Option<Self> {
        host.further.get(NUMBER).and_then(read)
    }
}

fn read(bytes: &[u8]) -> Option<CheckResult> {
    let (level, reason) = bytes.split_first()?;
    let level = match level {
        1 => CheckLevel::Warning,
        2 => CheckLevel::Failing,
        3 => CheckLevel::Drained,
        _ => return None,
    };
    let reason = str::from_utf8(reason).ok().filter(|reason| reason.len() <= REASON_MAX)?;
    let is_plain = reason.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic());
    is_plain.then(|| CheckResult { level, reason: reason.to_owned() })
}

/// Whether the failing host `own` may drain itself, given all known `hosts`. Checks may drain a fifth of the live
/// hosts, and at least one. Hosts that are already drained come first, then those with the lowest ids, so all hosts
/// agree.
#[must_use]
pub fn may_drain(own: NodeId, hosts: &[HostView]) -> bool {
    let living = hosts.iter().filter(|host| matches!(host.state, HostState::Fresh | HostState::Late));
    let (mut count, mut before) = (0, 0);
    for host in living {
        count += 1;
        before += match CheckResult::of(host).map(|found| found.level) {
            _ if host.id == own => 0,
            Some(CheckLevel::Drained) => 1,
            Some(CheckLevel::Failing) => usize::from(host.id < own),
            Some(CheckLevel::Warning) | None => 0,
        };
    }
    before < (count / HOSTS_PER_DRAIN).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_check_says_is_heard_without_what_a_terminal_would_obey() {
        let found = CheckResult::new(CheckLevel::Failing, "sshd", "refuses\u{1b}[31m port 22\u{202e}");
        assert_eq!(found.reason, "sshd: refuses[31m port 22");
        let mut facts = HostFacts::default();
        found.tell(&mut facts);
        assert_eq!(CheckResult::said(&facts), Some(found));
        assert_eq!((read(&[]), read(b"\x04a"), read(b"\x01a\x1b")), (None, None, None));
        assert_eq!(CheckResult::new(CheckLevel::Warning, "x", &"y".repeat(99)).reason.len(), REASON_MAX);
    }
}
