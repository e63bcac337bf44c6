//! A test that writes to a system directory by mistake cannot change the real machine.

use std::fs;
use std::path::Path;

use crate::machine::Machine;

#[track_caller]
fn check_writes_stay_inside(machine: &Machine) {
    let system_dirs = ["/", "/etc", "/usr", "/var/lib", "/var/tmp", "/dev/shm", "/tmp", "/root", "/home", "/opt"];
    let mut changed = Vec::new();
    for dir in system_dirs.into_iter().chain([env!("CARGO_MANIFEST_DIR")]) {
        let file = Path::new(dir).join(format!("peermon-isolation-test-{}", machine.pid()));
        machine.command("touch").arg(&file).output().unwrap();
        if fs::remove_file(file).is_ok() {
            changed.push(dir);
        }
    }
    assert!(changed.is_empty(), "the test changed {changed:?} on the real machine");

    machine.stdout_of("touch /tmp/file /var/tmp/file /dev/shm/file /run/file /mnt/file");
}

#[test]
fn user_machine_keeps_its_writes() {
    let Some(machine) = Machine::new("box") else { return };
    check_writes_stay_inside(&machine);
}

#[test]
fn admin_machine_keeps_its_writes() {
    let Some(machine) = Machine::new_for_admin("box") else { return };
    check_writes_stay_inside(&machine);
    machine.stdout_of("touch /etc/file /usr/file /var/lib/file");
}
