//! GPU reservations. The stand-in GPUs always look idle, so only reservations keep jobs apart.

use std::os::unix::fs::symlink;
use std::process::{Command, Stdio};

use super::fixture::{Caller, Cluster};
use crate::command::binary;

/// Prints the job's GPUs and keeps them until stdin closes.
const HOLD: &str = r#"echo "$CUDA_VISIBLE_DEVICES"; cat"#;

#[track_caller]
fn check_no_gpu_is_available(cluster: &Cluster) {
    let outcome = cluster.run("run --gpu 1 --no-wait", "echo started");
    assert_eq!((outcome.code, outcome.stdout.as_str()), (Some(125), ""), "{outcome:?}");
}

#[test]
fn reserved_gpus_are_exclusive_until_released() {
    let cluster = Cluster::start(&[0, 2]);
    let mut holders = [(); 2].map(|()| cluster.spawn("run --gpu 1", HOLD));
    let gpus = holders.each_ref().map(Caller::first_line);
    assert!(gpus == ["0", "1"] || gpus == ["1", "0"], "{gpus:?}");
    check_no_gpu_is_available(&cluster);

    let mut waiter = cluster.spawn("run --gpu 1", HOLD);
    waiter.wait_for_lines("stderr", "wait", 1);
    cluster.wait_for_free_gpus(0);
    assert_eq!(waiter.text("stdout"), "");
    assert_eq!(holders[1].finish().code, Some(0));
    assert_eq!(waiter.first_line(), gpus[1]);

    assert_eq!([holders[0].finish().code, waiter.finish().code], [Some(0); 2]);
    cluster.wait_for_free_gpus(2);
    assert_eq!(cluster.run("run --gpu 2", HOLD).stdout, "0,1\n");
}

#[test]
fn smarter_ssh_reserves_gpu_for_session() {
    let cluster = Cluster::start(&[1]);
    let program = cluster.hosts[0].path("smarterSSH");
    symlink(binary(), &program).unwrap();
    let mut command = Command::new(program);
    command.env_clear().envs(cluster.command("").get_envs().filter_map(|(name, value)| Some((name, value?))));
    command.args(["--no-probe", "--gpu", "1", "--", &format!("{HOLD}; exit 3")]);
    let mut session = Caller::spawn(command.stdin(Stdio::piped()));
    assert_eq!(session.first_line(), "0");
    check_no_gpu_is_available(&cluster);
    assert_eq!(session.finish().code, Some(3));
    cluster.wait_for_free_gpus(1);
}
