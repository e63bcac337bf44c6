//! `run --detach --retries`, and what else a queue needs to finish alone. The scripts are the functions of `scenarios.bash`.

use crate::skip;

#[track_caller]
fn run(scenario: &str) {
    let crontab = include_str!("crontab.bash");
    let install_crontab = format!("install /dev/stdin /mnt/stand-ins/crontab <<'END'\n{crontab}END");
    super::detached::run(&format!("{install_crontab}\n{}\n{scenario}", include_str!("scenarios.bash")));
}

#[test]
fn failed_job_moves_between_separate_homes() {
    run("failed_job_moves_between_separate_homes");
}

#[test]
fn commands_follow_the_attempts() {
    run("commands_follow_the_attempts");
}

#[test]
fn intended_ends_are_final() {
    run("intended_ends_are_final");
}

#[test]
fn impossible_retries_are_refused() {
    run("impossible_retries_are_refused");
}

#[test]
fn silent_host_delays_the_retry() {
    run("silent_host_delays_the_retry");
}

#[test]
fn surviving_process_delays_the_retry() {
    run("surviving_process_delays_the_retry");
}

#[test]
fn failed_attempt_leaves_no_process() {
    run("failed_attempt_leaves_no_process");
}

#[test]
fn crontab_line_resumes_retries() {
    run("crontab_line_resumes_retries");
}

#[test]
fn crontab_line_follows_the_program() {
    run("crontab_line_follows_the_program");
}

#[test]
fn long_queue_gets_one_hint() {
    run("long_queue_gets_one_hint");
}

#[test]
fn log_by_id_ignores_other_jobs() {
    if skip::unless_installed(&["/usr/bin/strace"]) {
        return;
    }
    run("log_by_id_ignores_other_jobs");
}

#[test]
fn interrupted_rerun_is_harmless() {
    if skip::unless_installed(&["/usr/bin/strace"]) {
        return;
    }
    run("interrupted_rerun_is_harmless");
}
