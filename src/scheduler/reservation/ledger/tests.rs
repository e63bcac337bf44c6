use std::collections::BTreeMap;

use ClaimAnswer::{Given, NotNow};
use proptest::prelude::*;

use super::*;

fn at(seconds: u64) -> Timestamp {
    Timestamp::from_micros(100_000_000).after(Duration::from_secs(seconds))
}

/// The claim of an older client.
fn claim(request: u64, count: u8) -> Claim {
    Claim { request, fitting: 0xffff, count, waits: false }
}

fn queued(request: u64, count: u8) -> Claim {
    Claim { waits: true, ..claim(request, count) }
}

fn id(waiter: u32) -> RequestId {
    RequestId { expects_holder: true, waiter, attempt: 0 }
}

fn job(waiter: u32) -> Claim {
    queued(id(waiter).encode(), 1)
}

/// A long-running host with four GPUs.
fn with(free: u32) -> Ledger {
    let mut ledger = Ledger::new(Timestamp::from_micros(0));
    ledger.observe(at(0), (0b1111, free));
    ledger
}

impl Ledger {
    /// Answers on a fresh sample.
    fn ask(&mut self, second: u64, host: u64, claim: Claim) -> ClaimAnswer {
        self.observe(at(second), (self.all, self.free));
        self.answer(at(second), NodeId::from_u64(host), claim)
    }

    /// The holder's process id equals `waiter`.
    fn arrive(&mut self, second: u64, waiter: u32, running_on: u32) -> HoldAnswer {
        let (host, request) = (NodeId::from_u64(0), id(waiter).encode());
        let hold = Hold { host, request, fitting: 0xffff, count: 1, running_on, age_seconds: 0 };
        self.hold(at(second), hold, Owner { uid: 1000, pid: Some(waiter), name: None })
    }
}

fn held(devices: u32) -> HoldAnswer {
    HoldAnswer::Held { devices, idle_seconds: 0 }
}

#[test]
fn unheld_grant_is_exclusive_for_30_seconds() {
    let mut ledger = with(0b0100);
    assert_eq!(ledger.ask(0, 1, claim(1, 1)), Given(0b0100));
    assert_eq!(ledger.ask(0, 2, claim(2, 1)), NotNow(0));
    assert_eq!(ledger.ask(1, 1, claim(1, 1)), Given(0b0100));
    assert_eq!(ledger.ask(1, 3, claim(1, 1)), NotNow(0));
    assert_eq!(ledger.ask(2, 1, claim(1, 1).given_up()), Given(0));
    assert_eq!(ledger.ask(2, 2, claim(2, 1)), Given(0b0100));
    assert_eq!(ledger.ask(31, 3, claim(3, 1)), NotNow(0));
    assert_eq!(ledger.ask(32, 3, claim(3, 1)), Given(0b0100));
}

#[test]
fn impossible_request_blocks_no_one() {
    let mut ledger = with(0b1111);
    assert_eq!(ledger.ask(0, 1, queued(1, 5)), NotNow(0));
    assert_eq!(ledger.ask(0, 2, claim(2, 1)), Given(1));
}

#[test]
fn large_request_is_not_overtaken() {
    let mut ledger = with(0b0011);
    assert_eq!(ledger.ask(0, 1, queued(1, 3)), NotNow(0));
    assert_eq!(ledger.ask(1, 2, queued(2, 1)), NotNow(1));
    assert_eq!(ledger.ask(1, 3, claim(3, 1)), NotNow(2));
    ledger.free = 0b0111;
    assert_eq!(ledger.ask(3, 2, queued(2, 1)), NotNow(1));
    assert_eq!(ledger.ask(3, 1, queued(1, 3)), Given(0b0111));
    ledger.free = 0b1000;
    assert_eq!(ledger.ask(5, 3, claim(3, 1)), NotNow(1));
    assert_eq!(ledger.ask(6, 2, queued(2, 1)), Given(0b1000));
}

#[test]
fn silent_waiter_is_skipped_but_keeps_its_position() {
    let mut ledger = with(0b0001);
    assert_eq!(ledger.ask(0, 1, queued(1, 3)), NotNow(0));
    assert_eq!(ledger.ask(11, 2, claim(2, 1)), Given(1));
    assert_eq!(ledger.ask(20, 2, queued(3, 1)), NotNow(0));
    assert_eq!(ledger.ask(21, 1, queued(1, 3)), NotNow(0));
    assert_eq!(ledger.ask(21, 2, queued(3, 1)), NotNow(1));
}

#[test]
fn quiet_host_goes_to_the_earliest_waiter() {
    let mut ledger = with(0);
    let place = |request| Claim { fitting: Claim::PLACE, ..queued(request, 1) };
    let empty = |request| Claim { fitting: 0, ..place(request) };
    assert_eq!(ledger.ask(0, 1, empty(1)), NotNow(0));
    assert_eq!(ledger.ask(1, 2, empty(2)), NotNow(1));
    assert_eq!(ledger.ask(4, 2, place(2)), NotNow(1));
    assert_eq!(ledger.ask(5, 1, place(1)), Given(Claim::PLACE));
    assert_eq!(ledger.ask(7, 2, place(2)), NotNow(0));
    assert_eq!(ledger.ask(8, 3, empty(3)), NotNow(1));
    assert_eq!(ledger.ask(16, 2, place(2)), Given(Claim::PLACE));
    assert_eq!(ledger.ask(16, 4, place(4)), NotNow(1));
    assert_eq!(ledger.ask(17, 3, empty(3)), NotNow(0));
    assert_eq!(ledger.ask(26, 4, place(4)), Given(Claim::PLACE));
}

#[test]
fn reservation_lasts_until_its_holder_dies() {
    let mut ledger = with(1);
    assert_eq!(ledger.ask(0, 1, job(1)), Given(1));
    assert_eq!(ledger.ask(110, 2, job(2)), NotNow(0), "a password prompt");
    assert_eq!(ledger.arrive(110, 1, 0), held(1));
    ledger.ask(111, 1, job(1).given_up());
    ledger.release(at(111), job(1).request, 1001);
    ledger.reap(at(9_000), |_| true);
    assert_eq!(ledger.ask(9_000, 2, job(2)), NotNow(0));
    ledger.reap(at(9_001), |_| false);
    assert!(ledger.take_sample_request());
    assert_eq!(ledger.take_wake_ups(at(9_001)), [(NodeId::from_u64(2), id(2))]);
    assert_eq!(ledger.ask(9_001, 2, job(2)), Given(1));
}

#[test]
fn late_holder_reserves_again_or_fails() {
    for (free, expected) in [(0b01, HoldAnswer::Unavailable), (0b11, held(0b10))] {
        let mut ledger = with(free);
        assert_eq!(ledger.ask(0, 1, job(1)), Given(1));
        assert_eq!(ledger.ask(121, 2, job(2)), Given(1));
        assert_eq!(ledger.arrive(122, 1, 0), expected);
    }
}

#[test]
fn restart_waits_for_holders() {
    let mut ledger = Ledger::new(at(0));
    ledger.observe(at(0), (0b11, 0b11));
    assert_eq!(ledger.ask(0, 1, claim(1, 1)), NotNow(0));
    assert_eq!(ledger.ask(0, 1, job(2)), NotNow(SETTLING));
    assert_eq!(ledger.arrive(1, 3, 0), HoldAnswer::Settling);
    assert_eq!(ledger.arrive(4, 1, 0b01), held(0b01));
    assert_eq!(ledger.ask(5, 1, job(2)), Given(0b10));
}

#[test]
fn grant_needs_a_fresh_sample() {
    let mut ledger = with(0b11);
    assert_eq!(ledger.answer(at(6), NodeId::from_u64(1), job(1)), NotNow(SETTLING));
    assert!(ledger.take_sample_request());
    ledger.free = 0b10;
    assert_eq!(ledger.ask(6, 1, job(1)), Given(0b10));
}

#[test]
fn idle_time_counts_sampled_time_since_last_use() {
    let mut ledger = with(1);
    ledger.arrive(0, 1, 0);
    ledger.observe(at(50), (1, 0));
    ledger.observe(at(70), (1, 1));
    assert_eq!(ledger.arrive(500, 1, 1), HoldAnswer::Held { devices: 1, idle_seconds: 20 });
}

#[test]
fn long_wait_keeps_position_and_exclusivity() {
    let mut ledger = with(0b0111);
    for second in 0..7_200 {
        assert_eq!(ledger.ask(second, 1, queued(1, 4)), NotNow(0));
        assert_eq!(ledger.ask(second, 2, queued(2, 4)), NotNow(1));
    }
    ledger.free = 0b1111;
    assert_eq!(ledger.ask(7_200, 2, queued(2, 4)), NotNow(1));
    assert_eq!(ledger.ask(7_200, 1, queued(1, 4)), Given(0b1111));
}

#[test]
fn early_release_spends_credit() {
    let mut ledger = with(0b1111);
    for round in 0..20 {
        assert_eq!(ledger.ask(round * 29, 1, claim(round, 4)), Given(0b1111));
        ledger.ask(round * 29 + 29, 1, claim(round, 4).given_up());
    }
    ledger.free = 0b0111;
    assert_eq!(ledger.ask(580, 1, queued(30, 4)), NotNow(0));
    assert_eq!(ledger.ask(580, 2, claim(31, 1)), Given(0b001), "nothing is set aside");
    assert_eq!(ledger.ask(580, 1, job(1)), Given(0b010));
    assert_eq!(ledger.ask(580, 1, claim(32, 1)), NotNow(1), "one unclaimed grant at a time");
    ledger.arrive(580, 1, 0);
    assert_eq!(ledger.ask(580, 1, claim(32, 1)), Given(0b100));
}

#[test]
fn held_grants_cost_no_credit() {
    let mut ledger = with(1);
    for waiter in 0..300 {
        let second = u64::from(waiter) * 30;
        assert_eq!(ledger.ask(second, 1, job(waiter)), Given(1));
        ledger.arrive(second + 20, waiter, 0);
        ledger.release(at(second + 30), job(waiter).request, 1000);
    }
    assert!(!ledger.credits.is_spent(at(9_000), NodeId::from_u64(1)));
}

proptest! {
    #[test]
    fn nothing_is_granted_twice(steps in proptest::collection::vec(
        (0..3_u64, 1..5_u64, 0..40_u64, 0..5_u8, any::<bool>(), 0..16_u32), 1..60,
    )) {
        let (mut ledger, mut now) = (with(0b1111), 0);
        let mut granted: BTreeMap<(u64, u64), (u32, u64)> = BTreeMap::new();
        for (pause, by, request, count, waits, seen) in steps {
            now += pause;
            if request == 0 {
                ledger.free = seen;
            }
            let answer = ledger.ask(now, by, Claim { waits, ..claim(request, count) });
            prop_assert_ne!(answer, ClaimAnswer::Open);
            granted.retain(|_, (_, until)| *until > now);
            if count == 0 {
                granted.remove(&(by, request));
            } else if let Given(devices) = answer {
                let others = granted.iter().filter(|(who, _)| **who != (by, request));
                prop_assert_eq!(others.fold(0, |sum, (_, (others, _))| sum | others) & devices, 0);
                prop_assert!(granted.contains_key(&(by, request)) || devices & !ledger.free == 0);
                granted.entry((by, request)).or_insert((devices, now + 30));
            }
        }
    }
}
