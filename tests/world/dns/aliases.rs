//! Names that a wildcard or an alias answers for, on every server: a wildcard's answer is no record at the name.

use super::server::Server;
use super::{SECRET, Updater, addresses, check_changed, key_block, lab};
use crate::command::check_failure;
use crate::skip;

/// Checks what becomes of such names (server.rs has the zone). The server may know no DNAME.
fn check(server: &Server, arguments: &str) {
    let updater = Updater::knowing(lab());
    let run =
        |more: &str| updater.run(&format!("--zone lab.test --server {} -n 1 {arguments} {more}", server.address()));
    for (name, said) in [
        // A wildcard's alias, a name further below it, and a wildcard's addresses.
        ("x.wild", "added 10.0.0.1 (node1)"),
        ("a.b.wild", "added 10.0.0.1 (node1)"),
        ("x.wild2", "added 10.0.0.1 (node1); removed 192.0.2.8"),
    ] {
        let dry = run(&format!("--name {name}.lab.test --dry-run"));
        assert!(
            dry.code == Some(0) && dry.stdout.contains(&format!("update add {name}.lab.test. 30 A 10.0.0.1\n")),
            "{dry:?}"
        );
        check_changed(&run(&format!("--name {name}.lab.test")), said);
        assert_eq!(server.set(&format!("{name}.lab.test A")), addresses(&[1]), "{name}");
        super::check_quiet(&run(&format!("--name {name}.lab.test")));
    }
    assert_eq!(server.dig("y.wild.lab.test A"), ["ns.lab.test.", "127.0.0.1"], "the wildcard stays");
    assert_eq!(server.dig("y.wild2.lab.test A"), ["192.0.2.8"]);
    let before = server.records("lab.test");
    for (name, what) in [
        ("alias", "alias.lab.test is an alias (CNAME) for ns.lab.test"),
        // Beside a wildcard below it, which answers as if there were one at it.
        ("deep", "deep.lab.test is an alias (CNAME) for ns.lab.test"),
    ] {
        check_failure(&run(&format!("--name {name}.lab.test")), 2, what, "remove the CNAME");
    }
    check_failure(
        &run("--name x.branch.lab.test"),
        2,
        "x.branch.lab.test is under branch.lab.test, which is an alias (DNAME) for other.test",
        "--name outside the DNAME",
    );
    assert_eq!(server.records("lab.test"), before);
}

#[test]
fn on_bind_a_wildcards_answer_is_no_obstacle_and_an_alias_is_an_error() {
    let zone = r#"zone "lab.test" { type primary; file "{D}/lab.test.db"; allow-update { 127.0.0.1; }; };"#;
    let Some(server) = Server::bind(zone, &["lab.test"]) else { return skip::because("no named here") };
    check(&server, "");
}

#[test]
fn on_knot_a_wildcards_answer_is_no_obstacle_and_an_alias_is_an_error() {
    let zone = "acl:\n  - id: all\n    action: [update, transfer]\n    address: 127.0.0.1\nzone:\n  - domain: lab.test\n    \
                file: {D}/lab.test.db\n    acl: all\n";
    let Some(server) = Server::knot(zone, &["lab.test"]) else { return skip::because("no knotd here") };
    check(&server, "");
}

#[test]
fn on_powerdns_a_wildcards_answer_is_no_obstacle_and_an_alias_is_an_error() {
    let Some(server) = Server::powerdns(("peermon-key", SECRET), &["lab.test"]) else {
        return skip::because("no pdns_server here");
    };
    let home = Updater::knowing(lab());
    let key = home.private_file("key", &key_block("peermon-key", "hmac-sha256", SECRET));
    check(&server, &format!("--key-file {}", key.display()));
}
