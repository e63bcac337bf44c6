//! `peermon limit`, on the submitting host.

use std::fs;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::fixture::{Caller, Cluster};
use super::max_running::{create, kill_runner, most_running, peermon, submit, wait_for_events, wait_until_held};
use crate::support::wait::{ensure, eventually};

/// Runs `peermon limit`, which must succeed, and returns its messages.
#[track_caller]
fn limit(cluster: &Cluster, arguments: &str) -> String {
    let outcome = peermon(cluster, &format!("limit {arguments}"));
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    outcome.stderr
}

#[track_caller]
fn wait_until_paused(cluster: &Cluster, count: usize) {
    eventually(|| {
        let shown = peermon(cluster, "jobs --state waiting").stdout;
        ensure(shown.matches("paused").count() == count, shown)
    });
}

/// The process that looks for a host for the job.
fn find_launch(id: &str) -> Option<Pid> {
    let is_launch = |words: Vec<String>| words.ends_with(&["launch".to_owned(), id.to_owned()]);
    let mut processes = procfs::process::all_processes().unwrap().flatten();
    processes.find(|process| process.cmdline().is_ok_and(is_launch)).map(|process| Pid::from_raw(process.pid))
}

#[test]
fn sweep_is_paused_slowed_and_released() {
    let cluster = Cluster::start(&[2]);
    let ids = ["a", "b", "c", "d", "e", "f"].map(|tag| submit(&cluster, "--name fit --gpu 1", tag));
    wait_for_events(&cluster, 2);
    eventually(|| find_launch(&ids[2]).ok_or("no launch".to_owned()));

    assert!(limit(&cluster, "fit 0").contains("paused 6 jobs; those that are running go on"));
    assert!(ids[2..].iter().all(|id| find_launch(id).is_none()));
    assert_eq!(peermon(&cluster, "jobs fit").stdout.matches("paused").count(), 4);

    // A later job has its own option, and finds the GPUs free.
    ["finish.a", "finish.b", "finish.later"].into_iter().for_each(|name| create(&cluster, name));
    wait_for_events(&cluster, 4);
    let later = submit(&cluster, "--name fit --gpu 2", "later");
    assert_eq!(peermon(&cluster, &format!("wait {later}")).code, Some(0));

    assert!(limit(&cluster, "fit 1").contains("set the limit of 4 jobs to 1"));
    wait_until_held(&cluster, &ids[3], 1);
    create(&cluster, "finish.c");
    assert_eq!(wait_for_events(&cluster, 9)[4..], ["+later", "-later", "+c", "-c", "+d"]);

    assert!(limit(&cluster, "fit none").contains("lifted the limit"));
    assert_eq!(wait_for_events(&cluster, 10)[9], "+e");
    create(&cluster, "finish");
    assert_eq!(peermon(&cluster, "wait fit").code, Some(0));
    assert!(limit(&cluster, "fit 2").contains("have ended"));
}

#[test]
fn command_waits_for_a_launch_that_could_still_start() {
    for has_runner_died in [false, true] {
        let cluster = Cluster::start(&[1]);
        submit(&cluster, "--name other --gpu 1", "a");
        wait_for_events(&cluster, 1);
        let id = submit(&cluster, "--name fit --gpu 1", "b");
        let launch = eventually(|| find_launch(&id).ok_or("no launch".to_owned()));
        kill(launch, Signal::SIGSTOP).unwrap();
        if has_runner_died {
            kill_runner(&cluster);
        }

        let mut command = Caller::spawn(&mut cluster.hosts[0].job_command("limit fit 0"));
        wait_until_paused(&cluster, 1);
        let has_returned = command.process.0.try_wait().unwrap().is_some();
        assert!(!has_returned || find_launch(&id).is_none());

        let _ = kill(launch, Signal::SIGCONT);
        assert_eq!(command.finish().code, Some(0));
        assert_eq!(find_launch(&id), None);
        peermon(&cluster, "cancel --all");
    }
}

#[test]
fn limit_survives_the_runner() {
    let cluster = Cluster::start(&[0]);
    let ids = ["a", "b", "c", "d"].map(|tag| submit(&cluster, "--name fit --max-running 1", tag));
    wait_for_events(&cluster, 1);

    // The command starts a runner if there is none.
    kill_runner(&cluster);
    limit(&cluster, "fit 2");
    wait_for_events(&cluster, 2);

    kill_runner(&cluster);
    wait_until_held(&cluster, &ids[2], 2);
    create(&cluster, "finish");
    assert_eq!(most_running(&wait_for_events(&cluster, 8)), 2);
    peermon(&cluster, "wait fit");
}

#[test]
fn retry_keeps_the_limit_and_rerun_does_not() {
    let cluster = Cluster::start(&[0]);
    create(&cluster, "fail");
    let id = submit(&cluster, "--name fit --max-running 1 --retries 1", "a");
    wait_for_events(&cluster, 1);
    limit(&cluster, "fit 0");
    create(&cluster, "finish.a");
    wait_until_paused(&cluster, 1);

    // The id of the first attempt stands for the retry.
    assert!(limit(&cluster, &format!("{id} 0")).contains("paused 1 job"));
    peermon(&cluster, "cancel fit");
    submit(&cluster, "--name fit", "b");
    wait_for_events(&cluster, 3);

    let rerun = peermon(&cluster, &format!("rerun {id}")).stdout.trim().to_owned();
    wait_until_held(&cluster, &rerun, 1);
    peermon(&cluster, &format!("cancel {rerun}"));
    peermon(&cluster, &format!("rerun {rerun} --max-running 2"));
    assert_eq!(wait_for_events(&cluster, 4)[3], "+a");
    peermon(&cluster, "cancel --all");
}

#[test]
fn waiting_commands_mention_the_pause() {
    let cluster = Cluster::start(&[1]);
    submit(&cluster, "--name other --gpu 1", "a");
    wait_for_events(&cluster, 1);
    submit(&cluster, "--name fit --gpu 1 --wait", "b");
    assert!(!limit(&cluster, "fit 0").contains("--wait"));
    submit(&cluster, "--name fit --gpu 1 --wait 1h", "c");
    assert!(limit(&cluster, "fit 0").contains("--wait keeps counting"));

    let mut wait = Caller::spawn(&mut cluster.hosts[0].job_command("wait fit"));
    wait.wait_for_lines("stderr", "is paused", 1);
    create(&cluster, "finish");
    limit(&cluster, "fit none");
    let outcome = wait.finish();
    assert_eq!((outcome.code, outcome.stderr.matches("paused").count()), (Some(0), 1), "{outcome:?}");
}

#[test]
fn pause_hint_restores_the_sweeps_limit() {
    let cluster = Cluster::start(&[1]);
    submit(&cluster, "--name fit --gpu 1 --max-running 1", "a");
    submit(&cluster, "--name fit --gpu 1 --max-running 1", "b");
    limit(&cluster, "fit 0");

    let mut wait = Caller::spawn(&mut cluster.hosts[0].job_command("wait fit"));
    wait.wait_for_lines("stderr", "run: peermon limit fit 1", 1);
    create(&cluster, "finish");
    limit(&cluster, "fit 1");
    assert_eq!(wait.finish().code, Some(0));
}

#[test]
fn unsuitable_jobs_are_named_and_unchanged() {
    let cluster = Cluster::start(&[1]);
    let attended = submit(&cluster, "--name fit --gpu 1 --no-wait", "a");
    let unnamed = submit(&cluster, "--gpu 1", "b");
    submit(&cluster, "--name fit --gpu 1", "c");
    let mut foreground = cluster.spawn("run --name fit --gpu 1", "true");
    eventually(|| {
        let shown = peermon(&cluster, "jobs --state waiting").stdout;
        ensure(shown.matches(" fit ").count() == 2, shown)
    });

    let outcome = peermon(&cluster, &format!("limit fit {unnamed} nothing 0"));
    let has_line = |parts: &[&str]| outcome.stderr.lines().any(|line| parts.iter().all(|part| line.contains(part)));
    assert!(has_line(&[&attended, "has queued"]) && has_line(&[&unnamed, "--name"]), "{outcome:?}");
    assert!(has_line(&["matches 'nothing'"]) && has_line(&["paused 1 job"]) && outcome.code == Some(1), "{outcome:?}");

    create(&cluster, "finish");
    assert_eq!((foreground.finish().code, peermon(&cluster, &format!("wait {unnamed}")).code), (Some(0), Some(0)));
    wait_until_paused(&cluster, 1);
    peermon(&cluster, "cancel --all");
}

#[test]
fn bad_arguments_change_nothing() {
    let cluster = Cluster::start(&[0]);
    for (name, tag) in [("fit", "a"), ("fit", "b"), ("fit2", "c"), ("fit2", "d")] {
        submit(&cluster, &format!("--name {name} --max-running 1"), tag);
    }
    wait_for_events(&cluster, 2);

    for (arguments, message) in
        [("fit* 2", "2 names"), ("fit -1", "not a limit"), ("2 fit", "not a limit"), ("fit", "")]
    {
        let outcome = peermon(&cluster, &format!("limit {arguments}"));
        assert!(outcome.code == Some(2) && outcome.stderr.contains(message), "{arguments}: {outcome:?}");
    }
    assert!(!cluster.hosts[0].path(".local/state/peermon/jobs/limits").exists());

    assert!(limit(&cluster, "fit* 0").contains("paused 4 jobs"));
    peermon(&cluster, "cancel --all");
}

#[test]
fn damaged_limits_release_no_job() {
    let cluster = Cluster::start(&[0]);
    let ids = ["a", "b"].map(|tag| submit(&cluster, "--name fit --max-running 1", tag));
    wait_for_events(&cluster, 1);
    limit(&cluster, "fit 0");

    let mut files = fs::read_dir(cluster.hosts[0].path(".local/state/peermon/jobs/limits")).unwrap();
    let path = files.next().unwrap().unwrap().path();
    fs::write(&path, "{").unwrap();
    kill_runner(&cluster);
    create(&cluster, "finish");
    peermon(&cluster, &format!("wait {}", ids[0]));

    let shown = peermon(&cluster, &format!("jobs {}", ids[1])).stdout;
    assert!(shown.contains("stalled") && shown.contains("is damaged"), "{shown}");
    assert_eq!(peermon(&cluster, "limit fit 1").code, Some(1));

    fs::remove_file(path).unwrap();
    assert_eq!(peermon(&cluster, "wait fit").code, Some(0));
}
