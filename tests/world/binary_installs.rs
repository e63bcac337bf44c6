//! Installing peermon without Rust: a wheel, a .deb for older Debian releases, an archive, and the Ansible role, which
//! accepts the last two. All contain the portable build.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::command::Outcome;
use crate::guest::{Guest, cache_dir};
use crate::install_system::check_contains;
use crate::machine::{Machine, SOURCE};
use crate::portable::{self, GLIBC, MUSL};
use crate::skip;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Packages the shipped program for `triple`. The file lasts as long as the directory.
fn build(package_kind: &str, triple: &str) -> Option<(TempDir, PathBuf)> {
    let executable = portable::shipped_executable(triple)?;
    let directory = tempfile::tempdir().unwrap();
    let mut command = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/build"));
    command.arg(package_kind).env("CARGO_BUILD_TARGET", triple).env("CARGO_TARGET_DIR", directory.path());
    let Outcome { stdout, stderr, code } = command.env("PEERMON_BINARY", executable).output().unwrap().into();
    assert_eq!(code, Some(0), "{stderr}");
    Some((directory, stdout.trim_end().into()))
}

/// Runs a command, and returns what it prints.
#[track_caller]
fn run(program: impl AsRef<Path>, arguments: &[&str]) -> String {
    let program = program.as_ref();
    let Outcome { stdout, stderr, code } = Command::new(program).args(arguments).output().unwrap().into();
    assert_eq!(code, Some(0), "{} {arguments:?}: {stdout}{stderr}", program.display());
    stdout
}

/// Creates a Python virtual environment in `dir` and returns its `bin` directory.
fn create_venv(dir: &Path) -> PathBuf {
    run("python3", &["-m", "venv", dir.to_str().unwrap()]);
    dir.join("bin")
}

#[test]
fn wheel_installs_executables_library_and_man_pages() {
    let Some((_directory, wheel)) = build("wheel", GLIBC) else { return };
    let dir = tempfile::tempdir().unwrap();
    let bin = create_venv(dir.path());
    run(bin.join("pip"), &["install", "--quiet", "--no-index", wheel.to_str().unwrap()]);
    assert_eq!(run(bin.join("peermon"), &["-v"]), format!("peermon {VERSION}\n"));
    assert_eq!(run(bin.join("peermon"), &["completions", "bash"]).matches("\ncomplete ").count(), 3);
    for (name, command) in [("smarterSSH", "ssh"), ("autoMPIgen", "mpigen")] {
        let help = run(bin.join("peermon"), &[command, "--help"]);
        assert_eq!(run(bin.join(name), &["--help"]), help);
        // A link to the launcher alone, with no peermon next to it.
        let link = dir.path().join(name);
        std::os::unix::fs::symlink(bin.join(name), &link).unwrap();
        assert_eq!(run(link, &["--help"]), help);
    }
    // The library finds the executable even if the environment is not activated.
    let found_executable = run(bin.join("python"), &["-c", "import peermonlib; print(peermonlib._program(), end='')"]);
    assert_eq!(fs::canonicalize(found_executable).unwrap(), fs::canonicalize(bin.join("peermon")).unwrap());
    assert!(dir.path().join("share/man/man1/smarterSSH.1").is_file());
    let import = ["-c", "from peermonlib.dask import LabCluster"];
    let without_extra: Outcome = Command::new(bin.join("python")).args(import).output().unwrap().into();
    assert!(without_extra.stderr.contains("pip install distributed"), "{without_extra:?}");
    run(bin.join("pip"), &["install", "--quiet", &format!("{}[dask,hydra]", wheel.display())]);
    run(bin.join("python"), &import);
    let plugins = "import hydra_plugins.peermon_launcher, submitit; submitit.AutoExecutor('logs', cluster='peermon')";
    run(bin.join("python"), &["-c", plugins]);
    run(bin.join("pip"), &["uninstall", "--quiet", "--yes", "peermon"]);
    assert!(!bin.join("peermon").exists() && !dir.path().join("share/man/man1/peermon.1").exists());
}

/// The pinned version. Its installation is cached for later runs.
const AUDITWHEEL: &str = "auditwheel==6.8.2";

#[test]
fn glibc_wheel_satisfies_its_manylinux_tag() {
    let Some((_directory, wheel)) = build("wheel", GLIBC) else { return };
    let tools = cache_dir().join("auditwheel");
    if !tools.join("bin/auditwheel").exists() {
        run(create_venv(&tools).join("pip"), &["install", "--quiet", AUDITWHEEL]);
    }
    assert!(wheel.to_str().unwrap().ends_with("-py3-none-manylinux2014_x86_64.whl"), "{}", wheel.display());
    let report = run(tools.join("bin/auditwheel"), &["show", wheel.to_str().unwrap()]);
    check_contains(&report.replace('\n', " "), &["manylinux_2_17_x86_64"]);
}

#[test]
fn musl_wheel_has_musl_tag() {
    let Some((_directory, musl)) = build("wheel", MUSL) else { return };
    assert!(musl.to_str().unwrap().ends_with("-py3-none-musllinux_1_1_x86_64.whl"), "{}", musl.display());
}

#[test]
fn portable_deb_installs_on_old_and_current_debian() {
    if skip::unless_installed(&["/usr/bin/dpkg-deb"]) {
        return;
    }
    let Some((_directory, deb)) = build("deb", GLIBC) else { return };
    let Some(guest) = Guest::debian_11() else { return };
    guest.copy_in(&deb, "/root/peermon.deb");
    guest.run("dpkg --install /root/peermon.deb 2>&1");
    assert_eq!(guest.run("peermon -v"), format!("peermon {VERSION}\n"));
    assert_eq!(guest.run("stat -c %U:%G:%a /etc/peermon/gossip.key"), "root:peermon:640\n");
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    fs::copy(&deb, machine.path("/mnt/peermon.deb")).unwrap();
    machine.stdout_of("dpkg --no-triggers --install /mnt/peermon.deb 2>&1");
    assert_eq!(machine.stdout_of("peermon -v"), format!("peermon {VERSION}\n"));
}

#[test]
fn archive_runs_in_place_and_installs_without_rust() {
    let Some((_directory, archive)) = build("archive", GLIBC) else { return };
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    fs::copy(&archive, machine.path("/mnt/peermon.tar.gz")).unwrap();
    machine.stdout_of("rm /mnt/peermon && mkdir /mnt/new && tar -C /mnt/new -xzf /mnt/peermon.tar.gz");
    let dir = format!("/mnt/new/peermon-{VERSION}-x86_64-linux-gnu");
    assert_eq!(machine.stdout_of(&format!("{dir}/bin/peermon -v")), format!("peermon {VERSION}\n"));
    check_contains(&machine.stdout_of(&format!("{dir}/bin/smarterSSH --help")), &["Usage: smarterSSH"]);
    for file in ["INSTALL", "completions/_peermon", "packaging/man/peermon.1", "docs/admin.md"] {
        assert!(machine.path(&dir).join(file).is_file(), "{file}");
    }
    machine.stdout_of(&format!("{dir}/install.sh"));
    assert_eq!(machine.available_hosts(), "ada\n");
}

/// The command that runs /mnt/play.yml. It moves Ansible's temporary files, whose default ignores HOME and lies in the real /root.
fn playbook_command(options: &str) -> String {
    let variables = format!("ANSIBLE_ROLES_PATH='{SOURCE}/packaging/ansible/roles' ANSIBLE_REMOTE_TMP=/tmp/ansible");
    format!("cd /mnt && LC_ALL=C.UTF-8 {variables} ansible-playbook -c local {options} play.yml 2>&1")
}

/// Installs `file` with the Ansible role twice and checks that the second run changes nothing.
#[track_caller]
fn check_role(file: &Path) {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    let name = file.file_name().unwrap().to_str().unwrap();
    fs::copy(file, machine.path("/mnt").join(name)).unwrap();
    machine.stdout_of("/mnt/peermon keygen /mnt/key");
    // Make the machine look booted.
    machine.stdout_of("cd /usr/sbin && rm -f policy-rc.d runlevel && printf '#!/bin/sh\\necho N 2\\n' >runlevel && chmod 755 runlevel");
    let play = format!(
        "- hosts: all\n  roles:\n    - role: peermon\n      peermon_file: /mnt/{name}\n      peermon_machines: [first.lab, second.lab]\n      \
         peermon_settings: {{host.labels: [rack=7, room=b]}}\n      \
         peermon_key: \"{{{{ lookup('file', '/mnt/key', rstrip=false) }}}}\"\n"
    );
    fs::write(machine.path("/mnt/play.yml"), play).unwrap();
    let command = playbook_command("-i localhost, -e ansible_python_interpreter=/usr/bin/python3");
    let run_playbook = || machine.stdout_of(&command);
    let reload_handler = "RUNNING HANDLER [peermon : reload peermon]";
    check_contains(&run_playbook(), &["failed=0", reload_handler]);
    machine.stdout_of("cmp /mnt/key /etc/peermon/gossip.key");
    assert_eq!(machine.stdout_of("stat -c %U:%G:%a /etc/peermon/gossip.key"), "root:peermon:640\n");
    assert_eq!(machine.stdout_of("cat /etc/peermon/machines.txt"), "first.lab\nsecond.lab\n");
    assert_eq!(machine.stdout_of("peermon -v"), format!("peermon {VERSION}\n"));
    assert_eq!(machine.stdout_of("peermon settings get host.labels"), "rack=7\nroom=b\n");
    let second_run = run_playbook();
    assert!(
        second_run.contains("changed=0") && second_run.contains("failed=0") && !second_run.contains(reload_handler),
        "{second_run}"
    );
    assert_eq!(machine.available_hosts(), "ada\n");
}

#[test]
fn ansible_role_refuses_seeds_as_text() {
    if skip::unless_installed(&["/usr/bin/ansible-playbook"]) {
        return;
    }
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    fs::write(machine.path("/mnt/play.yml"), "- hosts: all\n  gather_facts: false\n  roles: [peermon]\n").unwrap();
    let run_playbook = |seeds: &str| {
        let inventory = format!("localhost peermon_file=/mnt/missing.deb peermon_machines={seeds}\n");
        fs::write(machine.path("/mnt/inventory"), inventory).unwrap();
        machine.shell(&playbook_command("-i inventory"))
    };

    check_contains(&run_playbook("server").stdout, &["peermon_machines must be a list", "failed=1"]);
    check_contains(&run_playbook(r#""['server']""#).stdout, &["Copy the package"]);
}

#[test]
fn ansible_role_installs_deb_or_archive_idempotently() {
    if skip::unless_installed(&["/usr/bin/ansible-playbook", "/usr/bin/dpkg-deb"]) {
        return;
    }
    let Some((_directory, deb)) = build("deb", GLIBC) else { return };
    let Some((_directory, archive)) = build("archive", GLIBC) else { return };
    check_role(&deb);
    check_role(&archive);
}
