//! Real daemons beside a real name server.

use std::process::{Command, Output};
use std::time::{Duration, Instant};

use super::alone_in_a_lab;
use super::harness::{Lab, key};
use crate::dns::server::Server;
use crate::skip;

const SECOND: Duration = Duration::from_secs(1);

/// Of the host that offers nothing and has the name server.
const COLLECTOR: usize = 8;

fn said(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn a_name_leads_to_the_best_hosts_forgets_the_dead_and_keeps_the_last_when_all_are_gone() {
    alone_in_a_lab(|| {
        let mut lab = Lab::new(COLLECTOR + 1);
        lab.seeds(1);
        lab[COLLECTOR].give(&["--collector"]);
        // Far enough apart that nothing is drawn and nothing comes near another: host-1 is the best.
        for (place, host) in lab.hosts_mut().iter_mut().enumerate() {
            let mut figures = host.figures;
            (figures.cores, figures.load, figures.memory_available_mib) = (4, place as f64 * 4.0, 8_192);
            host.set(figures);
        }
        let zone = "zone \"open.test\" { type primary; file \"{D}/open.test.db\"; allow-update { 127.0.0.1; }; };";
        let Some(server) = lab[COLLECTOR].network.within(|| Server::bind(zone, &["open.test"])) else {
            return skip::because("no named here");
        };
        let started = lab.start();
        let all: Vec<usize> = (0..COLLECTOR).collect();
        lab.expect("everybody knows everybody", SECOND * 2, started, |lab| lab.all_offer(&all));
        let address = server.address();
        let words = ["dns-update", "--zone", "open.test", "--n", "5", "--server", &address];
        let run = |lab: &Lab| lab[COLLECTOR].run(&words);
        let published = |lab: &Lab| lab[COLLECTOR].network.within(|| server.dig("peermon.open.test A"));
        let sorted = |lab: &Lab| {
            let mut addresses = published(lab);
            addresses.sort();
            addresses
        };
        let addresses = |places: [usize; 5]| places.map(|place| format!("10.77.0.{}", place + 1)).to_vec();

        // A young daemon waits for 2 T.
        let young = run(&lab);
        if young.status.code() != Some(0) {
            assert!(young.status.code() == Some(4) && said(&young).contains("the daemon started"), "{}", said(&young));
        }
        lab.expect("published", SECOND * 4, started, |lab| {
            let output = run(lab);
            if sorted(lab) == addresses([0, 1, 2, 3, 4]) { Ok(()) } else { Err(said(&output)) }
        });
        let quiet = run(&lab);
        assert_eq!((quiet.status.code(), said(&quiet).as_str()), (Some(0), ""));

        // Whoever asks gets the five in turn.
        let mut first = std::collections::BTreeSet::new();
        for _ in 0..200 {
            first.extend(published(&lab).first().cloned());
        }
        assert_eq!(first.into_iter().collect::<Vec<_>>(), addresses([0, 1, 2, 3, 4]));

        let killed = Instant::now();
        lab[0].kill();
        lab[3].kill();
        let rest = [1, 2, 4, 5, 6, 7];
        lab.expect("two are noticed", SECOND * 6, killed, |lab| lab.all_offer(&rest));
        let output = run(&lab);
        let what = said(&output);
        assert_eq!(output.status.code(), Some(0), "{what}");
        assert!(what.contains("added 10.77.0.6 (host-6), 10.77.0.7 (host-7); removed 10.77.0.1 (host-1: "), "{what}");
        assert_eq!(sorted(&lab), addresses([1, 2, 4, 5, 6]));

        let killed = Instant::now();
        rest.iter().for_each(|place| lab[*place].kill());
        lab.expect("all are noticed", SECOND * 12, killed, |lab| {
            let output = run(lab);
            let code = output.status.code();
            if code == Some(4) { Ok(()) } else { Err(format!("exit code {code:?}: {}", said(&output))) }
        });
        let last = sorted(&lab);
        assert_eq!(last.len(), 5);
        lab.expect("none is left", SECOND * 12, killed, |lab| lab.all_offer(&[]));
        let output = run(&lab);
        assert_eq!(output.status.code(), Some(4), "{}", said(&output));
        assert_eq!(sorted(&lab), last);
    });
}

const ZONE: &str = "zone \"lab.test\" { type primary; file \"{D}/lab.test.db\"; allow-update { 127.0.0.1; }; };";

/// Three hosts with a key, and a fourth with nothing but that. Host 1 has the name server, whose zone all search.
fn lab_with_a_newcomer() -> Option<(Lab, Server)> {
    let mut lab = Lab::new(4);
    lab.seeds(1);
    let server = lab[0].network.within(|| Server::bind_for_all(ZONE, &["lab.test"]))?;
    let resolver = format!("nameserver {}\nsearch lab.test\noptions timeout:1\n", lab[0].address);
    lab[3].give_etc(&[
        ("nsswitch.conf", "hosts: files dns\n"),
        ("hosts", "127.0.0.1 localhost\n"),
        ("resolv.conf", &resolver),
    ]);
    lab[3].write_config("machines.txt", "");
    for host in lab.hosts_mut() {
        host.write_secret("gossip.key", &key(1));
    }
    (0..3).for_each(|place| lab[place].start());
    lab.expect("three know each other", SECOND * 3, Instant::now(), |lab| lab.all_offer(&[0, 1, 2]));
    Some((lab, server))
}

/// What nsupdate makes of these lines.
fn add(lab: &Lab, server: &Server, lines: &str) {
    let script = format!("server 127.0.0.1 {}\nzone lab.test\n{lines}send\n", server.port);
    let path = lab[0].folder.join("update");
    std::fs::write(&path, script).unwrap();
    let update = || Command::new("nsupdate").arg(&path).status().is_ok_and(|status| status.success());
    assert!(lab[0].network.within(update), "{lines}");
}

#[test]
fn a_machine_with_nothing_but_the_key_finds_its_network_by_the_name_that_dns_update_keeps() {
    alone_in_a_lab(|| {
        let Some((mut lab, server)) = lab_with_a_newcomer() else { return skip::because("no named here") };
        // A young daemon waits for 2 T.
        lab.expect("the name leads to hosts", SECOND * 6, Instant::now(), |lab| {
            let output = lab[0].run(&["dns-update", "--zone", "lab.test", "--n", "2", "--server", &server.address()]);
            if output.status.success() { Ok(()) } else { Err(said(&output)) }
        });
        // Told not to, it asks nobody.
        lab[3].write_config("peermon.toml", "[gossip]\ndiscovery = false\n");
        lab[3].start();
        std::thread::sleep(SECOND * 2);
        assert_eq!(lab[3].offers().unwrap().len(), 1);
        lab[3].kill();
        lab[3].write_config("peermon.toml", "");
        lab[3].start();
        lab.expect("the newcomer is in every table", SECOND * 2, Instant::now(), |lab| lab.all_offer(&[0, 1, 2, 3]));
    });
}

#[test]
fn where_no_name_leads_to_hosts_srv_records_may() {
    alone_in_a_lab(|| {
        let Some((mut lab, server)) = lab_with_a_newcomer() else { return skip::because("no named here") };
        lab[3].start();
        std::thread::sleep(SECOND);
        assert_eq!(lab[3].offers().unwrap().len(), 1);
        let second = lab[1].address;
        add(
            &lab,
            &server,
            &format!(
                "update add _peermon._udp.lab.test 30 SRV 0 0 1288 second.lab.test.\nupdate add second.lab.test 30 A {second}\n"
            ),
        );
        // It asks again while it hears nobody.
        lab.expect("it is in every table", SECOND * 6, Instant::now(), |lab| lab.all_offer(&[0, 1, 2, 3]));
    });
}
