//! The disk check on real ext4 file systems.

use crate::command::{Outcome, Sandbox, binary};
use crate::skip;

/// With the argument `service`, the daemon sees every mount as read-only, as under `ProtectSystem=strict`.
const SCRIPT: &str = r#"
ip link set lo up
for disk in broken archive; do
    mkdir $disk
    truncate -s 32M $disk.img
    mkfs.ext4 -q $disk.img
done
mount -o loop,errors=remount-ro broken.img broken
mount -o loop,ro archive.img archive
[ "$1" != service ] || mount -o remount,bind,ro broken

mkdir -p .config/peermon run
printf '%s\n' '[sense]' "checks.disk = 'drain'" "checks.readonly = 'drain'" \
    "paths.broken = '$PWD/broken'" "paths.archive = '$PWD/archive'" >.config/peermon/peermon.toml
"$0" daemon --user --interface lo --interval 1 &>daemon.log &
daemon=$!
trap 'kill $daemon; wait' EXIT

echo test >"/sys/fs/ext4/$(basename "$(findmnt -n -o SOURCE broken)")/trigger_fs_error"
until "$0" query --output nagios --checks | grep broken; do
    [ $SECONDS -lt 90 ]
    sleep 1
done
"$0" query --count
"#;

#[test]
fn error_warns_without_draining() {
    if skip::unless_root("mounts file systems") || skip::unless_installed(&["/sbin/mkfs.ext4"]) {
        return;
    }

    for place in ["login", "service"] {
        let sandbox = Sandbox::new();
        let mut command = sandbox.program("unshare", "--mount --net bash -ec");
        command.arg(SCRIPT).arg(binary()).arg(place).env_remove("PEERMON_CLIENT_PORT");
        let Outcome { stdout, .. } = Outcome::from(command.output().unwrap()).expect_success();

        assert!(stdout.contains("WARNING") && stdout.contains("broken is read-only"), "{place}: {stdout}");
        assert!(!stdout.contains("archive") && stdout.ends_with("\n1\n"), "{place}: {stdout}");
    }
}
