//! Names covered by a wildcard, an alias or a delegation, on every server. A wildcard match does not count as a record at the name.

use super::server::Server;
use super::{SECRET, Updater, addresses, check_changed, key_block, lab_hosts};
use crate::command::check_failure;
use crate::skip;

/// Checks updates of such names. The zone is in server.rs. The server may not support DNAME.
fn check_wildcards_and_aliases(server: &Server, arguments: &str) {
    let updater = Updater::with_hosts(lab_hosts());
    let run = |extra_args: &str| {
        updater.run(&format!("--zone lab.test --server {} -n 1 {arguments} {extra_args}", server.address()))
    };
    for (name, expected) in [
        // A wildcard CNAME, a name two levels below it, and a wildcard address record.
        ("x.wild", "added 10.0.0.1 (node1)"),
        ("a.b.wild", "added 10.0.0.1 (node1)"),
        ("x.wild2", "added 10.0.0.1 (node1); removed 192.0.2.8"),
    ] {
        let dry_run = run(&format!("--name {name}.lab.test --dry-run"));
        assert!(
            dry_run.code == Some(0) && dry_run.stdout.contains(&format!("update add {name}.lab.test. 5 A 10.0.0.1\n")),
            "{dry_run:?}"
        );
        check_changed(&run(&format!("--name {name}.lab.test")), expected);
        assert_eq!(server.record_set(&format!("{name}.lab.test A")), addresses(&[1]), "{name}");
        super::check_quiet(&run(&format!("--name {name}.lab.test")));
    }
    assert_eq!(server.dig("y.wild.lab.test A"), ["ns.lab.test.", "127.0.0.1"], "the wildcard stays");
    assert_eq!(server.dig("y.wild2.lab.test A"), ["192.0.2.8"]);
    let before = server.records("lab.test");
    for (name, message) in [
        ("alias", "alias.lab.test is an alias (CNAME) for ns.lab.test"),
        // A wildcard below this name gives the same answer as the CNAME at the name itself.
        ("deep", "deep.lab.test is an alias (CNAME) for ns.lab.test"),
    ] {
        check_failure(&run(&format!("--name {name}.lab.test")), 2, message, "remove the CNAME");
    }
    check_failure(
        &run("--name x.branch.lab.test"),
        2,
        "x.branch.lab.test is under branch.lab.test, which is an alias (DNAME) for other.test",
        "--name outside the DNAME",
    );
    check_failure(&run("--name login"), 6, "login.lab.test is delegated", "NS records");
    assert_eq!(server.records("lab.test"), before);
}

#[test]
fn bind_update_overrides_wildcard_but_not_cname() {
    let zone = r#"zone "lab.test" { type primary; file "{D}/lab.test.db"; allow-update { 127.0.0.1; }; };"#;
    let Some(server) = Server::bind(zone, &["lab.test"]) else { return skip::because("named is not installed") };
    check_wildcards_and_aliases(&server, "");
}

#[test]
fn knot_update_overrides_wildcard_but_not_cname() {
    let zone = "acl:\n  - id: all\n    action: [update, transfer]\n    address: 127.0.0.1\nzone:\n  - domain: lab.test\n    \
                file: {D}/lab.test.db\n    acl: all\n";
    let Some(server) = Server::knot(zone, &["lab.test"]) else { return skip::because("knotd is not installed") };
    check_wildcards_and_aliases(&server, "");
}

#[test]
fn powerdns_update_overrides_wildcard_but_not_cname() {
    let Some(server) = Server::powerdns(("peermon-key", SECRET), &["lab.test"]) else {
        return skip::because("pdns_server is not installed");
    };
    let updater = Updater::with_hosts(lab_hosts());
    let key = updater.write_private_file("key", &key_block("peermon-key", "hmac-sha256", SECRET));
    check_wildcards_and_aliases(&server, &format!("--key-file {}", key.display()));
}
