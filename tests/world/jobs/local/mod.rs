//! Work on the caller's own host, beside a real sshd and without one. The scripts are the functions of `scenarios.bash`.

#[track_caller]
fn run(scenario: &str) {
    super::detached::run(&format!("{}\n{scenario}", include_str!("scenarios.bash")));
}

#[test]
fn inherits_what_remote_job_inherits() {
    run("inherits_what_remote_job_inherits");
}

#[test]
fn works_while_sshd_is_down() {
    run("works_while_sshd_is_down");
}

#[test]
fn ssh_configuration_can_ask_for_login() {
    run("ssh_configuration_can_ask_for_login");
}

#[test]
fn container_is_not_the_host() {
    run("container_is_not_the_host");
}

#[test]
fn detached_job_outlives_submitting_job() {
    run("detached_job_outlives_submitting_job");
}

#[test]
fn desktop_job_uses_ssh_to_survive() {
    run("desktop_job_uses_ssh_to_survive");
}

#[test]
fn keyless_queue_finishes_on_own_host() {
    run("keyless_queue_finishes_on_own_host");
}

#[test]
fn password_user_still_gets_other_hosts() {
    run("password_user_still_gets_other_hosts");
}

#[test]
fn context_is_the_submitters() {
    run("context_is_the_submitters");
}

#[test]
fn missing_context_is_reported() {
    run("missing_context_is_reported");
}

#[test]
fn logs_repeat_nothing() {
    run("logs_repeat_nothing");
}

#[test]
fn login_keeps_site_variables() {
    run("login_keeps_site_variables");
}
