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
    retry_delay_and_time: Option<(Duration, Timestamp)>,
    is_probed: bool,
}

impl Exclusion {
    pub fn is_temporary(&self) -> bool {
        self.retry_delay_and_time.is_some()
    }
}

impl ExcludedHosts {
    pub fn exclude(&mut self, host: NodeId, failure: Failure) {
        self.0.insert(host, Exclusion { failure, retry_delay_and_time: None, is_probed: false });
    }

    pub fn exclude_temporarily(&mut self, host: NodeId, failure: Failure) {
        let previous = self.0.get(&host).and_then(|exclusion| exclusion.retry_delay_and_time);
        let delay = previous.map_or(Duration::from_secs(1), |(delay, _)| (delay * 2).min(RETRY_DELAY_MAX));
        let retry_delay_and_time = Some((delay, clock::now().after(delay)));
        self.0.insert(host, Exclusion { failure, retry_delay_and_time, is_probed: false });
    }

    /// Returns true once after a temporary exclusion of `host` has ended.
    pub fn take_due_probe(&mut self, host: NodeId) -> bool {
        self.0.get_mut(&host).is_some_and(|exclusion| {
            exclusion.retry_delay_and_time.is_some_and(|(_, at)| at <= clock::now())
                && !std::mem::replace(&mut exclusion.is_probed, true)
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
                self.0.get(&id(host)).filter(|exclusion| exclusion.retry_delay_and_time.is_none_or(|(_, at)| now < at));
            removed.extend(exclusion);
            exclusion.is_none()
        });
        let can_recover = hosts.len() + removed.iter().filter(|exclusion| exclusion.is_temporary()).count() >= count;
        let reported_exclusion = removed.into_iter().find(|exclusion| exclusion.is_temporary() == can_recover);
        reported_exclusion.filter(|_| hosts.len() < count).map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::exit::Exit;

    #[test]
    fn failure_is_temporary_only_if_enough_hosts_can_recover() {
        let mut exclusions = ExcludedHosts::default();
        exclusions.exclude(NodeId::from_u64(1), Failure::new(Exit::Network, "denied", ""));
        exclusions.exclude_temporarily(NodeId::from_u64(2), Failure::new(Exit::Network, "down", ""));
        exclusions.0.entry(NodeId::from_u64(2)).and_modify(|exclusion| {
            exclusion.retry_delay_and_time = Some((RETRY_DELAY_MAX, clock::now().after(Duration::from_secs(3600))));
        });
        let remove_excluded_hosts = |count| {
            let result = exclusions.remove_excluded_hosts(&mut vec![1, 2, 3], |host| NodeId::from_u64(*host), count);
            result.map_err(|exclusion| exclusion.failure.message.as_str())
        };
        assert_eq!([1, 2, 3].map(remove_excluded_hosts), [Ok(()), Err("down"), Err("denied")]);
    }
}
