//! Orders hosts with nearly equal loads by how crowded they are, for logins and the DNS name.
//!
//! Users who only edit add no load, so the load alone would send a whole class to the same few hosts. Such hosts are
//! therefore compared by their *occupancy*: the users per CPU, plus a penalty for a lower clock.

use std::ops::RangeInclusive;

use super::rank::RankedHost;
use super::slots::physical_core_count;
use crate::facts::{Processor, UserPresence};
use crate::model::{HostView, SeededRng};

/// Firmware and hypervisors sometimes report clocks that no CPU in a lab has.
const PLAUSIBLE_MHZ: RangeInclusive<u32> = 800..=6_500;

/// The maximum clock is a rough measure, so hosts are put in *speed classes*. Class 0 reaches down to this share of the
/// fastest clock, class 1 to this share of that, and so on.
const SIMILAR_CLOCK_PERCENT: u32 = 85;

/// Occupancy counts thousandths of a user per CPU.
const USER: u32 = 1_000;

/// A faster host is preferred until it has one more user for every four CPUs.
const OCCUPANCY_PER_SPEED_CLASS: u32 = USER / 4;

/// A full host counts at most this many users, because further sessions on an idle host are mostly forgotten ones.
/// Counting them would keep a class off the servers until the desktops are overfull.
const COUNTED_USERS_MAX: u32 = 12 * USER;

/// The users that a published host can expect until the next update.
const USERS_PER_DNS_UPDATE: u32 = 3;

impl RankedHost<'_> {
    /// The users per CPU, to which a lower clock adds.
    pub(super) fn occupancy(&self) -> u32 {
        self.users_per_cpu + self.speed_class * OCCUPANCY_PER_SPEED_CLASS
    }

    /// *Stray tasks* are a little load beyond that of the best host. Each counts as a user.
    fn stray_tasks_per_cpu(&self) -> u32 {
        self.stray_tasks.unwrap_or(0).saturating_mul(USER) / self.cores.max(1)
    }
}

/// Sets [`RankedHost::speed_class`]. An unknown clock counts as the highest.
pub(super) fn set_speed_classes(hosts: &mut [RankedHost<'_>]) {
    let clocks: Vec<Option<u32>> = hosts.iter().map(|ranked| plausible_clock(ranked.host)).collect();
    let Some(&fastest) = clocks.iter().flatten().max() else { return };
    for (ranked, mhz) in hosts.iter_mut().zip(clocks) {
        ranked.speed_class = speed_class(mhz.unwrap_or(fastest), fastest);
    }
}

/// Sets [`RankedHost::users_per_cpu`]. A host that cannot count its users is taken to be average.
pub(super) fn set_users(hosts: &mut [RankedHost<'_>]) {
    let known: Vec<Option<u32>> = hosts.iter().map(users_per_cpu).collect();
    let sum: u32 = known.iter().flatten().sum();
    let mean = sum / known.iter().flatten().count().max(1) as u32;
    for (ranked, users) in hosts.iter_mut().zip(known) {
        ranked.users_per_cpu = users.unwrap_or(mean);
    }
}

/// The lower quartile of the users per CPU.
pub(super) fn lower_quartile<'a>(hosts: impl Iterator<Item = &'a RankedHost<'a>>) -> u32 {
    let mut users: Vec<u32> = hosts.map(|ranked| ranked.users_per_cpu).collect();
    users.sort_unstable();
    users.get(users.len() / 4).copied().unwrap_or(0)
}

/// The key that orders hosts for a login, lowest first: whether the host is *full*, and then its occupancy with pending
/// jobs and the new user. A host is full if each physical core has a user or a pending job.
///
/// No host counts as emptier than `users_per_cpu_min`, the lower quartile of the best hosts. An empty host may be empty
/// only because it refuses logins.
pub(super) fn after_login(ranked: &RankedHost<'_>, users_per_cpu_min: u32, rng: &mut SeededRng) -> (bool, u32) {
    let users_per_cpu = (ranked.users_per_cpu + ranked.stray_tasks_per_cpu()).max(users_per_cpu_min);
    let ranked = RankedHost { users_per_cpu, ..*ranked };
    let cpus = ranked.cores.max(1);
    let users = ranked.users_per_cpu.saturating_mul(cpus);
    let pending = ranked.host.pending_hundredths.saturating_mul(USER / 100);

    // `users` and `pending` are totals for the host, in thousandths. Round their sum to the nearest whole core.
    let cores_in_use = users.saturating_add(pending).saturating_add(USER / 2) / USER;
    let is_full = cores_in_use >= physical_core_count(ranked.host, ranked.cores);
    // A full host's clock is ignored. Its extra half user favours the larger of such hosts.
    let present = if is_full { (users.min(COUNTED_USERS_MAX) + USER / 2) / cpus } else { ranked.occupancy() };

    // The new user counts as a random fraction, so that simultaneous logins choose different hosts. The fraction is
    // below one user, so that chance never outweighs a real one.
    //
    // Its distribution is roughly exponential, so that equally occupied hosts win in proportion to their CPUs. For a
    // uniform u from 0 to 0.9, u / (3 - 2 u) is close to the exponential -ln(1 - u) / 3, and needs no logarithm.
    let uniform = rng.number_below(USER as usize) as u32;
    let new_user = uniform * USER / (3 * USER - 2 * uniform);
    (is_full, present.saturating_add(pending.saturating_add(new_user) / cpus))
}

/// The occupancy that a host can expect if a DNS name points to it until the next update.
pub(super) fn after_publication(ranked: &RankedHost<'_>) -> u32 {
    ranked.occupancy() + ranked.stray_tasks_per_cpu() + USERS_PER_DNS_UPDATE * USER / ranked.cores.max(1)
}

fn users_per_cpu(ranked: &RankedHost<'_>) -> Option<u32> {
    (UserPresence::people(ranked.host)? * USER).checked_div(ranked.cores)
}

fn plausible_clock(host: &HostView) -> Option<u32> {
    Processor::max_mhz_of(host).filter(|mhz| PLAUSIBLE_MHZ.contains(mhz))
}

fn speed_class(mhz: u32, fastest: u32) -> u32 {
    let mut class = 0;
    let mut lowest_of_class = fastest * SIMILAR_CLOCK_PERCENT / 100;
    while mhz < lowest_of_class {
        class += 1;
        lowest_of_class = lowest_of_class * SIMILAR_CLOCK_PERCENT / 100;
    }
    class
}
