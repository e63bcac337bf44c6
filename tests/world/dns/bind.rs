//! BIND 9.18.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write;
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use nix::fcntl::{Flock, FlockArg};
use peermon::model::HostView;

use super::server::{Server, is_installed};
use super::{SECRET, Updater, addresses, check_changed, check_quiet, key_block, lab_host, lab_hosts};
use crate::command::{Outcome, check_failure};
use crate::skip;
use crate::support::shifted_clock;

const NO_BIND: &str = "named is not installed";

/// Starts BIND with one zone per update authorization method, and one zone that refuses updates.
fn start_bind() -> Option<Server> {
    let configuration = key_block("peermon-key", "hmac-sha256", SECRET)
        + &key_block("key-384", "hmac-sha384", SECRET)
        + &key_block("key-512", "hmac-sha512", SECRET)
        + &packaged_config()
        + r#"
        zone "key.test" { type primary; file "{D}/key.test.db"; allow-update { key peermon-key; key key-384; key key-512; }; };
        zone "local.test" { type primary; file "{D}/local.test.db"; update-policy local; };
        zone "open.test" { type primary; file "{D}/open.test.db"; allow-update { 127.0.0.1; ::1; }; };
        zone "closed.test" { type primary; file "{D}/closed.test.db"; allow-update { 192.0.2.1; }; };
        "#;
    Server::bind(&configuration, &["cs.example.edu", "key.test", "local.test", "open.test", "closed.test"])
}

/// The packaged named.conf fragment, with the test's directories.
fn packaged_config() -> String {
    include_str!("../../../packaging/dns/named.conf")
        .replace("include \"/etc/bind/peermon.key\";", "")
        .replace("/var/lib/bind", "{D}")
}

/// A server with a zone that accepts updates from loopback, and its updater. `None` if BIND is not installed.
fn start_open_zone(hosts: Vec<HostView>) -> Option<(Server, Updater)> {
    let server = Server::bind(
        r#"zone "open.test" { type primary; file "{D}/open.test.db"; allow-update { 127.0.0.1; ::1; }; };"#,
        &["open.test"],
    )?;
    Some((server, Updater::with_hosts(hosts)))
}

/// The `--zone` and `--server` arguments for that zone.
fn zone_args(server: &Server) -> String {
    format!("--zone open.test --server {}", server.address())
}

#[test]
fn publishes_with_every_authorization_method() {
    let Some(server) = start_bind() else { return skip::because(NO_BIND) };
    let updater = Updater::with_hosts(lab_hosts());
    let key = updater.write_key("peermon-key", "hmac-sha256", SECRET);
    let key_args = format!("--key-file {}", key.display());
    super::check_update_cycle(&server, &updater, "key.test", &key_args);
    super::check_update_cycle(&server, &updater, "cs.example.edu", &key_args);
    let local_key_args = format!("--local-key={}", server.path("session.key").display());
    super::check_update_cycle(&server, &updater, "local.test", &local_key_args);
    super::check_update_cycle(&server, &updater, "open.test", "");
}

#[test]
fn wrong_clock_is_named_in_hint() {
    let Some(server) = start_bind() else { return skip::because(NO_BIND) };
    let updater = Updater::with_hosts(lab_hosts());
    let key = updater.write_key("peermon-key", "hmac-sha256", SECRET);
    let library = shifted_clock::build_in(updater.sandbox.home.path());
    let run_with_shift = |seconds: i32| -> Outcome {
        let mut command =
            updater.sandbox.peermon(&format!("dns-update --zone key.test --timeout 3 --server {}", server.address()));
        command.arg("--key-file").arg(&key).arg("--socket").arg(updater.daemon.socket());
        command.env("LD_PRELOAD", &library).env("CLOCK_SHIFT_SECONDS", seconds.to_string()).output().unwrap().into()
    };

    for seconds in [400, -400] {
        check_failure(&run_with_shift(seconds), 7, "invalid signature", "both clocks");
    }
    check_changed(&run_with_shift(200), "added");
}

#[test]
fn grant_for_one_record_type_suffices() {
    let zone = r#"zone "key.test" { type primary; file "{D}/key.test.db"; update-policy {
        grant peermon-key name peermon.key.test. A; grant peermon-key name six.key.test. AAAA; }; };"#;
    let Some(server) = Server::bind(&(key_block("peermon-key", "hmac-sha256", SECRET) + zone), &["key.test"]) else {
        return skip::because(NO_BIND);
    };
    let updater = Updater::with_hosts(lab_hosts());
    let key = updater.write_key("peermon-key", "hmac-sha256", SECRET);
    let key_args = format!("--key-file {}", key.display());
    super::check_update_cycle(&server, &updater, "key.test", &key_args);

    let mut host = lab_host(9, 0.0);
    host.addresses.push("2001:db8::9".parse().unwrap());
    updater.set_hosts(vec![host]);
    updater.sandbox.write_valid_ips("10.0.0\n2001:db8::/32\n");
    let arguments = format!("--zone key.test -n 1 --server {} {key_args}", server.address());
    check_failure(&updater.run(&arguments), 6, "REFUSED", "--family 4");
    check_changed(&updater.run(&format!("{arguments} --family 6 --name six")), "added 2001:db8::9");

    let script = updater.run(&format!("{arguments} --family 4 --dry-run")).stdout;
    let script = updater.write_private_file("script", &script);
    assert!(Command::new("nsupdate").arg("-k").args([key, script]).status().unwrap().success());
    assert_eq!(server.record_set("peermon.key.test A"), addresses(&[9]));
}

#[test]
fn unauthorized_updates_leave_zone_unchanged() {
    let Some(server) = start_bind() else { return skip::because(NO_BIND) };
    let updater = Updater::with_hosts(lab_hosts());
    let valid_key = updater.write_key("peermon-key", "hmac-sha256", SECRET);
    let wrong_key =
        updater.write_private_file("wrong", &key_block("peermon-key", "hmac-sha256", &SECRET.replace('c', "d")));
    let unknown_key = updater.write_key("unknown", "hmac-sha256", SECRET);
    for (zone, arguments, code, message) in [
        (
            "key.test",
            format!("--key-file {}", wrong_key.display()),
            6,
            "has a different secret for the key 'peermon-key' (BADSIG)",
        ),
        ("key.test", format!("--key-file {}", unknown_key.display()), 6, "does not know the key 'unknown' (BADKEY)"),
        ("key.test", String::new(), 6, "rejected the request (REFUSED)"),
        (
            "cs.example.edu",
            format!("--name other --key-file {}", valid_key.display()),
            6,
            "rejected the request (REFUSED)",
        ),
        ("closed.test", String::new(), 6, "rejected the request (REFUSED)"),
        ("none.test", format!("--key-file {}", valid_key.display()), 6, "rejected the request (REFUSED)"),
        // A subdomain of one of the server's zones that is not a zone itself.
        ("sub.key.test", format!("--key-file {}", valid_key.display()), 6, "in the zone key.test, not sub.key.test"),
    ] {
        let before = if zone.ends_with("key.test") { server.records("key.test") } else { server.records(zone) };
        let outcome = updater.run(&format!("--zone {zone} --server {} {arguments}", server.address()));
        check_failure(&outcome, code, message, "");
        let after = if zone.ends_with("key.test") { server.records("key.test") } else { server.records(zone) };
        assert_eq!(before, after, "{zone} {arguments}");
    }
}

#[test]
fn signs_with_all_algorithms_and_key_formats() {
    let Some(server) = start_bind() else { return skip::because(NO_BIND) };
    let updater = Updater::with_hosts(lab_hosts());
    let key_line = |name: &str, algorithm: &str| format!("{algorithm}:{name}:{SECRET}\n");
    for (round, (name, algorithm)) in
        [("key-384", "hmac-sha384"), ("key-512", "hmac-sha512"), ("peermon-key", "hmac-sha256")].into_iter().enumerate()
    {
        for key in
            [updater.write_key(name, algorithm, SECRET), updater.write_private_file(name, &key_line(name, algorithm))]
        {
            let name = format!("n{round}-{}", key.extension().is_some());
            let arguments = format!("--zone key.test --name {name} --server {}", server.address());
            check_changed(&updater.run(&format!("{arguments} --key-file {}", key.display())), "added 10.0.0.1");
            assert_eq!(server.record_set(&format!("{name}.key.test A")), addresses(&[1, 2, 3, 4, 5]));
        }
    }
}

#[test]
fn honors_address_family_ttl_and_name_options() {
    let dual_stack_host = |number: u8| {
        let host = lab_host(number, f64::from(number) * 2.0);
        let v6 = format!("2001:db8::{number}").parse().unwrap();
        HostView { addresses: vec![host.address, v6], ..host }
    };
    let Some((server, updater)) = start_open_zone((1..=9).map(dual_stack_host).collect()) else {
        return skip::because(NO_BIND);
    };
    updater.sandbox.write_valid_ips("10.0.0\n2001:db8::/32\n");
    let check = |arguments: &str, name: &str, v4: &[&str], v6: &[&str], ttl: u32| {
        let outcome = updater.run(&format!("{} {arguments}", zone_args(&server)));
        check_changed(&outcome, &format!("{name}.open.test: "));
        let to_set = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect::<BTreeSet<_>>();
        assert_eq!(server.record_set(&format!("{name}.open.test A")), to_set(v4), "{arguments}");
        assert_eq!(server.record_set(&format!("{name}.open.test AAAA")), to_set(v6), "{arguments}");
        let records = server.records("open.test");
        let mut matching_records =
            records.iter().filter(|line| line.starts_with(&format!("{name}.open.test. ")) && line.contains("A 10.0"));
        assert!(matching_records.all(|line| line.contains(&format!(" {ttl} IN A "))), "{records:?}");
    };
    check("-n 2", "peermon", &["10.0.0.1", "10.0.0.2"], &["2001:db8::1", "2001:db8::2"], 5);
    check("-n 2 --ttl 60", "peermon", &["10.0.0.1", "10.0.0.2"], &["2001:db8::1", "2001:db8::2"], 60);
    check("-n 2 --family 4 --ttl 0", "peermon", &["10.0.0.1", "10.0.0.2"], &[], 0);
    check("--n 2 --family 6", "peermon", &[], &["2001:db8::1", "2001:db8::2"], 5);
    check("--num 1 --family both", "peermon", &["10.0.0.1"], &["2001:db8::1"], 5);
    check("-n 1 --only-network 10.0.0.2/31,2001:db8::9", "peermon", &["10.0.0.2"], &[], 5);
    check("-n 1 --name CSlab --exclude node1 --family 4", "cslab", &["10.0.0.2"], &[], 5);
    check("-n 1 --name a.b.open.test. --family 4", "a.b", &["10.0.0.1"], &[], 5);
    check("-n 1 --name by-cpu -c --family 4", "by-cpu", &["10.0.0.1"], &[], 5);
    check(
        "--name five",
        "five",
        &["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4", "10.0.0.5"],
        &["2001:db8::1", "2001:db8::2", "2001:db8::3", "2001:db8::4", "2001:db8::5"],
        5,
    );
}

#[test]
fn settings_file_supplies_defaults() {
    let Some((server, updater)) = start_open_zone(lab_hosts()) else { return skip::because(NO_BIND) };
    let settings = format!(
        "[dns]\nzone = \"open.test\"\nname = \"cslab\"\ncount = 2\nttl = 45\nserver = \"{}\"\nhysteresis = 0\nmin = 3\n",
        server.address()
    );
    let updater = Updater { sandbox: updater.sandbox.with_settings(&settings), ..updater };
    check_changed(&updater.run(""), "cslab.open.test: added 10.0.0.1 (node1), 10.0.0.2 (node2)");
    assert!(server.records("open.test").contains("cslab.open.test. 45 IN A 10.0.0.1"));
    updater.set_hosts(lab_hosts()[..2].to_vec());
    check_failure(&updater.run(""), 4, "2 hosts are eligible, fewer than --min 3", "--explain");
    check_quiet(&updater.run("--min 2"));
    check_changed(&updater.run("--name peermon --min 1 --ttl 30 -n 1"), "peermon.open.test: added 10.0.0.1");
}

#[test]
fn server_may_be_ipv6_address_or_host_name() {
    let Some((server, updater)) = start_open_zone(lab_hosts()) else { return skip::because(NO_BIND) };
    let port = server.port;
    check_changed(&updater.run(&format!("--zone open.test --server [::1]:{port} --name six")), "six.open.test: added");
    check_changed(&updater.run(&format!("--zone open.test --server localhost:{port} --name n")), "n.open.test: added");
}

#[test]
fn host_stays_published_while_cost_is_within_hysteresis() {
    let hosts_with_load =
        |load| (1..=3).map(|number| lab_host(number, if number == 1 { load } else { 8.0 })).collect::<Vec<_>>();
    let Some((server, updater)) = start_open_zone(hosts_with_load(0.0)) else { return skip::because(NO_BIND) };
    let run = |arguments: &str| updater.run(&format!("{} -n 1 --cpu-delta 0 {arguments}", zone_args(&server)));
    check_changed(&run(""), "added 10.0.0.1 (node1)");
    // The other hosts cost (8 + 1) / 8 + 1/64 = 1.14. node1 stays up to a cost of 1.31, which is load 9.36.
    updater.set_hosts(hosts_with_load(9.3));
    check_quiet(&run(""));
    check_quiet(&run("--hysteresis 14.9%"));
    check_changed(&run("--hysteresis 10"), "removed 10.0.0.1 (node1)");
    let outcome = run("--name fresh");
    check_changed(&outcome, "fresh.open.test: added 10.0.0.");
    assert!(!outcome.stderr.contains("10.0.0.1 "), "{outcome:?}");
}

#[test]
fn nsupdate_rejects_preview_of_starting_daemon() {
    let Some((server, updater)) = start_open_zone(lab_hosts()) else { return skip::because(NO_BIND) };
    if !is_installed("nsupdate") {
        return skip::because("nsupdate is not installed");
    }
    check_changed(&updater.run(&zone_args(&server)), "10.0.0.2 (node2)");
    updater.set_table(peermon::client::HostTable { up_seconds: 1, ..super::table(lab_hosts()[..1].to_vec()) });
    let before = server.records("open.test");
    let preview = updater.run(&format!("{} -n 1 --dry-run", zone_args(&server)));
    assert_eq!(preview.stdout, "peermon.open.test. 5 IN A 10.0.0.1 ; node1\n");
    assert!(preview.stderr.contains("hosts may be missing"), "{preview:?}");

    let input = format!("server {}\n{}", server.address().replace(':', " "), preview.stdout);
    let script = updater.write_private_file("script", &input);
    assert!(!Command::new("nsupdate").arg(script).output().unwrap().status.success());
    assert_eq!(server.records("open.test"), before);
}

#[test]
fn dry_run_prints_equivalent_nsupdate_script() {
    let Some((server, updater)) = start_open_zone(lab_hosts()) else { return skip::because(NO_BIND) };
    if !is_installed("nsupdate") {
        return skip::because("nsupdate is not installed");
    }
    for hosts in [lab_hosts(), lab_hosts().split_off(2)] {
        updater.set_hosts(hosts);
        let before = server.records("open.test");
        let dry_run = updater.run(&format!("{} -n 3 --dry-run", zone_args(&server)));
        assert_eq!((dry_run.stderr.as_str(), dry_run.code), ("", Some(0)), "{dry_run:?}");
        assert_eq!(server.records("open.test"), before);
        let script = dry_run.stdout.replace("peermon.open.test.", "script.open.test.");
        check_changed(&updater.run(&format!("{} -n 3", zone_args(&server))), "peermon.open.test: added");

        let mut nsupdate = Command::new("nsupdate").stdin(Stdio::piped()).spawn().unwrap();
        nsupdate.stdin.take().unwrap().write_all(script.as_bytes()).unwrap();
        assert!(nsupdate.wait().unwrap().success(), "{script}");
        let records_for = |name: &str| {
            let records = server.records("open.test").into_iter();
            let matching_records = records.filter(|line| line.starts_with(&format!("{name}.")) && line.contains(" A "));
            matching_records.map(|line| line.replace(name, "")).collect::<BTreeSet<_>>()
        };
        assert_eq!(records_for("script"), records_for("peermon"));
        assert_eq!(records_for("script").len(), 3);
    }
    let dry_run = updater.run(&format!("{} -n 3 --dry-run", zone_args(&server)));
    check_quiet(&dry_run);
}

#[test]
fn stale_secondary_error_suggests_using_primary() {
    let Some((primary, updater)) = start_open_zone(lab_hosts()) else { return skip::because(NO_BIND) };
    // The secondary gets no NOTIFY, which simulates the delay before it learns of a change.
    let zone = format!(
        "zone \"open.test\" {{ type secondary; primaries port {} {{ 127.0.0.1; }}; file \"{{D}}/copy.db\"; \
         allow-update-forwarding {{ any; }}; }};",
        primary.port
    );
    let secondary = Server::bind(&zone, &["open.test"]).unwrap();
    check_changed(&updater.run(&zone_args(&secondary)), "added 10.0.0.1");
    assert_eq!(primary.record_set("peermon.open.test A"), addresses(&[1, 2, 3, 4, 5]));
    updater.set_hosts(lab_hosts().split_off(5));
    let outcome = updater.run(&zone_args(&secondary));
    check_failure(
        &outcome,
        1,
        "the update of peermon.open.test conflicted with another change 2 times",
        "--server is the primary",
    );
    assert_eq!(primary.record_set("peermon.open.test A"), addresses(&[1, 2, 3, 4, 5]));
    check_changed(&updater.run(&zone_args(&primary)), "added 10.0.0.6");
}

#[test]
fn updates_resume_after_server_restart() {
    let Some((mut server, updater)) = start_open_zone(lab_hosts()) else { return skip::because(NO_BIND) };
    check_changed(&updater.run(&zone_args(&server)), "added 10.0.0.1");
    server.kill();
    updater.set_hosts(lab_hosts().split_off(3));
    let outcome = updater.run(&format!("{} --timeout 3", zone_args(&server)));
    check_failure(&outcome, 7, "no answer from 127.0.0.1", "primary server is running");
    server.launch();
    assert_eq!(server.record_set("peermon.open.test A"), addresses(&[1, 2, 3, 4, 5]));
    check_changed(&updater.run(&zone_args(&server)), "removed 10.0.0.1");
    assert_eq!(server.record_set("peermon.open.test A"), addresses(&[4, 5, 6, 7, 8]));
}

#[test]
fn update_is_atomic_when_server_is_killed() {
    let Some((mut server, updater)) = start_open_zone(lab_hosts()) else { return skip::because(NO_BIND) };
    check_changed(&updater.run(&zone_args(&server)), "added 10.0.0.1");
    let valid_sets = [addresses(&[1, 2, 3, 4, 5]), addresses(&[6, 7, 8, 9, 10])];
    for round in 0..6 {
        updater.set_hosts(if round % 2 == 0 { lab_hosts().split_off(5) } else { lab_hosts() });
        let mut command = updater
            .sandbox
            .peermon(&format!("dns-update {} --hysteresis 0 --cpu-delta 0 --timeout 1", zone_args(&server)));
        command.arg("--socket").arg(updater.daemon.socket()).stderr(Stdio::piped());
        let child = command.spawn().unwrap();
        // A run takes about 10 ms on an idle machine.
        thread::sleep(Duration::from_millis(4 * round));
        server.kill();
        let outcome = child.wait_with_output().unwrap();
        let stderr = String::from_utf8_lossy(&outcome.stderr);
        assert!(matches!(outcome.status.code(), Some(0 | 7)), "round {round}: {stderr}");
        server.launch();
        let records = server.record_set("peermon.open.test A");
        assert!(valid_sets.contains(&records), "round {round}: {records:?}: {stderr}");
    }
}

#[test]
fn dns_records_are_kept_if_host_table_is_unusable() {
    let Some((server, updater)) = start_open_zone(lab_hosts()) else { return skip::because(NO_BIND) };
    check_changed(&updater.run(&zone_args(&server)), "added 10.0.0.1");
    let before = server.records("open.test");
    super::check_never_emptied(&updater, &zone_args(&server), || assert_eq!(server.records("open.test"), before));
}

#[test]
fn concurrent_run_is_skipped_while_lock_is_held() {
    let Some((server, updater)) = start_open_zone(lab_hosts()) else { return skip::because(NO_BIND) };
    check_changed(&updater.run(&zone_args(&server)), "added 10.0.0.1");
    let before = server.records("open.test");
    let lock = File::open(updater.sandbox.home.path().join("run/peermon/dns-peermon.open.test.lock")).unwrap();
    let lock_guard = Flock::lock(lock, FlockArg::LockExclusiveNonblock).unwrap();
    updater.set_hosts(lab_hosts().split_off(3));
    check_changed(&updater.run(&zone_args(&server)), "another run is updating peermon.open.test");
    assert_eq!(server.records("open.test"), before);
    // Each name has its own lock, and a dry run needs none.
    check_changed(&updater.run(&format!("{} --name cslab", zone_args(&server))), "cslab.open.test: added");
    assert!(updater.run(&format!("{} --dry-run", zone_args(&server))).stdout.contains("update add peermon.open.test."));
    drop(lock_guard);
    check_changed(&updater.run(&zone_args(&server)), "removed 10.0.0.1");
}

#[test]
fn concurrent_updates_never_mix_records() {
    let Some((server, first)) = start_open_zone(lab_hosts()) else { return skip::because(NO_BIND) };
    let second = Updater::with_hosts(Vec::from_iter((11..=15).map(|number| lab_host(number, 0.0))));
    let valid_sets = [addresses(&[1, 2, 3, 4, 5]), addresses(&[11, 12, 13, 14, 15])];
    let mut conflicts = 0;
    for round in 0..50 {
        let arguments = format!("dns-update {} --name r{} --timeout 10", zone_args(&server), round % 5);
        let spawn_update = |updater: &Updater| {
            let mut command = updater.sandbox.peermon(&arguments);
            command.arg("--socket").arg(updater.daemon.socket()).stdout(Stdio::piped()).stderr(Stdio::piped());
            command.spawn().unwrap()
        };
        let outcomes = [spawn_update(&first), spawn_update(&second)].map(|child| child.wait_with_output().unwrap());
        for outcome in &outcomes {
            let stderr = String::from_utf8_lossy(&outcome.stderr);
            assert!(matches!(outcome.status.code(), Some(0 | 1)), "{stderr}");
            conflicts += usize::from(outcome.status.code() == Some(1));
        }
        let records = server.record_set(&format!("r{}.open.test A", round % 5));
        assert!(valid_sets.contains(&records), "round {round}: {records:?}");
    }
    eprintln!("{conflicts} of 100 runs conflicted twice");
}

#[test]
fn subdomain_is_not_taken_for_zone() {
    let Some((server, updater)) = start_open_zone(lab_hosts()) else { return skip::because(NO_BIND) };
    let run = |options: &str| updater.run(&format!("--server {} {options}", server.address()));
    let advice = "--zone open.test --name peermon.gpu.open.test";

    check_failure(&run("--zone gpu.open.test --dry-run"), 6, "in the zone open.test", advice);
    check_failure(&run("--zone gpu.open.test"), 6, "in the zone open.test", advice);
    assert_eq!(run("--zone OPEN.test. --dry-run").code, Some(0));
    assert_eq!(run(advice).code, Some(0));

    // The name now has records, so the answers to address queries may not name the zone.
    check_failure(&run("--zone gpu.open.test --dry-run"), 6, "in the zone open.test", advice);
}

#[test]
fn debug_log_shows_update_without_key() {
    let Some(server) = start_bind() else { return skip::because(NO_BIND) };
    let updater = Updater::with_hosts(lab_hosts());
    let mut command = updater.sandbox.peermon(&format!("dns-update --zone key.test --server {}", server.address()));
    command.arg("--key-file").arg(updater.write_key("peermon-key", "hmac-sha256", SECRET));
    command.env("PEERMON_LOG", "debug").env("PEERMON_SOCKET", updater.daemon.socket());
    let log = Outcome::from(command.output().unwrap()).expect_success().stderr;

    for step in ["asking the daemon", "key.test AAAA", "update add peermon.key.test. 5 A 10.0.0.1", "NOERROR"] {
        assert!(log.contains(step), "{step}: {log}");
    }
    assert!(!log.contains(SECRET) && !log.contains("secret"), "{log}");
}

#[test]
fn hint_names_the_record_limit() {
    let hosts = (1..=101).map(|number| lab_host(number, 0.0)).collect();
    let Some((server, updater)) = start_open_zone(hosts) else { return skip::because(NO_BIND) };

    check_failure(&updater.run(&format!("{} --n 101", zone_args(&server))), 7, "SERVFAIL", "at most 100 hosts");
    check_changed(&updater.run(&format!("{} --n 100", zone_args(&server))), "added");
}

#[test]
fn only_default_policy_explains_clocks() {
    let Some((server, updater)) = start_open_zone(lab_hosts()) else { return skip::because(NO_BIND) };
    for (policy, weighs_clocks) in [("balanced", true), ("cpu", false)] {
        let outcome = updater.run(&format!("{} --explain --policy {policy}", zone_args(&server))).expect_success();
        assert_eq!(outcome.stderr.contains("clock"), weighs_clocks, "{outcome:?}");
    }
}
