//! The paths from a trial to a lab. Each scenario runs the commands that the program or the manual prints.

use std::fs;

use crate::machine::Machine;
use crate::skip;

/// Runs a function of `scenarios.bash` on a new machine without systemd.
#[track_caller]
fn check_scenario(name: &str) {
    let Some(machine) = Machine::new_for_admin("box") else { return };
    let scenarios = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/world/install_paths/scenarios.bash");
    fs::copy(scenarios, machine.path("/mnt/scenarios.bash")).unwrap();
    machine.run_hosts_script(&format!(". /mnt/scenarios.bash; {name}"));
}

/// Runs a function of `reading_order.bash`, which extends `scenarios.bash`.
#[track_caller]
fn check_reading_order(line: &str) {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/world/install_paths/reading_order.bash");
    check_scenario(&format!("{}\n{line}", fs::read_to_string(script).unwrap()));
}

/// Like [`check_reading_order`], for a function that needs BIND.
#[track_caller]
fn check_name_server(line: &str) {
    if !skip::unless_installed(&["/usr/sbin/named", "/usr/bin/dig", "/usr/bin/nsupdate"]) {
        check_reading_order(line);
    }
}

/// Runs a function of `after_trial.bash`, which extends `reading_order.bash`.
#[track_caller]
fn check_after_trial(name: &str) {
    check_reading_order(&format!("{}\n{name}", include_str!("after_trial.bash")));
}

#[test]
fn manual_works_with_root() {
    check_reading_order("read_manual 'With root'");
}

#[test]
fn manual_works_without_root() {
    check_reading_order("read_manual 'Without root'");
}

#[test]
fn manual_works_over_ssh() {
    check_reading_order("read_manual 'Over ssh'");
}

#[test]
fn hidden_network_is_recovered() {
    check_reading_order("hidden_network_is_recovered");
}

#[test]
fn trial_becomes_system_installation() {
    check_scenario("trial_becomes_system_installation");
}

#[test]
fn unseen_timeout_is_no_unfinished_job() {
    check_scenario(
        r#"
exits 0 './install.sh --user'
exits 0 'cd; peermon run --detach --time 1s -- sleep 100'
eventually exits 0 'peermon jobs | grep -w timeout'
exits 0 './install.sh --uninstall --user'
lacks 'unfinished jobs'
same "$(find ~ada -name shown)" ''
"#,
    );
}

#[test]
fn newcomer_returns_to_shared_queue() {
    check_scenario("newcomer_returns_to_shared_queue");
}

#[test]
fn separate_installations_join() {
    check_scenario("separate_installations_join");
}

#[test]
fn legacy_start_lines_join() {
    check_scenario("legacy_start_lines_join");
}

#[test]
fn hints_manage_lone_daemon() {
    check_scenario("hints_manage_lone_daemon");
}

#[test]
fn nameless_owner_is_shown_by_id() {
    check_scenario("nameless_owner_is_shown_by_id");
}

#[test]
fn init_script_manages_sensors() {
    check_scenario("init_script_manages_sensors");
}

#[test]
fn crontab_line_resumes_local_queue() {
    check_scenario("crontab_line_resumes_local_queue");
}

#[test]
fn loopback_recipe_forms_network() {
    check_scenario("loopback_recipe_forms_network");
}

#[test]
fn image_requires_key() {
    check_scenario("image_requires_key");
}

#[test]
fn lost_key_stops_daemon() {
    check_scenario("lost_key_stops_daemon");
}

#[test]
fn legacy_seeds_get_key_advice() {
    check_scenario("legacy_seeds_get_key_advice");
}

#[test]
fn reused_pid_is_ignored() {
    check_scenario("reused_pid_is_ignored");
}

#[test]
fn manual_start_keeps_history() {
    check_scenario("manual_start_keeps_history");
}

#[test]
fn second_network_gets_key_advice() {
    check_scenario("second_network_gets_key_advice");
}

#[test]
fn manual_start_keeps_drain() {
    check_scenario("manual_start_keeps_drain");
}

#[test]
fn daemon_without_socket_is_stopped() {
    check_scenario("daemon_without_socket_is_stopped");
}

#[test]
fn legacy_start_line_is_replaced() {
    check_scenario("legacy_start_line_is_replaced");
}

#[test]
fn separate_homes_need_one_build() {
    check_reading_order("separate_homes_need_one_build");
}

#[test]
fn bare_name_server_joins() {
    check_name_server("name_server_joins");
}

#[test]
fn name_server_joins_after_trial() {
    check_name_server("name_server_joins './install.sh --user'");
}

#[test]
fn installed_name_server_joins() {
    check_name_server("name_server_joins 'sudo ./install.sh'");
}

#[test]
fn packaged_name_server_joins() {
    if !skip::unless_installed(&["/usr/bin/dpkg"]) {
        check_name_server("packaged_name_server_joins");
    }
}

#[test]
fn join_without_sudo_names_system_daemon() {
    check_name_server("join_without_sudo_names_system_daemon");
}

#[test]
fn second_host_leaves_shared_home() {
    check_after_trial("second_host_leaves_shared_home");
}

#[test]
fn other_program_keeps_running() {
    check_after_trial("other_program_keeps_running");
}

#[test]
fn name_server_leaves_shared_home() {
    check_after_trial("name_server_leaves_shared_home");
}

#[test]
fn installer_keeps_collector_option() {
    check_after_trial("installer_keeps_collector_option");
}

#[test]
fn installer_keeps_role_of_foreground_daemon() {
    check_after_trial("installer_keeps_role_of_foreground_daemon");
}

#[test]
fn collector_hint_changes_one_daemon() {
    check_after_trial("collector_hint_changes_one_daemon");
}

#[test]
fn history_and_drain_last_until_purge() {
    check_after_trial("history_and_drain_last_until_purge");
}

#[test]
fn alias_survives_trial() {
    check_after_trial("alias_survives_trial");
}

#[test]
fn upgrade_prints_no_lone_table() {
    check_after_trial("upgrade_prints_no_lone_table");
}

#[test]
fn old_alias_survives_reinstallation() {
    check_after_trial("old_alias_survives_reinstallation");
}

#[test]
fn purge_follows_installed_port() {
    check_after_trial("purge_follows_installed_port");
}

#[test]
fn purge_reaches_second_host() {
    check_after_trial("purge_reaches_second_host");
}

#[test]
fn collector_gets_its_table() {
    check_after_trial("collector_gets_its_table");
}

#[test]
fn doctor_drops_old_seeds() {
    check_after_trial("doctor_drops_old_seeds");
}

#[test]
fn deb_replaces_trial() {
    if !skip::unless_installed(&["/usr/bin/dpkg"]) {
        check_after_trial("deb_replaces_trial");
    }
}

#[test]
fn package_ignores_other_owner_of_port() {
    if !skip::unless_installed(&["/usr/bin/dpkg"]) {
        check_after_trial("package_ignores_other_owner_of_port");
    }
}

#[test]
fn readme_hosts_join() {
    check_reading_order("readme_hosts_join");
}

#[test]
fn private_installations_join() {
    check_reading_order("private_installations_join");
}

#[test]
fn system_installations_join() {
    check_reading_order("system_installations_join");
}

#[test]
fn right_key_needs_no_code() {
    check_reading_order("right_key_needs_no_code");
}

#[test]
fn join_without_terminal_prints_working_command() {
    check_reading_order("join_without_terminal_prints_working_command");
}

#[test]
fn isolated_host_warns_on_terminal() {
    check_reading_order("isolated_host_warns_on_terminal");
}
