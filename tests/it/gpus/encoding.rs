//! The GPU facts: their bytes, their size limits, and what older versions read.

use std::time::Duration;

use peermon::facts::{
    DriverFault, Field, Gpu, GpuPublisher, GpuReservation, GpuUnusableReason, GpuVendor, Gpus, HostFacts, Value,
};
use peermon::model::{HostView, Timestamp};
use peermon::sim::Fleet;
use proptest::collection::vec;
use proptest::prelude::*;

use super::{busy_gpu, gpu_facts, host_with_gpus, idle_gpu, peer_view};

fn timestamp(seconds: i64) -> Timestamp {
    Timestamp::from_micros(seconds * 1_000_000)
}

fn with_reservation(mut facts: HostFacts, gpus: u32) -> HostFacts {
    let reservation = GpuReservation { gpus, user: Some("bob".to_owned()), since: timestamp(1), share_left_mib: None };
    GpuPublisher::default().add_reservations_to_facts(timestamp(10), &mut facts, &[reservation], 2);
    facts
}

/// The GPUs as a version that knows only facts 19 and 23 sees them.
fn without_new_facts(mut host: HostView) -> Vec<Gpu> {
    (29..=34).for_each(|number| host.further.remove(number));
    Gpus::from_host(&host).unwrap().list
}

fn field<'a>(host: &'a HostView, name: &str) -> Value<'a> {
    name.parse::<Field>().unwrap().value(host)
}

fn mixed_mig(cards: u8) -> Vec<Gpu> {
    let profiles = [("3g.20gb", 19_968), ("2g.10gb", 9_856), ("1g.5gb", 4_864), ("1g.5gb", 4_864)];
    let card = |card| {
        profiles.map(|(profile, mib)| Gpu {
            driver_index: Some(card),
            ..idle_gpu(&format!("A100-SXM4-40GB MIG {profile}"), mib)
        })
    };
    (0..cards).flat_map(card).collect()
}

#[test]
fn gpu_fact_encoding_is_stable() {
    let list =
        vec![busy_gpu("T4", 16_384, "ada"), idle_gpu("T4", 16_384), idle_gpu("T4", 16_384), idle_gpu("T4", 16_384)];
    let facts = with_reservation(gpu_facts(list), 0b10);
    let report: [(u32, &[u8]); 5] = [
        (19, &[0, 0x21, 127, 97, 0x20, 1, 0, 0x10, 1, 0]),
        (29, &[2, 0, 0x10, 0]),
        (32, &[71, 255]),
        (33, &[0, 0, 0, 9, 0, 0]),
        (34, b"\0\x01\x03ada\0\x02\x03bob"),
    ];
    assert_eq!(facts.report_facts.iter().collect::<Vec<_>>(), report);
    let metadata: [(u32, &[u8]); 2] = [(23, b"\x04\0\0\x40\0\x02T4"), (30, &[0, 4, 0, 255])];
    assert_eq!(facts.metadata_facts.iter().collect::<Vec<_>>(), metadata);
}

#[test]
fn identical_gpus_encode_as_compactly_as_one() {
    let sizes = |count| {
        let facts = gpu_facts(vec![idle_gpu("H100 80GB HBM3", 81_559); count]);
        (facts.encode_report().0.len(), facts.encode_metadata().0.len())
    };
    assert_eq!(sizes(8), sizes(1));
    assert_eq!(gpu_facts(Vec::new()), HostFacts::default());
}

#[test]
fn reserved_and_failed_gpus_are_not_free() {
    let a40 = || idle_gpu("A40", 46_068);
    let sensed = gpu_facts(vec![a40().into_unusable(GpuUnusableReason::Failed), a40(), a40()]);
    assert_eq!((Gpus::all_gpu_mask(&sensed), Gpus::free_gpu_mask(&sensed)), (0b111, 0b110));
    let published = with_reservation(sensed.clone(), 0b010);
    assert!(published.to_sample(&sensed).is_urgent && sensed.to_sample(&published).is_urgent);
    let host = peer_view("node1", &published);
    assert_eq!([field(&host, "gpus"), field(&host, "gpus_free")], [Value::Number(2), Value::Number(1)]);
    assert_eq!(field(&host, "gpu_trouble"), Value::Text("GPU 0: failed".to_owned()));
    let free: Vec<_> = without_new_facts(host).iter().map(|gpu| gpu.free).collect();
    assert_eq!(free, [false, false, true].map(Some));
}

#[test]
fn gpu_becoming_busy_triggers_urgent_report() {
    let mut list = vec![idle_gpu("T4", 15_360); 4];
    let before = gpu_facts(list.clone());
    list[0] = busy_gpu("T4", 15_360, "ada");
    assert!(gpu_facts(list).to_sample(&before).is_urgent);
}

#[test]
fn mixed_mig_profiles_survive_encoding() {
    for cards in 1..=4 {
        let (list, host) = (mixed_mig(cards), host_with_gpus(mixed_mig(cards)));
        let identity = |gpu: &Gpu| (gpu.model.clone(), gpu.memory_total_bytes, gpu.driver_index, gpu.mig);
        assert!(Gpus::from_host(&host).unwrap().list.iter().map(identity).eq(list.iter().map(identity)));
        assert!(host.further.get(23).unwrap().len() <= 56);
        let old = without_new_facts(host);
        assert_eq!(old.len(), list.len());
        assert!(
            old.iter().zip(&list).all(|(old, actual)| old.mig && old.memory_free_bytes <= actual.memory_free_bytes)
        );
    }
}

#[test]
fn amd_vendor_is_visible_to_older_versions() {
    let host = host_with_gpus(vec![Gpu { vendor: GpuVendor::Amd, ..idle_gpu("Ryzen Embedded V1807B", 2_048) }]);
    assert_eq!(without_new_facts(host)[0].vendor, GpuVendor::Amd);
}

#[test]
fn truncated_gpu_list_is_warning_not_failure() {
    let host = host_with_gpus(mixed_mig(7));
    assert_eq!((field(&host, "gpus"), Gpus::failure_message(&host)), (Value::Number(16), None));
    assert!(Gpus::problems(&host)[0].starts_with("12 more"));
}

#[test]
fn stuck_driver_makes_free_gpu_count_unknown() {
    let mut facts = HostFacts::default();
    Gpus { trouble: Some(DriverFault::Stuck), list: vec![idle_gpu("A100", 40_960)] }.add_to_facts(&mut facts);
    let host = peer_view("node1", &with_reservation(facts, 1));
    assert_eq!(host.further.get(19), Some(&[1][..]));
    assert_eq!([field(&host, "gpus"), field(&host, "gpus_free")], [Value::Number(1), Value::Unknown]);
}

#[test]
fn time_in_gpu_state_resets_on_state_change() {
    let mut publisher = GpuPublisher::default();
    let mut state_seconds = |now, reservations: &[GpuReservation]| {
        let mut facts = gpu_facts(vec![idle_gpu("T4", 15_360)]);
        publisher.add_reservations_to_facts(timestamp(now), &mut facts, reservations, 0);
        Gpus::from_host_including_unusable(&peer_view("node1", &facts)).unwrap().list[0].state_seconds.unwrap()
    };
    let job = [GpuReservation { gpus: 1, user: None, since: timestamp(95), share_left_mib: None }];
    let durations = [
        state_seconds(10, &[]),
        state_seconds(70, &[]),
        state_seconds(100, &job),
        state_seconds(200, &[]),
        state_seconds(8_640_200, &[]),
    ];
    assert_eq!(durations, [0, 60, 5, 0, 8_640_000]);
}

#[test]
fn privacy_settings_hide_users() {
    let visible_users = |presence, names| {
        let mut facts = gpu_facts(vec![busy_gpu("T4", 15_360, "ada")]);
        Gpus::redact_user_data(&mut facts, presence, names);
        let gpu = Gpus::from_host_including_unusable(&peer_view("node1", &facts)).unwrap().list.remove(0);
        (gpu.users, gpu.user_names.len())
    };
    assert_eq!(
        [visible_users(true, true), visible_users(true, false), visible_users(false, true)],
        [(Some(1), 1), (Some(1), 0), (None, 0)]
    );
}

#[test]
fn sixteen_busy_gpus_fit_in_one_report() {
    // Every other fact of a report at its largest takes about 125 bytes.
    for other_facts in [0, 60, 100, 125] {
        let gpu = |n: u8| Gpu {
            utilization_percent: Some(n),
            temperature_celsius: Some(60 + n),
            ..busy_gpu("H200", 143_771, &format!("student{n}"))
        };
        let mut facts = gpu_facts((0..16).map(gpu).collect());
        facts.report_facts.put(1_000, &vec![0; other_facts]);
        let job = |n: i64| GpuReservation { gpus: 1 << (2 * n), user: None, since: timestamp(n), share_left_mib: None };
        GpuPublisher::default().add_reservations_to_facts(
            timestamp(100),
            &mut facts,
            &(0..8).map(job).collect::<Vec<_>>(),
            300,
        );
        let local_view = peer_view("node1", &facts);
        assert_eq!(
            (
                Gpus::from_host(&local_view).unwrap().summary().as_str(),
                local_view.further.get(29).map(|status| status[0])
            ),
            ("0/16 free, 8 reserved", Some(255))
        );
        assert!(facts.encode_report().0.len() <= 208, "{other_facts}");
        let mut fleet = Fleet::new(1).interval(Duration::from_secs(1)).hosts(2);
        fleet.set_facts(0, facts).run_rounds(5);
        assert_eq!(
            Gpus::from_host(&fleet.host_as_seen_by(1, fleet.id(0)).unwrap()).unwrap().free_count(),
            Some(0),
            "{other_facts}"
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn shortening_gpu_names_keeps_every_gpu_and_vendor(
        mut cards in vec((0_usize..3, "[a-c ]{0,60}", 2_u64..200_000, any::<bool>()), 1..=16),
    ) {
        cards.sort();
        let gpu = |(vendor, name, mib, mig): (usize, String, u64, bool)| {
            Gpu { vendor: GpuVendor::ALL[vendor], mig: mig && vendor == 0, ..idle_gpu(&name, mib) }
        };
        let list: Vec<Gpu> = cards.into_iter().map(gpu).collect();
        let old = without_new_facts(host_with_gpus(list.clone()));
        prop_assert_eq!(old.len(), list.len());
        for (old, actual) in old.iter().zip(&list) {
            prop_assert!(old.vendor == actual.vendor && old.mig >= actual.mig);
            prop_assert!(old.memory_total_bytes <= actual.memory_total_bytes);
        }
    }

    #[test]
    fn corrupt_gpu_facts_render_printable_text(
        number in prop::sample::select(vec![19_u32, 23, 29, 30, 31, 32, 33, 34]),
        (position, byte) in any::<(prop::sample::Index, u8)>(),
    ) {
        let mut host = peer_view("node1", &with_reservation(gpu_facts([mixed_mig(3), vec![busy_gpu("T4", 15_360, "ada")]].concat()), 1));
        let mut bytes = host.further.get(number).unwrap().to_vec();
        *position.get_mut(&mut bytes) = byte;
        host.further.put(number, &bytes);
        let text: String = peermon::cli::render::gpus::rows(&host).iter().flat_map(|row| row.cells()).collect();
        prop_assert!(text.chars().all(|char| (' '..='~').contains(&char)));
    }
}
