//! Scripts, options and habits that users bring from Slurm and from the shell.

use std::fs;
use std::process::{Command, Stdio};

use super::fixture::{Caller, Cluster};
use crate::command::Outcome;

/// Runs `script` in bash, where `submit` stands for `peermon run --detach`. It must succeed.
#[track_caller]
fn bash(cluster: &Cluster, script: &str) -> Outcome {
    let template = cluster.command("run");
    let mut command = Command::new("/bin/bash");
    command.env_clear().envs(template.get_envs().filter_map(|(name, value)| Some((name, value?))));
    command.env("PATH", format!("{}:/usr/bin:/bin", cluster.hosts[0].path("bin").display()));
    command.arg("-ec").arg(format!("submit() {{ peermon run --no-probe --detach \"$@\"; }}\n{script}"));
    let outcome = Caller::spawn(command.current_dir(&cluster.directory).stdin(Stdio::null())).finish();
    assert_eq!(outcome.code, Some(0), "{script}: {outcome:?}");
    outcome
}

#[track_caller]
fn assert_mentions(outcome: &Outcome, text: &str) {
    assert!(outcome.stderr.contains(text), "no '{text}' in:\n{}", outcome.stderr);
}

#[test]
fn time_limit_takes_slurm_forms() {
    for (text, seconds) in
        [("8:00:00", 28_800), ("100:01:02", 360_062), ("2-00:00:01", 172_801), ("1-12", 129_600), ("0-01:30", 5_400)]
    {
        assert_eq!(text.parse(), Ok(peermon::config::values::TimeLimit(seconds)), "{text}");
    }
}

#[test]
fn log_placeholders_are_expanded() {
    let cluster = Cluster::start(&[0]);
    let script = r#"
        mkdir %j; cd %j
        id=$(submit --name a/%j --log '%x-%j.%%j%%a%N%' -- false)
        peermon wait $id || test -e "a_%j-$id.%j%a%N%"
        id=$(peermon rerun $id)
        peermon wait $id || test -e "a_%j-$id.%j%a%N%""#;
    let outcome = bash(&cluster, script);
    assert!(!outcome.stderr.contains("warning"), "{outcome:?}");
    assert_mentions(&bash(&cluster, "peermon wait $(submit --log %x.%A_%a -- /bin/echo hello)"), "%A and %a");
    assert_eq!(fs::read_to_string(cluster.directory.path().join("echo.%A_%a")).unwrap(), "hello\n");
}

#[test]
fn log_of_unfinished_job_gets_warning() {
    let cluster = Cluster::start(&[0]);
    let first = bash(&cluster, "for log in shared /dev/null /dev/null; do submit --log $log -- sleep 100; done");
    let second = bash(&cluster, "submit --log ./shared -- sleep 100; peermon cancel --all");
    assert_eq!(first.stderr, "");
    assert_mentions(&second, &format!("job {} also writes", &first.stdout[..8]));
    assert_eq!(bash(&cluster, "peermon wait $(submit --log shared -- true)").stderr, "");
}

#[test]
fn input_of_detached_job_is_reported() {
    let cluster = Cluster::start(&[0]);
    let outcome = bash(&cluster, "seq 3 >'my numbers'; submit -- wc -l <'my numbers'");
    let suggestion = outcome.stderr.lines().last().unwrap();
    assert_eq!(bash(&cluster, &format!("peermon wait $(submit --log count {suggestion}); cat count")).stdout, "3\n");
    for (script, job_count, warning_count) in [
        ("submit bash <<END\necho hello\nEND", 1, 1),
        ("mkfifo slow; cat slow | peermon run --no-probe --detach cat | { cat; : >slow; }", 1, 1),
        ("while read n; do submit echo $n; done <'my numbers'", 3, 0),
        ("cat 'my numbers' | while read n; do submit echo $n; done", 3, 1),
        ("true | { cat; submit true; }", 1, 0),
        ("mkfifo idle; submit true <>idle", 1, 0),
    ] {
        let outcome = bash(&cluster, &format!("{script}\npeermon wait --all"));
        assert_eq!(outcome.stdout.lines().count(), job_count, "{script}: {outcome:?}");
        assert_eq!(outcome.stderr.matches("no standard input").count(), warning_count, "{script}: {outcome:?}");
    }
}
