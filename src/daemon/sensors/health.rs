//! Drains this host when a health check fails. This is independent of a manual drain: neither lifts the other.

use std::time::Duration;

use crate::facts::{CheckLevel, CheckResult, Drain, HostFacts};
use crate::model::Timestamp;

/// How long a failure is advertised before draining, so that every host knows which others are failing too.
const SAID_INTERVALS: u32 = 2;
const SAID_MIN: Duration = Duration::from_secs(5);

/// The value of `drained_by`.
const AUTHOR: &str = "a check";

/// When the failure and the resulting drain began.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HealthState {
    failing: Option<Timestamp>,
    drained: Option<Timestamp>,
}

impl HealthState {
    /// Adds a drain to `facts` if their check result calls for one and the cluster-wide limit, `may_drain`, allows it.
    pub fn judge(
        &mut self,
        now: Timestamp,
        interval: Duration,
        facts: &mut HostFacts,
        may_drain: impl FnOnce() -> bool,
    ) {
        let Some(found) = CheckResult::said(facts).filter(|found| found.level >= CheckLevel::Failing) else {
            *self = Self::default();
            return;
        };
        let since = *self.failing.get_or_insert(now);
        let is_said = now.since(since) >= (interval * SAID_INTERVALS).max(SAID_MIN);
        if self.drained.is_none() && is_said && may_drain() {
            self.drained = Some(now);
        }
        let Some(drained) = self.drained else { return };
        CheckResult { level: CheckLevel::Drained, ..found.clone() }.tell(facts);
        // The reason of a manual drain takes precedence.
        if !facts.not_offered {
            Drain::new(AUTHOR, &found.reason, now.since(drained).as_secs(), facts.uptime_seconds).tell(facts);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failing() -> HostFacts {
        let mut facts = HostFacts { uptime_seconds: Some(1_000), ..HostFacts::default() };
        CheckResult::new(CheckLevel::Failing, "sshd", "refuses port 22").tell(&mut facts);
        facts
    }

    #[test]
    fn a_host_says_first_that_it_is_failing_and_a_check_lifts_only_what_a_check_said() {
        let at = |seconds: u64| Timestamp::from_micros(1).after(Duration::from_secs(seconds));
        let (mut checked, second) = (HealthState::default(), Duration::from_secs(1));
        let judge = |checked: &mut HealthState, seconds, mut facts: HostFacts, may| {
            checked.judge(at(seconds), second, &mut facts, || may);
            (facts.not_offered, CheckResult::said(&facts).map(|found| found.level))
        };
        assert_eq!(judge(&mut checked, 0, failing(), true), (false, Some(CheckLevel::Failing)));
        assert_eq!(judge(&mut checked, 4, failing(), true), (false, Some(CheckLevel::Failing)));
        assert_eq!(judge(&mut checked, 5, failing(), false), (false, Some(CheckLevel::Failing)), "others are out");
        assert_eq!(judge(&mut checked, 6, failing(), true), (true, Some(CheckLevel::Drained)));
        assert_eq!(judge(&mut checked, 7, failing(), false), (true, Some(CheckLevel::Drained)), "it stays so");
        let mut by_hand = HostFacts::default();
        Drain::new("ada", "new disk", 0, None).tell(&mut by_hand);
        assert_eq!(judge(&mut checked, 8, by_hand, true), (true, None));
        assert_eq!(judge(&mut checked, 9, HostFacts::default(), true), (false, None));
        assert_eq!(judge(&mut checked, 10, failing(), true), (false, Some(CheckLevel::Failing)));
        let warning = |facts: &mut HostFacts| CheckResult::new(CheckLevel::Warning, "disk", "91 % full").tell(facts);
        let mut warned = HostFacts::default();
        warning(&mut warned);
        assert_eq!(judge(&mut checked, 99, warned, true), (false, Some(CheckLevel::Warning)));
    }
}
