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
pub fn shipped_executable(triple: &str) -> Option<PathBuf> {
    if !cfg!(target_arch = "x86_64") {
        skip::because("needs an x86_64 machine");
        return None;
    }
    let name = format!("peermon-{}-{}", env!("CARGO_PKG_VERSION"), triple.replace("-unknown", ""));
    let directory = env::var_os("PEERMON_TESTS_PORTABLE").map(PathBuf::from);
    let executable = directory.map(|directory| directory.join(name)).filter(|executable| executable.is_file());
    if executable.is_none() {
        skip::because(&format!(".ci/release has not built the program for {triple}"));
    }
    executable
}

/// Runs the commands that a new user tries first. Returns the output of `peermon doctor`.
#[track_caller]
fn check_first_steps(guest: &Guest) -> String {
    guest.run("ln -s peermon /usr/bin/smarterSSH; peermon demo >/tmp/demo 2>&1 &");
    let wait = "for try in $(seq 300); do grep -q Ctrl-C /tmp/demo && break; sleep 0.1; done; cat /tmp/demo";
    let demo_output = guest.run(wait);
    let export_socket = demo_output
        .lines()
        .find(|line| line.contains("export PEERMON_SOCKET="))
        .unwrap_or_else(|| panic!("{demo_output}"));
    let run_in_demo = |line: &str| guest.run(&format!("{export_socket}\n{line}"));
    assert_eq!(
        run_in_demo("peermon query --count"),
        "10\n",
        "all hosts except a collector and a drained one: {demo_output}"
    );
    // The best host changes with the simulated loads.
    check_contains(&run_in_demo("smarterSSH -i"), &["node"]);
    let doctor = guest.shell(&format!("{export_socket}\npeermon doctor"));
    for check in ["daemon", "metrics"] {
        let has_passed = |line: &str| line.split_whitespace().take(2).eq(["ok", check]);
        assert!(doctor.stdout.lines().any(has_passed), "{check}: {}", doctor.stdout);
    }
    doctor.stdout
}

#[test]
fn glibc_build_runs_on_debian_11() {
    let Some(executable) = shipped_executable(GLIBC) else { return };
    let Some(guest) = Guest::debian_11() else { return };
    guest.copy_in(&executable, "/usr/bin/peermon");
    assert!(!check_first_steps(&guest).contains("musl"));
    // Debian 11 has glibc 2.31, but the build must work with 2.17.
    let executable = fs::read(executable).unwrap();
    let newer_symbol_version = (18..60)
        .map(|minor| format!("GLIBC_2.{minor}\0"))
        .find(|version| executable.windows(version.len()).any(|bytes| bytes == version.as_bytes()));
    assert_eq!(newer_symbol_version, None);
}

#[test]
fn musl_build_runs_on_busybox() {
    let Some(executable) = shipped_executable(MUSL) else { return };
    let Some(guest) = Guest::busybox() else { return };
    guest.copy_in(&executable, "/usr/bin/peermon");
    check_contains(&check_first_steps(&guest), &["c-library", "musl build"]);
}

/// Runs a daemon and a client in qemu. A demo would need binfmt support in the kernel to start its own daemons.
#[track_caller]
fn check_runs_in_qemu(triple: &str) {
    let Some(executable) = shipped_executable(triple) else { return };
    if skip::unless_installed(&["/usr/bin/qemu-aarch64-static", "/usr/aarch64-linux-gnu/lib/ld-linux-aarch64.so.1"]) {
        return;
    }
    let Some(machine) = Machine::new("ada") else { return };
    fs::copy(executable, machine.path("/mnt/arm")).unwrap();
    let qemu_command = "qemu-aarch64-static -L /usr/aarch64-linux-gnu /mnt/arm";
    assert_eq!(machine.stdout_of(&format!("{qemu_command} -v")), format!("peermon {}\n", env!("CARGO_PKG_VERSION")));
    machine.stdout_of(&format!("{qemu_command} keygen /mnt/key && {qemu_command} keygen --check /mnt/key"));
    machine.stdout_of(&format!("{qemu_command} daemon --user >/tmp/log 2>&1 &"));
    let query_script =
        format!("for try in $(seq 100); do {qemu_command} query && exit; sleep 0.2; done; cat /tmp/log >&2; exit 1");
    assert_eq!(machine.stdout_of(&query_script), "ada\n");
    // A native client can query the emulated daemon too.
    assert_eq!(machine.stdout_of("/mnt/peermon query"), "ada\n");
}

#[test]
fn aarch64_glibc_build_runs_in_qemu() {
    check_runs_in_qemu("aarch64-unknown-linux-gnu");
}

#[test]
fn aarch64_musl_build_runs_in_qemu() {
    check_runs_in_qemu("aarch64-unknown-linux-musl");
}
