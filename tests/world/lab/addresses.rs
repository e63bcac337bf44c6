//! The address that a host advertises. It advertises none until it has a plausible one, and finds its peers again
//! when names, networks or address families change.

use std::fmt::Write as _;
use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use peermon::os::net::addresses::{is_local, local_addresses};

use super::harness::{AddressFamily, Host, Lab};
use super::{in_lab, in_lab_with_nft};
use crate::support::wait::{ensure, eventually};

const SECOND: Duration = Duration::from_secs(1);

/// The interval between polls of the host tables.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// All addresses that any running daemon lists for host `name` during the next `duration`.
fn observed_addresses(lab: &Lab, name: &str, duration: Duration) -> Vec<IpAddr> {
    let (start, mut addresses) = (Instant::now(), Vec::new());
    while start.elapsed() < duration {
        for host in lab.hosts().iter().filter(|host| host.is_running()) {
            // A daemon that has just started does not respond yet.
            let rows = host.table().map(|table| table.hosts).unwrap_or_default();
            addresses.extend(rows.iter().filter(|row| row.name.as_str() == name).flat_map(|row| row.addresses.clone()));
        }
        addresses.sort_unstable();
        addresses.dedup();
        thread::sleep(POLL_INTERVAL);
    }
    addresses
}

fn advertised_address(host: &Host) -> Result<IpAddr, String> {
    let status = host.status().map_err(|error| error.to_string())?;
    match status.waits_for {
        Some(reason) => Err(reason),
        None => Ok(status.address),
    }
}

#[test]
fn addresses_follow_interface_order() {
    in_lab(|| {
        let lab = Lab::seeded(1, 1);
        let mut commands = String::new();
        for number in 1..=100 {
            writeln!(commands, "link add lan{number} up type veth peer name far{number}\nlink set far{number} up")
                .unwrap();
        }
        for number in (1..=100).rev() {
            writeln!(commands, "address add 10.{}.0.1/24 dev lan{number}", 200 - number).unwrap();
        }
        lab[0].network.ip(&commands);

        let addresses = lab[0].network.within(local_addresses);
        assert!(addresses.is_sorted_by_key(|local| local.address.is_ipv6()), "{addresses:?}");
        let ipv4_addresses = addresses.into_iter().filter(|local| local.address.is_ipv4());
        let interfaces: Vec<String> =
            ipv4_addresses.map(|local| local.interface).filter(|name| name.starts_with("lan")).collect();
        assert_eq!(interfaces, Vec::from_iter((1..=100).map(|number| format!("lan{number}"))));
    });
}

#[test]
fn joins_despite_nonlocal_bind() {
    for (family, directory) in [(AddressFamily::V4, "ipv4"), (AddressFamily::V6, "ipv6")] {
        in_lab(|| {
            let mut lab = Lab::with_family(2, family);
            lab.set_seeds(2);
            for host in lab.hosts() {
                host.network.within(|| fs::write(format!("/proc/sys/net/{directory}/ip_nonlocal_bind"), "1")).unwrap();
            }

            lab.converge();
            let addresses = [lab[0].address, lab[1].address];
            assert_eq!(lab[0].network.within(|| addresses.map(is_local)), [true, false], "{directory}");
        });
    }
}

#[test]
fn advertises_no_address_until_network_is_up() {
    for (setup_commands, fix_commands) in [
        ("link set eth0 down\n", "link set eth0 up\n"),
        ("address del 10.77.0.3/16 dev eth0\n", "address add 10.77.0.3/16 dev eth0\n"),
        (
            "address del 10.77.0.3/16 dev eth0\naddress add 169.254.7.7/16 dev eth0\n",
            "address add 10.77.0.3/16 dev eth0\n",
        ),
        (
            // A Docker bridge comes up before the lab's network.
            "address del 10.77.0.3/16 dev eth0\nlink add docker0 type bridge\naddress add 172.17.0.1/16 dev docker0\n\
             link set docker0 up\n",
            "address add 10.77.0.3/16 dev eth0\n",
        ),
        (
            "address del 10.77.0.3/16 dev eth0\nlink add lan1 type veth peer name lan2\nlink set lan2 up\naddress add 192.168.50.3/24 dev lan1\nlink set lan1 up\n",
            "address add 10.77.0.3/16 dev eth0\n",
        ),
    ] {
        in_lab(|| {
            let mut lab = Lab::seeded(3, 3);
            lab[2].network.ip(setup_commands);
            lab.start();
            let early_addresses = observed_addresses(&lab, "host-3", SECOND * 2);
            assert_eq!(early_addresses, Vec::<IpAddr>::new(), "{setup_commands}");
            lab.wait_for_log(2, "started: ");
            let status = lab[2].status().unwrap();
            assert!(
                status
                    .waits_for
                    .as_ref()
                    .is_some_and(|reason| reason.contains("no interface") || reason.contains("no route")),
                "{status:?}"
            );
            assert!(status.address.is_unspecified() && status.isolated && status.datagrams_out == 0, "{status:?}");
            let status_text = String::from_utf8(lab[2].run(&["query", "--status"]).stdout).unwrap();
            assert!(status_text.contains("NO ADDRESS") && status_text.contains("none yet"), "{status_text}");
            lab[2].network.ip(fix_commands);
            lab.wait_for("the host is known", |lab| lab.all_see_available(&[0, 1, 2]));
            let late_addresses = observed_addresses(&lab, "host-3", SECOND);
            assert!(
                late_addresses.contains(&lab[2].address) && !late_addresses.iter().any(IpAddr::is_loopback),
                "{late_addresses:?}"
            );
            assert_eq!(advertised_address(&lab[2]), Ok(lab[2].address));
        });
    }
}

/// Delays the thread that resolves the seeds. A thread sets its own name when it starts.
const SLOW_RESOLVER: &str = r#"
#include <string.h>
#include <unistd.h>
int pthread_setname_np(unsigned long thread, const char *name) { return strstr(name, "seeds") ? sleep(5) : 0; }
"#;

#[test]
fn first_checkup_lists_seeds() {
    in_lab(|| {
        let mut lab = Lab::seeded(2, 1);
        let dir = lab[1].dir.clone();
        fs::write(dir.join("slow.c"), SLOW_RESOLVER).unwrap();
        let compiler =
            Command::new("cc").args(["-shared", "-fPIC", "-o", "slow.so", "slow.c"]).current_dir(&dir).status();
        assert!(compiler.unwrap().success());
        lab[1].wrapper = vec!["env".to_owned(), format!("LD_PRELOAD={}/slow.so", dir.display())];

        lab[1].start();
        let checkup =
            eventually(|| lab[1].client().and_then(|mut client| client.checkup()).map_err(|error| error.to_string()));
        assert_eq!(checkup.seeds.len(), 1);
    });
}

#[test]
fn waits_for_configured_interface_or_address() {
    for (settings, fix_commands, address) in [
        ("[host]\ninterface = \"ib0\"\n", "link set eth0 down\nlink set eth0 name ib0\nlink set ib0 up\n", "10.77.0.3"),
        ("[host]\nadvertise = \"10.77.9.3\"\n", "address add 10.77.9.3/16 dev eth0\n", "10.77.9.3"),
    ] {
        in_lab(|| {
            let mut lab = Lab::seeded(3, 2);
            lab[2].write_config("peermon.toml", settings);
            lab.start();
            assert_eq!(observed_addresses(&lab, "host-3", SECOND * 2), Vec::<IpAddr>::new(), "{settings}");
            lab.wait_for_log(2, "started: ");
            assert!(
                advertised_address(&lab[2]).is_err_and(|reason| reason.contains("interface")),
                "{settings}: {:?}",
                advertised_address(&lab[2])
            );
            lab[2].network.ip(fix_commands);
            lab.wait_until("the host is known", SECOND * 3, Instant::now(), |lab| lab.all_see_available(&[0, 1, 2]));
            assert_eq!(advertised_address(&lab[2]), Ok(address.parse().unwrap()), "{settings}");
        });
    }
}

#[test]
fn never_advertises_bridge_address_after_losing_lease() {
    in_lab(|| {
        let mut lab = Lab::seeded(4, 2);
        let bridge = "link add docker0 type bridge\naddress add 172.17.0.1/16 dev docker0\nlink set docker0 up\n";
        let container = "link add c0 type veth peer name c1\nlink set c0 master docker0 up\nlink set c1 up\n";
        let network = "link add lan1 type veth peer name lan2\nlink set lan2 up\naddress add 192.168.50.3/24 dev lan1\nlink set lan1 up\n";
        for (index, commands) in
            [(1, bridge.to_owned()), (2, format!("{bridge}{container}")), (3, format!("{bridge}{network}"))]
        {
            lab[index].network.ip(&commands);
        }
        lab.converge();
        for index in 1..4 {
            let address = lab[index].address;
            lab[index].network.ip(&format!("address del {address}/16 dev eth0\n"));
        }
        let deadline = Instant::now() + SECOND * 5;
        while Instant::now() < deadline {
            for (index, host) in lab.hosts().iter().enumerate() {
                let rows = host.table().unwrap().hosts;
                let wrong_row = rows.iter().find(|row| !row.address.to_string().starts_with("10.77."));
                assert!(wrong_row.is_none(), "{index}: {wrong_row:?}");
                assert!(!host.status().unwrap().twin, "{index}");
            }
            thread::sleep(POLL_INTERVAL);
        }
        for index in 1..4 {
            let address = lab[index].address;
            lab[index].network.ip(&format!("address add {address}/16 dev eth0\n"));
        }
        lab.wait_for("all hosts are available again", |lab| lab.all_see_available(&[0, 1, 2, 3]));
    });
}

/// Gives every host an `/etc/hosts` that lists all hosts.
fn write_hosts_files(lab: &mut Lab) {
    let names: String = lab.hosts().iter().map(|host| format!("{} {}\n", host.address, host.name)).collect();
    for host in lab.hosts_mut() {
        host.mount_etc(&[("nsswitch.conf", "hosts: files\n"), ("hosts", &names)]);
    }
}

#[test]
fn multihomed_host_advertises_address_on_seed_network() {
    in_lab(|| {
        let mut lab = Lab::new(3);
        write_hosts_files(&mut lab);
        for (index, host) in lab.hosts().iter().enumerate() {
            // A trailing dot is not part of the name.
            host.write_config("machines.txt", "host-1.:1288\nhost-2:1288\n");
            // Several hosts share one address, as virtual machines behind NAT do.
            let nat_address = if index == 0 { "10.0.2.16" } else { "10.0.2.15" };
            host.network.ip(&format!(
                "link add lan1 type veth peer name lan2\nlink set lan2 up\naddress add {nat_address}/24 dev lan1\nlink set lan1 up\nroute add default via 10.0.2.2\n"
            ));
        }
        lab.converge();
        for restart in 0..2 {
            lab[2].kill();
            lab[2].start();
            let deadline = Instant::now() + SECOND * 3;
            while Instant::now() < deadline {
                for host in lab.hosts() {
                    let rows = host.table().map(|table| table.hosts).unwrap_or_default();
                    let wrong_row = rows.iter().find(|row| !row.address.to_string().starts_with("10.77."));
                    assert!(wrong_row.is_none(), "restart {restart} at {}: {wrong_row:?}", host.name);
                }
                thread::sleep(POLL_INTERVAL);
            }
            lab.all_see_available(&[0, 1, 2]).unwrap();
        }
    });
}

#[test]
fn advertises_address_only_after_finding_seed_or_peer() {
    in_lab(|| {
        let mut lab = Lab::new(3);
        for index in [1, 2] {
            lab[index].mount_etc(&[("nsswitch.conf", "hosts: files\n"), ("hosts", "127.0.0.1 localhost\n")]);
            lab[index].write_config("machines.txt", "late.lab.test\n");
            lab[index].network.ip("link add lan1 type veth peer name lan2\nlink set lan2 up\naddress add 192.168.50.3/24 dev lan1\nlink set lan1 up\n");
            lab[index].network.ip("route add default via 192.168.50.1\n");
        }
        lab.start();
        for name in ["host-2", "host-3"] {
            assert_eq!(observed_addresses(&lab, name, SECOND), Vec::<IpAddr>::new());
        }
        lab.wait_for("the daemons start", |lab| lab.check_each(|host| host.has_logged("started: ")));
        assert_eq!(advertised_address(&lab[1]).unwrap_err(), "none of the seed host names resolves yet");
        // The second host's seed name now resolves, and the first host contacts the third.
        let first_address = lab[0].address;
        fs::write(lab[1].dir.join("etc/hosts"), format!("{first_address} late.lab.test\n")).unwrap();
        let third_address = lab[2].address;
        lab[0].write_config("machines.txt", &format!("{third_address}\n"));
        lab[0].daemon().signal(nix::sys::signal::Signal::SIGHUP);
        lab.wait_until("both hosts are found", SECOND * 2, Instant::now(), |lab| lab.all_see_available(&[0, 1, 2]));
        for index in [1, 2] {
            assert_eq!(advertised_address(&lab[index]), Ok(lab[index].address));
        }
    });
}

#[test]
fn timing_renumbered_hosts_find_each_other_by_name() {
    in_lab(|| check_renumbering(Duration::ZERO, Duration::ZERO));
}

#[test]
fn timing_renumbered_hosts_reconnect_after_delayed_dns_update() {
    // By then the resolver has stopped retrying, and its first lookup after the move finds the old addresses.
    in_lab(|| check_renumbering(12 * SECOND, 3 * SECOND));
}

fn check_renumbering(uptime: Duration, name_delay: Duration) {
    let mut lab = Lab::new(4);
    write_hosts_files(&mut lab);
    for host in lab.hosts() {
        host.write_config("machines.txt", "host-1\nhost-2\n");
    }
    lab.converge();
    thread::sleep(uptime);
    let new_address = |index: usize| format!("10.88.0.{}", index + 1);
    let names: String = (0..4).map(|index| format!("{} host-{}\n", new_address(index), index + 1)).collect();
    for (index, host) in lab.hosts().iter().enumerate() {
        host.network.ip(&format!("address flush dev eth0\naddress add {}/16 dev eth0\n", new_address(index)));
    }
    thread::sleep(name_delay);
    for host in lab.hosts() {
        fs::write(host.dir.join("etc/hosts"), &names).unwrap();
    }
    lab.wait_until("the hosts converge at their new addresses", SECOND, Instant::now(), |lab| {
        lab.check_each(|host| {
            let rows = host.table().map_err(|error| error.to_string())?.hosts;
            let renumbered =
                rows.iter().filter(|row| row.is_available() && row.address.to_string().starts_with("10.88."));
            let count = renumbered.count();
            if count == 4 { Ok(()) } else { Err(format!("{count} hosts are available")) }
        })
    });
}

#[test]
fn isolated_host_resolves_seed_names_again() {
    in_lab(|| {
        let mut lab = Lab::new(2);
        // At first the name resolves to an unused address.
        lab[1].mount_etc(&[("nsswitch.conf", "hosts: files\n"), ("hosts", "10.77.9.9 first.lab.test\n")]);
        lab[1].write_config("machines.txt", "first.lab.test\n");
        lab.start();
        thread::sleep(SECOND);
        let first_address = lab[0].address;
        fs::write(lab[1].dir.join("etc/hosts"), format!("{first_address} first.lab.test\n")).unwrap();
        lab.wait_for("the seed is found", |lab| lab.all_see_available(&[0, 1]));
    });
}

#[test]
fn dead_seeds_do_not_delay_live_ones() {
    in_lab(|| {
        let mut lab = Lab::new(4);
        let mut seeds = String::new();
        for number in 0..299 {
            let address =
                Ipv4Addr::new(10, 77, 7 + u8::try_from(number / 200).unwrap(), 1 + u8::try_from(number % 200).unwrap());
            writeln!(seeds, "{address}").unwrap();
        }
        // The only live seed comes last, both in the file and in address order.
        lab[3].network.ip("address add 10.77.200.1/16 dev eth0\n");
        seeds += "10.77.200.1\n";
        for host in lab.hosts() {
            host.write_config("machines.txt", &seeds);
        }
        let started = lab.start();
        let elapsed =
            lab.wait_until("the hosts converge", SECOND * 2, started, |lab| lab.all_see_available(&[0, 1, 2, 3]));
        eprintln!("target 2 s, measured {elapsed:?}");
        for host in lab.hosts() {
            assert_eq!(host.status().unwrap().send_errors, 0, "{}", host.name);
        }
    });
}

#[test]
fn falls_back_to_ipv6_when_ipv4_is_blocked() {
    in_lab_with_nft(|| {
        let mut lab = Lab::new(3);
        let ipv6_address = |index: usize| format!("fd77::{}", index + 1);
        let mut names = String::new();
        for (index, host) in lab.hosts().iter().enumerate() {
            host.network.within(|| fs::write("/proc/sys/net/ipv6/conf/all/disable_ipv6", "0")).unwrap();
            host.network.ip(&format!("address add {}/64 dev eth0 nodad\n", ipv6_address(index)));
            writeln!(names, "{} {}\n{} {}", host.address, host.name, ipv6_address(index), host.name).unwrap();
        }
        for host in lab.hosts_mut() {
            host.mount_etc(&[("nsswitch.conf", "hosts: files\n"), ("host.conf", "multi on\n"), ("hosts", &names)]);
            host.write_config("machines.txt", "host-1\nhost-2\n");
        }
        // IPv4 has addresses and routes, but all of its packets are dropped.
        lab.add_nft_rule("ether type ip drop");
        let started = lab.start();
        lab.wait_until("the hosts converge", SECOND * 5, started, |lab| {
            lab.all_see_available(&[0, 1, 2])?;
            for (index, host) in lab.hosts().iter().enumerate() {
                let address = advertised_address(host)?;
                if address != ipv6_address(index).parse::<IpAddr>().unwrap() {
                    return Err(format!("{} advertises {address}", host.name));
                }
            }
            Ok(())
        });
        // The last host to switch may follow the others before its own IPv4 attempt has timed out.
        let reports_silent_ipv4 = |host: &&Host| host.status().unwrap().silent_family.as_deref() == Some("IPv4");
        let first_to_switch = lab.hosts().iter().find(reports_silent_ipv4).expect("no host reports IPv4 as silent");
        let status_text = String::from_utf8(first_to_switch.run(&["query", "--status"]).stdout).unwrap();
        assert!(
            status_text.contains("NO ANSWER") && status_text.contains("no peer answers over IPv4"),
            "{status_text}"
        );
        // The result is stable.
        lab.assert_holds_for(SECOND * 6, |lab| lab.all_see_available(&[0, 1, 2]));
    });
}

#[test]
fn single_host_without_ipv4_joins_over_ipv6() {
    in_lab_with_nft(|| {
        let mut lab = Lab::new(3);
        let mut seeds = String::new();
        for (index, host) in lab.hosts().iter().enumerate() {
            host.network.within(|| fs::write("/proc/sys/net/ipv6/conf/all/disable_ipv6", "0")).unwrap();
            host.network.ip(&format!("address add fd77::{}/64 dev eth0 nodad\n", index + 1));
            writeln!(seeds, "{}\nfd77::{}", host.address, index + 1).unwrap();
        }
        for host in lab.hosts() {
            host.write_config("machines.txt", &seeds);
        }
        lab.add_nft_rule("iifname cable0 ether type ip drop");
        lab.add_nft_rule("oifname cable0 ether type ip drop");
        let started = lab.start();
        lab.wait_until("the hosts converge", SECOND * 5, started, |lab| {
            lab.all_see_available(&[0, 1, 2])?;
            let address = advertised_address(&lab[0])?;
            if address.is_ipv6() { Ok(()) } else { Err(format!("advertises {address}")) }
        });
        // Its reports keep arriving for longer than a silent host would remain available.
        lab.assert_holds_for(SECOND * 8, |lab| lab.all_see_available(&[0, 1, 2]));
        for (index, is_v6) in [(0, true), (1, false), (2, false)] {
            assert_eq!(advertised_address(&lab[index]).unwrap().is_ipv6(), is_v6, "{index}");
        }
    });
}

#[test]
fn keeps_ipv4_address_when_ipv4_and_ipv6_both_work() {
    in_lab(|| {
        let mut lab = Lab::with_family(2, AddressFamily::V6);
        let mut seeds = String::new();
        for (index, host) in lab.hosts().iter().enumerate() {
            host.network.ip(&format!("address add 10.77.0.{}/16 dev eth0\n", index + 1));
            writeln!(seeds, "10.77.0.{}\n{}", index + 1, host.address).unwrap();
        }
        for host in lab.hosts() {
            host.write_config("machines.txt", &seeds);
        }
        lab.converge();
        thread::sleep(SECOND * 7);
        for (index, host) in lab.hosts().iter().enumerate() {
            assert_eq!(advertised_address(host), Ok(Ipv4Addr::new(10, 77, 0, u8::try_from(index + 1).unwrap()).into()));
            assert_eq!(host.status().unwrap().silent_family, None);
            assert_eq!(host.log().matches("address is now").count(), 0, "{}", host.log());
        }
    });
}

#[test]
fn warns_when_local_address_is_outside_valid_ips() {
    in_lab(|| {
        let mut lab = Lab::new(2);
        lab[0].write_config("valid_ips.txt", "10.99\n");
        lab.start();
        let check_warnings = |lab: &Lab, index: usize, count: usize| {
            let logged = lab[index].log().matches("own address 10.77.0.").count();
            if logged == count { Ok(()) } else { Err(format!("{logged} times: {}", lab[index].log())) }
        };
        lab.wait_for("the first host warns", |lab| check_warnings(lab, 0, 1));
        assert!(lab[0].log().contains("this host's own address 10.77.0.1 is not in "), "{}", lab[0].log());
        lab.wait_for("the second host runs", |lab| advertised_address(&lab[1]).map(|_| ()));
        check_warnings(&lab, 1, 0).unwrap();
        lab[1].write_config("valid_ips.txt", "10.99\n");
        lab[1].daemon().signal(nix::sys::signal::Signal::SIGHUP);
        lab.wait_for("the second host warns", |lab| check_warnings(lab, 1, 1));
    });
}

/// The address check in the output of `peermon doctor --user`.
fn doctor_address_check(host: &Host) -> String {
    let output = host.run(&["doctor", "--user"]);
    let report = String::from_utf8(output.stdout).unwrap();
    let mut lines = report.lines().skip_while(|line| !line.contains(" address "));
    let check_lines: Vec<&str> = lines.by_ref().take(2).collect();
    check_lines.join("\n")
}

#[test]
fn doctor_reports_advertised_or_missing_address() {
    in_lab(|| {
        let mut lab = Lab::new(2);
        lab.add_interface(0, "10.78.0.1/16");
        let bridge = "link add virbr0 type bridge\nlink add c0 type veth peer name c1\nlink set c0 master virbr0 up\n\
                      link set c1 up\naddress add 192.168.122.1/24 dev virbr0\nlink set virbr0 up\n";
        lab[0].network.ip(bridge);
        for (settings, seeds, expected) in [
            ("", "", "ok    address      10.77.0.1 on eth0"),
            ("[host]\ninterface = \"eth1\"\n", "", "ok    address      10.78.0.1 on eth1"),
            ("[host]\nadvertise = \"10.78.0.1\"\n", "", "ok    address      10.78.0.1 on eth1"),
            ("[host]\nadvertise = \"192.168.122.1\"\n", "", "warn  address      192.168.122.1 is on virbr0, "),
            ("[host]\ninterface = \"eth7\"\n", "", "FAIL  address      interface 'eth7' does not exist"),
            ("", "10.78.0.9\n", "ok    address      10.78.0.1 on eth1"),
            ("", "10.99.0.9\n", "FAIL  address      no route to any seed host, such as 10.99.0.9:1288"),
            ("", "localhost.lab.test\n", "FAIL  address      none of the seed host names resolves yet"),
        ] {
            lab[0].write_config("peermon.toml", settings);
            lab[0].write_config("machines.txt", seeds);
            let report = doctor_address_check(&lab[0]);
            assert!(report.starts_with(expected), "{settings:?} {seeds:?}: {report}");
        }
        lab[0].write_config("machines.txt", "10.99.0.9\n");
        lab.start();
        lab.wait_for("the daemon waits for an address", |lab| match advertised_address(&lab[0]) {
            Err(reason) if reason.contains("such as 10.99.0.9:1288") => Ok(()),
            other => Err(format!("{other:?}")),
        });
        let report = doctor_address_check(&lab[0]);
        let expected = "FAIL  address      no address is advertised yet: no route to any seed host";
        assert!(report.starts_with(expected) && report.contains("fix: "), "{report}");
        let report = String::from_utf8(lab[0].run(&["query"]).stderr).unwrap();
        assert!(report.contains("peermon status"), "{report}");
    });
}

/// The addresses of all interfaces that are up, according to netlink, which a service may be denied.
fn netlink_addresses() -> Vec<(String, IpAddr)> {
    let up_interfaces =
        nix::ifaddrs::getifaddrs().unwrap().filter(|entry| entry.flags.contains(nix::net::if_::InterfaceFlags::IFF_UP));
    let entries = up_interfaces.filter_map(|entry| {
        let address = entry.address?;
        let v4 = address.as_sockaddr_in().map(|v4| IpAddr::V4(v4.ip()));
        let address = v4.or_else(|| Some(IpAddr::V6(address.as_sockaddr_in6()?.ip())))?;
        Some((entry.interface_name, address))
    });
    entries.collect()
}

#[test]
fn interface_addresses_match_netlink() {
    in_lab(|| {
        let lab = Lab::new(1);
        lab[0].network.within(|| fs::write("/proc/sys/net/ipv6/conf/all/disable_ipv6", "0")).unwrap();
        for commands in [
            "",
            // Two interfaces in one subnet, a second address, a /32 as cloud providers assign, and IPv6.
            "link add lan1 type veth peer name lan2\nlink set lan2 up\naddress add 10.77.0.9/16 dev lan1\nlink set lan1 up\n",
            "address add 10.77.0.8/16 dev eth0\n",
            "link add ens4 type bridge\nlink set ens4 up\naddress add 10.128.0.2/32 dev ens4\nroute add 10.128.0.1/32 dev ens4\n",
            "address add fd01::5/64 dev lan1 nodad\n",
            // A subnet that contains another, and an interface without an address.
            "link add wide type bridge\nlink set wide up\naddress add 10.9.0.1/8 dev wide\nlink add bare type bridge\nlink set bare up\n",
            "link set wide down\nlink set ens4 down\n",
        ] {
            lab[0].network.ip(commands);
            // The kernel adds link-local addresses a moment after a link comes up, possibly between the two readings.
            eventually(|| {
                let (interfaces, mut netlink) =
                    lab[0].network.within(|| (peermon::os::net::addresses::local_addresses(), netlink_addresses()));
                let mut interfaces: Vec<_> =
                    interfaces.into_iter().map(|local| (local.interface, local.address)).collect();
                interfaces.sort();
                netlink.sort();
                ensure(interfaces == netlink, format_args!("{interfaces:?} is not {netlink:?} after {commands}"))
            });
        }
    });
}
