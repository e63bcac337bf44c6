//! `peermon run --detach`

use std::fs;

use super::fixture::Cluster;
use crate::command::Outcome;
use crate::support::wait::{ensure, eventually};

/// Returns the job's id.
#[track_caller]
fn submit(cluster: &Cluster, options: &str, script: &str) -> String {
    let outcome = cluster.run(&format!("run --detach {options}"), script);
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    let id = outcome.stdout.strip_suffix('\n').unwrap();
    assert!(id.len() == 8 && id.bytes().all(|byte| byte.is_ascii_alphanumeric()), "{outcome:?}");
    id.to_owned()
}

#[track_caller]
fn wait_for_file(cluster: &Cluster, name: &str, is_complete: impl Fn(&str) -> bool) {
    eventually(|| {
        let text = fs::read_to_string(cluster.directory.path().join(name)).unwrap_or_default();
        ensure(is_complete(&text), format_args!("{name} contains: {text}"))
    });
}

#[test]
fn queued_jobs_start_after_their_submitters_exit() {
    let cluster = Cluster::start(&[1]);
    let script =
        "echo out; echo error >&2; cat; timeout 60 sh -c 'until [ -e finish ]; do sleep 0.1; done'; echo first >>order";
    let first = submit(&cluster, "--gpu 1", script);
    wait_for_file(&cluster, &format!("peermon-{first}.out"), |log| log == "out\nerror\n");
    submit(&cluster, "--gpu 1 --log order --env WORD=second", "echo $WORD $PYTHONUNBUFFERED");
    fs::write(cluster.directory.path().join("finish"), "").unwrap();
    wait_for_file(&cluster, "order", |text| text == "first\nsecond 1\n");
}

#[test]
fn detached_job_log_contains_output_of_all_ranks() {
    let cluster = Cluster::start(&[0, 0]);
    submit(&cluster, "-n 2 --log log", "echo hello");
    wait_for_file(&cluster, "log", |log| log.contains("node1: hello\n") && log.contains("node2: hello\n"));
}

#[test]
fn log_mentions_time_limit_of_background_work() {
    let cluster = Cluster::start(&[0]);
    let id = submit(&cluster, "--time 10s --log log", "nohup sleep 300 >/dev/null 2>&1 &");
    submit(&cluster, "--time 10s --log quiet", "nohup sleep 1 >/dev/null 2>&1 &");
    submit(&cluster, "--time 1s --log foreground", "sleep 300");

    let notice = format!("time limit ended processes that job {id} ");
    wait_for_file(&cluster, "log", |log| log.lines().count() == 1 && log.contains(&notice));
    assert_eq!(cluster.hosts[0].job_command(&format!("wait {id}")).output().unwrap().status.code(), Some(0));
    wait_for_file(&cluster, "quiet", str::is_empty);
    wait_for_file(&cluster, "foreground", |log| log.contains("time limit") && !log.contains("background"));
}

#[test]
fn expired_wait_names_submitted_limit() {
    let cluster = Cluster::start(&[0]);
    let id = submit(&cluster, "--wait 5s --where load>5000", "true");
    let outcome = Outcome::from(cluster.hosts[0].job_command(&format!("wait {id}")).output().unwrap());
    assert!(outcome.stderr.contains("timed out after 5s"), "{outcome:?}");
}

#[test]
fn rejected_submission_prints_no_id() {
    let cluster = Cluster::start(&[0]);
    for (options, message) in [
        ("--chdir /no/such/directory", "cannot change to directory"),
        ("--log no/such/file", "cannot write the log"),
        ("--cores 100000", "no host can satisfy"),
        ("-t", "--detach"),
    ] {
        let outcome = cluster.run(&format!("run --detach {options}"), "touch started");
        assert!(
            outcome.code == Some(125) && outcome.stdout.is_empty() && outcome.stderr.contains(message),
            "{outcome:?}"
        );
    }
}
