//! `python smarterSSH -ips -n 5 > tempfile`, as the manual of PeerMon 1.1 had it: the installed executable is a script too.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use crate::command::{Outcome, Place, binary};
use crate::fake_daemon::FakeDaemon;
use crate::rows::busy;
use crate::skip;

const PROJECT: &str = env!("CARGO_MANIFEST_DIR");

fn python(place: &Place, arguments: &[&str]) -> Outcome {
    place.program("python3", "").args(arguments).output().unwrap().into()
}

#[test]
fn python_takes_the_installed_executable_as_it_took_the_script_of_old() {
    if Command::new("python3").arg("--version").output().is_err() {
        return skip::because("no python3 here");
    }
    let place = Place::new();
    let image = place.home.path().join("image");
    let mut install = Command::new(Path::new(PROJECT).join("install.sh"));
    install.arg("--destdir").arg(&image).args(["--prefix", "/usr", "--sysconfdir", "/etc"]);
    let installed: Outcome = install.env("PEERMON_BINARY", binary()).output().unwrap().into();
    assert_eq!(installed.code, Some(0), "{installed:?}");
    let daemon = FakeDaemon::knowing(vec![busy("node1", 0.0, 4, 8), busy("node2", 5.0, 4, 8)]);
    let addresses = [busy("node1", 0.0, 4, 8), busy("node2", 5.0, 4, 8)].map(|host| format!("{}\n", host.address));
    let ssh = image.join("usr/bin/smarterSSH");
    symlink(&ssh, place.home.path().join("smarterSSH.py")).unwrap();
    let socket = daemon.socket();
    let socket = socket.to_str().unwrap();
    for script in [ssh.to_str().unwrap(), "smarterSSH.py", "./smarterSSH.py"] {
        let outcome = python(&place, &[script, "-ips", "-n", "5", "--socket", socket]);
        let expected = Outcome { stdout: addresses.concat(), stderr: String::new(), code: Some(0) };
        assert_eq!(outcome, expected, "python3 {script}");
    }
    let mpigen = image.join("usr/bin/autoMPIgen");
    let outcome = python(&place, &[mpigen.to_str().unwrap(), "-I", "-n", "2", "hosts", "--socket", socket]);
    assert_eq!((outcome.stdout.as_str(), outcome.code), ("", Some(0)), "{outcome:?}");
    assert_eq!(fs::read_to_string(place.home.path().join("hosts")).unwrap(), addresses.concat());
    // Its exit code is the tool's own.
    let outcome = python(&place, &[mpigen.to_str().unwrap(), "-n", "0", "hosts"]);
    assert!(outcome.stderr.starts_with("autoMPIgen: ") && outcome.code == Some(2), "{outcome:?}");
    // What was installed may be installed from: it stays one executable with one archive.
    let again = place.home.path().join("again");
    let mut install = Command::new(Path::new(PROJECT).join("install.sh"));
    install.arg("--destdir").arg(&again).args(["--prefix", "/usr", "--sysconfdir", "/etc"]);
    assert!(install.env("PEERMON_BINARY", image.join("usr/bin/peermon")).output().unwrap().status.success());
    assert_eq!(fs::read(again.join("usr/bin/peermon")).unwrap(), fs::read(image.join("usr/bin/peermon")).unwrap());
}

#[test]
fn the_archive_behind_the_executable_holds_the_script_beside_it() {
    let text = "import sys, zipfile; sys.stdout.write(zipfile.ZipFile('old-call.zip').read('__main__.py').decode())";
    let read =
        Command::new("python3").args(["-c", text]).current_dir(Path::new(PROJECT).join("packaging/python")).output();
    let Ok(read) = read else { return skip::because("no python3 here") };
    let source = fs::read_to_string(Path::new(PROJECT).join("packaging/python/old-call/__main__.py")).unwrap();
    assert_eq!(Outcome::from(read), Outcome { stdout: source, stderr: String::new(), code: Some(0) });
}
