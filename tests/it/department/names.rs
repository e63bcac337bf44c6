//! Commands that check a name know the hosts that are off, and still reject a typing error.

use super::{line_with, run};
use crate::command::check_failure;
use crate::support::department;

/// Hosts that have been off for hours and for days.
const DOWN_HOSTS: [&str; 3] = ["oak", "gpu-3", "lab-c03-15.cs.example.edu"];

#[test]
fn down_hosts_can_be_excluded() {
    let commands = ["query", "ssh -i", "mpigen -i -I", "gpus --free", "dns-update --zone cs.example.edu --dry-run"];
    for daemon in [department::daemon(), department::restarted_daemon()] {
        for command in commands {
            let outcome = run(&daemon, &format!("{command} --exclude {},oka", DOWN_HOSTS.join(",")));
            assert!(line_with(&outcome.stderr, "--exclude").contains("unknown host oka;"), "{command}: {outcome:?}");
        }
    }
}

#[test]
fn login_to_a_down_host_says_so() {
    for daemon in [department::daemon(), department::restarted_daemon()] {
        for name in DOWN_HOSTS {
            check_failure(&run(&daemon, &format!("ssh --print --host {name}")), 4, "is down", "best host");
            assert!(run(&daemon, &format!("ssh --print ada@{name}")).stderr.contains("is a host, not a pool"));
        }
    }
}

#[test]
fn down_hosts_are_known_by_name() {
    for daemon in [department::daemon(), department::restarted_daemon()] {
        for command in ["show", "jobs --host", "drain --list"] {
            for name in DOWN_HOSTS {
                run(&daemon, &format!("{command} {name}")).expect_success();
            }
        }
    }
}

#[test]
fn misspelt_down_host_gets_a_suggestion() {
    let daemon = department::daemon();
    for command in ["show", "jobs --host", "drain --list", "history", "ssh --print --host"] {
        let outcome = run(&daemon, &format!("{command} lab-c03_15"));
        assert_ne!(outcome.code, Some(0), "{command}: {outcome:?}");
        assert!(outcome.stderr.contains("unknown host"), "{command}: {outcome:?}");
        assert!(outcome.stderr.contains("did you mean 'lab-c03-15'"), "{command}: {outcome:?}");
    }
}

#[test]
fn label_of_a_down_host_is_known() {
    let daemon = department::daemon();
    assert_eq!(run(&daemon, "query --all --where cooling==water").expect_success().stdout, "gpu-3.cs.example.edu\n");
    assert_eq!(run(&daemon, "query --where cooling==water").code, Some(4));
    assert_eq!(run(&daemon, "query --where coolng==water").code, Some(2));
}

#[test]
fn prepare_names_the_hosts_that_it_skips() {
    for daemon in [department::daemon(), department::restarted_daemon()] {
        let outcome = run(&daemon, "ssh-config prepare --where name=='oak.cs.example.edu'");
        assert!(line_with(&outcome.stderr, "skipped hosts that are down").contains("oak"), "{outcome:?}");
    }
}

#[test]
fn prepare_names_hosts_whose_labels_are_unknown() {
    let outcome = run(&department::restarted_daemon(), "ssh-config prepare --where room==b12 --where cores>999");
    assert!(line_with(&outcome.stderr, "skipped hosts that are down").contains("oak"), "{outcome:?}");
}

#[test]
fn choice_without_complaint_needs_one_connection() {
    let daemon = department::daemon();
    run(&daemon, "ssh -i --where room==b12 --exclude lab-b12-01").expect_success();
    assert_eq!(daemon.connections(), 1);
}
