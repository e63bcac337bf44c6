//! A submitting host's file in `known-names`: the user's account, and the addresses to which names last resolved.

use std::fs;
use std::path::Path;

use nix::mount::{MsFlags, mount};
use nix::unistd::gethostname;
use serde_json::Value;

use crate::fixture;
use crate::host::{self, Host};
use crate::job_records::{RECORDED_HOST, run, start, submit};

const FIXTURE: &str = "known-names.json";

/// The name that resolves while recording. No other recorder uses it.
const RESOLVED_NAME: &str = "named1";

fn known_names_path() -> String {
    format!(".local/state/peermon/known-names/{}", gethostname().unwrap().to_str().unwrap())
}

fn read_known_names(host: &Host) -> Value {
    serde_json::from_slice(&host.read(&known_names_path())).unwrap()
}

#[test]
fn released_known_names_are_kept() {
    for release in fixture::releases_since("3596dc41") {
        let mut old: Value = serde_json::from_str(&fixture::read(&release.join(FIXTURE))).unwrap();
        // Another account name makes the job write the file again, without anything that it failed to read.
        old["account"] = "former-name".into();
        let host = start();
        host.write(&known_names_path(), old.to_string());

        assert_eq!(run(&host, "run --no-probe -- true").code, Some(0));

        let new = read_known_names(&host);
        assert!(new["account"].is_string(), "{new}");
        assert_ne!(new["account"], old["account"]);
        assert!(old["hosts"][RESOLVED_NAME]["addresses"][0].is_string(), "{old}");
        assert_eq!(new["hosts"][RESOLVED_NAME], old["hosts"][RESOLVED_NAME]);
    }
}

pub fn record(directory: &Path) {
    let mut host = host::stopped();
    host.start(RESOLVED_NAME);
    host.install_ssh([(RESOLVED_NAME, &host)]);
    host.install_sshd("");
    fs::create_dir(host.path("project")).unwrap();
    make_name_resolve(&host);

    let id = submit(&host, "lookup", "", "true");
    assert_eq!(run(&host, &format!("wait {id}")).code, Some(0));
    fs::copy(host.path(&known_names_path()), directory.join(FIXTURE)).unwrap();
}

/// Replaces /etc/hosts, which is safe only in the namespaces of the `record` script.
fn make_name_resolve(host: &Host) {
    assert_eq!(gethostname().unwrap(), RECORDED_HOST);
    let entries = fs::read_to_string("/etc/hosts").unwrap();
    host.write("etc/hosts", format!("{entries}\n{} {RESOLVED_NAME}\n", host.address));
    mount(Some(&host.path("etc/hosts")), "/etc/hosts", None::<&str>, MsFlags::MS_BIND, None::<&str>).unwrap();
}
