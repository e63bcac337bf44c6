//! Error responses and timeouts: each has its own message, hint and exit code, and changes no records.

use std::thread;
use std::time::Instant;

use domain::base::iana::Rcode;

use super::fake_server::{Action, Behavior, FakeServer};
use super::{SECRET, Updater, check_changed, lab_hosts};
use crate::command::{Outcome, check_failure};

/// The secret of a different key.
const OTHER_SECRET: &str = "YW5vdGhlciBzZWNyZXQgb2YgdGhlIHRlc3RzLCB5ZXM=";

/// Runs `dns-update` once with the key `k` against a fake server.
fn run(behavior: Behavior, arguments: &str) -> (Outcome, FakeServer) {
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
fn check_fails(behavior: Behavior, code: i32, message: &str, hint: &str) {
    let description = format!("{behavior:?}");
    let (outcome, server) = run(behavior, "");
    eprintln!("{description}");
    check_failure(&outcome, code, message, hint);
    assert_eq!(server.applied_updates(), 0, "{description}");
    assert!(outcome.stderr.starts_with("peermon dns-update: "), "{outcome:?}");
}

fn on_queries(action: Action) -> Behavior {
    Behavior { query_actions: vec![action], ..Behavior::correct() }
}

fn on_updates(action: Action) -> Behavior {
    Behavior { update_actions: vec![action], ..Behavior::correct() }
}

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
fn distinguishes_bad_key_bad_secret_and_clock_skew() {
    let secret = |secret| Behavior { secret, ..Behavior::correct() };
    check_fails(secret(None), 6, "does not know the key 'k' (BADKEY)", "the same key");
    check_fails(secret(Some(OTHER_SECRET)), 6, "has a different secret for the key 'k' (BADSIG)", "copy the key file");
    for (clock_offset, message) in [(1_000, "s ahead of this one (BADTIME)"), (-1_000, "s behind this one (BADTIME)")] {
        let (outcome, _) = run(Behavior { clock_offset, ..Behavior::correct() }, "");
        check_failure(&outcome, 6, message, "NTP");
        let seconds: i64 = outcome.stderr.split(" is ").nth(1).unwrap().split(' ').next().unwrap().parse().unwrap();
        assert!((998..=1_002).contains(&seconds), "{outcome:?}");
    }
}

#[test]
fn unverifiable_responses_are_rejected() {
    let cases = [
        (Action::Unsigned, "the NOERROR response is not signed"),
        (Action::ForgedSignature, "invalid signature"),
        (Action::ExpiredSignature, "time is out of range"),
        (Action::WrongId, "message ID does not match"),
        (Action::WrongQuestion, "question does not match"),
        (Action::NotAResponse, "not a response"),
        (Action::TooShort, "it is not a DNS message"),
    ];
    // Each run waits for a valid response until its timeout.
    thread::scope(|scope| {
        for (action, message) in cases {
            scope.spawn(move || check_fails(on_queries(action), 7, message, "--server is the primary itself"));
            scope.spawn(move || {
                check_fails(on_updates(action), 7, "cannot verify the reply from 127.0.0.1", "it has the key")
            });
        }
    });
}

#[test]
fn unsigned_error_is_fatal_unless_signed_response_follows() {
    for (code, exit_code, hint) in [
        (Rcode::NOTAUTH, 6, "same key name and secret"),
        (Rcode::REFUSED, 6, "same key name and secret"),
        (Rcode::NOTIMP, 6, "supports signed dynamic updates"),
        (Rcode::NOTZONE, 2, "--zone matches a zone"),
        (Rcode::SERVFAIL, 7, "server's log"),
        (Rcode::FORMERR, 1, "supports TSIG"),
    ] {
        for behavior in [on_queries(Action::UnsignedCode(code)), on_updates(Action::UnsignedCode(code))] {
            let start = Instant::now();
            let (outcome, server) = run(behavior, "--timeout 30");
            let message = format!("127.0.0.1:{} returned {code} without a signature", server.address.port());
            check_failure(&outcome, exit_code, &message, hint);
            assert!(start.elapsed().as_secs() < 10 && server.applied_updates() == 0, "{code}");
        }
        // An unsigned error that arrives first does not hide the server's signed response.
        let actions = vec![Action::UnsignedCodeThenCorrect(code)];
        let (outcome, server) =
            run(Behavior { query_actions: actions.clone(), update_actions: actions, ..Behavior::correct() }, "-n 1");
        check_changed(&outcome, "added 10.0.0.1 (node1); removed 192.0.2.99");
        assert_eq!(server.applied_updates(), 1);
    }
}

#[test]
fn retries_without_edns_when_unsupported() {
    for code in [Rcode::FORMERR, Rcode::NOTIMP] {
        let (outcome, server) = run(on_queries(Action::NoEdns(code)), "-n 1");
        check_changed(&outcome, "added 10.0.0.1 (node1); removed 192.0.2.99");
        // The rejected query, then one query per address family and one for the zone.
        assert_eq!(server.request_counts(), (4, 1), "{code}");
    }
}

#[test]
fn large_update_fails_when_tcp_is_refused() {
    let server = FakeServer::start(Behavior::correct());
    let hosts = (0..100).map(|number| super::lab_host(number, 0.0)).collect();
    let updater = Updater::with_hosts(hosts);
    let outcome = updater.run(&format!("--zone lab.test --server {} -n 100 --timeout 10", server.address));
    check_failure(&outcome, 7, "cannot send a message of ", "allow TCP connections");
    assert!(outcome.stderr.contains(" over TCP ("), "{outcome:?}");
}

#[test]
fn valid_response_is_accepted_after_forged_one() {
    let actions = vec![Action::ForgedThenCorrect];
    let (outcome, server) =
        run(Behavior { query_actions: actions.clone(), update_actions: actions, ..Behavior::correct() }, "-n 1");
    check_changed(&outcome, "peermon.lab.test: added 10.0.0.1 (node1); removed 192.0.2.99");
    assert_eq!(server.applied_updates(), 1);
}

#[test]
fn truncated_response_is_retried_over_tcp() {
    let truncating = |tcp_action| Behavior { tcp_action, ..on_queries(Action::Truncated) };
    let (outcome, _) = run(truncating(Some(Action::Correct)), "-n 1");
    check_changed(&outcome, "added 10.0.0.1 (node1)");
    let (outcome, server) =
        run(Behavior { tcp_action: Some(Action::Correct), ..on_updates(Action::Truncated) }, "-n 1");
    check_changed(&outcome, "added 10.0.0.1 (node1)");
    assert_eq!(server.applied_updates(), 1);
    check_fails(truncating(None), 7, "truncated its reply", "TCP");
    check_fails(truncating(Some(Action::Truncated)), 7, "TCP reply was truncated too", "TCP");
    check_fails(truncating(Some(Action::Unsigned)), 7, "cannot verify the reply", "");
    check_fails(truncating(Some(Action::Code(Rcode::REFUSED))), 6, "rejected the request (REFUSED)", "");
}

#[test]
fn timing_retries_with_backoff_until_timeout() {
    let start = Instant::now();
    let (outcome, server) = run(on_queries(Action::NoResponse), "--timeout 1.8s");
    check_failure(&outcome, 7, "no answer from 127.0.0.1", "primary server");
    let elapsed = start.elapsed().as_secs_f64();
    // Sent immediately, after 0.5 s, and 1 s after that.
    assert_eq!(server.request_counts(), (3, 0));
    assert!((1.8..18.0).contains(&elapsed), "{elapsed} s");
}

#[test]
fn unanswered_requests_are_repeated() {
    let silent_once = vec![Action::NoResponse, Action::Correct];
    let behavior = Behavior { query_actions: silent_once.clone(), update_actions: silent_once, ..Behavior::correct() };
    check_changed(&run(behavior, "-n 1").0, "added 10.0.0.1 (node1)");
    check_fails(on_updates(Action::NoResponse), 7, "no answer from 127.0.0.1", "");
}

#[test]
fn conflicting_update_is_retried_once() {
    for code in [Rcode::NXRRSET, Rcode::YXRRSET] {
        let behavior = Behavior { update_actions: vec![Action::Code(code), Action::Correct], ..Behavior::correct() };
        let (outcome, server) = run(behavior, "-n 1");
        check_changed(&outcome, "added 10.0.0.1 (node1)");
        assert_eq!(server.request_counts(), (5, 2));
        let (outcome, server) = run(on_updates(Action::Code(code)), "-n 1");
        check_failure(
            &outcome,
            1,
            "the update of peermon.lab.test conflicted with another change 2 times",
            "another host updates",
        );
        assert_eq!((server.request_counts().1, server.applied_updates()), (2, 0));
    }
}
