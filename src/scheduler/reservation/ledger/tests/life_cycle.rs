use HoldReservationAnswer::{NotReady, Unavailable};

use super::*;

/// Holds GPU 0 for a job whose process the daemon cannot see.
fn hold_unwatched(ledger: &mut ReservationLedger, second: u64, uid: u32) -> HoldReservationAnswer {
    let hold = HoldReservationRequest {
        host: NodeId::from_u64(0),
        request: 7,
        acceptable_gpus: 1,
        count: 1,
        active_gpu_mask: 1,
        age_seconds: 0,
    };
    ledger.hold(at_seconds(second), hold, ReservationOwner { uid, pid: None, name: None }, hosted_job())
}

#[test]
fn only_the_holding_user_renews() {
    let mut ledger = ledger_with_free_gpus(1);
    assert_eq!(hold_unwatched(&mut ledger, 0, 1000), held(1));
    assert_eq!(hold_unwatched(&mut ledger, 1, 1001), Unavailable);
    assert_eq!(hold_unwatched(&mut ledger, 1, 1000), held(1));
}

#[test]
fn unwatched_reservation_ends_without_renewals() {
    let mut ledger = ledger_with_free_gpus(1);
    hold_unwatched(&mut ledger, 0, 1000);
    hold_unwatched(&mut ledger, 9, 1000);
    assert_eq!(ledger.submit_claim(18, 1, claim(1, 1)), NotNow(0));
    assert_eq!(ledger.submit_claim(19, 1, claim(1, 1)), Given(1));
}

#[test]
fn only_the_requesting_host_cancels() {
    let mut ledger = ledger_with_free_gpus(1);
    let granted = claim(1, 1);
    let waiting = queued_claim(2, 1);
    assert_eq!(ledger.submit_claim(0, 1, granted), Given(1));
    assert_eq!(ledger.submit_claim(0, 1, waiting), NotNow(0));

    ledger.submit_claim(0, 2, granted.cancellation());
    ledger.submit_claim(0, 2, waiting.cancellation());
    assert_eq!((ledger.reserved_gpus(), ledger.waiting_count()), (1, 1));
}

#[test]
fn recently_finished_requests_are_refused() {
    let mut ledger = ledger_with_free_gpus(0b11);
    let cancelled = job_claim(1);
    let ended = job("ada", 2, 1);
    ledger.submit_claim(0, 1, cancelled.cancellation());
    assert!(ended.start(&mut ledger, 0));
    ended.end(&mut ledger, 0);
    assert_eq!(ledger.submit_claim(0, 1, cancelled), NotNow(0));

    // These displace only the oldest finished request.
    for waiter in (3..).take(FINISHED_REQUESTS_MAX - 1) {
        ledger.submit_claim(0, 1, job_claim(waiter).cancellation());
    }
    assert_eq!(ended.ask(&mut ledger, 0).0, NotNow(0));
    assert_eq!(ledger.submit_claim(0, 1, cancelled), Given(1));
}

#[test]
fn cancellation_can_keep_the_position() {
    for (keeps_position, requests_ahead) in [(true, 0), (false, 1)] {
        let mut ledger = full_ledger();
        ledger.submit_claim(0, 1, job_claim(10));
        ledger.submit_claim(0, 1, job_claim(11));
        ledger.submit_claim(0, 1, Claim { waits: keeps_position, ..job_claim(10).cancellation() });

        let next_attempt = Claim { request: RequestId { attempt: 1, ..request_id(10) }, ..job_claim(10) };
        assert_eq!(ledger.submit_claim(0, 1, next_attempt), NotNow(requests_ahead));
    }
}

#[test]
fn silent_waiter_eventually_loses_its_position() {
    for (second, requests_ahead) in [(900, 0), (901, 1)] {
        let mut ledger = full_ledger();
        ledger.submit_claim(0, 1, job_claim(10));
        ledger.submit_claim(second, 1, job_claim(11));
        assert_eq!(ledger.submit_claim(second, 1, job_claim(10)), NotNow(requests_ahead));
    }
}

#[test]
fn late_holder_gets_the_next_sample() {
    let mut ledger = ledger_with_free_gpus(1);
    let late_job = job("ada", 1, 1);
    assert_eq!(late_job.ask(&mut ledger, 0).0, Given(1));

    // Both the grant and the sample have expired.
    assert_eq!(late_job.hold(&mut ledger, 121, 0, 0), NotReady);
    assert!(!job("bob", 2, 1).start(&mut ledger, 121));
    assert_eq!(late_job.hold(&mut ledger, 121, 0, 0), held(1));
}

#[test]
fn other_network_ends_no_held_reservation() {
    let mut ledger = full_ledger();
    ledger.set_other_network_gpus(at_seconds(1), 0b1111);
    assert_eq!(ledger.running_jobs().count(), 4);
}

#[test]
fn busy_gpus_cost_no_credit() {
    for (idle_gpu_mask, is_exhausted) in [(0b1111, true), (0, false)] {
        let mut ledger = ledger_with_free_gpus(0b1111);
        for round in 0..20 {
            ledger.record_gpu_sample(at_seconds(round * 30), (0b1111, 0b1111));
            assert_eq!(ledger.submit_claim(round * 30, 1, claim(round as u32, 4)), Given(0b1111));
            ledger.record_gpu_sample(at_seconds(round * 30 + 1), (0b1111, idle_gpu_mask));
        }
        assert_eq!(ledger.credits.is_exhausted(at_seconds(571), "user1"), is_exhausted);
    }
}

#[test]
fn user_at_queue_limit_displaces_nobody() {
    let mut queue = Queue::default();
    let mut is_queued = |user, number| {
        let TestJob { claim, details, .. } = job(user, number, 1);
        let request = request::Request::new(LOGIN_HOST, claim, &details);
        queue.enqueue(at_seconds(0), &request, true).is_some()
    };
    let limit = queue::WAITERS_PER_USER_MAX as u32;
    assert!((0..limit).all(|number| is_queued("ada", number) && is_queued("bob", limit + number)));
    assert!(!is_queued("ada", 2 * limit));
}
