//! An Ansible dynamic inventory: the output of an inventory script for `--list` and `--host` (docs.ansible.com,
//! "Developing dynamic inventory").

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::json::host_json_object;
use crate::facts::{Gpus, drain_of};
use crate::model::HostView;

/// The prefix of variable names, which avoids collisions.
const VARIABLE_PREFIX: &str = "peermon_";

/// Groups that are listed even when empty, so that a playbook can always refer to them.
const FIXED_GROUPS: [&str; 9] =
    ["offered", "drained", "gpu", "gpu_free", "state_fresh", "state_late", "state_suspect", "state_left", "state_dead"];

/// Ansible's JSON decoder takes keys with this prefix for type tags, and can reject the whole inventory over one.
const ANSIBLE_RESERVED_PREFIX: &str = "__ansible";

/// Whether `host` has a label, fact or path name that the inventory must omit.
#[must_use]
pub fn has_ansible_reserved_keys(host: &HostView) -> bool {
    host_json_object(host)
        .values()
        .filter_map(Value::as_object)
        .flat_map(Map::keys)
        .any(|key| key.starts_with(ANSIBLE_RESERVED_PREFIX))
}

/// All hosts with their groups and variables.
#[must_use]
pub fn format_inventory_json(hosts: &[HostView]) -> String {
    let mut groups: BTreeMap<String, Vec<&str>> = FIXED_GROUPS.map(|name| (name.to_owned(), Vec::new())).into();
    let mut sorted_hosts: Vec<&HostView> = hosts.iter().collect();
    sorted_hosts.sort_by_key(|host| &host.name);
    for host in sorted_hosts {
        for group in groups_of(host) {
            groups.entry(group).or_default().push(host.name.as_str());
        }
    }

    let host_variables: Map<String, Value> =
        hosts.iter().map(|host| (host.name.to_string(), host_variables(host).into())).collect();
    let mut inventory = Map::from_iter([("_meta".to_owned(), json!({ "hostvars": host_variables }))]);
    inventory.extend(groups.into_iter().map(|(name, hosts)| (name, json!({ "hosts": hosts }))));
    Value::from(inventory).to_string() + "\n"
}

/// The variables of one host, or none if the host is unknown.
#[must_use]
pub fn host(host: Option<&HostView>) -> String {
    Value::from(host.map(host_variables).unwrap_or_default()).to_string() + "\n"
}

fn host_variables(host: &HostView) -> Map<String, Value> {
    host_json_object(host)
        .into_iter()
        .map(|(name, value)| (VARIABLE_PREFIX.to_owned() + &name, mark_ansible_unsafe(value)))
        .collect()
}

/// Marks text as unsafe (ansible.parsing.ajson). Ansible evaluates variables as templates, which can run commands, and
/// drain reasons, labels and facts are untrusted.
fn mark_ansible_unsafe(value: Value) -> Value {
    match value {
        Value::String(text) => json!({ "__ansible_unsafe": text }),
        Value::Array(values) => values.into_iter().map(mark_ansible_unsafe).collect(),
        Value::Object(members) => members
            .into_iter()
            .filter(|(name, _)| !name.starts_with(ANSIBLE_RESERVED_PREFIX))
            .map(|(name, value)| (name, mark_ansible_unsafe(value)))
            .collect(),
        value => value,
    }
}

fn groups_of(host: &HostView) -> Vec<String> {
    let mut groups = vec![format!("state_{}", host.state.as_str())];
    let memberships = [
        ("offered", host.is_available()),
        ("drained", drain_of(host).is_some()),
        ("gpu", Gpus::from_host(host).is_some_and(|gpus| !gpus.list.is_empty())),
        ("gpu_free", Gpus::free_on(host).is_some_and(|free| free > 0)),
    ];

    groups.extend(memberships.into_iter().filter(|(_, is_member)| *is_member).map(|(name, _)| name.to_owned()));
    groups.extend(host.labels.iter().map(|label| group_name(&format!("label_{}_{}", label.key(), label.value()))));
    groups
}

/// Ansible allows only letters, digits and `_`.
fn group_name(text: &str) -> String {
    text.chars().map(|character| if character.is_ascii_alphanumeric() { character } else { '_' }).collect()
}
