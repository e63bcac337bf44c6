//! Helpers for tests that switch from root to other users. The system daemon runs as user `peermon`.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use nix::unistd::{chown, getuid};

use super::harness::{Host, Lab};
use super::in_lab;
use crate::skip;

/// The UID of user `peermon` in the tests. No real account uses it.
pub const PEERMON_UID: u32 = 64_321;

/// Like [`in_lab`], but skips the test unless root can switch users.
pub fn in_multi_user_lab(test: impl FnOnce()) {
    // A user namespace with a single mapping has no other users to switch to.
    let uid_map = fs::read_to_string("/proc/self/uid_map").unwrap();
    if getuid().is_root() && uid_map.split_whitespace().nth(2) != Some("1") {
        in_lab(test);
    } else {
        skip::because("only root can switch users");
    }
}

/// Like [`in_multi_user_lab`], with one host whose system daemon has not been started.
pub fn with_system_daemon(test: impl FnOnce(Lab)) {
    in_multi_user_lab(|| {
        let mut lab = Lab::new(1);
        make_system_daemon(&mut lab[0]);
        test(lab);
    });
}

/// Configures `host` to run a system daemon: no `-u`, an `/etc` with user peermon, and a private `/run`.
pub fn make_system_daemon(host: &mut Host) {
    host.mount_etc(&[
        (
            "passwd",
            &format!("root:x:0:0:root:/root:/bin/sh\npeermon:x:{PEERMON_UID}:{PEERMON_UID}::/nonexistent:/bin/false\n"),
        ),
        ("group", &format!("root:x:0:\nadm:x:4:root,peermon\npeermon:x:{PEERMON_UID}:\n")),
        ("nsswitch.conf", "passwd: files\n"),
        ("peermon/machines.txt", "# nobody yet\n"),
        ("peermon/peermon.toml", "[gossip]\nrequire_key = false\n"),
    ]);
    let run_dir = host.dir.join("system-run");
    fs::create_dir_all(&run_dir).unwrap();
    host.mount(&run_dir, "/run");
    assert_eq!(host.arguments.remove(0), "-u");
    // The daemon must still be able to read its metrics after dropping root.
    make_world_accessible(host);
}

/// Makes the directory of `host` accessible to all users.
pub fn make_world_accessible(host: &Host) {
    for dir in [&host.dir, host.dir.parent().unwrap()] {
        fs::set_permissions(dir, Permissions::from_mode(0o755)).unwrap();
    }
}

/// Writes a file owned by root and group peermon, with this mode.
pub fn write_group_file(file: &Path, text: &str, mode: u32) {
    fs::write(file, text).unwrap();
    chown(file, Some(0.into()), Some(PEERMON_UID.into())).unwrap();
    fs::set_permissions(file, Permissions::from_mode(mode)).unwrap();
}
