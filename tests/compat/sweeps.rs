//! What a sweep leaves in the job store: saved submissions, a rerun, and the list of an interrupted `cancel`.

use std::fs;
use std::path::Path;

use crate::fixture;
use crate::job_records::{
    CANCELLATION_LISTS, STORE, WAITING_SCRIPT, check_listing, copy_store, install, run, start, submit,
};

#[test]
fn released_submission_is_rerun() {
    for release in fixture::releases_since("061e0e00") {
        let host = start();
        let old_jobs = install(&release.join("sweep"), &host, "");
        check_listing(&host, &old_jobs);

        // Versions that share a home must derive the same id, or each would repeat the job. `retried` has had its rerun.
        let rerun = run(&host, "rerun --failed");
        assert_eq!(rerun.stdout, fixture::read(&release.join("sweep/rerun.txt")), "{rerun:?}");

        let id = rerun.stdout.trim();
        assert_eq!(run(&host, &format!("wait {id}")).code, Some(5));
        let log = run(&host, &format!("logs {id}"));
        assert!(log.stdout.contains("given inherited 0 project\n"), "{log:?}");
    }
}

#[test]
fn released_cancellation_list_is_applied() {
    for release in fixture::releases_since("061e0e00") {
        let host = start();
        install(&release.join("sweep"), &host, "");

        run(&host, "jobs");
        run(&host, "wait listed*");

        let cancelled = run(&host, "jobs --state cancelled");
        assert!(cancelled.stdout.contains("listed1") && cancelled.stdout.contains("listed2"), "{cancelled:?}");
        assert!(!host.path("project/started").exists());
    }
}

pub fn record(release: &Path) {
    let directory = release.join("sweep");
    let host = start();
    submit(&host, "fails", "--gpu 1 --export all --env NAME=given", WAITING_SCRIPT);
    let original = submit(&host, "retried", "--env STATUS=3", "exit $STATUS");
    run(&host, "wait fails retried");
    run(&host, "rerun retried --env STATUS=0 --time 1h");
    assert_eq!(run(&host, "wait retried").code, Some(0));

    // The list exists only while `cancel` stops the running job, so that job copies it.
    let lists = directory.join("jobs").join(CANCELLATION_LISTS);
    let copy_lists = format!("cp -rT ../{STORE}/{CANCELLATION_LISTS} '{}'", lists.display());
    let blocker = submit(&host, "blocker", "--gpu 1", &format!("trap \"{copy_lists}\" TERM; sleep 120 & wait"));
    host.wait_for("jobs blocker", "running");
    submit(&host, "listed1", "--gpu 1", "touch started");
    submit(&host, "listed2", "--gpu 1", "touch started");

    copy_store(&host, &directory);
    fs::remove_dir_all(directory.join("jobs").join(&blocker)).unwrap();
    fs::remove_file(directory.join("jobs/saved").join(&blocker)).unwrap();
    let listed = run(&host, &format!("jobs --json fails {original} retried listed*"));
    fs::write(directory.join("jobs.json"), listed.stdout).unwrap();

    run(&host, "cancel --all");
    assert_eq!(fs::read_dir(lists).unwrap().count(), 1);

    fs::write(directory.join("rerun.txt"), run(&host, "rerun --failed").stdout).unwrap();
    assert_eq!(run(&host, "wait fails").code, Some(5));
}
