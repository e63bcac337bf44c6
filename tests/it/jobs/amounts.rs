//! `--cpus`, `--memory`, `--time`, `--nice` and `--name`: their values, and what the job sees of them.

use std::io::Write;
use std::process::Stdio;

use serde_json::json;

use super::fixture::{Caller, Cluster, wait_until_ended};
use crate::command::Outcome;
use crate::support::daemon::Host;
use crate::support::wait::{ensure, eventually};

#[test]
fn invalid_job_options_are_explained() {
    let host = Host::new();
    let long_name = format!("run --name {}", "x".repeat(49));
    for (arguments, explanation) in [
        ("run --time 30", "a time limit with a unit"),
        ("run --time 1:30", "1m30s, as in Slurm, or 1h30m"),
        ("run --time 1:2:30:00", "such as 90m"),
        ("run --time 1:2-30", "such as 90m"),
        ("run --time 0:00:00", "at least a second"),
        ("run --time 0s", "at least a second"),
        ("run --time -1h", "a time limit"),
        ("run --time 99999w", "a time limit"),
        ("run --cpus 0", "not a number of CPUs"),
        ("workers -n 1 --cpus 1.5", "not a number of CPUs"),
        ("run --memory 8", "did you mean 8G?"),
        ("run --memory 0", "omit --memory"),
        ("run --memory 5000T", "too large"),
        ("run --nice 20", "from 0 to 19"),
        (&long_name, "1 to 48 bytes"),
        ("run --name a\u{1b}b", "printable"),
        ("run --log out", "--detach"),
        ("run --detach -t", "cannot be used with"),
        ("run --detach -L 1:a:1", "cannot be used with"),
        ("run --cpu 4", "did you mean '--cpus 4'?"),
        ("run --mem 8G", "did you mean '--memory 8G'?"),
        ("workers -n 1 --mem 8G", "did you mean '--memory 8G'?"),
    ] {
        let outcome = Caller::spawn(host.command(arguments).args(["--", "echo", "started"])).finish();
        assert!(matches!(outcome.code, Some(2 | 125)) && outcome.stdout.is_empty(), "{arguments}: {outcome:?}");
        assert!(outcome.stderr.contains(explanation), "{arguments}: {outcome:?}");
    }
}

#[test]
fn cpus_option_sets_default_thread_count_variables() {
    let cluster = Cluster::start(&[0]);
    let script = r#"echo "${OMP_NUM_THREADS--} ${MKL_NUM_THREADS--} ${RAYON_NUM_THREADS--} ${LOKY_MAX_CPU_COUNT--} ${PEERMON_CPUS--}""#;
    let enclosing_job = [("PEERMON_CPUS", "7"), ("OMP_NUM_THREADS", "7"), ("MKL_NUM_THREADS", "5")];
    for (arguments, environment, expected) in [
        // MKL follows OpenMP's variable unless its own is set.
        ("run --cpus 2", &[][..], "2 - 2 2 2"),
        ("run --cpus 2 --env MKL_NUM_THREADS=5", &[], "2 5 2 2 2"),
        ("run --cpus 1 --export minimal", &[("OMP_NUM_THREADS", "5")], "5 - 1 1 1"),
        ("run --cpus 1 --export minimal", &[("MKL_NUM_THREADS", "5")], "1 5 1 1 1"),
        ("run --cpus 1", &enclosing_job, "1 5 1 1 1"),
        ("run", &enclosing_job, "- 5 - - -"),
    ] {
        let mut command = cluster.shell(arguments, script);
        command.env_remove("OMP_NUM_THREADS").env_remove("MKL_NUM_THREADS").env_remove("RAYON_NUM_THREADS");
        command.env_remove("LOKY_MAX_CPU_COUNT");
        let outcome = Caller::spawn(command.envs(environment.iter().copied())).finish();
        assert_eq!(outcome.stdout.trim_end(), expected, "{arguments}: {outcome:?}");
    }
}

#[test]
fn job_gets_its_own_id_and_priority() {
    let cluster = Cluster::start(&[0]);
    let mut command = cluster.shell("run --nice 19 --name test --mem", "echo $PEERMON_JOB_ID $(nice)");
    let outcome = Caller::spawn(command.env("PEERMON_JOB_ID", "outerjob")).finish();
    let (id, nice) = outcome.stdout.split_once(' ').unwrap_or_else(|| panic!("{outcome:?}"));
    assert!(id.len() == 8 && id != "outerjob", "{outcome:?}");
    assert_eq!((nice, outcome.stderr.as_str()), ("19\n", ""));
}

#[test]
fn time_limit_sends_term_and_then_kill() {
    let cluster = Cluster::start(&[0]);
    // A signal interrupts `wait`, whereas a foreground command that misses it would delay the trap.
    let script = "trap 'echo got TERM' TERM; setsid env -i sleep 120 >/dev/null 2>&1 & echo $!; wait; sleep 120";
    let outcome = cluster.run("run --time 1s --grace 1s", script);
    let lines: Vec<&str> = outcome.stdout.lines().collect();
    assert_eq!((outcome.code, &lines[1..]), (Some(124), &["got TERM"][..]), "{outcome:?}");
    assert!(outcome.stderr.contains("reached its time limit"), "{outcome:?}");
    wait_until_ended(lines[0]);
}

#[test]
fn time_limit_kills_background_processes_after_command_exits() {
    let cluster = Cluster::start(&[0]);
    let outcome = cluster.run("run --time 2s", "setsid env -i sleep 300 >/dev/null 2>&1 & echo $!");
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    wait_until_ended(outcome.stdout.trim_end());
}

#[test]
fn caller_with_an_older_version_is_told_to_upgrade() {
    let host = Host::new();
    let text = |text: &str| json!({"Unix": text.as_bytes()});
    let seconds = |seconds: u64| json!({"secs": seconds, "nanos": 0});
    let older_spec = json!({
        "command": [text("sleep"), text("120")], "directory": text("/"), "variables": [], "ticket": null,
        "lost_after": seconds(300), "grace": seconds(5), "nice": 0, "role": "Single", "version": 2,
    });
    let mut body = Vec::new();
    ciborium::into_writer(&older_spec, &mut body).unwrap();
    let frame = [&u32::try_from(body.len()).unwrap().to_be_bytes()[..], &body].concat();
    let mut supervisor = Caller::spawn(host.command("hold supervise").stdin(Stdio::piped()));
    supervisor.process.0.stdin.as_mut().unwrap().write_all(&frame).unwrap();
    eventually(|| ensure(supervisor.text("stdout").contains("upgrade peermon"), supervisor.text("stdout")));
    assert!(!supervisor.finish().stdout.contains("Started"));
}

#[test]
fn long_labels_displace_no_gpus_or_limits() {
    let long_labels: Vec<_> = (0..6).map(|index| format!("'{index:k>30}={}'", "v".repeat(31))).collect();
    let mut host = Host::new().with_gpus(2);
    let settings = format!("[host]\nmax_gpus_per_user = 1\nlabels = ['rack=3', {}]\n", long_labels.join(", "));
    host.write(".config/peermon/peermon.toml", settings);
    host.install_sshd("");
    host.install_ssh([("node1", &host)]);
    host.start("node1");

    host.wait_for("query --gpu 2 --where rack==3", "node1");
    let run = |arguments| Outcome::from(host.job_command(arguments).output().unwrap());
    let refused = run("run --no-wait --gpu 2 true");
    assert!(refused.stderr.contains("exceeds max_gpus_per_user"), "{refused:?}");
    let limited = run("run --no-probe --export minimal --cpus 1 --time 1s sleep 60");
    assert_eq!(limited.code, Some(124), "{limited:?}");

    let report = run("doctor").stdout;
    assert!(report.contains("does not publish these labels: kkk"), "{report}");
}
