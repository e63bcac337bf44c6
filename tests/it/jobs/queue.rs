//! The order of detached jobs, and the time between their attempts.

use std::fs;
use std::process::Command;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use procfs::process::{Stat, all_processes};
use serde_json::{Value, json};

use super::fixture::{Caller, Cluster, wait_until_ended};
use crate::command::Outcome;
use crate::support::wait::{ensure, eventually};

const AWAIT_FINISH: &str = "timeout 100 sh -c 'until [ -e finish ]; do sleep 0.1; done'";

#[track_caller]
fn submit(cluster: &Cluster, options: &str, script: &str) -> String {
    let outcome = cluster.run(&format!("run --detach {options}"), script);
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    outcome.stdout.trim().to_owned()
}

#[track_caller]
fn stdout(cluster: &Cluster, arguments: &str) -> String {
    let outcome = Outcome::from(cluster.hosts[0].job_command(arguments).output().unwrap());
    assert_eq!(outcome.code, Some(0), "{arguments}: {outcome:?}");
    outcome.stdout
}

fn job(cluster: &Cluster, id: &str) -> Value {
    serde_json::from_str::<Value>(&stdout(cluster, &format!("jobs --json {id}"))).unwrap()["jobs"][0].take()
}

/// Submits a job whose first attempt fails, and stops the runner before it can retry that. Returns the id and the runner.
fn fail_first_attempt(cluster: &Cluster) -> (String, Pid) {
    let id = submit(cluster, "--retries 2", &format!("touch started; {AWAIT_FINISH}; test $PEERMON_JOB_ATTEMPT = 2"));
    eventually(|| ensure(cluster.directory.path().join("started").exists(), "the job has not started"));

    let queues = fs::read_dir(cluster.hosts[0].path(".local/state/peermon/jobs/queue")).unwrap();
    let bytes = queues.flatten().find_map(|queue| fs::read(queue.path().join("runner")).ok()).unwrap();
    let runner = Pid::from_raw(serde_json::from_slice::<Value>(&bytes).unwrap()["pid"].as_i64().unwrap() as i32);

    // The launch process must end first. gVisor would otherwise wake the runner with HUP and CONT when that ends.
    let is_launch = |stat: Stat| stat.pgrp == runner.as_raw() && stat.pid != runner.as_raw() && stat.state != 'Z';
    eventually(|| {
        let has_launch = all_processes().unwrap().flatten().flat_map(|process| process.stat()).any(is_launch);
        ensure(!has_launch, "the launch process has not ended")
    });
    kill(runner, Signal::SIGSTOP).unwrap();

    fs::write(cluster.directory.path().join("finish"), "").unwrap();
    eventually(|| ensure(job(cluster, &id)["state"] == "failed", "the job has not failed"));
    (id, runner)
}

#[test]
fn job_cancelled_between_attempts_is_not_revived() {
    let cluster = Cluster::start(&[0]);
    let (id, runner) = fail_first_attempt(&cluster);
    stdout(&cluster, &format!("cancel {id}"));
    kill(runner, Signal::SIGCONT).unwrap();

    assert_eq!(job(&cluster, &id)["state"], "cancelled");
    assert_eq!(stdout(&cluster, "rerun --failed"), "");
}

#[test]
fn cancel_prevents_retry_if_end_cannot_be_recorded() {
    let cluster = Cluster::start(&[0]);
    let (id, runner) = fail_first_attempt(&cluster);

    // A job whose supervisor is gone and has recorded no end is lost, as after a power cut.
    let record = cluster.hosts[0].path(&format!(".local/state/peermon/jobs/{id}"));
    let start: Value = serde_json::from_slice(&fs::read(record.join("start.json")).unwrap()).unwrap();
    wait_until_ended(&start["owner"]["pid"].to_string());
    fs::remove_file(record.join("end.json")).unwrap();

    // A file size limit of zero acts like a full disk: links can be made, but nothing can be written.
    let cancel = cluster.hosts[0].job_command(&format!("cancel {id}"));
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", "trap '' XFSZ; ulimit -f 0; exec \"$@\"", "sh"]);
    shell.arg(cancel.get_program()).args(cancel.get_args());
    shell.env_clear().envs(cancel.get_envs().filter_map(|(name, value)| Some((name, value?))));
    let outcome = Outcome::from(shell.output().unwrap());
    let is_end_recorded = record.join("end.json").exists();
    kill(runner, Signal::SIGCONT).unwrap();
    assert!(outcome.code == Some(0) && !is_end_recorded, "{outcome:?}");

    // `wait` returns only when no further attempt can follow.
    cluster.hosts[0].job_command(&format!("wait {id}")).output().unwrap();
    let first = job(&cluster, &id);
    assert_eq!(json!([first["state"], first["rerun_as"]]), json!(["cancelled", null]), "{outcome:?}");
}

#[test]
fn json_shows_attempt_and_pending_retry() {
    let cluster = Cluster::start(&[0]);
    let keys = |job: &Value| json!([job["attempt"], job["retries"], job["retry_pending"]]);
    let (id, runner) = fail_first_attempt(&cluster);
    let pending = job(&cluster, &id);
    kill(runner, Signal::SIGCONT).unwrap();
    stdout(&cluster, &format!("wait {id}"));

    let first = job(&cluster, &id);
    let second = job(&cluster, first["rerun_as"].as_str().unwrap());
    assert_eq!(
        [&pending, &first, &second].map(keys),
        [json!([1, 2, true]), json!([1, 2, false]), json!([2, 2, false])]
    );
}

#[test]
fn retry_pauses_after_quick_failure() {
    let cluster = Cluster::start(&[0]);
    let id = submit(&cluster, "--retries 1", "test $PEERMON_JOB_ATTEMPT = 2");
    stdout(&cluster, &format!("wait {id}"));

    let first = job(&cluster, &id);
    let second = job(&cluster, first["rerun_as"].as_str().unwrap());
    assert!(second["submitted_at"].as_u64().unwrap() >= first["ended_at"].as_u64().unwrap() + 5, "{first} {second}");
}

#[test]
fn documented_loop_reruns_only_after_time_limits() {
    let page = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/jobs.md")).unwrap();
    let (_, rest) = page.split_once("--name md-loop -- sh -c '").unwrap();
    let (recipe, _) = rest.split_once("'\n").unwrap();

    for (status, final_state) in [(0, "done"), (3, "failed")] {
        let cluster = Cluster::start(&[0]);
        let simulation = format!("echo >>checkpoint; [ $(wc -l <checkpoint) -lt 3 ] || exit {status}; exec sleep 100");
        let mut id = submit(&cluster, "--name md --time 2s", &simulation);
        let script = format!("PATH='{}':$PATH; {recipe}", cluster.hosts[0].path("bin").display());
        submit(&cluster, "--name md-loop", &script);

        let outcome = Caller::spawn(&mut cluster.hosts[0].job_command("wait md-loop")).finish();
        assert_eq!(outcome.code == Some(0), status == 0, "{outcome:?}");
        while let Some(rerun) = job(&cluster, &id)["rerun_as"].as_str() {
            assert_eq!(job(&cluster, &id)["state"], "timeout");
            id = rerun.to_owned();
        }
        assert_eq!(job(&cluster, &id)["state"], final_state);
    }
}

#[test]
fn wait_replaces_killed_runner() {
    let cluster = Cluster::start(&[0]);
    let (id, runner) = fail_first_attempt(&cluster);
    let mut wait = Caller::spawn(&mut cluster.hosts[0].job_command(&format!("wait {id}")));
    wait.wait_for_lines("stderr", "failed with exit code 1", 1);
    kill(runner, Signal::SIGKILL).unwrap();

    let outcome = wait.finish();
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
}

#[test]
fn jobs_start_in_order_after_drain() {
    let cluster = Cluster::start(&[1]);
    let host = &cluster.hosts[0];
    for round in 0..3 {
        host.change_drain("drain node1 --reason repair");
        host.wait_for("query --all --output csv --fields drain_reason", "repair");
        for number in 1..=5 {
            submit(&cluster, "--gpu 1", &format!("printf {number} >>order{round}"));
        }
        host.wait_until("jobs", |list| list.matches("no eligible host").count() == 3);

        host.change_drain("undrain");
        stdout(&cluster, "wait --all");
        assert_eq!(fs::read_to_string(cluster.directory.path().join(format!("order{round}"))).unwrap(), "12345");
    }
}

#[test]
fn unknown_host_keys_do_not_stall_the_queue() {
    let cluster = Cluster::start(&[1, 1, 1, 1, 1]);
    for host in &cluster.hosts[..4] {
        host.sandbox.write_script("sshd", "echo 'Host key verification failed.' >&2; exit 255");
    }

    let ids = [(); 3].map(|()| submit(&cluster, "--gpu 1 --retries 1", AWAIT_FINISH));
    fs::write(cluster.directory.path().join("finish"), "").unwrap();
    for id in ids {
        eventually(|| ensure(job(&cluster, &id)["state"] == "done", "the job has not run"));
    }
}
