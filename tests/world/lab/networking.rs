//! IPv6, multiple interfaces, small MTUs, and seed names that do not resolve.

use std::fs;
use std::net::UdpSocket;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;

use super::harness::{AddressFamily, Lab, TIMEOUT};
use super::options::send_hello;
use super::{in_lab, in_lab_with_nft};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn ipv6_only_hosts_converge() {
    in_lab(|| {
        let mut lab = Lab::with_family(5, AddressFamily::V6);
        lab.set_seeds(2);
        lab.converge();
        for host in lab.hosts() {
            assert_eq!(lab[0].view_of(&host.name).map(|view| view.address), Some(host.address));
        }
    });
}

#[test]
fn multihomed_host_replies_from_contacted_address() {
    in_lab(|| {
        let mut lab = Lab::new(2);
        lab.add_interface(0, "10.78.0.1/16");
        lab.add_interface(1, "10.78.0.2/16");
        lab[1].write_config("machines.txt", "10.78.0.1:1288\n");
        lab.converge();
        let mut addresses = lab[1].view_of("host-1").unwrap().addresses;
        addresses.sort_unstable();
        assert_eq!(addresses, ["10.77.0.1", "10.78.0.1"].map(|address| address.parse::<std::net::IpAddr>().unwrap()));
        let socket = lab[1].network.within(|| UdpSocket::bind(("0.0.0.0", 4000))).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        for target in ["10.77.0.1:1288", "10.78.0.1:1288"] {
            assert_eq!(send_hello(&socket, target).to_string(), target);
        }
    });
}

#[test]
fn small_max_datagram_avoids_fragmentation() {
    in_lab_with_nft(|| {
        let mut lab = Lab::seeded(12, 2);
        lab.set_mtu(1028);
        lab.add_nft_rule("ether type ip ip frag-off & 0x3fff != 0 counter");
        for host in lab.hosts_mut() {
            host.add_args(&["--max-datagram", "1000", "--label", "about=many-words-that-fill-the-card"]);
        }
        lab.converge();
        assert_eq!(lab.counted_packets(), 0);
    });
}

#[test]
fn unresolved_seeds_are_retried() {
    in_lab(|| {
        let mut lab = Lab::new(3);
        // No host has the name server's address, so every lookup hangs until it times out.
        let dead_resolver = "nameserver 10.77.99.99\noptions timeout:3 attempts:1\n";
        let etc = [
            ("nsswitch.conf", "hosts: files dns\n"),
            ("hosts", "127.0.0.1 localhost\n"),
            ("resolv.conf", dead_resolver),
        ];
        lab[0].mount_etc(&etc);
        let second_address = lab[1].address;
        lab[0].write_config("machines.txt", &format!("late-host.lab.test\n{second_address}\n"));
        lab.start();
        lab.wait_for("the numeric seed is used", |lab| {
            let available = lab[0].available_hosts().map_err(|error| error.to_string())?;
            if available.len() == 2 { Ok(()) } else { Err(format!("{available:?}")) }
        });
        // Now the name resolves.
        let third_address = lab[2].address;
        fs::write(lab[0].dir.join("etc/hosts"), format!("{third_address} late-host.lab.test\n")).unwrap();
        lab.wait_until("the name is resolved again", SECOND * 8, Instant::now(), |lab| {
            lab.all_see_available(&[0, 1, 2])
        });
    });
}

#[test]
fn hung_resolver_delays_neither_joining_nor_shutdown() {
    in_lab(|| {
        let mut lab = Lab::new(2);
        let peer = lab[1].address;
        // This name server never replies, so a lookup takes 150 s.
        let _name_server = lab[1].network.within(|| UdpSocket::bind((peer, 53))).unwrap();
        let resolver = format!("nameserver {peer}\noptions timeout:30 attempts:5\n");
        lab[0].mount_etc(&[("nsswitch.conf", "hosts: dns\n"), ("resolv.conf", &resolver)]);
        lab[0].write_config("machines.txt", &format!("some-host.lab.test\n{peer}\n"));
        lab.converge();
        lab[0].daemon().signal(Signal::SIGTERM);
        let signaled_at = Instant::now();
        let status = lab[0].daemon().wait_timeout(TIMEOUT).expect("the daemon did not exit");
        eprintln!("ended after {:.2?}", signaled_at.elapsed());
        assert!(status.success(), "{status}");
    });
}
