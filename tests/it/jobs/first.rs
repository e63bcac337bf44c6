//! `peermon run --first` and `peermon rerun --first`.

use serde_json::Value;

use super::fixture::Cluster;
use super::max_running::{create, peermon, script, submit, wait_for_events};
use crate::support::wait::{ensure, eventually};

/// Waits until a job has asked its host for the GPU, so that it is queued there.
#[track_caller]
fn wait_until_asking(cluster: &Cluster, job: &str) {
    eventually(|| {
        let shown = peermon(cluster, &format!("jobs {job}")).stdout;
        ensure(shown.contains("no free GPUs"), shown)
    });
}

/// Lets all jobs end, and returns the order in which they have started.
#[track_caller]
fn finish(cluster: &Cluster, count: usize) -> Vec<String> {
    create(cluster, "finish");
    wait_for_events(cluster, 2 * count).iter().filter_map(|event| event.strip_prefix('+')).map(str::to_owned).collect()
}

#[test]
fn first_jobs_overtake_a_sweep() {
    for limit in ["", "--max-running 2"] {
        let cluster = Cluster::start(&[1]);
        submit(&cluster, "--name fit --gpu 1", "a");
        wait_for_events(&cluster, 1);
        let sweep = ["b", "c", "d"].map(|tag| submit(&cluster, &format!("--name fit --gpu 1 {limit}"), tag));
        wait_until_asking(&cluster, &sweep[0]);

        let urgent = ["x", "y"].map(|tag| submit(&cluster, &format!("--name fit --gpu 1 --first {limit}"), tag));
        wait_until_asking(&cluster, &urgent[usize::from(limit.is_empty())]);
        let listed: Value = serde_json::from_str(&peermon(&cluster, "jobs --state waiting --json").stdout).unwrap();
        assert_eq!([&listed["jobs"][0]["id"], &listed["jobs"][2]["id"]], [&urgent[0], &sweep[0]], "{listed}");

        assert_eq!(finish(&cluster, 6), ["a", "x", "y", "b", "c", "d"], "{limit}");
        peermon(&cluster, "wait fit");
    }
}

#[test]
fn foreground_job_can_go_first() {
    let cluster = Cluster::start(&[1]);
    submit(&cluster, "--gpu 1", "a");
    wait_for_events(&cluster, 1);
    wait_until_asking(&cluster, &submit(&cluster, "--gpu 1", "b"));

    let mut urgent = cluster.spawn("run --first --name urgent --gpu 1", &script("x"));
    wait_until_asking(&cluster, "urgent");
    assert_eq!(finish(&cluster, 3), ["a", "x", "b"]);
    assert_eq!(urgent.finish().code, Some(0));
}

#[test]
fn rerun_goes_first_only_when_asked() {
    let cluster = Cluster::start(&[1]);
    submit(&cluster, "--gpu 1", "a");
    wait_for_events(&cluster, 1);
    submit(&cluster, "--gpu 1", "b");
    submit(&cluster, "--gpu 1 --name was-first --first", "c");
    submit(&cluster, "--gpu 1 --name urgent", "x");
    peermon(&cluster, "cancel was-first urgent");

    for arguments in ["rerun was-first", "rerun urgent --first"] {
        wait_until_asking(&cluster, peermon(&cluster, arguments).stdout.trim());
    }
    assert_eq!(finish(&cluster, 4), ["a", "x", "b", "c"]);
}
