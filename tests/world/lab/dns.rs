//! Real daemons with a real name server.

use std::process::{Command, Output};
use std::time::{Duration, Instant};

use super::harness::{Lab, key_file_text};
use super::in_exclusive_lab;
use crate::dns::server::Server;
use crate::skip;

const SECOND: Duration = Duration::from_secs(1);

/// The index of the collector, which runs the name server.
const COLLECTOR: usize = 8;

fn stderr_text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn dns_records_track_live_hosts_but_never_become_empty() {
    in_exclusive_lab(|| {
        let mut lab = Lab::new(COLLECTOR + 1);
        lab.set_seeds(1);
        lab[COLLECTOR].add_args(&["--collector"]);
        // The loads differ enough that there are no ties. host-1 is the best.
        for (index, host) in lab.hosts_mut().iter_mut().enumerate() {
            let mut metrics = host.metrics;
            (metrics.cores, metrics.load, metrics.memory_available_mib) = (4, index as f64 * 4.0, 8_192);
            host.set_metrics(metrics);
        }
        let zone = "zone \"open.test\" { type primary; file \"{D}/open.test.db\"; allow-update { 127.0.0.1; }; };";
        let Some(server) = lab[COLLECTOR].network.within(|| Server::bind(zone, &["open.test"])) else {
            return skip::because("named is not installed");
        };
        let started = lab.start();
        let all_hosts: Vec<usize> = (0..COLLECTOR).collect();
        lab.wait_until("the hosts converge", SECOND * 2, started, |lab| lab.all_see_available(&all_hosts));
        let address = server.address();
        let args = ["dns-update", "--zone", "open.test", "--n", "5", "--server", &address];
        let run = |lab: &Lab| lab[COLLECTOR].run(&args);
        let published = |lab: &Lab| lab[COLLECTOR].network.within(|| server.dig("peermon.open.test A"));
        let sorted_records = |lab: &Lab| {
            let mut addresses = published(lab);
            addresses.sort();
            addresses
        };
        let addresses = |indices: [usize; 5]| indices.map(|index| format!("10.77.0.{}", index + 1)).to_vec();

        lab.wait_until("published", SECOND * 4, started, |lab| {
            let output = run(lab);
            if sorted_records(lab) == addresses([0, 1, 2, 3, 4]) { Ok(()) } else { Err(stderr_text(&output)) }
        });
        let unchanged_output = run(&lab);
        assert_eq!((unchanged_output.status.code(), stderr_text(&unchanged_output).as_str()), (Some(0), ""));

        // The server rotates the five addresses.
        let mut first_addresses = std::collections::BTreeSet::new();
        for _ in 0..200 {
            first_addresses.extend(published(&lab).first().cloned());
        }
        assert_eq!(first_addresses.into_iter().collect::<Vec<_>>(), addresses([0, 1, 2, 3, 4]));

        let killed_at = Instant::now();
        lab[0].kill();
        lab[3].kill();
        let remaining = [1, 2, 4, 5, 6, 7];
        lab.wait_until("both crashes are detected", SECOND * 6, killed_at, |lab| lab.all_see_available(&remaining));
        let output = run(&lab);
        let message = stderr_text(&output);
        assert_eq!(output.status.code(), Some(0), "{message}");
        assert!(
            message.contains("added 10.77.0.6 (host-6), 10.77.0.7 (host-7); removed 10.77.0.1 (host-1: "),
            "{message}"
        );
        assert_eq!(sorted_records(&lab), addresses([1, 2, 4, 5, 6]));

        let killed_at = Instant::now();
        remaining.iter().for_each(|index| lab[*index].kill());
        lab.wait_until("the remaining crashes are detected", SECOND * 12, killed_at, |lab| {
            let output = run(lab);
            let code = output.status.code();
            if code == Some(4) { Ok(()) } else { Err(format!("exit code {code:?}: {}", stderr_text(&output))) }
        });
        let last_records = sorted_records(&lab);
        assert_eq!(last_records.len(), 5);
        lab.wait_until("no host is available", SECOND * 12, killed_at, |lab| lab.all_see_available(&[]));
        let output = run(&lab);
        assert_eq!(output.status.code(), Some(4), "{}", stderr_text(&output));
        assert_eq!(sorted_records(&lab), last_records);
    });
}

const ZONE: &str = "zone \"lab.test\" { type primary; file \"{D}/lab.test.db\"; allow-update { 127.0.0.1; }; };";

/// Three converged hosts, and a fourth that has only the key. Host 1 serves the zone in the fourth's search list.
fn lab_with_unseeded_host() -> Option<(Lab, Server)> {
    let mut lab = Lab::new(4);
    lab.set_seeds(1);
    let server = lab[0].network.within(|| Server::bind_on_port_53(ZONE, &["lab.test"]))?;
    let resolver = format!("nameserver {}\nsearch lab.test\noptions timeout:1\n", lab[0].address);
    lab[3].mount_etc(&[
        ("nsswitch.conf", "hosts: files dns\n"),
        ("hosts", "127.0.0.1 localhost\n"),
        ("resolv.conf", &resolver),
    ]);
    lab[3].write_config("machines.txt", "");
    for host in lab.hosts_mut() {
        host.write_secret("gossip.key", &key_file_text(1));
    }
    (0..3).for_each(|index| lab[index].start());
    lab.wait_until("three hosts converge", SECOND * 3, Instant::now(), |lab| lab.all_see_available(&[0, 1, 2]));
    Some((lab, server))
}

/// Runs nsupdate with these commands.
fn nsupdate(lab: &Lab, server: &Server, commands: &str) {
    let script = format!("server 127.0.0.1 {}\nzone lab.test\n{commands}send\n", server.port);
    let path = lab[0].dir.join("update");
    std::fs::write(&path, script).unwrap();
    let update = || Command::new("nsupdate").arg(&path).status().is_ok_and(|status| status.success());
    assert!(lab[0].network.within(update), "{commands}");
}

#[test]
fn new_host_discovers_peers_through_published_dns_name() {
    in_exclusive_lab(|| {
        let Some((mut lab, server)) = lab_with_unseeded_host() else { return skip::because("named is not installed") };
        lab.wait_until("the records are published", SECOND * 6, Instant::now(), |lab| {
            let output = lab[0].run(&["dns-update", "--zone", "lab.test", "--n", "2", "--server", &server.address()]);
            if output.status.success() { Ok(()) } else { Err(stderr_text(&output)) }
        });
        // With discovery disabled, the host finds no peers.
        lab[3].write_config("peermon.toml", "[gossip]\ndiscovery = false\n");
        lab[3].start();
        std::thread::sleep(SECOND * 2);
        assert_eq!(lab[3].available_hosts().unwrap().len(), 1);
        lab[3].kill();
        lab[3].write_config("peermon.toml", "");
        lab[3].start();
        lab.wait_until("the new host is in every table", SECOND * 2, Instant::now(), |lab| {
            lab.all_see_available(&[0, 1, 2, 3])
        });
    });
}

#[test]
fn new_host_discovers_peers_through_srv_records() {
    in_exclusive_lab(|| {
        let Some((mut lab, server)) = lab_with_unseeded_host() else { return skip::because("named is not installed") };
        lab[3].start();
        std::thread::sleep(SECOND);
        assert_eq!(lab[3].available_hosts().unwrap().len(), 1);
        let second_address = lab[1].address;
        nsupdate(
            &lab,
            &server,
            &format!(
                "update add _peermon._udp.lab.test 30 SRV 0 0 1288 second.lab.test.\nupdate add second.lab.test 30 A {second_address}\n"
            ),
        );
        // An isolated host repeats the lookup.
        lab.wait_until("the new host is in every table", SECOND * 6, Instant::now(), |lab| {
            lab.all_see_available(&[0, 1, 2, 3])
        });
    });
}
