//! `--dry-run` where a real run would send no update.

use peermon::model::{HostState, HostView};

use crate::command::check_failure;
use crate::support::dns_update::{Updater, lab_host};
use crate::support::fake_name_server::{Action, Behavior, FakeServer};

#[test]
fn preview_names_every_excluded_host() {
    let server = FakeServer::start(Behavior { query_actions: vec![Action::NoResponse], ..Behavior::correct() });
    let dead_host = HostView { state: HostState::Dead, ..lab_host(3, 0.0) };
    let updater = Updater::with_hosts(vec![lab_host(1, 0.0), lab_host(2, 8.0), dead_host]);
    let arguments = format!("--zone lab.test -n 1 --server {} --timeout 0.1", server.address);

    let outcome = updater.run(&format!("{arguments} --dry-run"));
    assert_eq!((outcome.stdout.as_str(), outcome.code), ("peermon.lab.test. 5 IN A 10.0.0.1 ; node1\n", Some(0)));
    for text in ["could not check the zone", "node3 (10.0.0.3): dead"] {
        assert!(outcome.stderr.contains(text), "{outcome:?}");
    }
    assert!(!outcome.stderr.contains("10.0.0.2"), "{outcome:?}");

    let explained = updater.run(&format!("{arguments} --dry-run --explain"));
    assert!(explained.stderr.contains("2  node2"), "{explained:?}");

    check_failure(&updater.run(&arguments), 7, "no answer from", "--server; --dry-run");
}

#[test]
fn loopback_hosts_are_only_previewed() {
    let server = FakeServer::start(Behavior::correct());
    let loopback_host = |number: u8| {
        let address = [127, 0, 0, number].into();
        HostView { address, addresses: vec![address], ..lab_host(number, f64::from(number) * 2.0) }
    };
    let updater = Updater::with_hosts((1..=10).map(loopback_host).collect());
    let run = |options: &str| updater.run(&format!("--zone lab.test --server {} {options}", server.address));

    let outcome = run("--dry-run");
    let expected = [1, 2, 3, 4, 5].map(|number| format!("peermon.lab.test. 5 IN A 127.0.0.{number} ; node{number}\n"));
    assert_eq!(outcome.stdout, expected.concat());
    assert!(outcome.stderr.contains("never publishes loopback addresses"), "{outcome:?}");

    for options in ["", "--dry-run --family 6", "--dry-run --only-network 10.0.0", "--dry-run --min 11"] {
        assert_eq!(run(options).code, Some(4), "{options}");
    }
    assert_eq!(server.request_counts(), (0, 0));
}
