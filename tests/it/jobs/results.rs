//! A failed job never looks like a success: batches, damaged records, wrong clocks and partial reruns.

use std::fs;
use std::io::Read;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

use serde_json::Value;

use super::fixture::Cluster;
use crate::command::{Outcome, Sandbox};
use crate::support::records::{Record, Records};
use crate::support::shifted_clock;
use crate::support::wait::{ensure, eventually};

const HOUR: u64 = 3600;
const DAY: u64 = 24 * HOUR;

/// A user of one host.
struct User(Cluster);

impl User {
    fn new() -> Self {
        Self(Cluster::start(&[0]))
    }

    fn file(&self, id: &str, name: &str) -> PathBuf {
        self.0.hosts[0].path(&format!(".local/state/peermon/jobs/{id}/{name}"))
    }

    /// Runs a detached job to its end without showing its result, and returns its id.
    #[track_caller]
    fn finish_job(&self, name: &str, program: &str) -> String {
        self.finish_submission(self.0.command(&format!("run --detach --name {name}")).arg(program))
    }

    #[track_caller]
    fn finish_submission(&self, command: &mut Command) -> String {
        let id = expect_exit(0, command).stdout.trim().to_owned();
        eventually(|| ensure(self.file(&id, "end.json").exists(), "the job has not ended"));
        id
    }

    /// Returns a job that can be rerun, and whose host neither lists it nor confirms its end.
    fn lose_job(&self, name: &str) -> String {
        let id = self.finish_job(name, "false");
        // This machine could confirm the end, and may itself be called node1.
        Record(self.file(&id, "")).start_on_machine("node1", "another.invalid");
        fs::remove_file(self.file(&id, "end.json")).unwrap();
        eventually(|| ensure(self.expect(0, "jobs --state lost").stdout.contains(&id), "the job is not lost"));
        id
    }

    #[track_caller]
    fn expect(&self, code: i32, arguments: &str) -> Outcome {
        expect_exit(code, &mut self.0.hosts[0].job_command(arguments))
    }

    /// The output must fit into the terminal's buffer.
    #[track_caller]
    fn expect_on_terminal(&self, code: i32, arguments: &str) {
        let terminal = nix::pty::openpty(None, None).unwrap();
        expect_exit(code, self.0.hosts[0].job_command(arguments).stdout(terminal.slave));
    }

    fn shift_clock(&self, mut command: Command, days: i32) -> Command {
        let library = shifted_clock::build_in(&self.0.hosts[0].path(""));
        command.env("LD_PRELOAD", library).env("CLOCK_SHIFT_SECONDS", (days * 24 * 3600).to_string());
        command
    }
}

#[track_caller]
fn expect_exit(code: i32, command: &mut Command) -> Outcome {
    let outcome = Outcome::from(command.output().unwrap());
    assert_eq!(outcome.code, Some(code), "{:?}: {outcome:?}", command.get_args());
    outcome
}

#[track_caller]
fn assert_mentions(text: &str, part: &str) {
    assert!(text.contains(part), "no '{part}' in:\n{text}");
}

#[test]
fn unseen_failure_stays_in_batch() {
    let user = User::new();
    user.finish_job("other", "true");
    let seen = user.finish_job("sweep", "false");
    let unseen = user.finish_job("sweep", "false");
    for command in
        ["logs other", "wait other", "jobs other", "jobs --json", "jobs --state done", &format!("logs {seen}")]
    {
        user.expect_on_terminal(0, command);
    }
    let latest = user.finish_job("sweep", "true");

    assert!(!user.expect(1, "wait sweep").stderr.contains(&format!("peermon wait {latest}")));
    assert_mentions(&user.expect(0, "jobs --failed").stdout, &unseen);
    assert_eq!(user.expect(0, "rerun --failed").stdout.lines().count(), 2);
    user.expect(1, "wait sweep");

    user.finish_job("sweep", "true");
    user.expect(0, "wait sweep");
}

#[test]
fn wait_all_counts_unseen_failures_once() {
    let user = User::new();
    let done = user.finish_job("fit", "true");
    let named = user.finish_job("fit", "false");
    let unnamed = user.finish_submission(user.0.command("run --detach").arg("false"));
    assert_eq!(user.expect(0, "wait --all --state running").stderr, "");
    assert!(!user.expect(0, "cancel --all").stderr.contains("failed"));
    user.expect(0, "jobs --json");

    let rerun = user.finish_submission(&mut user.0.hosts[0].job_command(&format!("rerun {named}")));
    let messages = user.expect(1, "wait --all").stderr;
    assert!(messages.contains(&rerun) && messages.contains(&unnamed), "{messages}");
    assert!(!messages.contains(&named) && !messages.contains(&done), "{messages}");
    assert_eq!(user.expect(0, "wait --all").stderr, "");
}

#[test]
fn wait_all_ignores_handled_failures() {
    let user = User::new();
    for command in ["jobs ID", "cancel ID"] {
        let id = user.finish_job("shown", "false");
        user.expect_on_terminal(0, &command.replace("ID", &id));
        user.expect(0, "wait --all");
    }

    expect_exit(0, &mut user.0.shell("run --detach --name cancelled", "exec sleep 100"));
    user.expect(0, "cancel cancelled");
    user.expect(0, "wait --all");

    let repaired = user.finish_submission(&mut user.0.shell("run --detach", "! mkdir ~/tried"));
    user.finish_submission(&mut user.0.hosts[0].job_command(&format!("rerun {repaired}")));
    user.expect(0, "wait --all");

    let lost = user.lose_job("dismissed");
    user.expect(0, &format!("cancel --force {lost}"));
    user.expect(0, "wait --all");
}

#[test]
fn failure_that_a_script_has_read_counts() {
    let user = User::new();
    let id = user.finish_job("fit", "false");
    user.expect(0, &format!("jobs {id}"));
    user.expect(0, &format!("jobs --json {id}"));
    user.expect(1, "wait --all");
}

#[test]
fn failed_jobs_show_what_they_share() {
    let user = User::new();
    for (rate, seed) in [("0.1", "1"), ("0.1", "2"), ("1.0", "1"), ("1.0", "2")] {
        let mut command = user.0.command("run --detach --name grid");
        user.finish_submission(command.args(["sh", "-c", "test $2 = 0.1", "fit", "--lr", rate, "--seed", seed]));
    }

    let terminal = nix::pty::openpty(None, None).unwrap();
    expect_exit(0, user.0.hosts[0].job_command("logs --failed").stdout(terminal.slave));
    let mut logs = String::new();
    // A terminal reports an error instead of the end of its output.
    let _ = fs::File::from(terminal.master).read_to_string(&mut logs);

    for output in [logs, user.expect(0, "jobs --failed").stdout] {
        assert_eq!(output.matches("--lr 1.0 --seed").count(), 2, "{output}");
    }
}

#[test]
fn pipe_tells_jobs_apart() {
    let user = User::new();
    let padding = "a-word-that-fills-the-column";
    let mut jobs = Vec::new();
    for options in ["run --detach --name fit", "run --detach"] {
        for seed in ["17", "18"] {
            let id = user.finish_submission(user.0.command(options).args(["true", padding, "--seed", seed, padding]));
            jobs.push((id, format!("--seed {seed}")));
        }
    }

    let list = user.expect(0, "jobs").stdout;
    assert_eq!(list.lines().count(), 1 + jobs.len(), "{list}");
    for (id, difference) in jobs {
        assert_mentions(list.lines().find(|line| line.starts_with(&id)).unwrap(), &difference);
    }
}

#[test]
fn shown_results_end_batch() {
    let user = User::new();
    for (code, command) in [(0, "jobs"), (0, "jobs --failed"), (0, "logs fit"), (0, "logs ID"), (1, "wait ID")] {
        let failed = user.finish_job("fit", "false");
        user.finish_job("fit", "true");
        user.expect_on_terminal(code, &command.replace("ID", &failed));
        user.finish_job("fit", "true");
        user.expect(0, "wait fit");
    }
}

#[test]
fn list_in_a_pipe_ends_no_batch() {
    let user = User::new();
    for command in ["jobs", "jobs fit", "jobs --failed", "jobs --json fit", "logs fit"] {
        user.finish_job("fit", "false");
        user.expect(0, command);
        user.finish_job("fit", "true");
        user.expect(1, "wait fit");
    }
}

#[test]
fn cancellation_ends_batch() {
    let user = User::new();
    user.finish_job("fit", "true");
    expect_exit(0, &mut user.0.shell("run --detach --name fit", "exec sleep 100"));
    user.expect(0, "cancel fit");
    user.finish_job("fit", "true");
    user.expect(0, "wait fit");
}

#[test]
fn failures_of_earlier_batches_are_counted() {
    let user = User::new();
    let mut ids = ["false"; 2].map(|program| user.finish_job("fit", program));
    ids.sort();
    let ids = ids.join(" ");
    user.expect(1, "wait fit");
    user.finish_job("fit", "true");

    for command in ["wait fit", "logs f*", "jobs --failed", "rerun --failed", "rerun fit"] {
        let messages = user.expect(0, command).stderr;
        assert_mentions(&messages, "left out 2 failed jobs");
        assert_mentions(&messages, &ids);
    }
    assert_eq!(user.expect(0, "wait fit --state done").stderr, "");
    assert!(!user.expect(1, &format!("wait fit {ids}")).stderr.contains("left out"));
}

#[test]
fn damaged_record_fails_selection() {
    let user = User::new();
    let damaged = user.finish_job("e1", "false");
    let intact = user.finish_job("e2", "true");
    for file in ["end.json", "start.json", "job.json"] {
        user.expect(0, "wait e2");
        fs::write(user.file(&damaged, file), "").unwrap();

        let warning = format!("{damaged}/{file} is damaged");
        for selection in ["e*", "e1", "--all", "--failed", &format!("{damaged} --failed")] {
            assert_mentions(&user.expect(125, &format!("wait {selection}")).stderr, &warning);
        }
        for command in ["jobs e*", "jobs --failed", "logs e*", "rerun --failed"] {
            assert_mentions(&user.expect(1, command).stderr, &warning);
        }
        assert_mentions(&user.expect(0, "jobs").stderr, &warning);
        user.expect(0, &format!("wait {intact}"));
    }
}

#[test]
fn slow_clock_of_target_hides_nothing() {
    for lag in [2 * HOUR, 8 * DAY, 400 * DAY] {
        let user = User::new();
        let id = user.finish_job("fit", "false");
        let path = user.file(&id, "end.json");
        let mut end: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        end["at"] = (end["at"].as_u64().unwrap() - lag).into();
        fs::write(path, end.to_string()).unwrap();
        user.finish_job("fit", "true");

        assert_mentions(&user.expect(0, "jobs").stdout, &id);
        assert_eq!(user.expect(0, "rerun --failed").stdout.lines().count(), 1);
        user.expect(1, "wait fit");
    }
}

#[test]
fn slow_clock_of_submitter_hides_nothing() {
    let user = User::new();
    user.finish_job("fit", "true");
    user.expect(0, "wait fit");
    user.finish_submission(user.shift_clock(user.0.command("run --detach --name fit"), -1).arg("false"));
    user.expect(1, "wait fit");
}

#[test]
fn fast_clock_deletes_nothing() {
    let user = User::new();
    let id = user.finish_job("fit", "false");
    let listed = expect_exit(0, &mut user.shift_clock(user.0.hosts[0].job_command("jobs --json"), 40));
    let list: Value = serde_json::from_str(&listed.stdout).unwrap();
    assert!(list["jobs"][0]["age_seconds"].as_u64() >= Some(40 * DAY), "{list}");

    user.expect(0, &format!("rerun {id}"));
    user.expect(1, "wait fit");
}

#[test]
fn rerun_names_jobs_of_silent_host() {
    let user = User::new();
    let sandbox = &user.0.hosts[0].sandbox;
    sandbox.write_script("ssh", "echo 'ssh: connect to host node3 port 22: No route to host' >&2; exit 255");
    Records::in_home(sandbox.home.path()).add("aaaaaaaa", "fit").start("node3");

    for command in ["rerun --failed", "rerun fit", "rerun --force --state lost"] {
        assert_mentions(&user.expect(1, command).stderr, "peermon cancel --force aaaaaaaa");
    }
    assert_mentions(&user.expect(0, "jobs --failed").stderr, "job aaaaaaaa may be lost");
    user.expect(0, "rerun --state timeout");
}

fn set_age(path: &Path, seconds: u64) {
    fs::File::open(path).unwrap().set_modified(SystemTime::now() - Duration::from_secs(seconds)).unwrap();
}

#[test]
fn runners_prune_once_an_hour() {
    let sandbox = Sandbox::new();
    let store = sandbox.home.path().join(".local/state/peermon/jobs");
    let host_name = nix::unistd::gethostname().unwrap();
    fs::create_dir_all(store.join("queue").join(host_name)).unwrap();
    let is_pruned = |id: &str| {
        let record = Records::in_home(sandbox.home.path()).add(id, "").start("node3").end("done", Some(0), 31 * DAY);
        set_age(&record.0.join("end.json"), 31 * DAY);
        set_age(&record.0, 31 * DAY);
        expect_exit(0, sandbox.peermon("hold runner").arg(&store));
        !record.0.exists()
    };
    assert!(is_pruned("aaaaaaaa"));
    assert!(!is_pruned("bbbbbbbb"));

    for entry in fs::read_dir(store.join("last-use")).unwrap() {
        set_age(&entry.unwrap().path(), 2 * HOUR);
    }
    assert!(is_pruned("cccccccc"));
}

#[test]
fn forced_rerun_lets_original_expire() {
    let user = User::new();
    let lost = user.lose_job("train");
    assert_mentions(&user.expect(1, "rerun train").stderr, "use --force");

    let rerun = user.finish_submission(&mut user.0.hosts[0].job_command("rerun --force train"));
    // Without an end, the original can still be cancelled, or finish.
    user.expect(0, "jobs");
    assert!(user.file(&lost, "").exists() && !user.file(&lost, "end.json").exists());

    Record(user.file(&rerun, "")).end("failed", None, 35 * DAY);
    set_age(&user.file(&rerun, "end.json"), 35 * DAY);
    user.expect(0, "jobs");
    assert!(!user.file(&lost, "").exists());

    user.finish_job("train", "true");
    user.expect(0, "wait train");
}

#[test]
fn unconfirmed_original_outlives_its_rerun() {
    let user = User::new();
    let original = user.lose_job("train");
    let rerun = user.finish_submission(&mut user.0.hosts[0].job_command("rerun --force train"));
    Record(user.file(&rerun, "")).end("failed", None, 35 * DAY);
    set_age(&user.file(&rerun, "end.json"), 35 * DAY);

    // The daemon has just started, so a host that it does not know may still be running the job.
    Record(user.file(&original, "")).start_on_machine("node9", "another.invalid");
    assert_mentions(&user.expect(0, "jobs").stdout, "running");
    assert!(user.file(&original, "").exists() && user.file(&rerun, "").exists());
}

#[test]
fn running_original_outlives_its_rerun() {
    let user = User::new();
    let host = &user.0.hosts[0];
    let script = "mkdir ~/started || exit 0; until [ -e ~/finish ] || [ ! -e ~/started ]; do sleep 0.1; done; exit 3";
    let original = expect_exit(0, &mut user.0.shell("run --detach", script)).stdout.trim().to_owned();
    eventually(|| ensure(host.path("started").exists(), "the job has not started"));

    // This end stands in for the outage in which the job seemed lost.
    Record(user.file(&original, "")).end("failed", Some(1), 0);
    let rerun = user.finish_submission(&mut host.job_command(&format!("rerun --force {original}")));
    fs::remove_file(user.file(&original, "end.json")).unwrap();
    Record(user.file(&rerun, "")).end("cancelled", None, 35 * DAY);
    set_age(&user.file(&rerun, "end.json"), 35 * DAY);
    set_age(&user.file(&rerun, ""), 35 * DAY);

    // None of these may remove it: `jobs` with the daemon's list, `jobs` without it, and a runner.
    user.expect(0, "jobs");
    host.job_command("jobs").env("PEERMON_SOCKET", host.path("missing.sock")).output().unwrap();
    fs::remove_dir_all(user.file("last-use", "")).unwrap();
    expect_exit(0, host.job_command("hold runner").arg(user.file("", "")));
    assert!(user.file(&original, "").exists());

    host.write("finish", "");
    user.expect(3, &format!("wait {original}"));
}

#[test]
fn rerun_continues_after_failed_submissions() {
    let user = User::new();
    let program = user.0.directory.path().join("false");
    symlink("/bin/false", &program).unwrap();
    let ids = ["s1", "s2", "s3", "s4"].map(|name| user.finish_job(name, "./false"));
    user.finish_job("s5", "false");
    fs::remove_file(&program).unwrap();

    let outcome = user.expect(1, "rerun --failed");
    assert_eq!(outcome.stdout.lines().count(), 1, "{outcome:?}");
    assert_eq!(outcome.stderr.matches("command not found").count(), 3, "{outcome:?}");
    for id in &ids {
        assert_mentions(&outcome.stderr, id);
    }

    let outcome = user.expect(1, &format!("rerun {}", ids.join(" ")));
    assert_eq!(outcome.stderr.matches("command not found").count(), 4, "{outcome:?}");
    user.expect(1, "wait s*");
}

#[test]
fn rerun_limits_refused_logins() {
    let user = User::new();
    for hours in 1..=4 {
        user.finish_submission(user.0.command(&format!("run --detach --no-wait --time {hours}h")).arg("false"));
    }
    let refuse = "echo 'ada@node1: Permission denied (publickey).' >&2; exit 255";
    user.0.hosts[0].sandbox.write_script("ssh", &format!(r#"case " $* " in *" -G "*) exit 0 ;; esac; {refuse}"#));

    let messages = user.expect(1, "rerun --failed").stderr;
    assert_eq!(messages.matches("has not been rerun").count(), 3, "{messages}");
}

#[test]
fn wait_names_log_of_failed_job() {
    let user = User::new();
    let done = user.finish_job("prepare", "true");
    let failed = user.finish_job("fit", "false");
    assert_mentions(&user.expect(1, &format!("wait {done} {failed}")).stderr, &format!("'peermon logs {failed}'"));
    assert_eq!(user.expect(0, &format!("wait {done}")).stderr, "");
}

#[test]
fn rerun_with_command_suggests_run() {
    let user = User::new();
    let id = user.finish_job("fit", "false");
    for command in ["true", "python3 ./fit.py --layers [2"] {
        let outcome = Outcome::from(user.0.hosts[0].job_command(&format!("rerun {id} -- {command}")).output().unwrap());
        assert!(outcome.code != Some(0) && outcome.stdout.is_empty(), "{outcome:?}");
        assert_mentions(&outcome.stderr, "peermon run --detach -- COMMAND");
    }
    assert_ne!(user.expect(0, &format!("rerun -- {id}")).stdout, "");
}

#[test]
fn later_sweep_takes_name_over() {
    let user = User::new();
    let finish_run = |name: &str, program: &str| {
        let mut command = user.0.hosts[0].job_command("run --detach --no-probe --name");
        user.finish_submission(command.args([name, "--", program]).current_dir(&user.0.directory))
    };

    user.finish_job("train", "true");
    finish_run("train lr=0.2", "false");
    user.expect(1, "wait train");
    user.finish_job("train", "true");
    user.expect(0, "wait train");

    user.finish_job("fit", "false");
    finish_run("fit lr=0.1", "true");
    assert!(user.expect(0, "wait fit").stderr.contains("warning"));
}
