//! The queue's decisions after failures, and how it explains them.

#[track_caller]
fn run(scenario: &str) {
    super::detached::run(&[include_str!("../broken_hosts.bash"), include_str!("scenarios.bash"), scenario].join("\n"));
}

#[test]
fn own_failures_delay_good_job_briefly() {
    run("own_failures_delay_good_job_briefly");
}

#[test]
fn sweep_after_failed_one_uses_all_hosts() {
    run("sweep_after_failed_one_uses_all_hosts");
}

#[test]
fn damaged_queue_file_fails_only_its_job() {
    run("damaged_queue_file_fails_only_its_job");
}

#[test]
fn file_deleted_without_runner_fails_its_job() {
    run("file_deleted_without_runner_fails_its_job");
}

#[test]
fn polling_repeats_no_refused_login() {
    run("polling_repeats_no_refused_login");
}

#[test]
fn jobs_that_differ_in_env_are_checked_together() {
    run("jobs_that_differ_in_env_are_checked_together");
}

#[test]
fn rerun_avoids_host_that_failed_it() {
    run("rerun_avoids_host_that_failed_it");
}

#[test]
fn corrected_rerun_uses_free_gpu() {
    run("corrected_rerun_uses_free_gpu");
}

#[test]
fn other_module_is_no_evidence() {
    run("other_module_is_no_evidence");
}

#[test]
fn cancellation_ends_pause() {
    run("cancellation_ends_pause");
}
