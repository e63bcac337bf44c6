//! `peermon jobs`, `logs`, `cancel` and `wait`: on prepared records without a daemon, and on real jobs.

use std::fs;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use peermon::client::HostTable;
use peermon::model::job::JobList;
use serde_json::{Value, json};

use super::fixture::{Caller, Cluster, wait_until_ended};
use crate::command::{Outcome, Sandbox, check_failure};
use crate::fake_daemon::{Behavior, FakeDaemon, table};
use crate::rows::host;
use crate::support::kernel::{self, Feature};
use crate::support::records::{Record, Records};
use crate::support::wait::{ensure, eventually};

const DAY: u64 = 24 * 3600;

/// A home directory without a daemon, in which every login is refused and counted.
fn home() -> (Sandbox, Records) {
    let sandbox = Sandbox::new();
    let refuse = "echo >>logins; echo 'ada@node3: Permission denied (publickey).' >&2; exit 255";
    sandbox.write_script("ssh", &format!(r#"case " $* " in *" -G "*) exit 0 ;; esac; {refuse}"#));
    let records = Records::in_home(sandbox.home.path());
    (sandbox, records)
}

fn run(sandbox: &Sandbox, arguments: &str) -> Outcome {
    sandbox.peermon(arguments).env("PEERMON_SSH", sandbox.home.path().join("ssh")).output().unwrap().into()
}

/// Makes the file system agree that the job ended this long ago.
fn backdate_end(record: &Record, seconds: u64) {
    let file = fs::File::open(record.0.join("end.json")).unwrap();
    file.set_modified(SystemTime::now() - Duration::from_secs(seconds)).unwrap();
}

/// The name, state and exit code of each job.
#[track_caller]
fn states(outcome: &Outcome) -> Value {
    let list: Value = serde_json::from_str(&outcome.stdout).unwrap_or_else(|_| panic!("{outcome:?}"));
    assert_eq!(list["schema"], 1);
    list["jobs"].as_array().unwrap().iter().map(|job| json!([job["name"], job["state"], job["exit_code"]])).collect()
}

#[test]
fn saved_jobs_are_listed_without_a_daemon() {
    let (sandbox, records) = home();
    records.add("aaaaaaaa", "older").start("node3").end("done", Some(0), 6 * DAY);
    records.add("bbbbbbbb", "\x1b[2Jnewer").start("node3").end("failed", Some(3), DAY);
    records.add("cccccccc", "queued");
    records.add("dddddddd", "started").start("node3");
    let outcome = run(&sandbox, "jobs --json");
    let expected = json!([
        ["started", "running", null],
        ["queued", "waiting", null],
        ["\x1b[2Jnewer", "failed", 3],
        ["older", "done", 0]
    ]);
    assert_eq!(states(&outcome), expected);
    assert!(outcome.code == Some(3) && outcome.stderr.contains("foreground jobs are not listed"), "{outcome:?}");
    let table = run(&sandbox, "jobs").stdout;
    assert!(table.contains("not confirmed by node3") && table.contains("newer") && !table.contains('\x1b'), "{table}");
    assert_eq!(states(&run(&sandbox, "jobs --all --json")).as_array().unwrap().len(), 2);
}

#[test]
fn old_job_records_are_deleted_but_logs_are_kept() {
    let (sandbox, records) = home();
    let hidden = records.add("aaaaaaaa", "").start("node3").end("failed", Some(3), 8 * DAY);
    let expired = records.add("bbbbbbbb", "").start("node3").end("done", Some(0), 31 * DAY);
    backdate_end(&hidden, 8 * DAY);
    backdate_end(&expired, 31 * DAY);
    let log = sandbox.home.path().join("bbbbbbbb.out");
    fs::write(&log, "result").unwrap();
    assert_eq!(states(&run(&sandbox, "jobs --json")), json!([]));
    assert_eq!([hidden.0.exists(), expired.0.exists(), log.exists()], [true, false, true]);
    assert_eq!(run(&sandbox, "wait aaaaaaaa").code, Some(3));
}

#[test]
fn empty_list_names_its_period() {
    let (sandbox, records) = home();
    backdate_end(&records.add("aaaaaaaa", "").start("node3").end("failed", Some(3), 21 * DAY), 21 * DAY);
    let daemon =
        FakeDaemon::with_behavior(Behavior::WithJobs(Arc::new((table(vec![host("node3")]), JobList::default()))));

    let outcome = sandbox.run_against(&daemon, "jobs").expect_success();
    assert!(outcome.stderr.contains("no jobs from the last week"), "{outcome:?}");
}

#[test]
fn job_of_deleted_host_is_lost() {
    let no_name = "ssh: Could not resolve hostname node3: Name or service not known";
    for (ssh_message, up_seconds, expected) in
        [(no_name, DAY, "lost"), (no_name, 60, "running"), ("No user exists for uid 2000", DAY, "running")]
    {
        let (sandbox, records) = home();
        sandbox.write_script("ssh", &format!("echo '{ssh_message}' >&2; exit 255"));
        let record = records.add("aaaaaaaa", "train").start("node3");
        let table = HostTable { up_seconds, ..table(vec![host("node1")]) };
        let daemon = FakeDaemon::with_behavior(Behavior::WithJobs(Arc::new((table, JobList::default()))));

        let outcome = run(&sandbox, &format!("jobs --json --socket {}", daemon.socket().display()));
        assert_eq!(states(&outcome), json!([["train", expected, null]]), "{ssh_message} after {up_seconds} s");
        assert!(!record.0.join("end.json").exists());
    }
}

#[test]
fn unusable_records_are_reported_and_kept() {
    let (sandbox, records) = home();
    records.add("aaaaaaaa", "good").start("node3").end("done", Some(0), 60);
    let (damaged, newer) =
        (records.add("bbbbbbbb", "").0.join("job.json"), records.add("cccccccc", "").0.join("job.json"));
    fs::write(&damaged, "{\"vers").unwrap();
    fs::write(&newer, r#"{"version": 2}"#).unwrap();
    let outcome = run(&sandbox, "jobs --json");
    assert_eq!(states(&outcome), json!([["good", "done", 0]]));
    assert!(
        outcome.stderr.contains("bbbbbbbb/job.json is damaged") && outcome.stderr.contains("newer peermon"),
        "{outcome:?}"
    );
    check_failure(&run(&sandbox, "logs bbbbbbbb"), 1, "is damaged", "");
    check_failure(&run(&sandbox, "wait cccccccc"), 125, "newer peermon", "upgrade");
    check_failure(&run(&sandbox, "cancel cccccccc"), 1, "newer peermon", "upgrade");
    run(&sandbox, "cancel --all");
    assert_eq!([&damaged, &newer].map(|path| fs::read_to_string(path).unwrap()), ["{\"vers", r#"{"version": 2}"#]);
    assert_eq!(fs::read_dir(newer.parent().unwrap()).unwrap().count(), 1);
}

#[test]
fn wait_exits_with_code_of_first_failed_job() {
    let (sandbox, records) = home();
    for (id, state, code) in [("aaaaaaaa", "done", 0), ("bbbbbbbb", "failed", 3), ("cccccccc", "failed", 4)] {
        records.add(id, state).start("node3").end(state, Some(code), 60);
    }
    assert_eq!(
        run(&sandbox, "wait done --timeout 0"),
        Outcome { stdout: String::new(), stderr: String::new(), code: Some(0) }
    );
    let outcome = run(&sandbox, "wait aaa ccc bbb");
    assert_eq!((outcome.code, outcome.stderr.matches("failed with exit code").count()), (Some(4), 2), "{outcome:?}");
    assert_eq!(run(&sandbox, "wait failed").code, Some(3));
    records.add("bbbzzzzz", "");
    check_failure(&run(&sandbox, "wait bbb"), 125, "matches 2 jobs: bbbbbbbb, bbbzzzzz", "give the id");
    check_failure(&run(&sandbox, "wait done --timeout soon"), 125, "soon", "");
}

#[test]
fn wait_times_out_without_repeating_refused_logins() {
    let (sandbox, records) = home();
    records.add("aaaaaaaa", "").start("node3");
    check_failure(&run(&sandbox, "wait aaaaaaaa --timeout 0.8s"), 124, "job aaaaaaaa has not ended", "");
    assert_eq!(fs::read_to_string(sandbox.home.path().join("logins")).unwrap(), "\n");
}

#[test]
fn zero_timeout_is_reported_in_seconds() {
    let (sandbox, records) = home();
    records.add("aaaaaaaa", "").start("node3");
    check_failure(&run(&sandbox, "wait aaaaaaaa --timeout 0"), 124, "timed out after 0s; ", "");
}

#[test]
fn cancel_and_logs_commands_report_ssh_login_failure() {
    let (sandbox, records) = home();
    let record = records.add("aaaaaaaa", "").start("node3");
    check_failure(&run(&sandbox, "cancel aaaaaaaa"), 7, "cannot cancel aaaaaaaa on node3", "refused the login");
    assert!(!record.0.join("end.json").exists());
    check_failure(&run(&sandbox, "logs aaaaaaaa"), 7, "Permission denied", "refused the login");
    fs::write(sandbox.home.path().join("aaaaaaaa.out"), b"shared \xff").unwrap();
    assert_eq!(sandbox.peermon("logs aaaaaaaa").env("PEERMON_SSH", "false").output().unwrap().stdout, b"shared \xff");
}

#[test]
fn refused_cancellation_is_not_repeated() {
    let (sandbox, records) = home();
    records.add("aaaaaaaa", "").start("node3");
    let count_logins = || fs::read_to_string(sandbox.home.path().join("logins")).unwrap().len();
    assert_eq!(run(&sandbox, "cancel aaaaaaaa").code, Some(7));
    assert_eq!(run(&sandbox, "hold cancel aaaaaaaa").code, Some(0));
    assert_eq!(count_logins(), 1);
    assert!(run(&sandbox, "jobs").stdout.contains("run 'peermon cancel' again"));
}

#[test]
fn job_completion_filters_by_state_and_omits_unsafe_names() {
    let (sandbox, records) = home();
    records.add("aaaaaaaa", "bert");
    records.add("bbbbbbbb", "$(id)").start("node3").end("done", Some(0), 60);
    assert_eq!(run(&sandbox, "jobs --words unfinished").stdout, "aaaaaaaa\nbert\n");
    assert_eq!(run(&sandbox, "jobs --words detached").stdout, "aaaaaaaa\nbbbbbbbb\nbert\n");
}

#[test]
fn filters_narrow_a_selection() {
    let (sandbox, records) = home();
    // The latest end is listed first. With equal ages, the order would change if a new second began here.
    for (id, state, age) in
        [("aaaaaaaa", "done", 0), ("bbbbbbbb", "timeout", 10), ("cccccccc", "cancelled", 20), ("dddddddd", "lost", 30)]
    {
        records.add(id, &format!("lr-{state}")).start("node3").end(state, None, age);
    }
    records.add("eeeeeeee", "other").start("node3").end("failed", Some(3), 40);
    let names = |arguments: &str| {
        let listed = states(&run(&sandbox, &format!("jobs --json {arguments}")));
        listed.as_array().unwrap().iter().map(|job| job[0].as_str().unwrap()).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(names("lr* --failed"), "lr-timeout lr-lost");
    assert_eq!(names("--state done,FAILED"), "lr-done other");
    assert_eq!(names("lr-done eee"), "lr-done other");
    assert_eq!(names("other --state running"), "");
    assert_eq!(run(&sandbox, "wait lr* --state done").code, Some(0));
    assert_eq!(run(&sandbox, "wait lr*").code, Some(124));
    assert_eq!(run(&sandbox, "wait --all").code, Some(0));
    for command in ["jobs", "logs", "cancel", "rerun"] {
        check_failure(&run(&sandbox, &format!("{command} LR*")), 3, "no detached job matches 'LR*'", "");
    }
    check_failure(&run(&sandbox, "jobs --state faild"), 2, "faild", "");
}

#[test]
fn filter_alone_omits_jobs_that_are_no_longer_listed() {
    let (sandbox, records) = home();
    let old = records.add("aaaaaaaa", "old").start("node3").end("failed", Some(3), 8 * DAY);
    backdate_end(&old, 8 * DAY);
    for command in ["rerun", "wait", "logs"] {
        assert_eq!(run(&sandbox, &format!("{command} --failed")).code, Some(0), "{command}");
    }
    assert_eq!(run(&sandbox, "wait old --failed").code, Some(3));
}

#[test]
fn ended_demo_does_not_expose_real_jobs() {
    let (sandbox, records) = home();
    records.add("aaaaaaaa", "real");
    let outcome = run(&sandbox, "cancel --all --socket /nonexistent/peermon-demo-1/peermon/1.sock");
    check_failure(&outcome, 3, "demo that has ended", "unset PEERMON_SOCKET");
    assert_ne!(states(&run(&sandbox, "jobs --json"))[0][1], "cancelled");
}

#[test]
fn job_cancels_itself_but_does_not_wait_for_itself() {
    let (sandbox, records) = home();
    records.add("aaaaaaaa", "mine");
    let run_in_job = |arguments| sandbox.peermon(arguments).env("PEERMON_JOB_ID", "aaaaaaaa").output().unwrap();
    assert!(run_in_job("wait m* --timeout 0").status.success());
    assert!(run_in_job("cancel mine").status.success());
    assert_eq!(states(&run(&sandbox, "jobs --json")), json!([["mine", "cancelled", null]]));
}

#[test]
fn rerun_prints_command_of_released_job() {
    let (sandbox, records) = home();
    records.add("aaaaaaaa", "my run").start("node3").end("failed", Some(3), 10);
    let outcome = run(&sandbox, "rerun aaaaaaaa --gpu a100");
    check_failure(&outcome, 1, "environment was not kept", "peermon run --gpu a100 '--name=my run' --log=");
    assert!(outcome.stderr.ends_with(" --detach -- train\n"), "{outcome:?}");
    check_failure(&run(&sandbox, "rerun aaaaaaaa --time soon"), 2, "soon", "");
}

fn run_on(cluster: &Cluster, host: usize, arguments: &str) -> Outcome {
    Caller::spawn(&mut cluster.hosts[host].job_command(arguments)).finish()
}

#[test]
fn logs_cancel_and_wait_work_on_detached_jobs() {
    let cluster = Cluster::start(&[0, 1]);
    let submit = |name: &str, script: &str| {
        let outcome = cluster.run(&format!("run --detach --gpu 1 --name {name}"), script);
        assert_eq!(outcome.code, Some(0), "{outcome:?}");
        outcome.stdout.trim().to_owned()
    };
    let first = submit("first", "echo pid $$; exec sleep 60");
    let mut follower = Caller::spawn(&mut cluster.hosts[0].job_command("logs -f first"));
    let line = follower.first_line();
    submit("second", "echo never");
    submit("third", "echo result; exit 3");
    let mut listed = states(&run_on(&cluster, 0, "jobs --json"));
    listed.as_array_mut().unwrap().sort_by_key(ToString::to_string);
    assert_eq!(listed, json!([["first", "running", null], ["second", "waiting", null], ["third", "waiting", null]]));
    check_failure(
        &run_on(&cluster, 0, "cancel frist"),
        1,
        "none of your jobs matches 'frist'",
        "did you mean 'first'?",
    );

    let outcome = run_on(&cluster, 0, &format!("cancel {} second", &first[..4]));
    assert!(outcome.code == Some(0) && outcome.stderr.contains("cancelled 2 jobs"), "{outcome:?}");
    wait_until_ended(&line);
    assert!(follower.finish().stderr.contains("was cancelled"));
    assert_eq!(run_on(&cluster, 0, "wait third first").code, Some(3));
    assert!(run_on(&cluster, 0, "logs third").stdout.starts_with("result\n"));
    check_failure(&run_on(&cluster, 0, "logs second"), 1, "was cancelled", "");
    assert_eq!(run_on(&cluster, 0, "wait second").code, Some(143));
}

#[test]
fn cancelled_waiting_worker_is_replaced() {
    if kernel::skip_without(Feature::PeerCredentials) {
        return;
    }
    let cluster = Cluster::start(&[0, 1]);
    let pool = cluster.spawn("workers -n 2 --gpu 1 --json", "exec sleep 120");
    let find_waiting_worker = || {
        let list: Value = serde_json::from_str(&run_on(&cluster, 0, "jobs --json").stdout).unwrap();
        let jobs = list["jobs"].as_array().unwrap();
        let find = |state: &str| jobs.iter().find(|job| job["state"] == state);
        let id = find("running").and(find("waiting")).map(|job| job["id"].as_str().unwrap().to_owned());
        id.ok_or_else(|| list.to_string())
    };
    pool.wait_for_lines("stdout", "joined", 1);
    let cancelled = eventually(find_waiting_worker);
    let outcome = run_on(&cluster, 0, &format!("cancel {cancelled}"));
    assert!(outcome.code == Some(0) && outcome.stderr.contains("cancelled 1 job"), "{outcome:?}");
    assert_ne!(eventually(find_waiting_worker), cancelled);
    assert_eq!(pool.text("stdout").lines().count(), 1, "the running worker stays");
}

#[test]
fn cancel_skips_unlisted_host() {
    if kernel::skip_without(Feature::PeerCredentials) {
        return;
    }
    let cluster = Cluster::start(&[0, 0]);
    let mut running = cluster.spawn("run --exclude-self --name remote", "echo started; cat");
    running.first_line();
    cluster.hosts[0].wait_for("jobs", "running");

    cluster.hosts[0].write(".config/peermon/peermon.toml", "[ssh]\nnames = ['node1']\n");
    let outcome = run_on(&cluster, 0, "cancel remote");
    assert!(outcome.stderr.contains("node2 is not listed in [ssh] names"), "{outcome:?}");
    running.finish().expect_success();
}

#[test]
fn foreground_jobs_are_listed_and_cancelled() {
    if kernel::skip_without(Feature::PeerCredentials) {
        return;
    }
    let cluster = Cluster::start(&[0, 1]);
    let mut running = cluster.spawn("run --gpu 1 --name running", "echo pid $$; cat");
    let line = running.first_line();
    let mut waiting = cluster.spawn("run --gpu 1 --name waiting", "echo started");
    let expected = json!([["running", "running", null], ["waiting", "waiting", null]]);
    eventually(|| {
        let listed = states(&run_on(&cluster, 1, "jobs --json"));
        ensure(listed == expected, listed)
    });
    check_failure(&run_on(&cluster, 0, "wait running"), 125, "has no record", "--detach");
    let outcome = run_on(&cluster, 0, "cancel --all");
    assert!(outcome.code == Some(0) && outcome.stderr.contains("cancelled 2 jobs"), "{outcome:?}");
    wait_until_ended(&line);
    assert_eq!(running.finish().code, Some(143));
    assert_eq!(waiting.finish().stdout, "");
    cluster.wait_for_free_gpus(1);
}
