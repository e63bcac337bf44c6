//! Reminders that are shown on a terminal but never to scripts.

use std::fs;
use std::time::{Duration, SystemTime};

use peermon::model::{DaemonStatus, HostView};

use crate::command::{Outcome, Sandbox, binary};
use crate::fake_daemon::{Behavior, FakeDaemon, status, table};
use crate::rows::{host, with_all_facts};
use crate::skip;

/// Runs `peermon` on a terminal and returns the combined stdout and stderr.
fn run_on_terminal(sandbox: &Sandbox, daemon: &FakeDaemon, arguments: &str) -> String {
    let command_line = format!("'{}' {arguments} --socket '{}'", binary().display(), daemon.socket().display());
    let mut command = sandbox.program("script", "-qec");
    let outcome: Outcome = command.arg(command_line).arg("/dev/null").output().unwrap().into();
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    outcome.stdout
}

#[test]
fn keyless_network_warning_is_shown_once_per_day() {
    if skip::unless_script_installed() {
        return;
    }
    let daemon_with = |status: DaemonStatus| {
        FakeDaemon::with_behavior(Behavior::OldDaemon(Box::new((table(vec![host("a")]), status))))
    };
    let (sandbox, open_daemon, keyed_daemon) =
        (Sandbox::new(), daemon_with(status()), daemon_with(DaemonStatus { keyed: true, ..status() }));
    let is_warned =
        |daemon: &FakeDaemon| run_on_terminal(&sandbox, daemon, "query").contains("warning: this network is open: ");
    // There is no warning in a pipe or on a keyed network.
    let piped: Outcome = sandbox.peermon("query --socket").arg(open_daemon.socket()).output().unwrap().into();
    assert_eq!(piped.expect_success().stderr, "");
    assert_eq!([&keyed_daemon, &open_daemon, &open_daemon, &open_daemon].map(is_warned), [false, true, false, false]);
    let stamp_file = sandbox.home.path().join(".local/state/peermon/told-open");
    let yesterday = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap() - Duration::from_secs(86_401);
    fs::write(&stamp_file, yesterday.as_secs().to_string()).unwrap();
    assert_eq!([&open_daemon, &open_daemon].map(is_warned), [true, false]);
    // If the time of the warning cannot be saved, it is omitted rather than repeated on every run.
    fs::remove_file(&stamp_file).unwrap();
    fs::remove_dir(stamp_file.parent().unwrap()).unwrap();
    fs::write(stamp_file.parent().unwrap(), "").unwrap();
    assert!(!is_warned(&open_daemon));
}

#[test]
fn mixed_version_notice_is_shown_once() {
    if skip::unless_script_installed() {
        return;
    }
    let older = [host("a"), host("b")];
    let mixed: Vec<HostView> = older.iter().cloned().chain([with_all_facts(host("c"))]).collect();
    let sandbox = Sandbox::new();
    let is_warned = |hosts: &[HostView]| {
        let output = run_on_terminal(&sandbox, &FakeDaemon::with_hosts(hosts.to_vec()), "query");
        output.contains("2 of 3 hosts run an older peermon and do not report GPUs")
    };
    assert_eq!([&older[..], &mixed[2..], &mixed, &mixed].map(is_warned), [false, false, true, false]);
}

#[test]
fn first_host_file_mentions_logins() {
    if skip::unless_script_installed() {
        return;
    }
    let sandbox = Sandbox::new();
    let daemon = FakeDaemon::with_hosts(vec![host("a"), host("b")]);
    let is_reminded = |daemon: &FakeDaemon, options: &str| {
        run_on_terminal(&sandbox, daemon, &format!("mpigen -I {options}")).contains("'peermon ssh-config prepare'")
    };

    let piped = sandbox.run_against(&daemon, "mpigen -I -n 2 hosts").expect_success();
    assert!(!piped.stderr.contains("prepare"), "{piped:?}");
    for options in ["-n 2 -i", "--exclude b hosts", "-n 2 -s 1 --format torchrun hosts"] {
        assert!(!is_reminded(&daemon, options), "{options}");
    }

    assert!(is_reminded(&daemon, "-n 2 hosts"));
    assert!(!is_reminded(&daemon, "-n 2 hosts"));
}
