//! Checks this version against the interfaces of released versions. See README.md in this directory.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests start daemons and wait for them")]

mod first_release;
mod fixture;
mod flags;
mod frames;
mod host;
mod outputs;
mod rust_api;
mod stored_files;
#[path = "../support/mod.rs"]
mod support;

use std::path::PathBuf;

use support::{command, fake_daemon, skip};

#[test]
fn commands_and_flags() {
    fixture::check("flags.txt", &flags::all()).unwrap();
}

#[test]
fn python_api() {
    let host = host::Host::running();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/compat/python_api.py");
    let socket = host.socket();
    let environment = [("PEERMON_SOCKET", socket.to_str().unwrap())];
    let Some(outcome) = support::python::python(&host.place, &[script], &environment) else { return };
    assert_eq!((outcome.code, outcome.stdout.as_str()), (Some(0), "node1\n"), "{}", outcome.stderr);
}

#[test]
#[ignore = "writes fixtures; run tests/compat/record"]
fn record() {
    let directory = PathBuf::from(std::env::var_os("PEERMON_FIXTURES").expect("run tests/compat/record"));
    outputs::record(&directory);
    frames::record(&directory);
    stored_files::record(&directory);
}
