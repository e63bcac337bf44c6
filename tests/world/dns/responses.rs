//! Responses whose handling depends on real time: timeouts, retransmissions and clock skew.

use std::thread;
use std::time::Instant;

use domain::base::iana::Rcode;

use crate::command::check_failure;
use crate::support::dns_update::{
    Updater, check_changed, check_fails, lab_hosts, on_queries, on_updates, run_with_key,
};
use crate::support::fake_name_server::{Action, Behavior, FakeServer};

#[test]
fn clock_skew_is_reported() {
    for (clock_offset, message) in [(1_000, "s ahead of this one (BADTIME)"), (-1_000, "s behind this one (BADTIME)")] {
        let (outcome, _) = run_with_key(Behavior { clock_offset, ..Behavior::correct() }, "");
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
            let (outcome, server) = run_with_key(behavior, "--timeout 30");
            let message = format!("127.0.0.1:{} returned {code} without a signature", server.address.port());
            check_failure(&outcome, exit_code, &message, hint);
            assert!(start.elapsed().as_secs() < 10 && server.applied_updates() == 0, "{code}");
        }
        // An unsigned error that arrives first does not hide the server's signed response.
        let actions = vec![Action::UnsignedCodeThenCorrect(code)];
        let (outcome, server) = run_with_key(
            Behavior { query_actions: actions.clone(), update_actions: actions, ..Behavior::correct() },
            "-n 1",
        );
        check_changed(&outcome, "added 10.0.0.1 (node1); removed 192.0.2.99");
        assert_eq!(server.applied_updates(), 1);
    }
}

#[test]
fn timing_retries_with_backoff_until_timeout() {
    let start = Instant::now();
    let (outcome, server) = run_with_key(on_queries(Action::NoResponse), "--timeout 1.8s");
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
    check_changed(&run_with_key(behavior, "-n 1").0, "added 10.0.0.1 (node1)");
    check_fails(on_updates(Action::NoResponse), 7, "no answer from 127.0.0.1", "");
}

#[test]
fn honors_timeout_option() {
    let updater = Updater::with_hosts(lab_hosts());
    let silent = on_queries(Action::NoResponse);
    // A query is repeated after 0.5 s and 1.5 s, so the number of queries shows when the command gave up.
    for (timeout, seconds, queries_max) in [("0.2", 0.2, 1), ("1s", 1.0, 2)] {
        let server = FakeServer::start(silent.clone());
        let start = Instant::now();
        let outcome = updater.run(&format!("--zone lab.test --server {} --timeout {timeout}", server.address));
        let elapsed = start.elapsed().as_secs_f64();
        check_failure(&outcome, 7, "timed out", "");
        assert!((seconds..20.0).contains(&elapsed), "{elapsed} s");
        assert!(server.request_counts().0 <= queries_max, "{timeout}: {:?}", server.request_counts());
    }
}
