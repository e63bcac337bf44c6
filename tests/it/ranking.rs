//! Which host is best: the five policies and their ties.

use std::collections::BTreeSet;
use std::time::Duration;

use peermon::facts::{Drain, HostFacts, Presence, Pressure};
use peermon::model::{HostState, HostView};
use peermon::scheduler::placement::{ClassicKey, Criteria, HostPattern, LeftOut, Policy, Ranked, pick, rank};
use proptest::prelude::*;

use crate::rows::{busy, host};

const BALANCED: Policy = Policy::Balanced { delta: Policy::CPU_DELTA };
const CPU: Policy = Policy::Cpu { delta: Policy::CPU_DELTA };
const MEMORY: Policy = Policy::Memory { delta_bytes: Policy::MEM_DELTA_BYTES };

/// Checks that over many seeds exactly these orders come out (names joined without spaces).
#[track_caller]
fn check_orders(hosts: &[HostView], policy: Policy, expected: &[&str]) {
    let orders: BTreeSet<String> = (0..200).map(|seed| order(hosts, policy, seed)).collect();
    assert_eq!(orders, expected.iter().map(ToString::to_string).collect());
}

fn order(hosts: &[HostView], policy: Policy, seed: u64) -> String {
    pick(hosts, &Criteria::all(policy), usize::MAX, seed).iter().map(|host| host.name.as_str()).collect()
}

fn late(host: HostView) -> HostView {
    HostView { state: HostState::Late, ..host }
}

/// The hosts of the worked example.
fn lab() -> Vec<HostView> {
    vec![busy("a", 0.2, 4, 8), busy("b", 0.0, 2, 2), busy("c", 6.0, 32, 128), busy("d", 5.0, 32, 128)]
}

#[test]
fn balanced_asks_how_crowded_a_host_would_be_with_me_on_it() {
    // a: 1.2/4 + 1/8 = 0.425. b: 1/2 + 1/2 = 1.0. c: 7/32 + 1/128 = 0.2266. d: 6/32 + 1/128 = 0.1953.
    let hosts = lab();
    let costs: Vec<f64> = hosts.iter().map(|host| BALANCED.cost(host).total()).collect();
    for (cost, expected) in costs.iter().zip([0.425, 1.0, 0.226_562_5, 0.195_312_5]) {
        assert!((cost - expected).abs() < 1e-12, "{cost} {expected}");
    }
    check_orders(&hosts, BALANCED, &["cdab", "dcab"]);
}

#[test]
fn whoever_is_on_the_way_to_a_host_makes_it_more_crowded() {
    // With 6 pending on d: 12/32 + 1/128 = 0.3828. c is first; d and a (0.425) are equal; then b.
    let mut hosts = lab();
    hosts[3].pending_hundredths = 600;
    check_orders(&hosts, BALANCED, &["cdab", "cadb"]);
}

#[test]
fn cpu_is_load_per_core_with_those_on_the_way() {
    // 1.5/4 = 0.375; (1.0 + 1.0)/4 = 0.5; 0.39/1 = 0.39: the first and the last are equal, the other one is not
    // within 0.1 of the best.
    let pending = HostView { pending_hundredths: 100, ..busy("b", 1.0, 4, 8) };
    check_orders(&[busy("a", 1.5, 4, 8), pending, busy("c", 0.39, 1, 8)], CPU, &["acb", "cab"]);
}

#[test]
fn a_tie_begins_anew_at_the_best_cost_that_is_left() {
    // 0.00, 0.08, 0.16 with delta 0.1: when a is taken, b and c are within 0.1 of each other.
    let hosts = [busy("a", 0.0, 1, 8), busy("b", 0.08, 1, 8), busy("c", 0.16, 1, 8)];
    check_orders(&hosts, CPU, &["abc", "acb", "bac"]);
}

#[test]
fn mem_is_available_memory_in_steps_of_a_gibibyte() {
    // 16 and 15 GiB are equal within 1 GiB; 13 is not.
    check_orders(&[busy("a", 9.0, 1, 16), busy("b", 0.0, 9, 15), busy("c", 0.0, 9, 13)], MEMORY, &["abc", "bac"]);
}

#[test]
fn random_takes_all_hosts_for_equal() {
    check_orders(
        &[busy("a", 9.0, 1, 1), busy("b", 0.0, 9, 99), busy("c", 1.0, 1, 9)],
        Policy::Random,
        &["abc", "acb", "bac", "bca", "cab", "cba"],
    );
}

#[test]
fn classic_sorts_as_peermon_1_1_did_and_knows_no_pending_jobs() {
    let classic = |key| Policy::Classic { key, memory_step_kib: Policy::CLASSIC_MEMORY_STEP_KIB };
    // both: a -26,800,000; b -17,000,000; c k = floor((8,388,608 + 500,000) / 1,000,000) = 8: -8,000,000; d as c.
    let pending = HostView { pending_hundredths: 800, ..busy("d", 0.0, 8, 8) };
    let hosts = [busy("a", 4.0, 8, 128), busy("b", 0.0, 8, 16), busy("c", 0.0, 8, 8), pending];
    check_orders(&hosts, classic(ClassicKey::Both), &["abcd", "abdc"]);
    check_orders(&hosts, classic(ClassicKey::Memory), &["abcd", "abdc"]);
    check_orders(&hosts, classic(ClassicKey::Cpu), &["bcda", "bdca", "cbda", "cdba", "dbca", "dcba"]);
}

#[test]
fn late_hosts_come_after_the_others_of_their_tie_and_no_later() {
    let hosts = [late(busy("a", 0.0, 1, 8)), busy("b", 0.05, 1, 8), late(busy("c", 0.07, 1, 8)), busy("d", 0.5, 1, 8)];
    check_orders(&hosts, CPU, &["bacd", "bcad"]);
}

#[test]
fn a_host_whose_memory_is_unknown_is_behind_all_that_say_theirs_where_memory_counts() {
    let unknown = HostView { memory_available_mib: None, ..busy("a", 0.0, 64, 1) };
    check_orders(&[unknown.clone(), busy("b", 0.0, 1, 3)], MEMORY, &["ba"]);
    // 1/64 + 1 = 1.016 against 2/64 + 1/8 = 0.156
    check_orders(&[unknown, busy("b", 1.0, 64, 8)], BALANCED, &["ba"]);
}

/// How often, in a thousand draws, one of the hosts whose names begin so is the first.
fn first_of_a_thousand(hosts: &[HostView], policy: Policy, name: &str) -> usize {
    let first = |seed| rank(hosts, &Criteria::all(policy), seed).eligible[0].host.name.to_string();
    (0..1_000).filter(|seed| first(*seed).starts_with(name)).count()
}

/// `count` hosts with such names and these figures.
fn many(name: &str, count: usize, load: f64, cores: u32, memory_gib: u32) -> Vec<HostView> {
    (0..count).map(|number| busy(&format!("{name}{number}"), load, cores, memory_gib)).collect()
}

#[test]
fn cores_beyond_8_times_the_median_count_for_nothing() {
    let hosts = [many("node", 3, 0.0, 8, 64), many("liar", 1, 0.0, 65_536, 64)].concat();
    let cores_of_liar = |policy| {
        let ranking = rank(&hosts, &Criteria::all(policy), 1);
        let liar = *ranking.eligible.iter().find(|ranked| ranked.host.name.as_str() == "liar0").unwrap();
        (liar.cores, liar.cost.total())
    };
    // 1/64 + 1/64
    assert_eq!(cores_of_liar(BALANCED), (64, 0.031_25));
    assert_eq!(cores_of_liar(CPU), (64, 0.0));
    let classic = Policy::Classic { key: ClassicKey::Both, memory_step_kib: Policy::CLASSIC_MEMORY_STEP_KIB };
    assert_eq!(cores_of_liar(classic).0, 65_536);
    // An honest one is as busy as it is: 32 of 128 cores. (32 * 64/128 + 1) / 64 + 1/64
    let hosts = [many("node", 3, 0.0, 8, 64), many("server", 1, 32.0, 128, 64)].concat();
    let ranking = rank(&hosts, &Criteria::all(BALANCED), 1);
    assert_eq!(ranking.eligible[3].cost.total(), 0.281_25);
}

#[test]
fn who_is_ahead_for_its_size_alone_is_the_first_no_more_often_than_it_has_a_share_of_the_cores() {
    let check = |hosts: &[Vec<HostView>], expected: std::ops::RangeInclusive<usize>| {
        let first = first_of_a_thousand(&hosts.concat(), BALANCED, "big");
        assert!(expected.contains(&first), "{first} of 1000, and not {expected:?}: {hosts:?}");
    };
    let equals = || many("node", 30, 0.0, 8, 64);
    // 64 of 304 cores, whether they are there or not; 192 of 432.
    check(&[equals(), many("big", 1, 0.0, 64, 64)], 170..=250);
    check(&[equals(), many("big", 1, 0.0, 65_536, 64)], 170..=250);
    check(&[equals(), many("big", 3, 0.0, 65_536, 64)], 390..=500);
    // Memory is told too.
    check(&[many("node", 30, 0.0, 8, 8), many("big", 1, 0.0, 8, 1 << 20)], 10..=60);
    // 64 of 88 cores; and one that has more than four fifths stays the first.
    check(&[many("node", 3, 0.0, 8, 64), many("big", 1, 0.0, 65_536, 64)], 690..=770);
    check(&[many("node", 1, 0.0, 8, 64), many("big", 1, 0.0, 65_536, 64)], 1_000..=1_000);
    // Nobody would choose the others: a job there would feel the load, or lack memory.
    check(&[many("node", 30, 8.0, 8, 64), many("big", 1, 0.0, 8, 64)], 1_000..=1_000);
    check(&[many("node", 30, 8.0, 8, 64), many("big", 1, 0.0, 64, 64)], 1_000..=1_000);
    check(&[many("node", 30, 0.0, 8, 1), many("big", 1, 0.0, 8, 64)], 1_000..=1_000);
}

#[test]
fn who_wants_the_exact_order_gets_it() {
    let hosts = [many("node", 30, 0.0, 8, 64), many("big", 1, 0.0, 64, 64)].concat();
    assert_eq!(first_of_a_thousand(&hosts, Policy::Balanced { delta: 0.0 }, "big"), 1_000);
}

#[test]
fn under_cpu_and_random_size_makes_no_host_better() {
    let hosts = [many("node", 30, 0.0, 8, 64), many("big", 1, 0.0, 65_536, 64)].concat();
    for policy in [CPU, Policy::Random] {
        let first = first_of_a_thousand(&hosts, policy, "big");
        assert!((10..=60).contains(&first), "{policy:?}: {first} of 1000");
    }
}

#[test]
fn whoever_is_left_out_is_named_with_the_reason() {
    let own = host("own");
    let hosts = [
        host("good"),
        HostView { collector: true, ..host("collector") },
        HostView { load1_hundredths: None, ..host("load") },
        HostView { cores: None, ..host("cores") },
        own.clone(),
        host("excluded"),
        host("short.example.edu"),
        host("address"),
        HostView { age_hundredths: 6001, ..host("old") },
        HostView { state: HostState::Suspect, ..host("suspect") },
        HostView { state: HostState::Left, ..host("left") },
        HostView { state: HostState::Dead, ..host("dead") },
    ];
    let criteria = Criteria {
        exclude: ["Excluded".parse().unwrap(), "short".parse().unwrap(), hosts[7].address.to_string().parse().unwrap()]
            .to_vec(),
        exclude_self: Some(own.id),
        max_age: Some(Duration::from_secs(60)),
        ..Criteria::all(BALANCED)
    };
    let ranking = rank(&hosts, &criteria, 1);
    assert_eq!(ranking.eligible.iter().map(|ranked| ranked.host.name.as_str()).collect::<Vec<_>>(), ["good"]);
    let left_out: Vec<_> = ranking.left_out.iter().map(|(host, why)| (host.name.as_str(), why.clone())).collect();
    let excluded = |by: &str| LeftOut::Excluded(by.to_owned());
    assert_eq!(
        left_out,
        [
            ("address", excluded(&hosts[7].address.to_string())),
            ("collector", LeftOut::Collector),
            ("cores", LeftOut::CoresUnknown),
            ("excluded", excluded("Excluded")),
            ("load", LeftOut::LoadUnknown),
            ("old", LeftOut::TooOld),
            ("own", LeftOut::Own),
            ("short.example.edu", excluded("short")),
            ("suspect", LeftOut::Suspect),
            ("left", LeftOut::Left),
            ("dead", LeftOut::Dead),
        ]
    );
}

#[test]
fn a_host_whose_address_leads_nowhere_from_here_is_chosen_by_nobody() {
    let at = |name: &str, address: &str| {
        let address = address.parse().unwrap();
        HostView { address, addresses: vec![address], ..host(name) }
    };
    for address in ["127.0.0.1", "127.0.1.1", "::1", "169.254.9.9", "fe80::1", "0.0.0.0", "::", "224.0.0.1", "ff02::1"]
    {
        let hosts = [host("good"), at("odd", address)];
        let ranking = rank(&hosts, &Criteria::all(BALANCED), 1);
        assert_eq!(ranking.left_out, [(&hosts[1], LeftOut::Nowhere)], "{address}");
    }
    // A network of one machine alone, as in the demo.
    let hosts = [at("a", "127.0.0.1"), at("b", "127.0.0.2"), at("c", "::1")];
    assert_eq!(rank(&hosts, &Criteria::all(BALANCED), 1).left_out, []);
}

fn any_policy() -> impl Strategy<Value = Policy> {
    prop_oneof![
        (0.0..2.0).prop_map(|delta| Policy::Balanced { delta }),
        (0.0..2.0).prop_map(|delta| Policy::Cpu { delta }),
        (0u64..8 << 30).prop_map(|delta_bytes| Policy::Memory { delta_bytes }),
        Just(Policy::Random),
        prop_oneof![Just(ClassicKey::Cpu), Just(ClassicKey::Memory), Just(ClassicKey::Both)]
            .prop_map(|key| Policy::Classic { key, memory_step_kib: Policy::CLASSIC_MEMORY_STEP_KIB }),
    ]
}

fn any_host() -> impl Strategy<Value = HostView> {
    let state = prop_oneof![4 => Just(HostState::Fresh), 2 => Just(HostState::Late), 1 => Just(HostState::Dead)];
    let load = proptest::option::weighted(0.9, 0u32..1000);
    let memory = proptest::option::weighted(0.9, 0u32..20_000);
    let figures = (load, 0u32..400, proptest::option::weighted(0.9, 0u32..9), memory);
    (0u32..1_000_000, state, figures, any::<bool>()).prop_map(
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
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn every_host_is_either_ranked_once_or_left_out_once(
        hosts in prop::collection::vec(any_host(), 0..40), policy in any_policy(), seed: u64,
    ) {
        let ranking = rank(&hosts, &Criteria::all(policy), seed);
        let mut judged: Vec<*const HostView> = ranking.eligible.iter().map(|ranked| std::ptr::from_ref(ranked.host)).collect();
        prop_assert!(ranking.eligible.iter().all(|ranked| ranked.host.is_offered()));
        prop_assert!(ranking.left_out.iter().all(|(host, _)| !host.is_offered()));
        judged.extend(ranking.left_out.iter().map(|(host, _)| std::ptr::from_ref(*host)));
        judged.sort();
        let mut all: Vec<_> = hosts.iter().map(std::ptr::from_ref).collect();
        all.sort();
        prop_assert_eq!(judged, all);
    }

    #[test]
    fn a_seed_gives_one_order_in_whatever_order_the_rows_come(
        hosts in prop::collection::btree_map(0u32..1000, any_host(), 0..40), policy in any_policy(), seed: u64,
    ) {
        let mut hosts: Vec<HostView> = hosts.into_iter().map(|(number, row)| HostView { id: host(&format!("n{number}")).id, ..row }).collect();
        let forwards: Vec<_> = rank(&hosts, &Criteria::all(policy), seed).eligible.iter().map(|r| r.host.id).collect();
        hosts.reverse();
        let backwards: Vec<_> = rank(&hosts, &Criteria::all(policy), seed).eligible.iter().map(|r| r.host.id).collect();
        prop_assert_eq!(forwards, backwards);
    }

    #[test]
    fn nobody_is_taken_before_a_host_that_is_better_by_more_than_the_delta(
        hosts in prop::collection::vec(any_host(), 0..40), policy in any_policy(), seed: u64,
    ) {
        let ranking = rank(&hosts, &Criteria::all(policy), seed);
        for (place, taken) in ranking.eligible.iter().enumerate() {
            let behind = &ranking.eligible[place..];
            let best = behind.iter().min_by(|a, b| a.cost.total().total_cmp(&b.cost.total())).unwrap();
            let load = |ranked: &Ranked<'_>| CPU.cost(ranked.host).total();
            let is_smaller = taken.cores < best.cores || taken.host.memory_available_mib < best.host.memory_available_mib;
            let is_as_idle = load(taken) <= load(best) + policy.delta() + 1e-9;
            let only_smaller = matches!(policy, Policy::Balanced { .. }) && is_smaller && is_as_idle;
            let best = best.cost.total();
            prop_assert!(taken.cost.total() <= best + policy.delta() || only_smaller);
            let prompt_equal = |other: &Ranked<'_>| {
                other.host.state == HostState::Fresh && other.cost.total() <= best + policy.delta()
            };
            prop_assert!(taken.host.state == HostState::Fresh || !behind.iter().any(prompt_equal));
        }
    }

    #[test]
    fn pick_is_the_beginning_of_rank(
        hosts in prop::collection::vec(any_host(), 0..40), policy in any_policy(), seed: u64, count in 0usize..50,
    ) {
        let criteria = Criteria::all(policy);
        let ranked = rank(&hosts, &criteria, seed).eligible;
        let picked = pick(&hosts, &criteria, count, seed);
        prop_assert_eq!(picked.len(), count.min(ranked.len()));
        prop_assert!(picked.iter().zip(&ranked).all(|(picked, ranked)| std::ptr::eq(*picked, ranked.host)));
    }
}

#[track_caller]
fn check_pattern(typed: &str, name: &str, expected: bool) {
    let pattern: HostPattern = typed.parse().unwrap();
    assert_eq!(pattern.matches(&host(name)), expected, "--exclude {typed}, a host called {name}");
}

#[test]
fn a_host_to_leave_out_is_compared_without_the_domain_where_one_side_has_none() {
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
    let six = HostView { addresses: vec!["fd77::1".parse().unwrap()], ..host("six") };
    for typed in ["fd77::1", "fd77:0:0::1", "[fd77::1]"] {
        assert!(typed.parse::<HostPattern>().unwrap().matches(&six), "{typed}");
    }
}

#[test]
fn where_somebody_sits_a_host_is_avoided_as_if_each_core_had_one_job_more_and_classic_does_not_know_it() {
    let sits = |is_avoided: bool, host: HostView| {
        let mut facts = HostFacts::default();
        Presence { users: 1, console: true, is_avoided }.tell(&mut facts, &[]);
        HostView { further: facts.more_quick, ..host }
    };
    let taken = sits(true, busy("a", 0.2, 4, 8));
    // 1.2/4 + 1 + 1/8
    assert!((BALANCED.cost(&taken).total() - 1.425).abs() < 1e-12);
    assert!((CPU.cost(&taken).total() - 1.05).abs() < 1e-12);
    let classic = Policy::Classic { key: ClassicKey::Both, memory_step_kib: Policy::CLASSIC_MEMORY_STEP_KIB };
    assert_eq!(classic.cost(&taken), classic.cost(&busy("a", 0.2, 4, 8)));
    assert_eq!(BALANCED.cost(&sits(false, busy("a", 0.2, 4, 8))), BALANCED.cost(&busy("a", 0.2, 4, 8)));
    let mut facts = HostFacts::default();
    Drain::new("ada", "new disk", 0, None).tell(&mut facts);
    let drained = HostView { not_offered: facts.not_offered, further: facts.more_slow, ..taken.clone() };
    assert_eq!(rank(&[drained], &Criteria::all(BALANCED), 1).left_out[0].1, LeftOut::Drained("new disk".to_owned()));
    let excluded = HostView { not_offered: true, ..taken };
    assert_eq!(rank(&[excluded], &Criteria::all(BALANCED), 1).left_out[0].1, LeftOut::Console);
}

#[test]
fn a_host_that_does_little_but_swap_is_left_out_except_by_peermon_1_1s_rule() {
    let with_pressure = |name: &str, memory: u8| {
        let mut facts = HostFacts::default();
        Pressure { cpu: 100, memory, io: 0 }.tell(&mut facts);
        HostView { further: facts.more_quick, ..host(name) }
    };
    let hosts = [with_pressure("waits", 19), with_pressure("swaps", 20)];
    let ranking = rank(&hosts, &Criteria::all(BALANCED), 1);
    assert_eq!((ranking.eligible[0].host.name.as_str(), ranking.eligible.len()), ("waits", 1));
    let why = ranking.left_out[0].1.to_string();
    assert_eq!(why, "short of memory: all tasks are stalled 20% of the time");
    let classic = Policy::Classic { key: ClassicKey::Cpu, memory_step_kib: 1 };
    assert_eq!(rank(&hosts, &Criteria::all(classic), 1).eligible.len(), 2);
}
