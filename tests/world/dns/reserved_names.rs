//! With a key for the whole zone, each name server would let peermon replace any name.

use peermon::model::HostView;

use super::server::Server;
use super::{SECRET, Updater, addresses, check_changed, check_quiet, host_at, key_block, lab_host, lab_hosts};
use crate::command::check_failure;
use crate::skip;

fn collector(name: &str, address: [u8; 4]) -> HostView {
    let host = lab_host(20 + address[3], 0.0);
    let address = address.into();
    HostView { name: name.parse().unwrap(), address, addresses: vec![address], collector: true, ..host }
}

/// The collector `other` has its address in the zone, and a wildcard points at the collector `gate`.
fn check_reserved_names(server: &Server) {
    let collectors = vec![collector("other", [192, 0, 2, 7]), collector("gate", [192, 0, 2, 8])];
    let members = vec![host_at(11, 90.0, &["192.0.2.21"]), host_at(12, 90.0, &["192.0.2.22"])];
    let updater = Updater::with_hosts([lab_hosts(), collectors, members.clone()].concat());
    let key = updater.write_key("k", "hmac-sha256", SECRET);
    let options = format!("--zone lab.test -n 2 --server {} --key-file {}", server.address(), key.display());
    let run = |arguments: &str| updater.run(&format!("{options} {arguments}"));

    let before = server.records("lab.test");
    for (name, message) in [
        ("ns", "is a name server"),
        ("other", "is the name of a collector"),
        ("www", "addresses: 192.0.2.80"),
        ("www6", "addresses: 2001:db8::80"),
        ("member", "addresses: 192.0.2.21"),
    ] {
        check_failure(&run(&format!("--name {name}")), 2, message, "--name");
        check_failure(&run(&format!("--name {name} --dry-run")), 2, message, "--name");
    }
    assert_eq!(server.records("lab.test"), before);

    // `other` is a retired host now.
    updater.set_hosts([lab_hosts(), members, vec![collector("gate", [192, 0, 2, 8])]].concat());
    for name in ["new.lab.test", "new.wild2.lab.test", "new.wild3.lab.test", "other.lab.test", "robin.lab.test"] {
        run(&format!("--name {name} --dry-run")).expect_success();
        check_changed(&run(&format!("--name {name}")), "added 10.0.0.1");
        assert_eq!(server.record_set(&format!("{name} A")), addresses(&[1, 2]));
        check_quiet(&run(&format!("--name {name}")));
    }
}

#[test]
fn bind_keeps_reserved_names() {
    let zone = r#"zone "lab.test" { type primary; file "{D}/lab.test.db"; allow-update { key k; }; };"#;
    let Some(server) = Server::bind(&(key_block("k", "hmac-sha256", SECRET) + zone), &["lab.test"]) else {
        return skip::because("named is not installed");
    };
    check_reserved_names(&server);
}

#[test]
fn knot_keeps_reserved_names() {
    let key = format!("key:\n  - id: k\n    algorithm: hmac-sha256\n    secret: {SECRET}\n");
    let acls = "acl:\n  - id: transfers\n    action: transfer\n    address: 127.0.0.1\n  \
                - id: updates\n    action: [update, query]\n    key: k\n";
    let zone = "zone:\n  - domain: lab.test\n    file: {D}/lab.test.db\n    acl: [updates, transfers]\n";
    let Some(server) = Server::knot(&format!("{key}{acls}{zone}"), &["lab.test"]) else {
        return skip::because("knotd is not installed");
    };
    check_reserved_names(&server);
}

#[test]
fn powerdns_keeps_reserved_names() {
    let Some(server) = Server::powerdns(("k", SECRET), &["lab.test"]) else {
        return skip::because("pdns_server is not installed");
    };
    check_reserved_names(&server);
}
