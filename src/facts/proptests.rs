//! Properties that hold for every fact, and for bodies written by other versions.

use std::collections::BTreeSet;

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;

use super::fact::Encoding;
use super::*;
use crate::model::cbor::decode_hex;
use crate::model::{Body, Label, OptionalFacts};

fn optional_facts(facts: &std::collections::BTreeMap<u32, Vec<u8>>) -> OptionalFacts {
    let mut optional = OptionalFacts::default();
    facts.iter().for_each(|(number, bytes)| optional.put(*number, bytes));
    optional
}

fn metadata_round_trip(facts: &HostFacts) -> (HostFacts, u32) {
    HostFacts::decode(None, &facts.encode_metadata())
}

#[test]
fn fact_numbers_are_unique_and_sorted() {
    for kind in [FactKind::Report, FactKind::Metadata] {
        let numbers: Vec<u32> = FACTS.iter().filter(|fact| fact.kind == kind).map(|fact| fact.number).collect();
        assert!(numbers.is_sorted_by(|previous, next| previous < next), "{kind:?}: {numbers:?}");
        let items = FACTS.iter().filter(|fact| fact.kind == kind && matches!(fact.encoding, Encoding::Item { .. }));
        assert!(
            items
                .map(|fact| fact.number)
                .eq(0..numbers.iter().filter(|number| **number < FIRST_OPTIONAL_FACT_NUMBER).count() as u32)
        );
    }
    // Clients see report and metadata facts together.
    let optional_numbers: Vec<u32> =
        FACTS.iter().map(|fact| fact.number).filter(|number| *number >= FIRST_OPTIONAL_FACT_NUMBER).collect();
    assert_eq!(optional_numbers.iter().collect::<BTreeSet<_>>().len(), optional_numbers.len());
    let names: BTreeSet<&str> = FIELDS.iter().map(|field| field.name).collect();
    assert_eq!(names.len(), FIELDS.len());
}

#[test]
fn undecodable_facts_are_skipped_and_counted() {
    let decode_report = |text: &str| {
        let (facts, unreadable) = HostFacts::decode(Some(&Body(decode_hex(text).into())), &Body::default());
        let numbers: Vec<u32> = facts.report_facts.iter().map(|(number, _)| number).collect();
        (facts.load.load1_hundredths, facts.load.memory_available_mib, numbers, unreadable)
    };
    assert_eq!(decode_report(""), (None, None, vec![], 0));
    assert_eq!(decode_report("05 f6"), (Some(5), None, vec![], 0));
    assert_eq!(decode_report("05 07 18 64 41 00 18 65 40"), (Some(5), Some(7), vec![100, 101], 0));
    assert_eq!(decode_report("61 61 07 18 64 40"), (None, Some(7), vec![100], 1), "the load is a string");
    assert_eq!(decode_report("1b 0000000100000000 07"), (None, Some(7), vec![], 1), "a load of 33 bits");
    assert_eq!(decode_report("05 07 18 64 f6"), (Some(5), Some(7), vec![], 1), "not a byte string");
    assert_eq!(decode_report("05 07 18 65 40 18 64 40"), (Some(5), Some(7), vec![101], 1), "out of order");
    assert_eq!(decode_report("05 07 00 40"), (Some(5), Some(7), vec![], 1), "a mandatory fact's number");
}

#[test]
fn invalid_software_version_or_labels_are_not_decoded() {
    let label = |number: u32| format!("{number}=").parse::<Label>().unwrap();
    let bad = [
        HostFacts { software: "2\x1b[31m".into(), ..HostFacts::default() },
        HostFacts { software: "2".repeat(33).into(), ..HostFacts::default() },
        HostFacts { labels: vec![label(2), label(1)], ..HostFacts::default() },
        HostFacts { labels: (1..10).map(label).collect(), ..HostFacts::default() },
    ];
    for facts in bad {
        assert_eq!(metadata_round_trip(&facts), (HostFacts::default(), 1), "{facts:?}");
    }
}

#[test]
fn uptime_above_32_bits_is_dropped() {
    let uptime = |seconds| HostFacts { uptime_seconds: Some(seconds), ..HostFacts::default() };
    let (max, too_large) = (u64::from(u32::MAX), u64::from(u32::MAX) + 1);
    assert_eq!(metadata_round_trip(&uptime(max)), (uptime(max), 0));
    assert_eq!(metadata_round_trip(&uptime(too_large)), (uptime(too_large).without_uptime(), 0));
    let forged = Body(decode_hex("f6 f6 1b 0000000100000000 80 60").into());
    assert_eq!(HostFacts::decode(None, &forged), (HostFacts::default(), 1));
}

impl HostFacts {
    fn without_uptime(self) -> Self {
        Self { uptime_seconds: None, ..self }
    }
}

#[test]
fn sample_flags_urgent_changes_and_outdated_metadata() {
    let facts = |load, cores| HostFacts {
        load: Load { load1_hundredths: load, ..Load::default() },
        cores: Some(cores),
        ..HostFacts::default()
    };
    let change_flags = |published: &HostFacts, current: &HostFacts| {
        let sample = current.to_sample(published);
        (sample.is_urgent, sample.outdates_card)
    };
    assert_eq!(change_flags(&facts(Some(0), 4), &facts(Some(99), 4)), (false, false));
    assert_eq!(change_flags(&facts(Some(0), 4), &facts(Some(100), 4)), (true, false));
    assert_eq!(change_flags(&facts(Some(900), 16), &facts(Some(501), 16)), (false, false), "a quarter of the cores");
    assert_eq!(change_flags(&facts(Some(900), 16), &facts(Some(500), 16)), (true, false));
    assert_eq!(change_flags(&facts(None, 4), &facts(Some(0), 4)), (true, false));
    assert_eq!(change_flags(&facts(Some(0), 4), &facts(Some(0), 8)), (false, true));
    let later = HostFacts { uptime_seconds: Some(9), ..facts(Some(0), 4) };
    assert_eq!(change_flags(&facts(Some(0), 4), &later), (false, false), "peers extrapolate the uptime");
    let busy = HostFacts { refuses_new_jobs: true, ..facts(Some(0), 4) };
    assert_eq!(change_flags(&facts(Some(0), 4), &busy), (true, false));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1_000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn unknown_facts_round_trip(
        load in any::<(Option<u32>, Option<u32>)>(),
        cores in prop::option::of(0u32..=65_536),
        report in btree_map(1_000u32.., vec(any::<u8>(), 0..40), 0..6),
        metadata in btree_map(1_000u32.., vec(any::<u8>(), 0..40), 0..6),
    ) {
        let facts = HostFacts {
            load: Load { load1_hundredths: load.0, memory_available_mib: load.1 },
            cores,
            report_facts: optional_facts(&report),
            metadata_facts: optional_facts(&metadata),
            ..HostFacts::default()
        };
        let (report, metadata) = (facts.encode_report(), facts.encode_metadata());
        let (decoded, unreadable) = HostFacts::decode(Some(&report), &metadata);
        prop_assert_eq!((&decoded, unreadable), (&facts, 0));
        prop_assert_eq!((decoded.encode_report(), decoded.encode_metadata()), (report, metadata));
    }

    #[test]
    fn decoding_random_bytes_as_host_facts_never_panics(report in vec(any::<u8>(), 0..60), metadata in vec(any::<u8>(), 0..60)) {
        let (report, metadata) = (Body(report.into()), Body(metadata.into()));
        let (decoded, _) = HostFacts::decode(Some(&report), &metadata);
        let redecoded = HostFacts::decode(Some(&decoded.encode_report()), &decoded.encode_metadata());
        prop_assert_eq!(redecoded, (decoded, 0));
    }
}
