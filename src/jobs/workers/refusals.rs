//! Decides when `peermon workers` tries again to log in to hosts that have refused it.
//!
//! Many refused logins can get this machine banned, so only one of these hosts is retried after each pause. The pause
//! starts at five minutes, and doubles up to an hour.

use std::collections::BTreeMap;

use crate::cli::exit::Failure;
use crate::model::{NodeId, Timestamp};
use crate::scheduler::dispatch::backoff::Backoff;

#[derive(Clone, Default)]
pub(super) struct LoginRefusals {
    /// When each host was last asked, and its error.
    hosts: BTreeMap<NodeId, (Timestamp, Failure)>,
    retry_count: u32,
    /// `None` until some login has worked. Before that, no host is retried.
    next_retry_at: Option<Timestamp>,
}

impl LoginRefusals {
    pub fn record_refusal(&mut self, now: Timestamp, host: NodeId, failure: Failure) {
        self.hosts.insert(host, (now, failure));
        if self.next_retry_at.is_some() {
            self.pause(now);
        }
    }

    /// Starts the next pause if this login is a retry.
    pub fn record_attempt(&mut self, now: Timestamp, host: NodeId) {
        if let Some((asked_at, _)) = self.hosts.get_mut(&host) {
            *asked_at = now;
            self.retry_count += 1;
            self.pause(now);
        }
    }

    /// If the login was a retry, the other hosts have probably recovered too. Their refusals are then forgotten, except
    /// those of the last five minutes.
    pub fn record_success(&mut self, now: Timestamp, host: NodeId) {
        if self.hosts.remove(&host).is_some() {
            self.hosts.retain(|_, (asked_at, _)| now.since(*asked_at) < Backoff::REFUSED_LOGIN.pause(1));
            self.retry_count = 0;
        }
        if self.next_retry_at.is_none() {
            self.pause(now);
        }
    }

    pub fn may_ask(&self, now: Timestamp, host: NodeId) -> bool {
        !self.hosts.contains_key(&host) || self.next_retry_at.is_some_and(|due_at| due_at <= now)
    }

    /// When the host was last asked, if it has refused. As a sort key, this puts the other hosts first.
    pub fn asked_at(&self, host: NodeId) -> Option<Timestamp> {
        self.hosts.get(&host).map(|(asked_at, _)| *asked_at)
    }

    pub fn failure(&self, host: NodeId) -> Option<&Failure> {
        self.hosts.get(&host).map(|(_, failure)| failure)
    }

    pub fn any_failure(&self) -> Option<&Failure> {
        self.hosts.values().next().map(|(_, failure)| failure)
    }

    fn pause(&mut self, now: Timestamp) {
        self.next_retry_at = Some(now.after(Backoff::REFUSED_LOGIN.pause(self.retry_count + 1)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::exit::Exit;

    /// The minutes and hosts of an hour's logins, after three hosts have refused until minute `repaired_at`.
    fn retries(has_worked: bool, repaired_at: i64) -> Vec<(i64, u64)> {
        let failure = Failure::new(Exit::Network, "refused", "");
        let mut hosts = [1, 2, 3].map(NodeId::from_u64).to_vec();
        let mut refusals = LoginRefusals::default();
        if has_worked {
            refusals.record_success(Timestamp::ZERO, hosts[0]);
        }
        for host in &hosts {
            refusals.record_refusal(Timestamp::ZERO, *host, failure.clone());
        }

        let mut logins = Vec::new();
        for minute in 0..60 {
            let now = Timestamp::from_micros(minute * 60_000_000);
            while let Some(host) = hosts
                .iter()
                .copied()
                .filter(|host| refusals.may_ask(now, *host))
                .min_by_key(|host| refusals.asked_at(*host))
            {
                logins.push((minute, host.as_u64()));
                refusals.record_attempt(now, host);
                if minute < repaired_at {
                    refusals.record_refusal(now, host, failure.clone());
                } else {
                    refusals.record_success(now, host);
                    hosts.retain(|other| *other != host);
                }
            }
        }
        logins
    }

    #[test]
    fn refusing_hosts_are_retried_in_turn() {
        assert_eq!(retries(true, 60), [(5, 1), (15, 2), (35, 3)]);
    }

    #[test]
    fn successful_retry_releases_other_hosts() {
        assert_eq!(retries(true, 1), [(5, 1), (5, 2), (5, 3)]);
    }

    #[test]
    fn login_that_never_worked_is_not_repeated() {
        assert_eq!(retries(false, 1), []);
    }
}
