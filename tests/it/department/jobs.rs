//! A job waits for the hosts that are off, if they could run it.

use super::{line_with, run};
use crate::command::Outcome;
use crate::fake_daemon::FakeDaemon;
use crate::support::daemon::Host;
use crate::support::department;

const ON_OAK: &str = "--where name=='oak.cs.example.edu'";
const ON_YEW: &str = "--where name=='yew.cs.example.edu'";

/// Submits a job that no running host matches.
fn submit(daemon: &FakeDaemon, options: &str) -> Outcome {
    run(daemon, &format!("run --wait 1s {options} true"))
}

#[track_caller]
fn assert_waits_for(outcome: &Outcome, name: &str) {
    assert!(line_with(&outcome.stderr, "needs a host that is down").contains(name), "{outcome:?}");
    assert!(outcome.stderr.contains("timed out"), "{outcome:?}");
}

#[track_caller]
fn assert_is_rejected(outcome: &Outcome) {
    assert_eq!(outcome.code, Some(125), "{outcome:?}");
    assert!(outcome.stderr.starts_with("peermon run: no host "), "{outcome:?}");
    assert!(!outcome.stderr.contains("timed out"), "{outcome:?}");
}

#[test]
fn job_waits_for_a_host_with_readings() {
    let daemon = department::daemon();
    for options in ["--gpu h100", "--cpus 100", "--where cooling==water"] {
        assert_waits_for(&submit(&daemon, options), "gpu-3");
    }
}

#[test]
fn plain_job_waits_for_a_host_without_readings() {
    assert_waits_for(&submit(&department::restarted_daemon(), ON_YEW), "yew");
    assert_waits_for(&submit(&department::restarted_daemon(), ON_OAK), "oak");
}

#[test]
fn host_without_readings_satisfies_no_demand() {
    let daemon = department::restarted_daemon();
    let demands = ["--gpu h100", "--cpus 100", "--cores 100", "--mem-free 1T", "--where label.cooling==water"];
    let demands_on_oak = ["--memory 1G", "--where room!=b12"].map(|demand| format!("{ON_OAK} {demand}"));
    for options in demands.into_iter().chain(demands_on_oak.iter().map(String::as_str)) {
        let outcome = submit(&daemon, options);
        assert_is_rejected(&outcome);
        assert!(line_with(&outcome.stderr, "down, with unknown size").contains("oak"), "{outcome:?}");
    }
}

#[test]
fn impossible_job_fails_at_once() {
    let daemon = department::daemon();
    for options in ["--gpu v100", "--cpus 200", "--where name=='oka'", "--where name=='elm.cs.example.edu'"] {
        assert_is_rejected(&submit(&daemon, options));
    }
    assert_is_rejected(&run(&daemon, &format!("run --no-wait {ON_OAK} true")));
}

#[test]
fn detached_job_runs_when_its_host_returns() {
    let desktop = Host::new();
    let mut server = Host::new().with_seed(desktop.address);
    let mut desktop = desktop.with_seed(server.address);
    desktop.install_sshd("");
    server.install_ssh([("desktop", &desktop)]);
    server.start("server");
    desktop.start("desktop");
    server.wait_for("query --at 0s", "desktop");

    // After the restart, only the history knows the desktop.
    desktop.stop();
    server.wait_for("query --at 0s", "left");
    server.start("server");
    let run_on_server = |arguments| Outcome::from(server.job_command(arguments).output().unwrap());
    let submission =
        run_on_server("run --detach --export minimal --wait 2m --where name==desktop touch ran").expect_success();
    assert!(submission.stderr.contains("is down: desktop"), "{submission:?}");

    desktop.start("desktop");
    run_on_server(&format!("wait {}", submission.stdout.trim())).expect_success();
    assert!(server.path("ran").exists());
}
