//! A queue's `logins/accepted`: the unattended logins that have worked, one per line and the latest first.

use std::fs;
use std::path::Path;

use nix::unistd::gethostname;

use crate::fixture;
use crate::host::Host;
use crate::job_records::{STORE, run, start, submit};

const FIXTURE: &str = "accepted-logins.txt";

fn accepted_logins_path() -> String {
    format!("{STORE}/queue/{}/logins/accepted", gethostname().unwrap().to_str().unwrap())
}

/// Each set of ssh options counts as a different login.
fn run_job(host: &Host, ssh_option: &str) {
    let id = submit(host, "login", &format!("-o {ssh_option}"), "true");
    assert_eq!(run(host, &format!("wait {id}")).code, Some(0));
}

#[test]
fn released_accepted_logins_are_kept() {
    for release in fixture::releases_since("66d9daf4") {
        let old = fixture::read(&release.join(FIXTURE));
        let host = start();
        host.write(&accepted_logins_path(), &old);

        run_job(&host, "ServerAliveCountMax=9");

        let new = host.read_text(&accepted_logins_path());
        let (added, kept) = new.split_once('\n').unwrap();
        assert_eq!(kept, old);
        let shape = |line: &str| line.replace(|c: char| c.is_ascii_hexdigit(), "0");
        assert_eq!(shape(added), shape(old.lines().next().unwrap()));
    }
}

pub fn record(directory: &Path) {
    let host = start();
    run_job(&host, "Compression=no");
    run_job(&host, "Compression=yes");
    fs::copy(host.path(&accepted_logins_path()), directory.join(FIXTURE)).unwrap();
}
