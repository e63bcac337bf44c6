//! No tool chooses a host whose address is unusable from here, whichever peer reported it.

use peermon::model::HostView;

use crate::command::{check_failure, run_against};
use crate::fake_daemon::{Behavior, FakeDaemon, table};
use crate::rows::{host, host_with_load};

#[test]
fn peers_with_loopback_or_link_local_address_are_skipped() {
    for address in ["127.0.0.1", "127.0.1.1", "::1", "169.254.9.9", "fe80::1"] {
        let address = address.parse().unwrap();
        // It is idle, so it would otherwise rank first.
        let unusable_host = HostView { address, addresses: vec![address], ..host("odd") };
        let daemon = FakeDaemon::with_hosts(vec![
            host_with_load("own", 3.0, 4, 8),
            unusable_host,
            host_with_load("good", 1.0, 4, 8),
        ]);
        for command in [
            "query -n 1",
            "query -I",
            "mpigen -I -",
            "mpigen -I --format intel -",
            "ssh --print --no-probe",
            "ssh -i -I",
        ] {
            let outcome = run_against(&daemon, command);
            assert_eq!(outcome.code, Some(0), "{command}: {outcome:?}");
            assert!(!outcome.stdout.is_empty(), "{command}: {outcome:?}");
            let is_chosen = outcome.stdout.contains("odd") || outcome.stdout.contains(&address.to_string());
            assert!(!is_chosen, "{command}: {outcome:?}");
        }
        let explanation = run_against(&daemon, "query --explain");
        assert!(explanation.stderr.contains("its address is not usable"), "{explanation:?}");
        // It is not chosen even if no other host is eligible.
        let last_resort = run_against(&daemon, "ssh --print --no-probe --exclude own,good");
        assert_eq!(last_resort.code, Some(4), "{last_resort:?}");
    }
}

#[test]
fn dns_update_explains_loopback_refusal() {
    let address = "127.0.0.1".parse().unwrap();
    for (up_seconds, isolated) in [(1, false), (3_600, false), (3_600, true)] {
        let mut table = table(vec![HostView { address, addresses: vec![address], ..host("own") }]);
        table.up_seconds = up_seconds;
        table.isolated = isolated;
        let daemon = FakeDaemon::with_behavior(Behavior::Table(Box::new(table)));

        let outcome = run_against(&daemon, "dns-update --zone lab.test --name loopback");
        check_failure(&outcome, 4, "loopback addresses, which are never published", "--dry-run");

        let preview = run_against(&daemon, "dns-update --zone lab.test --name loopback --dry-run").expect_success();
        assert!(preview.stdout.contains("IN A 127.0.0.1"), "{preview:?}");
    }
}
