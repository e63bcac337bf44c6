//! What other people's programs are told.

use peermon::cli::render::metrics;
use serde_json::{Value, json};

use crate::command::{Place, ask};
use crate::fake_daemon::FakeDaemon;
use crate::rows::{busy, host, talkative};

#[test]
fn ansible_is_given_no_templates_and_each_host_in_its_groups() {
    let daemon = FakeDaemon::knowing(vec![talkative(busy("a", 0.5, 4, 8)), host("b")]);
    let said = ask(&daemon, "inventory --list").stdout;
    let inventory: Value = serde_json::from_str(&said).unwrap();
    assert_eq!(inventory["offered"]["hosts"], json!(["a", "b"]));
    assert_eq!((&inventory["gpu"]["hosts"], &inventory["state_fresh"]["hosts"]), (&json!(["a"]), &json!(["a", "b"])));
    let variables = &inventory["_meta"]["hostvars"]["a"];
    assert_eq!(variables["peermon_cores"], 4);
    // A text could be a template, which runs commands where Ansible runs.
    assert_eq!(variables["peermon_gpu_model"], json!({ "__ansible_unsafe": "T4" }));
    let one: Value = serde_json::from_str(&ask(&daemon, "inventory --host a").stdout).unwrap();
    assert_eq!(&one, variables);
    assert_eq!(ask(&daemon, "inventory --host nobody").stdout, "{}\n");
    let nobody = Place::new().run("inventory --list --socket /no/such.sock");
    assert_eq!(nobody.code, Some(3));
}

#[test]
fn who_may_not_know_of_people_is_told_nothing_of_them_and_the_dead_have_no_figures() {
    let gone = peermon::model::HostView { state: peermon::model::HostState::Dead, ..busy("gone", 3.0, 4, 8) };
    let all = [talkative(busy("a", 0.5, 4, 8)), gone];
    let text = |has_people| metrics::text(&all.iter().collect::<Vec<_>>(), true, has_people, &all, None, false);
    assert!(text(true).contains("peermon_users{instance=\"a\"} 1\n") && text(true).contains("peermon_console"));
    assert!(!text(false).contains("peermon_users") && !text(false).contains("peermon_console"));
    assert!(!text(true).contains("peermon_load1{instance=\"gone\"}"));
    assert!(text(true).contains("peermon_alive{instance=\"gone\"} 0\n"));
}
