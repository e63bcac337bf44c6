//! Placements propagate to all hosts quickly, and a host grants each GPU to one request at a time.

use std::collections::BTreeSet;
use std::time::Duration;

use peermon::facts::{Gpu, Gpus, HealthCheckLevel, HealthCheckResult, HostFacts, PlacedJobs, may_drain_local_host};
use peermon::model::job::{ClaimDetails, ClaimIntent, JobId};
use peermon::model::reservation::RequestId;
use peermon::model::{Claim, ClaimAnswer, ClaimOrder};
use peermon::scheduler::reservation::forwarder::OutgoingClaim;
use peermon::sim::Fleet;

use crate::fleet_ext::FleetExt;
use crate::{converged_fleet, seconds};

/// The delay that the `classes` tests assume for an early report.
const PROPAGATION_DELAY: Duration = Duration::from_millis(250);

#[test]
fn job_placement_reaches_peers_within_250_ms() {
    for seed in 1..=3 {
        let mut fleet = converged_fleet(seed, 100, 20.0, 0);
        let reporter = fleet.id(7);
        let mut facts = HostFacts { cores: Some(8), ..HostFacts::default() };
        PlacedJobs::add_to_facts(&[PlacedJobs { target: fleet.id(9), jobs: 1, age_seconds: 0 }], &mut facts);
        fleet.broadcast_facts(7, facts.clone());
        let (number, _) = facts.report_facts.iter().next().unwrap();
        let has_placement = |fleet: &Fleet, observer: usize| {
            fleet.host_as_seen_by(observer, reporter).is_some_and(|view| view.further.get(number).is_some())
        };
        let all_have_placement =
            |fleet: &Fleet| (0..fleet.len()).all(|observer| observer == 7 || has_placement(fleet, observer));
        let elapsed = fleet.run_until(seconds(5.0), seconds(0.01), all_have_placement);
        assert!(elapsed.is_some_and(|elapsed| elapsed <= PROPAGATION_DELAY), "seed {seed}: {elapsed:?}");
    }
}

/// Facts of a host with `count` GPUs, of which the first `free` are free.
fn facts_with_gpus(count: usize, free: usize) -> HostFacts {
    let gpu = |index| Gpu { model: "A100".to_owned(), free: Some(index < free), ..Gpu::default() };
    let mut facts = HostFacts { cores: Some(8), ..HostFacts::default() };
    Gpus { trouble: None, list: (0..count).map(gpu).collect() }.add_to_facts(&mut facts);
    facts
}

/// The claim of `host` for one GPU of host 0.
fn gpu_claim(fleet: &Fleet, host: usize) -> OutgoingClaim {
    let request = RequestId { expects_holder: true, waiter: host as u32, attempt: 0 };
    let details = ClaimDetails {
        user: format!("user{host}"),
        job: JobId::from_random(request.encode()),
        cpus: 0,
        memory_mib: 0,
        min_free_memory_mib: 0,
        hosts: 1,
        time_limit_seconds: None,
        submitted_unix_micros: 0,
        order: ClaimOrder::SingleHost { date_unix_seconds: 0 },
        followers: 0,
        intent: ClaimIntent::default(),
        gpu_share_mib: 0,
    };
    OutgoingClaim { host: fleet.id(0), claim: Claim { request, fitting: 0b1111, count: 1, waits: false }, details }
}

/// Hosts 1 to 9 each claim one GPU of host 0 at the same time. Returns the answers received within two seconds.
fn claim_concurrently(fleet: &mut Fleet, free: usize, reversed: bool) -> Vec<Option<ClaimAnswer>> {
    fleet.broadcast_facts(0, facts_with_gpus(4, free)).run(seconds(1.0));
    let mut answers = vec![None; 10];
    for _ in 0..100 {
        let mut claimants: Vec<usize> = (1..10).collect();
        if reversed {
            claimants.reverse();
        }
        for host in claimants {
            let claim = gpu_claim(fleet, host);
            if !matches!(answers[host], Some(ClaimAnswer::Given(_))) {
                answers[host] = fleet.claim(host, &claim).or(answers[host]);
            }
        }
        fleet.run(seconds(0.02));
    }
    answers
}

#[track_caller]
fn check_distinct_grants(answers: &[Option<ClaimAnswer>], expected: usize) {
    let grants = answers.iter().filter_map(|answer| match answer {
        Some(ClaimAnswer::Given(devices)) => Some(*devices),
        _ => None,
    });
    let grants: Vec<u32> = grants.collect();
    let distinct: BTreeSet<u32> = grants.iter().copied().collect();
    assert_eq!((grants.len(), distinct.len()), (expected, expected), "{answers:?}");
}

#[test]
fn concurrent_claims_never_share_a_gpu() {
    for (seed, loss) in [(1, 0), (2, 0), (3, 30), (4, 30)] {
        for reversed in [false, true] {
            let mut fleet = converged_fleet(seed, 10, 5.0, loss);
            let answers = claim_concurrently(&mut fleet, 2, reversed);
            check_distinct_grants(&answers, 2);
            assert!(answers[1..].iter().all(Option::is_some), "seed {seed}: {answers:?}");
        }
    }
}

#[test]
fn claims_across_network_partition_get_no_gpus() {
    let mut fleet = converged_fleet(5, 10, 5.0, 0);
    fleet.broadcast_facts(0, facts_with_gpus(4, 3)).run(seconds(1.0));
    fleet.partition(5);
    let answers = claim_concurrently(&mut fleet, 3, true);
    check_distinct_grants(&answers, 3);
    assert!(answers[5..].iter().all(Option::is_none), "{answers:?}");
}

/// All hosts report a failed check, and each decides from its own table whether to drain. Returns how many do.
fn count_drained(hosts: usize, partition_size: usize) -> usize {
    let mut fleet = converged_fleet(7, hosts, 1.0, 0);
    if partition_size > 0 {
        fleet.partition(partition_size).run(seconds(10.0));
    }
    let facts_with_check = |level| {
        let mut facts = HostFacts { cores: Some(8), ..HostFacts::default() };
        HealthCheckResult::new(level, "disk", "/ is full").add_to_facts(&mut facts);
        facts
    };
    for host in 0..hosts {
        fleet.broadcast_facts(host, facts_with_check(HealthCheckLevel::Failing));
    }
    fleet.run(seconds(5.0));
    let mut drained = BTreeSet::new();
    for _ in 0..10 {
        for host in 0..hosts {
            if !drained.contains(&host) && may_drain_local_host(fleet.id(host), &fleet.table(host)) {
                drained.insert(host);
                fleet.broadcast_facts(host, facts_with_check(HealthCheckLevel::Drained));
            }
        }
        fleet.run(seconds(1.0));
    }
    drained.len()
}

#[test]
fn failing_health_checks_drain_at_most_20_percent() {
    assert_eq!([1, 3, 5, 20].map(|hosts| count_drained(hosts, 0)), [1, 1, 1, 4]);
    // Each side of a partition counts only the hosts that it can reach.
    assert_eq!(count_drained(20, 10), 4);
}
