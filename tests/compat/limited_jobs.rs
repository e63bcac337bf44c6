//! Submissions with `--max-running` and with `--mpi`. Of each kind one job has failed, and the others wait.

use std::fs;
use std::path::Path;

use crate::fixture;
use crate::job_records::{check_listing, copy_store, install, run, start, submit};
use crate::saved_scripts::check_result;
use crate::support::wait::{ensure, eventually};

/// Runs until the file `proceed` exists.
const LIMITED_SCRIPT: &str =
    "echo + >>events; timeout 100 sh -c 'until [ -e proceed ]; do sleep 0.1; done'; echo - >>events; exit 5";

const MPI_SCRIPT: &str = r#"echo "slots $(cat "$HYDRA_HOST_FILE")"; exit 6"#;

#[test]
fn released_limit_is_applied() {
    for release in fixture::releases_since("2534b8a8") {
        let host = start();
        let old_jobs = install(&release.join("limits"), &host, "");
        run(&host, "jobs");
        eventually(|| {
            let listed = run(&host, "jobs limited").stdout;
            ensure(listed.contains("running") && listed.contains("held by --max-running 1"), listed)
        });

        let failed = old_jobs.iter().find(|job| job["name"] == "limited" && job["state"] == "failed").unwrap();
        let rerun = run(&host, &format!("rerun {}", failed["id"].as_str().unwrap()));
        assert_eq!(rerun.code, Some(0), "{rerun:?}");

        host.write("project/proceed", "");
        run(&host, &format!("wait limited mpi-waits {}", rerun.stdout.trim()));
        assert_eq!(host.read_text("project/events"), "+\n-\n".repeat(3));
    }
}

#[test]
fn released_mpi_jobs_run() {
    for release in fixture::releases_since("2534b8a8") {
        let host = start();
        host.write("project/proceed", "");
        check_listing(&host, &install(&release.join("limits"), &host, ""));
        check_result(&host, "mpi-waits", 6, "slots localhost:1\n");

        let rerun = run(&host, "rerun mpi-fails");
        check_result(&host, rerun.stdout.trim(), 6, "slots localhost:1\n");
        // Nothing may outlive the test.
        run(&host, "wait limited");
    }
}

pub fn record(release: &Path) {
    let directory = release.join("limits");
    let host = start();
    host.write("project/proceed", "");
    submit(&host, "limited", "--max-running 1", LIMITED_SCRIPT);
    submit(&host, "mpi-fails", "--mpi --cpus 1", MPI_SCRIPT);
    run(&host, "wait limited mpi-fails");

    // The drain keeps the next jobs waiting.
    host.change_drain("drain test");
    submit(&host, "limited", "--max-running 1", LIMITED_SCRIPT);
    submit(&host, "limited", "--max-running 1", LIMITED_SCRIPT);
    submit(&host, "mpi-waits", "--mpi --cpus 1", MPI_SCRIPT);

    copy_store(&host, &directory);
    fs::write(directory.join("jobs.json"), run(&host, "jobs --json").stdout).unwrap();
    run(&host, "cancel --all");
}
