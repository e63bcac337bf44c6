//! Invalid input whose test needs another user or the real resolver.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use super::{SECRET, Updater, key_block, lab_hosts};
use crate::command::{Sandbox, check_failure};

/// Runs as another user, because root can read every file.
#[test]
fn unreadable_key_file_is_rejected() {
    if crate::skip::unless_root("can switch users") {
        return;
    }
    let sandbox = Sandbox::new();
    let key = sandbox.home.path().join("k.key");
    fs::write(&key, key_block("k", "hmac-sha256", SECRET)).unwrap();
    fs::set_permissions(&key, Permissions::from_mode(0o600)).unwrap();
    fs::set_permissions(sandbox.home.path(), Permissions::from_mode(0o755)).unwrap();
    let mut command = sandbox.program("setpriv", "--reuid 12345 --regid 12345 --clear-groups --");
    command.arg(crate::command::binary()).args(["dns-update", "--zone", "lab.test", "--key-file"]).arg(&key);
    let outcome = command.output().unwrap().into();
    check_failure(&outcome, 2, "cannot read", "sudo install -o 12345 -m 600 ");
}

#[test]
fn unreachable_and_invalid_servers_have_distinct_errors() {
    let updater = Updater::with_hosts(lab_hosts());
    let check_server = |server: &str, code: i32, message: &str, hint: &str| {
        let outcome = updater.run(&format!("--zone lab.test --timeout 1.5 --server {server}"));
        check_failure(&outcome, code, message, hint);
    };
    check_server("127.0.0.1:9", 7, "no answer from 127.0.0.1:9 (Connection refused", "primary server is running");
    check_server(
        "no-such-host.invalid",
        7,
        "the server's name 'no-such-host.invalid' does not resolve",
        "an IP address",
    );
    check_server("127.0.0.1:x", 2, "--server: 'x' is not a port", "127.0.0.1");
    check_server("-x", 2, "", "");
    check_server("a..b/c", 2, "--server: 'a..b/c' is neither an address nor a host name", "127.0.0.1");
}
