//! The shipped programs, run on the systems that they are built for. `.ci/release` builds them first.

use std::path::PathBuf;
use std::{env, fs};

use crate::guest::Guest;
use crate::install_system::check_contains;
use crate::machine::Machine;
use crate::skip;

pub const GLIBC: &str = "x86_64-unknown-linux-gnu";
pub const MUSL: &str = "x86_64-unknown-linux-musl";

/// The shipped program for `triple`. `None` means that the test is skipped.
pub fn program(triple: &str) -> Option<PathBuf> {
    if !cfg!(target_arch = "x86_64") {
        skip::because("needs an x86_64 machine");
        return None;
    }
    let name = format!("peermon-{}-{}", env!("CARGO_PKG_VERSION"), triple.replace("-unknown", ""));
    let directory = env::var_os("PEERMON_TESTS_PORTABLE").map(PathBuf::from);
    let program = directory.map(|directory| directory.join(name)).filter(|program| program.is_file());
    if program.is_none() {
        skip::because(&format!(".ci/release has not built the program for {triple}"));
    }
    program
}

/// What somebody tries first, each with the program that is there. What `peermon doctor` says.
#[track_caller]
fn check_first_steps(guest: &Guest) -> String {
    guest.said("ln -s peermon /usr/bin/smarterSSH; peermon demo >/tmp/demo 2>&1 &");
    let wait = "for try in $(seq 300); do grep -q Ctrl-C /tmp/demo && break; sleep 0.1; done; cat /tmp/demo";
    let shown = guest.said(wait);
    let socket =
        shown.lines().find(|line| line.contains("export PEERMON_SOCKET=")).unwrap_or_else(|| panic!("{shown}"));
    let asked = |line: &str| guest.said(&format!("{socket}\n{line}"));
    assert_eq!(asked("peermon query --count"), "10\n", "but for a collector and a drained one: {shown}");
    // Which one it is changes with their loads.
    check_contains(&asked("smarterSSH -i"), &["node"]);
    let doctor = guest.shell(&format!("{socket}\npeermon doctor"));
    check_contains(&doctor.stdout, &["ok    daemon ", "ok    metrics "]);
    doctor.stdout
}

#[test]
fn the_glibc_build_runs_in_debian_11() {
    let Some(program) = program(GLIBC) else { return };
    let Some(guest) = Guest::debian_11() else { return };
    guest.bring(&program, "/usr/bin/peermon");
    assert!(!check_first_steps(&guest).contains("musl"));
    // Debian 11 has 2.31; older ones are promised.
    let program = fs::read(program).unwrap();
    let newer = (18..60)
        .map(|minor| format!("GLIBC_2.{minor}\0"))
        .find(|version| program.windows(version.len()).any(|bytes| bytes == version.as_bytes()));
    assert_eq!(newer, None);
}

#[test]
fn the_musl_build_runs_where_there_is_nothing_but_busybox_and_says_what_it_lacks() {
    let Some(program) = program(MUSL) else { return };
    let Some(guest) = Guest::busybox() else { return };
    guest.bring(&program, "/usr/bin/peermon");
    check_contains(&check_first_steps(&guest), &["c-library", "musl build"]);
}

/// A daemon and a client, each in qemu. A demo starts its daemons itself, which takes a kernel that knows such programs.
#[track_caller]
fn check_arm(triple: &str) {
    let Some(program) = program(triple) else { return };
    if skip::without(&["/usr/bin/qemu-aarch64-static", "/usr/aarch64-linux-gnu/lib/ld-linux-aarch64.so.1"]) {
        return;
    }
    let Some(machine) = Machine::new("ada") else { return };
    fs::copy(program, machine.path("/mnt/arm")).unwrap();
    let arm = "qemu-aarch64-static -L /usr/aarch64-linux-gnu /mnt/arm";
    assert_eq!(machine.said(&format!("{arm} --version")), format!("peermon {}\n", env!("CARGO_PKG_VERSION")));
    machine.said(&format!("{arm} keygen /mnt/key && {arm} keygen --check /mnt/key"));
    machine.said(&format!("{arm} daemon --user >/tmp/log 2>&1 &"));
    let ask = format!("for try in $(seq 100); do {arm} query && exit; sleep 0.2; done; cat /tmp/log >&2; exit 1");
    assert_eq!(machine.said(&ask), "ada\n");
    // One that was built for this machine understands it, too.
    assert_eq!(machine.said("/mnt/peermon query"), "ada\n");
}

#[test]
fn the_glibc_build_for_aarch64_runs_in_qemu() {
    check_arm("aarch64-unknown-linux-gnu");
}

#[test]
fn the_musl_build_for_aarch64_runs_in_qemu() {
    check_arm("aarch64-unknown-linux-musl");
}
