//! Who gets which GPUs of this host, until its figures show who computes there. Who goes there has its daemon ask this one, and this one
//! alone gives them out: two who saw the same free GPU in the gossip get two, or one of them goes elsewhere.
//!
//! Who waits is served in the order in which this host first heard of it. What the first one needs is kept for it, so that many
//! small wishes do not keep a large one waiting for ever. Nobody waits behind a wish that this host cannot fulfil.
//!
//! Who waits for more than GPUs (a quiet host, say) stands in line with a wish for nothing, until the host is as it wants it. Whoever comes later
//! waits until all before it have said whether they take it: a few seconds.
//!
//! Any member can ask and not come. What is kept for one and not used is charged to the host that asked, and who has used up its credit gets
//! nothing kept: it takes what is free, as who asks nobody.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::{Claim, ClaimAnswer, NodeId, Timestamp};

/// GPUs that nobody computes on after this are free again.
const HELD: Duration = Duration::from_secs(30);

/// A host that somebody goes to shows it by then, in the tasks that run.
const PLACE_HELD: Duration = Duration::from_secs(10);

/// Who waits asks every few seconds, and is forgotten after this.
const BID_MAX: Duration = Duration::from_secs(10);

/// Wishes that are remembered, at most, of one host and of all: as many people as wait for a machine.
const WISHES_PER_HOST: usize = 32;
const WISHES_MAX: usize = 256;

/// What may be kept for one host and not be used, in seconds of one GPU: half an hour at first, and then a quarter of one all the time.
const CREDIT_MAX: f64 = 1_800.0;
const CREDIT_PER_SECOND: f64 = 0.25;

/// What this host gives out, and to whom.
#[derive(Clone, Debug, Default)]
pub(crate) struct Grants {
    /// What there is, and what of it is free, by this host's own figures. Bits as in [`Claim::fitting`].
    all: u32,
    free: u32,
    given: Vec<HeldDevices>,
    /// In the order in which they were first heard of.
    bids: Vec<Bid>,
    /// What is kept for whom, since the last look.
    kept: Vec<(NodeId, u32)>,
    looked: Timestamp,
    credits: BTreeMap<NodeId, IdleCredit>,
}

#[derive(Clone, Copy, Debug)]
struct HeldDevices {
    by: NodeId,
    request: u64,
    devices: u32,
    until: Timestamp,
    /// The figures have shown that somebody computes there.
    is_used: bool,
}

#[derive(Clone, Copy, Debug)]
struct Bid {
    by: NodeId,
    claim: Claim,
    heard: Timestamp,
    /// Since when it would take what it is given.
    ready: Timestamp,
}

#[derive(Clone, Copy, Debug)]
struct IdleCredit {
    left: f64,
    at: Timestamp,
}

impl Grants {
    /// This host's figures say which GPUs there are, and which are free.
    pub fn see(&mut self, now: Timestamp, (all, free): (u32, u32)) {
        self.look(now);
        (self.all, self.free) = (all, free);
        for given in &mut self.given {
            given.is_used |= given.devices & all & !free != 0;
        }
    }

    /// What `by` gets.
    pub fn answer(&mut self, now: Timestamp, by: NodeId, claim: Claim) -> ClaimAnswer {
        self.look(now);
        let is_same = |other: NodeId, request: u64| other == by && request == claim.request;
        if claim.count == 0 {
            self.bids.retain(|bid| !is_same(bid.by, bid.claim.request));
            self.given.retain(|given| !is_same(given.by, given.request));
            return ClaimAnswer::Given(0);
        }
        if let Some(given) = self.given.iter().find(|given| is_same(given.by, given.request)) {
            return ClaimAnswer::Given(given.devices);
        }
        let there = self.all | Claim::PLACE;
        let is_in_line = claim.waits && claim.fitting == 0;
        let is_served = (claim.fitting & there).count_ones() >= u32::from(claim.count) || is_in_line;
        if !is_served || self.credit(now, by) <= 0.0 {
            return ClaimAnswer::Open;
        }
        let has_room = self.has_room(by);
        match self.bids.iter_mut().find(|bid| is_same(bid.by, bid.claim.request)) {
            Some(bid) => {
                let ready = if bid.claim.fitting == 0 { now } else { bid.ready };
                *bid = Bid { claim, heard: now, ready, ..*bid };
            }
            None if claim.waits && has_room => self.bids.push(Bid { by, claim, heard: now, ready: now }),
            None => {}
        }
        let ready = self.bids.iter().find(|bid| is_same(bid.by, bid.claim.request)).map(|bid| bid.ready);
        let mut free = self.unclaimed();
        let mut before = 0;
        for bid in self.bids.iter().take_while(|bid| !is_same(bid.by, bid.claim.request)) {
            // It may want it too, and has not been asked since.
            let may_take = bid.claim.fitting == 0 && ready.is_some_and(|ready| bid.heard < ready);
            free &= if may_take { 0 } else { !kept_for(bid.claim, free) };
            before += u32::from(may_take || is_in_line || bid.claim.fitting & claim.fitting != 0);
        }
        let devices = lowest(claim.fitting & free, claim.count);
        if is_in_line || devices.count_ones() < u32::from(claim.count) {
            self.keep();
            return ClaimAnswer::NotNow(before);
        }
        if self.given.len() >= WISHES_MAX {
            return ClaimAnswer::Open;
        }
        self.bids.retain(|bid| !is_same(bid.by, bid.claim.request));
        let until = now.after(if devices == Claim::PLACE { PLACE_HELD } else { HELD });
        self.given.push(HeldDevices { by, request: claim.request, devices, until, is_used: false });
        self.keep();
        ClaimAnswer::Given(devices)
    }

    /// What is free, and given to nobody.
    fn unclaimed(&self) -> u32 {
        self.given.iter().fold(self.free | Claim::PLACE, |free, given| free & !given.devices)
    }

    fn has_room(&self, by: NodeId) -> bool {
        self.bids.len() < WISHES_MAX && self.bids.iter().filter(|bid| bid.by == by).count() < WISHES_PER_HOST
    }

    /// Notes what is kept for those who wait.
    fn keep(&mut self) {
        let mut free = self.unclaimed();
        self.kept.clear();
        for bid in &self.bids {
            let kept = kept_for(bid.claim, free);
            free &= !kept;
            self.kept.push((bid.by, (kept & !Claim::PLACE).count_ones()));
        }
    }

    /// Time has passed: forgets who does not come and who waits no longer, and charges what was kept for nothing.
    fn look(&mut self, now: Timestamp) {
        let passed = now.since(self.looked).min(BID_MAX).as_secs_f64();
        self.looked = now;
        let kept = std::mem::take(&mut self.kept);
        let mut charges: Vec<(NodeId, f64)> =
            kept.into_iter().map(|(by, devices)| (by, f64::from(devices) * passed)).collect();
        self.given.retain(|given| {
            let is_over = given.until <= now;
            if is_over && !given.is_used && given.devices != Claim::PLACE {
                charges.push((given.by, f64::from(given.devices.count_ones()) * HELD.as_secs_f64()));
            }
            !is_over
        });
        for (by, seconds) in charges.into_iter().filter(|(_, seconds)| *seconds > 0.0) {
            let left = self.credit(now, by) - seconds;
            self.credits.insert(by, IdleCredit { left, at: now });
        }
        self.bids.retain(|bid| now.since(bid.heard) <= BID_MAX);
        self.keep();
        self.credits.retain(|_, credit| credit.at(now) < CREDIT_MAX);
    }

    fn credit(&self, now: Timestamp, by: NodeId) -> f64 {
        self.credits.get(&by).map_or(CREDIT_MAX, |credit| credit.at(now))
    }
}

impl IdleCredit {
    fn at(self, now: Timestamp) -> f64 {
        (self.left + now.since(self.at).as_secs_f64() * CREDIT_PER_SECOND).min(CREDIT_MAX)
    }
}

/// Of what is `free`, what a claim gets that is before others: all that it needs, or what there is of it so far.
fn kept_for(claim: Claim, free: u32) -> u32 {
    lowest(claim.fitting & free, claim.count)
}

/// The first `count` bits of `bits`, or all.
fn lowest(bits: u32, count: u8) -> u32 {
    (0..u32::BITS).map(|place| bits & (1 << place)).filter(|bit| *bit != 0).take(count.into()).sum()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn host(number: u8) -> NodeId {
        NodeId::from_bytes([number; 6])
    }

    fn at(seconds: u64) -> Timestamp {
        Timestamp::from_micros(1).after(Duration::from_secs(seconds))
    }

    fn wish(request: u64, count: u8) -> Claim {
        Claim { request, fitting: 0xffff, count, waits: false }
    }

    /// With four GPUs, of which these are free.
    fn with(free: u32) -> Grants {
        let mut grants = Grants::default();
        grants.see(at(0), (0b1111, free));
        grants
    }

    use ClaimAnswer::{Given as Got, NotNow, Open};

    #[test]
    fn two_who_want_the_last_gpu_do_not_both_get_it_and_who_asks_again_gets_the_same() {
        let mut grants = with(0b0100);
        assert_eq!(grants.answer(at(0), host(1), wish(1, 1)), Got(0b0100));
        assert_eq!(grants.answer(at(0), host(2), wish(2, 1)), NotNow(0));
        assert_eq!(grants.answer(at(1), host(1), wish(1, 1)), Got(0b0100));
        // Another one's number of a request is another request.
        assert_eq!(grants.answer(at(1), host(3), wish(1, 1)), NotNow(0));
        // The first one changes its mind.
        assert_eq!(grants.answer(at(2), host(1), wish(1, 1).given_up()), Got(0));
        assert_eq!(grants.answer(at(2), host(2), wish(2, 1)), Got(0b0100));
        // Nobody computes on it for half a minute: it is free again.
        assert_eq!(grants.answer(at(31), host(3), wish(3, 1)), NotNow(0));
        assert_eq!(grants.answer(at(32), host(3), wish(3, 1)), Got(0b0100));
        assert_eq!(grants.answer(at(32), host(3), wish(4, 5)), Open);
    }

    #[test]
    fn who_waits_longest_is_next_and_small_wishes_do_not_starve_a_large_one() {
        let mut grants = with(0b0011);
        let waiting = |request, count| Claim { waits: true, ..wish(request, count) };
        assert_eq!(grants.answer(at(0), host(1), waiting(1, 3)), NotNow(0));
        assert_eq!(grants.answer(at(1), host(2), waiting(2, 1)), NotNow(1));
        assert_eq!(grants.answer(at(1), host(3), wish(3, 1)), NotNow(2));
        grants.see(at(2), (0b1111, 0b0111));
        assert_eq!(grants.answer(at(3), host(2), waiting(2, 1)), NotNow(1));
        assert_eq!(grants.answer(at(3), host(1), waiting(1, 3)), Got(0b0111));
        grants.see(at(4), (0b1111, 0b1000));
        assert_eq!(grants.answer(at(5), host(3), wish(3, 1)), NotNow(1));
        assert_eq!(grants.answer(at(6), host(2), waiting(2, 1)), Got(0b1000));
        // Whoever waits no longer keeps nobody.
        let mut grants = with(0b0011);
        assert_eq!(grants.answer(at(0), host(1), waiting(1, 3)), NotNow(0));
        assert_eq!(grants.answer(at(11), host(2), wish(2, 1)), Got(0b0001));
    }

    #[test]
    fn a_place_is_for_one_at_a_time() {
        let mut grants = with(0);
        let place = |request| Claim { fitting: Claim::PLACE, waits: true, ..wish(request, 1) };
        assert_eq!(grants.answer(at(0), host(1), place(1)), Got(Claim::PLACE));
        assert_eq!(grants.answer(at(1), host(2), place(2)), NotNow(0));
        assert_eq!(grants.answer(at(10), host(2), place(2)), Got(Claim::PLACE));
    }

    #[test]
    fn who_waits_for_a_quiet_host_takes_it_before_those_who_came_later() {
        let mut grants = with(0);
        let place = |request| Claim { fitting: Claim::PLACE, waits: true, ..wish(request, 1) };
        let in_line = |request| Claim { fitting: 0, ..place(request) };
        assert_eq!(grants.answer(at(0), host(1), in_line(1)), NotNow(0));
        assert_eq!(grants.answer(at(1), host(2), in_line(2)), NotNow(1));
        // It has become quiet, and the second sees it first.
        assert_eq!(grants.answer(at(4), host(2), place(2)), NotNow(1));
        assert_eq!(grants.answer(at(5), host(1), place(1)), Got(Claim::PLACE));
        assert_eq!(grants.answer(at(7), host(2), place(2)), NotNow(0));
        // The next one that is before it wants another host, and says so.
        assert_eq!(grants.answer(at(8), host(3), in_line(3)), NotNow(1));
        assert_eq!(grants.answer(at(16), host(2), place(2)), Got(Claim::PLACE));
        assert_eq!(grants.answer(at(16), host(4), place(4)), NotNow(1));
        assert_eq!(grants.answer(at(17), host(3), in_line(3)), NotNow(0));
        assert_eq!(grants.answer(at(26), host(4), place(4)), Got(Claim::PLACE));
    }

    #[test]
    fn who_asks_and_does_not_come_keeps_a_quarter_of_a_gpu_at_most() {
        let mut grants = with(0b1111);
        // Each second a new wish for all, for a day, beside one who wants a GPU now and then.
        let (mut idle, mut served) = (0, 0);
        for second in 0..86_400 {
            if let Got(devices) = grants.answer(at(second), host(1), wish(second, 4)) {
                idle += u64::from(devices.count_ones()) * 30;
            }
            if second % 40 == 7 {
                let request = Claim { waits: true, ..wish(second, 1) };
                served += u64::from(grants.answer(at(second), host(2), request) == Got(1));
                grants.answer(at(second), host(2), request.given_up());
            }
        }
        assert!(idle <= 1_800 + 86_400 / 4 + 240, "{idle}");
        assert!(served > 1_900, "{served} of 2,160");
    }

    proptest! {
        /// Whatever is asked, in whatever order: no GPU is given to two while it is held, and none that is not free.
        #[test]
        fn nothing_is_given_twice(steps in proptest::collection::vec(
            (0..3_u64, 1..5_u8, 0..40_u64, 0..5_u8, any::<bool>(), 0..16_u32), 1..60,
        )) {
            let (mut grants, mut now, mut free) = (with(0b1111), 0, 0b1111);
            let mut held: BTreeMap<(NodeId, u64), (u32, u64)> = BTreeMap::new();
            for (pause, by, request, count, waits, seen) in steps {
                now += pause;
                if request == 0 {
                    free = seen;
                    grants.see(at(now), (0b1111, free));
                }
                let answer = grants.answer(at(now), host(by), Claim { waits, ..wish(request, count) });
                held.retain(|_, (_, until)| *until > now);
                if count == 0 {
                    held.remove(&(host(by), request));
                } else if let Got(devices) = answer {
                    let others = held.iter().filter(|(who, _)| **who != (host(by), request));
                    prop_assert_eq!(others.fold(0, |sum, (_, (others, _))| sum | others) & devices, 0);
                    prop_assert!(held.contains_key(&(host(by), request)) || devices & !free == 0);
                    held.entry((host(by), request)).or_insert((devices, now + 30));
                }
            }
        }
    }
}
