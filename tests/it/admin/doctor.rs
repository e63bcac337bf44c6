//! `peermon doctor`: exit codes, and daemons that refuse its request. `lab/doctor.rs` tests its findings on
//! real hosts.

use std::process::{Command, Output};

use peermon::client::DaemonEndpoint;
use peermon::model::{DaemonStatus, HostView};
use serde_json::Value;

use crate::fake_daemon::{Behavior, FakeDaemon, status, table};
use crate::gpus::{host_with_gpus, idle_gpu};
use crate::rows::host;

fn run_doctor(args: &[&str]) -> Output {
    let dir = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_peermon"));
    command.arg("doctor").args(args).env_clear().env("PATH", std::env::var_os("PATH").unwrap());
    command.env("HOME", dir.path()).env("PEERMON_CONFIG_DIR", dir.path().join("etc"));
    command.env("XDG_CONFIG_HOME", dir.path()).env("XDG_RUNTIME_DIR", dir.path()).output().unwrap()
}

fn parse_checks(output: &Output) -> Vec<(String, String, String)> {
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let checks = report["checks"].as_array().unwrap().iter();
    checks.map(|check| (text(&check["check"]), text(&check["verdict"]), text(&check["says"]))).collect()
}

#[test]
fn refused_checks_are_skipped_with_the_reason() {
    let hosts: Vec<HostView> = vec![host("node1"), host("node2")];
    let table_and_status =
        (table(hosts), DaemonStatus { software: "1.99.0".into(), address: [127, 0, 0, 1].into(), ..status() });
    let daemon = FakeDaemon::with_behavior(Behavior::OldDaemon(Box::new(table_and_status)));
    let socket = DaemonEndpoint::Unix(daemon.socket()).to_string();
    let output = run_doctor(&["--json", "--socket", &socket]);
    let checks = parse_checks(&output);
    let find_check = |name: &str| checks.iter().find(|(check, ..)| check == name).unwrap();
    assert_eq!(find_check("daemon").1, "ok");
    for name in ["reached", "seeds"] {
        assert_eq!(find_check(name).1, "skip");
        assert!(find_check(name).2.contains("refused this check: not now"), "{:?}", find_check(name));
    }
    assert_eq!(find_check("mixture").1, "warn");
    assert!(find_check("mixture").2.ends_with("but the daemon is running 1.99.0"), "{:?}", find_check("mixture"));
    assert_eq!(find_check("key").1, "warn");
}

#[test]
fn invalid_reply_exits_1_and_usage_error_exits_2() {
    let daemon = FakeDaemon::with_behavior(Behavior::Bytes(b"HTTP/1.0 400 Bad Request".to_vec()));
    let socket = DaemonEndpoint::Unix(daemon.socket()).to_string();
    let output = run_doctor(&["--json", "--socket", &socket]);
    assert_eq!(output.status.code(), Some(1));
    let (check, verdict, message) = &parse_checks(&output)[0];
    assert_eq!((check.as_str(), verdict.as_str()), ("daemon", "FAIL"));
    assert!(message.contains("invalid reply"), "{message}");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(
        (&report["schema"], &report["self"], &report["ok"]),
        (&Value::from(1), &Value::Null, &Value::from(false))
    );
    assert_eq!(run_doctor(&["--jsn"]).status.code(), Some(2));
    assert_eq!(run_doctor(&["-p", "70000"]).status.code(), Some(2));
}

#[test]
fn checks_without_helper_are_reported() {
    let status = DaemonStatus { up_seconds: 60, address: [127, 0, 0, 1].into(), ..status() };
    // The daemon reports a GPU, because doctor would otherwise warn about this machine's real ones instead.
    let hosts = vec![host_with_gpus(vec![idle_gpu("A100", 40_960)])];
    let daemon = FakeDaemon::with_behavior(Behavior::OldDaemon(Box::new((table(hosts), status))));
    for (action, is_reported) in [("warn", true), ("off", false)] {
        let sandbox = crate::command::Sandbox::new().with_settings(&format!("[sense]\nchecks.disk = '{action}'\n"));
        let report = sandbox.run(&format!("doctor --user --socket {}", daemon.socket().display())).stdout;
        assert_eq!(report.contains("helper is not running"), is_reported, "{report}");
    }
}
