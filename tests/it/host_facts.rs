//! What hosts say of themselves beside their load, from recorded machines to the tables of others.

use std::fs;
use std::time::Duration;

use peermon::cluster::sim::Fleet;
use peermon::facts::{
    Field, Gpu, Gpus, HostFacts, Presence, Pressure, SentJobs, Space, TMP, Traits, Value, recent_load, tell_own,
};
use peermon::model::{Further, HostView, NodeId};
use peermon::sensors::{Slice, sample};

#[test]
fn a_machine_tells_what_runs_who_is_there_and_what_is_amiss() {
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
    let shown = |fleet: &Fleet| fleet.view(1, fleet.id(0)).expect("they know each other");
    fleet.set_facts(0, sample(root.path(), Slice::Host)).run_rounds(5);
    let view = shown(&fleet);
    assert_eq!(recent_load::of(&view), Some(300));
    assert_eq!(Pressure::of(&view), Some(Pressure { cpu: 71, memory: 0, io: 12 }));
    assert_eq!(Presence::of(&view), Some(Presence { users: 1, console: true, is_avoided: true }));
    let traits = Traits {
        tells_pressure: true,
        tells_people: true,
        needs_reboot: Some(true),
        is_throttled: None,
        has_no_gpus: true,
    };
    assert_eq!(Traits::of(&view), traits);
    // All is well, and nobody is there: that is known, and costs nothing.
    for (name, text) in [
        ("loadavg", "0.00 0.00 0.00 1/4280 2496732\n"),
        ("pressure/cpu", "some avg10=4.99 avg60=1.00 avg300=0.10 total=5\n"),
        ("pressure/io", "some avg10=20.00 avg60=0 avg300=0 total=5\nfull avg10=0.00 avg60=0 avg300=0 total=1\n"),
        ("run/systemd/sessions/2", "STATE=closing\n"),
    ] {
        fs::write(root.path().join(name), text).unwrap();
    }
    let calm = sample(root.path(), Slice::Host);
    assert_eq!(calm.quick().0.len(), HostFacts { more_quick: Further::default(), ..calm.clone() }.quick().0.len() + 2);
    fleet.set_facts(0, calm).run_rounds(5);
    let view = shown(&fleet);
    assert_eq!((recent_load::of(&view), Pressure::of(&view)), (Some(0), Some(Pressure::default())));
    assert_eq!(Presence::of(&view), Some(Presence::default()));
}

/// The most that each fact takes, all together: a report and a card hold it, and others hear it whole.
#[test]
fn a_host_that_says_all_that_can_be_said_is_heard_whole() {
    let mut facts = sample(std::path::Path::new("/proc"), Slice::Host);
    recent_load::tell(&mut facts, u32::MAX);
    Pressure { cpu: 100, memory: 100, io: 100 }.tell(&mut facts);
    let names: Vec<String> = (0..20).map(|number| format!("user{number:03}")).collect();
    Presence { users: 99, console: true, is_avoided: true }.tell(&mut facts, &names);
    let gpu = |number: u64| Gpu {
        model: format!("A GPU with a very long name, number {number}"),
        memory_total_bytes: Some((80 + number) << 30),
        memory_free_bytes: Some(number << 30),
        users: Some(3),
        free: Some(number.is_multiple_of(2)),
        ..Gpu::default()
    };
    Gpus { trouble: None, list: (0..16).map(gpu).collect() }.tell(&mut facts);
    let own = (0..8).map(|number| format!("own_fact_{number:07}=0.{number}234567").parse().unwrap());
    tell_own(&own.collect::<Vec<_>>(), &mut facts);
    let folders = ["scratch_disk", "another_disk", "and_one_more", "the_last_one"];
    let free = std::iter::once(TMP).chain(folders).map(|name| (name, Some(1 << 40))).collect();
    Space { swap_used: Some(1 << 40), free }.tell(&mut facts);
    let sent = |host: u8| SentJobs { to: NodeId::from_bytes([host; 6]), jobs: 200, seconds: 200 };
    SentJobs::tell(&(0..9).map(sent).collect::<Vec<_>>(), &mut facts);

    let mut fleet = Fleet::new(1).interval(Duration::from_secs(1)).hosts(2);
    fleet.set_facts(0, facts.clone()).run_rounds(5);
    let view = fleet.view(1, fleet.id(0)).expect("they know each other");
    assert_eq!((recent_load::of(&view), Presence::of(&view).map(|there| there.users)), (Some(u32::MAX), Some(63)));
    // The daemon adds facts of its own about GPU use.
    for fact in facts.more_quick.iter().chain(facts.more_slow.iter()) {
        assert!(view.further.iter().any(|received| received == fact), "{fact:?} did not arrive unchanged");
    }
    // What other things on a card need goes first.
    assert!(facts.fit_card(100) > 0 && facts.fit_card(100) == 0);
    assert!(facts.slow().0.len() < 150);
}

/// The two figures are read without the names of GPUs, since expressions ask whole tables for them.
#[test]
fn gpus_are_counted_as_they_are_listed() {
    let gpu = |free| Gpu { model: "A100".to_owned(), memory_total_bytes: Some(1 << 36), free, ..Gpu::default() };
    for list in [
        vec![gpu(Some(false)), gpu(Some(true))],
        vec![gpu(Some(false)); 3],
        vec![gpu(None); 2],
        vec![gpu(Some(true)); 8],
    ] {
        let mut facts = HostFacts::default();
        Gpus { trouble: None, list }.tell(&mut facts);
        let mut further = facts.more_slow;
        facts.more_quick.iter().for_each(|(number, bytes)| further.put(number, bytes));
        let host = HostView { further, ..crate::rows::host("a") };
        let gpus = Gpus::of(&host).unwrap();
        let counted = ["gpus", "gpus_free"].map(|name| name.parse::<Field>().unwrap().of(&host));
        assert_eq!(counted[0], Value::Number(gpus.list.len() as u64));
        assert_eq!(counted[1], gpus.free().map_or(Value::Unknown, Value::Number));
    }
}
