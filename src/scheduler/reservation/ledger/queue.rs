//! The requests that wait for this host's resources, and their order. The user with the lowest recent share of the host
//! is served first, and each user's requests by age. Among users with equal shares, the earliest *date* wins. A
//! request's date is its submission, or the latest start of one of its user's earlier jobs, on any host.
//!
//! The command behind a request (its *waiter*) keeps the entry alive by asking again. Each such message is a *claim*.

use std::collections::BTreeMap;
use std::time::Duration;

use super::request::Request;
use super::usage::UsageAccounts;
use crate::model::reservation::RequestId;
use crate::model::{NodeId, Timestamp};
use crate::scheduler::reservation::waiter::SET_ASIDE_INACTIVITY_TIMEOUT;

/// A waiter that is silent for this long is skipped.
const INACTIVITY_TIMEOUT: Duration = Duration::from_secs(10);
/// A waiter that is silent for this long loses its position.
const QUEUE_POSITION_LIFETIME: Duration = Duration::from_mins(15);

/// The limits on entries. A waiter that finds no room joins with a later claim.
pub(super) const WAITERS_PER_USER_MAX: usize = 256;
pub(super) const WAITERS_MAX: usize = 1_024;

#[derive(Clone, Debug)]
pub(super) struct QueueEntry {
    pub request: Request,
    pub last_heard: Timestamp,
    /// When it arrived, or last stopped being a *placeholder*. A placeholder only keeps its position, because a
    /// condition such as low load excludes this host.
    pub eligible_since: Timestamp,
    /// An inactive entry only preserves a position.
    pub is_active: bool,
    /// Its latest claim was granted, and the job has not arrived to take over the grant.
    pub was_granted: bool,
    /// Since its last claim, the waiter has been told that it can be served.
    pub is_notified: bool,
    /// Since when its probes (claims that only ask) have been told that this host would grant the request.
    pub ready_since: Option<Timestamp>,
    /// How long resources have been *set aside* for it: kept idle until the rest of its request becomes free.
    pub set_aside_time: Duration,
    /// How long it has asked for setting aside while there was nothing to set aside.
    pub set_aside_wait_time: Duration,
}

/// The keys that order the requests of users with equal shares.
struct Seniority {
    age: (u64, u64),
    date: u64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Queue {
    /// In order of arrival.
    pub entries: Vec<QueueEntry>,
}

impl Queue {
    pub fn position(&self, requester: NodeId, id: RequestId) -> Option<usize> {
        self.entries.iter().position(|entry| entry.request.matches_any_attempt(requester, id))
    }

    pub fn active_requests(&self) -> impl Iterator<Item = &Request> {
        self.entries.iter().filter(|entry| entry.is_active).map(|entry| &entry.request)
    }

    /// Refreshes a waiter's entry or, if it `waits`, adds one. Returns its index.
    pub fn enqueue(&mut self, now: Timestamp, request: &Request, waits: bool) -> Option<usize> {
        if let Some(index) = self.position(request.requester, request.id) {
            let entry = &mut self.entries[index];
            if entry.request.is_placeholder {
                entry.eligible_since = now;
            }
            if !request.intent.set_aside {
                entry.set_aside_wait_time = Duration::ZERO;
            }

            entry.request.clone_from(request);
            entry.last_heard = now;
            entry.is_active = true;
            entry.was_granted = false;
            entry.is_notified = false;
            return Some(index);
        }

        if !waits {
            return None;
        }
        self.make_room_for(&request.user)?;

        self.entries.push(QueueEntry {
            request: request.clone(),
            last_heard: now,
            eligible_since: now,
            is_active: true,
            was_granted: false,
            is_notified: false,
            ready_since: None,
            set_aside_time: Duration::ZERO,
            set_aside_wait_time: Duration::ZERO,
        });
        Some(self.entries.len() - 1)
    }

    /// Deactivates the entries of silent waiters after 10 s, and removes them after 15 minutes.
    ///
    /// A request that asks for setting aside stays active for two minutes, so that a brief outage does not release what
    /// it has collected.
    pub fn expire(&mut self, now: Timestamp) {
        self.entries.retain_mut(|entry| {
            let time_since_last_claim = now.since(entry.last_heard);
            let timeout =
                if entry.request.intent.set_aside { SET_ASIDE_INACTIVITY_TIMEOUT } else { INACTIVITY_TIMEOUT };
            entry.is_active &= time_since_last_claim <= timeout;
            time_since_last_claim <= QUEUE_POSITION_LIFETIME
        });
    }

    /// The indices of the active entries, in the order of service.
    ///
    /// Requests for several hosts must have the same order on every host, or two of them could each collect what the
    /// other lacks. That order is `multi_host_rank`. An earlier such request therefore moves up to just before a later
    /// one: if `M1` is earlier than `M2`, `[a, M2, b, M1]` becomes `[a, M1, M2, b]`.
    pub fn service_order(&self, usage: &UsageAccounts) -> Vec<usize> {
        let fair_share_order = self.fair_share_order(usage);

        let rank = |index: usize| self.entries[index].request.multi_host_rank.map(|rank| (rank, index));
        let mut multi_host_ranks: Vec<_> = fair_share_order.iter().filter_map(|(.., index)| rank(*index)).collect();
        multi_host_ranks.sort_unstable();

        let mut multi_host_ranks = multi_host_ranks.into_iter().peekable();
        let mut order = Vec::with_capacity(fair_share_order.len());
        for (.., index) in fair_share_order {
            let Some(own_rank) = rank(index) else {
                order.push(index);
                continue;
            };
            while let Some((_, index)) = multi_host_ranks.next_if(|rank| *rank <= own_rank) {
                order.push(index);
            }
        }
        order
    }

    /// The share, date and index of each active entry, ordered by share, then by date, and then by age.
    ///
    /// No request is dated before an older one of its user, so that each user's requests keep their order. If they
    /// state 30, 20 and 40, as they may when they come from two hosts, they count as 30, 30 and 40.
    fn fair_share_order(&self, usage: &UsageAccounts) -> Vec<(f64, u64, usize)> {
        let mut age_order: Vec<_> = (self.entries.iter().enumerate())
            .filter(|(_, entry)| entry.is_active)
            .map(|(index, entry)| (self.seniority(entry), index))
            .collect();
        age_order.sort_unstable_by_key(|(seniority, index)| (seniority.age, *index));

        let mut latest_dates = BTreeMap::new();
        let mut order = Vec::new();
        for (seniority, index) in age_order {
            let user = &self.entries[index].request.user;
            let date = latest_dates.entry(user).or_default();
            *date = seniority.date.max(*date);
            order.push((usage.share(user), *date, index));
        }

        order.sort_by(|a, b| a.0.total_cmp(&b.0).then(a.1.cmp(&b.1)));
        order
    }

    /// An interactive request comes just before its user's oldest, and takes that user's earliest date. If the oldest
    /// was submitted at 10, its `age` is `(10, MAX)`, and an interactive request from 50 gets `(10, 50)`.
    fn seniority(&self, entry: &QueueEntry) -> Seniority {
        let submitted = entry.request.submitted_unix_micros;
        let mut seniority = Seniority { age: (submitted, u64::MAX), date: entry.request.date_unix_seconds };
        if entry.request.is_interactive {
            for own in self.active_requests().filter(|other| other.user == entry.request.user) {
                seniority.age = seniority.age.min((own.submitted_unix_micros, submitted));
                seniority.date = seniority.date.min(own.date_unix_seconds);
            }
        }
        seniority
    }

    /// Evicts an entry if `user` or the whole queue is at its limit. Returns `None` if no room can be made.
    ///
    /// An inactive entry goes first. Otherwise the user with the most entries loses the newest, if that user has at
    /// least two more than `user`.
    fn make_room_for(&mut self, user: &str) -> Option<()> {
        let user_entry_count = self.entries.iter().filter(|entry| entry.request.user == user).count();
        let is_at_user_limit = user_entry_count >= WAITERS_PER_USER_MAX;
        if !is_at_user_limit && self.entries.len() < WAITERS_MAX {
            return Some(());
        }

        let is_evictable = |entry: &QueueEntry| !entry.is_active && (entry.request.user == user || !is_at_user_limit);
        let evicted = self.entries.iter().position(is_evictable).or_else(|| {
            let mut counts = BTreeMap::<&str, usize>::new();
            self.entries.iter().for_each(|entry| *counts.entry(&entry.request.user).or_default() += 1);
            let (top_user, count) = counts.into_iter().max_by_key(|(_, count)| *count)?;
            self.entries.iter().rposition(|entry| count > user_entry_count + 1 && entry.request.user == top_user)
        })?;

        self.entries.remove(evicted);
        Some(())
    }
}
