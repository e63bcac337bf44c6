//! Consumers, throughput and precise free space in reports and in the output of commands.

use peermon::facts::{
    Activity, Consumer, Consumers, DiskSpace, Gpu, GpuPublisher, Gpus, HostFacts, TMP_DIR_NAME, Usage,
};
use peermon::model::{HostView, Timestamp};

use crate::command::run_against;
use crate::fake_daemon::FakeDaemon;
use crate::rows::{host, with_all_facts};

const BUSY: Activity = Activity {
    cpu_percent: Some(97),
    io_waiting_percent: Some(31),
    disk_read: Some(300 << 20),
    disk_write: Some(0),
    net_receive: None,
    net_send: Some(2 << 20),
};

fn consumers() -> Consumers {
    let usage = Usage { cpu_hundredths: 150, memory_mib: 1024 };
    let consumer = Consumer { user: Some("bob".to_owned()), program: Some("a,\"b\n\x1b c".to_owned()), usage };
    Consumers { list: vec![consumer; 5], ..Consumers::default() }
}

#[test]
fn activity_never_displaces_other_facts() {
    let gpu = |number| Gpu { user_names: vec![format!("researcher{number}")], ..Gpu::default() };
    for padding in 0..200 {
        let report = |activity: Option<Activity>| {
            let mut facts = HostFacts::default();
            facts.report_facts.put(1_000, &vec![0; padding]);
            Gpus { trouble: None, list: (0..8).map(gpu).collect() }.add_to_facts(&mut facts);
            if let Some(activity) = activity {
                activity.add_to_facts(&mut facts);
            }
            GpuPublisher::default().add_reservations_to_facts(Timestamp::default(), &mut facts, &[], 0);
            HostFacts::decode(Some(&facts.encode_report()), &facts.encode_metadata()).0.report_facts
        };

        let full = report(Some(BUSY));
        assert!(report(None).iter().all(|(number, bytes)| full.get(number) == Some(bytes)), "{padding}");
        if padding == 0 {
            assert_eq!(Activity::from_host(&HostView { further: full, ..host("a") }), BUSY);
        }
    }
}

#[test]
fn consumers_without_room_join_the_remainder() {
    let mut facts = HostFacts::default();
    facts.metadata_facts.put(48, &[0; 100]);
    consumers().add_to_facts(&mut facts, 165);
    assert!(facts.metadata_facts.get(48).is_some());

    let published = Consumers::from_host(&HostView { further: facts.metadata_facts, ..host("a") }).unwrap();
    assert_eq!((published.list.len(), published.remainder), (2, Usage { cpu_hundredths: 450, memory_mib: 3072 }));
}

#[test]
fn free_space_is_updated_within_five_percent() {
    let with_free_mib = |mib: u64| {
        let mut facts = HostFacts::default();
        DiskSpace { swap_used: None, free: vec![(TMP_DIR_NAME, Some(mib << 20))] }.add_to_facts(&mut facts);
        facts
    };
    let is_broadcast = |mib| with_free_mib(mib).to_sample(&with_free_mib(181)).outdates_card;
    assert_eq!([115, 174, 179, 183, 188].map(is_broadcast), [true, true, false, false, true]);
}

#[test]
fn new_fields_are_filtered_and_printed() {
    let mut facts = HostFacts::default();
    BUSY.add_to_facts(&mut facts);
    let mut slow = HostView { further: facts.report_facts, ..host("slow") };
    consumers().add_to_host(&mut slow);
    let daemon = FakeDaemon::with_hosts(vec![host("old"), slow]);

    let csv = run_against(&daemon, "query --where disk_read>200M --output csv --fields net_send,consumers").stdout;
    assert_eq!(csv.lines().count(), 2, "{csv}");
    assert!(csv.contains("\n2097152,\"bob:a,\"\"b??_c:1.50:1073741824 bob:"), "{csv}");

    let details = run_against(&daemon, "show slow").stdout;
    for text in ["300 MiB/s", "97%", "Some tasks wait  31%", "Pending load", "a,\"b?? c  1.50  1.0 GiB"] {
        assert!(details.contains(text), "{text}: {details}");
    }
}

#[test]
fn show_keeps_related_rows_together() {
    let daemon = FakeDaemon::with_hosts(vec![with_all_facts(host("node1"))]);
    let text = run_against(&daemon, "show node1").stdout;
    let labels: Vec<&str> = text.lines().filter_map(|line| line.trim().split("  ").next()).collect();
    for pair in [
        ["Load (1 min)", "Load (10 s)"],
        ["Logical CPUs", "Physical cores"],
        ["Total", "Swap used"],
        ["Some tasks wait", "All tasks wait"],
    ] {
        assert!(labels.windows(2).any(|window| window == pair), "{pair:?}: {text}");
    }
}
