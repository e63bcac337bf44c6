//! The first commands on a single machine that has no installation, sshd or name server.

use crate::command::Outcome;
use crate::machine::{HOSTS_SCRIPT, Machine};
use crate::skip;

/// Runs a function of `scenarios.bash` for an ordinary user and for root, each on a new machine.
#[track_caller]
fn check_scenario(command: &str) {
    for user in ["ada", "root"] {
        let Some(machine) = Machine::new_for_admin("box") else { return };
        let script = format!("{}\n{}\n{command}", HOSTS_SCRIPT, include_str!("scenarios.bash"));
        let outcome: Outcome = machine.command("bash").args(["-c", &script, "bash", user]).output().unwrap().into();
        assert_eq!(outcome.code, Some(0), "{command}, as {user}: {}", outcome.stderr);
    }
}

#[test]
fn commands_work_on_lone_host() {
    check_scenario("lone_host 10.9.8.7");
}

#[test]
fn commands_work_with_only_loopback() {
    check_scenario("ip link del lan0; lone_host 127.0.0.1");
}

#[test]
fn laptop_works_offline() {
    check_scenario("offline_laptop");
}

#[test]
fn mistyped_interface_is_no_offline_laptop() {
    check_scenario("mistyped_interface");
}

#[test]
fn offline_member_waits_idly() {
    check_scenario("offline_member");
}

#[test]
fn preview_tolerates_unrelated_name_server() {
    if skip::unless_installed(&["/usr/sbin/named"]) {
        return;
    }
    check_scenario("unrelated_name_server");
}

#[test]
fn lone_collector_is_explained() {
    check_scenario("lone_collector");
    check_scenario("ip link del lan0; lone_collector");
}

#[test]
fn second_daemon_names_the_first() {
    check_scenario("second_daemon");
}

#[test]
fn key_settings_are_respected() {
    check_scenario("key_settings");
}

#[test]
fn private_daemons_share_new_key() {
    check_scenario("private_daemons_share_new_key");
}

#[test]
fn first_system_daemon_creates_key() {
    check_scenario("system_daemon_creates_key 10.9.8.8:1288 -p 1288 -c");
    check_scenario("system_daemon_creates_key ''");
    check_scenario("system_daemon_creates_key $'10.9.8.7\\n10.9.8.8'");
}

#[test]
fn worker_without_key_is_refused() {
    check_scenario("worker_without_key_is_refused 10.9.8.8:1288");
}

#[test]
fn later_seed_creates_no_key() {
    check_scenario("worker_without_key_is_refused 10.9.8.8:1288 10.9.8.7:1288");
}

#[test]
fn key_notice_works_with_other_ports() {
    check_scenario("key_notice_works_with_other_ports");
}

#[test]
fn join_replaces_generated_key() {
    check_scenario("join_replaces_generated_key");
    check_scenario("join_replaces_generated_key stop_system_daemon");
}

#[test]
fn join_keeps_key_that_had_peer() {
    check_scenario("join_keeps_key_that_had_peer");
}

#[test]
fn system_installation_prevents_private_default() {
    check_scenario("system_installation");
}

#[test]
fn settings_default_to_private_file() {
    check_scenario("private_settings");
}

#[test]
fn hints_lead_through_the_four_commands() {
    if skip::unless_installed(&["/usr/sbin/named", "/usr/bin/dig"]) {
        return;
    }
    check_scenario("four_commands A 10.9.8.7");
    check_scenario(
        "ip -4 address flush lan0; ip address add fd00:9::7/64 dev lan0 nodad; four_commands AAAA fd00:9::7",
    );
}

#[test]
fn hints_connect_daemons_without_a_network() {
    check_scenario("ip link del lan0; loopback_pair");
}

#[test]
fn local_daemons_are_listed_once() {
    check_scenario("workers_with_collector");
}

#[test]
fn workers_with_loopback_seeds_are_published() {
    if skip::unless_installed(&["/usr/sbin/named", "/usr/bin/dig"]) {
        return;
    }
    check_scenario("workers_without_collector");
}

#[test]
fn trials_stay_on_loopback() {
    check_scenario("keyless_workers");
    check_scenario("collector_on_loopback");
}

#[test]
fn worker_follows_seed_that_is_still_starting() {
    if skip::unless_installed(&["/usr/bin/strace"]) {
        return;
    }
    check_scenario("simultaneous_seed_on_loopback");
}

#[test]
fn worker_follows_seed_that_it_cannot_query() {
    check_scenario("piped_seed_on_loopback");
}

#[test]
fn worker_follows_seed_that_starts_later() {
    check_scenario("late_seed_bound_to_loopback");
}

#[test]
fn doctor_explains_late_seed_on_loopback() {
    check_scenario("late_seed_on_loopback");
}

#[test]
fn container_with_same_name_needs_ssh() {
    check_scenario("worker_in_container");
}

#[test]
fn doctor_works_in_kernel_without_ipv6() {
    check_scenario("kernel_without_ipv6");
}

#[test]
fn doctor_opens_lab_of_closed_firewalls() {
    if skip::unless_installed(&["/usr/sbin/nft"]) {
        return;
    }
    check_scenario("closed_firewalls");
}

#[test]
fn help_points_to_the_right_options() {
    check_scenario("misleading_options");
}

#[test]
fn tunnel_address_has_an_interface() {
    check_scenario("tunnel_address");
}

#[test]
fn gossip_port_is_recognised() {
    check_scenario("gossip_port_is_recognised");
}

#[test]
fn missing_allowlist_is_named() {
    check_scenario("missing_allowlist");
}
