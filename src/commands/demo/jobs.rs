//! The simulated jobs of several users. They hold real reservations and wait in the real queues.

use std::ops::Range;
use std::sync::LazyLock;

use crate::client::{Client, ClientError, QueueError};
use crate::model::job::{ClaimIntent, HostedJob, JobId, JobRequest, Resources, WaitReason};
use crate::model::reservation::{HoldReservationRequest, RequestId, WaitStatus};
use crate::model::{Claim, NodeId, SeededRng, SubmissionKey};
use crate::os::clock;

/// The demo's daemons take a job's user from this list, at the job's id modulo its length.
pub(super) const USERS: [&str; 4] = ["ada", "bob", "carol", "dan"];
const USER_ADA: u64 = 0;
const USER_BOB: u64 = 1;
const USER_CAROL: u64 = 2;
const USER_DAN: u64 = 3;

/// The simulated load leaves at most this many GPUs free on a host. Every simulated waiting job needs more on one host,
/// so it keeps waiting.
pub(super) const FREE_GPUS_MAX: u32 = 3;

/// The exception: this host's load gives up its GPUs when a request waits, so that the real user's job can start. Six
/// GPUs are then free, but each simulated waiting job needs at least eight in all.
pub(super) const SPARE_GPU_HOST_INDEX: usize = 11;

const MINUTE: u32 = 60;
const HOUR: u32 = 60 * MINUTE;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum JobActivity {
    Computing,
    /// It runs, but does not use its GPUs.
    Idle,
    /// It queues for exactly the GPUs of its first host, so the others stay available.
    Waiting,
}

#[derive(Clone, Debug)]
struct DemoJob {
    user_index: u64,
    label: String,
    activity: JobActivity,
    /// The number of each of its hosts, and the GPUs there.
    gpus_by_host: Vec<(usize, Range<u32>)>,
    cpus: u16,
    memory_gib: u32,
    /// How old it is when the demo starts.
    age_seconds: u32,
    time_limit_seconds: Option<u32>,
}

/// A small demo lacks some of these jobs' hosts. A running job is then omitted. A waiting job asks for fewer hosts, or
/// is omitted if its first host is missing.
static JOBS: LazyLock<Vec<DemoJob>> = LazyLock::new(all_jobs);

fn all_jobs() -> Vec<DemoJob> {
    use JobActivity::{Computing, Idle, Waiting};
    let job = |user_index, label: &str, activity, gpus_by_host: &[(usize, Range<u32>)], age_seconds| DemoJob {
        user_index,
        label: label.to_owned(),
        activity,
        gpus_by_host: gpus_by_host.to_vec(),
        cpus: 0,
        memory_gib: 0,
        age_seconds,
        time_limit_seconds: None,
    };

    let mut jobs = vec![
        DemoJob { time_limit_seconds: Some(8 * HOUR), ..job(USER_ADA, "bert", Computing, &[(2, 0..1)], 47 * MINUTE) },
        job(USER_BOB, "evaluate", Waiting, &[(2, 0..4), (8, 0..4)], 4 * MINUTE),
        job(USER_CAROL, "plots", Computing, &[(1, 0..0)], 2 * MINUTE),
        DemoJob {
            cpus: 8,
            memory_gib: 16,
            ..job(USER_BOB, "assembly", Computing, &[(4, 0..0)], 5 * HOUR + 20 * MINUTE)
        },
        job(USER_CAROL, "resnet-ddp", Computing, &[(5, 4..6), (11, 0..2)], 9 * HOUR + 5 * MINUTE),
        job(USER_BOB, "diffusion", Computing, &[(8, 0..2)], 26 * HOUR),
        job(USER_DAN, "notebook", Idle, &[(8, 2..3)], 3 * HOUR + 12 * MINUTE),
        job(USER_CAROL, "llm-finetune", Waiting, &[(8, 0..4), (2, 0..4), (5, 0..4)], 35 * MINUTE),
        job(USER_ADA, "pretrain", Waiting, &[(5, 0..8)], 2 * MINUTE),
    ];
    for gpu in 0..4 {
        jobs.push(job(USER_ADA, &format!("sweep-{gpu}"), Computing, &[(5, gpu..gpu + 1)], (95 - 20 * gpu) * MINUTE));
    }
    jobs
}

/// Whether a job computes on this GPU of host number `host`. `None` if no job holds it or waits for it.
pub(super) fn is_gpu_busy(host: usize, gpu: u32) -> Option<bool> {
    jobs_on_gpu(host, gpu).map(|job| job.activity == JobActivity::Computing).max()
}

/// Whether a job had reserved this GPU `age_seconds` before the demo started.
pub(super) fn was_gpu_reserved(host: usize, gpu: u32, age_seconds: u32) -> bool {
    jobs_on_gpu(host, gpu).any(|job| job.activity != JobActivity::Waiting && job.age_seconds >= age_seconds)
}

fn jobs_on_gpu(host: usize, gpu: u32) -> impl Iterator<Item = &'static DemoJob> {
    JOBS.iter().filter(move |job| job.gpus_by_host.iter().any(|(number, gpus)| *number == host && gpus.contains(&gpu)))
}

/// Renews the jobs of host number `host` at its daemon, and returns the host's id.
pub(super) fn hold_running_jobs(client: &mut Client, host: usize, host_count: usize) -> Result<NodeId, ClientError> {
    let host_id = client.hosts()?.own;
    for (job, number) in JOBS.iter().zip(1..) {
        let Some((_, gpus)) = job.gpus_by_host.iter().find(|(place, _)| *place == host) else { continue };
        if job.activity == JobActivity::Waiting || job.gpus_by_host.iter().any(|(place, _)| *place >= host_count) {
            continue;
        }

        let JobRequest { id, label, resources, hosts, time_limit_seconds, age_seconds, .. } =
            job.request(number, host_count);
        let hold_request = HoldReservationRequest {
            host: host_id,
            request: request_id(number).encode(),
            acceptable_gpus: gpu_mask(gpus),
            count: resources.gpus,
            // A zero mask would mean that the job has not started, so a job without GPUs sends `JOB_SLOT`.
            active_gpu_mask: if gpus.is_empty() { Claim::JOB_SLOT } else { gpu_mask(gpus) },
            age_seconds,
        };
        client.hold_job(
            hold_request,
            HostedJob { id, label, resources, hosts, time_limit_seconds, leader_pid: std::process::id() },
            Vec::new(),
        )?;
    }
    Ok(host_id)
}

/// Renews the waiting jobs and their claims. `host_ids` has the id of each host that is up, by its number.
pub(super) fn queue_waiting_jobs(client: &mut Client, host_ids: &[Option<NodeId>]) -> Result<(), QueueError> {
    for (job, number) in JOBS.iter().zip(1..).filter(|(job, _)| job.activity == JobActivity::Waiting) {
        let (host, gpus) = &job.gpus_by_host[0];
        let request = job.request(number, host_ids.len());
        let Some(host_id) = host_ids.get(*host) else { continue };

        let status = WaitStatus {
            submitted: SubmissionKey(clock::wall_seconds().saturating_sub(job.age_seconds.into()) * 1_000_000),
            reason: Some(if host_id.is_some() { WaitReason::Gpus } else { WaitReason::Unreachable }),
            is_avoiding_hosts: false,
        };
        if client.report_waiting(request.clone(), status)?.has_turn
            && let Some(host_id) = host_id
        {
            let count = request.resources.gpus;
            let claim = Claim { request: request_id(number), fitting: gpu_mask(gpus), count, waits: true };
            // Only the oldest job has GPUs set aside.
            let set_aside = job.age_seconds > 30 * MINUTE;
            client.claim_for_job(*host_id, claim, request, ClaimIntent { set_aside, is_probe: false })?;
        }
    }
    Ok(())
}

impl DemoJob {
    fn request(&self, number: u32, host_count: usize) -> JobRequest {
        let (host, gpus) = &self.gpus_by_host[0];
        let user_count = USERS.len() as u64;
        let random_id = JobId::from_random(SeededRng::new(number.into()).next_u64()).as_u64();
        JobRequest {
            // Adjust the id so that its remainder selects the job's user in `USERS`.
            id: JobId::from_random(random_id - random_id % user_count + self.user_index),
            label: self.label.clone(),
            resources: Resources {
                gpus: gpus.len() as u8,
                cpus: self.cpus,
                memory_mib: self.memory_gib << 10,
                gpu_share_mib: 0,
            },
            min_free_memory_mib: 0,
            hosts: self.gpus_by_host.iter().filter(|(host, _)| *host < host_count).count() as u16,
            time_limit_seconds: self.time_limit_seconds,
            age_seconds: self.age_seconds,
            // Jobs of one user and shape queue behind each other. Here the first host stands for the shape.
            shape: *host as u64,
            is_first: false,
        }
    }
}

fn request_id(waiter: u32) -> RequestId {
    RequestId { expects_holder: true, waiter, attempt: 0 }
}

fn gpu_mask(gpus: &Range<u32>) -> u32 {
    (1 << gpus.end) - (1 << gpus.start)
}
