//! Chooses the hosts that collect resources for a large request, so that smaller ones cannot overtake it for ever. A
//! chosen host *sets aside* what becomes free: it keeps that idle until the request fits.
//!
//! After each failed round of asking, the waiting command chooses as many hosts as its job needs. It prefers hosts that
//! are *ready*, which could grant the request now. Next come those that it has already chosen, because a change would
//! give up what they have collected.

use std::collections::BTreeMap;
use std::time::Duration;

use super::SET_ASIDE_INACTIVITY_TIMEOUT;
use crate::model::job::{AnswerDetails, WaitReason};
use crate::model::{NodeId, Timestamp};

/// No host is chosen once too few have been willing for this long, because the willing ones would idle in vain.
const HOST_SHORTAGE_DURATION_MAX: Duration = Duration::from_secs(10);

/// What the hosts have answered, and which of them are chosen.
#[derive(Clone, Debug, Default)]
pub(super) struct SetAsideHostSelector {
    hosts: BTreeMap<NodeId, CandidateHost>,
    /// Since when too few hosts have been willing.
    shortage_since: Option<Timestamp>,
    /// The last chosen host that gave up, until the user is told.
    pub expired_host: Option<NodeId>,
}

#[derive(Clone, Copy, Debug, Default)]
struct CandidateHost {
    /// Its `shortfall` rates how far the host is from a grant. Zero means ready, and `None` means unwilling to set
    /// anything aside.
    details: AnswerDetails,
    last_answer_at: Timestamp,
    has_answered_this_round: bool,
    is_chosen: bool,
    /// How often the host gave up while it was chosen. A host keeps resources idle only for a limited time.
    expiry_count: u32,
}

impl CandidateHost {
    fn is_ready(&self) -> bool {
        self.has_answered_this_round && self.details.shortfall == Some(0)
    }
}

/// Compared field by field. The lowest is chosen first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ChoiceOrder {
    is_unready: bool,
    is_new_choice: bool,
    expiry_count: u32,
    shortfall: u16,
    host: NodeId,
}

impl SetAsideHostSelector {
    pub fn record_answer(&mut self, now: Timestamp, host: NodeId, details: AnswerDetails) {
        let candidate = self.hosts.entry(host).or_default();
        candidate.last_answer_at = now;
        candidate.has_answered_this_round = true;

        // An answer without a reason, such as a grant, does not rate the host. The host keeps its last shortfall, but
        // does not count as ready.
        let Some(reason) = details.reason else {
            candidate.details =
                AnswerDetails { reason: None, shortfall: candidate.details.shortfall.map(|old| old.max(1)) };
            return;
        };

        candidate.details = details;
        // An unwilling host stops being chosen. It has given up, unless a limit or condition bars the request.
        if details.shortfall.is_none() && candidate.is_chosen {
            candidate.is_chosen = false;
            if !matches!(reason, WaitReason::UserLimit | WaitReason::NoEligibleHost) {
                candidate.expiry_count += 1;
                self.expired_host = Some(host);
            }
        }
    }

    /// Gives `host` a shortfall of zero, because it has granted the request.
    pub fn record_grant(&mut self, host: NodeId) {
        if let Some(candidate) = self.hosts.get_mut(&host) {
            candidate.details.shortfall = Some(0);
        }
    }

    pub fn withdraw(&mut self, host: NodeId) {
        if let Some(candidate) = self.hosts.get_mut(&host) {
            candidate.is_chosen = false;
            candidate.details.shortfall = None;
        }
    }

    /// Chooses up to `count` of the `asked_count` hosts. For a job on one host, a chosen host with shortfall 3 is kept
    /// if another answers 1, but not if it answers 0.
    pub fn choose(&mut self, now: Timestamp, count: usize, asked_count: usize) {
        // A host that has not answered yet may still be willing.
        let unheard_host_count = asked_count.saturating_sub(self.hosts.len());
        let mut candidates = Vec::new();
        for (host, candidate) in &mut self.hosts {
            let was_chosen = std::mem::take(&mut candidate.is_chosen);
            // A host must have answered in this round, except that a chosen one may be silent for two minutes.
            let has_recent_answer = candidate.has_answered_this_round
                || was_chosen && now.since(candidate.last_answer_at) <= SET_ASIDE_INACTIVITY_TIMEOUT;
            if has_recent_answer && let Some(shortfall) = candidate.details.shortfall {
                let key = ChoiceOrder {
                    is_unready: shortfall > 0,
                    is_new_choice: !was_chosen,
                    expiry_count: candidate.expiry_count,
                    shortfall,
                    host: *host,
                };
                candidates.push((key, candidate));
            }
        }

        let has_too_few_hosts = candidates.len() + unheard_host_count < count;
        self.shortage_since = if has_too_few_hosts { Some(self.shortage_since.unwrap_or(now)) } else { None };
        if self.shortage_since.is_some_and(|since| now.since(since) >= HOST_SHORTAGE_DURATION_MAX) {
            return;
        }

        candidates.sort_unstable_by_key(|(key, _)| *key);
        candidates.into_iter().take(count).for_each(|(_, candidate)| candidate.is_chosen = true);
    }

    pub fn end_round(&mut self) {
        self.hosts.values_mut().for_each(|candidate| candidate.has_answered_this_round = false);
    }

    pub fn is_chosen(&self, host: NodeId) -> bool {
        self.hosts.get(&host).is_some_and(|candidate| candidate.is_chosen)
    }

    pub fn chosen_hosts(&self) -> impl Iterator<Item = NodeId> {
        self.hosts.iter().filter(|(_, candidate)| candidate.is_chosen).map(|(host, _)| *host)
    }

    pub fn ready_count(&self) -> usize {
        self.hosts.values().filter(|candidate| candidate.is_ready()).count()
    }

    pub fn reason(&self, host: NodeId) -> Option<WaitReason> {
        self.hosts.get(&host)?.details.reason
    }

    pub fn has_answers(&self) -> bool {
        !self.hosts.is_empty()
    }
}
