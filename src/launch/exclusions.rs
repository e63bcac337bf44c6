//! The hosts that a launcher avoids, for good or for a while.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cli::exit::Failure;
use crate::model::{NodeId, Timestamp};
use crate::os::clock;

/// The delay before a host is tried again doubles from one second to this.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(8);

#[derive(Debug, Default)]
pub(super) struct ExcludedHosts(BTreeMap<NodeId, Exclusion>);

#[derive(Debug)]
pub(super) struct Exclusion {
    pub failure: Failure,
    /// The delay and the time of the next attempt. `None` excludes the host for good.
    retry_schedule: Option<(Duration, Timestamp)>,
    has_been_reprobed: bool,
}

impl Exclusion {
    pub fn is_temporary(&self) -> bool {
        self.retry_schedule.is_some()
    }
}

impl ExcludedHosts {
    pub fn exclude(&mut self, host: NodeId, failure: Failure) {
        self.0.insert(host, Exclusion { failure, retry_schedule: None, has_been_reprobed: false });
    }

    pub fn exclude_temporarily(&mut self, host: NodeId, failure: Failure) {
        let previous = self.0.get(&host).and_then(|exclusion| exclusion.retry_schedule);
        let delay = previous.map_or(Duration::from_secs(1), |(delay, _)| (delay * 2).min(RETRY_DELAY_MAX));
        let retry_schedule = Some((delay, clock::now().after(delay)));
        self.0.insert(host, Exclusion { failure, retry_schedule, has_been_reprobed: false });
    }

    /// Returns true once after a temporary exclusion of `host` has ended.
    pub fn mark_reprobed_if_due(&mut self, host: NodeId) -> bool {
        self.0.get_mut(&host).is_some_and(|exclusion| {
            exclusion.retry_schedule.is_some_and(|(_, at)| at <= clock::now())
                && !std::mem::replace(&mut exclusion.has_been_reprobed, true)
        })
    }

    pub fn has_failed(&self, host: NodeId) -> bool {
        self.0.contains_key(&host)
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
            let exclusion =
                self.0.get(&id(host)).filter(|exclusion| exclusion.retry_schedule.is_none_or(|(_, at)| now < at));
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
        exclusions.exclude(NodeId::from_u64(1), Failure::new(Exit::Network, "denied", ""));
        exclusions.exclude_temporarily(NodeId::from_u64(2), Failure::new(Exit::Network, "down", ""));
        exclusions.0.entry(NodeId::from_u64(2)).and_modify(|exclusion| {
            exclusion.retry_schedule = Some((RETRY_DELAY_MAX, clock::now().after(Duration::from_secs(3600))));
        });
        let remove_excluded_hosts = |count| {
            let result = exclusions.remove_excluded_hosts(&mut vec![1, 2, 3], |host| NodeId::from_u64(*host), count);
            result.map_err(|exclusion| exclusion.failure.message.as_str())
        };
        assert_eq!([1, 2, 3].map(remove_excluded_hosts), [Ok(()), Err("down"), Err("denied")]);
    }
}
