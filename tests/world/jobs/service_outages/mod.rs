//! Jobs and logins during outages of the name service, the user directory and logins.

#[track_caller]
fn run(scenario: &str) {
    let write = |name: &str, source: &str| format!("cat >/tmp/{name} <<'END'\n{source}END");
    let script = [
        &write("faults.c", include_str!("faults.c")),
        &write("shifted_clock.c", include_str!("../../../support/shifted_clock.c")),
        include_str!("../broken_hosts.bash"),
        include_str!("scenarios.bash"),
        scenario,
    ];
    super::detached::run(&script.join("\n"));
}

#[test]
fn slow_lookup_keeps_environment() {
    run("slow_lookup_keeps_environment");
}

#[test]
fn slow_lookups_reach_the_working_host() {
    run("slow_lookups_reach_the_working_host");
}

#[test]
fn queue_waits_for_names() {
    run("queue_waits_for_names");
}

#[test]
fn late_answer_must_name_the_host() {
    run("late_answer_must_name_the_host");
}

#[test]
fn sweep_outlasts_dns_outage() {
    run("sweep_ignores try-again");
}

#[test]
fn jobs_spread_during_dns_outage() {
    run("jobs_spread_during_dns_outage");
}

#[test]
fn jobs_spread_during_directory_outage() {
    run("jobs_spread_during_directory_outage");
}

#[test]
fn first_job_outlasts_dead_name_server() {
    run("first_job_outlasts_dead_name_server");
}

#[test]
fn silent_dns_costs_one_wait() {
    run("silent_dns_costs_one_wait");
}

#[test]
fn nameless_host_is_skipped() {
    run("nameless_host_is_skipped");
}

#[test]
fn host_key_vouches_for_missing_name() {
    run("host_key_vouches_for_missing_name");
}

#[test]
fn host_key_vouches_for_nothing_else() {
    run("host_key_vouches_for_nothing_else");
}

#[test]
fn host_key_vouches_for_other_address() {
    run("host_key_vouches_for_other_address");
}

#[test]
fn prepare_names_untrusted_hosts() {
    run("prepare_names_untrusted_hosts");
}

#[test]
fn unknown_key_needs_both_addresses() {
    run("unknown_key_needs_both_addresses");
}

#[test]
fn member_with_another_name_gets_nothing() {
    run("member_with_another_name_gets_nothing");
}

#[test]
fn control_master_vouches_for_nothing() {
    run("control_master_vouches_for_nothing");
}

#[test]
fn moved_name_is_forgotten() {
    run("moved_name_is_forgotten");
}

#[test]
fn remembered_name_keeps_its_address() {
    run("remembered_name_keeps_its_address");
}

#[test]
fn remembered_name_gets_no_agent() {
    run("remembered_name_gets_no_agent");
}

#[test]
fn deleted_record_expires() {
    run("deleted_record_expires");
}

#[test]
fn jobs_stay_here_after_names_expire() {
    run("jobs_stay_here_after_names_expire");
}

#[test]
fn waiting_job_renews_names() {
    run("waiting_job_renews_names");
}

#[test]
fn remembered_account_is_not_another() {
    run("remembered_account_is_not_another");
}

#[test]
fn failed_config_query_is_repeated() {
    run("failed_config_query_is_repeated");
}

#[test]
fn damaged_names_are_ignored() {
    run("damaged_names_are_ignored");
}

#[test]
fn jobs_are_refused_without_dns() {
    run("jobs_are_refused_without try-again 'does not resolve'");
}

#[test]
fn ssh_resolves_slow_host_name() {
    run("ssh_resolves_slow_host_name");
}

#[test]
fn unknown_host_name_stalls_no_queue() {
    run("unknown_host_name_stalls_no_queue");
}

#[test]
fn sweep_outlasts_failed_account_lookup() {
    run("sweep_ignores no-user.peermon");
}

#[test]
fn sweep_outlasts_directory_outage() {
    run("sweep_outlasts no-user");
}

#[test]
fn sweep_with_export_outlasts_directory_outage() {
    run("sweep_outlasts no-user --export all");
}

#[test]
fn jobs_are_refused_with_unknown_account() {
    run("jobs_are_refused_without no-user.peermon 'cannot be looked up'");
}

#[test]
fn unknown_user_is_no_refusal() {
    run("unknown_user_is_no_refusal");
}

#[test]
fn other_account_needs_no_config_query() {
    run("other_account_needs_no_config_query");
}

#[test]
fn queue_outlasts_refused_logins() {
    run("queue_outlasts_refused_logins");
}

#[test]
fn runner_exits_after_two_retries() {
    run("runner_exits_after_two_retries");
}

#[test]
fn new_credentials_wake_waiting_runner() {
    run("new_credentials_wake_waiting_runner");
}

#[test]
fn pool_outlasts_refused_logins() {
    run("pool_outlasts_refused_logins");
}

#[test]
fn pool_outlasts_unknown_user() {
    run("pool_outlasts_unknown_user");
}

#[test]
fn cancellation_outlasts_unknown_user() {
    run("cancellation_outlasts_unknown_user");
}

#[test]
fn remembered_name_keeps_ssh_settings() {
    run("remembered_name_keeps_ssh_settings");
}

#[test]
fn other_account_gets_no_variables() {
    run("other_account_gets_no_variables");
}

#[test]
fn wrong_ssh_config_is_no_outage() {
    run("wrong_ssh_config_is_no_outage");
}

#[test]
fn new_user_is_asked_about_the_best_host() {
    run("new_user_is_asked_about_the_best_host");
}

#[test]
fn program_on_the_busy_desktop_alone_is_accepted() {
    run("program_on_the_busy_desktop_alone_is_accepted");
}

#[test]
fn pass_on_the_desktop_does_not_hide_unreachable_hosts() {
    run("pass_on_the_desktop_does_not_hide_unreachable_hosts");
}
