//! The job list across real daemons.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

use nix::sys::signal::Signal;
use peermon::facts::Gpus;
use peermon::model::SubmissionKey;
use peermon::model::job::{HostedJob, JobId, JobList, JobRequest, JobState, JobSummary, Resources, WaitReason};
use peermon::model::job_list::JobScope;
use peermon::model::reservation::{
    HoldReservationRequest, JOBS_PER_REQUEST_MAX, ProcessToken, QueueRequest, WaitStatus,
};
use peermon::os::process::{privileges, processes};
use peermon::wire::client::{FRAME_HEADER_LEN, Reply, Request, decode_reply, encode_request, reply_len};

use super::fixture::Cluster;
use crate::command::{check_failure, run_against};
use crate::fake_daemon::{Behavior, FakeDaemon, table};
use crate::rows;
use crate::support::daemon::Host;
use crate::support::wait::eventually;

fn exchange(host: &Host, request: &Request) -> Reply {
    let mut stream = UnixStream::connect(host.socket()).unwrap();
    stream.write_all(&encode_request(request)).unwrap();
    let mut header = [0; FRAME_HEADER_LEN];
    stream.read_exact(&mut header).unwrap();
    let mut body = vec![0; reply_len(header).unwrap()];
    stream.read_exact(&mut body).unwrap();
    decode_reply(&body).unwrap()
}

/// Registers `count` waiting jobs of this process, oldest first.
fn enqueue(host: &Host, count: u64) {
    let job = |number| JobRequest {
        id: JobId::from_random(count - number),
        label: format!("sweep-{number}"),
        resources: Resources { gpus: 1, cpus: 0, memory_mib: 0, gpu_share_mib: 0 },
        min_free_memory_mib: 0,
        hosts: 1,
        time_limit_seconds: None,
        age_seconds: 0,
        shape: 0,
        is_first: false,
    };
    for jobs in (0..count).map(job).collect::<Vec<_>>().chunks(JOBS_PER_REQUEST_MAX) {
        let request = Request::Queue(QueueRequest::Enqueue(ProcessToken(1), jobs.to_vec()));
        assert_eq!(exchange(host, &request), Reply::Ack);
    }
}

#[test]
fn remote_queue_is_listed_completely_and_in_order() {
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
fn wait_reason_states_what_job_needs() {
    let cluster = Cluster::start(&[0]);
    let cases = [
        (WaitReason::Gpus, 1, 1, "no free GPUs"),
        (WaitReason::Gpus, 4, 1, "needs 4 GPUs on one host"),
        (WaitReason::Gpus, 1, 3, "needs 1 GPU on each of 3 hosts"),
        (WaitReason::Cpus, 8, 1, "needs 8 CPUs on one host"),
        (WaitReason::Cpus, 8, 2, "needs 8 CPUs on each of 2 hosts"),
    ];
    for (number, (reason, count, hosts, expected)) in (1..).zip(cases) {
        let job = JobRequest {
            id: JobId::from_random(number),
            label: "train".to_owned(),
            resources: Resources { gpus: count, cpus: count.into(), memory_mib: 0, gpu_share_mib: 0 },
            min_free_memory_mib: 0,
            hosts,
            time_limit_seconds: None,
            age_seconds: 0,
            shape: number,
            is_first: false,
        };
        let status = WaitStatus { submitted: SubmissionKey(number), reason: Some(reason), is_avoiding_hosts: false };
        exchange(&cluster.hosts[0], &Request::Queue(QueueRequest::Wait(ProcessToken(1), job, status)));
        cluster.hosts[0].wait_until("jobs --all", |stdout| stdout.contains(expected));
    }
}

#[test]
fn job_listing_reports_unresponsive_host() {
    let cluster = Cluster::start(&[0, 0]);
    enqueue(&cluster.hosts[0], 1);
    cluster.hosts[1].signal(Signal::SIGSTOP);
    let stdout = cluster.hosts[0].stdout("top --view jobs");
    cluster.hosts[1].signal(Signal::SIGCONT);
    assert!(stdout.contains("node2 did not answer") && stdout.contains("1 job: 0 running, 1 waiting"), "{stdout}");
}

/// A job that has no name, and reserves no CPUs or memory.
fn plain_job() -> HostedJob {
    HostedJob {
        id: JobId::from_random(1),
        label: String::new(),
        resources: Resources::default(),
        hosts: 1,
        time_limit_seconds: None,
        leader_pid: 1,
    }
}

#[test]
fn hold_without_a_claim_is_listed_as_a_job() {
    let cluster = Cluster::start(&[0, 2]);
    let (host, request) = (cluster.hosts[1].id(), 7);
    let hold =
        HoldReservationRequest { host, request, acceptable_gpus: 1, count: 1, active_gpu_mask: 1, age_seconds: 60 };
    let own = format!(r#""user_names":["{}"]"#, processes::user_name(privileges::current_uid()));
    cluster.hosts[0].wait_until("gpus --json", |stdout| {
        exchange(&cluster.hosts[1], &Request::Queue(QueueRequest::Hold(hold, plain_job(), Vec::new())));
        stdout.matches(&own).count() == 1
    });
    let user = processes::user_name(privileges::current_uid());
    let job = format!(r#""name":null,"user":"{user}","state":"running","hosts":["node2"]"#);
    cluster.hosts[0].wait_for("jobs --all --json", &job);
}

#[test]
fn holder_is_published_only_if_shared() {
    for (settings, is_shared) in
        [("", false), ("share_users = true", true), ("share_users = true\nshare_presence = false", false)]
    {
        let mut host = Host::new().with_gpus(1);
        host.write(".config/peermon/peermon.toml", format!("[host]\n{settings}\n"));
        host.start("node1");
        let hold = HoldReservationRequest {
            host: host.id(),
            request: 7,
            acceptable_gpus: 0,
            count: 0,
            active_gpu_mask: 0,
            age_seconds: 0,
        };

        // The daemon looks the name up in the background.
        let own_name = format!(r#""user":"{}""#, processes::user_name(privileges::current_uid()));
        host.wait_until("jobs --json", |stdout| {
            exchange(&host, &Request::Queue(QueueRequest::Hold(hold, plain_job(), Vec::new())));
            stdout.contains(&own_name)
        });

        let public_list = eventually(|| match exchange(&host, &Request::Jobs { ticket: 1, scope: JobScope::Public }) {
            Reply::Jobs(Some(list)) => Ok(list),
            reply => Err(format!("{reply:?}")),
        });
        assert_eq!(public_list.jobs[0].user.is_some(), is_shared, "{settings}");

        let gpu = eventually(|| {
            let hold = HoldReservationRequest { request: 8, active_gpu_mask: 1, ..hold };
            exchange(&host, &Request::Queue(QueueRequest::Hold(hold, plain_job(), Vec::new())));
            let table = host.client().hosts().unwrap();
            let gpus = Gpus::from_host_including_unusable(&table.hosts[0]).unwrap_or_default();
            gpus.list.into_iter().find(|gpu| gpu.reserved).ok_or("no GPU is reserved".to_owned())
        });
        assert_eq!(gpu.user_names.len(), usize::from(is_shared), "{settings}");
    }
}

#[test]
fn gpu_listing_shows_own_name_for_unreserved_use() {
    let mut host = Host::new().with_gpus(1);
    host.write("proc/nvml", "gpu NVIDIA_A100 40960 9000 90 0 0\nprocess C 4242 9000 train\n");
    host.write("proc/4242/comm", "train\n");
    host.start("node1");
    let name = processes::user_name(privileges::current_uid());
    host.wait_until("gpus", |stdout| stdout.contains("busy") && stdout.split_whitespace().any(|word| word == name));
}

#[test]
fn jobs_filter_by_host_and_user() {
    let job = |number, user: &str, host: &str| JobSummary {
        id: JobId::from_random(number),
        user: Some(user.to_owned()),
        is_own: false,
        label: Some(format!("job-{number}")),
        state: JobState::Running,
        origin: None,
        hosts: vec![host.parse().unwrap()],
        host_count: 1,
        resources: Resources { gpus: 1, cpus: 0, memory_mib: 0, gpu_share_mib: 0 },
        age_seconds: 0,
        gpu_idle_seconds: None,
        reason: None,
        time_limit_seconds: None,
        pids: Vec::new(),
    };
    let jobs = vec![job(1, "ada", "node1"), job(2, "bob", "node1"), job(3, "bob", "node2.example.edu")];
    let hosts = table(["node1", "node2.example.edu", "node3"].map(rows::host).to_vec());
    let daemon = FakeDaemon::with_behavior(Behavior::WithJobs((hosts, JobList { jobs, ..JobList::default() }).into()));

    for (options, expected) in [
        ("--all --host node1", "12"),
        ("--all --host NODE2,node3", "3"),
        ("--user bob", "23"),
        ("-u ada,bob --host node1", "12"),
        ("--all --host node3", ""),
    ] {
        let outcome = run_against(&daemon, &format!("jobs {options}"));
        let listed: String = outcome.stdout.split_whitespace().filter_map(|word| word.strip_prefix("job-")).collect();
        assert_eq!((outcome.code, listed.as_str()), (Some(0), expected), "{options}: {outcome:?}");
    }
    check_failure(&run_against(&daemon, "jobs --all --host nod1"), 4, "unknown host", "node1");
}
