//! Puts the clearly faster hosts of each tie first.
//!
//! The maximum clock is a rough measure, so it only breaks ties, and similar clocks count as equal.

use std::ops::RangeInclusive;

use super::policy::Policy;
use super::rank::{RankedHost, Ranking};
use super::ties::{TieThresholds, median_cores};
use crate::facts::Processor;
use crate::model::{HostState, HostView};

/// Firmware and hypervisors sometimes report clocks that no CPU in a lab has.
const PLAUSIBLE_MHZ: RangeInclusive<u32> = 800..=6_500;

/// A clock of at least this share of another counts as equally fast.
const SIMILAR_CLOCK_PERCENT: u32 = 85;

/// Each tie costs a pass over the hosts. With the default tolerance, later ones contain only overloaded hosts.
const REORDERED_TIES_MAX: usize = 12;

impl Ranking<'_> {
    /// Reorders tied hosts by speed. Equally fast ones keep their random order.
    pub fn prefer_faster_hosts(&mut self, policy: &Policy) {
        let clocks = self.preferred().iter().filter_map(|ranked| plausible_clock(ranked.host));
        let (slowest, fastest) = clocks.fold((u32::MAX, 0), |(min, max), mhz| (mhz.min(min), mhz.max(max)));
        if !policy.weighs_expected_load() || speed_class(slowest, fastest) == 0 {
            return;
        }

        let median_core_count = median_cores(self.eligible.iter().map(|ranked| ranked.cores));
        let mut remaining = self.preferred().to_vec();
        let mut order = Vec::with_capacity(remaining.len());
        for _ in 0..REORDERED_TIES_MAX {
            let Some(best) = remaining.iter().min_by(|a, b| a.cost.total().total_cmp(&b.cost.total())) else { break };
            let thresholds = TieThresholds::new(best, policy.tie_tolerance(), median_core_count);

            let tie_start = order.len();
            order.extend(remaining.extract_if(.., |ranked| thresholds.is_tied(ranked)));
            sort_by_speed(&mut order[tie_start..]);
        }

        order.extend(remaining);
        self.eligible[..order.len()].copy_from_slice(&order);
    }
}

fn sort_by_speed(tie: &mut [RankedHost<'_>]) {
    let fastest = tie.iter().filter_map(|ranked| plausible_clock(ranked.host)).max().unwrap_or(0);
    tie.sort_by_cached_key(|ranked| {
        let mhz = plausible_clock(ranked.host).unwrap_or(fastest);
        (ranked.host.state == HostState::Late, speed_class(mhz, fastest))
    });
}

fn plausible_clock(host: &HostView) -> Option<u32> {
    Processor::max_mhz_of(host).filter(|mhz| PLAUSIBLE_MHZ.contains(mhz))
}

/// 0 for a clock that is similar to the fastest, and one more for each further step down.
fn speed_class(mhz: u32, fastest: u32) -> u8 {
    let mut class = 0;
    let mut lowest_of_class = fastest * SIMILAR_CLOCK_PERCENT / 100;
    while mhz < lowest_of_class {
        class += 1;
        lowest_of_class = lowest_of_class * SIMILAR_CLOCK_PERCENT / 100;
    }
    class
}
