//! Host ranking: the five policies and their ties.

use std::collections::BTreeSet;
use std::time::Duration;

use peermon::facts::{Drain, HostFacts, Pressure, UserPresence};
use peermon::model::{HostState, HostView};
use peermon::scheduler::placement::{
    ClassicPolicySortKey, ExclusionReason, HostPattern, Policy, RankedHost, SelectionCriteria, rank,
};
use proptest::prelude::*;

use crate::rows::{host, host_with_load, with_facts, with_user_count};

const BALANCED: Policy = Policy::Balanced { tie_tolerance: Policy::DEFAULT_CPU_TIE_TOLERANCE };
const CPU: Policy = Policy::Cpu { tie_tolerance: Policy::DEFAULT_CPU_TIE_TOLERANCE };
const MEMORY: Policy = Policy::Memory { tie_tolerance_bytes: Policy::DEFAULT_MEM_TIE_TOLERANCE_BYTES };

/// Checks that exactly these orders occur over many seeds. An order is the concatenation of the host names.
#[track_caller]
fn check_orders(hosts: &[HostView], policy: Policy, expected: &[&str]) {
    let orders: BTreeSet<String> = (0..200).map(|seed| ranked_names(hosts, policy, seed)).collect();
    assert_eq!(orders, expected.iter().map(ToString::to_string).collect());
}

fn ranked_names(hosts: &[HostView], policy: Policy, seed: u64) -> String {
    rank(hosts, &SelectionCriteria::unfiltered(policy), seed)
        .best(usize::MAX)
        .iter()
        .map(|host| host.name.as_str())
        .collect()
}

fn as_late(host: HostView) -> HostView {
    HostView { state: HostState::Late, ..host }
}

/// The hosts of the worked example.
fn lab() -> Vec<HostView> {
    vec![
        host_with_load("a", 0.2, 4, 8),
        host_with_load("b", 0.0, 2, 2),
        host_with_load("c", 6.0, 32, 128),
        host_with_load("d", 5.0, 32, 128),
    ]
}

#[test]
fn balanced_policy_cost_includes_the_new_job() {
    // a: 1.2/4 + 1/8 = 0.425. b: 1/2 + 1/2 = 1.0. c: 7/32 + 1/128 = 0.2266. d: 6/32 + 1/128 = 0.1953.
    let hosts = lab();
    let costs: Vec<f64> = hosts.iter().map(|host| BALANCED.cost(host).total()).collect();
    for (cost, expected) in costs.iter().zip([0.425, 1.0, 0.226_562_5, 0.195_312_5]) {
        assert!((cost - expected).abs() < 1e-12, "{cost} {expected}");
    }
    check_orders(&hosts, BALANCED, &["cdab", "dcab"]);
}

#[test]
fn pending_jobs_increase_balanced_cost() {
    // With 6 pending on d: 12/32 + 1/128 = 0.3828. c is first; d and a (0.425) are equal; then b.
    let mut hosts = lab();
    hosts[3].pending_hundredths = 600;
    check_orders(&hosts, BALANCED, &["cdab", "cadb"]);
}

#[test]
fn cpu_policy_cost_includes_pending_jobs() {
    // 1.5/4 = 0.375; (1.0 + 1.0)/4 = 0.5; 0.39/1 = 0.39. a and c are tied; b is not within 0.1 of the best.
    let pending = HostView { pending_hundredths: 100, ..host_with_load("b", 1.0, 4, 8) };
    check_orders(&[host_with_load("a", 1.5, 4, 8), pending, host_with_load("c", 0.39, 1, 8)], CPU, &["acb", "cab"]);
}

#[test]
fn tie_tolerance_is_relative_to_cheapest_remaining_host() {
    // 0.00, 0.08, 0.16 with delta 0.1: when a is taken, b and c are within 0.1 of each other.
    let hosts = [host_with_load("a", 0.0, 1, 8), host_with_load("b", 0.08, 1, 8), host_with_load("c", 0.16, 1, 8)];
    check_orders(&hosts, CPU, &["abc", "acb", "bac"]);
}

#[test]
fn memory_policy_treats_hosts_within_one_gib_as_tied() {
    // 16 and 15 GiB are equal within 1 GiB; 13 is not.
    check_orders(
        &[host_with_load("a", 9.0, 1, 16), host_with_load("b", 0.0, 9, 15), host_with_load("c", 0.0, 9, 13)],
        MEMORY,
        &["abc", "bac"],
    );
}

#[test]
fn random_policy_treats_all_hosts_equally() {
    check_orders(
        &[host_with_load("a", 9.0, 1, 1), host_with_load("b", 0.0, 9, 99), host_with_load("c", 1.0, 1, 9)],
        Policy::Random,
        &["abc", "acb", "bac", "bca", "cab", "cba"],
    );
}

#[test]
fn classic_policy_ranks_hosts_like_peermon_1_1() {
    let classic = |key| Policy::Classic { key, memory_step_kib: Policy::CLASSIC_MEMORY_STEP_KIB };
    // both: a -26,800,000; b -17,000,000; c k = floor((8,388,608 + 500,000) / 1,000,000) = 8: -8,000,000; d as c.
    let pending = HostView { pending_hundredths: 800, ..host_with_load("d", 0.0, 8, 8) };
    let hosts =
        [host_with_load("a", 4.0, 8, 128), host_with_load("b", 0.0, 8, 16), host_with_load("c", 0.0, 8, 8), pending];
    check_orders(&hosts, classic(ClassicPolicySortKey::Both), &["abcd", "abdc"]);
    check_orders(&hosts, classic(ClassicPolicySortKey::Memory), &["abcd", "abdc"]);
    check_orders(&hosts, classic(ClassicPolicySortKey::Cpu), &["bcda", "bdca", "cbda", "cdba", "dbca", "dcba"]);
}

#[test]
fn hosts_with_overdue_reports_lose_ties() {
    let hosts = [
        as_late(host_with_load("a", 0.0, 1, 8)),
        host_with_load("b", 0.05, 1, 8),
        as_late(host_with_load("c", 0.07, 1, 8)),
        host_with_load("d", 0.5, 1, 8),
    ];
    check_orders(&hosts, CPU, &["bacd", "bcad"]);
}

#[test]
fn unknown_memory_ranks_last() {
    let unknown_memory = HostView { memory_available_mib: None, ..host_with_load("a", 0.0, 64, 1) };
    check_orders(&[unknown_memory.clone(), host_with_load("b", 0.0, 1, 3)], MEMORY, &["ba"]);
    // 1/64 + 1 = 1.016 against 2/64 + 1/8 = 0.156
    check_orders(&[unknown_memory, host_with_load("b", 1.0, 64, 8)], BALANCED, &["ba"]);
}

/// Counts how often, over 1000 seeds, a host whose name starts with `prefix` ranks first.
fn count_first_ranked(hosts: &[HostView], policy: Policy, prefix: &str) -> usize {
    let first_name = |seed| rank(hosts, &SelectionCriteria::unfiltered(policy), seed).eligible[0].host.name.to_string();
    (0..1_000).filter(|seed| first_name(*seed).starts_with(prefix)).count()
}

/// Returns `count` identical hosts with numbered names.
fn identical_hosts(prefix: &str, count: usize, load: f64, cores: u32, memory_gib: u32) -> Vec<HostView> {
    (0..count).map(|number| host_with_load(&format!("{prefix}{number}"), load, cores, memory_gib)).collect()
}

#[test]
fn core_count_is_capped_at_8_times_median() {
    let hosts = [identical_hosts("node", 3, 0.0, 8, 64), identical_hosts("liar", 1, 0.0, 65_536, 64)].concat();
    let inflated_cores_and_cost = |policy| {
        let ranking = rank(&hosts, &SelectionCriteria::unfiltered(policy), 1);
        let inflated = *ranking.eligible.iter().find(|ranked| ranked.host.name.as_str() == "liar0").unwrap();
        (inflated.cores, inflated.cost.total())
    };
    // 1/64 + 1/64
    assert_eq!(inflated_cores_and_cost(BALANCED), (64, 0.031_25));
    assert_eq!(inflated_cores_and_cost(CPU), (64, 0.0));
    let classic = Policy::Classic { key: ClassicPolicySortKey::Both, memory_step_kib: Policy::CLASSIC_MEMORY_STEP_KIB };
    assert_eq!(inflated_cores_and_cost(classic).0, 65_536);
    // A capped host keeps its real utilisation, here 32 of 128 cores: (32 * 64/128 + 1) / 64 + 1/64
    let hosts = [identical_hosts("node", 3, 0.0, 8, 64), identical_hosts("server", 1, 32.0, 128, 64)].concat();
    let ranking = rank(&hosts, &SelectionCriteria::unfiltered(BALANCED), 1);
    assert_eq!(ranking.eligible[3].cost.total(), 0.281_25);
}

#[test]
fn idle_hosts_are_chosen_in_proportion_to_cores() {
    let check = |hosts: &[Vec<HostView>], expected: std::ops::RangeInclusive<usize>| {
        let times_first = count_first_ranked(&hosts.concat(), BALANCED, "big");
        assert!(expected.contains(&times_first), "{times_first} of 1000, and not {expected:?}: {hosts:?}");
    };
    let small_hosts = || identical_hosts("node", 30, 0.0, 8, 64);
    // The share is 64 of 304 cores, whether they are real or capped, and then 192 of 432.
    check(&[small_hosts(), identical_hosts("big", 1, 0.0, 64, 64)], 170..=250);
    check(&[small_hosts(), identical_hosts("big", 1, 0.0, 65_536, 64)], 170..=250);
    check(&[small_hosts(), identical_hosts("big", 3, 0.0, 65_536, 64)], 390..=500);
    // The same limit applies to a host that reports a lot of memory.
    check(&[identical_hosts("node", 30, 0.0, 8, 8), identical_hosts("big", 1, 0.0, 8, 1 << 20)], 10..=60);
    // 64 of 88 cores. A host with more than four fifths of the cores always ranks first.
    check(&[identical_hosts("node", 3, 0.0, 8, 64), identical_hosts("big", 1, 0.0, 65_536, 64)], 690..=770);
    check(&[identical_hosts("node", 1, 0.0, 8, 64), identical_hosts("big", 1, 0.0, 65_536, 64)], 1_000..=1_000);
    // The other hosts are worse for a job: they are loaded or short of memory.
    check(&[identical_hosts("node", 30, 8.0, 8, 64), identical_hosts("big", 1, 0.0, 8, 64)], 1_000..=1_000);
    check(&[identical_hosts("node", 30, 8.0, 8, 64), identical_hosts("big", 1, 0.0, 64, 64)], 1_000..=1_000);
    check(&[identical_hosts("node", 30, 0.0, 8, 1), identical_hosts("big", 1, 0.0, 8, 64)], 1_000..=1_000);
}

fn with_users(hosts: Vec<HostView>, users: u32) -> Vec<HostView> {
    hosts.into_iter().map(|host| with_user_count(host, users)).collect()
}

/// The stray tasks of `other` in a login's ranking, beside a desktop with this load.
fn stray_tasks(other: HostView, best_load: f64, policy: Policy) -> Option<u32> {
    let hosts = [host_with_load("best", best_load, 8, 16), other];
    let criteria = SelectionCriteria { counts_stray_load: true, ..SelectionCriteria::unfiltered(policy) };
    rank(&hosts, &criteria, 1).eligible.iter().find(|ranked| *ranked.host == hosts[1]).unwrap().stray_tasks
}

#[test]
fn stray_load_ends_at_half_the_cpus() {
    for (load, best_load, expected) in
        [(0.7, 0.0, None), (0.9, 0.0, Some(1)), (4.2, 0.0, Some(4)), (4.6, 0.0, None), (7.0, 5.0, Some(2))]
    {
        assert_eq!(stray_tasks(host_with_load("other", load, 8, 16), best_load, BALANCED), expected, "{load}");
    }
}

#[test]
fn stray_load_excuses_no_other_cost() {
    let loaded = || host_with_load("other", 2.0, 8, 16);
    let console = UserPresence { users: 1, console: true, should_avoid_host: true };
    for host in [
        host_with_load("other", 2.0, 8, 2),
        HostView { pending_hundredths: 100, ..loaded() },
        with_facts(loaded(), |facts| console.add_to_facts(facts, &[])),
    ] {
        assert_eq!(stray_tasks(host, 0.0, BALANCED), None);
    }

    for policy in [Policy::Balanced { tie_tolerance: 0.0 }, CPU, MEMORY] {
        assert_eq!(stray_tasks(loaded(), 0.0, policy), None, "{policy:?}");
    }
}

#[test]
fn only_empty_host_gets_just_its_share() {
    // Desktops with one user, full desktops, and servers of which the empty one has little memory left.
    for (others, users, cores, memory_gib) in [(7, 1, 8, 244), (7, 9, 8, 244), (5, 2, 64, 3)] {
        let used = with_users(identical_hosts("used", others, 0.0, cores, 244), users);
        let empty = with_users(identical_hosts("empty", 1, 0.0, cores, memory_gib), 0);
        let times_first = count_first_ranked(&[used, empty].concat(), BALANCED, "empty");
        assert!(times_first.abs_diff(1_000 / (others + 1)) <= 40, "{users} users: {times_first} of 1000");
    }
}

#[test]
fn many_empty_hosts_come_first() {
    let used = with_users(identical_hosts("used", 5, 0.0, 8, 16), 2);
    let empty = with_users(identical_hosts("empty", 3, 0.0, 8, 16), 0);
    assert_eq!(count_first_ranked(&[used, empty].concat(), BALANCED, "empty"), 1_000);
}

#[test]
fn zero_tie_delta_orders_hosts_strictly_by_cost() {
    let hosts = [identical_hosts("node", 30, 0.0, 8, 64), identical_hosts("big", 1, 0.0, 64, 64)].concat();
    assert_eq!(count_first_ranked(&hosts, Policy::Balanced { tie_tolerance: 0.0 }, "big"), 1_000);
}

#[test]
fn cpu_and_random_policies_ignore_host_size() {
    let hosts = [identical_hosts("node", 30, 0.0, 8, 64), identical_hosts("big", 1, 0.0, 65_536, 64)].concat();
    for policy in [CPU, Policy::Random] {
        let times_first = count_first_ranked(&hosts, policy, "big");
        assert!((10..=60).contains(&times_first), "{policy:?}: {times_first} of 1000");
    }
}

#[test]
fn excluded_hosts_are_listed_with_reasons() {
    let local_host = host("own");
    let hosts = [
        host("good"),
        HostView { collector: true, ..host("collector") },
        HostView { load1_hundredths: None, ..host("load") },
        HostView { cores: None, ..host("cores") },
        local_host.clone(),
        host("excluded"),
        host("short.example.edu"),
        host("address"),
        HostView { age_hundredths: 6001, ..host("old") },
        HostView { state: HostState::Suspect, ..host("suspect") },
        HostView { state: HostState::Left, ..host("left") },
        HostView { state: HostState::Dead, ..host("dead") },
    ];
    let criteria = SelectionCriteria {
        exclude: ["Excluded".parse().unwrap(), "short".parse().unwrap(), hosts[7].address.to_string().parse().unwrap()]
            .to_vec(),
        exclude_self: Some(local_host.id),
        max_age: Some(Duration::from_secs(60)),
        ..SelectionCriteria::unfiltered(BALANCED)
    };
    let ranking = rank(&hosts, &criteria, 1);
    assert_eq!(ranking.eligible.iter().map(|ranked| ranked.host.name.as_str()).collect::<Vec<_>>(), ["good"]);
    let exclusions: Vec<_> =
        ranking.excluded.iter().map(|(host, reason)| (host.name.as_str(), reason.clone())).collect();
    let excluded_by = |pattern: &str| ExclusionReason::ExcludedByPattern(pattern.to_owned());
    assert_eq!(
        exclusions,
        [
            ("address", excluded_by(&hosts[7].address.to_string())),
            ("collector", ExclusionReason::Collector),
            ("cores", ExclusionReason::CoresUnknown),
            ("excluded", excluded_by("Excluded")),
            ("load", ExclusionReason::LoadUnknown),
            ("old", ExclusionReason::TooOld),
            ("own", ExclusionReason::LocalHost),
            ("short.example.edu", excluded_by("short")),
            ("suspect", ExclusionReason::Suspect),
            ("left", ExclusionReason::Left),
            ("dead", ExclusionReason::Dead),
        ]
    );
}

#[test]
fn host_with_unusable_address_is_excluded() {
    let host_at = |name: &str, address: &str| {
        let address = address.parse().unwrap();
        HostView { address, addresses: vec![address], ..host(name) }
    };
    for address in ["127.0.0.1", "127.0.1.1", "::1", "169.254.9.9", "fe80::1", "0.0.0.0", "::", "224.0.0.1", "ff02::1"]
    {
        let hosts = [host("good"), host_at("odd", address)];
        let ranking = rank(&hosts, &SelectionCriteria::unfiltered(BALANCED), 1);
        assert_eq!(ranking.excluded, [(&hosts[1], ExclusionReason::UnusableAddress)], "{address}");
    }
    // Loopback addresses are usable if the whole network runs on one machine, as in the demo.
    let hosts = [host_at("a", "127.0.0.1"), host_at("b", "127.0.0.2"), host_at("c", "::1")];
    assert_eq!(rank(&hosts, &SelectionCriteria::unfiltered(BALANCED), 1).excluded, []);
}

fn any_policy() -> impl Strategy<Value = Policy> {
    prop_oneof![
        (0.0..2.0).prop_map(|delta| Policy::Balanced { tie_tolerance: delta }),
        (0.0..2.0).prop_map(|delta| Policy::Cpu { tie_tolerance: delta }),
        (0u64..8 << 30).prop_map(|delta_bytes| Policy::Memory { tie_tolerance_bytes: delta_bytes }),
        Just(Policy::Random),
        prop_oneof![
            Just(ClassicPolicySortKey::Cpu),
            Just(ClassicPolicySortKey::Memory),
            Just(ClassicPolicySortKey::Both)
        ]
        .prop_map(|key| Policy::Classic { key, memory_step_kib: Policy::CLASSIC_MEMORY_STEP_KIB }),
    ]
}

fn any_host() -> impl Strategy<Value = HostView> {
    let state = prop_oneof![4 => Just(HostState::Fresh), 2 => Just(HostState::Late), 1 => Just(HostState::Dead)];
    let load = proptest::option::weighted(0.9, 0u32..1000);
    let memory = proptest::option::weighted(0.9, 0u32..20_000);
    let metrics = (load, 0u32..400, proptest::option::weighted(0.9, 0u32..9), memory);
    (0u32..1_000_000, state, metrics, any::<bool>()).prop_map(
        |(number, state, (load, pending, cores, memory), collector)| HostView {
            state,
            load1_hundredths: load,
            pending_hundredths: pending,
            cores,
            memory_available_mib: memory,
            collector,
            ..host(&format!("node{number}"))
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if cfg!(feature = "full-tests") { 1_000 } else { 50 }))]

    #[test]
    fn every_host_is_ranked_or_excluded_exactly_once(
        hosts in prop::collection::vec(any_host(), 0..40), policy in any_policy(), seed: u64,
    ) {
        let ranking = rank(&hosts, &SelectionCriteria::unfiltered(policy), seed);
        let mut classified: Vec<*const HostView> = ranking.eligible.iter().map(|ranked| std::ptr::from_ref(ranked.host)).collect();
        prop_assert!(ranking.eligible.iter().all(|ranked| ranked.host.is_available()));
        prop_assert!(ranking.excluded.iter().all(|(host, _)| !host.is_available()));
        classified.extend(ranking.excluded.iter().map(|(host, _)| std::ptr::from_ref(*host)));
        classified.sort();
        let mut all_hosts: Vec<_> = hosts.iter().map(std::ptr::from_ref).collect();
        all_hosts.sort();
        prop_assert_eq!(classified, all_hosts);
    }

    #[test]
    fn ranking_is_independent_of_input_order(
        hosts in prop::collection::btree_map(0u32..1000, any_host(), 0..40), policy in any_policy(), seed: u64,
    ) {
        let mut hosts: Vec<HostView> = hosts.into_iter().map(|(number, row)| HostView { id: host(&format!("n{number}")).id, ..row }).collect();
        let forwards: Vec<_> = rank(&hosts, &SelectionCriteria::unfiltered(policy), seed).eligible.iter().map(|ranked| ranked.host.id).collect();
        hosts.reverse();
        let backwards: Vec<_> = rank(&hosts, &SelectionCriteria::unfiltered(policy), seed).eligible.iter().map(|ranked| ranked.host.id).collect();
        prop_assert_eq!(forwards, backwards);
    }

    #[test]
    fn ranking_follows_cost_within_tie_tolerance(
        hosts in prop::collection::vec(any_host(), 0..40), policy in any_policy(), seed: u64,
    ) {
        let ranking = rank(&hosts, &SelectionCriteria::unfiltered(policy), seed);
        let mut highest_best_load = 0.0_f64;
        for (position, current) in ranking.eligible.iter().enumerate() {
            let remaining = &ranking.eligible[position..];
            let best = remaining.iter().min_by(|a, b| a.cost.total().total_cmp(&b.cost.total())).unwrap();
            // Memory below 4 GiB counts like load. A host that was once tied stays so.
            let load = |ranked: &RankedHost<'_>| {
                let scarcity = ranked.host.memory_available_mib.map_or(1.0, |mib| 1024.0 / f64::from(mib.min(4096)));
                CPU.cost(ranked.host).total() + scarcity
            };
            highest_best_load = highest_best_load.max(load(best));
            let is_as_idle = load(current) <= highest_best_load + policy.tie_tolerance() + 1e-9;
            let is_only_smaller = matches!(policy, Policy::Balanced { .. }) && is_as_idle;
            let best = best.cost.total();
            prop_assert!(current.cost.total() <= best + policy.tie_tolerance() || is_only_smaller);
            let is_fresh_and_tied = |other: &RankedHost<'_>| {
                other.host.state == HostState::Fresh && other.cost.total() <= best + policy.tie_tolerance()
            };
            prop_assert!(current.host.state == HostState::Fresh || !remaining.iter().any(is_fresh_and_tied));
        }
    }

    #[test]
    fn selected_hosts_are_the_highest_ranked(
        hosts in prop::collection::vec(any_host(), 0..40), policy in any_policy(), seed: u64, count in 0usize..50,
    ) {
        let criteria = SelectionCriteria::unfiltered(policy);
        let ranked = rank(&hosts, &criteria, seed).eligible;
        let picked = rank(&hosts, &criteria, seed).best(count);
        prop_assert_eq!(picked.len(), count.min(ranked.len()));
        prop_assert!(picked.iter().zip(&ranked).all(|(picked, ranked)| std::ptr::eq(*picked, ranked.host)));
    }
}

#[track_caller]
fn check_pattern(pattern_text: &str, name: &str, expected: bool) {
    let pattern: HostPattern = pattern_text.parse().unwrap();
    assert_eq!(pattern.matches(&host(name)), expected, "--exclude {pattern_text}, a host called {name}");
}

#[test]
fn exclude_pattern_ignores_domain_if_either_name_is_unqualified() {
    check_pattern("node1", "node1", true);
    check_pattern("node1.cs.example.edu", "node1", true);
    check_pattern("node1", "node1.cs.example.edu", true);
    check_pattern("NODE1.cs.example.edu", "Node1", true);
    check_pattern("node1.cs.example.edu.", "node1", true);
    check_pattern("node1.", "node1.cs.example.edu.", true);
    check_pattern("node1.cs.example.edu.", "node1.cs.example.edu", true);
    check_pattern("node1.a.edu", "node1.b.edu", false);
    check_pattern("node1.cs.example.edu", "node10", false);
    check_pattern("node", "node1", false);
    let ipv6_host = HostView { addresses: vec!["fd77::1".parse().unwrap()], ..host("six") };
    for pattern_text in ["fd77::1", "fd77:0:0::1", "[fd77::1]"] {
        assert!(pattern_text.parse::<HostPattern>().unwrap().matches(&ipv6_host), "{pattern_text}");
    }
}

#[test]
fn console_user_adds_cost_except_in_classic_policy() {
    let with_console_user = |is_avoided: bool, host: HostView| {
        let mut facts = HostFacts::default();
        UserPresence { users: 1, console: true, should_avoid_host: is_avoided }.add_to_facts(&mut facts, &[]);
        HostView { further: facts.report_facts, ..host }
    };
    let occupied = with_console_user(true, host_with_load("a", 0.2, 4, 8));
    // 1.2/4 + 1 + 1/8
    assert!((BALANCED.cost(&occupied).total() - 1.425).abs() < 1e-12);
    assert!((CPU.cost(&occupied).total() - 1.05).abs() < 1e-12);
    let classic = Policy::Classic { key: ClassicPolicySortKey::Both, memory_step_kib: Policy::CLASSIC_MEMORY_STEP_KIB };
    assert_eq!(classic.cost(&occupied), classic.cost(&host_with_load("a", 0.2, 4, 8)));
    assert_eq!(
        BALANCED.cost(&with_console_user(false, host_with_load("a", 0.2, 4, 8))),
        BALANCED.cost(&host_with_load("a", 0.2, 4, 8))
    );
    let mut facts = HostFacts::default();
    Drain::new("ada", "new disk", 0, None).add_to_facts(&mut facts);
    let drained = HostView { not_offered: facts.refuses_new_jobs, further: facts.metadata_facts, ..occupied.clone() };
    assert_eq!(
        rank(&[drained], &SelectionCriteria::unfiltered(BALANCED), 1).excluded[0].1,
        ExclusionReason::Drained("new disk".to_owned())
    );
    let unavailable = HostView { not_offered: true, ..occupied };
    assert_eq!(
        rank(&[unavailable], &SelectionCriteria::unfiltered(BALANCED), 1).excluded[0].1,
        ExclusionReason::ConsoleInUse
    );
}

#[test]
fn thrashing_host_is_excluded_except_in_classic_policy() {
    let with_pressure = |name: &str, memory: u8| {
        let mut facts = HostFacts::default();
        Pressure { cpu: 100, memory, io: 0 }.add_to_facts(&mut facts);
        HostView { further: facts.report_facts, ..host(name) }
    };
    let hosts = [with_pressure("waits", 19), with_pressure("swaps", 20)];
    let ranking = rank(&hosts, &SelectionCriteria::unfiltered(BALANCED), 1);
    assert_eq!((ranking.eligible[0].host.name.as_str(), ranking.eligible.len()), ("waits", 1));
    let reason = ranking.excluded[0].1.to_string();
    assert_eq!(reason, "short of memory: all tasks are stalled 20% of the time");
    let classic = Policy::Classic { key: ClassicPolicySortKey::Cpu, memory_step_kib: 1 };
    assert_eq!(rank(&hosts, &SelectionCriteria::unfiltered(classic), 1).eligible.len(), 2);
}
