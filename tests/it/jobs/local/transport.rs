//! Which work on the caller's own host starts without ssh, and what it gets.

use std::io::Write;
use std::process::Stdio;

use nix::sys::signal::Signal;

use super::fixture::{Caller, Cluster, wait_until_ended};
use crate::command::Outcome;
use crate::support::wait::{ensure, eventually};

/// What the stand-in ssh says when it is asked for node1.
const SSH_ERROR: &str = "no known host";

fn peermon(cluster: &Cluster, arguments: &str) -> Outcome {
    Caller::spawn(&mut cluster.hosts[0].job_command(arguments)).finish()
}

#[test]
fn requests_for_ssh_are_honoured() {
    let cluster = Cluster::start(&[0]);
    let assert_uses_ssh = |arguments: &str| {
        let outcome = cluster.run(arguments, "true");
        assert!(outcome.code == Some(255) && outcome.stderr.contains(SSH_ERROR), "{arguments}: {outcome:?}");
    };

    for arguments in ["run -l no-such-user", "run -o Port=2222", "run -F none", "run -L /socket:localhost:80"] {
        assert_uses_ssh(arguments);
    }
    for arguments in ["ssh no-such-user@", "ssh -A", "ssh -tt", "ssh -J gate"] {
        assert_uses_ssh(arguments);
    }
    for setting in ["always = true".to_owned(), format!("program = {:?}", cluster.hosts[0].path("ssh"))] {
        cluster.hosts[0].write(".config/peermon/peermon.toml", format!("[ssh]\n{setting}\n"));
        assert_uses_ssh("run");
        assert_uses_ssh("ssh");
    }
}

#[test]
fn own_host_needs_no_resolvable_name() {
    let cluster = Cluster::start(&[0]);
    cluster.hosts[0].write(".config/peermon/peermon.toml", "");
    for (mode, expected) in [("auto", "/data unset\n"), ("minimal", "unset unset\n")] {
        let mut command = cluster.shell(&format!("run --export {mode}"), "echo ${HF_HOME-unset} ${TMUX-unset}");
        let outcome = Caller::spawn(command.env("HF_HOME", "/data").env("TMUX", "pane")).finish();
        assert_eq!((outcome.stdout.as_str(), outcome.stderr.as_str()), (expected, ""));
    }
}

#[test]
fn job_skips_untrusted_hosts() {
    let cluster = Cluster::start(&[0; 6]);
    cluster.hosts[0].write(".config/peermon/peermon.toml", "");
    cluster.hosts[0].accept_new_host_keys();
    let script = "echo ${SEED-unset}";
    for options in ["", "--detach", "--detach --no-wait", "-n 2"] {
        let outcome = cluster.run(&format!("run {options} --exclude node1"), script);
        assert_eq!((outcome.code, outcome.stdout.as_str()), (Some(125), ""), "{outcome:?}");
        assert!(outcome.stderr.contains("[ssh] names") && outcome.stderr.contains("--export"), "{outcome:?}");
    }

    for options in ["--policy random", "--policy random", "--export all --exclude node1"] {
        let outcome = Caller::spawn(cluster.shell(&format!("run {options}"), script).env("SEED", "3")).finish();
        assert_eq!(outcome.stdout, "3\n", "{outcome:?}");
    }
}

#[test]
fn job_commands_need_no_ssh() {
    let cluster = Cluster::start(&[1]);
    for (name, script) in [("first", "echo pid $$; exec sleep 120"), ("second", "echo result; exit 3")] {
        let outcome = cluster.run(&format!("run --detach --gpu 1 --name {name} --log {name}"), script);
        assert_eq!(outcome.code, Some(0), "{outcome:?}");
    }
    let follower = Caller::spawn(&mut cluster.hosts[0].job_command("logs -f first"));
    let line = follower.first_line();

    assert_eq!(peermon(&cluster, "cancel first").code, Some(0));
    wait_until_ended(&line);
    assert_eq!(peermon(&cluster, "wait second").code, Some(3));
    assert!(peermon(&cluster, "logs second").stdout.starts_with("result\n"));

    cluster.hosts[0].change_drain("drain node1 --reason repair");
    assert!(cluster.run("run --no-wait", "true").stderr.contains("drained"));
}

#[test]
fn job_ends_with_killed_caller() {
    let cluster = Cluster::start(&[1]);
    let caller = cluster.spawn("run --gpu 1", "echo $$; exec sleep 300");
    let pid = caller.first_line();
    caller.process.signal(Signal::SIGKILL);
    wait_until_ended(&pid);
    cluster.wait_for_free_gpus(1);
}

#[test]
fn job_continues_while_caller_is_suspended() {
    let cluster = Cluster::start(&[0]);
    let mut caller = cluster.spawn("run --lost-after 3", "echo started; sleep 6; touch survived; cat");
    caller.first_line();
    caller.process.signal(Signal::SIGSTOP);
    eventually(|| ensure(cluster.directory.path().join("survived").exists(), "the job has not continued"));

    caller.process.signal(Signal::SIGCONT);
    assert_eq!(caller.finish(), Outcome { stdout: "started\n".into(), stderr: String::new(), code: Some(0) });
}

#[test]
fn smarter_ssh_runs_command_in_home() {
    let cluster = Cluster::start(&[0]);
    let mut command = cluster.command("ssh");
    command.args(["pwd -P;", "cat;", "echo error >&2; exit 4"]).env("SHELL", "/bin/sh").stdin(Stdio::piped());
    let mut caller = Caller::spawn(&mut command);
    caller.process.0.stdin.as_mut().unwrap().write_all(b"input").unwrap();

    let home = cluster.hosts[0].path("").canonicalize().unwrap();
    let expected = Outcome { stdout: format!("{}\ninput", home.display()), stderr: "error\n".into(), code: Some(4) };
    assert_eq!(caller.finish(), expected);
}
