//! Lists of host names: short for people, and whole for programs.

use std::sync::Arc;

use peermon::model::job::JobList;

use crate::command::run_against;
use crate::fake_daemon::{Behavior, FakeDaemon, table};
use crate::rows::host;
use crate::support::department::{self, DOMAIN};

fn screen_rows(text: &str) -> usize {
    text.lines().map(|line| line.len().div_ceil(80).max(1)).sum()
}

/// The warnings of `jobs` if the hosts `silent` do not answer, in a lab that also has the hosts `others`.
fn jobs_warning(silent: &[&str], others: &[&str]) -> String {
    let list =
        JobList { silent_hosts: silent.iter().map(|name| name.parse().unwrap()).collect(), ..JobList::default() };
    let hosts = silent.iter().chain(others).map(|name| host(name)).collect();
    let daemon = FakeDaemon::with_behavior(Behavior::WithJobs(Arc::new((table(hosts), list))));
    run_against(&daemon, "jobs --all").expect_success().stderr
}

#[test]
fn status_fits_a_screen() {
    let text = run_against(&department::daemon(), "status").expect_success().stdout;
    assert!(screen_rows(&text) < 24, "{text}");
    assert!(text.contains("lab-b12-[13-22]"), "{text}");
}

#[test]
fn only_a_common_domain_is_omitted() {
    for (silent, others, expected) in [
        (&["pc1.a.edu", "pc2.a.edu", "ash.a.edu"][..], &["login.a.edu"][..], " ash,pc[1-2] did not"),
        (&["pc1.a.edu", "pc2.a.edu"], &["pc1.b.edu"], " pc[1-2].a.edu did not"),
        (&["pc1.a.edu", "pc2.a.edu"], &["pc1"], " pc[1-2].a.edu did not"),
        (&["pc1.a.edu", "pc2.a.edu", "pc1.b.edu"], &[], " pc[1-2].a.edu,pc1.b.edu did not"),
        (&["10.0.0.1", "11.0.0.1"], &[], " 10.0.0.1,11.0.0.1 did not"),
        (&["10.0.0.1", "10.0.0.2"], &[], " 10.0.0.[1-2] did not"),
    ] {
        let warning = jobs_warning(silent, others);
        assert!(warning.contains(expected), "{expected}: {warning}");
    }
}

#[test]
fn programs_get_whole_names() {
    let daemon = department::daemon();
    for command in ["query --fold", "query --json", "query --output csv", "upgrade-check --json"] {
        let text = run_against(&daemon, command).stdout;
        assert!(text.contains(&format!("lab-b12-07.{DOMAIN}")), "{command}: {text}");
    }
}

#[test]
fn typed_names_keep_their_domain() {
    let outcome = run_against(&department::daemon(), &format!("query --exclude pc1.{DOMAIN},pc2.{DOMAIN}"));
    assert!(outcome.stderr.contains(&format!("unknown host pc[1-2].{DOMAIN}")), "{}", outcome.stderr);
}
