//! Invalid input produces two lines on stderr, nothing on stdout and an exit code, and sends no update.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown, symlink};

use nix::unistd::getuid;

use crate::command::{Sandbox, check_failure};
use crate::support::dns_update::{SECRET, Updater, key_block, lab_hosts};
use crate::support::fake_name_server::{Behavior, FakeServer};

/// Checks that a run against a correct server fails with this message and sends no update.
#[track_caller]
fn check_rejected(updater: &Updater, arguments: &str, code: i32, message: &str, hint: &str) {
    let server = FakeServer::start(Behavior::correct());
    let outcome = updater.run(&format!("--server {} --timeout 10 {arguments}", server.address));
    check_failure(&outcome, code, message, hint);
    assert_eq!(server.request_counts().1, 0, "{arguments}");
}

#[test]
fn missing_or_invalid_zone_is_rejected() {
    let updater = Updater::with_hosts(lab_hosts());
    check_rejected(&updater, "", 2, "--zone is missing", "zone under [dns] in peermon.toml");
    for zone in ["a..b", "ä.test", "*.test", "a/b", &"a".repeat(64), &["a"; 200].join(".")] {
        check_rejected(&updater, &format!("--zone={zone}"), 2, "a DNS name", "--help");
    }
    check_rejected(&updater, "--zone", 2, "a value is missing after --zone", "--help");
    let sandbox = updater.sandbox.with_settings("[dns]\nzone = \"a b\"\n");
    let updater = Updater { sandbox, ..Updater::with_hosts(lab_hosts()) };
    check_rejected(&updater, "", 2, "[dns] zone: 'a b' is not a DNS name", "peermon.toml");
}

#[test]
fn out_of_range_numbers_are_rejected() {
    let updater = Updater::with_hosts(lab_hosts());
    for (arguments, message) in [
        ("--n 0", "'0' is not a positive integer"),
        ("-n -1", "'-1' is not a positive integer"),
        ("--num 1.5", "'1.5' is not a positive integer"),
        ("-n 501", "-n: too many hosts: 501 (maximum 500)"),
        ("--ttl 86401", "'86401' is not a time to live in seconds (0 to 86400)"),
        ("--ttl 25h", "'25h' is not a time to live"),
        ("--hysteresis -5", "'-5' is not a percentage"),
        ("--min 0", "'0' is not a positive integer"),
        ("--family 5", "invalid value '5' for --family"),
        ("--only-network 10.0.0.0/33", "is neither an address, a prefix"),
    ] {
        check_rejected(&updater, &format!("--zone lab.test {arguments}"), 2, message, "");
    }
    let server = FakeServer::start(Behavior::correct());
    for (arguments, message) in [("--timeout 0", "'0' is not a timeout"), ("--timeout 61", "between 0.1 and 60")] {
        let outcome = updater.run(&format!("--zone lab.test --server {} {arguments}", server.address));
        check_failure(&outcome, 2, message, "");
    }
    assert_eq!(server.request_counts(), (0, 0));
}

#[test]
fn invalid_record_names_are_rejected() {
    let updater = Updater::with_hosts(lab_hosts());
    let check_name = |check_name: &str, message: &str, hint: &str| {
        check_rejected(&updater, &format!("--zone lab.test --name {check_name}"), 2, message, hint);
    };
    check_name("www.example.org", "--name: 'www.example.org' is not in the zone lab.test", "a full name in the zone");
    check_name("peermon.", "--name: 'peermon.' is not in the zone lab.test", "a full name in the zone");
    check_name("@", "--name: '@' is the apex of the zone lab.test", "a name inside the zone");
    check_name("lab.test", "--name: 'lab.test' is the apex of the zone lab.test", "a name inside the zone");
    check_name(&"a".repeat(300), "a label has at most 63 characters", "label");
    check_name("*", "--name: '*' is not a DNS name", "label");
}

#[test]
fn weak_or_invalid_keys_are_rejected() {
    let updater = Updater::with_hosts(lab_hosts());
    let check_key = |text: &str, message: &str, hint: &str| {
        let path = updater.write_private_file("key", text);
        check_rejected(&updater, &format!("--zone lab.test --key-file {}", path.display()), 2, message, hint);
    };
    let keygen_hint = "tsig-keygen -a hmac-sha256";
    check_key(&key_block("k", "hmac-sha1", SECRET), "uses hmac-sha1, which is too weak", keygen_hint);
    check_key(&key_block("k", "hmac-md5", SECRET), "uses hmac-md5, which is too weak", keygen_hint);
    check_key(&key_block("k", "hmac-sha42", SECRET), "uses the unknown algorithm 'hmac-sha42'", keygen_hint);
    check_key(&format!("k:{SECRET}"), "neither a key block", keygen_hint);
    check_key("", "neither a key block", keygen_hint);

    // A secret that is passed in place of a file name must not appear in the log.
    let secret = format!("hmac-sha256:k:{SECRET}");
    let server = FakeServer::start(Behavior::correct());
    let outcome = updater.run(&format!("--zone lab.test --server {} --key-file {secret}", server.address));
    check_failure(&outcome, 2, "--key-file takes the name of a file, not the key", "only you can read");
    assert!(!outcome.stderr.contains(&SECRET[..8]), "{outcome:?}");
    for arguments in ["--key-file a --local-key", "--local-key=a --key-file b"] {
        check_rejected(&updater, &format!("--zone lab.test {arguments}"), 2, "cannot be used with", "");
    }
}

#[test]
fn missing_or_insecure_key_files_are_rejected() {
    let updater = Updater::with_hosts(lab_hosts());
    let home = updater.sandbox.home.path().to_owned();
    let check_key_file = |path: &str, message: &str, hint: &str| {
        check_rejected(&updater, &format!("--zone lab.test --key-file {path}"), 2, message, hint);
    };
    check_key_file("none.key", "key file none.key does not exist", "tsig-keygen");
    check_key_file(home.to_str().unwrap(), "is not a regular file", "mode 0600");
    let path = updater.write_key("k", "hmac-sha256", SECRET);
    // Root's file may be the name server's, so root is advised to copy it.
    let advice = if getuid().is_root() { "install -m 600 " } else { "chmod 600 k.key" };
    for mode in [0o644, 0o640, 0o604] {
        fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
        check_key_file("k.key", "is accessible to other users", advice);
    }
    symlink(&path, home.join("link")).unwrap();
    check_key_file("link", "is a symbolic link", "the link's target");
    if getuid().is_root() {
        fs::set_permissions(&path, Permissions::from_mode(0o600)).unwrap();
        chown(&path, Some(12_345), None).unwrap();
        check_key_file("k.key", "belongs to user 12345", "install -m 600 ");
    }
    let missing_key_args = "--zone lab.test --local-key=no/session.key";
    check_rejected(&updater, missing_key_args, 2, "key file no/session.key does not exist", "update-policy local");
}

#[test]
fn sends_no_dns_query_without_daemon() {
    let server = FakeServer::start(Behavior::correct());
    let sandbox = Sandbox::new();
    let outcome = sandbox.run(&format!("dns-update --zone lab.test --server {} --socket none.sock", server.address));
    check_failure(&outcome, 3, "no daemon answers", "remove --socket");
    assert_eq!(server.request_counts(), (0, 0));
}
