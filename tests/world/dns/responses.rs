//! What servers say and don't say: each told apart in words, with a hint and an exit code, and nothing changed.

use std::time::Instant;

use domain::base::iana::Rcode;

use super::fake_server::{Act, FakeServer, Manners};
use super::{SECRET, Updater, check_changed, lab};
use crate::command::{Outcome, check_failure};

/// Of another key.
const OTHER_SECRET: &str = "YW5vdGhlciBzZWNyZXQgb2YgdGhlIHRlc3RzLCB5ZXM=";

/// One run with the key `k` against a server of these manners.
fn run(manners: Manners, arguments: &str) -> (Outcome, FakeServer) {
    let server = FakeServer::with(manners);
    let updater = Updater::knowing(lab());
    let key = updater.key("k", "hmac-sha256", SECRET);
    let patience = if arguments.contains("--timeout") { "" } else { "--timeout 0.4" };
    let outcome = updater.run(&format!(
        "--zone lab.test --server {} --key-file {} {patience} {arguments}",
        server.address,
        key.display()
    ));
    (outcome, server)
}

/// Checks that a run against a server of these manners fails with these words, and that no update was made.
#[track_caller]
fn check(manners: Manners, code: i32, what: &str, hint: &str) {
    let said = format!("{manners:?}");
    let (outcome, server) = run(manners, "");
    eprintln!("{said}");
    check_failure(&outcome, code, what, hint);
    assert_eq!(server.made(), 0, "{said}");
    assert!(outcome.stderr.starts_with("peermon dns-update: "), "{outcome:?}");
}

fn to_queries(act: Act) -> Manners {
    Manners { to_queries: vec![act], ..Manners::good() }
}

fn to_updates(act: Act) -> Manners {
    Manners { to_updates: vec![act], ..Manners::good() }
}

#[test]
fn each_code_of_a_server_has_words_a_hint_and_an_exit_code_of_its_own() {
    for (code, exit, what, hint) in [
        (Rcode::REFUSED, 6, "rejected the request (REFUSED)", "update-policy or allow-update"),
        (Rcode::NOTIMP, 6, "rejected the request (NOTIMP)", "supports dynamic updates"),
        (Rcode::NOTAUTH, 6, "is not authoritative for the zone lab.test (NOTAUTH)", "--server is its primary"),
        (Rcode::NOTZONE, 2, "the name is not in the zone lab.test (NOTZONE)", "--zone matches a zone"),
        (Rcode::SERVFAIL, 7, "reported a server failure (SERVFAIL)", "can write to the zone's directory"),
        (Rcode::FORMERR, 1, "returned FORMERR", "log"),
    ] {
        let query_hint = if code == Rcode::REFUSED { "spelling of --zone" } else { hint };
        check(to_queries(Act::Code(code)), exit, what, query_hint);
        check(to_updates(Act::Code(code)), exit, what, hint);
    }
    check(
        to_updates(Act::Code(Rcode::NXDOMAIN)),
        2,
        "reports that the name does not exist (NXDOMAIN)",
        "--zone matches a zone",
    );
    check(to_queries(Act::FromCache), 6, "is not authoritative for the zone lab.test", "--server is its primary");
}

#[test]
fn a_wrong_key_a_wrong_secret_and_a_wrong_clock_are_told_apart_and_the_clock_by_seconds() {
    let secret = |secret| Manners { secret, ..Manners::good() };
    check(secret(None), 6, "does not know the key 'k' (BADKEY)", "the same key");
    check(secret(Some(OTHER_SECRET)), 6, "has a different secret for the key 'k' (BADSIG)", "copy the key file");
    for (ahead, said) in [(1_000, "s ahead of this one (BADTIME)"), (-1_000, "s behind this one (BADTIME)")] {
        let (outcome, _) = run(Manners { ahead, ..Manners::good() }, "");
        check_failure(&outcome, 6, said, "NTP");
        let seconds: i64 = outcome.stderr.split(" is ").nth(1).unwrap().split(' ').next().unwrap().parse().unwrap();
        assert!((998..=1_002).contains(&seconds), "{outcome:?}");
    }
}

#[test]
fn what_cannot_be_believed_is_a_forged_answer_whatever_is_wrong_with_it() {
    for (act, what) in [
        (Act::Unsigned, "the NOERROR response is not signed"),
        (Act::ForgedSignature, "invalid signature"),
        (Act::OldSignature, "time is out of range"),
        (Act::OtherId, "message ID does not match"),
        (Act::OtherQuestion, "question does not match"),
        (Act::Question, "not a response"),
        (Act::Stump, "it is not a DNS message"),
    ] {
        check(to_queries(act), 7, what, "--server is the primary itself");
        check(to_updates(act), 7, "cannot verify the reply from 127.0.0.1", "it has the key");
    }
}

#[test]
fn an_error_without_a_signature_is_told_at_once_and_a_signed_answer_after_it_still_counts() {
    for (code, exit, hint) in [
        (Rcode::NOTAUTH, 6, "same key name and secret"),
        (Rcode::REFUSED, 6, "same key name and secret"),
        (Rcode::NOTIMP, 6, "supports signed dynamic updates"),
        (Rcode::NOTZONE, 2, "--zone matches a zone"),
        (Rcode::SERVFAIL, 7, "server's log"),
        (Rcode::FORMERR, 1, "supports TSIG"),
    ] {
        for manners in [to_queries(Act::UnsignedCode(code)), to_updates(Act::UnsignedCode(code))] {
            let begin = Instant::now();
            let (outcome, server) = run(manners, "--timeout 30");
            let what = format!("127.0.0.1:{} returned {code} without a signature", server.address.port());
            check_failure(&outcome, exit, &what, hint);
            assert!(begin.elapsed().as_secs() < 10 && server.made() == 0, "{code}");
        }
        // Whoever is faster than the server keeps nothing away.
        let acts = vec![Act::UnsignedCodeThenWell(code)];
        let (outcome, server) = run(Manners { to_queries: acts.clone(), to_updates: acts, ..Manners::good() }, "-n 1");
        check_changed(&outcome, "added 10.0.0.1 (node1); removed 192.0.2.99");
        assert_eq!(server.made(), 1);
    }
}

#[test]
fn a_server_that_does_not_understand_edns_is_asked_without_it() {
    for code in [Rcode::FORMERR, Rcode::NOTIMP] {
        let (outcome, server) = run(to_queries(Act::NoEdns(code)), "-n 1");
        check_changed(&outcome, "added 10.0.0.1 (node1); removed 192.0.2.99");
        // The one that was not understood, and one for each family.
        assert_eq!(server.came(), (3, 1), "{code}");
    }
}

#[test]
fn an_update_that_fits_no_datagram_needs_tcp_and_where_that_is_refused_it_is_said() {
    let server = FakeServer::with(Manners::good());
    let hosts = (0..100).map(|number| super::lab_host(number, 0.0)).collect();
    let updater = Updater::knowing(hosts);
    let outcome = updater.run(&format!("--zone lab.test --server {} -n 100 --timeout 3", server.address));
    check_failure(&outcome, 7, "cannot send a message of ", "allow TCP connections");
    assert!(outcome.stderr.contains(" over TCP ("), "{outcome:?}");
}

#[test]
fn a_forged_answer_does_not_keep_the_right_one_away() {
    let acts = vec![Act::ForgedThenWell];
    let (outcome, server) = run(Manners { to_queries: acts.clone(), to_updates: acts, ..Manners::good() }, "-n 1");
    check_changed(&outcome, "peermon.lab.test: added 10.0.0.1 (node1); removed 192.0.2.99");
    assert_eq!(server.made(), 1);
}

#[test]
fn a_truncated_answer_is_asked_for_by_tcp_and_an_error_where_that_does_not_help() {
    let cut = |by_tcp| Manners { by_tcp, ..to_queries(Act::Truncated) };
    let (outcome, _) = run(cut(Some(Act::Well)), "-n 1");
    check_changed(&outcome, "added 10.0.0.1 (node1)");
    let (outcome, server) = run(Manners { by_tcp: Some(Act::Well), ..to_updates(Act::Truncated) }, "-n 1");
    check_changed(&outcome, "added 10.0.0.1 (node1)");
    assert_eq!(server.made(), 1);
    check(cut(None), 7, "truncated its reply", "TCP");
    check(cut(Some(Act::Truncated)), 7, "TCP reply was truncated too", "TCP");
    check(cut(Some(Act::Unsigned)), 7, "cannot verify the reply", "");
    check(cut(Some(Act::Code(Rcode::REFUSED))), 6, "rejected the request (REFUSED)", "");
}

#[test]
fn silence_is_asked_again_with_growing_waits_until_the_time_is_over() {
    let begin = Instant::now();
    let (outcome, server) = run(to_queries(Act::Silence), "--timeout 1.8s");
    check_failure(&outcome, 7, "no answer from 127.0.0.1", "primary server");
    let took = begin.elapsed().as_secs_f64();
    // At once, after 0.5 s, and 1 s later.
    assert_eq!(server.came(), (3, 0));
    assert!((1.8..18.0).contains(&took), "{took} s");
    let once = vec![Act::Silence, Act::Well];
    let manners = Manners { to_queries: once.clone(), to_updates: once, ..Manners::good() };
    check_changed(&run(manners, "-n 1 --timeout 10").0, "added 10.0.0.1 (node1)");
    check(to_updates(Act::Silence), 7, "no answer from 127.0.0.1", "");
}

#[test]
fn a_lost_race_is_run_once_more_and_then_given_up() {
    for code in [Rcode::NXRRSET, Rcode::YXRRSET] {
        let manners = Manners { to_updates: vec![Act::Code(code), Act::Well], ..Manners::good() };
        let (outcome, server) = run(manners, "-n 1");
        check_changed(&outcome, "added 10.0.0.1 (node1)");
        assert_eq!(server.came(), (4, 2));
        let (outcome, server) = run(to_updates(Act::Code(code)), "-n 1");
        check_failure(
            &outcome,
            1,
            "the update of peermon.lab.test conflicted with another change 2 times",
            "another host updates",
        );
        assert_eq!((server.came().1, server.made()), (2, 0));
    }
}
