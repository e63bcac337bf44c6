//! Problems in the host table, the monitoring output, the metrics and history files.

use std::time::Duration;

use peermon::cli::render::metrics;
use peermon::history::{History, STEP_DURATION};
use peermon::model::{HistoryQuery, HostState, HostView, Timestamp};

use crate::command::{check_failure, run_against};
use crate::fake_daemon::FakeDaemon;
use crate::rows::host;
use crate::support::troubled_lab;

fn words(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn host_table_shows_problems_but_csv_does_not() {
    let daemon = FakeDaemon::with_hosts(troubled_lab::hosts());
    let query = |options: &str| run_against(&daemon, &format!("query --all --sort name --fields name,state {options}"));
    let expected = "NAME STATE crashed dead drained drained full warning gpus failing healthy up sick failing";
    assert_eq!(words(&query("").stdout), expected);
    assert!(query("--output csv").stdout.contains("sick,fresh\n"));
    let details = words(&run_against(&daemon, "show sick").stdout);
    assert!(details.contains("Problems sshd refuses port 22 fan \"2\" slow | noisy"), "{details}");
}

#[test]
fn host_problems_affect_nagios_state_only_with_checks_flag() {
    let live = |names: &[&str]| {
        FakeDaemon::with_hosts(
            troubled_lab::hosts().into_iter().filter(|host| names.contains(&host.name.as_str())).collect(),
        )
    };
    let daemon = live(&["full", "sick", "gpus"]);
    let outcome = run_against(&daemon, "query --output nagios");
    let expected = "PEERMON OK - 3 of 3 hosts fresh; failing: gpus (gpu.0: A100 failed), sick (sshd: refuses port 22); \
                    warning: full (disk.scratch: scratch is full), sick (fan \"2\": slow / noisy)|fresh=3;3:;2:;0;3\n";
    assert_eq!((outcome.stdout.as_str(), outcome.code), (expected, Some(0)));
    for (name, code) in [("healthy", 0), ("full", 1), ("sick", 2), ("gpus", 2)] {
        assert_eq!(run_against(&live(&[name]), "query --output nagios --checks").code, Some(code), "{name}");
        let checkmk = run_against(&live(&[name]), "query --output checkmk --checks");
        assert!(checkmk.stdout.starts_with(&format!("{code} ")) && checkmk.code == Some(0), "{checkmk:?}");
    }
}

#[test]
fn max_down_option_sets_nagios_warning_threshold() {
    let cases = [
        (1, "", 0),
        (1, "--max-down 0", 1),
        (1, "--max-down 1", 0),
        (3, "", 2),
        (3, "--max-down 3", 0),
        (3, "--max-down 2", 2),
        (1, "--min 2 --max-down 0", 1),
        (1, "--min 20 --max-down 1", 2),
        (0, "--max-down -1", 3),
    ];
    for (down, options, code) in cases {
        let state = |number| if number + down >= 20 { HostState::Dead } else { HostState::Fresh };
        let hosts = (0..20).map(|number| HostView { state: state(number), ..host(&format!("node{number}")) });
        let outcome =
            run_against(&FakeDaemon::with_hosts(hosts.collect()), &format!("query --output nagios {options}"));
        assert_eq!(outcome.code, Some(code), "{down} down, {options}: {outcome:?}");
    }
    let outcome = run_against(&FakeDaemon::with_hosts(vec![host("a")]), "query --checks");
    check_failure(&outcome, 2, "only to monitoring output", "--output nagios");
}

fn lab_metrics(show_users: bool) -> String {
    let hosts = troubled_lab::hosts();
    let options =
        metrics::Options { with_instance_label: true, include_user_presence: show_users, is_openmetrics: false };
    metrics::text(&hosts.iter().collect::<Vec<_>>(), &hosts, None, options)
}

#[test]
fn metrics_cover_disks_checks_drains_and_gpus() {
    let text = lab_metrics(true);
    for line in [
        r#"state{instance="crashed",state="dead"} 1"#,
        r#"disk_free_bytes{instance="full",disk="scratch"} 0"#,
        r#"swap_used_bytes{instance="full"} 1048576"#,
        r#"check_failing{instance="sick",check="sshd",level="failing"} 1"#,
        r#"check_failing{instance="sick",check="fan \"2\"",level="warning"} 1"#,
        r#"problems{instance="healthy"} 0"#,
        r#"label_info{instance="healthy",name="rack",value="7"} 1"#,
        r#"fact{instance="healthy",name="licences"} 12"#,
        r#"fact_info{instance="healthy",name="os",value="trixie"} 1"#,
        r#"drain_duration_seconds{instance="drained"} 86400"#,
        r#"drain_end_timestamp_seconds{instance="drained"} 4000000000"#,
        r#"physical_cores{instance="drained"} 4"#,
        r#"cpu_throttled{instance="drained"} 1"#,
        r#"reboot_required{instance="drained"} 0"#,
        r#"user_info{instance="drained",user="ada"} 1"#,
        r#"gpu_waiting_requests{instance="gpus"} 3"#,
        r#"gpu_state{instance="gpus",gpu="0",model="A100",state="failed"} 1"#,
        r#"gpu_state{instance="gpus",gpu="0",model="A100",state="free"} 0"#,
        r#"gpu_utilization_ratio{instance="gpus",gpu="1",model="A100"} 0.97"#,
        r#"gpu_temperature_celsius{instance="gpus",gpu="1",model="A100"} 71"#,
        r#"gpu_memory_free_bytes{instance="gpus",gpu="1",model="A100"} 17179869184"#,
        r#"gpu_user_share_ratio{instance="gpus",gpu="1",model="A100",user="eve"} 0.5"#,
        r#"gpu_user_share_ratio{instance="gpus",gpu="2",model="A100",user="bob"} 1"#,
    ] {
        assert!(text.contains(&format!("\npeermon_{line}\n")), "{line} is not in {text}");
    }
    assert!(!text.contains(r#"disk_free_bytes{instance="crashed""#));
}

#[test]
fn metrics_hide_user_names_unless_allowed() {
    let text = lab_metrics(false);
    assert!(["\"ada\"", "\"bob\"", "\"eve\"", "user="].iter().all(|name| !text.contains(name)), "{text}");
}

#[test]
fn manual_lists_every_metric() {
    let page =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/man/src/peermon-serve.txt")).unwrap();
    let words: Vec<&str> = page.split_once("== METRICS").unwrap().1.split([' ', ',', '.', '\n']).collect();
    let mut names = metrics::metric_names();
    names.retain(|name| !words.contains(&name.trim_start_matches("peermon_")));
    assert!(names.is_empty(), "man peermon-serve lacks {names:?}");
}

/// The first version that logged problems wrote this file. It must stay readable, so do not regenerate it.
#[test]
fn problem_events_saved_by_older_version_are_readable() {
    let bytes = std::fs::read(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/history/problems.cbor")).unwrap();
    let file: ciborium::Value = ciborium::from_reader(&*bytes).unwrap();
    let (saved, now) = (file.as_map().unwrap()[1].1.as_bytes().unwrap(), Timestamp::from_micros(0));
    let mut history = History::new(now, 24, false).restore_from_bytes(now, saved, Duration::ZERO).unwrap();
    let still_failing = troubled_lab::hosts().into_iter().filter(|host| host.name.as_str() == "gpus");
    history.record_host_samples(now.after(STEP_DURATION), still_failing);
    let events = history.query(now.after(STEP_DURATION), &HistoryQuery::Events).events;
    let events: Vec<_> = events.iter().map(|event| format!("{} {} {}", event.name, event.what, event.reason)).collect();
    let expected = [
        "node7 warning disk.scratch: scratch is full",
        "gpus failing gpu.0: A100 failed",
        "node7 recovered disk.scratch",
        "node7 dead ",
    ];
    assert_eq!(events, expected);
}
