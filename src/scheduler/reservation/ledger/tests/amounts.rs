use super::super::holds::HOLDS_PER_USER_MAX;
use super::*;

pub(super) fn cpu_job(user: &str, number: u32, cpus: u16) -> TestJob {
    job(user, number, 0).with(|details| details.cpus = cpus)
}

fn count_starts(ledger: &mut ReservationLedger, second: u64, jobs: impl Iterator<Item = TestJob>) -> usize {
    jobs.filter(|job| job.start(ledger, second)).count()
}

#[test]
fn cpu_grants_are_limited_to_idle_cores() {
    for (cores, load, expected) in [(2, 0.3, 2), (4, 0.3, 4), (8, 0.3, 8), (8, 2.9, 5), (2, 7.0, 0)] {
        let mut ledger = ledger_with_free_gpus(0);
        ledger.record_host_sample(at_seconds(0), HostSample { cores, load, ..IDLE_HOST });
        assert_eq!(count_starts(&mut ledger, 0, (0..24).map(|number| cpu_job("ada", number, 1))), expected);
        assert_eq!(cpu_job("ada", 24, 1).reason(&mut ledger, 0), Some(WaitReason::Cpus));
    }
}

#[test]
fn load_of_finished_jobs_is_not_counted() {
    let mut ledger = ledger_with_free_gpus(0);
    for number in 0..30 {
        let second = u64::from(number) * 10;
        let load = 4.0 * (1.0 - (-(second as f64) / 60.0).exp());
        ledger.record_host_sample(at_seconds(second), HostSample { load, ..IDLE_HOST });
        assert!(cpu_job("ada", number, 4).start(&mut ledger, second), "load {load}");
        cpu_job("ada", number, 4).end(&mut ledger, second + 10);
    }
}

#[test]
fn memory_is_granted_only_if_unreserved_and_available() {
    let memory_job = |number| job("ada", number, 0).with(|details| details.memory_mib = 10_000);
    let mut ledger = ledger_with_free_gpus(0);
    assert!(memory_job(1).start(&mut ledger, 0));
    ledger.record_host_sample(at_seconds(100), IDLE_HOST);
    assert_eq!(memory_job(2).reason(&mut ledger, 100), Some(WaitReason::Memory));
    memory_job(1).end(&mut ledger, 101);
    ledger.record_host_sample(at_seconds(101), HostSample { memory_available_mib: 9_000, ..IDLE_HOST });
    assert_eq!(memory_job(2).reason(&mut ledger, 101), Some(WaitReason::Memory));
    ledger.record_host_sample(at_seconds(102), IDLE_HOST);
    assert!(memory_job(2).start(&mut ledger, 102));
}

#[test]
fn min_free_memory_stays_reserved_for_one_minute() {
    let min_free_memory_job = |number| job("ada", number, 0).with(|details| details.min_free_memory_mib = 10_000);
    let mut ledger = ledger_with_free_gpus(0);
    assert_eq!(count_starts(&mut ledger, 0, (1..4).map(min_free_memory_job)), 1);
    assert_eq!(ledger.reserved_resources(), Resources::default());
    min_free_memory_job(1).end(&mut ledger, 1);
    assert_eq!(count_starts(&mut ledger, 1, (2..4).map(min_free_memory_job)), 1);
    for (second, starts) in [(60, false), (61, true)] {
        ledger.record_host_sample(at_seconds(second), IDLE_HOST);
        assert_eq!(min_free_memory_job(3).start(&mut ledger, second), starts);
    }
}

#[test]
fn cpus_are_set_aside_for_a_large_request() {
    let mut ledger = ledger_with_free_gpus(0);
    assert!(cpu_job("ada", 0, 1).start(&mut ledger, 0));
    assert!(!cpu_job("bob", 1, 4).setting_aside().start(&mut ledger, 0));
    assert_eq!(ledger.set_aside_resources().cpus, 3);
    assert_eq!(cpu_job("ada", 2, 1).reason(&mut ledger, 0), Some(WaitReason::SetAside));
}

#[test]
fn cpus_are_not_set_aside_for_blocked_request() {
    for waiting in [cpu_job("bob", 10, 5), job("bob", 10, 1).with(|details| details.cpus = 4)] {
        let mut ledger = full_ledger();
        assert!(!waiting.setting_aside().start(&mut ledger, 0));
        assert!(cpu_job("ada", 11, 4).start(&mut ledger, 0));
    }
}

#[test]
fn amounts_used_by_other_work_prevent_setting_aside() {
    let memory_job = |number, memory_mib| job("bob", number, 0).with(|details| details.memory_mib = memory_mib);
    for waiting in [cpu_job("bob", 1, 4), memory_job(1, 12_000)] {
        let mut ledger = ledger_with_free_gpus(0);
        ledger.record_host_sample(at_seconds(0), HostSample { load: 1.0, memory_available_mib: 8_000, ..IDLE_HOST });
        assert!(matches!(memory_job(2, 5_000).ask(&mut ledger, 0).0, Given(_)));
        assert_eq!(waiting.setting_aside().ask(&mut ledger, 0).1.shortfall, None);
        assert_eq!(ledger.set_aside_resources(), Resources::default());
    }
}

#[test]
fn cpus_are_not_granted_before_first_host_sample() {
    let mut ledger = ReservationLedger::new(Timestamp::ZERO);
    assert_eq!(cpu_job("ada", 1, 1).ask(&mut ledger, 0).0, Settling(0));
    ledger.record_host_sample(at_seconds(0), IDLE_HOST);
    assert_eq!(ledger.take_waiters_to_wake(at_seconds(0)), [(LOGIN_HOST, request_id(1))]);
}

#[test]
fn jobs_needing_no_resources_are_admitted_until_user_limit() {
    let mut ledger = ReservationLedger::new(at_seconds(0));
    let limit = HOLDS_PER_USER_MAX as u32;
    assert!((0..limit).all(|number| job("ada", number, 0).hold(&mut ledger, 0, 0, 0) == held(0)));
    assert_eq!(job("ada", limit, 0).hold(&mut ledger, 0, 0, 0), HoldReservationAnswer::Unavailable);
    assert_eq!((ledger.running_jobs().count(), ledger.user_shares().count()), (HOLDS_PER_USER_MAX, 0));
    assert!(!ledger.take_gpu_sample_request());
}

#[test]
fn running_job_frees_job_slot_after_ten_seconds() {
    let mut ledger = ledger_with_free_gpus(0);
    assert!(job("ada", 1, 0).start(&mut ledger, 0));
    assert!(!job("ada", 2, 0).start(&mut ledger, 9) && job("ada", 2, 0).start(&mut ledger, 10));
    assert_eq!(ledger.running_jobs().count(), 2);
}
