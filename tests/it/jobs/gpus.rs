//! GPU reservations. The stand-in GPUs always look idle, so only reservations keep jobs apart.

use std::io::{Read, Write};
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};

use peermon::model::job::{JobId, JobRequest, Resources, WAITING_JOBS_PER_USER_MAX};
use peermon::model::reservation::{JOBS_PER_REQUEST_MAX, ProcessToken, QueueRequest};
use peermon::wire::client::{Reply, Request, encode_reply, encode_request};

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

#[test]
fn request_beyond_the_queue_limit_is_refused() {
    let cluster = Cluster::start(&[1]);
    let job = |number| JobRequest {
        id: JobId::from_random(number as u64),
        label: String::new(),
        resources: Resources::default(),
        min_free_memory_mib: 0,
        hosts: 1,
        time_limit_seconds: None,
        age_seconds: 0,
        shape: 0,
        is_first: false,
    };
    let jobs: Vec<JobRequest> = (0..WAITING_JOBS_PER_USER_MAX).map(job).collect();
    let (mut daemon, ack) = (UnixStream::connect(cluster.hosts[0].socket()).unwrap(), encode_reply(&Reply::Ack));
    for chunk in jobs.chunks(JOBS_PER_REQUEST_MAX) {
        let request = Request::Queue(QueueRequest::Enqueue(ProcessToken(1), chunk.to_vec()));
        daemon.write_all(&encode_request(&request)).unwrap();
        let mut reply = vec![0; ack.len()];
        daemon.read_exact(&mut reply).unwrap();
        assert_eq!(reply, ack);
    }
    let outcome = cluster.run("run --gpu 1", "echo started");
    assert_eq!((outcome.code, outcome.stdout.as_str()), (Some(125), ""), "{outcome:?}");
    assert!(outcome.stderr.contains("too many waiting jobs (the limit is 12000 per user"), "{outcome:?}");
}
