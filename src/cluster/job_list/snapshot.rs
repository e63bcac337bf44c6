//! Describes this host's jobs to the *viewer*, the user who asked for a job listing.
//!
//! The privacy rule is applied here, before anything leaves the host. Root on this host sees everything. Other viewers
//! see another user's name and labels only if `host.share_users` is set, and never that user's pids.
//!
//! Each user has a *tag*, a hash of the name and the query's number, which matches hidden users across hosts.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use sha2::{Digest, Sha256};

use crate::model::job::{JobId, Resources};
use crate::model::job_list::{
    HostJobs, JobGroupAttributes, JobScope, ListedJob, ListedUser, SNAPSHOT_JOBS_MAX, Viewer,
};

/// A job that runs on this host, or was submitted here and waits.
#[derive(Clone, Copy, Debug)]
pub struct LocalJob<'a> {
    /// The job.
    pub id: JobId,
    /// Its user, or `None` if it is anonymous.
    pub user: Option<&'a str>,
    /// Its label, which may be empty.
    pub label: &'a str,
    /// Time since it was submitted or, if it runs, since it started.
    pub age_seconds: u32,
    /// Everything else. The snapshot sets `user`.
    pub attributes: JobGroupAttributes,
}

/// All that this host knows about jobs.
#[derive(Clone, Debug, Default)]
pub struct LocalJobs<'a> {
    /// What the host has in total.
    pub capacity: Resources,
    /// `host.share_users`
    pub shares_user_names: bool,
    /// Whether the viewer is root on this host, who sees every job's user, label and process.
    pub is_for_local_root: bool,
    /// The running and waiting jobs. Each user's waiting jobs are in the order of their submission.
    pub jobs: Vec<LocalJob<'a>>,
    /// The users of GPUs, each with a mask of one bit per GPU.
    pub gpu_users: Vec<(&'a str, u32)>,
    /// Each user's current plus decayed share of this host.
    pub user_shares: BTreeMap<&'a str, f64>,
}

impl LocalJobs<'_> {
    /// The snapshot for `viewer` in the query with this number.
    #[must_use]
    pub fn into_snapshot(mut self, viewer: &Viewer, query: u64) -> HostJobs {
        // `All` and `Public` list every job, but `Public` treats none as the viewer's. `Own` lists only the viewer's
        // jobs. `OwnGpus` lists none, because it asks only for `own_gpus`.
        let viewer_name = if viewer.scope == JobScope::Public { None } else { viewer.name.as_deref() };
        let is_own = |user: Option<&str>| user.is_some() && user == viewer_name;
        let includes_other_users = matches!(viewer.scope, JobScope::All | JobScope::Public);
        self.jobs.retain(|job| includes_other_users || viewer.scope == JobScope::Own && is_own(job.user));
        let omitted_jobs = truncate_jobs(&mut self.jobs, is_own);

        let mut names: Vec<&str> = Vec::new();
        if includes_other_users {
            names.extend(self.user_shares.keys().copied());
        }
        names.extend(self.jobs.iter().filter_map(|job| job.user));
        names.sort_unstable();
        names.dedup();
        // The order of hidden users must not follow their names.
        names.sort_by_cached_key(|name| user_tag(query, name));
        let user_index_by_name: BTreeMap<&str, u32> = names.iter().copied().zip(0..).collect();

        let is_visible = |user: Option<&str>| self.shares_user_names || self.is_for_local_root || is_own(user);
        let to_entry = |job: &LocalJob<'_>| {
            let user = job.user.map(|name| user_index_by_name[name]);
            let pid = if self.is_for_local_root || is_own(job.user) { job.attributes.pid } else { None };
            let label = if is_visible(job.user) { job.label.to_owned() } else { String::new() };
            (
                JobGroupAttributes { user, pid, ..job.attributes },
                ListedJob { id: job.id, age_seconds: job.age_seconds, label },
            )
        };
        let groups = group_jobs(self.jobs.iter().map(to_entry).collect());

        let to_listed_user = |name: &str| ListedUser {
            tag: user_tag(query, name),
            name: is_visible(Some(name)).then(|| name.to_owned()),
            is_viewer: is_own(Some(name)),
            share_thousandths: self.user_shares.get(name).map_or(0, |share| (share * 1000.0).round() as u32),
        };
        let own_gpus = self.gpu_users.iter().filter(|(user, _)| is_own(Some(user)));
        HostJobs {
            capacity: self.capacity,
            own_gpus: own_gpus.fold(0, |all, (_, mask)| all | mask),
            omitted_jobs,
            users: names.into_iter().map(to_listed_user).collect(),
            groups,
            session_age_seconds: None,
        }
    }
}

/// Groups the jobs that have the same attributes. Only neighbours among a user's waiting jobs are grouped, so that those
/// keep their order.
fn group_jobs(mut jobs: Vec<(JobGroupAttributes, ListedJob)>) -> Vec<(JobGroupAttributes, Vec<ListedJob>)> {
    jobs.sort_by_key(|(attributes, _)| (attributes.user, attributes.is_running.then_some(*attributes)));

    let mut groups: Vec<(JobGroupAttributes, Vec<ListedJob>)> = Vec::new();
    for (attributes, job) in jobs {
        match groups.last_mut() {
            Some((previous, members)) if *previous == attributes => members.push(job),
            _ => groups.push((attributes, vec![job])),
        }
    }
    groups
}

/// Drops the jobs beyond [`SNAPSHOT_JOBS_MAX`] and returns their number. Running jobs are kept first, then the
/// viewer's, then every other user's oldest, second oldest and so on.
fn truncate_jobs(jobs: &mut Vec<LocalJob<'_>>, is_own: impl Fn(Option<&str>) -> bool) -> u32 {
    let excess = jobs.len().saturating_sub(SNAPSHOT_JOBS_MAX);
    if excess > 0 {
        jobs.sort_by_key(|job| Reverse(job.age_seconds));
        let mut counts: BTreeMap<Option<&str>, usize> = BTreeMap::new();
        let mut ranked_jobs: Vec<_> = jobs
            .drain(..)
            .map(|job| {
                let position = counts.entry(job.user).or_default();
                *position += 1;
                ((!job.attributes.is_running, !is_own(job.user), *position), job)
            })
            .collect();

        ranked_jobs.sort_by_key(|(rank, _)| *rank);
        jobs.extend(ranked_jobs.into_iter().take(SNAPSHOT_JOBS_MAX).map(|(_, job)| job));
    }
    u32::try_from(excess).unwrap_or(u32::MAX)
}

fn user_tag(query: u64, name: &str) -> u32 {
    let hash = Sha256::new().chain_update(b"peermon user 1").chain_update(query.to_be_bytes()).chain_update(name);
    let digest = hash.finalize();
    u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]])
}
