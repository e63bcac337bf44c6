//! Merges the hosts' snapshots of their jobs into one list, in the expected order of service.
//!
//! Running jobs come first, oldest first. Each host decides its own order, so the order of the waiting jobs is an
//! estimate. A user's *share* is their current and recent use, summed over all hosts. The user with the lowest share
//! goes next, and that job is added to the share. If A has a share of 0 and B of 0.8 hosts, and each job needs half a
//! host, the order starts A, A, B.

use std::cmp::Reverse;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BinaryHeap};

use crate::model::HostName;
use crate::model::job::{JobId, JobList, JobState, JobSummary, Resources, WaitReason};
use crate::model::job_list::{HostJobs, JobGroupAttributes, ListedJob, ListedUser, SNAPSHOT_JOBS_MAX};
use crate::model::parse::hostlist::natural_order;

/// The most jobs in a list, which keeps it within the size limit of a reply to a client.
const LISTED_JOBS_MAX: usize = 2 * SNAPSHOT_JOBS_MAX;

/// Shares are counted in millionths of a host.
const FAIR_SHARE_UNITS_PER_HOST: f64 = 1e6;

/// A user's tag (a hash that identifies them even if the name is hidden), or `None` for anonymous jobs.
type UserKey = Option<u32>;

/// A list under construction.
#[derive(Debug, Default)]
pub struct JobListBuilder {
    list: JobList,
    /// The user of each job in `list`.
    job_owners: Vec<UserKey>,
    /// The position of each job in `list`. A user cannot change another's row by using the same id.
    job_indices: BTreeMap<(JobId, UserKey), usize>,
    fair_share_by_user: BTreeMap<UserKey, u64>,
    /// For GPUs, CPUs and memory, the total amount and the number of hosts that have any.
    capacity: [(f64, f64); 3],
}

fn resource_amounts(resources: Resources) -> [f64; 3] {
    [resources.gpus.into(), resources.cpus.into(), resources.memory_mib.into()]
}

impl JobListBuilder {
    /// Adds the snapshot of `host`.
    pub fn add_host(&mut self, host: &HostName, snapshot: HostJobs) {
        for ((total, hosts), amount) in self.capacity.iter_mut().zip(resource_amounts(snapshot.capacity)) {
            *total += amount;
            // Amounts are whole numbers, so this adds 1 if the host has any of the resource.
            *hosts += amount.min(1.0);
        }
        for user in &snapshot.users {
            *self.fair_share_by_user.entry(Some(user.tag)).or_default() += u64::from(user.share_thousandths) * 1_000;
        }

        self.list.omitted_jobs = self.list.omitted_jobs.saturating_add(snapshot.omitted_jobs);
        if snapshot.own_gpus != 0 {
            self.list.own_gpus.push((host.clone(), snapshot.own_gpus));
        }
        if let Some(age) = snapshot.session_age_seconds {
            self.list.own_sessions.push((host.clone(), age.get()));
        }

        for (attributes, jobs) in snapshot.groups {
            let user = attributes.user.and_then(|index| snapshot.users.get(index as usize));
            for job in jobs {
                self.add_job(user.map(|user| user.tag), to_job_summary(host, user, &attributes, job));
            }
        }
    }

    fn add_job(&mut self, user: UserKey, job: JobSummary) {
        match self.job_indices.entry((job.id, user)) {
            Entry::Occupied(position) => merge_job_summaries(&mut self.list.jobs[*position.get()], job),
            Entry::Vacant(_) if self.job_owners.len() >= LISTED_JOBS_MAX => {
                self.list.omitted_jobs = self.list.omitted_jobs.saturating_add(1);
            }
            Entry::Vacant(position) => {
                position.insert(self.job_owners.len());
                self.job_owners.push(user);
                self.list.jobs.push(job);
            }
        }
    }

    /// Returns the list: the running jobs, then the starting ones, and then the waiting ones by their users' shares.
    #[must_use]
    pub fn finish(mut self) -> JobList {
        let mut jobs: Vec<(UserKey, JobSummary)> =
            self.job_owners.iter().copied().zip(self.list.jobs.drain(..)).collect();
        self.list.hides_names = jobs.iter().any(|(user, job)| user.is_some() && job.user.is_none());
        // Put running jobs first, and each part oldest first, which also orders each user's queue below. Jobs of equal
        // age keep their host's order, which is that of their submission.
        jobs.sort_by_cached_key(|(_, job)| {
            (job.state != JobState::Running, Reverse(job.age_seconds), job.origin.clone())
        });

        let mut queues: BTreeMap<UserKey, Vec<JobSummary>> = BTreeMap::new();
        let mut ordered_jobs = Vec::with_capacity(jobs.len());
        for (user, mut job) in jobs {
            job.hosts.sort_by(|a, b| natural_order(a.as_str(), b.as_str()));
            // A plain hold request does not say how many hosts its job has.
            job.host_count = job.host_count.max(u16::try_from(job.hosts.len()).unwrap_or(u16::MAX));
            // A starting job already has its hosts, so it follows the running jobs instead of waiting for its turn.
            if job.state == JobState::Running || job.reason == Some(WaitReason::Starting) {
                ordered_jobs.push(job);
            } else {
                queues.entry(user).or_default().push(job);
            }
        }
        // Reverse each user's queue, so that `pop` takes the oldest job.
        queues.values_mut().for_each(|queue| queue.reverse());

        // The heap has one entry per user with waiting jobs. It yields the user with the lowest share; among equal
        // shares, the one whose next job is oldest, and then the one whose next job has the lowest id.
        let to_heap_entry = |share: u64, user: UserKey, queue: &[JobSummary]| {
            queue.last().map(|next| Reverse((share, Reverse(next.age_seconds), next.id, user)))
        };
        let share_of = |user: &UserKey| self.fair_share_by_user.get(user).copied().unwrap_or(0);
        let mut user_heap: BinaryHeap<_> =
            queues.iter().filter_map(|(user, queue)| to_heap_entry(share_of(user), *user, queue)).collect();

        while let Some(Reverse((share, _, _, user))) = user_heap.pop()
            && let Some(queue) = queues.get_mut(&user)
            && let Some(job) = queue.pop()
        {
            user_heap.extend(to_heap_entry(share.saturating_add(self.dominant_share(&job)), user, queue));
            ordered_jobs.push(job);
        }
        JobList { jobs: ordered_jobs, ..self.list }
    }

    /// What `job` adds to its user's share: the largest fraction of an average host's GPUs, CPUs or memory that it
    /// needs, times its number of hosts.
    fn dominant_share(&self, job: &JobSummary) -> u64 {
        let fractions = resource_amounts(job.resources).into_iter().zip(self.capacity);
        let fractions = fractions.map(|(amount, (total, hosts))| amount * hosts / total.max(1.0));
        (fractions.fold(0.0, f64::max) * f64::from(job.host_count) * FAIR_SHARE_UNITS_PER_HOST) as u64
    }
}

fn to_job_summary(
    host: &HostName,
    user: Option<&ListedUser>,
    attributes: &JobGroupAttributes,
    job: ListedJob,
) -> JobSummary {
    JobSummary {
        id: job.id,
        user: user.and_then(|user| user.name.clone()),
        is_own: user.is_some_and(|user| user.is_viewer),
        label: Some(job.label).filter(|label| !label.is_empty()),
        state: if attributes.is_running { JobState::Running } else { JobState::Waiting },
        origin: (!attributes.is_running).then(|| host.clone()),
        hosts: attributes.is_running.then(|| host.clone()).into_iter().collect(),
        host_count: attributes.host_count,
        resources: attributes.resources,
        age_seconds: job.age_seconds,
        gpu_idle_seconds: attributes.gpu_idle_seconds,
        reason: attributes.reason,
        time_limit_seconds: attributes.time_limit_seconds,
        pids: attributes.pid.map(|pid| (host.clone(), pid)).into_iter().collect(),
    }
}

/// Combines two reports of one job, such as those of two ranks. If one host reports the job as running while the
/// submitting host still lists it as waiting, only the running report is kept.
fn merge_job_summaries(job: &mut JobSummary, mut other: JobSummary) {
    if job.state != other.state {
        if other.state == JobState::Running {
            *job = other;
        }
        return;
    }

    other.hosts.retain(|host| !job.hosts.contains(host));
    job.hosts.append(&mut other.hosts);
    other.pids.retain(|pid| !job.pids.contains(pid));
    job.pids.append(&mut other.pids);

    job.user = job.user.take().or(other.user);
    job.label = job.label.take().or(other.label);
    job.age_seconds = job.age_seconds.max(other.age_seconds);
    job.gpu_idle_seconds = job.gpu_idle_seconds.into_iter().chain(other.gpu_idle_seconds).min();
    job.time_limit_seconds = job.time_limit_seconds.into_iter().chain(other.time_limit_seconds).min();

    // A detached job is registered by its runner and by the process that starts it, which knows more.
    if other.reason == Some(WaitReason::Starting) || job.reason.is_none() {
        job.reason = other.reason;
    }
}
