//! Datagrams from unauthorized senders are counted and have no other effect.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use socket2::{Domain, Protocol, Socket, Type};

use super::harness::{Host, Lab, key_file_text};
use super::in_lab;

const SECOND: Duration = Duration::from_secs(1);

/// Checks that host `index` knows exactly the hosts in `known`, in any state.
fn knows_exactly(lab: &Lab, index: usize, known: &[usize]) -> Result<(), String> {
    let table = lab[index].table().map_err(|error| error.to_string())?;
    let mut names: Vec<_> = table.hosts.iter().map(|host| host.name.to_string()).collect();
    names.sort();
    let mut expected: Vec<_> = known.iter().map(|index| lab[*index].name.clone()).collect();
    expected.sort();
    if names == expected { Ok(()) } else { Err(format!("{} knows {names:?}", lab[index].name)) }
}

/// Checks that host `index` has rejected datagrams from `sender` for one of `reasons`, and that `--status` shows it.
fn has_rejected(lab: &Lab, index: usize, reasons: &[&str], sender: usize) -> Result<(), String> {
    let is_rejected = |reason: &&str| lab[index].last_rejected_sender(reason) == Some(lab[sender].address);
    let output = lab[index].run(&["query", "--status"]);
    let status_text = String::from_utf8_lossy(&output.stdout).into_owned();
    if !reasons.iter().any(is_rejected) {
        return Err(format!("{} does not refuse {} for {reasons:?}", lab[index].name, lab[sender].name));
    }
    let line =
        status_text.lines().find(|line| line.contains(&lab[sender].address.to_string()) && line.contains("last from"));
    line.map(|_| ()).ok_or(format!("--status does not show the sender:\n{status_text}"))
}

#[test]
fn host_outside_valid_ips_is_ignored_in_relayed_gossip() {
    in_lab(|| {
        let mut lab = Lab::seeded(3, 3);
        lab[0].write_config("valid_ips.txt", "10.77.0.1\n10.77.0.2/32\n");
        let started = lab.start();
        lab.wait_for("the two valid hosts converge", |lab| knows_exactly(lab, 0, &[0, 1]));
        lab.wait_for("the relay knows all hosts", |lab| knows_exactly(lab, 1, &[0, 1, 2]));
        lab.wait_until("the third host is rejected", SECOND * 2, started, |lab| has_rejected(lab, 0, &["address"], 2));
        lab.assert_holds_for(SECOND * 3, |lab| knows_exactly(lab, 0, &[0, 1]));
        assert!(lab[1].view_of("host-3").is_some_and(|view| view.state.is_available()), "the relay lacks host-3");
    });
}

#[test]
fn narrowing_valid_ips_removes_host_on_reload() {
    in_lab(|| {
        let mut lab = Lab::converged(4, 2);
        lab[0].write_config("valid_ips.txt", "10.77.0.1\n10.77.0.2\n10.77.0.3\n");
        lab[0].daemon().signal(Signal::SIGHUP);
        lab.wait_for("the fourth host is removed", |lab| {
            let view = lab[0].view_of("host-4");
            assert!(view.as_ref().is_none_or(|view| view.is_available()), "it timed out instead: {view:?}");
            knows_exactly(lab, 0, &[0, 1, 2])
        });
        lab.assert_holds_for(SECOND * 3, |lab| knows_exactly(lab, 0, &[0, 1, 2]));
        has_rejected(&lab, 0, &["address"], 3).unwrap();
    });
}

/// Checks that two hosts of one network and a third, set apart by `configure`, accept nothing from each other.
fn check_separated(configure: impl Fn(&mut [Host]), reasons: &[&str]) {
    let mut lab = Lab::seeded(3, 3);
    configure(lab.hosts_mut());
    let started = lab.start();
    lab.wait_for("the first two hosts converge", |lab| {
        knows_exactly(lab, 0, &[0, 1])?;
        knows_exactly(lab, 1, &[0, 1])
    });
    lab.wait_until("the third host is rejected", SECOND * 2, started, |lab| has_rejected(lab, 0, reasons, 2));
    // Only the last sender is shown, which can be either of the two hosts.
    lab.wait_until("the third host rejects the others", SECOND * 2, started, |lab| {
        has_rejected(lab, 2, reasons, 0).or_else(|_| has_rejected(lab, 2, reasons, 1))
    });
    lab.assert_holds_for(SECOND * 2, |lab| {
        knows_exactly(lab, 0, &[0, 1])?;
        knows_exactly(lab, 1, &[0, 1])?;
        knows_exactly(lab, 2, &[2])
    });
}

fn write_key(host: &Host, seed: u8) {
    host.write_secret("gossip.key", &key_file_text(seed));
}

/// The rejection reasons for a different key: its ID is unknown, or happens to equal that of the receiver's key.
const WRONG_KEY_REASONS: &[&str] = &["unknown_key", "does_not_open"];

#[test]
fn hosts_with_different_key_are_rejected() {
    in_lab(|| {
        check_separated(|hosts| (1..).zip(hosts).for_each(|(seed, host)| write_key(host, seed / 3)), WRONG_KEY_REASONS)
    });
}

#[test]
fn keyed_and_keyless_hosts_reject_each_other() {
    in_lab(|| {
        check_separated(|hosts| hosts[..2].iter().for_each(|host| write_key(host, 1)), WRONG_KEY_REASONS);
        check_separated(|hosts| write_key(&hosts[2], 1), WRONG_KEY_REASONS);
    });
}

#[test]
fn hosts_with_different_network_name_are_rejected() {
    in_lab(|| {
        check_separated(|hosts| hosts[2].add_args(&["--network", "other"]), WRONG_KEY_REASONS);
        let same_key = |hosts: &mut [Host]| {
            hosts.iter().for_each(|host| write_key(host, 1));
            hosts[2].add_args(&["--network", "other"]);
        };
        check_separated(same_key, &["does_not_open"]);
    });
}

/// An ICMP "port unreachable" (RFC 792) about the gossip port of `unreachable`. It quotes a datagram that `victim`
/// never sent.
fn forged_port_unreachable(unreachable: Ipv4Addr, victim: Ipv4Addr) -> Vec<u8> {
    const QUOTED_LEN: usize = 64;
    let length = |bytes: usize| u16::try_from(bytes).unwrap().to_be_bytes();
    let mut message = vec![3, 3, 0, 0, 0, 0, 0, 0];
    // The quoted IP and UDP headers.
    message.extend([&[0x45, 0][..], &length(28 + QUOTED_LEN), &[0, 0, 0, 0, 64, 17, 0, 0]].concat());
    message.extend([victim.octets(), unreachable.octets()].concat());
    message.extend([1289u16.to_be_bytes(), 1288u16.to_be_bytes(), length(8 + QUOTED_LEN), [0, 0]].concat());
    message.extend([0x5a; QUOTED_LEN]);
    let sum: u32 = message.chunks(2).map(|pair| u32::from(u16::from_be_bytes([pair[0], pair[1]]))).sum();
    let folded = (sum & 0xffff) + (sum >> 16);
    let checksum = !u16::try_from((folded & 0xffff) + (folded >> 16)).unwrap();
    message[2..4].copy_from_slice(&checksum.to_be_bytes());
    message
}

#[test]
fn forged_icmp_errors_cause_no_extra_traffic() {
    in_lab(|| {
        let lab = Lab::converged(4, 1);
        thread::sleep(SECOND * 2);
        let total_sent = |lab: &Lab| -> u64 { (0..3).map(|index| lab[index].status().unwrap().datagrams_out).sum() };
        let (IpAddr::V4(unreachable), IpAddr::V4(victim)) = (lab[3].address, lab[0].address) else {
            panic!("the lab uses IPv4")
        };
        let message = forged_port_unreachable(unreachable, victim);
        let sent_in_two_seconds = |lab: &Lab, should_forge: bool| {
            let before = total_sent(lab);
            lab[3].network.within(|| {
                let socket = Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::ICMPV4)).unwrap();
                // A fixed schedule keeps both periods equally long, even if this thread wakes late.
                let start = Instant::now();
                for step in 1..=200_u32 {
                    if should_forge {
                        socket.send_to(&message, &SocketAddr::from((victim, 0)).into()).unwrap();
                    }
                    thread::sleep((SECOND / 100 * step).saturating_sub(start.elapsed()));
                }
            });
            total_sent(lab) - before
        };
        let (baseline, with_forgeries) = (sent_in_two_seconds(&lab, false), sent_in_two_seconds(&lab, true));
        eprintln!("{baseline} datagrams in two quiet seconds, {with_forgeries} with 200 forged ICMP errors");
        assert!(with_forgeries <= baseline + baseline / 2 + 10, "{baseline}, {with_forgeries}");
    });
}
