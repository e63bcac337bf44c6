//! Follows the README's "One name for the lab" on hosts that boot systemd, with real logind, BIND, cron, sshd and tmux.

use crate::container::CGROUPS_SCRIPT;
use crate::machine::Machine;
use crate::skip;

const PROGRAMS: &[&str] = &[
    "/usr/bin/dig",
    "/usr/bin/openssl",
    "/usr/bin/sudo",
    "/usr/bin/systemd-nspawn",
    "/usr/bin/tmux",
    "/usr/sbin/cron",
    "/usr/sbin/named",
    "/usr/sbin/sshd",
];

#[test]
fn student_returns_to_tmux() {
    if skip::unless_root("boots containers") || skip::unless_installed(PROGRAMS) {
        return;
    }
    let Some(machine) = Machine::new("switch") else { return };
    let scripts = [CGROUPS_SCRIPT, include_str!("../teaching_lab/lab.bash"), include_str!("walk_through.bash")];
    machine.run_hosts_script(&scripts.concat());
}

/// `dns::campus` runs the same script with the system's ssh.
#[test]
fn host_keys_work_with_current_openssh() {
    const PREFIX: &str = "/var/cache/peermon-tests/openssh";
    if !skip::unless_installed(&[&format!("{PREFIX}/installed")]) {
        // This ssh would warn about the fast key exchange that the lab's sshds use by default.
        let setup = format!("SSHD=(/usr/sbin/sshd); ln -s {PREFIX}/bin/ssh{{,-keyscan}} /mnt/stand-ins");
        crate::jobs::lab::run(&format!("{setup}\n{}", include_str!("../dns/host_keys.bash")));
    }
}
