//! Each user's share of this host, now and in the recent past. The reservation queue serves the lowest share first.
//!
//! A share is the largest fraction of the host's GPUs, CPUs or memory that a user holds (the *dominant* share). A new
//! user who has held 2 of 4 GPUs for a day has a current share of 0.5 and a past share of 0.25.

use std::collections::BTreeMap;
use std::f64::consts::LN_2;
use std::time::Duration;

const USAGE_HALF_LIFE: Duration = Duration::from_hours(24);

/// An account is dropped below this past share. One second of use stays above it for days.
const PAST_SHARE_MIN: f64 = 1e-9;

/// Beyond this number, the accounts with the least use are dropped.
const ACCOUNTS_MAX: usize = 1_024;

/// What one user's grants amount to.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Holdings {
    /// A shared GPU counts in part.
    pub gpus: f64,
    /// The GPUs on which the user has anything.
    pub gpu_mask: u32,
    pub cpus: u32,
    pub memory_mib: u32,
    pub has_job_slot: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Account {
    holdings: Holdings,
    current_share: f64,
    /// An exponential moving average of `current_share`.
    past_share: f64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct UsageAccounts(BTreeMap<String, Account>);

impl UsageAccounts {
    /// Lets time pass at the current shares.
    pub fn advance(&mut self, elapsed: Duration) {
        let weight = 1.0 - (-elapsed.div_duration_f64(USAGE_HALF_LIFE) * LN_2).exp();
        self.0.retain(|_, account| {
            account.past_share += (account.current_share - account.past_share) * weight;
            account.current_share > 0.0 || account.past_share >= PAST_SHARE_MIN
        });

        while self.0.len() > ACCOUNTS_MAX {
            let lowest_share_user = self.shares().min_by(|a, b| a.1.total_cmp(&b.1)).map(|(user, _)| user.to_owned());
            self.0.retain(|user, _| Some(user) != lowest_share_user.as_ref());
        }
    }

    /// Replaces all current holdings. `share_of` gives their dominant share.
    pub fn set_holdings<'a>(
        &mut self,
        grants: impl Iterator<Item = (&'a str, Holdings)>,
        share_of: impl Fn(Holdings) -> f64,
    ) {
        self.0.values_mut().for_each(|account| account.holdings = Holdings::default());
        for (user, held) in grants {
            let total = match self.0.get_mut(user) {
                Some(account) => &mut account.holdings,
                None => &mut self.0.entry(user.to_owned()).or_default().holdings,
            };
            total.gpus += held.gpus;
            total.gpu_mask |= held.gpu_mask;
            total.cpus = total.cpus.saturating_add(held.cpus);
            total.memory_mib = total.memory_mib.saturating_add(held.memory_mib);
            total.has_job_slot |= held.has_job_slot;
        }

        self.0.values_mut().for_each(|account| account.current_share = share_of(account.holdings));
    }

    /// The current plus the past share. The user with the lowest is served first.
    pub fn share(&self, user: &str) -> f64 {
        self.0.get(user).map_or(0.0, |account| account.current_share + account.past_share)
    }

    pub fn shares(&self) -> impl Iterator<Item = (&str, f64)> {
        self.0.iter().map(|(user, account)| (user.as_str(), account.current_share + account.past_share))
    }

    /// The mask of the GPUs on which `user` has anything.
    pub fn gpus_held_by(&self, user: &str) -> u32 {
        self.0.get(user).map_or(0, |account| account.holdings.gpu_mask)
    }
}
