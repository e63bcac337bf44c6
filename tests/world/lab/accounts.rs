//! Tests in which root becomes others: users, and the host's own daemon, which runs as user `peermon`.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use nix::unistd::{chown, getuid};

use super::harness::{Host, Lab};
use super::in_a_lab;
use crate::skip;

/// User `peermon` of the tests; no machine has an account with this number.
pub const USER: u32 = 64_321;

/// As [`in_a_lab`], where root can become somebody else.
pub fn in_a_lab_of_several_users(test: impl FnOnce()) {
    // In a user namespace there are no other users to become.
    let users = fs::read_to_string("/proc/self/uid_map").unwrap();
    if getuid().is_root() && users.split_whitespace().nth(2) != Some("1") {
        in_a_lab(test);
    } else {
        skip::because("only root can become somebody else");
    }
}

/// As [`in_a_lab_of_several_users`], with one host, whose daemon is the host's own and not started yet.
pub fn with_system_daemon(test: impl FnOnce(Lab)) {
    in_a_lab_of_several_users(|| {
        let mut lab = Lab::new(1);
        make_system_daemon(&mut lab[0]);
        test(lab);
    });
}

/// Makes the daemon of `host` the host's own: no `-u`, an `/etc` with user peermon, and a `/run`.
pub fn make_system_daemon(host: &mut Host) {
    host.give_etc(&[
        ("passwd", &format!("root:x:0:0:root:/root:/bin/sh\npeermon:x:{USER}:{USER}::/nonexistent:/bin/false\n")),
        ("group", &format!("root:x:0:\nadm:x:4:root,peermon\npeermon:x:{USER}:\n")),
        ("nsswitch.conf", "passwd: files\n"),
        ("peermon/machines.txt", "# nobody yet\n"),
    ]);
    let run = host.folder.join("system-run");
    fs::create_dir_all(&run).unwrap();
    host.mount(&run, "/run");
    assert_eq!(host.arguments.remove(0), "-u");
    // Whoever it becomes must reach its figures.
    open_to_all(host);
}

/// Every user reaches the folder of `host`.
pub fn open_to_all(host: &Host) {
    for folder in [&host.folder, host.folder.parent().unwrap()] {
        fs::set_permissions(folder, Permissions::from_mode(0o755)).unwrap();
    }
}

/// A file of root that group peermon may read, or not.
pub fn lend(file: &Path, text: &str, mode: u32) {
    fs::write(file, text).unwrap();
    chown(file, Some(0.into()), Some(USER.into())).unwrap();
    fs::set_permissions(file, Permissions::from_mode(mode)).unwrap();
}
