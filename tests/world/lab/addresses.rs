//! The address that a host tells others: none before there is one that can be right, and how others are found where names,
//! networks and families of addresses change.

use std::fmt::Write as _;
use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::thread;
use std::time::{Duration, Instant};

use super::harness::{Families, Host, Lab};
use super::{in_a_lab, in_a_lab_that_filters};

const SECOND: Duration = Duration::from_secs(1);

/// How often the tables are looked at.
const PAUSE: Duration = Duration::from_millis(20);

/// The addresses at which any running daemon sees `name` in the next `span`, and whatever each of them has that is not one of
/// `right`.
fn seen(lab: &Lab, name: &str, span: Duration) -> Vec<IpAddr> {
    let (begin, mut seen) = (Instant::now(), Vec::new());
    while begin.elapsed() < span {
        for host in lab.hosts().iter().filter(|host| host.is_running()) {
            // A daemon that has just been started does not answer yet.
            let rows = host.table().map(|table| table.hosts).unwrap_or_default();
            seen.extend(rows.iter().filter(|row| row.name.as_str() == name).flat_map(|row| row.addresses.clone()));
        }
        seen.sort_unstable();
        seen.dedup();
        thread::sleep(PAUSE);
    }
    seen
}

fn told(host: &Host) -> Result<IpAddr, String> {
    let status = host.status().map_err(|error| error.to_string())?;
    match status.waits_for {
        Some(why) => Err(why),
        None => Ok(status.address),
    }
}

#[test]
fn a_host_that_starts_before_its_network_is_seen_at_no_other_address_and_at_its_own_soon_after() {
    for (before, after) in [
        ("link set eth0 down\n", "link set eth0 up\n"),
        ("address del 10.77.0.3/16 dev eth0\n", "address add 10.77.0.3/16 dev eth0\n"),
        (
            "address del 10.77.0.3/16 dev eth0\naddress add 169.254.7.7/16 dev eth0\n",
            "address add 10.77.0.3/16 dev eth0\n",
        ),
        (
            // Another network is there first, with a way to everywhere.
            "address del 10.77.0.3/16 dev eth0\nlink add docker0 type bridge\naddress add 172.17.0.1/16 dev docker0\n\
             link set docker0 up\n",
            "address add 10.77.0.3/16 dev eth0\n",
        ),
        (
            "address del 10.77.0.3/16 dev eth0\nlink add lan1 type veth peer name lan2\nlink set lan2 up\naddress add 192.168.50.3/24 dev lan1\nlink set lan1 up\n",
            "address add 10.77.0.3/16 dev eth0\n",
        ),
    ] {
        in_a_lab(|| {
            let mut lab = Lab::seeded(3, 3);
            lab[2].network.ip(before);
            lab.start();
            let early = seen(&lab, "host-3", SECOND * 2);
            assert_eq!(early, Vec::<IpAddr>::new(), "{before}");
            let waiting = lab[2].status().unwrap();
            assert!(
                waiting.waits_for.as_ref().is_some_and(|why| why.contains("no interface") || why.contains("no route")),
                "{waiting:?}"
            );
            assert!(waiting.address.is_unspecified() && waiting.isolated && waiting.datagrams_out == 0, "{waiting:?}");
            let shown = String::from_utf8(lab[2].run(&["query", "--status"]).stdout).unwrap();
            assert!(shown.contains("NO ADDRESS") && shown.contains("none yet"), "{shown}");
            lab[2].network.ip(after);
            lab.expect("it is known", SECOND, Instant::now(), |lab| lab.all_offer(&[0, 1, 2]));
            let late = seen(&lab, "host-3", SECOND);
            assert!(late.contains(&lab[2].address) && !late.iter().any(IpAddr::is_loopback), "{late:?}");
            assert_eq!(told(&lab[2]), Ok(lab[2].address));
        });
    }
}

#[test]
fn an_interface_or_address_of_the_settings_that_is_not_there_yet_is_waited_for() {
    for (settings, after, address) in [
        ("[host]\ninterface = \"ib0\"\n", "link set eth0 down\nlink set eth0 name ib0\nlink set ib0 up\n", "10.77.0.3"),
        ("[host]\nadvertise = \"10.77.9.3\"\n", "address add 10.77.9.3/16 dev eth0\n", "10.77.9.3"),
    ] {
        in_a_lab(|| {
            let mut lab = Lab::seeded(3, 2);
            lab[2].write_config("peermon.toml", settings);
            lab.start();
            assert_eq!(seen(&lab, "host-3", SECOND * 2), Vec::<IpAddr>::new(), "{settings}");
            assert!(told(&lab[2]).is_err_and(|why| why.contains("interface")), "{settings}: {:?}", told(&lab[2]));
            lab[2].network.ip(after);
            lab.expect("it is known", SECOND * 3, Instant::now(), |lab| lab.all_offer(&[0, 1, 2]));
            assert_eq!(told(&lab[2]), Ok(address.parse().unwrap()), "{settings}");
        });
    }
}

#[test]
fn a_host_that_loses_its_lease_is_never_told_at_the_address_of_a_bridge_within_it() {
    in_a_lab(|| {
        let mut lab = Lab::seeded(4, 2);
        let bridge = "link add docker0 type bridge\naddress add 172.17.0.1/16 dev docker0\nlink set docker0 up\n";
        let container = "link add c0 type veth peer name c1\nlink set c0 master docker0 up\nlink set c1 up\n";
        let network = "link add lan1 type veth peer name lan2\nlink set lan2 up\naddress add 192.168.50.3/24 dev lan1\nlink set lan1 up\n";
        for (place, words) in
            [(1, bridge.to_owned()), (2, format!("{bridge}{container}")), (3, format!("{bridge}{network}"))]
        {
            lab[place].network.ip(&words);
        }
        lab.settle();
        for place in 1..4 {
            let address = lab[place].address;
            lab[place].network.ip(&format!("address del {address}/16 dev eth0\n"));
        }
        let until = Instant::now() + SECOND * 5;
        while Instant::now() < until {
            for (place, host) in lab.hosts().iter().enumerate() {
                let rows = host.table().unwrap().hosts;
                let wrong = rows.iter().find(|row| !row.address.to_string().starts_with("10.77."));
                assert!(wrong.is_none(), "{place}: {wrong:?}");
                assert!(!host.status().unwrap().twin, "{place}");
            }
            thread::sleep(PAUSE);
        }
        for place in 1..4 {
            let address = lab[place].address;
            lab[place].network.ip(&format!("address add {address}/16 dev eth0\n"));
        }
        lab.expect("all are back", SECOND, Instant::now(), |lab| lab.all_offer(&[0, 1, 2, 3]));
    });
}

/// Hosts find the names `h1`, `h2` … of all at their addresses.
fn name_all(lab: &mut Lab) {
    let names: String = lab.hosts().iter().map(|host| format!("{} {}\n", host.address, host.name)).collect();
    for host in lab.hosts_mut() {
        host.give_etc(&[("nsswitch.conf", "hosts: files\n"), ("hosts", &names)]);
    }
}

#[test]
fn a_host_with_two_networks_is_told_where_the_names_of_its_machines_lead_from_the_first_moment_on() {
    in_a_lab(|| {
        let mut lab = Lab::new(3);
        name_all(&mut lab);
        for (place, host) in lab.hosts().iter().enumerate() {
            // A dot at the end of a name is no part of it.
            host.write_config("machines.txt", "host-1.:1288\nhost-2:1288\n");
            // The same address on all of them, as with the NAT of virtual machines.
            let other = if place == 0 { "10.0.2.16" } else { "10.0.2.15" };
            host.network.ip(&format!(
                "link add lan1 type veth peer name lan2\nlink set lan2 up\naddress add {other}/24 dev lan1\nlink set lan1 up\nroute add default via 10.0.2.2\n"
            ));
        }
        lab.settle();
        for life in 0..2 {
            lab[2].kill();
            lab[2].start();
            let until = Instant::now() + SECOND * 3;
            while Instant::now() < until {
                for host in lab.hosts() {
                    let rows = host.table().map(|table| table.hosts).unwrap_or_default();
                    let wrong = rows.iter().find(|row| !row.address.to_string().starts_with("10.77."));
                    assert!(wrong.is_none(), "life {life} at {}: {wrong:?}", host.name);
                }
                thread::sleep(PAUSE);
            }
            lab.all_offer(&[0, 1, 2]).unwrap();
        }
    });
}

#[test]
fn a_host_whose_names_lead_nowhere_yet_is_told_nowhere_until_they_do_or_somebody_finds_it() {
    in_a_lab(|| {
        let mut lab = Lab::new(3);
        for place in [1, 2] {
            lab[place].give_etc(&[("nsswitch.conf", "hosts: files\n"), ("hosts", "127.0.0.1 localhost\n")]);
            lab[place].write_config("machines.txt", "late.lab.test\n");
            lab[place].network.ip("link add lan1 type veth peer name lan2\nlink set lan2 up\naddress add 192.168.50.3/24 dev lan1\nlink set lan1 up\n");
            lab[place].network.ip("route add default via 192.168.50.1\n");
        }
        lab.start();
        for name in ["host-2", "host-3"] {
            assert_eq!(seen(&lab, name, SECOND), Vec::<IpAddr>::new());
        }
        assert_eq!(told(&lab[1]).unwrap_err(), "none of the seed host names resolves yet");
        // The name leads somewhere now; and somebody else says hello to the other one.
        let first = lab[0].address;
        fs::write(lab[1].folder.join("etc/hosts"), format!("{first} late.lab.test\n")).unwrap();
        let third = lab[2].address;
        lab[0].write_config("machines.txt", &format!("{third}\n"));
        lab[0].daemon().signal(nix::sys::signal::Signal::SIGHUP);
        lab.expect("both are found", SECOND * 2, Instant::now(), |lab| lab.all_offer(&[0, 1, 2]));
        for place in [1, 2] {
            assert_eq!(told(&lab[place]), Ok(lab[place].address));
        }
    });
}

#[test]
fn hosts_that_all_get_other_addresses_at_once_find_each_other_by_their_names() {
    in_a_lab(|| check_renumbering(Duration::ZERO, Duration::ZERO));
}

#[test]
fn renumbered_hosts_retry_names_that_change_late() {
    // By then the resolver has stopped retrying, and its first lookup after the move finds the old addresses.
    in_a_lab(|| check_renumbering(12 * SECOND, 3 * SECOND));
}

fn check_renumbering(uptime: Duration, name_delay: Duration) {
    let mut lab = Lab::new(4);
    name_all(&mut lab);
    for host in lab.hosts() {
        host.write_config("machines.txt", "host-1\nhost-2\n");
    }
    lab.settle();
    thread::sleep(uptime);
    let other = |place: usize| format!("10.88.0.{}", place + 1);
    let names: String = (0..4).map(|place| format!("{} host-{}\n", other(place), place + 1)).collect();
    for (place, host) in lab.hosts().iter().enumerate() {
        host.network.ip(&format!("address flush dev eth0\naddress add {}/16 dev eth0\n", other(place)));
    }
    thread::sleep(name_delay);
    for host in lab.hosts() {
        fs::write(host.folder.join("etc/hosts"), &names).unwrap();
    }
    lab.expect("they know each other there", SECOND, Instant::now(), |lab| {
        lab.each(|host| {
            let rows = host.table().map_err(|error| error.to_string())?.hosts;
            let there = rows.iter().filter(|row| row.is_offered() && row.address.to_string().starts_with("10.88."));
            let count = there.count();
            if count == 4 { Ok(()) } else { Err(format!("offers {count} of them")) }
        })
    });
}

#[test]
fn names_are_looked_up_again_within_seconds_by_who_hears_nobody() {
    in_a_lab(|| {
        let mut lab = Lab::new(2);
        // The name leads to nobody at first, and resolves all the same.
        lab[1].give_etc(&[("nsswitch.conf", "hosts: files\n"), ("hosts", "10.77.9.9 first.lab.test\n")]);
        lab[1].write_config("machines.txt", "first.lab.test\n");
        lab.start();
        thread::sleep(SECOND);
        let first = lab[0].address;
        fs::write(lab[1].folder.join("etc/hosts"), format!("{first} first.lab.test\n")).unwrap();
        lab.expect("it is found", SECOND, Instant::now(), |lab| lab.all_offer(&[0, 1]));
    });
}

#[test]
fn living_machines_do_not_wait_behind_hundreds_of_dead_ones() {
    in_a_lab(|| {
        let mut lab = Lab::new(4);
        let mut machines = String::new();
        for number in 0..299 {
            let address =
                Ipv4Addr::new(10, 77, 7 + u8::try_from(number / 200).unwrap(), 1 + u8::try_from(number % 200).unwrap());
            writeln!(machines, "{address}").unwrap();
        }
        // Behind all others, in the file and in order.
        lab[3].network.ip("address add 10.77.200.1/16 dev eth0\n");
        machines += "10.77.200.1\n";
        for host in lab.hosts() {
            host.write_config("machines.txt", &machines);
        }
        let started = lab.start();
        let took = lab.expect("they know each other", SECOND * 2, started, |lab| lab.all_offer(&[0, 1, 2, 3]));
        eprintln!("2 s are promised: {took:?}");
        for host in lab.hosts() {
            assert_eq!(host.status().unwrap().send_errors, 0, "{}", host.name);
        }
    });
}

#[test]
fn a_family_in_which_nobody_answers_gives_way_to_the_other_one_and_status_says_so() {
    in_a_lab_that_filters(|| {
        let mut lab = Lab::new(3);
        let v6 = |place: usize| format!("fd77::{}", place + 1);
        let mut names = String::new();
        for (place, host) in lab.hosts().iter().enumerate() {
            host.network.within(|| fs::write("/proc/sys/net/ipv6/conf/all/disable_ipv6", "0")).unwrap();
            host.network.ip(&format!("address add {}/64 dev eth0 nodad\n", v6(place)));
            writeln!(names, "{} {}\n{} {}", host.address, host.name, v6(place), host.name).unwrap();
        }
        for host in lab.hosts_mut() {
            host.give_etc(&[("nsswitch.conf", "hosts: files\n"), ("host.conf", "multi on\n"), ("hosts", &names)]);
            host.write_config("machines.txt", "host-1\nhost-2\n");
        }
        // IPv4 has addresses and routes, and nothing of it arrives.
        lab.filter("ether type ip drop");
        let started = lab.start();
        lab.expect("they know each other", SECOND * 5, started, |lab| {
            lab.all_offer(&[0, 1, 2])?;
            for (place, host) in lab.hosts().iter().enumerate() {
                let address = told(host)?;
                if address != v6(place).parse::<IpAddr>().unwrap() {
                    return Err(format!("{} tells {address}", host.name));
                }
            }
            Ok(())
        });
        // Who moves last may do so because the others are there, before it has waited for an answer in vain.
        let notices = |host: &&Host| host.status().unwrap().silent_family.as_deref() == Some("IPv4");
        let first = lab.hosts().iter().find(notices).expect("somebody moved first");
        let shown = String::from_utf8(first.run(&["query", "--status"]).stdout).unwrap();
        assert!(shown.contains("NO ANSWER") && shown.contains("no peer answers over IPv4"), "{shown}");
        // And it stays so.
        lab.keeps(SECOND * 6, |lab| lab.all_offer(&[0, 1, 2]));
    });
}

#[test]
fn a_host_that_alone_is_cut_off_in_one_family_meets_the_others_in_the_other_one() {
    in_a_lab_that_filters(|| {
        let mut lab = Lab::new(3);
        let mut machines = String::new();
        for (place, host) in lab.hosts().iter().enumerate() {
            host.network.within(|| fs::write("/proc/sys/net/ipv6/conf/all/disable_ipv6", "0")).unwrap();
            host.network.ip(&format!("address add fd77::{}/64 dev eth0 nodad\n", place + 1));
            writeln!(machines, "{}\nfd77::{}", host.address, place + 1).unwrap();
        }
        for host in lab.hosts() {
            host.write_config("machines.txt", &machines);
        }
        lab.filter("iifname p0 ether type ip drop");
        lab.filter("oifname p0 ether type ip drop");
        let started = lab.start();
        lab.expect("they know each other", SECOND * 5, started, |lab| {
            lab.all_offer(&[0, 1, 2])?;
            let address = told(&lab[0])?;
            if address.is_ipv6() { Ok(()) } else { Err(format!("it tells {address}")) }
        });
        // What it says arrives, for longer than a silent host would be believed.
        lab.keeps(SECOND * 8, |lab| lab.all_offer(&[0, 1, 2]));
        for (place, is_v6) in [(0, true), (1, false), (2, false)] {
            assert_eq!(told(&lab[place]).unwrap().is_ipv6(), is_v6, "{place}");
        }
    });
}

#[test]
fn where_both_families_answer_the_address_stays_as_it_is() {
    in_a_lab(|| {
        let mut lab = Lab::of(2, Families::V6);
        let mut machines = String::new();
        for (place, host) in lab.hosts().iter().enumerate() {
            host.network.ip(&format!("address add 10.77.0.{}/16 dev eth0\n", place + 1));
            writeln!(machines, "10.77.0.{}\n{}", place + 1, host.address).unwrap();
        }
        for host in lab.hosts() {
            host.write_config("machines.txt", &machines);
        }
        lab.settle();
        thread::sleep(SECOND * 7);
        for (place, host) in lab.hosts().iter().enumerate() {
            assert_eq!(told(host), Ok(Ipv4Addr::new(10, 77, 0, u8::try_from(place + 1).unwrap()).into()));
            assert_eq!(host.status().unwrap().silent_family, None);
            assert_eq!(host.log().matches("address is now").count(), 0, "{}", host.log());
        }
    });
}

#[test]
fn a_start_warns_where_the_own_address_is_outside_valid_ips_and_so_does_a_hup() {
    in_a_lab(|| {
        let mut lab = Lab::new(2);
        lab[0].write_config("valid_ips.txt", "10.99\n");
        let started = lab.start();
        let warning = |lab: &Lab, place: usize, count: usize| {
            let said = lab[place].log().matches("own address 10.77.0.").count();
            if said == count { Ok(()) } else { Err(format!("{said} times: {}", lab[place].log())) }
        };
        lab.expect("it is said", SECOND, started, |lab| warning(lab, 0, 1));
        assert!(lab[0].log().contains("this host's own address 10.77.0.1 is not in "), "{}", lab[0].log());
        lab.expect("the other one runs", SECOND, started, |lab| told(&lab[1]).map(|_| ()));
        warning(&lab, 1, 0).unwrap();
        lab[1].write_config("valid_ips.txt", "10.99\n");
        lab[1].daemon().signal(nix::sys::signal::Signal::SIGHUP);
        lab.expect("it is said there too", SECOND, Instant::now(), |lab| warning(lab, 1, 1));
    });
}

/// What `peermon doctor --user` says of the address of a host.
fn doctor(host: &Host) -> String {
    let output = host.run(&["doctor", "--user"]);
    let said = String::from_utf8(output.stdout).unwrap();
    let mut lines = said.lines().skip_while(|line| !line.contains(" address "));
    let found: Vec<&str> = lines.by_ref().take(2).collect();
    found.join("\n")
}

#[test]
fn doctor_says_where_a_daemon_would_be_told_and_what_a_running_one_waits_for() {
    in_a_lab(|| {
        let mut lab = Lab::new(2);
        lab.add_interface(0, "10.78.0.1/16");
        let bridge = "link add virbr0 type bridge\nlink add c0 type veth peer name c1\nlink set c0 master virbr0 up\n\
                      link set c1 up\naddress add 192.168.122.1/24 dev virbr0\nlink set virbr0 up\n";
        lab[0].network.ip(bridge);
        for (settings, machines, expected) in [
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
            lab[0].write_config("machines.txt", machines);
            let said = doctor(&lab[0]);
            assert!(said.starts_with(expected), "{settings:?} {machines:?}: {said}");
        }
        lab[0].write_config("machines.txt", "10.99.0.9\n");
        let started = lab.start();
        lab.expect("it waits", SECOND, started, |lab| match told(&lab[0]) {
            Err(why) if why.contains("such as 10.99.0.9:1288") => Ok(()),
            other => Err(format!("{other:?}")),
        });
        let said = doctor(&lab[0]);
        let expected = "FAIL  address      no address is advertised yet: no route to any seed host";
        assert!(said.starts_with(expected) && said.contains("fix: "), "{said}");
        let said = String::from_utf8(lab[0].run(&["query"]).stderr).unwrap();
        assert!(said.contains("peermon status"), "{said}");
    });
}

/// Interfaces that are up and their addresses as netlink tells them, which a service need not be allowed.
fn by_netlink() -> Vec<(String, IpAddr)> {
    let up =
        nix::ifaddrs::getifaddrs().unwrap().filter(|entry| entry.flags.contains(nix::net::if_::InterfaceFlags::IFF_UP));
    let entries = up.filter_map(|entry| {
        let address = entry.address?;
        let v4 = address.as_sockaddr_in().map(|v4| IpAddr::V4(v4.ip()));
        let address = v4.or_else(|| Some(IpAddr::V6(address.as_sockaddr_in6()?.ip())))?;
        Some((entry.interface_name, address))
    });
    entries.collect()
}

#[test]
fn each_interface_has_the_addresses_that_netlink_tells() {
    in_a_lab(|| {
        let lab = Lab::new(1);
        lab[0].network.within(|| fs::write("/proc/sys/net/ipv6/conf/all/disable_ipv6", "0")).unwrap();
        for lines in [
            "",
            // Two interfaces in one network, a second address, one alone as clouds give it, one on loopback as routers have it.
            "link add lan1 type veth peer name lan2\nlink set lan2 up\naddress add 10.77.0.9/16 dev lan1\nlink set lan1 up\n",
            "address add 10.77.0.8/16 dev eth0\n",
            "link add ens4 type bridge\nlink set ens4 up\naddress add 10.128.0.2/32 dev ens4\nroute add 10.128.0.1/32 dev ens4\n",
            "address add fd01::5/64 dev lan1 nodad\n",
            // A network within another one's, and an interface without an address.
            "link add wide type bridge\nlink set wide up\naddress add 10.9.0.1/8 dev wide\nlink add bare type bridge\nlink set bare up\n",
            "link set wide down\nlink set ens4 down\n",
        ] {
            lab[0].network.ip(lines);
            let (found, mut netlink) = lab[0].network.within(|| (peermon::os::net::addresses::local(), by_netlink()));
            let mut found: Vec<_> = found.into_iter().map(|local| (local.interface, local.address)).collect();
            found.sort();
            netlink.sort();
            assert_eq!(found, netlink, "after {lines}");
        }
    });
}
