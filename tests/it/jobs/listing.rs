//! The job list across real daemons.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

use nix::sys::signal::Signal;
use peermon::model::job::{JobId, JobRequest, Resources};
use peermon::model::reservation::{JOBS_PER_REQUEST_MAX, ProcessToken, QueueRequest};
use peermon::os::process::{privileges, processes};
use peermon::wire::client::{FRAME_HEADER_LEN, Reply, Request, decode_reply, encode_request, reply_len};

use super::fixture::Cluster;
use crate::support::daemon::Host;

/// Registers `count` waiting jobs of this process, oldest first.
fn enqueue(host: &Host, count: u64) {
    let job = |number| JobRequest {
        id: JobId::from_random(count - number),
        label: format!("sweep-{number}"),
        resources: Resources { gpus: 1, cpus: 0, memory_mib: 0 },
        min_free_memory_mib: 0,
        hosts: 1,
        time_limit_seconds: None,
        age_seconds: 0,
        shape: 0,
    };
    let mut stream = UnixStream::connect(host.socket()).unwrap();
    for jobs in (0..count).map(job).collect::<Vec<_>>().chunks(JOBS_PER_REQUEST_MAX) {
        let request = Request::Queue(QueueRequest::Enqueue(ProcessToken(1), jobs.to_vec()));
        stream.write_all(&encode_request(&request)).unwrap();
        let mut header = [0; FRAME_HEADER_LEN];
        stream.read_exact(&mut header).unwrap();
        let mut body = vec![0; reply_len(header).unwrap()];
        stream.read_exact(&mut body).unwrap();
        assert_eq!(decode_reply(&body), Ok(Reply::Ack));
    }
}

#[test]
fn remote_queue_is_listed_whole_and_in_order() {
    let cluster = Cluster::start(&[0, 0]);
    enqueue(&cluster.hosts[1], 3_000);
    cluster.hosts[0].wait_until("top --view jobs", |stdout| {
        let labels = stdout.split_whitespace().filter_map(|word| word.strip_prefix("sweep-")?.parse::<u64>().ok());
        labels.eq(0..3_000)
    });
    for host in &cluster.hosts {
        let rejects = host.client().status().unwrap().rejects;
        assert!(rejects.iter().all(|reject| !reject.reason.ends_with("budget")), "{rejects:?}");
    }
}

#[test]
fn silent_host_is_named() {
    let cluster = Cluster::start(&[0, 0]);
    enqueue(&cluster.hosts[0], 1);
    cluster.hosts[1].signal(Signal::SIGSTOP);
    let stdout = cluster.hosts[0].stdout("top --view jobs");
    cluster.hosts[1].signal(Signal::SIGCONT);
    assert!(stdout.contains("node2 did not answer") && stdout.contains("1 job: 0 running, 1 waiting"), "{stdout}");
}

#[test]
fn own_name_appears_on_reserved_gpu() {
    let cluster = Cluster::start(&[0, 2]);
    let mut job = cluster.spawn("run --gpu 1", "echo started; cat");
    job.first_line();
    let own = format!(r#""user_names":["{}"]"#, processes::user_name(privileges::current_uid()));
    cluster.hosts[0].wait_until("gpus --json", |stdout| stdout.matches(&own).count() == 1);
    assert_eq!(job.finish().code, Some(0));
}
