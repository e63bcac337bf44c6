//! Submissions with a share of a GPU. One job has failed, and the other waits.

use std::fs;
use std::path::Path;

use crate::fixture;
use crate::job_records::{check_listing, copy_store, install, run, start, submit};
use crate::saved_scripts::check_result;

/// Only a share has the second variable.
const SCRIPT: &str = r#"echo "GPU $CUDA_VISIBLE_DEVICES${PEERMON_GPU_FRACTION:+, shared}"; exit 7"#;

#[test]
fn released_shares_run() {
    for release in fixture::releases_since("e14253e7") {
        let host = start();
        check_listing(&host, &install(&release.join("shares"), &host, ""));
        check_result(&host, "share-waits", 7, "GPU 0, shared\n");

        let rerun = run(&host, "rerun share-fails");
        check_result(&host, rerun.stdout.trim(), 7, "GPU 0, shared\n");
    }
}

pub fn record(release: &Path) {
    let directory = release.join("shares");
    let host = start();
    submit(&host, "share-fails", "--gpu share:8G", SCRIPT);
    run(&host, "wait share-fails");

    // The drain keeps the next job waiting.
    host.change_drain("drain test");
    submit(&host, "share-waits", "--gpu share:8G", SCRIPT);

    copy_store(&host, &directory);
    fs::write(directory.join("jobs.json"), run(&host, "jobs --json").stdout).unwrap();
    run(&host, "cancel --all");
}
