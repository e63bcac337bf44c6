//! The hosts that a launcher avoids, for good or for a while.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cli::exit::Failure;
use crate::model::{NodeId, Timestamp};
use crate::os::clock;

/// The delay before a host is tried again doubles from one second to this.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(8);

/// A host that has been unreachable for this long is no reason to avoid a host that fails jobs.
const BRIEF_OUTAGE_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct ExcludedHosts {
    excluded: BTreeMap<NodeId, Exclusion>,
    /// Until these times, the hosts are used only if there are no others.
    avoided: BTreeMap<NodeId, Timestamp>,
}

#[derive(Debug)]
pub(super) struct Exclusion {
    pub host: NodeId,
    pub failure: Failure,
    /// The delay and the time of the next attempt. `None` excludes the host for good.
    retry_schedule: Option<(Duration, Timestamp)>,
    /// When the first of the host's brief exclusions began.
    unreachable_since: Option<Timestamp>,
    has_been_reprobed: bool,
}

impl Exclusion {
    pub fn is_temporary(&self) -> bool {
        self.retry_schedule.is_some()
    }

    fn applies(&self, now: Timestamp) -> bool {
        self.retry_schedule.is_none_or(|(_, at)| now < at)
    }
}

impl ExcludedHosts {
    /// Without a delay, the host is excluded for good.
    pub fn exclude(&mut self, host: NodeId, failure: Failure, delay: Option<Duration>) {
        let retry_schedule = delay.map(|delay| (delay, clock::now().after(delay)));
        let exclusion = Exclusion { host, failure, retry_schedule, unreachable_since: None, has_been_reprobed: false };
        self.excluded.insert(host, exclusion);
    }

    pub fn exclude_temporarily(&mut self, host: NodeId, failure: Failure) {
        let (previous, now) = (self.excluded.get(&host), clock::now());
        let previous_delay = previous.and_then(|exclusion| exclusion.retry_schedule);
        let delay = previous_delay.map_or(Duration::from_secs(1), |(delay, _)| (delay * 2).min(RETRY_DELAY_MAX));
        let unreachable_since = previous.and_then(|exclusion| exclusion.unreachable_since).or(Some(now));
        let retry_schedule = Some((delay, now.after(delay)));
        self.excluded
            .insert(host, Exclusion { host, failure, retry_schedule, unreachable_since, has_been_reprobed: false });
    }

    /// Returns true the first time for each host.
    pub fn avoid(&mut self, host: NodeId, delay: Duration) -> bool {
        self.avoided.insert(host, clock::now().after(delay)).is_none()
    }

    pub fn is_avoided(&self, host: NodeId) -> bool {
        self.avoided.get(&host).is_some_and(|until| clock::now() < *until)
    }

    /// Whether `host` is worth waiting for instead of an avoided one.
    pub fn is_alternative(&self, host: NodeId) -> bool {
        let now = clock::now();
        let is_brief = |exclusion: &Exclusion| {
            exclusion.unreachable_since.is_some_and(|since| now.since(since) < BRIEF_OUTAGE_MAX)
        };
        !self.is_avoided(host)
            && self.excluded.get(&host).is_none_or(|exclusion| !exclusion.applies(now) || is_brief(exclusion))
    }

    /// Returns true once after a temporary exclusion of `host` has ended.
    pub fn mark_reprobed_if_due(&mut self, host: NodeId) -> bool {
        self.excluded.get_mut(&host).is_some_and(|exclusion| {
            exclusion.retry_schedule.is_some_and(|(_, at)| at <= clock::now())
                && !std::mem::replace(&mut exclusion.has_been_reprobed, true)
        })
    }

    pub fn has_failed(&self, host: NodeId) -> bool {
        self.excluded.contains_key(&host)
    }

    /// Removes the hosts that are excluded at present. If that leaves fewer than `count`, fails with the exclusion to report:
    /// a temporary one if waiting can help.
    pub fn remove_excluded_hosts<T>(
        &self,
        hosts: &mut Vec<T>,
        id: impl Fn(&T) -> NodeId,
        count: usize,
    ) -> Result<(), &Exclusion> {
        let (now, mut removed) = (clock::now(), Vec::new());
        hosts.retain(|host| {
            let exclusion = self.excluded.get(&id(host)).filter(|exclusion| exclusion.applies(now));
            removed.extend(exclusion);
            exclusion.is_none()
        });
        let can_succeed_on_retry =
            hosts.len() + removed.iter().filter(|exclusion| exclusion.is_temporary()).count() >= count;
        let exclusion_to_report =
            removed.into_iter().find(|exclusion| exclusion.is_temporary() == can_succeed_on_retry);
        exclusion_to_report.filter(|_| hosts.len() < count).map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::exit::Exit;

    #[test]
    fn host_shortage_error_distinguishes_temporary_from_permanent_exclusions() {
        let mut exclusions = ExcludedHosts::default();
        exclusions.exclude(NodeId::from_u64(1), Failure::new(Exit::Network, "denied", ""), None);
        exclusions.exclude(
            NodeId::from_u64(2),
            Failure::new(Exit::Network, "down", ""),
            Some(Duration::from_secs(3600)),
        );
        let remove_excluded_hosts = |count| {
            let result = exclusions.remove_excluded_hosts(&mut vec![1, 2, 3], |host| NodeId::from_u64(*host), count);
            result.map_err(|exclusion| exclusion.failure.message.as_str())
        };
        assert_eq!([1, 2, 3].map(remove_excluded_hosts), [Ok(()), Err("down"), Err("denied")]);
    }
}
