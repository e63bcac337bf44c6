//! The installed executable also runs as a Python script, as in PeerMon 1.1's manual: `python smarterSSH -ips -n 5`.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use crate::command::{Outcome, Sandbox, binary};
use crate::fake_daemon::FakeDaemon;
use crate::rows::host_with_load;
use crate::skip;

const PROJECT_DIR: &str = env!("CARGO_MANIFEST_DIR");

fn run_python(sandbox: &Sandbox, arguments: &[&str]) -> Outcome {
    sandbox.program("python3", "").args(arguments).output().unwrap().into()
}

#[test]
fn python_runs_installed_executable_as_script() {
    if Command::new("python3").arg("--version").output().is_err() {
        return skip::because("python3 is not installed");
    }
    let sandbox = Sandbox::new();
    let image = sandbox.home.path().join("image");
    let mut install = Command::new(Path::new(PROJECT_DIR).join("install.sh"));
    install.arg("--destdir").arg(&image).args(["--prefix", "/usr", "--sysconfdir", "/etc"]);
    let installed: Outcome = install.env("PEERMON_BINARY", binary()).output().unwrap().into();
    assert_eq!(installed.code, Some(0), "{installed:?}");
    let daemon = FakeDaemon::with_hosts(vec![host_with_load("node1", 0.0, 4, 8), host_with_load("node2", 5.0, 4, 8)]);
    let addresses = [host_with_load("node1", 0.0, 4, 8), host_with_load("node2", 5.0, 4, 8)]
        .map(|host| format!("{}\n", host.address));
    let ssh = image.join("usr/bin/smarterSSH");
    symlink(&ssh, sandbox.home.path().join("smarterSSH.py")).unwrap();
    let socket = daemon.socket();
    let socket = socket.to_str().unwrap();
    for script in [ssh.to_str().unwrap(), "smarterSSH.py", "./smarterSSH.py"] {
        let outcome = run_python(&sandbox, &[script, "-ips", "-n", "5", "--socket", socket]);
        let expected = Outcome { stdout: addresses.concat(), stderr: String::new(), code: Some(0) };
        assert_eq!(outcome, expected, "python3 {script}");
    }
    let mpigen = image.join("usr/bin/autoMPIgen");
    let outcome = run_python(&sandbox, &[mpigen.to_str().unwrap(), "-I", "-n", "2", "hosts", "--socket", socket]);
    assert_eq!((outcome.stdout.as_str(), outcome.code), ("", Some(0)), "{outcome:?}");
    assert_eq!(fs::read_to_string(sandbox.home.path().join("hosts")).unwrap(), addresses.concat());
    // Python exits with the tool's exit code.
    let outcome = run_python(&sandbox, &[mpigen.to_str().unwrap(), "-n", "0", "hosts"]);
    assert!(outcome.stderr.starts_with("autoMPIgen: ") && outcome.code == Some(2), "{outcome:?}");
    // Installing from an installed executable must not append a second archive.
    let second_image = sandbox.home.path().join("again");
    let mut install = Command::new(Path::new(PROJECT_DIR).join("install.sh"));
    install.arg("--destdir").arg(&second_image).args(["--prefix", "/usr", "--sysconfdir", "/etc"]);
    assert!(install.env("PEERMON_BINARY", image.join("usr/bin/peermon")).output().unwrap().status.success());
    assert_eq!(
        fs::read(second_image.join("usr/bin/peermon")).unwrap(),
        fs::read(image.join("usr/bin/peermon")).unwrap()
    );
}

#[test]
fn embedded_zip_contains_current_python_script() {
    let text = "import sys, zipfile; sys.stdout.write(zipfile.ZipFile('old-call.zip').read('__main__.py').decode())";
    let extraction = Command::new("python3")
        .args(["-c", text])
        .current_dir(Path::new(PROJECT_DIR).join("packaging/python"))
        .output();
    let Ok(extraction) = extraction else { return skip::because("python3 is not installed") };
    let source = fs::read_to_string(Path::new(PROJECT_DIR).join("packaging/python/old-call/__main__.py")).unwrap();
    assert_eq!(Outcome::from(extraction), Outcome { stdout: source, stderr: String::new(), code: Some(0) });
}
