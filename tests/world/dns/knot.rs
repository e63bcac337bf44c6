//! Knot DNS 3.2.

use super::server::Server;
use super::{SECRET, Updater, addresses, check_changed, key_block, lab_hosts};
use crate::command::check_failure;
use crate::skip;

/// Starts Knot with the packaged knot.conf and a zone that refuses updates. `None` if Knot is not installed.
fn start_knot() -> Option<Server> {
    let key = format!("key:\n  - id: peermon-key\n    algorithm: hmac-sha256\n    secret: {SECRET}\n");
    let configuration = include_str!("../../../packaging/dns/knot.conf")
        .replace("include: /etc/knot/peermon.key\n", &key)
        .replace("/var/lib/knot", "{D}")
        .replace("acl:\n  - id", "acl:\n  - id: transfers\n    action: transfer\n    address: 127.0.0.1\n  - id")
        .replace("acl: peermon", "acl: [peermon, transfers]");
    let closed_zone = "  - domain: closed.test\n    file: {D}/closed.test.db\n    acl: transfers\n";
    Server::knot(&format!("{configuration}{closed_zone}"), &["cs.example.edu", "closed.test"])
}

#[test]
fn packaged_config_allows_only_authorized_updates() {
    let Some(mut server) = start_knot() else { return skip::because("knotd is not installed") };
    let updater = Updater::with_hosts(lab_hosts());
    let key = updater.write_private_file("line", &format!("hmac-sha256:peermon-key:{SECRET}"));
    let key_args = format!("--key-file {}", key.display());
    super::check_update_cycle(&server, &updater, "cs.example.edu", &key_args);
    super::check_order_varies(&server, "cs.example.edu");

    let wrong_key =
        updater.write_private_file("wrong", &key_block("peermon-key", "hmac-sha256", &SECRET.replace('c', "d")));
    let unknown_key = updater.write_key("unknown", "hmac-sha256", SECRET);
    let run = |arguments: &str| updater.run(&format!("--server {} {arguments}", server.address()));
    for (zone, arguments, message) in [
        ("cs.example.edu", format!("--key-file {}", wrong_key.display()), "(BADSIG)"),
        ("cs.example.edu", format!("--key-file {}", unknown_key.display()), "(BADKEY)"),
        ("cs.example.edu", String::new(), "cs.example.edu (NOTAUTH)"),
        ("cs.example.edu", format!("--name other {key_args}"), "(BADKEY)"),
        ("closed.test", String::new(), "closed.test (NOTAUTH)"),
    ] {
        let before = server.records(zone);
        updater.set_hosts(lab_hosts().split_off(5));
        check_failure(&run(&format!("--zone {zone} {arguments}")), 6, message, "");
        assert_eq!(server.records(zone), before, "{zone} {arguments}");
    }

    server.kill();
    let outcome = updater.run(&format!("--server {} --zone cs.example.edu {key_args} --timeout 3", server.address()));
    check_failure(&outcome, 7, "no answer from 127.0.0.1", "");
    server.launch();
    assert_eq!(server.record_set("peermon.cs.example.edu A"), addresses(&[1, 3, 4]));
    let outcome = updater.run(&format!("--server {} --zone cs.example.edu {key_args} -n 2", server.address()));
    check_changed(&outcome, "added 10.0.0.6 (node6), 10.0.0.7 (node7); removed 10.0.0.1");
}
