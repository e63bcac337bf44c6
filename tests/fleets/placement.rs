//! Who goes where: news of it reach everybody at once, and a host gives each of its GPUs to one at a time.

use std::collections::BTreeSet;
use std::time::Duration;

use peermon::cluster::sim::Fleet;
use peermon::facts::{CheckLevel, CheckResult, Gpu, Gpus, HostFacts, SentJobs, may_drain};
use peermon::model::{Claim, ClaimAnswer};

use crate::{seconds, settled};

/// What `rush` reckons with, where fifty users of fifty daemons choose within a second.
const NEWS: Duration = Duration::from_millis(250);

#[test]
fn where_somebody_was_sent_is_known_to_all_daemons_within_a_quarter_of_a_second() {
    for seed in 1..=3 {
        let mut fleet = settled(seed, 100, 20.0, 0);
        let about = fleet.id(7);
        let mut facts = HostFacts { cores: Some(8), ..HostFacts::default() };
        SentJobs::tell(&[SentJobs { to: fleet.id(9), jobs: 1, seconds: 0 }], &mut facts);
        fleet.restate(7, facts.clone());
        let (number, _) = facts.more_quick.iter().next().unwrap();
        let knows =
            |fleet: &Fleet, who: usize| fleet.view(who, about).is_some_and(|view| view.further.get(number).is_some());
        let all_know = |fleet: &Fleet| (0..fleet.len()).all(|who| who == 7 || knows(fleet, who));
        let took = fleet.run_until(seconds(5.0), seconds(0.01), all_know);
        assert!(took.is_some_and(|took| took <= NEWS), "seed {seed}: {took:?}");
    }
}

/// With so many GPUs, of which the first ones are free.
fn with_gpus(count: usize, free: usize) -> HostFacts {
    let gpu = |place| Gpu { model: "A100".to_owned(), free: Some(place < free), ..Gpu::default() };
    let mut facts = HostFacts { cores: Some(8), ..HostFacts::default() };
    Gpus { trouble: None, list: (0..count).map(gpu).collect() }.tell(&mut facts);
    facts
}

/// Hosts 1 to 9 want one GPU of host 0 at the same moment; what each is told within two seconds.
fn nine_at_once(fleet: &mut Fleet, free: usize, backwards: bool) -> Vec<Option<ClaimAnswer>> {
    fleet.restate(0, with_gpus(4, free)).run(seconds(1.0));
    let mut answers = vec![None; 10];
    for _ in 0..100 {
        let mut askers: Vec<usize> = (1..10).collect();
        if backwards {
            askers.reverse();
        }
        for host in askers {
            let claim = Claim { request: host as u64, fitting: 0b1111, count: 1, waits: false };
            if !matches!(answers[host], Some(ClaimAnswer::Given(_))) {
                answers[host] = fleet.claim(host, 0, claim).or(answers[host]);
            }
        }
        fleet.run(seconds(0.02));
    }
    answers
}

#[track_caller]
fn check_given(answers: &[Option<ClaimAnswer>], expected: usize) {
    let given = answers.iter().filter_map(|answer| match answer {
        Some(ClaimAnswer::Given(devices)) => Some(*devices),
        _ => None,
    });
    let given: Vec<u32> = given.collect();
    let different: BTreeSet<u32> = given.iter().copied().collect();
    assert_eq!((given.len(), different.len()), (expected, expected), "{answers:?}");
}

#[test]
fn of_nine_who_want_the_last_gpus_at_once_each_gets_another_or_none_whatever_is_lost() {
    for (seed, loss) in [(1, 0), (2, 0), (3, 30), (4, 30)] {
        for backwards in [false, true] {
            let mut fleet = settled(seed, 10, 5.0, loss);
            let answers = nine_at_once(&mut fleet, 2, backwards);
            check_given(&answers, 2);
            assert!(answers[1..].iter().all(Option::is_some), "seed {seed}: {answers:?}");
        }
    }
}

#[test]
fn in_a_split_only_those_get_gpus_who_reach_their_host() {
    let mut fleet = settled(5, 10, 5.0, 0);
    fleet.restate(0, with_gpus(4, 3)).run(seconds(1.0));
    fleet.split(5);
    let answers = nine_at_once(&mut fleet, 3, true);
    check_given(&answers, 3);
    assert!(answers[5..].iter().all(Option::is_none), "{answers:?}");
}

/// All `hosts` say that a check has failed, and then each, by its own table, whether it takes no work for it. How many do.
fn drained_of(hosts: usize, island: usize) -> usize {
    let mut fleet = settled(7, hosts, 1.0, 0);
    if island > 0 {
        fleet.split(island).run(seconds(10.0));
    }
    let says = |level| {
        let mut facts = HostFacts { cores: Some(8), ..HostFacts::default() };
        CheckResult::new(level, "disk", "/ is full").tell(&mut facts);
        facts
    };
    for host in 0..hosts {
        fleet.restate(host, says(CheckLevel::Failing));
    }
    fleet.run(seconds(5.0));
    let mut drained = BTreeSet::new();
    for _ in 0..10 {
        for host in 0..hosts {
            if !drained.contains(&host) && may_drain(fleet.id(host), &fleet.table(host)) {
                drained.insert(host);
                fleet.restate(host, says(CheckLevel::Drained));
            }
        }
        fleet.run(seconds(1.0));
    }
    drained.len()
}

#[test]
fn when_a_check_fails_everywhere_a_fifth_of_the_hosts_takes_no_work() {
    assert_eq!([1, 3, 5, 20].map(|hosts| drained_of(hosts, 0)), [1, 1, 1, 4]);
    // Each part of a split reckons with those that it hears.
    assert_eq!(drained_of(20, 10), 4);
}
