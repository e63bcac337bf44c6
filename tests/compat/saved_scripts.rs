//! Submissions with a shell script. One script is saved with its jobs. The other runs in place, so its jobs have only a
//! checksum.

use std::fs;
use std::path::Path;

use crate::fixture;
use crate::host::Host;
use crate::job_records::{check_listing, copy_store, install, run, start};
use crate::support::process::Process;

const SAVED_SCRIPT: &str = "echo \"submitted $0 $1\"\nexit 5\n";

/// 3.0.0 does not save a script that mentions this variable.
const SCRIPT_IN_PLACE: &str = "echo \"in place ${BASH_SOURCE[0]} $1\"\nexit 6\n";

fn write_scripts(host: &Host) {
    host.write("project/saved.sh", SAVED_SCRIPT);
    host.write("project/in-place.sh", SCRIPT_IN_PLACE);
}

#[track_caller]
pub fn check_result(host: &Host, job: &str, code: i32, output: &str) {
    assert_eq!(Process(host.job_command(&format!("wait {job}")).spawn().unwrap()).wait(), Some(code));
    let log = run(host, &format!("logs {job}"));
    assert!(log.stdout.contains(output), "{log:?}");
}

#[test]
fn released_scripts_run_as_submitted() {
    for release in fixture::releases_since("56c2fd65") {
        let host = start();
        write_scripts(&host);
        host.write("project/saved.sh", "echo edited\n");
        check_listing(&host, &install(&release.join("scripts"), &host, ""));

        check_result(&host, "saved-waits", 5, "submitted saved.sh second\n");
        check_result(&host, "in-place-waits", 6, "in place in-place.sh second\n");
    }
}

#[test]
fn released_scripts_are_rerun() {
    for release in fixture::releases_since("56c2fd65") {
        let host = start();
        write_scripts(&host);
        install(&release.join("scripts"), &host, "");

        for (name, code, output) in
            [("saved-fails", 5, "submitted saved.sh first\n"), ("in-place-fails", 6, "in place in-place.sh first\n")]
        {
            let rerun = run(&host, &format!("rerun {name}"));
            assert_eq!(rerun.code, Some(0), "{rerun:?}");
            check_result(&host, rerun.stdout.trim(), code, output);
        }
        // Nothing may outlive the test.
        run(&host, "wait *waits");
    }
}

pub fn record(release: &Path) {
    let directory = release.join("scripts");
    let host = start();
    write_scripts(&host);
    let submit_both = |suffix: &str, argument: &str| {
        for script in ["saved", "in-place"] {
            let options = format!("--detach --no-probe --name {script}-{suffix}");
            let mut command = host.job_command(&format!("run {options} -- bash {script}.sh {argument}"));
            // The queue file contains the environment, and this path is in the build directory.
            let output = command.env_remove("LD_LIBRARY_PATH").current_dir(host.path("project")).output().unwrap();
            assert!(output.status.success(), "{output:?}");
        }
    };

    submit_both("fails", "first");
    run(&host, "wait *fails");
    // The drain keeps the next jobs waiting.
    host.change_drain("drain test");
    submit_both("waits", "second");

    copy_store(&host, &directory);
    fs::write(directory.join("jobs.json"), run(&host, "jobs --json").stdout).unwrap();
    run(&host, "cancel --all");
}
