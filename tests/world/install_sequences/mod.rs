//! Sequences of installations, upgrades, removals and reboots, with a check of the host after each step.
//!
//! `PEERMON_SEQUENCES='deb remove install,prefix purge'` runs only those sequences.

use std::env;
use std::fs;
use std::path::Path;
use std::process::Command;

use crate::command::Outcome;
use crate::machine::{HOSTS_SCRIPT, Machine};
use crate::skip;

fn copy_into(machine: &Machine, source: &Path, target: &str) {
    assert!(Command::new("cp").arg("-R").arg(source).arg(machine.path(target)).status().unwrap().success());
}

fn check_sequences(init: &str) {
    if skip::unless_root("boots a container") || skip::unless_installed(&["/usr/bin/systemd-nspawn", "/usr/bin/dpkg"]) {
        return;
    }
    let Some(machine) = Machine::new("box") else { return };
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests");
    let commit = fs::read_to_string(tests.join("compat/last-release")).unwrap();

    // Both tests need the release, and only one may build it.
    let builder = tests.join("compat/build-release");
    let build: Outcome = Command::new("flock").args([&builder, &builder]).arg(commit.trim()).output().unwrap().into();
    assert_eq!(build.code, Some(0), "{build:?}");
    copy_into(&machine, Path::new(build.stdout.trim_end()).parent().unwrap(), "/mnt/previous");
    copy_into(&machine, &tests.join("world/install_sequences"), "/mnt/sequences");

    let script = format!("{HOSTS_SCRIPT}\n. /mnt/sequences/sequences.bash");
    let selection = env::var("PEERMON_SEQUENCES").unwrap_or_default();
    assert!(machine.command("bash").args(["-c", &script, "bash", init, &selection]).status().unwrap().success());
}

#[test]
fn with_systemd() {
    check_sequences("systemd");
}

#[test]
fn without_systemd() {
    check_sequences("sysv");
}
