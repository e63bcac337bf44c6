//! `smarterSSH --recent` with real daemons, which read stand-ins for logind's files.

use std::fs;

use nix::sys::signal::Signal;
use peermon::model::job::JobList;
use peermon::model::job_list::JobScope;
use peermon::model::{HostState, HostView};
use peermon::os::clock;
use peermon::os::process::{privileges, processes};
use peermon::wire::client::{Reply, Request};

use crate::command::run_against;
use crate::fake_daemon::DaemonState;
use crate::rows;
use crate::support::daemon::Host;
use crate::support::department;
use crate::support::wait::eventually;

const HOUR: u64 = 3_600;

/// The lines that distinguish the kinds of session.
const LOGGED_IN: &str = "STATE=active\nCLASS=user";
const LEFT_RUNNING: &str = "STATE=closing\nCLASS=user";

fn own_name() -> String {
    processes::user_name(privileges::current_uid())
}

fn add_session(host: &Host, number: u32, user: &str, kind: &str, age_seconds: u64) {
    let start_micros = (clock::wall_seconds() - age_seconds) * 1_000_000;
    let text = format!("USER={user}\n{kind}\nSCOPE=session-{number}.scope\nREALTIME={start_micros}\n");
    host.write("session", text);
    fs::create_dir_all(host.path("proc/run/systemd/sessions")).unwrap();
    fs::rename(host.path("session"), host.path(&format!("proc/run/systemd/sessions/{number}"))).unwrap();
}

fn record_login(host: &Host, name: &str) {
    host.write(".local/state/peermon/recent-logins", format!("{} {name}\n", clock::wall_seconds() - 48 * HOUR));
}

/// Starts `node1`, `node2` and so on, and waits until the first knows all.
fn start_lab<const N: usize>(prepare: impl FnOnce(&[Host; N])) -> [Host; N] {
    let hosts: [Host; N] = std::array::from_fn(|_| Host::new());
    let seed = hosts[0].address;
    let mut hosts = hosts.map(|host| host.with_seed(seed));
    prepare(&hosts);

    for (number, host) in (1..).zip(&mut hosts) {
        host.start(&format!("node{number}"));
    }
    hosts[0].wait_until("query", |stdout| stdout.lines().count() == N);
    hosts
}

/// Waits until the rows of the table start with the `expected` words.
#[track_caller]
fn wait_for_rows(host: &Host, expected: &[&str]) {
    host.wait_until("ssh --recent", |stdout| {
        let rows: Vec<String> =
            stdout.lines().skip(1).map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        rows.len() == expected.len() && rows.iter().zip(expected).all(|(row, start)| row.starts_with(start))
    });
}

fn list_jobs(host: &Host, scope: JobScope) -> JobList {
    eventually(|| match host.exchange(&Request::Jobs { ticket: scope as u64, scope }) {
        Reply::Jobs(Some(list)) => Ok(*list),
        other => Err(format!("{other:?}")),
    })
}

#[test]
fn open_sessions_precede_recorded_logins() {
    let hosts = start_lab(|[first, second, third, _]| {
        add_session(first, 1, &own_name(), LOGGED_IN, 2 * HOUR);
        add_session(second, 1, &own_name(), LEFT_RUNNING, 19 * HOUR);
        add_session(second, 2, &own_name(), LEFT_RUNNING, HOUR);
        add_session(third, 1, &own_name(), LOGGED_IN, HOUR);
        record_login(first, "node4");
    });
    wait_for_rows(&hosts[0], &["node3 - for 1 h", "node1 - for 2 h", "node2 - for 19 h", "node4 2 d 0 h ago -"]);
    assert_eq!(hosts[1].stdout("query --self --output csv --fields users").lines().nth(1), Some("0"));

    record_login(&hosts[0], "node2");
    fs::remove_file(hosts[2].path("proc/run/systemd/sessions/1")).unwrap();
    wait_for_rows(&hosts[0], &["node1 - for 2 h", "node2 2 d 0 h ago for 19 h"]);
}

#[test]
fn only_own_logins_count() {
    let [host] = start_lab(|[host]| {
        add_session(host, 1, "someone-else", LEFT_RUNNING, 9 * HOUR);
        add_session(host, 2, &own_name(), "STATE=active\nCLASS=manager", 8 * HOUR);
        add_session(host, 3, &own_name(), "STATE=active\nCLASS=background", 7 * HOUR);
        add_session(host, 4, &own_name(), LOGGED_IN, HOUR);
    });
    wait_for_rows(&host, &["node1 - for 1 h"]);
}

#[test]
fn daemon_omits_session_that_left_it_running() {
    let [host] = start_lab(|[host]| {
        host.write("proc/self/cgroup", "0::/user.slice/user-7.slice/session-12.scope\n");
        add_session(host, 12, &own_name(), LOGGED_IN, 5 * HOUR);
        add_session(host, 1, &own_name(), LEFT_RUNNING, HOUR);
    });
    wait_for_rows(&host, &["node1 - for 5 h"]);

    add_session(&host, 12, &own_name(), LEFT_RUNNING, 5 * HOUR);
    wait_for_rows(&host, &["node1 - for 1 h"]);
}

#[test]
fn only_own_listing_has_sessions() {
    let hosts = start_lab(|hosts: &[Host; 2]| {
        for host in hosts {
            add_session(host, 1, &own_name(), LEFT_RUNNING, HOUR);
        }
    });
    wait_for_rows(&hosts[0], &["node"; 2]);

    for scope in [JobScope::All, JobScope::OwnGpus, JobScope::Public] {
        assert_eq!(list_jobs(&hosts[0], scope).own_sessions, [], "{scope:?}");
    }
}

#[test]
fn share_presence_hides_sessions() {
    let hosts = start_lab(|hosts: &[Host; 3]| {
        for host in hosts {
            add_session(host, 1, &own_name(), LEFT_RUNNING, HOUR);
        }
        for host in &hosts[..2] {
            host.write(".config/peermon/peermon.toml", "[host]\nshare_presence = false\n");
        }
    });
    wait_for_rows(&hosts[0], &["node3 - for 1 h"]);
}

#[test]
fn open_network_reports_no_sessions() {
    let hosts = start_lab(|hosts: &[Host; 2]| {
        for host in hosts {
            add_session(host, 1, &own_name(), LEFT_RUNNING, HOUR);
            host.write(".config/peermon/peermon.toml", "[gossip]\nrequire_key = false\n");
        }
    });
    assert_eq!(list_jobs(&hosts[0], JobScope::Own).own_sessions, []);

    let outcome = hosts[0].run("ssh --recent").expect_success();
    assert!(outcome.stderr.contains("no cluster key"), "{outcome:?}");
}

#[test]
fn silent_host_is_named() {
    let hosts = start_lab(|[first, _]| record_login(first, "node2"));
    hosts[1].signal(Signal::SIGSTOP);
    let outcome = hosts[0].run("ssh --recent").expect_success();
    hosts[1].signal(Signal::SIGCONT);

    assert!(outcome.stdout.trim_end().ends_with('?'), "{outcome:?}");
    assert!(outcome.stderr.contains("node2 did not answer"), "{outcome:?}");
}

#[test]
fn long_suspended_host_is_named() {
    let suspended = HostView { state: HostState::Dead, ..rows::host("asleep") };
    let daemon = department::serve(DaemonState { down_hosts: vec![suspended], ..department::state() });

    let outcome = run_against(&daemon, "ssh --recent").expect_success();
    assert!(outcome.stderr.contains("asleep") && outcome.stderr.contains("did not answer"), "{outcome:?}");
}

#[test]
fn recorded_logins_need_no_daemon() {
    let host = Host::new();
    record_login(&host, "node7");

    let outcome = host.run("ssh --recent").expect_success();
    assert_eq!(outcome.stdout, "HOST   LAST LOGIN\nnode7  2 d 0 h ago\n");
    assert!(outcome.stderr.contains("open sessions are not listed"), "{outcome:?}");
}
