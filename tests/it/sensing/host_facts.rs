//! Host facts other than load, from recorded system files to the tables of peers.

use std::fs;
use std::time::Duration;

use peermon::facts::{
    DiskSpace, Field, Gpu, Gpus, HostFacts, HostFlags, PlacedJobs, Pressure, TMP_DIR_NAME, UserPresence, Value,
    add_custom_facts, recent_load,
};
use peermon::model::{HostView, NodeId, OptionalFacts};
use peermon::sensors::{SystemdSlice, sample};
use peermon::sim::Fleet;

#[test]
fn peers_count_the_logins_of_a_shared_account() {
    let root = tempfile::tempdir().unwrap();
    let sessions = root.path().join("run/systemd/sessions");
    fs::create_dir_all(&sessions).unwrap();
    for (number, user) in [1000, 1000, 1000, 1000, 1001, 1002, 1003, 1004].iter().enumerate() {
        fs::write(sessions.join(number.to_string()), format!("UID={user}\nREMOTE=1\n")).unwrap();
    }

    let mut fleet = Fleet::new(1).interval(Duration::from_secs(1)).hosts(2);
    fleet.set_facts(0, sample(root.path(), SystemdSlice::Host)).run_rounds(5);
    let view = fleet.host_as_seen_by(1, fleet.id(0)).unwrap();
    assert_eq!((UserPresence::from_host(&view).unwrap().users, UserPresence::people(&view)), (5, Some(6)));
}

#[test]
fn peers_receive_pressure_metrics_users_and_host_flags() {
    let root = tempfile::tempdir().unwrap();
    let files = [
        ("loadavg", "2.63 1.00 1.42 4/4280 2496732\n"),
        ("meminfo", "MemTotal: 4194304 kB\nMemAvailable: 2097152 kB\nSwapTotal: 4194304 kB\nSwapFree: 2097152 kB\n"),
        ("pressure/cpu", "some avg10=71.30 avg60=1.00 avg300=0.10 total=5\n"),
        ("pressure/memory", "some avg10=9.00 avg60=0 avg300=0 total=5\nfull avg10=0.00 avg60=0 avg300=0 total=1\n"),
        ("pressure/io", "some avg10=20.00 avg60=0 avg300=0 total=5\nfull avg10=12.00 avg60=0 avg300=0 total=1\n"),
        ("run/systemd/sessions/2", "UID=1000\nUSER=ada\nACTIVE=1\nSTATE=active\nCLASS=user\nSEAT=seat0\n"),
        ("run/reboot-required", ""),
    ];
    for (name, text) in files {
        let path = root.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let mut fleet = Fleet::new(1).interval(Duration::from_secs(1)).hosts(2);
    let peer_view =
        |fleet: &Fleet| fleet.host_as_seen_by(1, fleet.id(0)).expect("the hosts have discovered each other");
    fleet.set_facts(0, sample(root.path(), SystemdSlice::Host)).run_rounds(5);
    let view = peer_view(&fleet);
    assert_eq!(recent_load::from_host(&view), Some(300));
    assert_eq!(Pressure::from_host(&view), Some(Pressure { cpu: 71, memory: 0, io: 12 }));
    assert_eq!(UserPresence::from_host(&view), Some(UserPresence { users: 1, console: true, should_avoid_host: true }));
    let flags = HostFlags {
        reports_pressure: true,
        reports_users: true,
        needs_reboot: Some(true),
        is_throttled: None,
        has_no_gpus: true,
    };
    assert_eq!(HostFlags::from_host(&view), flags);
    // A healthy host without users reports known values at almost no cost in bytes.
    for (name, text) in [
        ("loadavg", "0.00 0.00 0.00 1/4280 2496732\n"),
        ("pressure/cpu", "some avg10=4.99 avg60=1.00 avg300=0.10 total=5\n"),
        ("pressure/io", "some avg10=20.00 avg60=0 avg300=0 total=5\nfull avg10=0.00 avg60=0 avg300=0 total=1\n"),
        ("run/systemd/sessions/2", "STATE=closing\n"),
    ] {
        fs::write(root.path().join(name), text).unwrap();
    }
    let idle_facts = sample(root.path(), SystemdSlice::Host);
    assert_eq!(
        idle_facts.encode_report().0.len(),
        HostFacts { report_facts: OptionalFacts::default(), ..idle_facts.clone() }.encode_report().0.len() + 2
    );
    fleet.set_facts(0, idle_facts).run_rounds(5);
    let view = peer_view(&fleet);
    assert_eq!((recent_load::from_host(&view), Pressure::from_host(&view)), (Some(0), Some(Pressure::default())));
    assert_eq!(UserPresence::from_host(&view), Some(UserPresence::default()));
}

/// With every fact at its maximum size, the report and the metadata still hold all of them.
#[test]
fn maximum_size_host_facts_reach_peers_unchanged() {
    let mut facts = sample(std::path::Path::new("/proc"), SystemdSlice::Host);
    recent_load::add_to_facts(&mut facts, u32::MAX);
    Pressure { cpu: 100, memory: 100, io: 100 }.add_to_facts(&mut facts);
    let names: Vec<String> = (0..20).map(|number| format!("user{number:03}")).collect();
    UserPresence { users: 99, console: true, should_avoid_host: true }.add_to_facts(&mut facts, &names);
    let gpu = |number: u64| Gpu {
        model: format!("A GPU with a very long name, number {number}"),
        memory_total_bytes: Some((80 + number) << 30),
        memory_free_bytes: Some(number << 30),
        users: Some(3),
        free: Some(number.is_multiple_of(2)),
        ..Gpu::default()
    };
    Gpus { trouble: None, list: (0..16).map(gpu).collect() }.add_to_facts(&mut facts);
    let custom_facts = (0..8).map(|number| format!("own_fact_{number:07}=0.{number}234567").parse().unwrap());
    add_custom_facts(&custom_facts.collect::<Vec<_>>(), &mut facts);
    let disk_names = ["scratch_disk", "another_disk", "and_one_more", "the_last_one"];
    let free_space = std::iter::once(TMP_DIR_NAME).chain(disk_names).map(|name| (name, Some(1 << 40))).collect();
    DiskSpace { swap_used: Some(1 << 40), free: free_space }.add_to_facts(&mut facts);
    let placement = |host: u8| PlacedJobs { target: NodeId::from_bytes([host; 6]), jobs: 200, age_seconds: 200 };
    PlacedJobs::add_to_facts(&(0..9).map(placement).collect::<Vec<_>>(), &mut facts);

    let mut fleet = Fleet::new(1).interval(Duration::from_secs(1)).hosts(2);
    fleet.set_facts(0, facts.clone()).run_rounds(5);
    let view = fleet.host_as_seen_by(1, fleet.id(0)).expect("the hosts have discovered each other");
    assert_eq!(
        (recent_load::from_host(&view), UserPresence::from_host(&view).map(|presence| presence.users)),
        (Some(u32::MAX), Some(63))
    );
    // The daemon adds facts of its own about GPU use.
    for fact in facts.report_facts.iter().chain(facts.metadata_facts.iter()) {
        assert!(view.further.iter().any(|received| received == fact), "{fact:?} did not arrive unchanged");
    }
    // Optional facts are dropped if other metadata needs the space.
    assert!(facts.trim_metadata(100) > 0 && facts.trim_metadata(100) == 0);
    assert!(facts.encode_metadata().0.len() < 150);
}

/// Both counts are read without decoding GPU names, because expressions evaluate them over whole tables.
#[test]
fn gpu_counts_match_gpu_list() {
    let gpu = |free| Gpu { model: "A100".to_owned(), memory_total_bytes: Some(1 << 36), free, ..Gpu::default() };
    for list in [
        vec![gpu(Some(false)), gpu(Some(true))],
        vec![gpu(Some(false)); 3],
        vec![gpu(None); 2],
        vec![gpu(Some(true)); 8],
    ] {
        let mut facts = HostFacts::default();
        Gpus { trouble: None, list }.add_to_facts(&mut facts);
        let mut optional_facts = facts.metadata_facts;
        facts.report_facts.iter().for_each(|(number, bytes)| optional_facts.put(number, bytes));
        let host = HostView { further: optional_facts, ..crate::rows::host("a") };
        let gpus = Gpus::from_host(&host).unwrap();
        let counts = ["gpus", "gpus_free"].map(|name| name.parse::<Field>().unwrap().value(&host));
        assert_eq!(counts[0], Value::Number(gpus.list.len() as u64));
        assert_eq!(counts[1], gpus.free_count().map_or(Value::Unknown, Value::Number));
    }
}
