//! `install.sh` in unsuitable environments. Each problem gets one error line and a hint, and nothing is changed.

use std::fs;

use crate::command::Outcome;
use crate::install_system::{INSTALL_DIRS, check_contains};
use crate::machine::{Machine, SOURCE};

/// The entry of an installed package in dpkg's database.
const PACKAGE_STATUS: &str =
    "Package: peermon\nStatus: install ok installed\nMaintainer: x\nArchitecture: all\nVersion: 1.1\nDescription: x\n";

/// Runs install.sh after `setup_script` and checks that it prints `message` and `hint` and changes nothing.
#[track_caller]
fn check_install_fails(machine: &Machine, setup_script: &str, arguments: &str, code: i32, message: &str, hint: &str) {
    check_command_fails(
        machine,
        setup_script,
        &format!("PEERMON_BINARY=/mnt/peermon dash '{SOURCE}/install.sh' {arguments}"),
        code,
        message,
        hint,
    );
}

#[track_caller]
fn check_command_fails(machine: &Machine, setup_script: &str, line: &str, code: i32, message: &str, hint: &str) {
    machine.stdout_of(setup_script);
    let snapshot_before = machine.snapshot(INSTALL_DIRS);
    let Outcome { stdout, stderr, code: actual_code } = machine.shell(line);
    let lines: Vec<&str> = stderr.lines().collect();
    assert!(lines.len() == 2 && lines[0].starts_with("install.sh: ") && lines[1].starts_with("hint: "), "{stderr}");
    assert!(lines[0].contains(message), "expected '{message}': {stderr}");
    assert!(lines[1].contains(hint), "expected '{hint}': {stderr}");
    assert_eq!((stdout.as_str(), actual_code), ("", Some(code)), "{stderr}");
    assert_eq!(machine.snapshot(INSTALL_DIRS), snapshot_before);
    assert_ne!(machine.shell("id peermon").code, Some(0), "no user must be created");
}

/// Returns a command that runs install.sh with only these stubs and the basic shell tools in PATH.
fn install_command_with_stubs(machine: &Machine, programs: &[(&str, &str)]) -> String {
    machine.stdout_of(
        "rm -rf /mnt/bin && mkdir /mnt/bin && cd /usr/bin &&
         for tool in awk cat cmp df dirname du env grep id mkdir readlink rm sed stat tr uname dash dpkg; do ln -s /usr/bin/$tool /mnt/bin/$tool; done",
    );
    for (name, lines) in programs {
        fs::write(machine.path("/mnt/bin").join(name), format!("#!/usr/bin/dash\n{lines}\n")).unwrap();
        machine.stdout_of(&format!("chmod 755 /mnt/bin/{name}"));
    }
    format!("PATH=/mnt/bin; export PATH; exec dash '{SOURCE}/install.sh'")
}

#[test]
fn missing_rust_or_cc_gets_install_hint() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    let line = install_command_with_stubs(&machine, &[]);
    check_command_fails(
        &machine,
        "",
        &line,
        1,
        "Rust 1.100 or newer is needed to build (no cargo and rustc",
        "https://sh.rustup.rs | sh",
    );
    let line = install_command_with_stubs(
        &machine,
        &[("cargo", "exit 1"), ("rustc", "echo 'rustc 1.100.0 (0123456789 2025-01-01)'")],
    );
    check_command_fails(
        &machine,
        "",
        &line,
        1,
        "a C compiler is needed to link (no cc in PATH)",
        "apt-get install gcc",
    );
}

#[test]
fn outdated_rust_is_reported_with_version() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    // The release just before the minimum version is too old as well.
    for version in ["1.63.0", "1.99.0"] {
        let rustc = format!("echo 'rustc {version} (0123456789 2022-01-01)'");
        let line = install_command_with_stubs(&machine, &[("cargo", "exit 1"), ("rustc", &rustc), ("cc", "")]);
        let message = format!("Rust 1.100 or newer is needed to build (found {version}, /mnt/bin/rustc)");
        check_command_fails(&machine, "", &line, 1, &message, "sh.rustup.rs | sh -s -- -y");
    }
}

#[test]
fn macos_gets_laptop_hint() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    machine.install_stub("uname", "echo Darwin");
    for arguments in ["", "--user"] {
        let line = format!("dash '{SOURCE}/install.sh' {arguments}");
        check_command_fails(&machine, "", &line, 1, "only on Linux", "'From a laptop' in docs/user-guide.md");
    }
    assert!(crate::doc_pages::read_page("user-guide.md").contains("# From a laptop\n"));
}

#[test]
fn existing_build_is_used_without_rust() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    machine.stdout_of(&format!("mkdir -p '{SOURCE}/target/release' && cp /mnt/peermon '{SOURCE}/target/release/'"));
    let outcome =
        machine.shell(&format!("PATH=/usr/sbin:/usr/bin:/sbin:/bin; export PATH; dash '{SOURCE}/install.sh'"));
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    assert_eq!(machine.available_hosts(), "ada\n");
}

#[test]
fn existing_build_is_used_with_outdated_rust() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    machine.stdout_of(&format!("mkdir -p '{SOURCE}/target/release' && cp /mnt/peermon '{SOURCE}/target/release/'"));
    machine.install_stub("cargo", "exit 1");
    machine.install_stub("rustc", "echo 'rustc 1.85.0 (0123456789 2025-01-01)'");

    let outcome = machine.install_with("", "");
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    check_contains(&outcome.stderr, &["installing the existing build"]);
    assert_eq!(machine.available_hosts(), "ada\n");
}

#[test]
fn build_of_other_version_is_not_installed() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    let line = install_command_with_stubs(&machine, &[]);
    machine.stdout_of(&format!(
        r"mkdir -p '{SOURCE}/target/release' && cd '{SOURCE}/target/release' &&
        printf '#!/bin/sh\ncase $1 in --version) echo peermon 2.4.0;; *) exec /mnt/peermon %s;; esac\n' '$@' >peermon &&
        chmod 755 peermon"
    ));
    let snapshot_before = machine.snapshot(INSTALL_DIRS);

    let outcome = machine.shell(&line);
    assert_eq!(outcome.code, Some(1), "{outcome:?}");
    check_contains(&outcome.stderr, &["version is 2.4.0", "Rust 1.100 or newer is needed", "rustup"]);
    assert_eq!(machine.snapshot(INSTALL_DIRS), snapshot_before);
}

#[test]
fn build_that_cannot_run_is_diagnosed() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    machine.stdout_of(&format!(
        r"printf '#!/bin/sh\nexit 127\n' | install -D /dev/stdin '{SOURCE}/target/release/peermon'"
    ));
    let outcome =
        machine.shell(&format!("PATH=/usr/sbin:/usr/bin:/sbin:/bin; export PATH; dash '{SOURCE}/install.sh'"));
    check_contains(&outcome.stderr, &["cannot run the executable"]);
}

#[test]
fn full_temporary_directory_is_reported() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    let mount_small_tmpfs = "mount -t tmpfs -o size=1m tmpfs /tmp";
    check_install_fails(&machine, mount_small_tmpfs, "", 1, "cannot stage the files in /tmp", "env TMPDIR=/var/tmp");
}

#[test]
fn insufficient_disk_space_is_reported() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    let mount_small_tmpfs = "umount /usr/local 2>/dev/null; mount -t tmpfs -o size=1m tmpfs /usr/local";
    check_install_fails(
        &machine,
        mount_small_tmpfs,
        "",
        1,
        "not enough space in /usr/local: 1024 KiB free, ",
        "free some space (df /usr/local)",
    );
    // If space runs out unexpectedly during the installation, the next run completes it.
    machine.stdout_of("umount /usr/local; mount -t tmpfs -o size=400m,nr_inodes=12 tmpfs /usr/local");
    let outcome = machine.install_with("PEERMON_BINARY=/mnt/peermon", "");
    assert_eq!(outcome.code, Some(1), "{outcome:?}");
    let last_lines: Vec<&str> = outcome.stderr.lines().rev().take(2).collect();
    assert!(last_lines[1].starts_with("install.sh: cannot ") && last_lines[0].starts_with("hint: "), "{outcome:?}");
    assert!(!machine.list_files("/usr/local").iter().any(|file| file.ends_with(".peermon-new")));
    machine.stdout_of("mount -o remount,nr_inodes=1000 /usr/local");
    machine.install("");
    assert_eq!(machine.available_hosts(), "ada\n");
}

#[test]
fn installer_refuses_to_overwrite_other_installation() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    for path in [
        "/usr/local/bin/peermon",
        "/usr/local/bin/smarterSSH",
        "/etc/init.d/peermon",
        "/usr/local/share/man/man1/peermon.1",
    ] {
        let setup_script = format!("mkdir -p $(dirname {path}) && echo mine >{path}");
        check_install_fails(
            &machine,
            &setup_script,
            "",
            1,
            &format!("{path} exists and was not installed by this script"),
            "move it aside",
        );
        machine.stdout_of(&format!("rm {path}"));
    }
    fs::write(machine.path("/mnt/package"), PACKAGE_STATUS).unwrap();
    let setup_script = "{ echo; cat /mnt/package; } >>/var/lib/dpkg/status";
    check_install_fails(
        &machine,
        setup_script,
        "",
        1,
        "peermon is installed here as a package",
        "apt install ./peermon_*.deb",
    );
}

#[test]
fn installer_refuses_second_prefix() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    let setup_script = "mkdir -p /usr/share/peermon && touch /usr/share/peermon/installed";
    for arguments in ["", "--uninstall --purge"] {
        check_install_fails(&machine, setup_script, arguments, 1, "peermon is installed in /usr", "--prefix /usr");
    }
}

#[test]
fn purge_spares_key_of_unknown_daemon() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    let setup_script = "mkdir -p /etc/peermon && touch /etc/peermon/gossip.key /etc/init.d/peermon";
    let message = "another installation uses the key";
    check_install_fails(&machine, setup_script, "--uninstall --purge", 1, message, "stop its daemon");
}

#[test]
fn purge_spares_key_of_package() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    machine.stdout_of("mkdir -p /usr/local/share/peermon && touch /usr/local/share/peermon/installed");
    fs::write(machine.path("/mnt/package"), PACKAGE_STATUS).unwrap();
    let setup_script = "{ echo; cat /mnt/package; } >>/var/lib/dpkg/status";
    check_install_fails(
        &machine,
        setup_script,
        "--uninstall --purge",
        1,
        "the peermon package also uses",
        "omit --purge",
    );
}

#[test]
fn read_only_prefix_is_reported() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    let setup_script = "mount -t tmpfs -o ro tmpfs /usr/local";
    check_install_fails(
        &machine,
        setup_script,
        "",
        1,
        "cannot write to /usr/local",
        "read-only, or choose other directories with --prefix",
    );
    machine.stdout_of("umount /usr/local");
    let setup_script = "mount -t tmpfs -o ro tmpfs /opt";
    check_install_fails(
        &machine,
        setup_script,
        "--sysconfdir /opt/etc",
        1,
        "cannot write to /opt",
        "is mounted read-only",
    );
}

#[test]
fn non_root_install_suggests_sudo_or_user_flag() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    let install_as_nobody = format!(
        "setpriv --reuid=65534 --regid=65534 --clear-groups env PEERMON_BINARY=/mnt/peermon dash '{SOURCE}/install.sh'"
    );
    let message = "a system-wide installation requires root";
    check_command_fails(&machine, "", &install_as_nobody, 2, message, "sudo ./install.sh, or ./install.sh --user");
    for (options, hint) in [
        ("--uninstall", "sudo ./install.sh --uninstall, or ./install.sh --user --uninstall "),
        ("--uninstall --purge", "sudo ./install.sh --uninstall --purge, or ./install.sh --user --uninstall --purge "),
        ("--join node1", "sudo ./install.sh --join node1, or ./install.sh --user --join node1 "),
        ("--key-file 'my key'", "sudo ./install.sh --key-file 'my key'"),
    ] {
        check_command_fails(&machine, "", &format!("{install_as_nobody} {options}"), 2, message, hint);
    }
    assert!(!machine.shell(&format!("{install_as_nobody} --key-file key")).stderr.contains("--user"));
}

#[test]
fn busy_port_error_suggests_alternative() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    machine.stdout_of("mkdir /mnt/other");
    let daemon = "env XDG_CONFIG_HOME=/mnt/other XDG_RUNTIME_DIR=/mnt/other /mnt/peermon daemon --user";
    for port in [1287, 1288, 1289] {
        let pid = machine.spawn_daemon(&format!("{daemon} -p {port} -l 4000"));
        check_install_fails(&machine, "", "", 2, "UDP port 1288 or 1289 is in use", "./install.sh --port 2288");
        machine.kill(&pid);
    }
    machine.spawn_daemon(&format!("{daemon} -p 3000 -l 1981"));
    check_install_fails(&machine, "", "", 2, "TCP port 1981 is in use", "./install.sh --client-port 2981");
    // The suggested alternative works.
    machine.install("--client-port 2981");
    assert_eq!(machine.available_hosts(), "ada\n");
}

#[test]
fn insecure_key_file_is_refused_with_chmod_hint() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    let check = |setup_script: &str, message: &str, hint: &str| {
        check_install_fails(&machine, setup_script, "--key-file /mnt/k", 1, message, hint)
    };
    check("", "there is no key file /mnt/k", "peermon keygen /mnt/k");
    machine.stdout_of("/mnt/peermon keygen /mnt/k");
    for mode in ["644", "604", "640", "620", "660"] {
        let message = format!("/mnt/k is accessible to other users (mode 0{mode})");
        check(&format!("chmod {mode} /mnt/k"), &message, "chmod 600 /mnt/k");
    }
    // A file that is not a key gets no chmod hint.
    check_install_fails(&machine, "", "--key-file /etc/passwd", 1, "/etc/passwd is not a key file", "64 hex digits");
    check("echo short >/mnt/k; chmod 600 /mnt/k", "/mnt/k is not a key file", "64 hex digits");
    check(": >/mnt/k", "/mnt/k is not a key file", "64 hex digits");
    machine.stdout_of("rm /mnt/k; /mnt/peermon keygen /mnt/k");
    machine.install("--key-file /mnt/k");
    // The installed key is checked too.
    machine.stdout_of("chmod 644 /etc/peermon/gossip.key");
    let outcome = machine.install_with("PEERMON_BINARY=/mnt/peermon", "");
    assert_eq!(outcome.code, Some(1));
    check_contains(
        &outcome.stderr,
        &["/etc/peermon/gossip.key is accessible to other users (mode 0644)\nhint: chown root:peermon "],
    );
    machine.stdout_of("chgrp nogroup /etc/peermon/gossip.key && chmod 640 /etc/peermon/gossip.key");
    let outcome = machine.install_with("PEERMON_BINARY=/mnt/peermon", "");
    check_contains(
        &outcome.stderr,
        &["/etc/peermon/gossip.key is accessible to other users (mode 0640)\nhint: chown root:peermon "],
    );
    // The installer repairs a key that only root can read.
    machine.stdout_of("chmod 600 /etc/peermon/gossip.key");
    machine.install("");
    assert_eq!(machine.stdout_of("stat -c %U:%G:%a /etc/peermon/gossip.key"), "root:peermon:640\n");
    check_contains(&machine.stdout_of("peermon query --status --json"), &[r#""keyed":true"#]);
}

#[test]
fn unreachable_source_directory_is_explained() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    let setup = format!(
        "mkdir -m 750 /mnt/closed && mkdir -m 755 /mnt/closed/source && install '{SOURCE}/install.sh' /mnt/closed/source"
    );
    // root_squash turns root into this user.
    let install = "cd /mnt/closed/source && setpriv --reuid 65534 --regid 65534 --clear-groups ./install.sh";
    check_command_fails(&machine, &setup, install, 1, "root_squash", "cp -a");
}

#[test]
fn upgrade_works_from_directory_that_root_cannot_enter() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    machine.install("--no-start");
    machine.stdout_of("echo newer >>/mnt/peermon; install -d -o 65534 -m 700 /mnt/closed");

    // As under root_squash, permissions now apply to root.
    let squashed = "setpriv --inh-caps -all --bounding-set -dac_override,-dac_read_search";
    let outcome =
        machine.install_with(&format!("cd /mnt/closed; PEERMON_BINARY=/mnt/peermon {squashed}"), "--no-start");
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    machine.stdout_of("cmp -n $(wc -c </mnt/peermon) /mnt/peermon /usr/local/bin/peermon");
}
