//! Finding out why a host is slow or in trouble, with real users and processes.

use crate::command::Outcome;
use crate::machine::{HOSTS_SCRIPT, Machine};
use crate::skip;

/// Runs a function of `scenarios.bash` on a new machine.
#[track_caller]
fn check_scenario(name: &str) {
    if skip::unless_installed(&["/usr/bin/jq", "/usr/bin/curl", "/usr/bin/tmux", "/usr/sbin/sshd"]) {
        return;
    }
    let Some(machine) = Machine::new_for_admin("box") else { return };
    let script = format!("{}\n{}\n{name}", HOSTS_SCRIPT, include_str!("scenarios.bash"));
    let outcome: Outcome =
        machine.command("bash").args(["-c", &script, "bash", include_str!("hold_memory.py")]).output().unwrap().into();
    assert_eq!(outcome.code, Some(0), "{}", outcome.stderr);
}

#[test]
fn peer_names_user_after_crash() {
    check_scenario("crash");
}

#[test]
fn names_stay_local_by_default() {
    check_scenario("privacy");
}

#[test]
fn memory_matches_proportional_sizes() {
    check_scenario("proportional_memory");
}

#[test]
fn container_reports_its_own_load() {
    check_scenario("container");
}

#[test]
fn unlisted_full_disk_warns() {
    check_scenario("unlisted_disk");
}

#[test]
fn own_views_name_local_programs() {
    check_scenario("own_views");
}

#[test]
fn hidepid_is_reported() {
    check_scenario("hidepid");
}

#[test]
fn hung_scan_leaves_host_up() {
    check_scenario("hung_scan");
}

#[test]
fn troubles_become_events_on_peers() {
    check_scenario("troubles");
}

#[test]
fn ipv6_only_sshd_is_reported() {
    check_scenario("ipv6_only_sshd");
}
