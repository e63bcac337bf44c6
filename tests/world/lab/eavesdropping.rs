//! Packet capture, and replay of captured packets with their original addresses.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;

use super::harness::{Lab, Packet, Spoofer, TIMEOUT, Wiretap, key_file_text};
use super::in_lab;

const SECOND: Duration = Duration::from_secs(1);

/// How many times the capture is replayed.
const REPLAY_ROUNDS: usize = 20;

fn keyed_lab(count: usize) -> Lab {
    let lab = Lab::seeded(count, 2);
    lab.hosts().iter().for_each(|host| host.write_secret("gossip.key", &key_file_text(1)));
    lab
}

fn udp_packets(frames: &BTreeSet<Vec<u8>>) -> Vec<Packet> {
    frames.iter().filter_map(|frame| Packet::from_frame(frame)).collect()
}

/// Byte patterns that must not appear on the wire: host names, labels, the network name, addresses and CBOR loads.
fn secrets(lab: &Lab) -> Vec<(String, Vec<u8>)> {
    let mut secrets: Vec<(String, Vec<u8>)> =
        ["host-", "rack=cellar", "secret-lab"].map(|text| (text.to_owned(), text.as_bytes().to_vec())).to_vec();
    for host in lab.hosts() {
        let IpAddr::V4(address) = host.address else { unreachable!("the lab uses IPv4") };
        secrets.push((format!("address {address}"), address.octets().to_vec()));
        // CBOR encodes a load of about 61,000 hundredths as 0x19 and two bytes. The memory follows likewise.
        let load = (host.metrics.load * 100.0).round() as u16;
        let memory = u16::try_from(host.metrics.memory_available_mib).unwrap();
        let encoded = [&[0x19][..], &load.to_be_bytes(), &[0x19], &memory.to_be_bytes()].concat();
        secrets.push((format!("load {load}"), encoded));
    }
    secrets
}

fn contains_bytes(haystack: &[u8], needle: &[u8]) -> bool {
    haystack.windows(needle.len()).any(|window| window == needle)
}

#[test]
fn keyed_network_leaks_no_plaintext() {
    in_lab(|| {
        let mut lab = keyed_lab(4);
        for (index, host) in lab.hosts_mut().iter_mut().enumerate() {
            host.set_load(610.0 + index as f64);
            host.add_args(&["--label", "rack=cellar", "--network", "secret-lab"]);
        }
        let mut tap = lab.wiretap();
        lab.converge();
        let captured = udp_packets(&tap.frames(SECOND * 4));
        assert!(captured.len() > 50, "{} datagrams were captured", captured.len());
        for (label, pattern) in secrets(&lab) {
            for packet in &captured {
                assert!(!contains_bytes(packet.payload(), &pattern), "{label} in {:02x?}", packet.payload());
            }
        }
        // Control: the same search finds the patterns in the unencrypted client traffic on loopback.
        let mut tap = Wiretap::new(&lab[0].network);
        assert!(lab[0].run(&["query", "--json", "--socket", "127.0.0.1:1981"]).status.success());
        let frames = tap.frames(SECOND / 5);
        for (label, pattern) in
            secrets(&lab).iter().filter(|(label, _)| !label.starts_with("load") && label != "secret-lab")
        {
            assert!(frames.iter().any(|frame| contains_bytes(frame, pattern)), "{label} is missing from the plaintext");
        }
    });
}

#[test]
fn replayed_datagrams_are_rejected_across_restarts() {
    in_lab(|| {
        let mut lab = keyed_lab(5);
        let mut tap = lab.wiretap();
        lab.converge_first(4);
        let captured = udp_packets(&tap.frames(SECOND * 5));
        let spoofer = Spoofer::new(&lab[4].network);
        // One host departs and one is killed. Replaying their packets must not bring them back.
        lab[2].daemon().signal(Signal::SIGTERM);
        lab[3].kill();
        lab[2].daemon().wait_timeout(TIMEOUT).expect("the daemon did not exit");
        lab[2].kill();
        lab.wait_until("both hosts are excluded", SECOND * 6, Instant::now(), |lab| lab.all_see_available(&[0, 1]));
        let replay = |lab: &Lab, label: &str| {
            let (mut replayed, start) = (0, Instant::now());
            for _ in 0..REPLAY_ROUNDS {
                for packet in &captured {
                    spoofer.send(packet);
                    replayed += 1;
                    if replayed % 20 == 0 {
                        thread::sleep(Duration::from_millis(1));
                    }
                }
                lab.all_see_available(&[0, 1]).unwrap_or_else(|error| panic!("{label}: {error}"));
            }
            eprintln!("{label}: {replayed} replayed in {:.2?}", start.elapsed());
            let packets_to_first_host =
                captured.iter().filter(|packet| IpAddr::from(packet.target()) == lab[0].address).count();
            let expected = (REPLAY_ROUNDS * packets_to_first_host) as u64;
            lab.wait_for(&format!("{label}: the replays are rejected"), |lab| {
                let status = lab[0].status().unwrap();
                let rejected: u64 = status.rejects.iter().map(|reject| reject.count).sum();
                let most_are_counted = rejected + status.kernel_drops >= expected * 9 / 10;
                most_are_counted.then_some(()).ok_or_else(|| format!("{rejected} of {expected}: {:?}", status.rejects))
            });
            for reason in ["member_budget", "stranger_budget", "crowded", "malformed"] {
                assert_eq!(lab[0].last_rejected_sender(reason), None, "{label}");
            }
            // The two hosts stay excluded, however fresh the replayed reports claim to be.
            for name in ["host-3", "host-4"] {
                assert!(lab[0].view_of(name).is_none_or(|view| !view.state.is_available()), "{label}: {name} is back");
            }
        };
        replay(&lab, "before a restart");
        lab[0].kill();
        lab[0].start();
        lab.wait_until("the host is available again", SECOND * 2, Instant::now(), |lab| lab.all_see_available(&[0, 1]));
        replay(&lab, "after a restart");
        thread::sleep(SECOND);
        lab.all_see_available(&[0, 1]).unwrap();
    });
}
