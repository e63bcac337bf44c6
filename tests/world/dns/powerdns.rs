//! PowerDNS 4.7, which signs no error.

use std::time::{Duration, Instant};

use super::server::Server;
use super::{SECRET, Updater, check_life, key_block, lab};
use crate::command::check_failure;
use crate::skip;

#[test]
fn powerdnss_key_leads_from_nothing_to_the_best_hosts_and_what_it_refuses_without_a_signature_is_told_at_once() {
    let Some(server) = Server::powerdns(("peermon-key", SECRET), &["lab.test", "closed.test"]) else {
        return skip::because("no pdns_server here");
    };
    let updater = Updater::knowing(lab());
    // As `pdnsutil list-tsig-keys` prints it.
    let key = updater.private_file("line", &format!("peermon-key. hmac-sha256. {SECRET}\n"));
    check_life(&server, &updater, "lab.test", &format!("--key-file {}", key.display()));

    let wrong = updater.private_file("wrong", &key_block("peermon-key", "hmac-sha256", &SECRET.replace('c', "d")));
    let unknown = updater.key("unknown", "hmac-sha256", SECRET);
    let unsigned = "returned NOTAUTH without a signature";
    for (zone, arguments, what, hint) in [
        ("lab.test", format!("--key-file {}", wrong.display()), unsigned, "same key name and secret"),
        ("lab.test", format!("--key-file {}", unknown.display()), unsigned, "same key name and secret"),
        ("lab.test", String::new(), "rejected the request (REFUSED)", "--key-file"),
        ("closed.test", format!("--key-file {}", unknown.display()), unsigned, "same key name and secret"),
        ("none.test", format!("--key-file {}", key.display()), "rejected the request (REFUSED)", ""),
    ] {
        let before = server.records("lab.test");
        updater.now_knowing(lab().split_off(5));
        let begin = Instant::now();
        let outcome = updater.run(&format!("--zone {zone} --server {} --timeout 30 {arguments}", server.address()));
        check_failure(&outcome, 6, what, hint);
        assert!(begin.elapsed() < Duration::from_secs(10), "{:?}", begin.elapsed());
        assert_eq!(server.records("lab.test"), before, "{zone} {arguments}");
    }
}
