use super::*;

fn two_host_probe(user: &str, number: u32) -> TestJob {
    job(user, number, 1).on_two_hosts().with(|details| details.intent.is_probe = true)
}

/// Ada's job 0 holds one GPU, and the others are free.
fn ledger_with_long_job() -> ReservationLedger {
    let mut ledger = ledger_with_free_gpus(0b1111);
    assert!(job("ada", 0, 1).start(&mut ledger, 0));
    ledger
}

#[test]
fn only_the_chosen_host_sets_gpus_aside() {
    let mut ledger = ledger_with_long_job();
    assert_eq!(job("bob", 1, 4).ask(&mut ledger, 0).1.shortfall, Some(25));
    assert_eq!(ledger.set_aside_gpus(), 0);
    assert_eq!(ledger.submit_claim(0, 3, claim(8, 1)), Given(0b0010));
}

#[test]
fn small_requests_do_not_overtake_a_large_one() {
    let mut ledger = full_ledger();
    let (small_job, large_job) = (job("ada", 10, 1), job("bob", 11, 3).setting_aside());
    for (number, set_aside) in [(0, 0), (1, 0b001), (2, 0b011)] {
        assert!(!large_job.start(&mut ledger, 1) && !small_job.start(&mut ledger, 1));
        assert_eq!(ledger.set_aside_gpus(), set_aside);
        job("ada", number, 1).end(&mut ledger, 1);
    }
    assert!(!small_job.start(&mut ledger, 2) && large_job.start(&mut ledger, 2));
}

#[test]
fn unreserved_work_prevents_setting_aside() {
    let mut ledger = ledger_with_free_gpus(0b0111);
    assert!(job("ada", 0, 1).start(&mut ledger, 0));
    assert_eq!(job("bob", 1, 4).setting_aside().ask(&mut ledger, 0).1.shortfall, None);
    assert!(matches!(ledger.submit_claim(0, 2, queued_claim(9, 4)), NotNow(_)));
    assert_eq!(ledger.set_aside_gpus(), 0);
    assert!(job("ada", 2, 1).start(&mut ledger, 0));
    // The end of Ada's jobs frees enough for a smaller request.
    assert!(job("bob", 3, 3).setting_aside().ask(&mut ledger, 0).1.shortfall.is_some());
    assert_eq!(ledger.set_aside_gpus(), 0b0100);
}

#[test]
fn released_gpu_gets_time_to_become_idle() {
    let mut ledger = ledger_with_long_job();
    ledger.record_gpu_sample(at_seconds(0), (0b1111, 0b1110));
    job("ada", 0, 1).end(&mut ledger, 1);
    for (second, set_aside) in [(1, 0b1110), (30, 0b1110), (31, 0)] {
        job("bob", 1, 4).setting_aside().ask(&mut ledger, second);
        assert_eq!(ledger.set_aside_gpus(), set_aside, "{second}");
    }
}

#[test]
fn set_aside_gpus_are_released_if_claims_stop() {
    let mut ledger = ledger_with_long_job();
    job("bob", 1, 4).setting_aside().ask(&mut ledger, 0);
    assert_eq!(job("ada", 2, 1).reason(&mut ledger, 120), Some(WaitReason::SetAside));
    assert!(job("ada", 2, 1).start(&mut ledger, 121));
}

#[test]
fn host_backs_off_exponentially_from_setting_gpus_aside() {
    let mut ledger = ledger_with_long_job();
    let mut changes = Vec::new();
    for hour in 0..200 {
        let was_set_aside = ledger.set_aside_gpus() != 0;
        for (number, user) in [(1, "bob"), (2, "cat")] {
            let shortfall = job(user, number, 4).setting_aside().ask(&mut ledger, 0).1.shortfall;
            assert!(number == 2 || shortfall.is_some() == (ledger.set_aside_gpus() != 0));
        }
        ledger.fast_forward(HOUR);
        changes.extend((was_set_aside != (ledger.set_aside_gpus() != 0)).then_some(hour + 1));
    }
    assert_eq!(changes, [1, 12, 36, 60, 108, 156]);
}

#[test]
fn gpus_are_set_aside_again_when_blocking_job_ends() {
    let mut ledger = ledger_with_long_job();
    let large_job = job("bob", 1, 4).setting_aside();
    large_job.ask(&mut ledger, 0);
    ledger.fast_forward(12 * HOUR);
    assert!(job("ada", 2, 1).start(&mut ledger, 0));
    job("ada", 0, 1).end(&mut ledger, 1);
    assert_eq!(ledger.set_aside_gpus(), 0b1101);
}

#[test]
fn nothing_is_set_aside_unasked() {
    let mut ledger = ledger_with_long_job();
    assert_eq!(job("bob", 1, 4).ask(&mut ledger, 0).0, NotNow(0));
    assert_eq!(ledger.set_aside_gpus(), 0);
}

#[test]
fn start_refunds_its_idle_time() {
    let mut ledger = ledger_with_long_job();
    let large_job = job("bob", 1, 4).setting_aside();
    large_job.ask(&mut ledger, 0);
    ledger.fast_forward(11 * HOUR);
    job("ada", 0, 1).end(&mut ledger, 0);
    assert!(large_job.start(&mut ledger, 0));
    large_job.end(&mut ledger, 0);

    assert!(job("ada", 2, 1).start(&mut ledger, 0));
    job("bob", 3, 4).setting_aside().ask(&mut ledger, 0);
    ledger.fast_forward(11 * HOUR);
    assert_eq!(ledger.set_aside_gpus(), 0b1110);
}

#[test]
fn request_at_user_limit_is_not_overtaken() {
    for (has_chosen_host, is_overtaken) in [(true, false), (false, true)] {
        let mut ledger = ledger_with_long_job();
        ledger.set_limits(HostLimits { max_gpus_per_user: Some(2), ..HostLimits::default() });
        let large_job = job("ada", 1, 2).with(|details| details.intent.set_aside = has_chosen_host);
        assert_eq!(large_job.reason(&mut ledger, 0), Some(WaitReason::UserLimit));
        assert_eq!(job("ada", 2, 1).start(&mut ledger, 0), is_overtaken);
    }
}

#[test]
fn host_stops_setting_gpus_aside_after_timeout() {
    let mut ledger = full_ledger();
    let large_job = job("bob", 10, 4).setting_aside();
    assert!(large_job.ask(&mut ledger, 0).1.shortfall.is_some());
    ledger.fast_forward(12 * HOUR);
    assert_eq!(large_job.ask(&mut ledger, 1).1.shortfall, None);
    assert!(job("bob", 10, 4).ask(&mut ledger, 2).1.shortfall.is_some());
}

#[test]
fn dry_run_claim_sets_gpu_aside_without_granting_it() {
    let mut ledger = ledger_with_free_gpus(1);
    let (answer, details) = two_host_probe("bob", 1).setting_aside().ask(&mut ledger, 0);
    assert_eq!((answer, details.shortfall), (NotNow(0), Some(0)));
    assert_eq!((ledger.set_aside_gpus(), ledger.reservations().count()), (1, 0));
    assert_eq!(ledger.take_waiters_to_wake(at_seconds(0)), []);
}

#[test]
fn dry_run_claim_blocks_gpu_for_five_seconds() {
    let mut ledger = ledger_with_free_gpus(1);
    for (second, is_released) in [(0, false), (5, false), (6, true)] {
        two_host_probe("bob", 1).ask(&mut ledger, second);
        assert_eq!(job("ada", 2, 1).start(&mut ledger, second), is_released);
    }
}

#[test]
fn gpu_stays_set_aside_for_waiting_multi_host_job() {
    let mut ledger = ledger_with_free_gpus(1);
    let two_host_job = job("bob", 1, 1).on_two_hosts();
    assert_eq!(two_host_job.ask(&mut ledger, 0).0, Given(1));
    let claim = Claim { waits: true, ..two_host_job.claim.cancellation() };
    TestJob { claim, ..two_host_probe("bob", 1).setting_aside() }.ask(&mut ledger, 0);
    assert_eq!(job("bob", 2, 1).reason(&mut ledger, 1), Some(WaitReason::SetAside));
}

#[test]
fn multi_host_request_order_ignores_local_usage_history() {
    for past_user in ["ada", "bob"] {
        let mut ledger = ledger_with_free_gpus(1);
        assert!(job(past_user, 0, 1).start(&mut ledger, 0));
        let (first, second) = (two_host_probe("ada", 1).setting_aside(), two_host_probe("bob", 2).setting_aside());
        second.ask(&mut ledger, 1);
        first.ask(&mut ledger, 1);
        job(past_user, 0, 1).end(&mut ledger, 2);
        assert_eq!(second.reason(&mut ledger, 2), Some(WaitReason::SetAside));
        assert_eq!(first.ask(&mut ledger, 2).1.shortfall, Some(0));
    }
}

#[test]
fn unrestored_job_is_not_unreserved_work() {
    let mut ledger = ReservationLedger::new(at_seconds(0));
    ledger.record_gpu_sample(at_seconds(0), (0b1111, 0b1110));
    for (second, set_aside) in [(0, 0b1110), (5, 0)] {
        job("bob", 1, 4).setting_aside().ask(&mut ledger, second);
        assert_eq!(ledger.set_aside_gpus(), set_aside, "{second}");
    }
}
