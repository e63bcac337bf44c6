//! Properties that hold for every fact, and for bodies written by other versions.

use std::collections::BTreeSet;

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;

use super::fact::Bytes;
use super::*;
use crate::model::cbor::hex;
use crate::model::{Body, Further, Label};

fn further(facts: &std::collections::BTreeMap<u32, Vec<u8>>) -> Further {
    let mut further = Further::default();
    facts.iter().for_each(|(number, bytes)| further.put(*number, bytes));
    further
}

fn heard_slow(facts: &HostFacts) -> (HostFacts, u32) {
    HostFacts::heard(None, &facts.slow())
}

#[test]
fn every_fact_has_a_number_of_its_own_and_each_kind_is_in_order() {
    for kind in [Kind::Quick, Kind::Slow] {
        let numbers: Vec<u32> = FACTS.iter().filter(|fact| fact.kind == kind).map(|fact| fact.number).collect();
        assert!(numbers.is_sorted_by(|one, next| one < next), "{kind:?}: {numbers:?}");
        let items = FACTS.iter().filter(|fact| fact.kind == kind && matches!(fact.bytes, Bytes::Item { .. }));
        assert!(items.map(|fact| fact.number).eq(0..numbers.iter().filter(|number| **number < FURTHER).count() as u32));
    }
    // Clients see quick and slow facts together.
    let further: Vec<u32> = FACTS.iter().map(|fact| fact.number).filter(|number| *number >= FURTHER).collect();
    assert_eq!(further.iter().collect::<BTreeSet<_>>().len(), further.len());
    let names: BTreeSet<&str> = FIELDS.iter().map(|field| field.name).collect();
    assert_eq!(names.len(), FIELDS.len());
}

#[test]
fn what_cannot_be_read_is_unknown_and_counted_and_the_rest_is_known() {
    let quick = |text: &str| {
        let (facts, unreadable) = HostFacts::heard(Some(&Body(hex(text).into())), &Body::default());
        let numbers: Vec<u32> = facts.more_quick.iter().map(|(number, _)| number).collect();
        (facts.load.load1_hundredths, facts.load.memory_available_mib, numbers, unreadable)
    };
    assert_eq!(quick(""), (None, None, vec![], 0));
    assert_eq!(quick("05 f6"), (Some(5), None, vec![], 0));
    assert_eq!(quick("05 07 18 64 41 00 18 65 40"), (Some(5), Some(7), vec![100, 101], 0));
    assert_eq!(quick("61 61 07 18 64 40"), (None, Some(7), vec![100], 1), "a load that is a text");
    assert_eq!(quick("1b 0000000100000000 07"), (None, Some(7), vec![], 1), "a load of 33 bits");
    assert_eq!(quick("05 07 18 64 f6"), (Some(5), Some(7), vec![], 1), "no byte string");
    assert_eq!(quick("05 07 18 65 40 18 64 40"), (Some(5), Some(7), vec![101], 1), "in no order");
    assert_eq!(quick("05 07 00 40"), (Some(5), Some(7), vec![], 1), "a fact that has a place");
}

#[test]
fn what_a_terminal_would_obey_or_nobody_can_mean_is_not_taken_from_a_card() {
    let label = |number: u32| format!("{number}=").parse::<Label>().unwrap();
    let bad = [
        HostFacts { software: "2\x1b[31m".into(), ..HostFacts::default() },
        HostFacts { software: "2".repeat(33).into(), ..HostFacts::default() },
        HostFacts { labels: vec![label(2), label(1)], ..HostFacts::default() },
        HostFacts { labels: (1..10).map(label).collect(), ..HostFacts::default() },
    ];
    for facts in bad {
        assert_eq!(heard_slow(&facts), (HostFacts::default(), 1), "{facts:?}");
    }
}

#[test]
fn an_uptime_behind_which_counting_ends_is_not_taken_and_not_said() {
    let uptime = |seconds| HostFacts { uptime_seconds: Some(seconds), ..HostFacts::default() };
    let (most, above) = (u64::from(u32::MAX), u64::from(u32::MAX) + 1);
    assert_eq!(heard_slow(&uptime(most)), (uptime(most), 0));
    assert_eq!(heard_slow(&uptime(above)), (uptime(above).without_uptime(), 0));
    let forged = Body(hex("f6 f6 1b 0000000100000000 80 60").into());
    assert_eq!(HostFacts::heard(None, &forged), (HostFacts::default(), 1));
}

impl HostFacts {
    fn without_uptime(self) -> Self {
        Self { uptime_seconds: None, ..self }
    }
}

#[test]
fn a_job_that_begins_or_ends_is_urgent_and_a_card_is_outdated_by_what_stands_on_it() {
    let facts = |load, cores| HostFacts {
        load: Load { load1_hundredths: load, ..Load::default() },
        cores: Some(cores),
        ..HostFacts::default()
    };
    let news = |told: &HostFacts, now: &HostFacts| {
        let statement = now.statement(told);
        (statement.is_urgent, statement.outdates_card)
    };
    assert_eq!(news(&facts(Some(0), 4), &facts(Some(99), 4)), (false, false));
    assert_eq!(news(&facts(Some(0), 4), &facts(Some(100), 4)), (true, false));
    assert_eq!(news(&facts(Some(900), 16), &facts(Some(501), 16)), (false, false), "a quarter of the cores");
    assert_eq!(news(&facts(Some(900), 16), &facts(Some(500), 16)), (true, false));
    assert_eq!(news(&facts(None, 4), &facts(Some(0), 4)), (true, false));
    assert_eq!(news(&facts(Some(0), 4), &facts(Some(0), 8)), (false, true));
    let later = HostFacts { uptime_seconds: Some(9), ..facts(Some(0), 4) };
    assert_eq!(news(&facts(Some(0), 4), &later), (false, false), "it goes on by itself");
    let busy = HostFacts { not_offered: true, ..facts(Some(0), 4) };
    assert_eq!(news(&facts(Some(0), 4), &busy), (true, false));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1_000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn facts_that_this_version_does_not_know_come_out_as_they_came_in(
        load in any::<(Option<u32>, Option<u32>)>(),
        cores in prop::option::of(0u32..=65_536),
        quick in btree_map(1_000u32.., vec(any::<u8>(), 0..40), 0..6),
        slow in btree_map(1_000u32.., vec(any::<u8>(), 0..40), 0..6),
    ) {
        let facts = HostFacts {
            load: Load { load1_hundredths: load.0, memory_available_mib: load.1 },
            cores,
            more_quick: further(&quick),
            more_slow: further(&slow),
            ..HostFacts::default()
        };
        let (quick, slow) = (facts.quick(), facts.slow());
        let (heard, unreadable) = HostFacts::heard(Some(&quick), &slow);
        prop_assert_eq!((&heard, unreadable), (&facts, 0));
        prop_assert_eq!((heard.quick(), heard.slow()), (quick, slow));
    }

    #[test]
    fn no_body_makes_a_reader_panic(quick in vec(any::<u8>(), 0..60), slow in vec(any::<u8>(), 0..60)) {
        let (quick, slow) = (Body(quick.into()), Body(slow.into()));
        let (heard, _) = HostFacts::heard(Some(&quick), &slow);
        let again = HostFacts::heard(Some(&heard.quick()), &heard.slow());
        prop_assert_eq!(again, (heard, 0));
    }
}
