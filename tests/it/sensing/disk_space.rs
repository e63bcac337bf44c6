//! The used percentage of the fullest local file system.

use peermon::facts::{HostFacts, disk_used};
use peermon::sensors::{SystemdSlice, sample};

use crate::command::run_against;
use crate::fake_daemon::FakeDaemon;
use crate::rows::{host, with_facts};
use crate::support::daemon::Host;

fn facts(percent: u8) -> HostFacts {
    let mut facts = HostFacts::default();
    disk_used::add_to_facts(&mut facts, percent);
    facts
}

#[test]
fn daemon_publishes_fullest_disk() {
    let mut host = Host::new();
    let mounts = "1 0 8:1 / / rw - ext4 /dev/sda rw\n2 1 0:2 /inaccessible/dir /home ro - tmpfs tmpfs rw\n";
    host.write("proc/self/mountinfo", mounts);
    host.write("proc/run/peermon-home/usage", "4096 1000 0 0 0 0\n");
    host.start("node1");
    host.wait_for("query --output csv --fields name,disk_used", "node1,100");
}

#[test]
fn root_counts_only_if_local_and_writable() {
    for (source, is_known) in [("ext4 /dev/sda rw", true), ("nfs4 server:/ rw", false), ("overlay image ro", false)] {
        let machine = Host::new();
        machine.write("proc/self/mountinfo", format!("1 0 8:1 / / rw - {source}\n"));
        let view = with_facts(host("node1"), |facts| *facts = sample(&machine.path("proc"), SystemdSlice::Host));
        assert_eq!(disk_used::from_host(&view).is_some(), is_known, "{source}");
    }
}

#[test]
fn older_daemons_have_unknown_disks() {
    let daemon = FakeDaemon::with_hosts(vec![host("old"), with_facts(host("new"), |added| *added = facts(93))]);
    for (command, expected) in [
        ("query --count --where disk_used>=0", "1\n"),
        ("query --json", r#""disk_used_percent":93"#),
        ("query --json", r#""disk_used_percent":null"#),
        ("show new", "Fullest disk     93%"),
        ("top", "%  93%"),
        ("top", "%    ?"),
    ] {
        let text = run_against(&daemon, command).stdout;
        assert!(text.contains(expected), "{command}: {text}");
    }
}

#[test]
fn small_changes_are_not_broadcast() {
    for (published, current, expected) in
        [(50, 54, false), (50, 55, true), (96, 97, false), (96, 98, true), (91, 89, true)]
    {
        assert_eq!(facts(current).to_sample(&facts(published)).outdates_card, expected, "{published} to {current}");
    }
}
