//! The work of an idle daemon, counted in system calls.

use std::fs;
use std::time::{Duration, Instant};

use super::harness::{Host, Lab};
use super::in_lab;

const TIMEOUT: Duration = Duration::from_secs(15);

const POLLING_MESSAGE: &str = "polling for address changes";

/// Starts two hosts, the first under strace with these options.
fn start_traced_lab(options: &[&str]) -> Lab {
    let mut lab = Lab::seeded(2, 2);
    let output = lab[0].dir.join("trace").display().to_string();
    let args = [&["strace", "-D", "-f", "-qq", "-o", &output], options].concat();
    lab[0].wrapper = args.into_iter().map(str::to_owned).collect();
    start_and_converge(&mut lab);
    lab
}

fn start_and_converge(lab: &mut Lab) {
    let started = lab.start();
    lab.wait_until("the hosts converge", TIMEOUT, started, |lab| lab.all_see_available(&[0, 1]));
}

fn read_trace(host: &Host) -> String {
    fs::read_to_string(host.dir.join("trace")).unwrap()
}

/// Waits until the first host has sent ten datagrams without opening a socket, as every address scan does. Returns that
/// part of the trace.
fn quiet_trace(lab: &Lab) -> String {
    let mut quiet = String::new();
    lab.wait_until("address scans stop", TIMEOUT, Instant::now(), |lab| {
        read_trace(&lab[0]).rsplit(" socket(").next().unwrap().clone_into(&mut quiet);
        if quiet.matches(" sendmsg(").count() >= 10 { Ok(()) } else { Err(quiet.clone()) }
    });
    quiet
}

fn check_follows_address(lab: &Lab) {
    lab[0].network.ip("address del 10.77.0.1/16 dev eth0\naddress add 10.77.9.1/16 dev eth0\n");
    lab.wait_until("the address is followed", TIMEOUT, Instant::now(), |lab| {
        lab[0].has_logged("address is now 10.77.9.1")
    });
}

#[test]
fn idle_daemon_avoids_reading_empty_sockets() {
    in_lab(|| {
        let quiet = quiet_trace(&start_traced_lab(&["-e", "trace=socket,sendmsg,recvmsg"]));
        let reads = quiet.lines().filter(|line| line.contains("recvmsg") && line.contains(" = "));
        let (empty, full): (Vec<&str>, Vec<&str>) = reads.partition(|line| line.contains("EAGAIN"));
        // A datagram that had to wait is followed by one more read.
        assert!(!full.is_empty() && empty.len() <= full.len(), "{quiet}");
    });
}

#[test]
fn scans_addresses_only_after_changes() {
    in_lab(|| {
        let lab = start_traced_lab(&["-e", "trace=socket,sendmsg"]);
        // These routes overflow the netlink socket, which must keep working.
        lab[0].network.ip(&(0..50).map(|net| format!("route add 10.78.{net}.0/24 dev eth0\n")).collect::<String>());
        quiet_trace(&lab);
        check_follows_address(&lab);
        assert!(!lab[0].log().contains(POLLING_MESSAGE), "{}", lab[0].log());
    });
}

#[test]
fn daemon_polls_addresses_if_netlink_is_denied() {
    in_lab(|| {
        // strace selects a call by its position, so a first run finds that.
        let calls = read_trace(&start_traced_lab(&["-e", "trace=bind"])[0]);
        let position = calls.split(" bind(").position(|call| call.contains("AF_NETLINK")).unwrap();
        let lab = start_traced_lab(&["-e", "trace=bind", "-e", &format!("inject=bind:error=EPERM:when={position}")]);
        check_follows_address(&lab);
        let log = lab.wait_for_log(0, POLLING_MESSAGE);
        assert!(log.matches(POLLING_MESSAGE).count() == 1 && log.contains("AF_NETLINK"), "{log}");
    });
}

#[test]
fn daemon_falls_back_to_polling_at_low_fd_limit() {
    in_lab(|| {
        let mut lab = Lab::seeded(2, 2);
        lab[0].wrapper = ["prlimit", "--nofile=32"].map(str::to_owned).to_vec();
        start_and_converge(&mut lab);
        check_follows_address(&lab);
        lab.wait_for_log(0, "limit of 32 open files");
    });
}
