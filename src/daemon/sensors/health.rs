//! Drains this host, so that it gets no new work, when a health check fails. This is independent of a manual drain:
//! neither lifts the other.
//!
//! Checks may drain only a fifth of the live hosts, or one in a small network. Each host applies that limit itself.

use std::time::Duration;

use crate::facts::{Drain, HEALTH_DRAIN_AUTHOR, HealthCheckLevel, HealthCheckResult, HostFacts};
use crate::model::Timestamp;

/// How long a failure is advertised before draining, so that every host knows which others are failing too.
const DRAIN_DELAY_IN_INTERVALS: u32 = 2;
const DRAIN_DELAY_MIN: Duration = Duration::from_secs(5);

/// When the failure and the resulting drain began.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HealthState {
    failing_since: Option<Timestamp>,
    drained_since: Option<Timestamp>,
}

impl HealthState {
    /// Adds a drain to `facts` if their check result calls for one and the cluster-wide limit, `is_drain_allowed`, allows it.
    pub fn drain_if_check_failing(
        &mut self,
        now: Timestamp,
        interval: Duration,
        facts: &mut HostFacts,
        is_drain_allowed: impl FnOnce() -> bool,
    ) {
        let Some(result) =
            HealthCheckResult::from_facts(facts).filter(|result| result.level >= HealthCheckLevel::Failing)
        else {
            *self = Self::default();
            return;
        };

        let since = *self.failing_since.get_or_insert(now);
        let has_drain_delay_elapsed = now.since(since) >= (interval * DRAIN_DELAY_IN_INTERVALS).max(DRAIN_DELAY_MIN);
        if self.drained_since.is_none() && has_drain_delay_elapsed && is_drain_allowed() {
            self.drained_since = Some(now);
        }

        let Some(drained_since) = self.drained_since else { return };
        HealthCheckResult { level: HealthCheckLevel::Drained, ..result.clone() }.add_to_facts(facts);
        // The reason of a manual drain takes precedence.
        if !facts.refuses_new_jobs {
            Drain::new(HEALTH_DRAIN_AUTHOR, &result.reason, now.since(drained_since).as_secs(), facts.uptime_seconds)
                .add_to_facts(facts);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failing_facts() -> HostFacts {
        let mut facts = HostFacts { uptime_seconds: Some(1_000), ..HostFacts::default() };
        HealthCheckResult::new(HealthCheckLevel::Failing, "sshd", "refuses port 22").add_to_facts(&mut facts);
        facts
    }

    #[test]
    fn failing_health_check_drains_host_after_delay() {
        let at = |seconds: u64| Timestamp::from_micros(1).after(Duration::from_secs(seconds));
        let (mut health, second) = (HealthState::default(), Duration::from_secs(1));
        let drain_if_check_failing = |health: &mut HealthState, seconds, mut facts: HostFacts, is_drain_allowed| {
            health.drain_if_check_failing(at(seconds), second, &mut facts, || is_drain_allowed);
            (facts.refuses_new_jobs, HealthCheckResult::from_facts(&facts).map(|result| result.level))
        };
        assert_eq!(
            drain_if_check_failing(&mut health, 0, failing_facts(), true),
            (false, Some(HealthCheckLevel::Failing))
        );
        assert_eq!(
            drain_if_check_failing(&mut health, 4, failing_facts(), true),
            (false, Some(HealthCheckLevel::Failing))
        );
        assert_eq!(
            drain_if_check_failing(&mut health, 5, failing_facts(), false),
            (false, Some(HealthCheckLevel::Failing)),
            "too many other hosts are drained"
        );
        assert_eq!(
            drain_if_check_failing(&mut health, 6, failing_facts(), true),
            (true, Some(HealthCheckLevel::Drained))
        );
        assert_eq!(
            drain_if_check_failing(&mut health, 7, failing_facts(), false),
            (true, Some(HealthCheckLevel::Drained)),
            "an existing drain is kept"
        );
        let mut manually_drained = HostFacts::default();
        Drain::new("ada", "new disk", 0, None).add_to_facts(&mut manually_drained);
        assert_eq!(drain_if_check_failing(&mut health, 8, manually_drained, true), (true, None));
        assert_eq!(drain_if_check_failing(&mut health, 9, HostFacts::default(), true), (false, None));
        assert_eq!(
            drain_if_check_failing(&mut health, 10, failing_facts(), true),
            (false, Some(HealthCheckLevel::Failing))
        );
        let add_warning = |facts: &mut HostFacts| {
            HealthCheckResult::new(HealthCheckLevel::Warning, "disk", "91 % full").add_to_facts(facts)
        };
        let mut warned = HostFacts::default();
        add_warning(&mut warned);
        assert_eq!(drain_if_check_failing(&mut health, 99, warned, true), (false, Some(HealthCheckLevel::Warning)));
    }
}
