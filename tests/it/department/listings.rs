//! Listings and alarms know the hosts that are off for four days, and choices never include them.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::process::Stdio;
use std::time::Duration;

use peermon::history::History;
use peermon::model::{HistoryQuery, HostState, HostView, Timestamp};

use super::{line_with, run};
use crate::command::Sandbox;
use crate::rows::host;
use crate::support::department;
use crate::support::process::Process;
use crate::support::wait::eventually;

#[test]
fn only_running_hosts_are_offered() {
    for daemon in [department::daemon(), department::restarted_daemon()] {
        // Of the 39 hosts that are up, two are drained.
        for command in ["query", "ssh -i -n 61", "mpigen -i -n 61 -I"] {
            assert_eq!(run(&daemon, command).stdout.lines().count(), 37, "{command}");
        }
    }
}

#[test]
fn down_hosts_are_listed_for_four_days() {
    let commands =
        ["query --all", "query --where state==down", "query --all --json", "query --at 0s", "status", "top --once"];
    for daemon in [department::daemon(), department::restarted_daemon()] {
        for command in commands {
            let listing = run(&daemon, command).expect_success().stdout;
            assert!(listing.contains("oak") && listing.contains("yew"), "{command}: {listing}");
            assert!(!listing.contains("elm"), "{command}: {listing}");
        }
        assert_eq!(run(&daemon, "query --where state==down --count").stdout, "21\n");
    }
}

#[test]
fn show_dates_a_crash_before_the_weekend() {
    let details = run(&department::daemon(), "show gpu-4").expect_success().stdout;
    assert!(line_with(&details, "State").ends_with("dead"), "{details}");
    assert!(line_with(&details, "Last seen").contains("3 d"), "{details}");
    assert!(line_with(&details, "Readings").contains("last report"), "{details}");
}

#[test]
fn alarms_last_while_a_host_is_listed() {
    for daemon in [department::daemon(), department::restarted_daemon()] {
        for format in ["nagios", "checkmk"] {
            let line = run(&daemon, &format!("query --output {format}")).stdout;
            assert!(line.contains("39 of 42 hosts") && line.contains("gpu-") && line.contains("yew"), "{line}");
            // elm crashed five days ago, and lab-c03-15 was shut down.
            assert!(!line.contains("elm") && !line.contains("c03-15"), "{line}");
        }
    }
}

#[test]
fn metrics_keep_a_host_while_it_is_listed() {
    let (sandbox, daemon) = (Sandbox::new(), department::daemon());
    let socket = daemon.socket().with_file_name("web.sock");
    let mut command = sandbox.peermon(&format!("serve --listen unix:{}", socket.display()));
    let _server = Process(command.env("PEERMON_SOCKET", daemon.socket()).stderr(Stdio::null()).spawn().unwrap());

    let mut stream = eventually(|| UnixStream::connect(&socket).map_err(|error| error.to_string()));
    stream.write_all(b"GET /metrics?all=1 HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").unwrap();
    let mut metrics = String::new();
    stream.read_to_string(&mut metrics).unwrap();
    assert!(metrics.contains("gpu-3.") && !metrics.contains("elm."), "{metrics}");
    assert!(metrics.contains(r#"peermon_state{instance="yew.cs.example.edu",state="dead"} 1"#), "{metrics}");
}

#[test]
fn lists_of_jobs_and_gpus_name_dead_hosts() {
    let daemon = department::daemon();
    let silent = "yew,gpu-[3-4] did not answer";
    assert!(run(&daemon, "jobs --all").stderr.contains(silent));
    assert!(run(&daemon, "top --view jobs").stdout.contains(silent));
    assert!(line_with(&run(&daemon, "top --view gpus").stdout, "are not listed").contains("gpu-[3-4]"));
}

#[test]
fn summaries_fit_a_screen() {
    for command in ["status", "gpus", "upgrade-check", "drain --list", "show yew", "run --cpus 200 true"] {
        let outcome = run(&department::daemon(), command);
        let lines = outcome.stdout.lines().chain(outcome.stderr.lines());
        let row_count: usize = lines.map(|line| line.len().div_ceil(80).max(1)).sum();
        assert!(row_count < 24 && !outcome.stderr.contains(department::DOMAIN), "{command}: {outcome:?}");
    }
}

#[test]
fn only_default_tables_omit_the_domain() {
    let daemon = department::daemon();
    for command in ["query --all --output table", "gpus"] {
        let text = run(&daemon, command).expect_success().stdout;
        assert!(text.contains("gpu-1 ") && !text.contains(department::DOMAIN), "{command}: {text}");
    }
    for command in ["query", "query --output csv", "query --json", "query --output table --fields name", "gpus --json"]
    {
        assert!(run(&daemon, command).expect_success().stdout.contains(department::DOMAIN), "{command}");
    }
}

#[test]
fn short_history_forgets_down_hosts_sooner() {
    let time = |hour: u64| Timestamp::from_micros(0).after(Duration::from_secs(hour * 3_600));
    for (retention_hours, last_listed_hour) in [(12, 12), (48, 48), (720, 96)] {
        let mut history = History::new(time(0), retention_hours, false);
        history.set_sample_interval(Duration::from_secs(3_600));
        history.record_host_samples(time(0), [host("login"), host("yew")].into_iter());

        for hour in 1..100 {
            let crashed = HostView { state: HostState::Dead, ..host("yew") };
            history.record_host_samples(time(hour), [host("login"), crashed].into_iter());

            let hosts = history.query(time(hour), &HistoryQuery::Then(0)).hosts;
            let row_count = hosts.iter().filter(|host| host.state == "dead").count();
            // The host counts as up until the first sample that shows it down.
            if hour != last_listed_hour + 1 {
                assert_eq!(row_count, usize::from(hour <= last_listed_hour), "hour {hour} of {retention_hours}");
            }
        }
    }
}

#[test]
fn gpus_names_the_servers_that_are_down() {
    for daemon in [department::daemon(), department::restarted_daemon()] {
        let outcome = run(&daemon, "gpus").expect_success();
        assert_eq!(outcome.stdout.lines().count(), 5, "{outcome:?}");
        assert!(line_with(&outcome.stderr, "down").contains("gpu-[3-4]"), "{outcome:?}");

        for name in ["gpu-3", "gpu-4"] {
            let outcome = run(&daemon, &format!("gpus {name}"));
            assert!(line_with(&outcome.stderr, "down").contains(name), "{outcome:?}");
        }
        assert_eq!(run(&daemon, "gpus --free").expect_success().stderr, "");
        assert_eq!(run(&daemon, "gpus --json").expect_success().stderr, "");
    }

    // Its last readings show that oak has no GPUs.
    assert!(!run(&department::daemon(), "gpus").stderr.contains("oak"));
}

#[test]
fn upgrade_check_counts_an_old_host_that_is_off() {
    let outcome = run(&department::daemon(), "upgrade-check");
    assert_eq!(outcome.code, Some(5), "{outcome:?}");
    assert!(line_with(&outcome.stdout, "2.6.0").contains("lab-b12-14"), "{outcome:?}");
    assert!(line_with(&outcome.stderr, "last known version").contains("yew"), "{outcome:?}");
}

#[test]
fn unknown_versions_do_not_fail_upgrade_check() {
    let outcome = run(&department::restarted_daemon(), "upgrade-check").expect_success();
    assert_eq!(outcome.stdout.lines().count(), 2, "{outcome:?}");
    assert!(line_with(&outcome.stderr, "unknown version").contains("oak"), "{outcome:?}");
}

#[test]
fn other_listings_succeed() {
    let daemon = department::daemon();
    for command in ["events --since 4d", "history gpu-3", "history --all --since 1h", "inventory --list", "jobs --all"]
    {
        run(&daemon, command).expect_success();
    }
}
