use std::num::NonZeroU32;

use super::*;
use crate::model::reservation::GpuProcess;

const GIB: u32 = 1_024;

/// An 80 GB card whose driver keeps 1 GiB.
fn card(slot: u32) -> ShareableGpu {
    ShareableGpu { gpu: 1 << slot, nominal_mib: 80 * GIB, offered_mib: 79 * GIB, free_mib: 79 * GIB }
}

fn ledger_with_cards(count: u32) -> ReservationLedger {
    let mut ledger = ledger_with_free_gpus(0);
    ledger.set_shareable_gpus((0..count).map(card).collect());
    ledger.record_gpu_sample(at_seconds(0), ((1 << count) - 1, (1 << count) - 1));
    ledger
}

fn share(user: &str, number: u32, gib: u32) -> TestJob {
    job(user, number, 1).with(|details| details.gpu_share_mib = gib * GIB)
}

/// Starts the job, and returns its GPUs. Zero means that it has to wait.
fn start(job: &TestJob, ledger: &mut ReservationLedger, second: u64) -> u32 {
    let Given(devices) = job.ask(ledger, second).0 else { return 0 };
    assert_eq!(job.hold(ledger, second, 0, 0), held(devices));
    devices
}

fn left_gib(ledger: &ReservationLedger) -> Option<u32> {
    ledger.reservations().next()?.share_left_mib.map(|mib| mib / GIB)
}

/// The account of every test job's holder.
const HOLDER_UID: u32 = 1_000;
const OTHER_UID: u32 = 2_000;

/// Records a sample of one card with these processes: pid, uid and GiB. Returns the ids of those that came first.
fn sample_processes(ledger: &mut ReservationLedger, second: u64, listed: &[(u32, u32, u32)]) -> Vec<u32> {
    let to_process = |&(pid, uid, gib): &(u32, u32, u32)| GpuProcess {
        pid,
        uid,
        gpu: 1,
        memory_mib: NonZeroU32::new(gib * GIB),
        came_first: false,
    };
    let mut processes: Vec<GpuProcess> = listed.iter().map(to_process).collect();
    let used_mib: u32 = listed.iter().map(|(.., gib)| gib * GIB).sum();

    ledger.set_shareable_gpus(vec![ShareableGpu { offered_mib: 80 * GIB, free_mib: 80 * GIB - used_mib, ..card(0) }]);
    ledger.record_gpu_sample(at_seconds(second), (1, listed.is_empty().into()));
    ledger.record_gpu_processes(at_seconds(second), &mut processes, |_| true);
    processes.iter().filter(|process| process.came_first).map(|process| process.pid).collect()
}

#[test]
fn outsider_reduces_the_room_unless_it_is_roots() {
    for (uid, expected) in [(OTHER_UID, 40), (0, 48)] {
        let mut ledger = ledger_with_cards(1);
        start(&share("ada", 0, 32), &mut ledger, 0);
        sample_processes(&mut ledger, 1, &[(50, uid, 8)]);
        assert_eq!(left_gib(&ledger), Some(expected));
        sample_processes(&mut ledger, 2, &[]);
        assert_eq!(left_gib(&ledger), Some(48));
    }
}

#[test]
fn own_process_counts_once_all_older_shares_deny_it() {
    let mut ledger = ledger_with_cards(1);
    let older = [share("ada", 0, 16), share("ada", 1, 16)];
    older.iter().for_each(|job| assert_eq!(start(job, &mut ledger, 0), 1));

    for (second, job) in (1..).zip(&older) {
        sample_processes(&mut ledger, second, &[(50, HOLDER_UID, 8)]);
        assert_eq!(left_gib(&ledger), Some(48));
        ledger.set_foreign_pids(job.claim.request.encode(), HOLDER_UID, vec![50]);
    }

    start(&share("ada", 2, 16), &mut ledger, 3);
    sample_processes(&mut ledger, 3, &[(50, HOLDER_UID, 8)]);
    assert_eq!(left_gib(&ledger), Some(24));
}

#[test]
fn process_of_an_ended_share_delays_nothing() {
    let mut ledger = ledger_with_cards(1);
    let first = share("ada", 0, 40);
    start(&first, &mut ledger, 0);
    sample_processes(&mut ledger, 1, &[(50, HOLDER_UID, 8)]);
    start(&share("ada", 1, 40), &mut ledger, 2);

    first.end(&mut ledger, 3);
    assert_eq!(start(&share("ada", 2, 40), &mut ledger, 3), 1);
}

#[test]
fn processes_come_first_until_the_sample_after_an_arrival() {
    let mut ledger = ledger_with_cards(1);
    let listed = [50, 51, 52].map(|pid| (pid, OTHER_UID, 1));
    let colleague = share("ada", 0, 8);
    assert_eq!(colleague.ask(&mut ledger, 0).0, Given(1));
    assert_eq!(sample_processes(&mut ledger, 1, &listed[..1]), [50]);

    colleague.hold(&mut ledger, 2, 0, 0);
    assert_eq!(sample_processes(&mut ledger, 3, &listed[..2]), [50, 51]);

    // Neither a sample that omits them nor a further grant changes that.
    sample_processes(&mut ledger, 4, &[]);
    let further = share("bob", 1, 8);
    start(&further, &mut ledger, 5);
    assert_eq!(sample_processes(&mut ledger, 6, &listed), [50, 51]);

    [colleague, further].iter().for_each(|job| job.end(&mut ledger, 7));
    assert_eq!(sample_processes(&mut ledger, 8, &listed), [50, 51, 52]);
}

#[test]
fn first_sample_follows_an_arrival_at_the_next_renewal() {
    let mut ledger = ledger_with_cards(1);
    let whole = job("ada", 0, 1);
    start(&whole, &mut ledger, 0);
    assert!(!ledger.take_gpu_sample_request());

    whole.hold(&mut ledger, 2, 1, 1);
    assert!(ledger.take_gpu_sample_request());
    ledger.repeat_gpu_sample(2);
    whole.hold(&mut ledger, 4, 1, 3);
    assert!(!ledger.take_gpu_sample_request());
}

#[test]
fn shares_fill_one_gpu_before_the_next() {
    for (gib, count) in [(2, 8), (24, 3), (40, 2), (80, 1)] {
        let mut ledger = ledger_with_cards(2);
        let users = ["ada", "bob"].into_iter().cycle();
        let gpus: Vec<u32> =
            (0..=count).zip(users).map(|(n, user)| start(&share(user, n, gib), &mut ledger, 0)).collect();
        assert_eq!(gpus, [vec![0b01; count as usize], vec![0b10]].concat(), "{gib}G");
    }
}

#[test]
fn whole_reservations_and_shares_exclude_each_other() {
    let mut ledger = ledger_with_cards(2);
    assert_eq!(start(&job("ada", 0, 1), &mut ledger, 0), 0b01);
    assert_eq!(start(&share("bob", 1, 72), &mut ledger, 0), 0b10);
    assert_eq!(share("cy", 2, 9).reason(&mut ledger, 0), Some(WaitReason::Gpus));
    assert_eq!(job("cy", 3, 1).reason(&mut ledger, 0), Some(WaitReason::Gpus));
}

#[test]
fn gpu_that_cannot_be_divided_is_granted_whole() {
    let mut ledger = ledger_with_free_gpus(0b0001);
    let first = share("ada", 0, 8);
    assert_eq!([start(&first, &mut ledger, 0), start(&share("ada", 1, 8), &mut ledger, 0)], [1, 0]);
    assert_eq!((ledger.gpu_memory_limit_mib(first.claim.request.encode()), ledger.shared_gpus()), (0, 0));
}

#[test]
fn shares_are_scaled_to_what_the_card_offers() {
    let mut ledger = ledger_with_cards(1);
    let l40s = ShareableGpu { gpu: 1, nominal_mib: 48 * GIB, offered_mib: 45_500, free_mib: 45_500 };
    ledger.set_shareable_gpus(vec![l40s]);
    for number in 0..6 {
        // The earlier shares use all that they may.
        ledger.set_shareable_gpus(vec![ShareableGpu { free_mib: 45_500 - number * 7_583, ..l40s }]);
        ledger.record_gpu_sample(at_seconds(0), (1, u32::from(number == 0)));
        let job = share("ada", number, 8);
        assert_eq!((start(&job, &mut ledger, 0), ledger.gpu_memory_limit_mib(job.claim.request.encode())), (1, 7_583));
    }
    assert_eq!(left_gib(&ledger), Some(0));
}

#[test]
fn further_share_needs_free_memory() {
    let mut ledger = ledger_with_cards(1);
    start(&share("ada", 0, 8), &mut ledger, 0);
    ledger.set_shareable_gpus(vec![ShareableGpu { free_mib: 5 * GIB, ..card(0) }]);
    ledger.record_gpu_sample(at_seconds(1), (1, 0));
    assert_eq!(left_gib(&ledger), Some(5));
    assert_eq!(start(&share("ada", 1, 4), &mut ledger, 1), 1);
    assert_eq!(start(&share("ada", 2, 8), &mut ledger, 1), 0);
}

#[test]
fn gpu_drains_for_the_request_that_comes_first() {
    for rival in [job("bob", 2, 1), share("bob", 2, 76)] {
        let mut ledger = ledger_with_cards(1);
        let (running, next) = (share("ada", 0, 8), share("ada", 1, 8));
        start(&running, &mut ledger, 0);
        assert_eq!([start(&rival, &mut ledger, 5), start(&next, &mut ledger, 5)], [0, 0]);
        assert_eq!(left_gib(&ledger), Some(0));
        assert_eq!(rival.reason(&mut ledger, 5), Some(WaitReason::Gpus));
        assert_eq!(next.reason(&mut ledger, 5), Some(WaitReason::SetAside));

        running.end(&mut ledger, 6);
        assert_eq!([start(&next, &mut ledger, 6), start(&rival, &mut ledger, 6)], [0, 1]);
    }
}

#[test]
fn sweep_goes_on_while_it_would_come_first() {
    let mut ledger = ledger_with_cards(1);
    let earlier = job("bob", 0, 1);
    start(&earlier, &mut ledger, 0);
    ledger.fast_forward(HOUR);
    earlier.end(&mut ledger, 0);

    // Ada's current use exceeds Bob's past use, but would not count once her shares had ended.
    start(&share("ada", 1, 8), &mut ledger, 0);
    assert_eq!(start(&job("bob", 2, 1), &mut ledger, 1), 0);
    assert_eq!(start(&share("ada", 3, 8), &mut ledger, 1), 1);
}

#[test]
fn large_request_closes_gpus_only_where_it_collects_them() {
    for (large, expected) in [(job("bob", 2, 2), 0b01), (job("bob", 2, 2).setting_aside(), 0)] {
        let mut ledger = ledger_with_cards(2);
        assert_eq!([0, 1].map(|number| start(&share("ada", number, 48), &mut ledger, 0)), [0b01, 0b10]);
        assert_eq!(start(&large, &mut ledger, 5), 0);
        assert_eq!(start(&share("ada", 3, 8), &mut ledger, 5), expected);
    }
}

#[test]
fn gpu_drains_for_another_network() {
    let mut ledger = ledger_with_cards(1);
    start(&share("ada", 0, 8), &mut ledger, 0);
    for (awaited_gpu_mask, expected) in [(1, 0), (0, 1)] {
        ledger.set_other_network_locks(at_seconds(1), OtherNetworkLocks { jobs: Vec::new(), awaited_gpu_mask });
        assert_eq!(start(&share("ada", 1, 8), &mut ledger, 1), expected);
    }
}

#[test]
fn shared_gpu_is_charged_in_full_by_size() {
    let mut ledger = ledger_with_cards(2);
    start(&share("ada", 0, 6), &mut ledger, 0);
    start(&share("bob", 1, 2), &mut ledger, 0);
    assert_eq!(ledger.user_shares().collect::<Vec<_>>(), [("ada", 0.375), ("bob", 0.125)]);
    assert_eq!(ledger.reserved_resources().gpus, 1);
}

#[test]
fn user_at_the_limit_gets_only_shares_of_own_gpus() {
    let mut ledger = ledger_with_cards(3);
    ledger.set_limits(HostLimits { max_gpus_per_user: Some(1), ..HostLimits::default() });
    assert_eq!(start(&share("bob", 0, 48), &mut ledger, 0), 0b01);
    assert_eq!(start(&share("ada", 1, 48), &mut ledger, 0), 0b10);
    assert_eq!(start(&share("ada", 2, 32), &mut ledger, 0), 0b10);
    assert_eq!(share("ada", 3, 8).reason(&mut ledger, 0), Some(WaitReason::UserLimit));
}

#[test]
fn all_shares_return_before_the_first_sample() {
    let mut ledger = ReservationLedger::new(at_seconds(0));
    for number in 0..8 {
        assert_eq!(share("ada", number, 8).hold(&mut ledger, 1, 1, 60), held(1));
    }
    for extra in [share("ada", 8, 8), job("ada", 9, 1)] {
        assert_eq!(extra.hold(&mut ledger, 1, 1, 60), HoldReservationAnswer::Unavailable);
    }
}

#[test]
fn restored_share_must_fit_beside_the_holders() {
    for holder in [share("ada", 0, 76), job("ada", 0, 1)] {
        let mut ledger = ledger_with_cards(1);
        start(&holder, &mut ledger, 0);
        assert_eq!(share("bob", 1, 8).hold(&mut ledger, 0, 1, 60), HoldReservationAnswer::Unavailable);
    }
}

#[test]
fn share_whose_grant_has_expired_joins_a_shared_gpu() {
    let mut ledger = ledger_with_cards(2);
    let late = share("bob", 0, 8);
    assert_eq!(late.ask(&mut ledger, 0).0, Given(0b01));
    assert_eq!(start(&share("ada", 1, 76), &mut ledger, 0), 0b10);
    start(&share("ada", 2, 8), &mut ledger, 0);

    ledger.repeat_gpu_sample(JOB_START_TIMEOUT.as_secs() + 1);
    assert_eq!(late.hold(&mut ledger, JOB_START_TIMEOUT.as_secs() + 1, 0, 0), held(0b01));
    assert_eq!(ledger.reservations().last().unwrap().share_left_mib, Some(64 * GIB));
}
