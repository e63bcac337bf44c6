//! Damages an installation's keys, runs the commands that peermon suggests, and checks that everything works again.

use crate::machine::Machine;
use crate::skip;

#[track_caller]
fn check_scenario(command: &str) {
    if skip::unless_installed(&["/usr/sbin/named", "/usr/bin/dig", "/usr/bin/nsupdate", "/usr/bin/sudo"]) {
        return;
    }
    let Some(machine) = Machine::new_for_admin("box") else { return };
    machine.run_hosts_script(&format!("{}\n{command}", include_str!("scenarios.bash")));
}

#[test]
fn missing_keys_are_restored() {
    check_scenario("missing_keys");
}

#[test]
fn unreadable_keys_are_repaired() {
    check_scenario("unreadable_keys");
}

#[test]
fn wrongly_owned_keys_are_repaired() {
    check_scenario("insecure_keys ada 600");
}

#[test]
fn world_readable_keys_are_repaired() {
    check_scenario("insecure_keys root 644");
}

/// Earlier releases advised this owner.
#[test]
fn key_owned_by_daemon_works() {
    check_scenario("damage $KEY peermon 600; everything_works");
}

#[test]
fn daemon_with_other_primary_group_reads_key() {
    check_scenario("usermod -g nogroup peermon; peermon daemon --check");
}

#[test]
fn ordinary_user_gets_working_advice() {
    check_scenario("ordinary_user");
}

#[test]
fn cron_job_of_root_may_use_key_of_root() {
    check_scenario("cron_job_of_root");
}

#[test]
fn name_server_keeps_its_key() {
    check_scenario("key_of_name_server");
}

#[test]
fn system_daemon_keeps_its_key() {
    check_scenario("key_of_system_daemon");
}

#[test]
fn users_own_key_is_restricted() {
    check_scenario("own_key_of_user");
}

#[test]
fn unreadable_key_may_be_name_servers() {
    check_scenario("name_server_key_given_to_daemon");
}

#[test]
fn readme_line_works_in_crontab() {
    check_scenario("readme_line_in_crontab");
}
