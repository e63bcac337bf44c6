//! Hosts that receive nothing, have one-way links, are stopped or killed, change address, or share a name.

use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;

use super::harness::Lab;
use super::{in_lab, in_lab_with_nft};

const SECOND: Duration = Duration::from_secs(1);

/// The gossip interval, and the time after which all peers consider a silent host dead.
const INTERVAL: Duration = SECOND;
const REMOVAL_TIME: Duration = Duration::from_secs(6);

/// Checks that each of `observers` lists at least `peers` as available.
fn check_available(lab: &Lab, observers: &[usize], peers: &[usize]) -> Result<(), String> {
    for index in observers {
        let available = lab[*index].available_hosts().map_err(|error| error.to_string())?;
        if let Some(missing) = peers.iter().find(|peer| !available.contains(&lab[**peer].name)) {
            return Err(format!("{} does not list {}: {available:?}", lab[*index].name, lab[*missing].name));
        }
    }
    Ok(())
}

#[test]
fn host_without_inbound_traffic_reports_isolation() {
    in_lab_with_nft(|| {
        let lab = Lab::converged(6, 2);
        lab.add_nft_rule(&format!("ip daddr {} drop", lab[4].address));
        let blocked_at = Instant::now();
        let others = [0, 1, 2, 3, 5];
        let detection_time = lab.wait_until("the host reports isolation", SECOND * 10, blocked_at, |lab| {
            check_available(lab, &others, &others)?;
            lab[4].check_status(|status| status.isolated)
        });
        assert!(detection_time >= SECOND * 5, "isolation was reported too early, after {detection_time:.2?}");
        lab.assert_holds_for(SECOND * 4, |lab| check_available(lab, &others, &others));
        let output = lab[4].run(&["query", "--status"]);
        assert!(String::from_utf8_lossy(&output.stdout).contains("ISOLATED"), "{output:?}");
        assert!(lab[0].status().is_ok_and(|status| !status.isolated));
    });
}

#[test]
fn host_without_inbound_traffic_gets_no_work() {
    in_lab_with_nft(|| {
        let mut lab = Lab::seeded(3, 2);
        for host in lab.hosts_mut() {
            // With a shorter interval, its peers' rows would expire first and it would fall silent.
            host.remove_option("-n");
            host.add_args(&["-n", "5"]);
        }
        lab.converge();
        lab.add_nft_rule(&format!("ip daddr {} drop", lab[2].address));
        lab.wait_until("the peers exclude the host", SECOND * 30, Instant::now(), |lab| {
            check_available(lab, &[0, 1], &[0, 1]).unwrap();
            let is_excluded = |observer: usize| lab[observer].view_of("host-3").is_some_and(|view| view.not_offered);
            if is_excluded(0) && is_excluded(1) { Ok(()) } else { Err("host-3 is still eligible".to_owned()) }
        });
        let printed = |host: usize, args: &[&str]| {
            let output = lab[host].run(args);
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
        };
        let explanation = printed(0, &["query", "--explain"]);
        assert!(explanation.lines().any(|line| line.contains("host-3") && line.contains("isolated")), "{explanation}");
        let status = printed(2, &["status"]);
        assert!(status.contains("ISOLATED") && status.contains("no work"), "{status}");
        let findings = printed(2, &["doctor"]);
        assert!(findings.contains("a firewall or a missing route blocks traffic"), "{findings}");
        check_available(&lab, &[2], &[2]).unwrap();

        lab.clear_nft_rules();
        lab.wait_until("the host is eligible again", SECOND * 15, Instant::now(), |lab| {
            lab.all_see_available(&[0, 1, 2])
        });
    });
}

#[test]
fn hosts_stay_available_despite_one_way_links() {
    in_lab_with_nft(|| {
        let lab = Lab::converged(6, 2);
        let blocked = [(1, 2), (3, 4)];
        for (sender, receiver) in blocked {
            lab.add_nft_rule(&format!("ip saddr {} ip daddr {} drop", lab[sender].address, lab[receiver].address));
        }
        lab.assert_holds_for(SECOND * 12, |lab| lab.all_see_available(&[0, 1, 2, 3, 4, 5]));
    });
}

#[test]
fn simultaneous_crashes_exclude_only_dead_hosts() {
    in_lab(|| {
        let mut lab = Lab::converged(10, 3);
        let survivors = [0, 2, 3, 5, 6, 8, 9];
        for index in [1, 4, 7] {
            lab[index].kill();
        }
        let killed_at = Instant::now();
        lab.wait_until("the killed hosts are excluded", REMOVAL_TIME, killed_at, |lab| {
            // This must hold at every poll, so a failure panics.
            check_available(lab, &survivors, &survivors).unwrap();
            lab.all_see_available(&survivors)
        });
        lab.assert_holds_for(SECOND * 3, |lab| lab.all_see_available(&survivors));
    });
}

#[test]
fn timing_resumed_daemon_rejoins_without_serving_stale_data() {
    in_lab(|| {
        let mut lab = Lab::converged(5, 2);
        lab[3].daemon().signal(Signal::SIGSTOP);
        // Long enough that peers consider the host dead and the datagrams in its socket are stale.
        thread::sleep(REMOVAL_TIME + INTERVAL * 2);
        lab.hosts()[..3].iter().for_each(|host| {
            assert!(!host.available_hosts().unwrap().contains("host-4"), "{} lists the stopped host", host.name);
        });
        lab[0].set_load(77.0);
        lab[3].daemon().signal(Signal::SIGCONT);
        let resumed_at = Instant::now();
        let table = lab[3].table().unwrap();
        for view in table.hosts.iter().filter(|view| view.id != table.own) {
            // Each row is either newer than the resume, or is old, shows its true age and is excluded.
            let is_stale = view.age_hundredths >= 600;
            assert!(view.age_hundredths < 300 || is_stale && !view.is_available(), "{view:?}");
        }
        lab.wait_until("the peers list the resumed host", SECOND, resumed_at, |lab| {
            check_available(lab, &[0, 1, 2, 4], &[3])
        });
        lab.wait_until("the hosts converge", INTERVAL * 2, resumed_at, |lab| lab.all_see_available(&[0, 1, 2, 3, 4]));
        assert!(lab[3].daemon().wait_timeout(Duration::ZERO).is_none());
    });
}

#[test]
fn peers_learn_changed_host_address() {
    in_lab(|| {
        let lab = Lab::converged(4, 2);
        lab[3].network.ip("address del 10.77.0.4/16 dev eth0\naddress add 10.77.9.9/16 dev eth0\n");
        let moved_at = Instant::now();
        // The daemon scans twice, at least 2 s apart, so that it ignores a flapping address.
        lab.wait_until("all hosts list the new address", INTERVAL * 3, moved_at, |lab| {
            lab.all_see_available(&[0, 1, 2, 3])?;
            lab.check_each(|host| {
                let table = host.table().map_err(|error| error.to_string())?;
                let rows: Vec<_> = table.hosts.iter().filter(|view| view.name.as_str() == "host-4").collect();
                let available: Vec<_> =
                    rows.iter().filter(|view| view.is_available()).map(|view| view.address).collect();
                let has_new_address = available == ["10.77.9.9".parse::<std::net::IpAddr>().unwrap()];
                if has_new_address { Ok(()) } else { Err(format!("{available:?}")) }
            })
        });
    });
}

#[test]
fn only_new_host_is_listed_after_address_reuse() {
    in_lab(|| {
        let mut lab = Lab::converged(4, 1);
        lab[3].kill();
        // host-3 restarts with the address of host-4.
        lab[2].kill();
        lab[3].network.ip("address del 10.77.0.4/16 dev eth0\n");
        lab[2].network.ip("address del 10.77.0.3/16 dev eth0\naddress add 10.77.0.4/16 dev eth0\n");
        lab[2].start();
        let started = Instant::now();
        lab.wait_until("the address is host-3's", SECOND * 4, started, |lab| {
            lab.check_each(|host| {
                let table = host.table().map_err(|error| error.to_string())?;
                let rows: Vec<_> = table.hosts.iter().filter(|view| view.address == lab[3].address).collect();
                let is_new_owner = |view: &&peermon::model::HostView| {
                    view.name.as_str() == "host-3" && view.load1_hundredths == Some(75) && view.cores == Some(32)
                };
                if rows.len() == 1 && rows.iter().all(is_new_owner) { Ok(()) } else { Err(format!("{rows:?}")) }
            })
        });
    });
}

#[test]
fn hosts_with_same_name_keep_separate_rows() {
    in_lab(|| {
        let mut lab = Lab::seeded(3, 1);
        for index in [1, 2] {
            lab[index].remove_option("--name");
            lab[index].add_args(&["--name", "double"]);
        }
        let started = lab.start();
        lab.wait_until("two rows", SECOND * 2, started, |lab| {
            let table = lab[0].table().map_err(|error| error.to_string())?;
            let matching = table.hosts.iter().filter(|view| view.name.as_str() == "double" && view.is_available());
            let mut rows: Vec<_> = matching.map(|view| (view.address, view.load1_hundredths)).collect();
            rows.sort_unstable();
            let load = |index: usize| Some((lab[index].metrics.load * 100.0) as u32);
            let expected = [1, 2].map(|index| (lab[index].address, load(index)));
            if rows == expected { Ok(()) } else { Err(format!("{rows:?}")) }
        });
    });
}
