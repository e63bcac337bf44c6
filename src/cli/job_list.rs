//! Fetches the job list for views that refresh, and adds the user's own name to the GPUs that they use.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::console::Console;
use super::exit::{Exit, Failure};
use super::host_query::HostQuery;
use crate::client::HostTable;
use crate::facts::Gpus;
use crate::model::job::JobList;
use crate::model::job_list::JobScope;
use crate::os::process::{privileges, processes};

/// Each listing asks every host, so a result is reused for this long, and longer for each job in it.
const CACHE_TTL: Duration = Duration::from_secs(2);
const CACHE_TTL_PER_JOB: Duration = Duration::from_micros(500);

/// The latest job list, or the failure to fetch it.
#[derive(Debug)]
pub(crate) struct JobListCache {
    scope: JobScope,
    entry: Option<(Instant, Result<Arc<JobList>, Failure>)>,
}

impl JobListCache {
    pub fn new(scope: JobScope) -> Self {
        Self { scope, entry: None }
    }

    /// Asks the daemon unless the latest result is still current.
    pub fn fetch(&mut self, query: &HostQuery) -> Result<Arc<JobList>, Failure> {
        self.entry.take_if(|(expires_at, _)| *expires_at <= Instant::now());
        let fetch = || {
            let answer = query.settings.request(&query.daemon, |client| client.list_jobs(self.scope));
            let list = answer.map(|answer| Arc::new(answer.reply));
            let job_count = list.as_ref().map_or(0, |list| u32::try_from(list.jobs.len()).unwrap_or(u32::MAX));
            (Instant::now() + CACHE_TTL + CACHE_TTL_PER_JOB * job_count, list)
        };
        self.entry.get_or_insert_with(fetch).1.clone()
    }
}

/// The GPUs that this user has reserved or uses. Hosts that do not share names report them only on request.
#[derive(Debug)]
pub(crate) struct OwnGpuCache(JobListCache);

impl OwnGpuCache {
    pub fn new() -> Self {
        Self(JobListCache::new(JobScope::OwnGpus))
    }

    /// For a command that prints `table` once, which is still useful without the name.
    pub fn annotate_own_gpus_or_warn(query: &HostQuery, table: &mut HostTable, console: &Console) {
        if let Err(failure) = Self::new().annotate_own_gpus(query, table) {
            console.warn(format_args!("cannot find out which GPUs are yours: {}", failure.message));
        }
    }

    /// Adds the user's name to those GPUs in `table`.
    pub fn annotate_own_gpus(&mut self, query: &HostQuery, table: &mut HostTable) -> Result<(), Failure> {
        if !table.hosts.iter().any(Gpus::has_unidentified_user) {
            return Ok(());
        }

        let list = match self.0.fetch(query) {
            // The daemon may be busy, and the table is useful without the name.
            Err(failure) if failure.exit == Exit::Refused => return Ok(()),
            list => list?,
        };

        let name = processes::user_name(privileges::current_uid());
        for host in &mut table.hosts {
            if let Some((_, slots)) = list.own_gpus.iter().find(|(name, _)| *name == host.name) {
                Gpus::attribute_gpus_to_user(host, *slots, &name);
            }
        }
        Ok(())
    }
}
