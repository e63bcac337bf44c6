//! PowerDNS 4.7, which does not sign error responses.

use std::time::{Duration, Instant};

use super::server::Server;
use super::{SECRET, Updater, check_update_cycle, key_block, lab_hosts};
use crate::command::check_failure;
use crate::skip;

#[test]
fn powerdns_updates_succeed_and_rejections_fail_quickly() {
    let Some(server) = Server::powerdns(("peermon-key", SECRET), &["lab.test", "closed.test"]) else {
        return skip::because("pdns_server is not installed");
    };
    let updater = Updater::with_hosts(lab_hosts());
    // The format that `pdnsutil list-tsig-keys` prints.
    let key = updater.write_private_file("line", &format!("peermon-key. hmac-sha256. {SECRET}\n"));
    check_update_cycle(&server, &updater, "lab.test", &format!("--key-file {}", key.display()));
    super::check_order_varies(&server, "lab.test");

    let wrong_key =
        updater.write_private_file("wrong", &key_block("peermon-key", "hmac-sha256", &SECRET.replace('c', "d")));
    let unknown_key = updater.write_key("unknown", "hmac-sha256", SECRET);
    let unsigned_error = "returned NOTAUTH without a signature";
    for (zone, arguments, message, hint) in [
        ("lab.test", format!("--key-file {}", wrong_key.display()), unsigned_error, "same key name and secret"),
        ("lab.test", format!("--key-file {}", unknown_key.display()), unsigned_error, "same key name and secret"),
        ("lab.test", String::new(), "rejected the request (REFUSED)", "--key-file"),
        ("closed.test", format!("--key-file {}", unknown_key.display()), unsigned_error, "same key name and secret"),
        ("none.test", format!("--key-file {}", key.display()), "rejected the request (REFUSED)", ""),
    ] {
        let before = server.records("lab.test");
        updater.set_hosts(lab_hosts().split_off(5));
        let start = Instant::now();
        let outcome = updater.run(&format!("--zone {zone} --server {} --timeout 30 {arguments}", server.address()));
        check_failure(&outcome, 6, message, hint);
        assert!(start.elapsed() < Duration::from_secs(10), "{:?}", start.elapsed());
        assert_eq!(server.records("lab.test"), before, "{zone} {arguments}");
    }
}
