//! All hosts learn about each other quickly and correctly.

use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use serde_json::Value;

use super::harness::Lab;
use super::{in_exclusive_lab, in_lab};

const SECOND: Duration = Duration::from_secs(1);

/// The indices of all hosts.
fn all_indices(lab: &Lab) -> Vec<usize> {
    (0..lab.hosts().len()).collect()
}

fn all_indices_except(lab: &Lab, index: usize) -> Vec<usize> {
    all_indices(lab).into_iter().filter(|other| *other != index).collect()
}

/// A converged lab of `count` hosts with this gossip interval.
fn converged_lab(count: usize, interval: &str) -> Lab {
    let mut lab = Lab::seeded(count, count.min(3));
    for host in lab.hosts_mut() {
        host.remove_option("-n");
        host.add_args(&["-n", interval]);
    }
    let started = lab.start();
    lab.wait_until("the hosts converge", SECOND, started, |lab| lab.all_see_available(&all_indices(lab)));
    lab
}

#[test]
fn ten_hosts_converge_and_propagate_metrics() {
    in_lab(|| {
        let mut lab = converged_lab(10, "1");
        for host in lab.hosts() {
            let output = host.run(&["query", "--json", "--all"]);
            let reply: Value = serde_json::from_slice(&output.stdout).unwrap();
            assert_eq!(reply["self"], host.name.as_str());
            let nodes = reply["nodes"].as_array().unwrap();
            assert_eq!(nodes.len(), 10);
            for other in lab.hosts() {
                let node = nodes.iter().find(|node| node["name"] == other.name.as_str()).unwrap();
                assert_eq!(node["address"], other.address.to_string());
                assert_eq!(node["load1"], other.metrics.load);
                assert_eq!(node["cores"], other.metrics.cores);
                assert_eq!(node["memory_total_bytes"], u64::from(other.metrics.memory_total_mib) << 20);
                assert_eq!(node["memory_available_bytes"], u64::from(other.metrics.memory_available_mib) << 20);
                let elapsed_seconds = node["uptime_seconds"].as_u64().unwrap() - other.metrics.uptime_seconds;
                assert!(elapsed_seconds < 60, "{elapsed_seconds} s since {} was started", other.name);
            }
        }
        lab[4].set_load(77.5);
        lab.wait_until("a changed load is known everywhere", SECOND * 3 / 2, Instant::now(), |lab| {
            lab.check_each(|host| {
                let load = host.view_of("host-5").and_then(|view| view.load1_hundredths);
                if load == Some(7750) { Ok(()) } else { Err(format!("reports {load:?}")) }
            })
        });
    });
}

#[test]
fn fifty_hosts_converge_within_two_seconds() {
    in_exclusive_lab(|| {
        let mut lab = Lab::seeded(50, 3);
        let started = lab.start();
        lab.wait_until("the hosts converge", SECOND * 2, started, |lab| lab.all_see_available(&all_indices(lab)));
    });
}

/// Crashes one of `count` hosts. All peers must exclude it within 6 s, and list it within 2 s of its restart.
fn check_crash(count: usize, interval: &str, inject_fault: fn(&Lab), clear_fault: fn(&Lab)) {
    let mut lab = converged_lab(count, interval);
    let before = lab[0].view_of("host-2").unwrap();
    // Crash at an arbitrary point of the interval.
    thread::sleep(SECOND);
    inject_fault(&lab);
    lab[1].kill();
    let remaining = all_indices_except(&lab, 1);
    let description = format!("the crashed host is excluded ({count} hosts, interval {interval} s)");
    lab.wait_until(&description, SECOND * 6, Instant::now(), |lab| lab.all_see_available(&remaining));
    clear_fault(&lab);
    // The load distinguishes the new incarnation from the old one.
    lab[1].set_load(50.0);
    lab[1].start();
    lab.wait_until("the host is available again", SECOND * 2, Instant::now(), |lab| {
        lab.all_see_available(&all_indices(lab))?;
        lab.check_each(|host| {
            let hosts = host.table().map_err(|error| error.to_string())?.hosts;
            let incarnations: Vec<_> = hosts.iter().filter(|view| view.name == before.name).collect();
            match incarnations[..] {
                [view] if view.load1_hundredths == Some(5000) && view.id == before.id => Ok(()),
                _ => Err(format!("knows {incarnations:?}")),
            }
        })
    });
}

/// Host counts and intervals. At 1 s a silent host's report also expires in 6 s; at 20 s only its watchers notice.
const CRASH_CASES: [(usize, &str); 6] = [(10, "1"), (3, "1"), (2, "1"), (10, "20"), (3, "20"), (2, "20")];

#[test]
fn killed_daemon_is_excluded_and_rejoins_on_restart() {
    in_lab(|| CRASH_CASES.into_iter().for_each(|(count, interval)| check_crash(count, interval, |_| {}, |_| {})));
}

#[test]
fn powered_off_host_is_excluded_within_six_seconds() {
    // Unlike a killed daemon, this causes no ICMP "port unreachable".
    in_lab(|| {
        for (count, interval) in CRASH_CASES {
            check_crash(count, interval, |lab| lab.partition(&[&[1]]), |lab| lab.heal_partition(1));
        }
    });
}

#[test]
fn departed_host_is_excluded_within_two_seconds() {
    in_lab(|| {
        for count in [10, 2] {
            let mut lab = converged_lab(count, "1");
            // Let every host report its load to its peers once.
            thread::sleep(SECOND);
            lab[1].daemon().signal(Signal::SIGTERM);
            let signaled_at = Instant::now();
            let remaining = all_indices_except(&lab, 1);
            lab.wait_until("the departed host is excluded", SECOND * 2, signaled_at, |lab| {
                remaining.iter().try_for_each(|index| {
                    let available = lab[*index].available_hosts().map_err(|error| error.to_string())?;
                    if available.contains("host-2") {
                        Err(format!("{} still lists it", lab[*index].name))
                    } else {
                        Ok(())
                    }
                })
            });
            let state = lab[0].view_of("host-2").map(|view| view.state.as_str());
            assert_eq!(state, Some("left"));
        }
    });
}

#[test]
fn monitor_only_host_is_listed_but_never_gets_jobs() {
    in_lab(|| {
        let mut lab = Lab::seeded(5, 2);
        lab[2].arguments.push("-c".to_owned());
        let started = lab.start();
        let remaining = all_indices_except(&lab, 2);
        lab.wait_until("all hosts except the collector are available", SECOND, started, |lab| {
            lab.all_see_available(&remaining)
        });
        lab.wait_until("the collector is known", SECOND, started, |lab| {
            lab.check_each(|host| match host.view_of("host-3") {
                Some(view) if view.collector && view.state.is_available() => Ok(()),
                view => Err(format!("knows {view:?}")),
            })
        });
        let output = lab[2].run(&["query"]);
        let mut names: Vec<_> = std::str::from_utf8(&output.stdout).unwrap().lines().collect();
        names.sort_unstable();
        assert_eq!(names, ["host-1", "host-2", "host-4", "host-5"]);
    });
}
