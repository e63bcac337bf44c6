//! Facts 49 to 51: activity, precise free space and consumers.

use std::fs;
use std::path::Path;

use crate::command::run_against;
use crate::fake_daemon::{Behavior, FakeDaemon};
use crate::fixture::{self, from_hex, to_hex};
use crate::frames;
use crate::support::daemon::{CLIENT_PORT, GOSSIP_PORT, Host};
use crate::support::process::Process;
use crate::support::wait::{ensure, eventually};

pub fn print(table: Vec<u8>) -> String {
    run_against(&FakeDaemon::with_behavior(Behavior::Bytes(table)), "query --all --json").stdout
}

#[test]
fn released_activity_prints_same_values() {
    for release in fixture::compatible_releases() {
        let new = print(from_hex(&fixture::read(&release.join("activity-table.hex"))));
        let old = fixture::read(&release.join("activity.json"));
        assert!(fixture::json_extends(&new, &old), "{old} became {new}");
    }
}

/// Only a busy host publishes consumers, so this daemon reads the real /proc beside a busy loop.
pub fn record(directory: &Path) {
    let mut host = Host::new();
    let _load = Process(host.sandbox.program("timeout", "120 sha256sum /dev/zero").spawn().unwrap());
    let options = format!("-p {GOSSIP_PORT} -l {CLIENT_PORT} --advertise {} --name node1", host.address);
    host.spawn(&mut host.command(&format!("daemon --user --no-tcp --no-discovery {options}")));
    host.wait_for("query --all", "node1");
    eventually(|| {
        let facts = host.client().hosts().unwrap().hosts.remove(0).further;
        ensure((49..=51).all(|number| facts.get(number).is_some()), format_args!("{facts:?}"))
    });

    let table = frames::send(&host.socket(), frames::HOSTS_REQUEST);
    fixture::write_lines(&directory.join("activity-table.hex"), [to_hex(&table)]);
    fs::write(directory.join("activity.json"), print(table)).unwrap();
}
