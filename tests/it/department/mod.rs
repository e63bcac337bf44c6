//! Commands in a department with long names, where a third of the hosts are off.

mod doctor;
mod drains;
mod folding;
mod jobs;
mod listings;
mod names;

use crate::command::{Outcome, Sandbox};
use crate::fake_daemon::FakeDaemon;

/// Runs `peermon` against `daemon`. Its ssh only succeeds, so that nothing connects to the department's addresses.
fn run(daemon: &FakeDaemon, arguments: &str) -> Outcome {
    let sandbox = Sandbox::new();
    let ssh = sandbox.write_script("ssh", "cat >/dev/null");
    let mut command = sandbox.peermon(arguments);
    command.env("PATH", format!("{}:/usr/bin:/bin", sandbox.home.path().display()));
    command.env("PEERMON_SSH", ssh).env("PEERMON_SOCKET", daemon.socket());
    command.output().unwrap().into()
}

/// The line of `text` that contains `part`.
#[track_caller]
fn line_with<'a>(text: &'a str, part: &str) -> &'a str {
    text.lines().find(|line| line.contains(part)).unwrap_or_else(|| panic!("no line has '{part}':\n{text}"))
}
