//! `peermon dns-update` against real name servers, and tests that need root, the resolver or real time.
//! The others are in `tests/it/dns`.

mod aliases;
mod bind;
mod campus;
mod docs;
mod hysteresis;
mod invalid_input;
mod knot;
mod packaged;
mod powerdns;
mod reserved_names;
mod responses;
pub mod server;
mod start_hint;

use std::collections::BTreeSet;

use peermon::model::{HostState, HostView};
use peermon::wire::client::HostTable;

use crate::command::{Outcome, check_failure};
use crate::fake_daemon::{Behavior, table};
use crate::support::dns_update::{SECRET, Updater, check_changed, host_at, key_block, lab_host, lab_hosts};

/// A script that stands in for BusyBox's `timeout`, which lacks most of the GNU options.
const MINIMAL_TIMEOUT: &str = r#"case $1 in -*) exit 1 ;; esac; exec /usr/bin/timeout "$@""#;

fn addresses(numbers: &[u8]) -> BTreeSet<String> {
    numbers.iter().map(|number| format!("10.0.0.{number}")).collect()
}

#[track_caller]
fn check_quiet(outcome: &Outcome) {
    assert_eq!((outcome.stdout.as_str(), outcome.stderr.as_str(), outcome.code), ("", "", Some(0)), "{outcome:?}");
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
    updater.set_table(map_hosts(&state(HostState::Left)));
    check_quiet(&updater.run(arguments));
    assert_unchanged();

    updater.daemon.set_behavior(Behavior::Table(Box::new(good_table)));
    let min = updater.run(&format!("{arguments} --min 11"));
    check_failure(&min, 4, "10 hosts are eligible, fewer than --min 11", "--explain");
    let strict = updater.run(&format!("{arguments} --strict -n 11"));
    check_failure(&strict, 5, "10 hosts, fewer than -n 11", "omit --strict");
    let excluded = updater.run(&format!("{arguments} --only-network 192.0.2"));
    check_failure(&excluded, 4, "(excluded: 10 without an address to publish)", "--explain");
    assert_unchanged();
}
