//! The output of `packaging/build`: a .deb that is installed, upgraded and purged, an .rpm, and the source archive.
//! They contain the executable under test, so nothing is compiled here.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use std::time::Instant;

use tempfile::TempDir;

use crate::command::{Outcome, binary};
use crate::install::start_invite;
use crate::install_system::check_contains;
use crate::machine::Machine;
use crate::python_install::check_example;
use crate::skip;

const PROJECT_DIR: &str = env!("CARGO_MANIFEST_DIR");

/// Runs `packaging/build` of the project in `source`, with a temporary output directory.
fn build(source: &Path, package_kind: &str) -> Option<(TempDir, PathBuf)> {
    build_for(source, package_kind, "")
}

/// Like `build`, for the `target` triple. An empty `target` means this machine.
fn build_for(source: &Path, package_kind: &str, target: &str) -> Option<(TempDir, PathBuf)> {
    let dir = tempfile::tempdir().unwrap();
    let mut command = Command::new(source.join("packaging/build"));
    command.arg(package_kind).env("CARGO_TARGET_DIR", dir.path()).env("PEERMON_BINARY", binary());
    command.env("CARGO_BUILD_TARGET", target);
    let Outcome { stdout, stderr, code } = command.output().unwrap().into();
    if code != Some(0) && stderr.contains("is not installed") {
        skip::because(stderr.lines().next().unwrap_or_default());
        return None;
    }
    assert_eq!(code, Some(0), "{stdout}{stderr}");
    let artefact = PathBuf::from(stdout.strip_suffix('\n').unwrap());
    assert!(
        artefact.starts_with(dir.path()) && artefact.is_file(),
        "the script must print the path of the package: {stdout}"
    );
    Some((dir, artefact))
}

/// The .deb that all tests share.
fn shared_deb() -> Option<&'static Path> {
    static DEB: LazyLock<Option<(TempDir, PathBuf)>> = LazyLock::new(|| build(Path::new(PROJECT_DIR), "deb"));
    DEB.as_ref().map(|(_, artefact)| artefact.as_path()).or_else(|| {
        skip::because("no package could be built here");
        None
    })
}

fn run_tool(program: &str, arguments: &[&str]) -> Option<Outcome> {
    match Command::new(program).args(arguments).env("LC_ALL", "C").output() {
        Ok(output) => Some(output.into()),
        Err(_) => {
            skip::because(&format!("{program} is not installed"));
            None
        }
    }
}

#[test]
fn deb_has_native_architecture_and_debian_layout() {
    let Some(deb) = shared_deb() else { return };
    let path = deb.to_str().unwrap();
    let architecture = run_tool("dpkg", &["--print-architecture"]).unwrap().stdout;
    let version = env!("CARGO_PKG_VERSION").replacen('-', "~", 1);
    let name = format!("debian/peermon_{version}_{}.deb", architecture.trim());
    assert!(deb.ends_with(&name), "{path} does not end with {name}");
    let listing = run_tool("dpkg-deb", &["--contents", path]).unwrap().stdout;
    for file in [
        "./usr/bin/peermon",
        "./usr/bin/smarterSSH -> peermon",
        "./usr/share/man/man1/peermon.1.gz",
        "./usr/share/bash-completion/completions/peermon",
        "./usr/share/zsh/vendor-completions/_peermon",
        "./usr/share/fish/vendor_completions.d/peermon.fish",
        "./usr/lib/systemd/system/peermon.service",
        "./etc/init.d/peermon",
        "./etc/peermon/peermon.toml",
        "./usr/share/doc/peermon/copyright",
        "./usr/share/doc/peermon/examples/client_template.py",
        "./usr/share/doc/peermon/packaging/grafana/peermon.json",
        "./usr/share/doc/peermon/packaging/prometheus/alerts.yml",
        "./usr/share/doc/peermon/README.md",
        "./usr/share/doc/peermon/docs/admin.md",
        "./usr/share/doc/peermon/THIRD-PARTY-NOTICES",
        "./usr/lib/python3/dist-packages/peermonlib/__init__.py",
        "./usr/lib/python3/dist-packages/peermonlib/dask.py",
        "./usr/lib/python3/dist-packages/peermonlib/submitit.py",
        "./usr/lib/python3/dist-packages/peermonlib/py.typed",
    ] {
        assert!(listing.lines().any(|line| line.ends_with(&format!(" {file}"))), "{file}: {listing}");
    }
    assert!(
        !listing.lines().any(|line| line.contains(" ./lib/")),
        "units belong under /usr since the /usr merge: {listing}"
    );
    assert!(!listing.contains("/usr/local") && !listing.contains("/installed"), "{listing}");
    assert!(listing.lines().all(|line| line.contains(" root/root ")), "{listing}");
    let conffiles = run_tool("dpkg-deb", &["--info", path, "conffiles"]).unwrap().stdout;
    let expected =
        ["/etc/init.d/peermon", "/etc/peermon/machines.txt", "/etc/peermon/peermon.toml", "/etc/peermon/valid_ips.txt"];
    assert_eq!(conffiles.lines().collect::<Vec<_>>(), expected);
}

/// The `crate` stage of .ci/release builds it.
#[test]
fn crate_contains_only_expected_files() {
    let cargo = |arguments: &[&str]| -> Outcome {
        let mut command = Command::new("cargo");
        command.current_dir(PROJECT_DIR).args(arguments).args(["--locked", "--offline", "--allow-dirty"]);
        command.output().unwrap().into()
    };
    let listing = cargo(&["package", "--list"]);
    let top_level: BTreeSet<&str> = listing.stdout.lines().filter_map(|file| file.split('/').next()).collect();
    let expected = [
        ".cargo_vcs_info.json",
        "CHANGELOG.md",
        "Cargo.lock",
        "Cargo.toml",
        "Cargo.toml.orig",
        "LICENSE-APACHE",
        "LICENSE-MIT",
        "README.md",
        "SECURITY.md",
        "THIRD-PARTY-NOTICES",
        "build.rs",
        "completions",
        "packaging",
        "src",
    ];
    assert_eq!(top_level, expected.into(), "{}", listing.stderr);
}

#[test]
fn lintian_finds_no_error() {
    let Some(deb) = shared_deb() else { return };
    let Some(outcome) = run_tool("lintian", &["--allow-root", "--fail-on", "error", deb.to_str().unwrap()]) else {
        return;
    };
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    assert!(!outcome.stdout.contains("E: "), "{outcome:?}");
}

/// Returns the relative links in the Markdown files under `docs_dir` whose targets do not exist.
fn broken_links(docs_dir: &Path) -> Vec<String> {
    let mut broken = Vec::new();
    let mut pending_dirs = vec![docs_dir.to_owned()];
    while let Some(dir) = pending_dirs.pop() {
        for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_dir() {
                pending_dirs.push(path);
                continue;
            }
            if path.extension().is_none_or(|extension| extension != "md") {
                continue;
            }
            let text = fs::read_to_string(&path).unwrap();
            let links = text.split("](").skip(1).filter_map(|rest| rest.split([')', '#', ' ']).next());
            for link in links.filter(|link| !link.is_empty() && !link.contains(':')) {
                if !path.parent().unwrap().join(link).exists() {
                    broken.push(format!("{}: {link}", path.display()));
                }
            }
        }
    }
    broken
}

#[test]
fn packaged_docs_have_no_broken_links() {
    let Some(deb) = shared_deb() else { return };
    let dir = tempfile::tempdir().unwrap();
    let unpacked = Command::new("dpkg-deb").arg("--extract").arg(deb).arg(dir.path()).status().unwrap();
    assert!(unpacked.success());
    let docs_dir = dir.path().join("usr/share/doc/peermon");
    assert_eq!(broken_links(&docs_dir), Vec::<String>::new());
    let notices = fs::read_to_string(docs_dir.join("THIRD-PARTY-NOTICES")).unwrap();
    assert!(notices.contains("\nclap ") && notices.contains("Permission is hereby granted"), "{notices}");
}

#[test]
fn deb_build_is_reproducible() {
    let Some(deb) = shared_deb() else { return };
    let Some((_dir, rebuilt)) = build(Path::new(PROJECT_DIR), "deb") else { return };
    assert!(
        fs::read(deb).unwrap() == fs::read(&rebuilt).unwrap(),
        "{} and {} differ",
        deb.display(),
        rebuilt.display()
    );
}

/// Builds a later version of the package, with a changed executable and a new default setting.
const BUILD_NEWER_DEB: &str = r"
set -e
dpkg-deb --raw-extract /mnt/peermon.deb /mnt/later
sed -i 's/^Version: .*/Version: 99/' /mnt/later/DEBIAN/control
echo newer >>/mnt/later/usr/bin/peermon
echo '# a new default' >>/mnt/later/etc/peermon/peermon.toml
dpkg-deb --root-owner-group -Znone --build /mnt/later /mnt/later.deb
";

/// Makes the machine look booted, with no policy that prevents services from starting.
fn allow_service_start(machine: &Machine) {
    machine.stdout_of(
        "cd /usr/sbin && rm -f policy-rc.d runlevel && printf '#!/bin/sh\necho N 2\n' >runlevel && chmod 755 runlevel",
    );
}

#[test]
fn second_machine_joins_after_deb_install() {
    let Some(deb) = shared_deb() else { return };
    let Some(first) = Machine::new_for_admin("ada") else { return };
    let second = first.new_sibling("grace");
    first.connect(&second);
    let install = |machine: &Machine| {
        fs::copy(deb, machine.path("/mnt/peermon.deb")).unwrap();
        allow_service_start(machine);
        machine.stdout_of("dpkg --no-triggers --install /mnt/peermon.deb 2>&1");
    };
    install(&first);
    let code = start_invite(&first, "peermon invite");
    let start = Instant::now();
    install(&second);
    second.stdout_of(&format!("echo {code} | peermon join 10.9.0.1"));
    let table = second.stdout_of(
        "for try in $(seq 100); do [ \"$(peermon query --count)\" = 2 ] && break; sleep 0.1; done; peermon query | sort",
    );
    eprintln!("from package installation to both hosts in the table: {:.1} s", start.elapsed().as_secs_f64());
    assert_eq!(table, "ada\ngrace\n");
}

#[test]
fn deb_installs_upgrades_and_purges_cleanly() {
    let Some(deb) = shared_deb() else { return };
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    fs::copy(deb, machine.path("/mnt/peermon.deb")).unwrap();
    allow_service_start(&machine);
    let files = || -> BTreeSet<String> {
        let ignored_paths = "^/etc/[a-z]*[-.]|^/var/(lib/dpkg|log|cache|lib/systemd)|^/run/(lock|log|adduser)";
        // Other tests write to the target directory, which may be below /var or /usr.
        let prune_options = format!("-path /var/tmp -prune -o -path '{}' -prune -o", env!("CARGO_TARGET_TMPDIR"));
        let line = format!(
            "find /usr /etc /var /run /lib/systemd/ -xdev {prune_options} -printf '%p %M %u:%g %l\\n' | grep -vE '{ignored_paths}'"
        );
        machine.stdout_of(&line).lines().map(str::to_owned).collect()
    };
    let before = files();
    let dpkg = |arguments: &str| machine.stdout_of(&format!("dpkg --no-triggers --force-confold {arguments} 2>&1"));
    check_contains(&dpkg("--install /mnt/peermon.deb"), &["/etc/peermon/gossip.key", "peermon join HOST"]);
    assert_eq!(machine.stdout_of("stat -c %U:%G:%a /etc/peermon/gossip.key"), "root:peermon:640\n");
    assert_eq!(machine.available_hosts(), "ada\n");
    assert_eq!(machine.stdout_of("stat -c %U /run/peermon/1981.sock"), "peermon\n");
    if machine.path("/usr/bin/python3").exists() {
        check_example(&machine, "");
    }
    machine.stdout_of("echo '# mine' >>/etc/peermon/peermon.toml");
    machine.stdout_of(BUILD_NEWER_DEB);
    let (key, daemons) = (machine.stdout_of("cat /etc/peermon/gossip.key"), machine.daemons());
    dpkg("--install /mnt/later.deb");
    assert_eq!(machine.stdout_of("cat /etc/peermon/gossip.key"), key);
    check_contains(&machine.stdout_of("tail -n 1 /etc/peermon/peermon.toml"), &["# mine"]);
    check_contains(&machine.stdout_of("tail -n 1 /etc/peermon/peermon.toml.dpkg-dist"), &["# a new default"]);
    let new_daemons = machine.daemons();
    assert!(new_daemons.len() == 1 && new_daemons != daemons, "{daemons:?}, then {new_daemons:?}");
    check_contains(&machine.stdout_of("peermon query --status --json"), &[r#""keyed":true"#]);
    // Invalid settings do not stop the running daemon.
    machine.stdout_of("cp /etc/peermon/peermon.toml /mnt/good && echo 'prot = 1' >/etc/peermon/peermon.toml");
    check_contains(&dpkg("--install /mnt/later.deb"), &["unknown key 'prot'", "peermon was not restarted"]);
    assert_eq!(machine.daemons(), new_daemons);
    machine.stdout_of("cp /mnt/good /etc/peermon/peermon.toml");
    // A timer that the administrator enabled stays enabled after a reinstall.
    let timer_link = "/etc/systemd/system/timers.target.wants/peermon-dns.timer";
    machine.stdout_of(&format!(
        "mkdir -p $(dirname {timer_link}) && ln -s /usr/lib/systemd/system/peermon-dns.timer {timer_link}"
    ));
    dpkg("--install /mnt/later.deb");
    dpkg("--remove peermon");
    assert_eq!((machine.daemons().len(), machine.stdout_of("cat /etc/peermon/gossip.key")), (0, key));
    dpkg("--install /mnt/later.deb");
    machine.stdout_of(&format!("test -e {timer_link}"));
    assert_ne!(machine.shell("test -e /etc/systemd/system/peermon-dns.timer").code, Some(0), "it is not masked");
    // Purging must also remove masks, files left by dns-update, and systemd drop-ins. The drop-in is created after the
    // removal, because /run/systemd/system would make the scripts stop the daemon with systemd, which is not running.
    machine.stdout_of(
        "ln -s /dev/null /etc/systemd/system/peermon.service
         mkdir -p /run/peermon-dns; touch /run/peermon-dns/lock /etc/peermon/old.key",
    );
    dpkg("--remove peermon");
    assert_eq!(machine.daemons(), Vec::<String>::new());
    let drop_in_dir = "/run/systemd/system/peermon.service.d";
    machine.stdout_of(&format!("mkdir -p {drop_in_dir} && touch {drop_in_dir}/no-user-namespaces.conf"));
    dpkg("--purge peermon");
    machine.stdout_of("rmdir -p --ignore-fail-on-non-empty /run/systemd/system");
    let leftovers: Vec<String> = files().difference(&before).cloned().collect();
    assert_eq!(leftovers, Vec::<String>::new());
    for user in ["peermon", "peermon-dns"] {
        assert_ne!(machine.shell(&format!("id {user}")).code, Some(0), "{user}");
    }
}

/// A machine with the package, whose daemon is not running. `setup_script` runs before the installation.
fn machine_with_deb(setup_script: &str) -> Option<Machine> {
    let deb = shared_deb()?;
    let machine = Machine::new_for_admin("ada")?;
    fs::copy(deb, machine.path("/mnt/peermon.deb")).unwrap();
    machine.stdout_of("cd /usr/sbin && printf '#!/bin/sh\nexit 101\n' >policy-rc.d && chmod 755 policy-rc.d");

    machine.stdout_of(setup_script);
    machine.stdout_of("dpkg --no-triggers --install /mnt/peermon.deb 2>&1");
    Some(machine)
}

#[test]
fn deb_upgrade_keeps_network_open() {
    let Some(machine) = machine_with_deb("") else { return };
    // Earlier releases ran without a key, and without that setting.
    machine.stdout_of("cd /etc/peermon && rm gossip.key && peermon settings set gossip.require_key false 2>&1");
    machine.stdout_of("peermon daemon --detach 2>&1 && sed -i /^require_key/d /etc/peermon/peermon.toml");

    let output = machine.stdout_of("dpkg --no-triggers --install /mnt/peermon.deb 2>&1");
    assert!(output.contains("require_key = false was written"), "{output}");
    assert!(!machine.path("/etc/peermon/gossip.key").exists());
    assert_eq!(machine.stdout_of("peermon settings get gossip.require_key"), "false\n");
}

#[test]
fn deb_reinstallation_replaces_deleted_key() {
    let Some(machine) = machine_with_deb("") else { return };
    machine.stdout_of("dpkg --no-triggers --remove peermon 2>&1 && rm -r /etc/peermon");

    machine.stdout_of("dpkg --no-triggers --install /mnt/peermon.deb 2>&1");
    assert_eq!(machine.stdout_of("stat -c %U:%G:%a /etc/peermon/gossip.key"), "root:peermon:640\n");
}

#[test]
fn deb_purge_keeps_foreign_account() {
    let Some(machine) = machine_with_deb("useradd --system --comment 'a person' peermon") else { return };

    machine.stdout_of("dpkg --no-triggers --purge peermon 2>&1");
    machine.stdout_of("id peermon");
}

#[test]
fn deb_purge_keeps_key_of_other_installation() {
    let Some(machine) = machine_with_deb("") else { return };
    machine.stdout_of("mkdir -p /usr/local/share/peermon && touch /usr/local/share/peermon/installed");

    machine.stdout_of("dpkg --no-triggers --purge peermon 2>&1");
    assert!(machine.path("/etc/peermon/gossip.key").exists());
}

#[test]
fn deb_builds_for_another_architecture() {
    let Some((_dir, deb)) = build_for(Path::new(PROJECT_DIR), "deb", "aarch64-unknown-linux-gnu") else { return };
    assert!(deb.to_str().unwrap().ends_with("_arm64.deb"), "{}", deb.display());
    let architecture = run_tool("dpkg-deb", &["--field", deb.to_str().unwrap(), "Architecture"]).unwrap().stdout;
    assert_eq!(architecture, "arm64\n");
}

#[test]
fn unknown_debian_architecture_is_reported() {
    let output = Command::new(Path::new(PROJECT_DIR).join("packaging/build"))
        .arg("deb")
        .env("CARGO_BUILD_TARGET", "sparc64-unknown-linux-gnu")
        .output()
        .unwrap();
    let Outcome { stdout, stderr, code } = output.into();
    assert_eq!((stdout.as_str(), code), ("", Some(1)));
    check_contains(&stderr, &["no Debian architecture is known for sparc64", "\nhint: "]);
}

#[test]
fn rpm_has_expected_files_config_and_dependencies() {
    let Some((dir, rpm)) = build(Path::new(PROJECT_DIR), "rpm") else { return };
    // Even a query creates a database, on Debian in the home directory.
    let database = format!("--dbpath={}/db", dir.path().display());
    let query = |option| run_tool("rpm", &[&database, "-qp", option, rpm.to_str().unwrap()]).unwrap().stdout;

    let listing = query("-l");
    for module in ["/peermonlib/__init__.py", "/peermonlib/dask.py"] {
        assert!(listing.lines().any(|line| line.ends_with(module)), "{listing}");
    }
    for file in [
        "/usr/bin/peermon",
        "/usr/bin/smarterSSH",
        "/usr/lib/systemd/system/peermon.service",
        "/usr/share/man/man1/peermon.1.gz",
    ] {
        assert!(listing.lines().any(|line| line == file), "{file}: {listing}");
    }
    let settings = query("-c");
    assert_eq!(settings, "/etc/peermon/machines.txt\n/etc/peermon/peermon.toml\n/etc/peermon/valid_ips.txt\n");
    let scripts = query("--scripts");
    check_contains(&scripts, &["useradd", "peermon-dns", "systemctl preset peermon.service"]);
    // Dependencies are on files, because openSUSE and Fedora use different package names.
    let requires = query("--requires");
    check_contains(&requires, &["libc.so.6", "/usr/sbin/useradd"]);
    for requirement in requires.lines() {
        assert!(requirement.starts_with('/') || requirement.contains('('), "depends on a package name: {requirement}");
    }
    let licences = query("-L");
    for file in ["LICENSE-MIT", "LICENSE-APACHE", "THIRD-PARTY-NOTICES"] {
        assert!(licences.lines().any(|line| line == format!("/usr/share/licenses/peermon/{file}")), "{licences}");
    }
}

/// Builds and installs an RPM that has only a file in `/usr/bin`.
const INSTALL_OTHER_PYTHON: &str = r#"
set -e
cd /mnt
printf '%s\n' 'Name: python' 'Version: 3.99' 'Release: 1' 'Summary: Python' 'License: MIT' 'BuildArch: noarch' '%description' \
    '%install' 'install -D /dev/null %{buildroot}/usr/bin/python3.99' '%files' /usr/bin/python3.99 >python.spec
rpmbuild --quiet --define '_topdir /mnt/build' -bb python.spec 2>&1
rpm --dbpath /mnt/db --force-debian --nodeps --install build/RPMS/noarch/python-*.rpm
"#;

#[test]
fn rpm_installs_python_library_and_removes_cleanly() {
    let Some((_dir, rpm)) = build(Path::new(PROJECT_DIR), "rpm") else { return };
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    fs::copy(rpm, machine.path("/mnt/peermon.rpm")).unwrap();
    machine.install_stub("systemctl", "echo \"$*\" >>/mnt/calls\n[ \"$2\" != is-enabled ] || exit 0\n");
    // rpm sets its own PATH.
    machine.stdout_of("rm -f /usr/bin/systemctl && cp /mnt/stand-ins/systemctl /usr/bin/systemctl");
    let files = || machine.stdout_of("find /usr /etc -xdev -name '*peermon*' | sort");
    let before = files();
    machine.stdout_of("mkdir /mnt/db && rpm --dbpath /mnt/db --force-debian --nodeps --install /mnt/peermon.rpm");
    assert_eq!(machine.stdout_of("id -gn peermon; id -gn peermon-dns"), "peermon\npeermon-dns\n");
    let import = "cd / && setpriv --reuid=65534 --regid=65534 --clear-groups python3 -B -c 'import peermonlib'";
    machine.stdout_of(import);

    // A later Python gets the link too.
    machine.stdout_of("rm /usr/lib/python3*/*-packages/peermonlib");
    machine.stdout_of(INSTALL_OTHER_PYTHON);
    machine.stdout_of(import);
    check_contains(
        &machine.stdout_of("cat /mnt/calls"),
        &["preset peermon.service\n", "enable --now peermon.service\n"],
    );
    machine.stdout_of("rpm --dbpath /mnt/db --force-debian --nodeps --erase peermon");
    assert_eq!(machine.stdout_of("ls /etc/peermon"), "gossip.key\n");
    machine.stdout_of("rm -r /etc/peermon");
    assert_eq!(files(), before, "only the users may remain");
}

#[test]
fn rpm_adopts_existing_key_and_user() {
    let Some((_dir, rpm)) = build(Path::new(PROJECT_DIR), "rpm") else { return };
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    fs::copy(rpm, machine.path("/mnt/peermon.rpm")).unwrap();
    machine.stdout_of("/mnt/peermon keygen /mnt/key && install -D -m 600 /mnt/key /etc/peermon/gossip.key");
    machine.stdout_of("useradd --system --gid nogroup peermon");

    machine.stdout_of("mkdir /mnt/db && rpm --dbpath /mnt/db --force-debian --nodeps --install /mnt/peermon.rpm");
    assert_eq!(machine.stdout_of("stat -c %U:%G:%a /etc/peermon/gossip.key"), "root:peermon:640\n");
    machine.stdout_of("cmp /mnt/key /etc/peermon/gossip.key && peermon daemon --check");
}

#[test]
fn rpm_advises_on_private_daemon() {
    let Some((_dir, rpm)) = build(Path::new(PROJECT_DIR), "rpm") else { return };
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    fs::copy(rpm, machine.path("/mnt/peermon.rpm")).unwrap();
    machine.install("--user");
    let run_rpm = |options| {
        machine.stdout_of(&format!("rpm --dbpath /mnt/db --force-debian --nodeps {options} /mnt/peermon.rpm 2>&1"))
    };

    let advice = ["a private daemon of root", "./install.sh --uninstall --user", "then run: sudo systemctl restart"];
    let output = run_rpm("--install");
    check_contains(&output, &advice);
    assert!(!output.contains("install.sh: "), "{output}");

    let upgrade = run_rpm("--upgrade --replacepkgs");
    assert!(!upgrade.contains("private daemon"), "{upgrade}");
}

#[test]
fn source_archive_is_complete_and_reproducible() {
    let Some((dir, tar)) = build(Path::new(PROJECT_DIR), "tar") else { return };
    let version = env!("CARGO_PKG_VERSION");
    assert!(tar.ends_with(format!("source/peermon-{version}.tar.gz")), "{}", tar.display());
    let unpacked = Command::new("tar").arg("-xzf").arg(&tar).arg("-C").arg(dir.path()).status().unwrap();
    assert!(unpacked.success());
    let source = dir.path().join(format!("peermon-{version}"));
    for file in [
        "Cargo.toml",
        "Cargo.lock",
        "install.sh",
        "src/main.rs",
        "packaging/build",
        "packaging/man/peermon.1",
        "LICENSE-MIT",
    ] {
        assert!(source.join(file).is_file(), "{file}");
    }
    assert!(!source.join("target").exists() && !source.join(".git").exists());
    let Some((_dir, rebuilt)) = build(&source, "tar") else { return };
    assert!(fs::read(&tar).unwrap() == fs::read(&rebuilt).unwrap(), "the archive built from the archive differs");
}
