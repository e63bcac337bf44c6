use super::super::queue::{WAITERS_MAX, WAITERS_PER_USER_MAX};
use super::*;

#[test]
fn released_gpu_goes_to_user_with_least_usage() {
    let mut ledger = full_ledger();
    let (heavy_user_job, new_user_job) = (job("ada", 10, 1), job("bob", 11, 1));
    assert_eq!(heavy_user_job.reason(&mut ledger, 1), Some(WaitReason::Gpus));
    assert_eq!(new_user_job.ask(&mut ledger, 2).0, NotNow(0));
    job("ada", 0, 1).end(&mut ledger, 3);
    assert_eq!(heavy_user_job.reason(&mut ledger, 3), Some(WaitReason::EarlierJobs));
    assert!(new_user_job.start(&mut ledger, 3));
}

#[test]
fn requests_of_one_user_are_served_oldest_first() {
    let mut ledger = full_ledger();
    let (older, newer) = (job("ada", 10, 1), job("ada", 11, 1));
    assert!(!newer.start(&mut ledger, 1) && !older.start(&mut ledger, 2));
    job("ada", 0, 1).end(&mut ledger, 3);
    assert!(!newer.start(&mut ledger, 3) && older.start(&mut ledger, 3));
}

/// A job that was submitted in second `submitted`, and is dated second `date`.
fn dated(user: &str, submitted: u32, date: u64) -> TestJob {
    job(user, submitted, 1).with(|details| {
        details.submitted_unix_micros = (1_800_000_000 + u64::from(submitted)) * 1_000_000;
        details.order = ClaimOrder::SingleHost { date_unix_seconds: 1_800_000_000 + date };
    })
}

/// An interactive request that was submitted and had its first turn in `second`.
fn shell(user: &str, second: u32) -> TestJob {
    let first_turn_unix_seconds = 1_800_000_000 + u64::from(second);
    dated(user, second, 0).with(|details| details.order = ClaimOrder::Interactive { first_turn_unix_seconds })
}

/// Queues the jobs in reverse at a host on which only Ada has a share.
#[track_caller]
fn assert_served_in_order(jobs: &[TestJob]) {
    let mut ledger = full_ledger();
    assert!(jobs.iter().rev().all(|job| !job.start(&mut ledger, 1)));
    let answers: Vec<_> = jobs.iter().map(|job| job.ask(&mut ledger, 2).0).collect();
    assert_eq!(answers, (0..jobs.len() as u32).map(NotNow).collect::<Vec<_>>());
}

#[test]
fn dates_break_ties_of_share() {
    assert_served_in_order(&[dated("cat", 20, 20), dated("bob", 11, 30), dated("dan", 12, 30), dated("ada", 10, 10)]);
}

#[test]
fn dates_keep_each_users_order() {
    assert_served_in_order(&[dated("cat", 25, 25), dated("bob", 10, 30), dated("bob", 20, 20), dated("bob", 21, 40)]);
}

#[test]
fn interactive_request_takes_its_users_date() {
    assert_served_in_order(&[dated("cat", 20, 20), shell("bob", 50), dated("bob", 10, 30), dated("dan", 40, 40)]);
}

#[test]
fn dates_keep_multi_host_order() {
    let ranks = |user, submitted, turn| dated(user, submitted, turn).on_two_hosts();
    // Bob's single job dates his ranks at 60, but they had their turn before Cat's, which are dated by submission.
    let jobs = [ranks("bob", 11, 11), ranks("cat", 20, 50), dated("dan", 30, 30), dated("bob", 10, 60)];
    assert_served_in_order(&jobs);
}

#[test]
fn fair_share_usage_has_one_day_half_life() {
    let mut ledger = full_ledger();
    let day = 24 * 3_600;
    (0..4).for_each(|number| job("ada", number, 1).end(&mut ledger, day));
    let mut fast_forwarded_ledger = ledger.clone();
    fast_forwarded_ledger.fast_forward(24 * HOUR);
    for minute in 1..=24 * 60 {
        ledger.end_dead_reservations(at_seconds(day + minute * 60), |_| true);
    }
    for ledger in [ledger, fast_forwarded_ledger] {
        let shares: Vec<_> = ledger.user_shares().collect();
        assert!(matches!(shares[..], [("ada", share)] if (share - 0.25).abs() < 1e-6), "{shares:?}");
    }
}

#[test]
fn even_brief_gpu_usage_lowers_user_priority() {
    let mut ledger = ledger_with_free_gpus(1);
    let (running, heavy_user_job, new_user_job) = (job("ada", 0, 1), job("ada", 1, 1), job("bob", 2, 1));
    assert!(
        running.start(&mut ledger, 0) && !heavy_user_job.start(&mut ledger, 0) && !new_user_job.start(&mut ledger, 0)
    );
    running.end(&mut ledger, 1);
    assert!(!heavy_user_job.start(&mut ledger, 2) && new_user_job.start(&mut ledger, 2));
}

#[test]
fn usage_is_charged_to_both_submitter_and_login_account() {
    let mut ledger = ledger_with_free_gpus(0b1111);
    assert_eq!(job("ada", 1, 2).ask(&mut ledger, 0).0, Given(0b11));
    job("shared", 1, 2).hold(&mut ledger, 0, 0, 0);
    assert_eq!(ledger.user_shares().collect::<Vec<_>>(), [("ada", 0.5), ("shared", 0.5)]);
}

#[test]
fn queue_limits_leave_room_for_other_users() {
    let mut ledger = full_ledger();
    let mut numbers = 10..;
    for (index, user) in ["ada", "bob", "cat", "dan"].into_iter().enumerate() {
        for number in numbers.by_ref().take(WAITERS_PER_USER_MAX + 2) {
            let TestJob { claim, details, .. } = job(user, number, 1);
            ledger.queue.enqueue(at_seconds(0), &request::Request::new(LOGIN_HOST, claim, &details), true);
        }
        assert_eq!(ledger.waiting_count(), (index + 1) * WAITERS_PER_USER_MAX);
    }
    let new_user_job = job("eve", 5, 1);
    assert!(!new_user_job.start(&mut ledger, 0));
    assert_eq!(ledger.waiting_count(), WAITERS_MAX);
    job("ada", 0, 1).end(&mut ledger, 1);
    assert_eq!(ledger.take_waiters_to_wake(at_seconds(1)), [(LOGIN_HOST, request_id(5))]);
}

#[test]
fn waiting_count_includes_requests_queued_on_submitting_host() {
    let mut ledger = full_ledger();
    job("ada", 10, 1).ask(&mut ledger, 0);
    job("ada", 11, 1).with(|details| details.followers = 998).ask(&mut ledger, 0);
    assert_eq!(ledger.waiting_count(), 1_000);
}

#[test]
fn gpu_limit_applies_to_each_user() {
    let mut ledger = ledger_with_free_gpus(0b1111);
    ledger.set_limits(HostLimits { max_gpus_per_user: Some(2), ..HostLimits::default() });
    assert_eq!(job("cat", 0, 3).setting_aside().reason(&mut ledger, 0), Some(WaitReason::UserLimit));
    assert!(job("ada", 1, 2).start(&mut ledger, 0));
    assert_eq!(job("ada", 2, 1).reason(&mut ledger, 0), Some(WaitReason::UserLimit));
    assert_eq!(job("ada", 3, 1).hold(&mut ledger, 0, 0, 0), HoldReservationAnswer::Unavailable);
    assert!(job("bob", 4, 2).start(&mut ledger, 0));
    job("ada", 1, 2).end(&mut ledger, 1);
    assert!(job("ada", 2, 1).start(&mut ledger, 1));
}

#[test]
fn job_exceeding_max_job_time_is_refused() {
    let mut ledger = ledger_with_free_gpus(0b1111);
    ledger.set_limits(HostLimits { max_job_time_seconds: Some(60), ..HostLimits::default() });
    for (number, limit, starts) in [(1, Some(61), false), (2, Some(60), true), (3, None, true)] {
        assert_eq!(
            job("ada", number, 1).with(|details| details.time_limit_seconds = limit).start(&mut ledger, 0),
            starts
        );
    }
}

#[test]
fn throttled_user_waits_for_own_earlier_jobs() {
    let mut ledger = ledger_with_free_gpus(0b1111);
    for number in 0..5 {
        assert_eq!(job("ada", number, 4).ask(&mut ledger, u64::from(number) * 120).0, Given(0b1111));
    }
    assert_eq!(job("ada", 5, 1).ask(&mut ledger, 600).0, Given(1));
    assert_eq!(job("ada", 6, 1).reason(&mut ledger, 600), Some(WaitReason::EarlierJobs));
}

#[test]
fn interactive_request_overtakes_only_its_user() {
    // Bob and Cat have equal shares, and Ada has a larger one.
    let jobs = [dated("bob", 11, 11), shell("cat", 13), shell("cat", 14), dated("cat", 12, 12), shell("ada", 10)];
    let mut ledger = full_ledger();
    assert!(jobs.iter().rev().all(|job| !job.start(&mut ledger, 1)));
    assert_eq!(jobs.map(|job| job.ask(&mut ledger, 2).0), [0, 1, 2, 3, 4].map(NotNow));
}
