//! Runs `peermon dns-update` with a fake daemon, and checks its output.

use std::fs::{self, Permissions};
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use peermon::model::{DaemonStatus, HostView};
use peermon::wire::client::HostTable;

use super::command::{Outcome, Sandbox, check_failure};
use super::fake_daemon::{self, FakeDaemon, status, table};
use super::fake_name_server::{Action, Behavior, FakeServer};
use super::rows::host_with_load;

/// The secret of the tests' keys.
pub const SECRET: &str = "c2VjcmV0IG9mIHRoZSB0ZXN0cywgMzIgYnl0ZXMgbG9uZw==";

/// A host that runs `peermon dns-update`, with a fake daemon.
pub struct Updater {
    pub sandbox: Sandbox,
    pub daemon: FakeDaemon,
}

impl Updater {
    pub fn with_hosts(hosts: Vec<HostView>) -> Self {
        let sandbox = Sandbox::new();
        // Accept the lab's network, since this machine is not in it.
        sandbox.write_valid_ips("10.0.0\n");
        let updater = Self { sandbox, daemon: FakeDaemon::with_hosts(hosts.clone()) };
        updater.set_hosts(hosts);
        updater
    }

    pub fn set_hosts(&self, hosts: Vec<HostView>) {
        self.set_table(table(hosts));
    }

    pub fn set_table(&self, table: HostTable) {
        self.set_state(table, status());
    }

    /// Like [`Self::set_hosts`], in a network with a key.
    pub fn set_keyed_hosts(&self, hosts: Vec<HostView>) {
        self.set_state(table(hosts), DaemonStatus { keyed: true, ..status() });
    }

    pub fn set_state(&self, table: HostTable, status: DaemonStatus) {
        self.daemon.set_behavior(fake_daemon::Behavior::OldDaemon(Box::new((table, status))));
    }

    pub fn run(&self, arguments: &str) -> Outcome {
        self.sandbox
            .peermon(&format!("dns-update {arguments}"))
            .arg("--socket")
            .arg(self.daemon.socket())
            .output()
            .unwrap()
            .into()
    }

    /// Writes a file that only its owner can read.
    pub fn write_private_file(&self, name: &str, text: &str) -> PathBuf {
        let path = self.sandbox.home.path().join(name);
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o600)).unwrap();
        path
    }

    /// Writes a key file.
    pub fn write_key(&self, name: &str, algorithm: &str, secret: &str) -> PathBuf {
        self.write_private_file(&format!("{name}.key"), &key_block(name, algorithm, secret))
    }
}

pub fn key_block(name: &str, algorithm: &str, secret: &str) -> String {
    format!("key \"{name}\" {{\n\talgorithm {algorithm};\n\tsecret \"{secret}\";\n}};\n")
}

/// A host at 10.0.0.`number` with 8 cores and this load.
pub fn lab_host(number: u8, load: f64) -> HostView {
    let address = [10, 0, 0, number].into();
    HostView { address, addresses: vec![address], ..host_with_load(&format!("node{number}"), load, 8, 64) }
}

/// Like [`lab_host`], with these addresses. It advertises the first.
pub fn host_at(number: u8, load: f64, addresses: &[&str]) -> HostView {
    let addresses: Vec<IpAddr> = addresses.iter().map(|address| address.parse().unwrap()).collect();
    HostView { address: addresses[0], addresses, ..lab_host(number, load) }
}

/// Ten hosts, best first. Their loads differ enough that there are no ties.
pub fn lab_hosts() -> Vec<HostView> {
    (1..=10).map(|number| lab_host(number, f64::from(number) * 2.0)).collect()
}

/// Checks that stderr is one line that reports this change.
#[track_caller]
pub fn check_changed(outcome: &Outcome, expected: &str) {
    assert_eq!((outcome.stdout.as_str(), outcome.code), ("", Some(0)), "{outcome:?}");
    assert!(outcome.stderr.lines().count() == 1 && outcome.stderr.contains(expected), "'{expected}' in {outcome:?}");
}

/// Runs `dns-update` once with the key `k` against a fake server.
pub fn run_with_key(behavior: Behavior, arguments: &str) -> (Outcome, FakeServer) {
    let server = FakeServer::start(behavior);
    let updater = Updater::with_hosts(lab_hosts());
    let key = updater.write_key("k", "hmac-sha256", SECRET);
    let timeout_option = if arguments.contains("--timeout") { "" } else { "--timeout 10" };
    let outcome = updater.run(&format!(
        "--zone lab.test --server {} --key-file {} {timeout_option} {arguments}",
        server.address,
        key.display()
    ));
    (outcome, server)
}

/// Checks that a run fails with this exit code, message and hint, and that no update was applied.
#[track_caller]
pub fn check_fails(behavior: Behavior, code: i32, message: &str, hint: &str) {
    let description = format!("{behavior:?}");
    let (outcome, server) = run_with_key(behavior, "");
    assert_eq!(outcome.code, Some(code), "{description}: {outcome:?}");
    check_failure(&outcome, code, message, hint);
    assert_eq!(server.applied_updates(), 0, "{description}");
    assert!(outcome.stderr.starts_with("peermon dns-update: "), "{outcome:?}");
}

pub fn on_queries(action: Action) -> Behavior {
    Behavior { query_actions: vec![action], ..Behavior::correct() }
}

pub fn on_updates(action: Action) -> Behavior {
    Behavior { update_actions: vec![action], ..Behavior::correct() }
}
