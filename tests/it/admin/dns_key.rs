//! The advice of `dns-update` for a key file that others can read.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use nix::unistd::geteuid;

use crate::command::{Outcome, Sandbox, check_failure};

const KEY: &str = "hmac-sha256:k:c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0MTI=\n";

fn write_shared_key(sandbox: &Sandbox, name: &str) -> PathBuf {
    let path = sandbox.home.path().join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(&path, KEY).unwrap();
    fs::set_permissions(&path, Permissions::from_mode(0o640)).unwrap();
    path
}

/// No daemon runs, so an accepted key leads to exit status 3.
fn update(sandbox: &Sandbox, option: &str) -> Outcome {
    sandbox.run(&format!("dns-update --zone lab.test --server 127.0.0.1 {option}"))
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

/// Root's file may be the name server's. `tests/world/key_advice` covers an ordinary user who is given that file.
#[test]
fn own_key_is_copied_only_by_root() {
    let sandbox = Sandbox::new();
    let original = write_shared_key(&sandbox, "bind/peermon.key");
    if !geteuid().is_root() {
        return check_failure(&update(&sandbox, "--key-file bind/peermon.key"), 2, "other users", "chmod 600 ");
    }

    // The second copy must not replace the first.
    for copy in ["dns.key", "dns2.key"] {
        let outcome = update(&sandbox, "--key-file bind/peermon.key");
        check_failure(&outcome, 2, "accessible to other users", "--key-file or dns.key_file");
        let command = outcome.stderr.split_once("private copy: ").unwrap().1.split_once(';').unwrap().0;
        assert!(sandbox.program("sh", "-c").arg(command).status().unwrap().success(), "{command}");

        assert_eq!(mode(&original), 0o640);
        let outcome = update(&sandbox, &format!("--key-file .config/peermon/{copy}"));
        assert_eq!(outcome.code, Some(3), "{outcome:?}");
    }
}

#[test]
fn own_copy_is_repaired() {
    let sandbox = Sandbox::new();
    for name in [".config/peermon/dns.key", "etc/peermon/dns.key", "etc/peermon/keys/dns.key"] {
        let path = write_shared_key(&sandbox, name);
        let outcome = update(&sandbox, &format!("--key-file {}", path.display()));
        check_failure(&outcome, 2, "accessible to other users", "chmod 600 ");
    }
}

#[test]
fn session_key_is_left_alone() {
    let sandbox = Sandbox::new();
    write_shared_key(&sandbox, "named/session.key");
    check_failure(&update(&sandbox, "--local-key=named/session.key"), 2, "accessible to other users", "BIND's user");
}
