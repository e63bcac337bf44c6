//! `peermon gpus`.

use peermon::facts::{GpuPublisher, GpuReservation, GpuUnusableReason, QueueState};
use peermon::model::{HostState, HostView, Timestamp};
use serde_json::{Value, json};

use super::{busy_gpu, gpu_facts, idle_gpu, peer_view};
use crate::command::run_against;
use crate::fake_daemon::FakeDaemon;

pub(super) fn lab() -> FakeDaemon {
    let a100 = || idle_gpu("A100", 40_960);
    let mut server = gpu_facts(vec![
        a100().into_unusable(GpuUnusableReason::Failed),
        busy_gpu("A100", 40_960, "ada"),
        a100(),
        a100(),
    ]);
    let job = GpuReservation {
        gpus: 0b100,
        user: Some("bob".to_owned()),
        since: Timestamp::from_micros(0),
        share_left_mib: None,
    };
    GpuPublisher::default().add_reservations_to_facts(Timestamp::from_micros(124_000_000), &mut server, &[job], 3);
    QueueState { waiting: 3, ..Default::default() }.add_to_facts(&mut server);
    let desktop = gpu_facts(vec![idle_gpu("T4", 15_360)]);
    FakeDaemon::with_hosts(vec![
        peer_view("node10", &desktop),
        peer_view("node2", &server),
        HostView { not_offered: true, ..peer_view("node11", &desktop) },
        HostView { state: HostState::Dead, ..peer_view("node12", &desktop) },
        crate::rows::host("login"),
    ])
}

#[test]
fn table_has_one_line_per_gpu() {
    let outcome = run_against(&lab(), "gpus");
    let lines: Vec<String> =
        outcome.stdout.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
    let expected = [
        "HOST GPU MODEL MEMORY UTIL TEMP STATE FOR USER WAITING NOTE",
        "node2 0 A100 0.2/40.0 GiB 0% - failed 1 s 3",
        "node2 1 A100 20.0/40.0 GiB 97% 71 C busy 1 s ada 3",
        "node2 2 A100 0.2/40.0 GiB 0% - reserved 2 min 5 s bob 3",
        "node2 3 A100 0.2/40.0 GiB 0% - free 1 s 3",
        "node10 0 T4 0.1/15.0 GiB 0% - free -",
        "node11 0 T4 0.1/15.0 GiB 0% - unavailable - host accepts no work",
    ];
    assert_eq!(lines, expected, "{}", outcome.stderr);
    assert_eq!(outcome.code, Some(0));
}

#[test]
fn gpu_json_field_names_are_stable() {
    let daemon = lab();
    let listing: Value = serde_json::from_str(&run_against(&daemon, "gpus --json").stdout).unwrap();
    let expected = json!({
        "host": "node2", "index": 1, "vendor": "nvidia", "model": "A100", "mig": false,
        "memory_total_bytes": 40_u64 << 30, "memory_used_bytes": 20_u64 << 30, "utilization_percent": 97,
        "temperature_celsius": 71, "state": "busy", "state_seconds": 1, "user_names": ["ada"], "host_waiting": 3,
        "note": null, "set_aside": false, "share_left_bytes": null,
    });
    assert_eq!((&listing["schema"], &listing["gpus"][1]), (&json!(1), &expected));
    // `serve` publishes gpu_list without --people.
    let field = run_against(&daemon, "query --json --fields gpu_list").stdout;
    assert!(field.contains("A100") && !field.contains("bob"), "{field}");
}

/// Of three idle GPUs, the first is reserved and the second set aside.
pub(super) fn host_with_set_aside_gpu() -> HostView {
    let mut facts = gpu_facts(vec![idle_gpu("A100", 40_960); 3]);
    QueueState {
        waiting: 1_000,
        set_aside_gpus: 0b10,
        reserved_cpus: 3,
        set_aside_cpus: 1,
        reserved_memory_mib: 2_048,
        set_aside_memory_mib: 0,
    }
    .add_to_facts(&mut facts);
    let job = GpuReservation { gpus: 1, user: None, since: Timestamp::ZERO, share_left_mib: None };
    GpuPublisher::default().add_reservations_to_facts(Timestamp::ZERO, &mut facts, &[job], 1_000);
    HostView { cores: Some(8), load1_hundredths: Some(0), ..peer_view("node1", &facts) }
}

#[test]
fn set_aside_gpu_is_never_shown_as_free() {
    let daemon = FakeDaemon::with_hosts(vec![host_with_set_aside_gpu()]);
    for (line, expected) in [
        ("gpus", "node1 1 A100 0.2/40.0 GiB 0% - set aside 1 s 1000"),
        ("show node1", "1 A100 0.2/40.0 GiB 0% - set aside"),
        ("show node1", "CPUs 3 reserved, 1 set aside Memory 2.0 GiB reserved Waiting 1000"),
        ("top --view gpus", "1 of 3 GPUs (1 set aside)"),
        ("top", "free: 4 cores"),
        ("query --output csv --fields name,gpus_free", "node1,1"),
        ("query --json --fields gpu_list", r#""reserved":false,"set_aside":true"#),
        ("gpus --json", r#""state":"reserved","set_aside":true"#),
    ] {
        let text = run_against(&daemon, line).stdout.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(text.contains(expected), "{line}: {text}");
    }
    assert_eq!(run_against(&daemon, "gpus --free").stdout.lines().count(), 2);
}

#[test]
fn filter_options_limit_the_listed_gpus() {
    let daemon = lab();
    for (options, expected) in [
        ("--free", "node2:3 node10:0"),
        ("--gpu t4", "node10:0 node11:0"),
        ("--gpu 2", "node2:0 node2:1 node2:2 node2:3"),
        ("--gpu 24G --free", "node2:3"),
        ("node[10-11] --exclude node10", "node11:0"),
        ("--where gpus==1 --free", "node10:0"),
    ] {
        let table = run_against(&daemon, &format!("gpus {options}")).stdout;
        let rows = table.lines().skip(1).map(|line| line.split_whitespace().take(2).collect::<Vec<_>>().join(":"));
        assert_eq!(rows.collect::<Vec<_>>().join(" "), expected, "{options}");
    }
}

#[test]
fn empty_gpu_listing_exits_4_with_reason() {
    let (lab, no_gpus) = (lab(), FakeDaemon::with_hosts(vec![crate::rows::host("login")]));
    for (daemon, line, message) in [
        (&lab, "gpus --gpu h100", "3 x A100 (40G)"),
        (&lab, "gpus ndoe2", "no host matches 'ndoe2'"),
        (&no_gpus, "gpus", "no host reports"),
    ] {
        let outcome = run_against(daemon, line);
        assert_eq!((outcome.code, outcome.stdout.as_str()), (Some(4), ""));
        assert!(outcome.stderr.contains(message), "{}", outcome.stderr);
    }
}
