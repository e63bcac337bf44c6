//! Python finds the library after installation by install.sh, the .deb or pip, each on an isolated machine.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::command::{Outcome, Sandbox, binary};
use crate::install_system::check_contains;
use crate::machine::{HOME, Machine};
use crate::skip;

/// The import lines from PeerMon 1.1's manual, followed by a query.
const LEGACY_MANUAL_EXAMPLE: &str = r#"
import sys
sys.path.insert(2,"/usr/sbin")  # add as 2nd element in my python library path
from peermonlib import PeermonLib
from peermonlib import PeerMonLib
lib = PeerMonLib()
print([entry.HOSTNAME for entry in lib.nodes_list])
"#;

fn package_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/python")
}

/// Whether the machine has Python 3.8 or later. If not, the test is skipped.
fn has_python(machine: &Machine) -> bool {
    let is_installed =
        machine.shell("/usr/bin/python3 -c 'import sys; sys.exit(sys.version_info < (3, 8))'").code == Some(0);
    if !is_installed {
        skip::because("/usr/bin/python3 is missing or too old");
    }
    is_installed
}

/// Runs the manual's example in a directory that does not contain the library.
#[track_caller]
pub fn check_example(machine: &Machine, command_prefix: &str) {
    fs::write(machine.path("/mnt/example.py"), LEGACY_MANUAL_EXAMPLE).unwrap();
    assert_eq!(machine.stdout_of(&format!("cd /; {command_prefix} /usr/bin/python3 /mnt/example.py")), "['ada']\n");
}

#[test]
fn system_install_adds_and_removes_python_library() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    if !has_python(&machine) {
        return;
    }
    let before = machine.list_files("/usr/local");
    let outcome = machine.install_with("PEERMON_BINARY=/mnt/peermon", "");
    assert_eq!((outcome.code, outcome.stderr.as_str()), (Some(0), ""), "{}", outcome.stdout);
    assert_eq!(machine.available_hosts(), "ada\n");
    check_example(&machine, "setpriv --reuid=65534 --regid=65534 --clear-groups");
    // As root, Python leaves compiled files behind.
    check_example(&machine, "");
    check_example(&machine, "env -i PATH=/usr/bin:/bin");
    assert!(machine.list_files("/usr/local").iter().any(|file| file.ends_with(".pyc")));
    let template = "/usr/local/share/peermon/examples/client_template.py";
    check_contains(&machine.stdout_of(&format!("{template} -n 20 -v -i")), &["ada ", " MiB free\n"]);
    assert_eq!(machine.install_with("", "--uninstall --purge").code, Some(0));
    assert_eq!(machine.list_files("/usr/local"), before);
}

#[test]
fn user_install_provides_importable_python_library() {
    let Some(machine) = Machine::new("ada") else { return };
    if !has_python(&machine) {
        return;
    }
    machine.install("--user");
    check_example(&machine, r#"PATH="$HOME/.local/bin:$PATH""#);
    // As in a crontab.
    check_example(&machine, r#"env -i HOME="$HOME" PATH=/usr/bin:/bin"#);
    assert_eq!(machine.install_with("", "--uninstall --user --purge").code, Some(0));
    let leftovers = machine.list_files(HOME);
    assert!(leftovers.iter().all(|file| file == ".config" || file == ".local"), "{leftovers:?}");
}

#[test]
fn installer_skips_library_on_file_conflict_or_missing_python() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    if !has_python(&machine) {
        return;
    }
    let code = "import site; print(site.getsitepackages()[0])";
    let library_dir = machine.stdout_of(&format!("/usr/bin/python3 -c '{code}'")).trim().to_owned();
    machine.stdout_of(&format!("mkdir -p {library_dir}/peermonlib && echo mine >{library_dir}/peermonlib/__init__.py"));
    let outcome = machine.install_with("PEERMON_BINARY=/mnt/peermon", "--no-start");
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    check_contains(&outcome.stderr, &["/peermonlib, which was installed by another tool"]);
    machine.install_with("", "--uninstall");
    assert_eq!(machine.stdout_of(&format!("cat {library_dir}/peermonlib/__init__.py")), "mine\n");
    machine.stdout_of(&format!("rm -r {library_dir}/peermonlib"));
    // A Python that is too old fails the version check with a non-zero exit code.
    machine.install_stub("python3", "exit 1");
    machine.stdout_of("rm /usr/bin/python3");
    let outcome = machine.install_with("PEERMON_BINARY=/mnt/peermon", "--no-start");
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    assert!(!machine.list_files("/usr/local").iter().any(|file| file.contains("peermonlib")));
}

#[test]
fn library_path_under_destdir_depends_on_prefix() {
    let Some(machine) = Machine::new("ada") else { return };
    for (prefix, library_dir) in
        [("/usr", "usr/lib/python3/dist-packages"), ("/usr/local", "usr/local/share/peermon/python")]
    {
        machine.stdout_of("rm -rf /mnt/image");
        machine.install(&format!("--destdir /mnt/image --prefix {prefix}"));
        assert!(
            machine.list_files("/mnt/image").contains(&format!("{library_dir}/peermonlib/__init__.py")),
            "{prefix}"
        );
    }
}

/// Runs the Python in PATH.
fn run_python(arguments: &[&str]) -> Option<Outcome> {
    let output = Command::new("python3").args(arguments).env("LC_ALL", "C.UTF-8").output().ok();
    if output.is_none() {
        skip::because("python3 is not installed");
    }
    output.map(Outcome::from)
}

#[test]
fn sources_parse_as_python_3_8() {
    let files = ["peermonlib/__init__.py", "client_template.py"].map(|file| package_dir().join(file));
    let parse = "
import ast, sys
for path in sys.argv[1:]:
    ast.parse(open(path, encoding='utf-8').read(), path, feature_version=(3, 8))
    print(path)
";
    let paths = files.each_ref().map(|path| path.to_str().unwrap());
    let Some(parsed) = run_python(&[&["-c", parse][..], &paths].concat()) else { return };
    assert_eq!((parsed.stdout.lines().collect::<Vec<_>>(), parsed.code), (paths.to_vec(), Some(0)), "{parsed:?}");
    let copy = tempfile::tempdir().unwrap();
    for path in &files {
        fs::copy(path, copy.path().join(path.file_name().unwrap())).unwrap();
    }
    let compiled = run_python(&["-W", "error", "-m", "compileall", "-q", copy.path().to_str().unwrap()]).unwrap();
    assert_eq!((compiled.stdout.as_str(), compiled.code), ("", Some(0)), "{compiled:?}");
}

#[test]
fn library_version_matches_crate_version() {
    let project = fs::read_to_string(package_dir().join("pyproject.toml")).unwrap();
    // PEP 440 spells 2.1.0-rc.1 as 2.1.0rc1.
    let version = env!("CARGO_PKG_VERSION").replace("-rc.", "rc");
    assert!(project.contains(&format!("\nversion = \"{version}\"\n")), "{version} is not in {project}");
}

/// Errors that pip prints if it cannot download the build tools.
const PIP_NETWORK_ERRORS: [&str; 4] =
    ["No matching distribution", "NewConnectionError", "Temporary failure", "ProxyError"];

#[test]
fn pip_installs_library_into_venv() {
    let sandbox = Sandbox::new();
    let home = sandbox.home.path();
    let run = |program: &Path, arguments: &str| -> Option<Outcome> {
        sandbox.program(program, arguments).env("PEERMON", binary()).output().ok().map(Outcome::from)
    };
    match run(Path::new("python3"), "-m venv environment") {
        Some(Outcome { code: Some(0), .. }) => {}
        Some(_) | None => return skip::because("no python3 with venv and pip here"),
    }
    // A build leaves files next to the source, so use a copy.
    let copied = Command::new("cp").arg("-R").arg(package_dir()).arg(home.join("python")).status().unwrap();
    assert!(copied.success());
    let pip =
        run(&home.join("environment/bin/pip"), "install --no-input --quiet --retries 1 --timeout 20 ./python").unwrap();
    if pip.code != Some(0) && PIP_NETWORK_ERRORS.iter().any(|message| pip.stderr.contains(message)) {
        return skip::because("pip cannot reach a package index");
    }
    assert_eq!(pip.code, Some(0), "{pip:?}");
    fs::write(home.join("ask.py"), "from peermonlib import PeermonLib, DaemonUnreachable\ntry:\n    PeermonLib(socket='/no.sock').nodes_list\nexcept DaemonUnreachable as error:\n    print(error.exit_code)\n").unwrap();
    let outcome = run(&home.join("environment/bin/python"), "ask.py").unwrap();
    assert_eq!((outcome.stdout.as_str(), outcome.code), ("3\n", Some(0)), "{outcome:?}");
}
