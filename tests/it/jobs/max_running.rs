//! `peermon run --max-running`. Each host has its own home, so only the queue's surveys learn of a job's end.

use std::fs;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use super::fixture::{Caller, Cluster, wait_until_ended};
use crate::command::Outcome;
use crate::support::wait::{ensure, eventually};

/// Adds `+TAG` to the file `events`, and `-TAG` once `finish.TAG` or `finish` exists.
pub fn script(tag: &str) -> String {
    let wait = format!("timeout 100 sh -c 'until [ -e finish.{tag} -o -e finish ]; do sleep 0.1; done'");
    format!("echo +{tag} >>events; {wait}; echo -{tag} >>events; test ! -e fail")
}

/// Submits the [`script`], and returns the job's id.
#[track_caller]
pub fn submit(cluster: &Cluster, options: &str, tag: &str) -> String {
    let outcome = cluster.run(&format!("run --detach {options}"), &script(tag));
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    outcome.stdout.trim().to_owned()
}

pub fn peermon(cluster: &Cluster, arguments: &str) -> Outcome {
    Caller::spawn(&mut cluster.hosts[0].job_command(arguments)).finish()
}

pub fn create(cluster: &Cluster, name: &str) {
    fs::write(cluster.directory.path().join(name), "").unwrap();
}

/// Waits until the file `events` has `count` lines, and returns them.
#[track_caller]
pub fn wait_for_events(cluster: &Cluster, count: usize) -> Vec<String> {
    eventually(|| {
        let text = fs::read_to_string(cluster.directory.path().join("events")).unwrap_or_default();
        ensure(text.lines().count() >= count, &text).map(|()| text.lines().map(str::to_owned).collect())
    })
}

#[track_caller]
pub fn wait_until_held(cluster: &Cluster, id: &str, limit: u32) {
    eventually(|| {
        let shown = peermon(cluster, &format!("jobs {id}")).stdout;
        let is_held = shown.contains("waiting") && shown.contains(&format!("held by --max-running {limit}"));
        ensure(is_held && !shown.contains("NEXT TRY"), shown)
    });
}

pub fn most_running(events: &[String]) -> i32 {
    let mut running = 0;
    let mut most = 0;
    for event in events {
        running += if event.starts_with('+') { 1 } else { -1 };
        most = most.max(running);
    }
    most
}

pub fn runner_pid(cluster: &Cluster) -> Pid {
    let queues = fs::read_dir(cluster.hosts[0].path(".local/state/peermon/jobs/queue")).unwrap();
    let bytes = queues.flatten().find_map(|queue| fs::read(queue.path().join("runner")).ok()).unwrap();
    Pid::from_raw(serde_json::from_slice::<Value>(&bytes).unwrap()["pid"].as_i64().unwrap() as i32)
}

pub fn kill_runner(cluster: &Cluster) {
    let runner = runner_pid(cluster);
    kill(runner, Signal::SIGKILL).unwrap();
    wait_until_ended(&runner.to_string());
}

#[test]
fn held_jobs_start_in_order_without_a_command() {
    let cluster = Cluster::start(&[0, 0]);
    let ids = ["a", "b", "c"].map(|tag| submit(&cluster, "--name fit --max-running 1 --exclude node1", tag));
    wait_for_events(&cluster, 1);
    wait_until_held(&cluster, &ids[2], 1);

    create(&cluster, "finish");
    assert_eq!(wait_for_events(&cluster, 6), ["+a", "-a", "+b", "-b", "+c", "-c"]);
}

#[test]
fn runs_of_a_hydra_sweep_count_together() {
    let cluster = Cluster::start(&[0, 0]);
    let submit_run = |tag: &str| {
        let mut command = cluster.hosts[0].job_command("run --detach --max-running 1 --exclude node1 --name");
        command.arg(format!("train lr={tag}")).args(["--", "sh", "-c", &script(tag)]);
        Caller::spawn(command.current_dir(cluster.directory.path())).finish().stdout.trim().to_owned()
    };
    let ids = ["a", "b", "c"].map(submit_run);
    wait_for_events(&cluster, 1);
    wait_until_held(&cluster, &ids[2], 1);

    create(&cluster, "finish");
    assert_eq!(wait_for_events(&cluster, 6), ["+a", "-a", "+b", "-b", "+c", "-c"]);
}

#[test]
fn waiting_jobs_are_listed_in_order() {
    let cluster = Cluster::start(&[1]);
    let ids: Vec<String> =
        (0..12).map(|tag| submit(&cluster, "--name fit --gpu 1 --max-running 7", &tag.to_string())).collect();
    wait_until_held(&cluster, &ids[11], 7);

    let listed: Value = serde_json::from_str(&peermon(&cluster, "jobs --all --json").stdout).unwrap();
    let waiting = listed["jobs"].as_array().unwrap().iter().filter(|job| job["state"] == "waiting");
    let waiting: Vec<&str> = waiting.map(|job| job["id"].as_str().unwrap()).collect();
    peermon(&cluster, "cancel --all");
    assert!(waiting.len() >= 11 && waiting.is_sorted_by_key(|id| ids.iter().position(|other| other == id)), "{listed}");
}

#[test]
fn each_job_obeys_its_own_limit() {
    let cluster = Cluster::start(&[0]);
    // This job bypasses the queue.
    submit(&cluster, "--name fit --no-wait", "unlimited");
    let held = ["a", "b", "c", "d"].map(|tag| submit(&cluster, "--name fit --max-running 1", tag));
    wait_until_held(&cluster, &held[0], 1);

    submit(&cluster, "--name fit --max-running 2", "larger");
    wait_for_events(&cluster, 2);
    submit(&cluster, "--name other --max-running 1", "other");
    wait_for_events(&cluster, 3);
    submit(&cluster, "--name fit", "never-held");
    assert_eq!(wait_for_events(&cluster, 4), ["+unlimited", "+larger", "+other", "+never-held"]);

    create(&cluster, "finish");
    assert_eq!(peermon(&cluster, "wait fit other").code, Some(0));
}

#[test]
fn limit_survives_the_runner_and_a_rerun() {
    let cluster = Cluster::start(&[0]);
    create(&cluster, "fail");
    let ids = ["a", "b", "c", "d"].map(|tag| submit(&cluster, "--name fit --max-running 2", tag));
    wait_for_events(&cluster, 2);

    kill_runner(&cluster);

    create(&cluster, "finish.a");
    peermon(&cluster, "jobs");
    assert_eq!(wait_for_events(&cluster, 4)[2..], ["-a", "+c"]);
    wait_until_held(&cluster, &ids[3], 2);

    peermon(&cluster, &format!("wait {}", ids[0]));
    let rerun = peermon(&cluster, &format!("rerun {}", ids[0]));
    wait_until_held(&cluster, rerun.stdout.trim(), 2);

    create(&cluster, "finish");
    assert_eq!(most_running(&wait_for_events(&cluster, 10)), 2);
    peermon(&cluster, "wait fit");
}

#[test]
fn retry_waits_for_a_place() {
    let cluster = Cluster::start(&[0]);
    create(&cluster, "fail");
    create(&cluster, "finish.a");
    submit(&cluster, "--name fit --max-running 1 --retries 1", "a");
    submit(&cluster, "--name fit --max-running 1", "b");
    assert_eq!(wait_for_events(&cluster, 3), ["+a", "-a", "+b"]);

    // Only the retry is left to be held.
    eventually(|| {
        let shown = peermon(&cluster, "jobs fit").stdout;
        ensure(shown.contains("held by --max-running 1"), shown)
    });
    create(&cluster, "finish");
    assert_eq!(most_running(&wait_for_events(&cluster, 6)), 1);
    peermon(&cluster, "wait fit");
}

#[test]
fn limit_needs_a_named_job_in_the_queue() {
    let cluster = Cluster::start(&[0]);
    for (options, message) in [
        ("--detach --max-running 2", "--name"),
        ("--name fit --max-running 2", "--detach"),
        ("--detach --name fit --max-running 0", "positive"),
        ("--detach --name fit --max-running 2 --no-wait", "--max-running needs a job that may wait"),
    ] {
        let outcome = cluster.run(&format!("run {options}"), "true");
        assert!(outcome.code == Some(125) && outcome.stderr.contains(message), "{options}: {outcome:?}");
    }
}
