//! A campus network: several subnets, temporary IPv6 addresses, and zones that are delegated or nested.

use peermon::model::{HostState, HostView};

use super::server::Server;
use super::{Updater, check_changed, check_quiet, host_at, lab_host, lab_hosts};
use crate::command::{Outcome, binary, check_failure};
use crate::jobs::lab::run_on_network;
use crate::machine::Machine;
use crate::skip;

/// Starts BIND with zones that accept updates from loopback.
fn start_bind(zones: &[&str]) -> Option<Server> {
    let zone_block =
        |zone| format!("zone \"{zone}\" {{ type primary; file \"{{D}}/{zone}.db\"; allow-update {{ 127.0.0.1; }}; }};");
    Server::bind(&zones.iter().map(zone_block).collect::<String>(), zones)
}

#[test]
fn update_and_preview_diagnose_wrong_zones_alike() {
    let zones = ["lab.test", "child.lab.test"];
    let Some(server) = start_bind(&zones) else { return skip::because("named is not installed") };
    let updater = Updater::with_hosts(lab_hosts());
    let run = |options: &str| updater.run(&format!("--server {} {options}", server.address()));
    let before = zones.map(|zone| server.records(zone));

    for (options, message, hint) in [
        ("--zone lab.test --name login", "login.lab.test is delegated", "remove the name's NS records"),
        ("--zone lab.test --name a.login.lab.test", "login.lab.test is delegated", "--zone login.lab.test --name"),
        ("--zone lab.test --name child", "child.lab.test is delegated", "any zone of that name"),
        ("--zone lab.test --name a.child.lab.test", "in the zone child.lab.test", "--zone child.lab.test --name"),
        ("--zone gpu.lab.test", "in the zone lab.test", "--zone lab.test --name"),
        // The zone is right, but another server has it.
        ("--zone login.lab.test", "not authoritative for the zone login.lab.test", "--server is its primary"),
    ] {
        let outcome = run(options);
        check_failure(&outcome, 6, message, hint);
        assert_eq!(run(&format!("{options} --dry-run")), outcome);
    }
    assert_eq!(zones.map(|zone| server.records(zone)), before);

    check_changed(&run("--zone child.lab.test --name a.child.lab.test"), "added 10.0.0.1");
}

/// A host behind a router.
fn distant_host(number: u8) -> HostView {
    let address = [198, 51, 100, number].into();
    HostView { address, addresses: vec![address], ..lab_host(number, 0.0) }
}

#[test]
fn hosts_in_other_networks_are_reported() {
    let Some(server) = start_bind(&["lab.test"]) else { return skip::because("named is not installed") };
    let dead_host = HostView { state: HostState::Dead, ..lab_host(4, 0.0) };
    let updater = Updater::with_hosts(vec![lab_host(1, 0.0), distant_host(2), distant_host(3), dead_host]);
    let run = |options: &str| updater.run(&format!("--zone lab.test -n 3 --server {} {options}", server.address()));
    let remedy = "list all of the lab's subnets with --only-network";
    let check_preview = || {
        let stderr = run("--dry-run").expect_success().stderr;
        for text in ["node2 (198.51.100.2)", "node3 (198.51.100.3)", remedy] {
            assert_eq!(stderr.matches(text).count(), 1, "{text} in {stderr}");
        }
        assert!(!stderr.contains("node4"), "{stderr}");
    };

    check_preview();
    check_changed(&run(""), "added 10.0.0.1 (node1); excluded: 2 in other networks");
    check_preview();
    check_quiet(&run(""));
    check_failure(&run("--strict"), 5, "fewer than -n 3", remedy);

    updater.set_hosts(vec![distant_host(2), distant_host(3)]);
    check_failure(&run(""), 4, "2 in other networks", remedy);

    updater.sandbox.write_valid_ips("10.0.0\n198.51.100\n");
    check_changed(&run(""), "added 198.51.100.2 (node2), 198.51.100.3 (node3); removed 10.0.0.1\n");
    check_quiet(&run("--dry-run"));
}

#[test]
fn key_admits_other_subnets() {
    let Some(server) = start_bind(&["lab.test"]) else { return skip::because("named is not installed") };
    let updater = Updater::with_hosts(lab_hosts());
    updater.set_keyed_hosts(vec![lab_host(1, 30.0), distant_host(2), distant_host(3)]);

    check_changed(&updater.run(&format!("--zone lab.test -n 2 --server {}", server.address())), "added");
    assert_eq!(server.record_set("peermon.lab.test A"), ["198.51.100.2", "198.51.100.3"].map(String::from).into());
}

#[test]
fn lone_aaaa_record_is_removed() {
    let Some(server) = start_bind(&["lab.test"]) else { return skip::because("named is not installed") };
    let dual_stack = host_at(1, 0.0, &["10.0.0.1", "2001:db8::1"]);
    let updater = Updater::with_hosts(vec![dual_stack, lab_host(2, 0.0), lab_host(3, 0.0)]);
    updater.sandbox.write_valid_ips("10.0.0\n2001:db8::/32\n");
    let run = |options: &str| updater.run(&format!("--zone lab.test -n 3 --server {} {options}", server.address()));

    check_changed(&run("--family both"), "2001:db8::1");
    check_changed(&run(""), "removed 2001:db8::1");
    assert_eq!(server.record_set("peermon.lab.test A"), super::addresses(&[1, 2, 3]));
    assert!(server.dig("peermon.lab.test AAAA").is_empty());
    check_quiet(&run(""));
}

#[test]
fn update_of_wrong_view_fails() {
    if !skip::unless_installed(&["/usr/sbin/named"]) {
        run_on_network(concat!(include_str!("views.bash"), "wrong_view"));
    }
}

#[test]
fn harmless_views_are_accepted() {
    if !skip::unless_installed(&["/usr/sbin/named"]) {
        run_on_network(concat!(include_str!("views.bash"), "harmless_views"));
    }
}

#[test]
fn published_host_keys_raise_no_alarm() {
    crate::jobs::lab::run(include_str!("host_keys.bash"));
}

#[test]
fn only_clean_night_is_silent() {
    if !skip::unless_installed(&["/usr/sbin/named"]) {
        run_on_network(concat!(include_str!("named.bash"), include_str!("night.bash")));
    }
}

#[test]
fn update_passes_firewall_that_drops_ns_queries() {
    if !skip::unless_installed(&["/usr/sbin/named", "/usr/sbin/nft"]) {
        run_on_network(concat!(include_str!("named.bash"), include_str!("dropped_queries.bash")));
    }
}

#[test]
fn underscore_hint_works() {
    let zones = r#"zone "lab.test" { type primary; file "{D}/lab.test.db"; allow-update { 127.0.0.1; }; };
        zone "lax.test" { type primary; file "{D}/lax.test.db"; allow-update { 127.0.0.1; }; check-names warn; };"#;
    let Some(server) = Server::bind(zones, &["lab.test", "lax.test"]) else {
        return skip::because("named is not installed");
    };
    let updater = Updater::with_hosts(lab_hosts());
    let run = |zone: &str| updater.run(&format!("--zone {zone} --name cs_lab --server {}", server.address()));

    check_failure(&run("lab.test"), 6, "(REFUSED)", "'check-names warn;'");
    check_changed(&run("lax.test"), "added");
}

#[test]
fn unlisted_ipv6_subnet_is_reported() {
    let Some(server) = start_bind(&["lab.test"]) else { return skip::because("named is not installed") };
    let mut host = lab_host(1, 0.0);
    host.addresses.push("2001:db8::1".parse().unwrap());
    let updater = Updater::with_hosts(vec![host]);
    let run = |options: &str| updater.run(&format!("--zone lab.test --server {} {options}", server.address()));

    check_failure(&run("--family 6"), 4, "1 in other networks", "--only-network");
    check_changed(&run(""), "added 10.0.0.1 (node1)\n");
}

#[test]
fn long_summary_keeps_count_of_excluded_hosts() {
    let Some(server) = start_bind(&["lab.test"]) else { return skip::because("named is not installed") };
    let updater = Updater::with_hosts((1..=30).map(|number| lab_host(number, 0.0)).chain([distant_host(31)]).collect());

    let outcome = updater.run(&format!("--zone lab.test -n 30 --server {}", server.address()));
    check_changed(&outcome, "...; excluded: 1 in other networks");
}

#[test]
fn unchanged_name_is_reported_on_terminal() {
    let Some(server) = start_bind(&["lab.test"]) else { return skip::because("named is not installed") };
    let updater = Updater::with_hosts(lab_hosts());
    let options = format!("--zone lab.test --server {}", server.address());
    check_changed(&updater.run(&options), "added");

    // stdout may be a pipe to nsupdate.
    let line = format!("'{}' dns-update {options} --dry-run >/dev/null", binary().display());
    let mut terminal = updater.sandbox.program("script", "-qec");
    terminal.args([&line, "/dev/null"]).env("PEERMON_SOCKET", updater.daemon.socket());
    let screen = Outcome::from(terminal.output().unwrap()).expect_success().stdout;
    assert!(screen.contains("is up to date") && screen.contains("not tested"), "{screen}");

    check_quiet(&updater.run(&format!("{options} --dry-run")));
}

#[test]
fn stable_ipv6_address_is_published() {
    if !skip::unless_installed(&["/usr/sbin/named"]) {
        run_on_network(concat!(include_str!("named.bash"), include_str!("temporary_addresses.bash")));
    }
}

#[test]
fn timing_timer_follows_logins_and_power_loss() {
    let programs = ["/usr/bin/dig", "/usr/bin/openssl", "/usr/bin/systemd-nspawn", "/usr/sbin/named", "/usr/sbin/sshd"];
    if skip::unless_root("boots a container") || skip::unless_installed(&programs) {
        return;
    }
    let Some(machine) = Machine::new("switch") else { return };
    machine.run_hosts_script(concat!(
        include_str!("../cgroups.bash"),
        include_str!("../teaching_lab/lab.bash"),
        include_str!("two_subnets.bash")
    ));
}
