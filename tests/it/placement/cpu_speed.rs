//! The CPU's model and clock, and their effect on ties.

use std::collections::BTreeSet;

use peermon::facts::{UserPresence, physical_cores};
use peermon::model::HostView;

use crate::command::run_against;
use crate::fake_daemon::FakeDaemon;
use crate::rows::{host_with_load, with_clock, with_facts};
use crate::support::daemon::Host;

fn desktop(name: &str, load: f64, mhz: u32) -> HostView {
    with_clock(host_with_load(name, load, 8, 16), mhz)
}

/// The hosts that `command` prints for any seed.
fn choices(hosts: &[HostView], command: &str) -> Vec<String> {
    let daemon = FakeDaemon::with_hosts(hosts.to_vec());
    let outputs =
        (0..24).map(|seed| run_against(&daemon, &format!("{command} --seed {seed}")).stdout.trim().to_owned());
    outputs.collect::<BTreeSet<_>>().into_iter().collect()
}

#[test]
fn daemon_publishes_its_processor() {
    let mut host = Host::new();
    host.write("proc/cpuinfo", "processor\t: 0\ncpu family\t: 6\nmodel name\t: Example  CPU 9\n\nprocessor\t: 1\n");
    host.write("proc/sysfs/devices/system/cpu/cpu0/cpufreq/cpuinfo_max_freq", "3300000\n");
    host.write("proc/sysfs/devices/system/cpu/cpu1/cpufreq/cpuinfo_max_freq", "4700000\n");
    host.start("node1");

    let query = "query --where cpu_max_mhz>4000 --output csv --fields cpu_model,cpu_arch,cpu_max_mhz";
    host.wait_for(query, &format!("Example CPU 9,{},4700", std::env::consts::ARCH));
    host.wait_for("show", "Example CPU 9");
}

#[test]
fn faster_hosts_win_ties() {
    let hosts = [desktop("fast", 0.0, 5_000), desktop("similar", 0.1, 4_400), desktop("slow", 0.0, 2_600)];
    for command in ["ssh -i", "ssh -i -c", "mpigen -i --format slurm"] {
        assert_eq!(choices(&hosts, command), ["fast", "similar"], "{command}");
    }
    for command in ["ssh -i -m", "ssh -i -r", "ssh -i --policy classic"] {
        assert_eq!(choices(&hosts, command), ["fast", "similar", "slow"], "{command}");
    }
}

#[test]
fn speed_outweighs_load_only_on_idle_cores() {
    // No core is known to be idle. For a login, the stray task counts as one user.
    let hosts = [desktop("fast", 1.0, 5_000), desktop("slow", 0.0, 1_500)];
    assert_eq!(choices(&hosts, "query -n 1"), ["slow"]);
    assert_eq!(choices(&hosts, "ssh -i"), ["fast"]);

    for (load, expected) in [(3.0, "fast"), (4.0, "slow")] {
        let fast = with_facts(desktop("fast", load, 5_000), |facts| physical_cores::add_to_facts(facts, 4));
        assert_eq!(choices(&[fast, desktop("slow", 0.0, 1_500)], "ssh -i"), [expected]);
    }
}

#[test]
fn users_outweigh_speed_but_not_load() {
    let with_users = |host, users| {
        with_facts(host, |facts| UserPresence { users, ..UserPresence::default() }.add_to_facts(facts, &[]))
    };
    let hosts = [with_users(desktop("fast", 0.0, 4_900), 6), with_users(desktop("slow", 0.0, 4_000), 1)];
    assert_eq!(choices(&hosts, "ssh -i"), ["slow"]);
    assert_eq!(choices(&hosts, "ssh -i -c"), ["fast"]);

    let hosts = [with_users(desktop("idle", 0.0, 4_000), 40), with_users(desktop("busy", 2.0, 4_000), 1)];
    assert_eq!(choices(&hosts, "query -n 1"), ["idle"]);

    // For a login, the load must be more than a stray one.
    let hosts = [with_users(desktop("idle", 0.0, 4_000), 40), with_users(desktop("busy", 5.0, 4_000), 1)];
    assert_eq!(choices(&hosts, "ssh -i"), ["idle"]);
}

#[test]
fn doubtful_clocks_change_nothing() {
    let hosts = [
        desktop("fast", 0.0, 4_000),
        desktop("huge", 0.0, 90_000),
        desktop("slow", 0.0, 2_000),
        desktop("tiny", 0.0, 3),
        host_with_load("unknown", 0.0, 8, 16),
    ];
    assert_eq!(choices(&hosts, "ssh -i"), ["fast", "huge", "tiny", "unknown"]);
}
