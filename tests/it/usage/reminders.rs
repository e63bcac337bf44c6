//! Reminders that are shown on a terminal but never to scripts.

use crate::command::{Outcome, Sandbox, binary};
use crate::fake_daemon::FakeDaemon;
use crate::rows::host;
use crate::skip;

const REMINDER: &str = "'peermon ssh-config prepare' to check yours";

/// Runs `peermon` on a terminal and returns the combined stdout and stderr.
fn run_on_terminal(sandbox: &Sandbox, daemon: &FakeDaemon, arguments: &str) -> String {
    let command_line = format!("'{}' {arguments} --socket '{}'", binary().display(), daemon.socket().display());
    let mut command = sandbox.program("script", "-qec");
    let outcome: Outcome = command.arg(command_line).arg("/dev/null").output().unwrap().into();
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    outcome.stdout
}

#[test]
fn first_host_file_mentions_logins() {
    if skip::unless_in_path("script") {
        return;
    }
    let sandbox = Sandbox::new();
    let daemon = FakeDaemon::with_hosts(vec![host("a"), host("b")]);
    let is_reminded = |daemon: &FakeDaemon, options: &str| {
        run_on_terminal(&sandbox, daemon, &format!("mpigen -I {options}")).contains(REMINDER)
    };

    let piped = sandbox.run_against(&daemon, "mpigen -I -n 2 hosts").expect_success();
    assert!(!piped.stderr.contains(REMINDER), "{piped:?}");
    for options in ["-n 2 -i", "--exclude b hosts", "-n 2 -s 1 --format torchrun hosts"] {
        assert!(!is_reminded(&daemon, options), "{options}");
    }

    assert!(is_reminded(&daemon, "-n 2 hosts"));
    assert!(!is_reminded(&daemon, "-n 2 hosts"));
}
