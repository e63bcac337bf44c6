//! Runs this tree's Python library against a fake daemon.

use std::path::Path;

use peermon::model::HostView;

use crate::command::{Outcome, Sandbox, binary};
use crate::fake_daemon::FakeDaemon;
use crate::skip;

/// Runs Python with this tree's library and executable. Returns `None` if Python is not installed.
pub fn run_python(sandbox: &Sandbox, arguments: &[&str], variables: &[(&str, &str)]) -> Option<Outcome> {
    let mut command = sandbox.program("python3", "-B");
    command
        .args(arguments)
        .env("PYTHONPATH", Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/python"))
        .env("PEERMON", binary());
    command.envs(variables.iter().copied());
    let output = command.output().ok();
    if output.is_none() {
        skip::because("no python3 here");
    }
    output.map(Outcome::from)
}

/// Checks the output of `code`, in which `lib` is a PeermonLib connected to a daemon with these hosts.
#[track_caller]
pub fn check_python(hosts: Vec<HostView>, code: &str, expected: &str) {
    let daemon = FakeDaemon::with_hosts(hosts);
    let socket = daemon.socket();
    let code = format!("from peermonlib import *\nlib = PeermonLib(socket={socket:?})\n{code}");
    let Some(outcome) = run_python(&Sandbox::new(), &["-c", &code], &[]) else { return };
    assert_eq!((outcome.stdout.as_str(), outcome.stderr.as_str(), outcome.code), (expected, "", Some(0)));
}
