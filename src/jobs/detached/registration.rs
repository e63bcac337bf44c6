//! Registers the user's queued jobs with the local daemon, which decides whose *turn* it is to look for a host. The
//! queue's background process calls this.
//!
//! A job's *shape* is a hash that is equal for jobs that the same hosts can serve. Such jobs wait behind each other.

use std::collections::BTreeMap;

use super::runner_log::RunnerLog;
use super::submission::SavedDaemonSelector;
use crate::client::notifications::{Subscription, stay_subscribed};
use crate::client::{Client, QueueError};
use crate::config::Environment;
use crate::model::job::{JobId, JobRequest};

/// The jobs that one daemon knows.
#[derive(Default)]
pub(super) struct DaemonRegistration {
    shapes: BTreeMap<JobId, u64>,
    /// Whether the daemon may have lost the jobs, so that all must be sent again.
    pub is_stale: bool,
}

impl DaemonRegistration {
    /// Sends the changes, and returns the jobs whose turn it is. `jobs` holds ids and shapes, oldest first.
    pub fn update(
        &mut self,
        daemon: &SavedDaemonSelector,
        environment: &Environment,
        jobs: &[(JobId, u64)],
        request: impl Fn(JobId) -> JobRequest,
        log: &mut RunnerLog,
    ) -> Vec<JobId> {
        let answer = daemon.selector().and_then(|daemon| {
            let client = Client::connect(&daemon, environment);
            log.check(
                "register the jobs with the daemon",
                client.map_err(QueueError::from).and_then(|mut client| self.send_changes(&mut client, jobs, request)),
            )
        });
        self.is_stale = answer.is_none();

        // Without the daemon's queue, the oldest job of each shape tries. Its launch reports what is wrong.
        answer.unwrap_or_else(|| {
            let oldest_jobs: BTreeMap<_, _> = jobs.iter().rev().map(|(id, shape)| (*shape, *id)).collect();
            oldest_jobs.into_values().collect()
        })
    }

    fn send_changes(
        &mut self,
        client: &mut Client,
        jobs: &[(JobId, u64)],
        request: impl Fn(JobId) -> JobRequest,
    ) -> Result<Vec<JobId>, QueueError> {
        let shapes: BTreeMap<_, _> = jobs.iter().copied().collect();
        let removed_ids: Vec<JobId> = self.shapes.keys().filter(|id| !shapes.contains_key(id)).copied().collect();
        if !removed_ids.is_empty() {
            client.dequeue(&removed_ids)?;
        }

        let changed_jobs = jobs.iter().filter(|(id, shape)| self.is_stale || self.shapes.get(id) != Some(shape));
        let requests: Vec<JobRequest> =
            changed_jobs.map(|(id, shape)| JobRequest { shape: *shape, ..request(*id) }).collect();
        self.shapes = shapes;
        if requests.is_empty() { Ok(client.jobs_allowed_to_claim()?) } else { client.enqueue(&requests) }
    }
}

pub(super) enum QueueNotice {
    TurnsChanged,
    /// There is a new connection, so the daemon may have restarted and lost the jobs.
    Subscribed,
}

pub(super) fn watch_queue(daemon: &SavedDaemonSelector, environment: &Environment, notify: impl Fn(QueueNotice)) {
    let Some(selector) = daemon.selector() else { return };
    let subscribe = || {
        let subscription = Subscription::subscribe_to_queue(&selector, environment)?;
        notify(QueueNotice::Subscribed);
        Ok(subscription)
    };
    stay_subscribed(subscribe, || notify(QueueNotice::TurnsChanged));
}
