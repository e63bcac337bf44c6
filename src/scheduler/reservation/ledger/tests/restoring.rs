use HoldReservationAnswer::Unavailable;

use super::amounts::cpu_job;
use super::*;

#[test]
fn cpu_and_memory_reservations_are_restored_after_restart() {
    let mut ledger = ReservationLedger::new(at_seconds(0));
    ledger.record_host_sample(at_seconds(0), HostSample { load: 3.0, ..IDLE_HOST });
    assert_eq!(cpu_job("bob", 2, 1).ask(&mut ledger, 0).0, Settling(0));
    let running = cpu_job("ada", 1, 3).with(|details| details.memory_mib = 1_000);
    assert_eq!(running.hold(&mut ledger, 1, Claim::JOB_SLOT, 600), held(0));
    assert_eq!(ledger.reserved_resources(), Resources { gpus: 0, cpus: 3, memory_mib: 1_000, gpu_share_mib: 0 });
    assert!(cpu_job("bob", 2, 1).start(&mut ledger, 5) && !cpu_job("bob", 3, 1).start(&mut ledger, 5));
}

#[test]
fn restored_reservation_overrides_grant_made_after_restart() {
    let mut ledger = ReservationLedger::new(at_seconds(0));
    ledger.record_gpu_sample(at_seconds(0), (1, 1));
    assert_eq!(job("bob", 2, 1).ask(&mut ledger, 30).0, Given(1));
    assert_eq!(job("cat", 3, 1).hold(&mut ledger, 31, 1, 0), Unavailable, "it is younger than the daemon");
    assert_eq!(job("ada", 1, 1).hold(&mut ledger, 31, 1, 600), held(1));
    assert_eq!(job("bob", 2, 1).hold(&mut ledger, 32, 0, 0), Unavailable);
}

#[test]
fn restored_reservation_cannot_take_gpus_assigned_to_other_jobs() {
    let mut ledger = ledger_with_free_gpus(0b0111);
    assert!(job("ada", 1, 1).start(&mut ledger, 0));
    assert_eq!(job("ada", 2, 1).ask(&mut ledger, 0).0, Given(0b0010));
    assert!(!job("ada", 3, 2).start(&mut ledger, 0));
    for gpu in [0b0001, 0b0010, 0b0100] {
        assert_eq!(job("bob", 4, 1).hold(&mut ledger, 1, gpu, 9_999), Unavailable);
    }
    assert_eq!(job("bob", 4, 1).hold(&mut ledger, 1, 0b1000, 9_999), held(0b1000), "this one is in use");
    assert!(ledger.user_shares().any(|(user, share)| user == "bob" && share >= 0.25));
}

#[test]
fn restored_reservation_cannot_take_cpus_from_queued_job() {
    let mut ledger = ledger_with_free_gpus(0);
    assert!(cpu_job("ada", 1, 2).start(&mut ledger, 0) && !cpu_job("ada", 2, 4).start(&mut ledger, 0));
    assert_eq!(cpu_job("bob", 3, 2).hold(&mut ledger, 1, Claim::JOB_SLOT, 9_999), held(0));
    assert_eq!(ledger.reserved_resources().cpus, 2);
}

#[test]
fn job_whose_grant_expired_may_bypass_queue() {
    let mut ledger = ledger_with_jobs_on(0b1100);
    assert_eq!(job("ada", 11, 1).ask(&mut ledger, 0).0, Given(1));
    assert!(!job("bob", 12, 3).setting_aside().start(&mut ledger, 121));
    assert_eq!(job("cat", 13, 1).hold(&mut ledger, 122, 0, 0), Unavailable);
    assert_eq!(job("ada", 11, 1).hold(&mut ledger, 122, 0, 0), held(1));
}

#[test]
fn young_restored_job_keeps_memory_back() {
    let restored = job("ada", 1, 0).with(|details| details.memory_mib = 6_000);
    let waiting = job("bob", 2, 0).with(|details| details.min_free_memory_mib = 10_000);
    for (age_seconds, starts) in [(59, false), (60, true)] {
        let mut ledger = ledger_with_free_gpus(0);
        assert_eq!(restored.hold(&mut ledger, 0, Claim::JOB_SLOT, age_seconds), held(0));
        assert_eq!(waiting.start(&mut ledger, 0), starts, "{age_seconds}");
    }
}

#[test]
fn restored_amounts_must_fit_the_host() {
    for (cpus, memory_mib, fits) in [(4, 16_384, true), (5, 16_384, false), (4, 16_385, false)] {
        let mut ledger = ledger_with_free_gpus(0);
        let restored = cpu_job("ada", 1, cpus).with(|details| details.memory_mib = memory_mib);
        assert_eq!(restored.hold(&mut ledger, 0, Claim::JOB_SLOT, 600), held(0));

        let expected =
            if fits { Resources { gpus: 0, cpus, memory_mib, gpu_share_mib: 0 } } else { Resources::default() };
        assert_eq!(ledger.reserved_resources(), expected);
    }
}

#[test]
fn old_jobs_displace_grants_only_briefly() {
    for (second, expected) in [(119, held(1)), (120, Unavailable)] {
        let mut ledger = ReservationLedger::new(at_seconds(0));
        ledger.record_gpu_sample(at_seconds(0), (1, 1));
        assert_eq!(job("bob", 2, 1).ask(&mut ledger, second).0, Given(1));
        assert_eq!(job("ada", 1, 1).hold(&mut ledger, second, 1, 600), expected);
    }
}

#[test]
fn running_job_holds_its_actual_gpu() {
    let mut ledger = ledger_with_free_gpus(0b01);
    assert_eq!(job("ada", 1, 1).ask(&mut ledger, 0).0, Given(0b01));
    assert_eq!(job("ada", 1, 1).hold(&mut ledger, 0, 0b10, 600), held(0b10));
}

#[test]
fn held_gpu_is_never_restored_twice() {
    for second in [1, 600] {
        let mut ledger = ReservationLedger::new(at_seconds(0));
        ledger.record_gpu_sample(at_seconds(second), (1, 0));
        assert_eq!(job("ada", 1, 1).hold(&mut ledger, second, 1, 9_999), held(1));
        assert_eq!(job("bob", 2, 1).hold(&mut ledger, second, 1, 9_999), Unavailable);
    }
}
