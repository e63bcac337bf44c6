//! A job between two attempts: its second has failed, and the runner has not queued the third yet.

use std::fs;
use std::path::Path;

use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, gethostname};
use serde_json::Value;

use crate::fixture;
use crate::job_records::{RECORDED_HOST, STORE, WAITING_SCRIPT, copy_store, install, run, start, submit};
use crate::support::process::Process;
use crate::support::wait::{ensure, eventually};

#[test]
fn released_attempt_is_retried() {
    for release in fixture::releases_since("3ec7c9e7") {
        let host = start();
        host.write("project/first", "");
        host.write("project/proceed", "");
        install(&release.join("retry"), &host, "");
        // The release also left the directory of its empty queue, which Git cannot store.
        fs::create_dir_all(host.path(STORE).join("queue").join(gethostname().unwrap())).unwrap();

        run(&host, "jobs");
        assert_eq!(Process(host.job_command("wait flaky").spawn().unwrap()).wait(), Some(5));

        assert_eq!(host.read_text("project/attempts"), "started\n");
        let log = run(&host, "logs flaky");
        assert!(log.stdout.contains("given inherited 0 project\n"), "{log:?}");
    }
}

pub fn record(release: &Path) {
    let directory = release.join("retry");
    let host = start();
    let script = format!(
        "[ -e first ] || {{ touch first; exit 5; }}; echo started >>attempts; \
         until [ -e proceed ]; do sleep 0.1; done; {WAITING_SCRIPT}"
    );
    submit(&host, "flaky", "--retries 2 --gpu 1 --export all --env NAME=given", &script);
    eventually(|| ensure(host.path("project/attempts").exists(), "the second attempt has not started"));

    let runner: Value = serde_json::from_slice(&host.read(&format!("{STORE}/queue/{RECORDED_HOST}/runner"))).unwrap();
    let runner = Pid::from_raw(runner["pid"].as_i64().unwrap().try_into().unwrap());
    kill(runner, Signal::SIGSTOP).unwrap();
    host.write("project/proceed", "");
    eventually(|| {
        let records = fs::read_dir(host.path(STORE)).unwrap().flatten();
        ensure(records.filter(|record| record.path().join("end.json").exists()).count() == 2, "it is still running")
    });

    copy_store(&host, &directory);
    fs::write(directory.join("jobs.json"), run(&host, "jobs --json").stdout).unwrap();
    kill(runner, Signal::SIGCONT).unwrap();
    assert_eq!(run(&host, "wait flaky").code, Some(5));
}
