//! Machine-readable output: exit codes, JSON keys and types, CSV columns, HTTP routes and metric names.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use serde_json::Value;

use crate::fixture;
use crate::support::daemon::Host;
use crate::support::process::Process;
use crate::support::wait::eventually;

const JSON: &[&str] = &[
    "query --json",
    "query --status --json",
    "query --at 1s --json",
    "status --json",
    "gpus --json",
    "jobs --json",
    "show node1 --json",
    "history node1 --json",
    "history --all --json",
    "events --json",
    "inventory --list",
    "inventory --host node1",
    "upgrade-check --json",
    "simulate -n 3 --hours 0.02 --json",
];

const CSV: &[&str] = &["query --output csv", "history node1 --csv", "history --all --csv"];

const EXIT_CODES: &[&str] = &[
    "query --health",
    "query --no-such-flag",
    "query --socket ./missing",
    "query --min 2",
    "query -n 2 --strict",
    "query --check cores>100",
    "query --check-limit cores>100",
    "ssh --socket ./missing",
    "ssh -i --exclude node1",
    "mpigen --exclude node1 -",
    "show missing",
    "run --no-such-flag",
    "run --no-wait --exclude node1 -- true",
    "run --no-wait --memory 1T -- true",
    "jobs --socket ./missing",
    "logs missing",
    "wait missing",
    "cancel missing",
    "cancel --all",
    "rerun missing",
    "rerun --failed",
    "jobs missing",
    "jobs --failed",
    "workers -n 1 --socket ./missing -- true",
];

const ROUTES: &[&str] = &[
    "/",
    "/api/v1/hosts",
    "/api/v1/hosts?all=1",
    "/api/v1/hosts/node1",
    "/api/v1/hosts/node1/history",
    "/api/v1/hosts/missing",
    "/api/v1/jobs",
    "/api/v1/gpus",
    "/api/v1/events",
    "/metrics",
    "/metrics?all=1",
    "/sd?port=9100",
    "/healthz",
];

#[test]
fn machine_readable_output_keeps_its_schema() {
    let (_server, host) = start();
    eventually(|| fixture::check("outputs.txt", &observe(&host)));
}

pub fn record(directory: &Path) {
    let (_server, host) = start();
    fixture::write_lines(&directory.join("outputs.txt"), observe(&host));
}

/// Starts a web server and a daemon that has a GPU, history and events.
fn start() -> (Process, Host) {
    let host = Host::running();
    host.wait_for("query --gpu 1", "node1");
    host.wait_for("history node1 --json", "load_percent");
    host.change_drain("drain maintenance");
    host.wait_for("events --json", "maintenance");
    host.change_drain("undrain");
    host.wait_for("query", "node1");
    let listen = format!("unix:{}", host.path("http").display());
    (Process(host.command("serve --people --listen").arg(listen).stderr(Stdio::null()).spawn().unwrap()), host)
}

fn observe(host: &Host) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    let mut add = |source: &str, items: Vec<String>| lines.extend(items.iter().map(|item| format!("{source}: {item}")));
    for command in JSON {
        add(command, json_keys("", &serde_json::from_str(&host.stdout(command)).unwrap()));
    }
    for command in CSV {
        let text = host.stdout(command);
        let header = text.lines().next().unwrap().split(',');
        add(command, header.zip(1..).map(|(name, number)| format!("column {number:02} {name}")).collect());
    }
    for command in EXIT_CODES {
        add(command, vec![format!("exit {}", host.run(command).code.unwrap())]);
    }
    for route in ROUTES {
        add(&format!("GET {route}"), describe_route(host, route));
    }
    let doctor: Value = serde_json::from_str(&host.run("doctor --json").stdout).unwrap();
    let checks =
        doctor["checks"].as_array().unwrap().iter().map(|check| format!("check {}", check["check"].as_str().unwrap()));
    add("doctor --json", checks.chain(json_keys("", &doctor)).collect());

    // Only a problem has a fix, and whether a running daemon has one depends on the machine.
    let without_daemon = serde_json::from_str(&host.run("doctor --json --socket ./missing").stdout).unwrap();
    add("doctor --json", json_keys("", &without_daemon));
    lines
}

/// The path of each value, followed by its type unless it is null.
fn json_keys(path: &str, value: &Value) -> Vec<String> {
    let (kind, mut lines) = match value {
        Value::Null => return vec![path.to_owned()],
        Value::Bool(_) => ("boolean", Vec::new()),
        Value::Number(_) => ("number", Vec::new()),
        Value::String(_) => ("string", Vec::new()),
        Value::Array(items) => ("array", items.iter().flat_map(|item| json_keys(&format!("{path}[]"), item)).collect()),
        Value::Object(map) => {
            ("object", map.iter().flat_map(|(key, item)| json_keys(&format!("{path}.{key}"), item)).collect())
        }
    };
    lines.push(format!("{path} ({kind})"));
    lines
}

fn describe_route(host: &Host, route: &str) -> Vec<String> {
    let mut stream = eventually(|| UnixStream::connect(host.path("http")).map_err(|error| format!("serve: {error}")));
    stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    stream.write_all(format!("GET {route} HTTP/1.0\r\nHost: localhost\r\n\r\n").as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    let head = head.to_lowercase();
    let content_type = head.lines().find_map(|line| line.strip_prefix("content-type: ")?.split(';').next()).unwrap();
    let mut lines = vec![format!("status {} {content_type}", head.split(' ').nth(1).unwrap())];
    if content_type == "application/json" {
        lines.extend(json_keys("", &serde_json::from_str(body).unwrap()));
    } else if route.starts_with("/metrics") {
        lines.extend(body.lines().flat_map(describe_metric));
    }
    lines
}

/// The metric type or the labels in one line of Prometheus text.
fn describe_metric(line: &str) -> Vec<String> {
    if line.starts_with('#') {
        return line.strip_prefix("# TYPE ").map(str::to_owned).into_iter().collect();
    }
    let name = line.split(['{', ' ']).next().unwrap();
    let labels = line.split(['{', '}']).nth(1).unwrap_or_default().split_terminator(',');
    // The version changes with each release, and the address with each run.
    let labels = labels.map(|label| match label.split_once('=') {
        Some((name @ ("version" | "address"), _)) => name,
        _ => label,
    });
    labels.map(|label| format!("{name} {label}")).chain([name.to_owned()]).collect()
}
