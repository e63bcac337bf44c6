//! The free space that a daemon reports for real file systems at `/tmp`.

use crate::machine::Machine;

const SCRIPT: &str = r#"
has_row() { [ "$(/mnt/peermon query --fields cores,tmp_free_bytes --output csv | sed -n '2s/.*,/free=/p')" = "free=$1" ]; }

# A running daemon reads the free space only once a minute.
new_daemon_reports() {
    /mnt/peermon daemon --user --detach --interval 1
    sleep 2
    eventually has_row "$1"
    /mnt/peermon daemon --user --stop
}

export XDG_RUNTIME_DIR=/run/own
mkdir -m 700 $XDG_RUNTIME_DIR
mount -t tmpfs -o size=100m,nr_inodes=200 tmpfs /tmp
new_daemon_reports $((100 << 20))

touch /tmp/{1..190}
new_daemon_reports 0

mount -t ramfs ramfs /tmp
new_daemon_reports ''
"#;

#[test]
fn tmp_needs_inodes_and_a_size() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    machine.run_hosts_script(SCRIPT);
}
