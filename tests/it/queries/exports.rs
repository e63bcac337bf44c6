//! Output for third-party programs: the Ansible inventory and Prometheus metrics.

use peermon::cli::render::metrics;
use serde_json::{Value, json};

use crate::command::{Sandbox, run_against};
use crate::fake_daemon::FakeDaemon;
use crate::rows::{host, host_with_load, with_all_facts};

#[test]
fn ansible_inventory_groups_hosts_and_marks_text_unsafe() {
    let daemon = FakeDaemon::with_hosts(vec![with_all_facts(host_with_load("a", 0.5, 4, 8)), host("b")]);
    let output = run_against(&daemon, "inventory --list").stdout;
    let inventory: Value = serde_json::from_str(&output).unwrap();
    assert_eq!(inventory["offered"]["hosts"], json!(["a", "b"]));
    assert_eq!((&inventory["gpu"]["hosts"], &inventory["state_fresh"]["hosts"]), (&json!(["a"]), &json!(["a", "b"])));
    let variables = &inventory["_meta"]["hostvars"]["a"];
    assert_eq!(variables["peermon_cores"], 4);
    // Ansible would otherwise evaluate the text as a template, which can run commands on the control node.
    assert_eq!(variables["peermon_gpu_model"], json!({ "__ansible_unsafe": "T4" }));
    let single_host: Value = serde_json::from_str(&run_against(&daemon, "inventory --host a").stdout).unwrap();
    assert_eq!(&single_host, variables);
    assert_eq!(run_against(&daemon, "inventory --host nobody").stdout, "{}\n");
    let without_daemon = Sandbox::new().run("inventory --list --socket /no/such.sock");
    assert_eq!(without_daemon.code, Some(3));
}

#[test]
fn metrics_omit_private_data_and_load_of_dead_hosts() {
    let dead_host =
        peermon::model::HostView { state: peermon::model::HostState::Dead, ..host_with_load("gone", 3.0, 4, 8) };
    let hosts = [with_all_facts(host_with_load("a", 0.5, 4, 8)), dead_host];
    let render_metrics = |show_users| {
        let options =
            metrics::Options { with_instance_label: true, include_user_presence: show_users, is_openmetrics: false };
        metrics::text(&hosts.iter().collect::<Vec<_>>(), &hosts, None, options)
    };
    assert!(
        render_metrics(true).contains("peermon_users{instance=\"a\"} 1\n")
            && render_metrics(true).contains("peermon_console")
    );
    assert!(!render_metrics(false).contains("peermon_users") && !render_metrics(false).contains("peermon_console"));
    assert!(!render_metrics(true).contains("peermon_load1{instance=\"gone\"}"));
    assert!(render_metrics(true).contains("peermon_alive{instance=\"gone\"} 0\n"));
}
