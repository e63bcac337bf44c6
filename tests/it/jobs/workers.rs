//! `peermon workers`: starting, scaling and stopping a pool.

use std::io::Write;

use nix::sys::signal::Signal;
use serde_json::Value;

use super::fixture::{Caller, Cluster, wait_until_ended};

const WORKER: &str = r#"echo "$PEERMON_WORKER_HOST has pid $$"; exec sleep 120"#;

/// Waits for `count` events of this kind, and returns their sorted hosts.
#[track_caller]
fn wait_for_events(pool: &Caller, event: &str, count: usize) -> Vec<String> {
    let lines = pool.wait_for_lines("stdout", &format!(r#""event":"{event}""#), count);
    let host_of = |line: &String| serde_json::from_str::<Value>(line).unwrap()["host"].as_str().unwrap().to_owned();
    let mut hosts: Vec<String> = lines.iter().map(host_of).collect();
    hosts.sort();
    hosts
}

#[test]
fn worker_pool_starts_shrinks_and_stops() {
    let cluster = Cluster::start(&[0, 0]);
    let mut pool = cluster.spawn("workers -n 2 --json --control", WORKER);
    assert_eq!(wait_for_events(&pool, "joined", 2), ["node1", "node2"]);
    let workers = pool.wait_for_lines("stderr", "has pid", 2);

    pool.process.0.stdin.as_mut().unwrap().write_all(b"scale 1\n").unwrap();
    let [withdrawn] = &wait_for_events(&pool, "left", 1)[..] else { panic!("{}", pool.text("stdout")) };
    wait_until_ended(workers.iter().find(|line| line.contains(withdrawn)).unwrap());

    pool.process.signal(Signal::SIGTERM);
    assert_eq!(wait_for_events(&pool, "left", 2), ["node1", "node2"]);
    let outcome = pool.finish();
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    for worker in workers {
        wait_until_ended(&worker);
    }
}
