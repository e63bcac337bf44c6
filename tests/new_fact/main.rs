//! Shows what adding a fact requires, with a fact that exists only under the `test-fact` feature.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    reason = "tests start daemons, wait for them, and print what they skipped"
)]

#[path = "../support/mod.rs"]
mod support;

use std::path::Path;
use std::time::Duration;

use peermon::facts::{FACTS, Value};
use peermon::sensors::{SystemdSlice, sample};
use peermon::sim::Fleet;

use support::fake_daemon::FakeDaemon;
use support::python::check_python;
use support::{command, fake_daemon, skip};

/// Follows the fact from a sensor, through gossip and the client protocol, to the table, JSON and Python.
#[test]
fn new_host_field_appears_in_table_json_and_python() {
    let mut fleet = Fleet::new(1).interval(Duration::from_secs(1)).hosts(2);
    fleet.set_facts(0, sample(Path::new("/proc"), SystemdSlice::Host)).run_rounds(5);
    let row = fleet.host_as_seen_by(1, fleet.id(0)).expect("the hosts have discovered each other");
    let fact = FACTS.iter().find(|fact| fact.number == u32::MAX).expect("the test-fact feature adds this fact");
    let field = fact.fields[0];
    let Value::Number(number) = field.value(&row) else { panic!("{field} is unknown: {row:?}") };

    let daemon = FakeDaemon::with_hosts(vec![row.clone()]);
    let table =
        crate::command::run_against(&daemon, &format!("query --all --output table --fields name,{field}")).stdout;
    let cells: Vec<&str> = table.split_whitespace().collect();
    assert_eq!(cells, ["NAME", field.heading, row.name.as_str(), &number.to_string()]);
    let json = crate::command::run_against(&daemon, "query --all --json").stdout;
    assert!(
        json.contains(&format!("\"{field}\": {number}")) || json.contains(&format!("\"{field}\":{number}")),
        "{json}"
    );
    check_python(vec![row], &format!("print(lib.table(all=True)[0].{field})"), &format!("{number}\n"));
}
