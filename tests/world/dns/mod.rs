//! `peermon dns-update` against real name servers and a misbehaving fake.

mod aliases;
mod bind;
mod campus;
mod count;
mod docs;
mod fake_server;
mod hysteresis;
mod invalid_input;
mod knot;
mod packaged;
mod powerdns;
mod preview;
mod responses;
mod selection;
pub mod server;

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use peermon::model::{HostState, HostView};
use peermon::wire::client::HostTable;

use crate::command::{Outcome, Sandbox, check_failure};
use crate::fake_daemon::{Behavior, FakeDaemon, table};
use crate::rows::host_with_load;

/// The secret of the tests' keys.
const SECRET: &str = "c2VjcmV0IG9mIHRoZSB0ZXN0cywgMzIgYnl0ZXMgbG9uZw==";

/// A script that stands in for BusyBox's `timeout`, which lacks most of the GNU options.
const MINIMAL_TIMEOUT: &str = r#"case $1 in -*) exit 1 ;; esac; exec /usr/bin/timeout "$@""#;

/// A host that runs `peermon dns-update`, with a fake daemon.
struct Updater {
    sandbox: Sandbox,
    daemon: FakeDaemon,
}

impl Updater {
    fn with_hosts(hosts: Vec<HostView>) -> Self {
        let sandbox = Sandbox::new();
        // Accept the lab's network, since this machine is not in it.
        sandbox.write_valid_ips("10.0.0\n");
        Self { sandbox, daemon: FakeDaemon::with_hosts(hosts) }
    }

    fn set_hosts(&self, hosts: Vec<HostView>) {
        self.set_table(table(hosts));
    }

    fn set_table(&self, table: HostTable) {
        self.daemon.set_behavior(Behavior::Table(Box::new(table)));
    }

    fn run(&self, arguments: &str) -> Outcome {
        self.sandbox
            .peermon(&format!("dns-update {arguments}"))
            .arg("--socket")
            .arg(self.daemon.socket())
            .output()
            .unwrap()
            .into()
    }

    /// Writes a file that only its owner can read.
    fn write_private_file(&self, name: &str, text: &str) -> PathBuf {
        let path = self.sandbox.home.path().join(name);
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o600)).unwrap();
        path
    }

    /// Writes a key file.
    fn write_key(&self, name: &str, algorithm: &str, secret: &str) -> PathBuf {
        self.write_private_file(&format!("{name}.key"), &key_block(name, algorithm, secret))
    }
}

fn key_block(name: &str, algorithm: &str, secret: &str) -> String {
    format!("key \"{name}\" {{\n\talgorithm {algorithm};\n\tsecret \"{secret}\";\n}};\n")
}

/// A host at 10.0.0.`number` with 8 cores and this load.
fn lab_host(number: u8, load: f64) -> HostView {
    let address = [10, 0, 0, number].into();
    HostView { address, addresses: vec![address], ..host_with_load(&format!("node{number}"), load, 8, 64) }
}

/// Ten hosts, best first. Their loads differ enough that there are no ties.
fn lab_hosts() -> Vec<HostView> {
    (1..=10).map(|number| lab_host(number, f64::from(number) * 2.0)).collect()
}

fn addresses(numbers: &[u8]) -> BTreeSet<String> {
    numbers.iter().map(|number| format!("10.0.0.{number}")).collect()
}

#[track_caller]
fn check_quiet(outcome: &Outcome) {
    assert_eq!((outcome.stdout.as_str(), outcome.stderr.as_str(), outcome.code), ("", "", Some(0)), "{outcome:?}");
}

/// Checks that stderr is one line that reports this change.
#[track_caller]
fn check_changed(outcome: &Outcome, expected: &str) {
    assert_eq!((outcome.stdout.as_str(), outcome.code), ("", Some(0)), "{outcome:?}");
    assert!(outcome.stderr.lines().count() == 1 && outcome.stderr.contains(expected), "'{expected}' in {outcome:?}");
}

/// Checks a first publication, a run without changes and a change. All other records in the zone must remain.
#[track_caller]
fn check_update_cycle(server: &server::Server, updater: &Updater, zone: &str, arguments: &str) {
    let run = || updater.run(&format!("--zone {zone} -n 3 --server {} {arguments}", server.address()));
    let other_records = || {
        let records = server.records(zone).into_iter();
        records.filter(|line| !line.contains(" SOA ") && !line.contains(" A 10.0.0.")).collect::<BTreeSet<_>>()
    };
    let before = other_records();
    updater.set_hosts(lab_hosts());
    check_changed(&run(), &format!("peermon.{zone}: added 10.0.0.1 (node1), 10.0.0.2 (node2), 10.0.0.3 (node3)"));
    assert_eq!(server.record_set(&format!("peermon.{zone} A")), addresses(&[1, 2, 3]));
    let serial = server.serial(zone);
    check_quiet(&run());
    assert_eq!(server.serial(zone), serial);

    let mut hosts = lab_hosts();
    hosts[1].load1_hundredths = Some(10_000);
    updater.set_hosts(hosts);
    check_changed(&run(), &format!("peermon.{zone}: added 10.0.0.4 (node4); removed 10.0.0.2 (node2)"));
    assert_eq!(server.record_set(&format!("peermon.{zone} A")), addresses(&[1, 3, 4]));
    assert!(server.serial(zone) > serial);
    assert_eq!(other_records(), before);
    assert!(before.iter().any(|line| line.contains(" TXT ")) && before.iter().any(|line| line.contains(" SSHFP ")));
}

/// Checks that the server does not start every answer with the same address.
#[track_caller]
fn check_order_varies(server: &server::Server, zone: &str) {
    let query = format!("+nocookie peermon.{zone} A");
    let first = server.dig(&query).remove(0);
    assert!((0..30).any(|_| server.dig(&query)[0] != first), "{first} always comes first");
}

/// Checks that no kind of unusable host table changes any record. `assert_unchanged` inspects the zone.
fn check_never_emptied(updater: &Updater, arguments: &str, assert_unchanged: impl Fn()) {
    let state = |state| move |host: HostView| HostView { state, ..host };
    let collector = |host: HostView| HostView { collector: true, ..host };
    let map_hosts = |change: &dyn Fn(HostView) -> HostView| table(lab_hosts().into_iter().map(change).collect());
    let table_with_address = |text: &str| {
        let address: std::net::IpAddr = text.parse().unwrap();
        table(lab_hosts().into_iter().map(|host| HostView { address, addresses: vec![address], ..host }).collect())
    };
    let good_table = table(lab_hosts());
    for (bad_table, message, hint) in [
        (map_hosts(&state(HostState::Dead)), "no host is eligible (excluded: 10 dead)", "--explain"),
        (map_hosts(&state(HostState::Suspect)), "no host is eligible (excluded: 10 suspect)", "--explain"),
        (map_hosts(&state(HostState::Left)), "no host is eligible (excluded: 10 left)", "--explain"),
        (map_hosts(&collector), "no host is eligible (excluded: 10 collector)", "--explain"),
        (
            map_hosts(&|host| HostView { load1_hundredths: None, ..host }),
            "(excluded: 10 with unknown load)",
            "--explain",
        ),
        (map_hosts(&|host| HostView { cores: None, ..host }), "(excluded: 10 with unknown core count)", "--explain"),
        (map_hosts(&state(HostState::Late)), "metrics of all hosts are stale", "records were not changed"),
        (table_with_address("127.0.0.1"), "loopback addresses, which are never published", "--dry-run"),
        (table_with_address("169.254.1.1"), "(excluded: 10 without an address to publish)", "--explain"),
        (table_with_address("fe80::1"), "(excluded: 10 without an address to publish)", "--explain"),
        (HostTable { isolated: true, ..good_table.clone() }, "no contact with any peer", "records were not changed"),
        (
            HostTable { up_seconds: 39, ..table(lab_hosts().split_off(1)) },
            "the daemon started 39 s ago and needs 40 s",
            "records were not changed",
        ),
    ] {
        updater.daemon.set_behavior(Behavior::Table(Box::new(bad_table)));
        check_failure(&updater.run(arguments), 4, message, hint);
        assert_unchanged();
    }
    updater.daemon.set_behavior(Behavior::Table(Box::new(good_table)));
    let min = updater.run(&format!("{arguments} --min 11"));
    check_failure(&min, 4, "10 hosts are eligible, fewer than --min 11", "--explain");
    let strict = updater.run(&format!("{arguments} --strict -n 11"));
    check_failure(&strict, 5, "10 hosts, fewer than -n 11", "omit --strict");
    let excluded = updater.run(&format!("{arguments} --only-network 192.0.2"));
    check_failure(&excluded, 4, "(excluded: 10 without an address to publish)", "--explain");
    assert_unchanged();
}
