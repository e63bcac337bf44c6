//! The work of an idle daemon, counted in system calls.

use std::fs;
use std::time::{Duration, Instant};

use super::harness::{Host, Lab};
use super::in_a_lab;

const PATIENCE: Duration = Duration::from_secs(15);

const POLLING: &str = "polling for address changes";

/// Starts two hosts, the first under strace with these options.
fn traced(options: &[&str]) -> Lab {
    let mut lab = Lab::seeded(2, 2);
    let output = lab[0].folder.join("trace").display().to_string();
    let words = [&["strace", "-D", "-f", "-qq", "-o", &output], options].concat();
    lab[0].wrapper = words.into_iter().map(str::to_owned).collect();
    start(&mut lab);
    lab
}

fn start(lab: &mut Lab) {
    let started = lab.start();
    lab.expect("the hosts converge", PATIENCE, started, |lab| lab.all_offer(&[0, 1]));
}

fn trace(host: &Host) -> String {
    fs::read_to_string(host.folder.join("trace")).unwrap()
}

/// Waits until the first host has sent ten datagrams without opening a socket, as every address scan does. Returns that
/// part of the trace.
fn quiet_trace(lab: &Lab) -> String {
    let mut quiet = String::new();
    lab.expect("address scans stop", PATIENCE, Instant::now(), |lab| {
        trace(&lab[0]).rsplit(" socket(").next().unwrap().clone_into(&mut quiet);
        if quiet.matches(" sendmsg(").count() >= 10 { Ok(()) } else { Err(quiet.clone()) }
    });
    quiet
}

fn check_follows_address(lab: &Lab) {
    lab[0].network.ip("address del 10.77.0.1/16 dev eth0\naddress add 10.77.9.1/16 dev eth0\n");
    lab.expect("the address is followed", PATIENCE, Instant::now(), |lab| {
        lab[0].has_logged("address is now 10.77.9.1")
    });
}

#[test]
fn reads_only_ready_sockets() {
    in_a_lab(|| {
        let quiet = quiet_trace(&traced(&["-e", "trace=socket,sendmsg,recvmsg"]));
        let reads = quiet.lines().filter(|line| line.contains("recvmsg") && line.contains(" = "));
        let (empty, full): (Vec<&str>, Vec<&str>) = reads.partition(|line| line.contains("EAGAIN"));
        // A datagram that had to wait is followed by one more read.
        assert!(!full.is_empty() && empty.len() <= full.len(), "{quiet}");
    });
}

#[test]
fn scans_addresses_only_after_changes() {
    in_a_lab(|| {
        let lab = traced(&["-e", "trace=socket,sendmsg"]);
        // These routes overflow the netlink socket, which must keep working.
        lab[0].network.ip(&(0..50).map(|net| format!("route add 10.78.{net}.0/24 dev eth0\n")).collect::<String>());
        quiet_trace(&lab);
        check_follows_address(&lab);
        assert!(!lab[0].log().contains(POLLING), "{}", lab[0].log());
    });
}

#[test]
fn polls_if_netlink_is_denied() {
    in_a_lab(|| {
        // strace selects a call by its position, so a first run finds that.
        let calls = trace(&traced(&["-e", "trace=bind"])[0]);
        let position = calls.split(" bind(").position(|call| call.contains("AF_NETLINK")).unwrap();
        let lab = traced(&["-e", "trace=bind", "-e", &format!("inject=bind:error=EPERM:when={position}")]);
        check_follows_address(&lab);
        let log = lab[0].log();
        assert!(log.matches(POLLING).count() == 1 && log.contains("AF_NETLINK"), "{log}");
    });
}

#[test]
fn polls_if_descriptors_are_scarce() {
    in_a_lab(|| {
        let mut lab = Lab::seeded(2, 2);
        lab[0].wrapper = ["prlimit", "--nofile=32"].map(str::to_owned).to_vec();
        start(&mut lab);
        check_follows_address(&lab);
        lab[0].has_logged("limit of 32 open files").unwrap();
    });
}
