//! Error responses: each has its own message, hint and exit code, and changes no records.

use std::time::Duration;

use domain::base::iana::Rcode;
use peermon::dns::{DnsClient, OwnerName, Server};

use crate::command::check_failure;
use crate::support::dns_update::{Updater, check_changed, check_fails, lab_host, on_queries, on_updates, run_with_key};
use crate::support::fake_name_server::{Action, Behavior, FakeServer};

/// The secret of a different key.
const OTHER_SECRET: &str = "YW5vdGhlciBzZWNyZXQgb2YgdGhlIHRlc3RzLCB5ZXM=";

#[test]
fn each_rcode_has_message_hint_and_exit_code() {
    for (code, exit_code, message, hint) in [
        (Rcode::REFUSED, 6, "rejected the request (REFUSED)", "update-policy or allow-update"),
        (Rcode::NOTIMP, 6, "rejected the request (NOTIMP)", "supports dynamic updates"),
        (Rcode::NOTAUTH, 6, "is not authoritative for the zone lab.test (NOTAUTH)", "--server is its primary"),
        (Rcode::NOTZONE, 2, "the name is not in the zone lab.test (NOTZONE)", "--zone matches a zone"),
        (Rcode::SERVFAIL, 7, "reported a server failure (SERVFAIL)", "can write to the zone's directory"),
        (Rcode::FORMERR, 1, "returned FORMERR", "log"),
    ] {
        let query_hint = if code == Rcode::REFUSED { "spelling of --zone" } else { hint };
        check_fails(on_queries(Action::Code(code)), exit_code, message, query_hint);
        check_fails(on_updates(Action::Code(code)), exit_code, message, hint);
    }
    check_fails(
        on_updates(Action::Code(Rcode::NXDOMAIN)),
        2,
        "reports that the name does not exist (NXDOMAIN)",
        "--zone matches a zone",
    );
    check_fails(
        on_queries(Action::NotAuthoritative),
        6,
        "is not authoritative for the zone lab.test",
        "--server is its primary",
    );
}

#[test]
fn rejected_update_points_to_the_keys_grant() {
    check_fails(on_updates(Action::Code(Rcode::REFUSED)), 6, "(REFUSED)", "grants this name to that key");
    check_fails(on_updates(Action::Code(Rcode::NOTAUTH)), 6, "(NOTAUTH)", "Knot also needs a key in --key-file");
}

#[test]
fn distinguishes_bad_key_and_bad_secret() {
    let secret = |secret| Behavior { secret, ..Behavior::correct() };
    check_fails(secret(None), 6, "does not know the key 'k' (BADKEY)", "the same key");
    check_fails(secret(Some(OTHER_SECRET)), 6, "has a different secret for the key 'k' (BADSIG)", "copy the key file");
}

#[test]
fn retries_without_edns_when_unsupported() {
    for code in [Rcode::FORMERR, Rcode::NOTIMP] {
        let (outcome, server) = run_with_key(on_queries(Action::NoEdns(code)), "-n 1");
        check_changed(&outcome, "added 10.0.0.1 (node1); removed 192.0.2.99");
        // The rejected query, then one query per address family, one for the zone and one for its name servers.
        assert_eq!(server.request_counts(), (5, 1), "{code}");
    }
}

#[test]
fn large_update_fails_when_tcp_is_refused() {
    let server = FakeServer::start(Behavior::correct());
    let hosts = (0..100).map(|number| lab_host(number, 0.0)).collect();
    let updater = Updater::with_hosts(hosts);
    let outcome = updater.run(&format!("--zone lab.test --server {} -n 100 --timeout 10", server.address));
    check_failure(&outcome, 7, "cannot send a message of ", "allow TCP connections");
    assert!(outcome.stderr.contains(" over TCP ("), "{outcome:?}");
}

#[test]
fn valid_response_is_accepted_after_forged_one() {
    let actions = vec![Action::ForgedThenCorrect];
    let (outcome, server) = run_with_key(
        Behavior { query_actions: actions.clone(), update_actions: actions, ..Behavior::correct() },
        "-n 1",
    );
    check_changed(&outcome, "peermon.lab.test: added 10.0.0.1 (node1); removed 192.0.2.99");
    assert_eq!(server.applied_updates(), 1);
}

#[test]
fn truncated_response_is_retried_over_tcp() {
    let truncating = |tcp_action| Behavior { tcp_action, ..on_queries(Action::Truncated) };
    let (outcome, _) = run_with_key(truncating(Some(Action::Correct)), "-n 1");
    check_changed(&outcome, "added 10.0.0.1 (node1)");
    let (outcome, server) =
        run_with_key(Behavior { tcp_action: Some(Action::Correct), ..on_updates(Action::Truncated) }, "-n 1");
    check_changed(&outcome, "added 10.0.0.1 (node1)");
    assert_eq!(server.applied_updates(), 1);
    check_fails(truncating(None), 7, "truncated its reply", "TCP");
    check_fails(truncating(Some(Action::Truncated)), 7, "TCP reply was truncated too", "TCP");
    check_fails(truncating(Some(Action::Unsigned)), 7, "cannot verify the reply", "");
    check_fails(truncating(Some(Action::Code(Rcode::REFUSED))), 6, "rejected the request (REFUSED)", "");
}

#[test]
fn conflicting_update_is_retried_once() {
    for code in [Rcode::NXRRSET, Rcode::YXRRSET] {
        // Unchanged records after a failed prerequisite mean a wildcard.
        let update_actions = vec![Action::Code(code), Action::Correct];
        let behavior = Behavior { update_actions, is_wildcard: true, ..Behavior::correct() };
        let (outcome, server) = run_with_key(behavior, "-n 1");
        check_changed(&outcome, "added 10.0.0.1 (node1)");
        assert_eq!(server.request_counts(), (6, 2));
        let (outcome, server) = run_with_key(on_updates(Action::Code(code)), "-n 1");
        check_failure(
            &outcome,
            1,
            "the update of peermon.lab.test conflicted with another change 2 times",
            "another host updates",
        );
        assert_eq!((server.request_counts().1, server.applied_updates()), (2, 0));
    }
}

#[test]
fn refused_underscore_names_check_names() {
    let refusing = || on_updates(Action::Code(Rcode::REFUSED));
    check_failure(&run_with_key(refusing(), "--name cs_lab").0, 6, "(REFUSED)", "check-names");
    assert!(!run_with_key(refusing(), "--name cs-lab").0.stderr.contains("check-names"));
}

#[test]
fn only_authority_shows_missing_addresses() {
    let owner = OwnerName::parse("peermon", &"lab.test".parse().unwrap()).unwrap();
    let no_name = Action::Code(Rcode::NXDOMAIN);
    for (query_actions, address, is_missing) in [
        (vec![no_name], "192.0.2.99", true),
        (vec![Action::Correct], "10.0.0.2", true),
        (vec![Action::Correct], "192.0.2.99", false),
        // A secondary that gets the change late.
        (vec![no_name, no_name, Action::Correct], "192.0.2.99", false),
        (vec![Action::NotAuthoritative], "10.0.0.2", false),
        (vec![Action::Code(Rcode::REFUSED)], "10.0.0.2", false),
        (vec![Action::NoResponse], "10.0.0.2", false),
    ] {
        let server = FakeServer::start(Behavior { query_actions: query_actions.clone(), ..Behavior::correct() });
        let mut client = DnsClient::new(&Server::Address(server.address), None, Duration::from_secs(4), 1).unwrap();
        let addresses = ["10.0.0.1", address].map(|address| address.parse().unwrap()).into();
        assert_eq!(client.is_missing_at(server.address.ip(), &owner, &addresses), is_missing, "{query_actions:?}");
    }
}
