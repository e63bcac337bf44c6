//! `peermon query` on a terminal, and `--watch`.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use peermon::model::HostState;

use crate::command::{Outcome, Sandbox, binary};
use crate::fake_daemon::{Behavior, FakeDaemon, status, table};
use crate::rows::host;
use crate::skip;
use crate::support::wait::{ensure, eventually};

/// Runs a shell command on a 10-line terminal and returns its output, or `None` if `script` is missing.
/// The file `screen` has the output so far.
fn run_on_terminal(sandbox: &Sandbox, command: &str) -> Option<String> {
    if skip::unless_in_path("script") {
        return None;
    }
    let mut script = sandbox.program("script", "--quiet --flush --return --command");
    let output = script.arg(format!("stty rows 10 cols 60; {command}")).arg("screen").env("TERM", "xterm").output();
    Some(Outcome::from(output.unwrap()).stdout.replace("\r\n", "\n"))
}

fn query_command(daemon: &FakeDaemon, arguments: &str) -> String {
    format!("{} query {arguments} --socket {}", binary().display(), daemon.socket().display())
}

/// Waits until the watcher has completed at least three more refreshes.
fn wait_for_refreshes(daemon: &FakeDaemon) {
    // The first of these connections may have been accepted already, and the last is not finished.
    let target = daemon.connections() + 5;
    eventually(|| ensure(daemon.connections() >= target, "the command has stopped refreshing"));
}

#[test]
fn terminal_table_is_coloured_unless_disabled() {
    let late_host = peermon::model::HostView { state: HostState::Late, ..host("late") };
    let daemon = FakeDaemon::with_hosts(vec![host("a"), late_host]);
    let Some(coloured_output) = run_on_terminal(&Sandbox::new(), &query_command(&daemon, "")) else { return };
    assert!(coloured_output.starts_with("\x1b[1mNAME\x1b[0m"), "{coloured_output:?}");
    assert!(coloured_output.contains("\x1b[33mlate\x1b[0m"), "{coloured_output:?}");
    for no_colour_env in ["NO_COLOR=1", "TERM=dumb"] {
        let text =
            run_on_terminal(&Sandbox::new(), &format!("{no_colour_env} {}", query_command(&daemon, ""))).unwrap();
        assert!(text.starts_with("NAME  STATE") && !text.contains('\x1b'), "{no_colour_env}: {text:?}");
    }
    let names = run_on_terminal(&Sandbox::new(), &query_command(&daemon, "--output names")).unwrap();
    assert_eq!(names, "a\nlate\n");
}

#[test]
fn written_file_has_no_colours() {
    let daemon = FakeDaemon::with_behavior(Behavior::OldDaemon(Box::new((table(vec![host("a")]), status()))));
    for options in ["--fields name,load", "--status"] {
        let query = query_command(&daemon, &format!("{options} --write file"));
        let sandbox = Sandbox::new();
        let Some(screen) = run_on_terminal(&sandbox, &query) else { return };

        let text = std::fs::read_to_string(sandbox.home.path().join("file")).expect(&screen);
        assert!(!text.is_empty() && !text.contains('\x1b'), "{options}: {text:?}");
    }
}

#[test]
fn watch_redraws_in_place_and_fits_terminal() {
    let daemon = FakeDaemon::with_hosts((0..30).map(|number| host(&format!("n{number}"))).collect());
    let watch = query_command(&daemon, "--watch 0.1");
    let three_frames = "until [ $(grep -c 'more)' screen) -ge 3 ]; do sleep 0.1; done";
    let sandbox = Sandbox::new();
    sandbox.write_script("wait", three_frames);

    let Some(text) = run_on_terminal(&sandbox, &format!("{watch} & timeout 60 ./wait; kill $!; wait")) else { return };
    let frames: Vec<&str> = text.split("\x1b[H").skip(1).collect();
    assert!(frames.len() > 2, "{text:?}");
    for frame in frames {
        // Nine lines (the header, seven hosts and the hidden count) leave the tenth for the cursor.
        assert_eq!(frame.matches('\n').count(), 9, "{frame:?}");
        assert!(frame.contains("NAME") && frame.contains("(23 more)"), "{frame:?}");
    }
}

#[test]
fn watch_streams_json_lines_until_pipe_closes() {
    let daemon = FakeDaemon::with_hosts(vec![host("a")]);
    let mut child = Sandbox::new()
        .peermon("query --json --fields name --watch 0.1 --socket")
        .arg(daemon.socket())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut next_line = || lines.next().unwrap().unwrap();
    let expected = r#"{"schema":1,"self":"a","interval_seconds":20.0,"nodes":[{"name":"a"}]}"#;
    assert_eq!([next_line(), next_line()], [expected, expected]);
    // While the daemon is unavailable, the command keeps waiting and reports it once.
    daemon.set_behavior(Behavior::Bytes(Vec::new()));
    wait_for_refreshes(&daemon);
    daemon.set_behavior(Behavior::Table(Box::new(table(vec![host("b")]))));
    while !next_line().contains(r#""self":"b""#) {}
    drop(lines);
    let outcome = Outcome::from(child.wait_with_output().unwrap());
    assert_eq!(outcome.stderr.matches("lost the connection").count(), 1, "{outcome:?}");
    assert_eq!(outcome.code, Some(0));
}

#[test]
fn watch_exits_if_no_daemon_at_start() {
    assert_eq!(Sandbox::new().run("query --watch --socket /no/such").code, Some(3));
}
