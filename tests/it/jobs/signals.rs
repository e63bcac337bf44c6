//! Signals to `peermon run`, and `--grace`.

use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;

use super::fixture::{Caller, Cluster, wait_until_ended};
use crate::support::c_programs;

/// Starts `command` with default signal dispositions. The test runner ignores SIGINT if a script runs it with `&`.
fn spawn_with_default_signals(command: &Command) -> Caller {
    let mut wrapper = Command::new(c_programs::default_signals());
    wrapper.arg(command.get_program()).args(command.get_args());
    wrapper.env_clear().envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
    Caller::spawn(wrapper.current_dir(command.get_current_dir().unwrap()).stdin(Stdio::null()))
}

#[test]
fn signals_reach_the_job() {
    let cluster = Cluster::start(&[0]);
    let script = "trap 'echo INT; exit 7' INT; trap 'echo TERM; exit 8' TERM; echo ready
        for second in $(seq 120); do sleep 1; done";
    for (signal, name, code) in [(Signal::SIGINT, "INT", 7), (Signal::SIGTERM, "TERM", 8)] {
        let mut caller = spawn_with_default_signals(&cluster.shell("run --grace 2m", script));
        caller.first_line();
        caller.process.signal(signal);
        let outcome = caller.finish();
        assert_eq!(outcome.stdout, format!("ready\n{name}\n"), "{outcome:?}");
        assert_eq!(outcome.code, Some(code), "{outcome:?}");
    }
}

#[test]
fn unhandled_signal_ends_job_and_caller() {
    let cluster = Cluster::start(&[0]);
    // After SIGINT the caller ends by that signal too, so that a shell loop around it stops.
    for (signal, status) in [(Signal::SIGINT, (None, Some(2))), (Signal::SIGTERM, (Some(143), None))] {
        let mut caller = spawn_with_default_signals(&cluster.shell("run --grace 2m", "echo $$; exec sleep 120"));
        let pid = caller.first_line();
        caller.process.signal(signal);
        let outcome = caller.finish();
        assert_eq!((outcome.code, caller.process.0.wait().unwrap().signal()), status, "{outcome:?}");
        wait_until_ended(&pid);
    }
}

#[test]
fn job_is_killed_after_grace_period() {
    let cluster = Cluster::start(&[0]);
    let mut caller = cluster.spawn("run --grace 1", "trap '' TERM; echo $$; exec sleep 120");
    let pid = caller.first_line();
    let start = Instant::now();
    caller.process.signal(Signal::SIGTERM);
    let outcome = caller.finish();
    assert!(start.elapsed() >= Duration::from_secs(1), "killed before the grace period ended");
    assert_eq!(outcome.code, Some(137), "{outcome:?}");
    wait_until_ended(&pid);
}
