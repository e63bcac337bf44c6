//! Ways to peermon without Rust: a wheel, a package for older Debians, an archive, and Ansible's role, which takes either. All bring the
//! portable build.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::command::Outcome;
use crate::guest::{Guest, kept};
use crate::install_system::check_contains;
use crate::machine::{Machine, SOURCE};
use crate::portable::{self, GLIBC, MUSL};
use crate::skip;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Packages the shipped program for `triple`. The file lasts as long as the directory.
fn build(what: &str, triple: &str) -> Option<(TempDir, PathBuf)> {
    let program = portable::program(triple)?;
    let directory = tempfile::tempdir().unwrap();
    let mut command = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/build"));
    command.arg(what).env("CARGO_BUILD_TARGET", triple).env("CARGO_TARGET_DIR", directory.path());
    let Outcome { stdout, stderr, code } = command.env("PEERMON_BINARY", program).output().unwrap().into();
    assert_eq!(code, Some(0), "{stderr}");
    Some((directory, stdout.trim_end().into()))
}

/// Runs a command, and returns what it prints.
#[track_caller]
fn said(program: impl AsRef<Path>, arguments: &[&str]) -> String {
    let program = program.as_ref();
    let Outcome { stdout, stderr, code } = Command::new(program).args(arguments).output().unwrap().into();
    assert_eq!(code, Some(0), "{} {arguments:?}: {stdout}{stderr}", program.display());
    stdout
}

/// A virtual environment for Python, in `folder`: its programs.
fn python_in(folder: &Path) -> PathBuf {
    said("python3", &["-m", "venv", folder.to_str().unwrap()]);
    folder.join("bin")
}

#[test]
fn pip_installs_the_program_by_all_its_names_with_its_library_and_pages() {
    let Some((_directory, wheel)) = build("wheel", GLIBC) else { return };
    let folder = tempfile::tempdir().unwrap();
    let bin = python_in(folder.path());
    said(bin.join("pip"), &["install", "--quiet", "--no-index", wheel.to_str().unwrap()]);
    assert_eq!(said(bin.join("peermon"), &["--version"]), format!("peermon {VERSION}\n"));
    assert_eq!(said(bin.join("peermon"), &["completions", "bash"]).matches("\ncomplete ").count(), 3);
    for (name, command) in [("smarterSSH", "ssh"), ("autoMPIgen", "mpigen")] {
        let help = said(bin.join("peermon"), &[command, "--help"]);
        assert_eq!(said(bin.join(name), &["--help"]), help);
        // A link to the launcher alone, with no peermon next to it.
        let link = folder.path().join(name);
        std::os::unix::fs::symlink(bin.join(name), &link).unwrap();
        assert_eq!(said(link, &["--help"]), help);
    }
    // Also where nobody has activated that environment.
    let program = said(bin.join("python"), &["-c", "import peermonlib; print(peermonlib._program(), end='')"]);
    assert_eq!(fs::canonicalize(program).unwrap(), fs::canonicalize(bin.join("peermon")).unwrap());
    assert!(folder.path().join("share/man/man1/smarterSSH.1").is_file());
    let import = ["-c", "from peermonlib.dask import LabCluster"];
    let without_extra: Outcome = Command::new(bin.join("python")).args(import).output().unwrap().into();
    assert!(without_extra.stderr.contains("pip install distributed"), "{without_extra:?}");
    said(bin.join("pip"), &["install", "--quiet", &format!("{}[dask]", wheel.display())]);
    said(bin.join("python"), &import);
    said(bin.join("pip"), &["uninstall", "--quiet", "--yes", "peermon"]);
    assert!(!bin.join("peermon").exists() && !folder.path().join("share/man/man1/peermon.1").exists());
}

/// The version that is asked, kept for the next run.
const AUDITWHEEL: &str = "auditwheel==6.8.2";

#[test]
fn wheels_are_for_the_systems_that_they_name() {
    let Some((_directory, wheel)) = build("wheel", GLIBC) else { return };
    let tools = kept().join("auditwheel");
    if !tools.join("bin/auditwheel").exists() {
        said(python_in(&tools).join("pip"), &["install", "--quiet", AUDITWHEEL]);
    }
    assert!(wheel.to_str().unwrap().ends_with("-py3-none-manylinux2014_x86_64.whl"), "{}", wheel.display());
    let shown = said(tools.join("bin/auditwheel"), &["show", wheel.to_str().unwrap()]);
    check_contains(&shown.replace('\n', " "), &["manylinux_2_17_x86_64"]);
}

#[test]
fn musl_wheel_has_a_musl_tag() {
    let Some((_directory, musl)) = build("wheel", MUSL) else { return };
    assert!(musl.to_str().unwrap().ends_with("-py3-none-musllinux_1_1_x86_64.whl"), "{}", musl.display());
}

#[test]
fn the_package_of_the_portable_build_is_for_debian_11_and_for_this_one() {
    if skip::without(&["/usr/bin/dpkg-deb"]) {
        return;
    }
    let Some((_directory, deb)) = build("deb", GLIBC) else { return };
    let Some(guest) = Guest::debian_11() else { return };
    guest.bring(&deb, "/root/peermon.deb");
    guest.said("dpkg --install /root/peermon.deb 2>&1");
    assert_eq!(guest.said("peermon --version"), format!("peermon {VERSION}\n"));
    assert_eq!(guest.said("stat -c %U:%G:%a /etc/peermon/gossip.key"), "root:peermon:640\n");
    let Some(machine) = Machine::of_an_administrator("ada") else { return };
    fs::copy(&deb, machine.path("/mnt/peermon.deb")).unwrap();
    machine.said("dpkg --no-triggers --install /mnt/peermon.deb 2>&1");
    assert_eq!(machine.said("peermon --version"), format!("peermon {VERSION}\n"));
}

#[test]
fn the_archive_runs_from_where_it_lies_and_installs_itself_without_rust() {
    let Some((_directory, archive)) = build("archive", GLIBC) else { return };
    let Some(machine) = Machine::of_an_administrator("ada") else { return };
    fs::copy(&archive, machine.path("/mnt/peermon.tar.gz")).unwrap();
    machine.said("rm /mnt/peermon && mkdir /mnt/new && tar -C /mnt/new -xzf /mnt/peermon.tar.gz");
    let folder = format!("/mnt/new/peermon-{VERSION}-x86_64-linux-gnu");
    assert_eq!(machine.said(&format!("{folder}/bin/peermon --version")), format!("peermon {VERSION}\n"));
    check_contains(&machine.said(&format!("{folder}/bin/smarterSSH --help")), &["Usage: smarterSSH"]);
    for file in ["INSTALL", "completions/_peermon", "packaging/man/peermon.1", "docs/admin.md"] {
        assert!(machine.path(&folder).join(file).is_file(), "{file}");
    }
    machine.said(&format!("{folder}/install.sh"));
    assert_eq!(machine.offered(), "ada\n");
}

/// Has Ansible's role install `file`, twice: the second time it changes nothing.
#[track_caller]
fn check_role(file: &Path) {
    let Some(machine) = Machine::of_an_administrator("ada") else { return };
    let name = file.file_name().unwrap().to_str().unwrap();
    fs::copy(file, machine.path("/mnt").join(name)).unwrap();
    machine.said("/mnt/peermon keygen /mnt/key");
    // As on a machine that has been started.
    machine.said("cd /usr/sbin && rm -f policy-rc.d runlevel && printf '#!/bin/sh\\necho N 2\\n' >runlevel && chmod 755 runlevel");
    let play = format!(
        "- hosts: all\n  roles:\n    - role: peermon\n      peermon_file: /mnt/{name}\n      peermon_machines: [first.lab, second.lab]\n      \
         peermon_key: \"{{{{ lookup('file', '/mnt/key', rstrip=false) }}}}\"\n"
    );
    fs::write(machine.path("/mnt/play.yml"), play).unwrap();
    let run = || {
        machine.said(&format!(
            "cd /mnt && LC_ALL=C.UTF-8 ANSIBLE_ROLES_PATH='{SOURCE}/packaging/ansible/roles' ansible-playbook -c local -i localhost, \
             -e ansible_python_interpreter=/usr/bin/python3 play.yml 2>&1"
        ))
    };
    let reloads = "RUNNING HANDLER [peermon : reload peermon]";
    check_contains(&run(), &["failed=0", reloads]);
    machine.said("cmp /mnt/key /etc/peermon/gossip.key");
    assert_eq!(machine.said("stat -c %U:%G:%a /etc/peermon/gossip.key"), "root:peermon:640\n");
    assert_eq!(machine.said("cat /etc/peermon/machines.txt"), "first.lab\nsecond.lab\n");
    assert_eq!(machine.said("peermon --version"), format!("peermon {VERSION}\n"));
    let again = run();
    assert!(again.contains("changed=0") && again.contains("failed=0") && !again.contains(reloads), "{again}");
    assert_eq!(machine.offered(), "ada\n");
}

#[test]
fn ansibles_role_installs_the_package_or_the_archive_with_key_and_machines_and_changes_nothing_twice() {
    if skip::without(&["/usr/bin/ansible-playbook", "/usr/bin/dpkg-deb"]) {
        return;
    }
    let Some((_directory, deb)) = build("deb", GLIBC) else { return };
    let Some((_directory, archive)) = build("archive", GLIBC) else { return };
    check_role(&deb);
    check_role(&archive);
}
