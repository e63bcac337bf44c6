//! Follows docs/teaching-lab.md with real Ansible, on hosts that boot systemd. The scripts are the functions of
//! `scenarios.bash`.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::command::Outcome;
use crate::container::CGROUPS_SCRIPT;
use crate::machine::Machine;
use crate::skip;

const PROGRAMS: &[&str] = &[
    "/usr/bin/ansible-playbook",
    "/usr/bin/curl",
    "/usr/bin/dig",
    "/usr/bin/dpkg-deb",
    "/usr/bin/openssl",
    "/usr/bin/sudo",
    "/usr/bin/systemd-nspawn",
    "/usr/sbin/named",
    "/usr/sbin/sshd",
];

fn create_machine() -> Option<Machine> {
    if skip::unless_root("boots containers") || skip::unless_installed(PROGRAMS) {
        return None;
    }
    Machine::new("switch")
}

/// Copies the last release's program and source to /mnt/previous.
fn add_previous_release(machine: &Machine) {
    let compat_dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/compat");
    let commit = fs::read_to_string(compat_dir.join("last-release")).unwrap();
    let built: Outcome = Command::new(compat_dir.join("build-release")).arg(commit.trim()).output().unwrap().into();
    assert_eq!(built.code, Some(0), "{built:?}");

    let release_dir = Path::new(built.stdout.trim_end()).parent().unwrap();
    let status = Command::new("cp").arg("-R").arg(release_dir).arg(machine.path("/mnt/previous")).status().unwrap();
    assert!(status.success());
}

#[track_caller]
fn run(machine: &Machine, scenario: &str) {
    for name in ["lab.bash", "scenarios.bash"] {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/world/teaching_lab").join(name);
        fs::copy(script, machine.path("/mnt").join(name)).unwrap();
    }
    machine.run_hosts_script(&format!("{CGROUPS_SCRIPT}. /mnt/lab.bash; . /mnt/scenarios.bash; {scenario}"));
}

#[test]
fn guide_works_as_written() {
    let Some(machine) = create_machine() else { return };
    add_previous_release(&machine);
    run(&machine, "guide_works_as_written");
}

#[test]
fn role_recovers_from_mistakes() {
    let Some(machine) = create_machine() else { return };
    run(&machine, "role_recovers_from_mistakes");
}
