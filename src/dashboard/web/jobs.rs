//! The public view of the job list. It is fetched on its own thread, because other hosts may be slow to answer.

use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::{self, Receiver, Sender};
use serde::Serialize;

use super::privacy::anonymize_jobs;
use crate::cli::down_hosts;
use crate::cli::host_query::HostQuery;
use crate::cli::job_list::JobListCache;
use crate::cli::render::jobs::{self, JobJson, JobRow, UserTotals};
use crate::cli::search::Search;
use crate::model::job::JobList;
use crate::model::job_list::JobScope;
use crate::os::threads;

/// How long a request for jobs may delay the server's other requests. It is enough to find that a host is silent.
const FETCH_TIMEOUT: Duration = Duration::from_secs(2);

const FETCH_TIMEOUT_MESSAGE: &str = "the hosts are still sending their jobs; try again";

type FetchResult = Result<Arc<JobList>, String>;

/// The connection to the thread, which has at most one fetch to do.
pub(crate) struct JobSource {
    requests: Sender<()>,
    results: Receiver<FetchResult>,
    is_fetching: bool,
}

impl JobSource {
    /// Starts the thread. Without `show_users`, it removes the names of users and jobs.
    pub fn start(query: HostQuery, show_users: bool) -> std::io::Result<Self> {
        let (requests, request_receiver) = channel::bounded(1);
        let (result_sender, results) = channel::bounded(1);
        let mut cache = JobListCache::new(JobScope::Public);
        threads::spawn_named("jobs", move || {
            for () in request_receiver {
                let list = cache.fetch(&query).map_err(|failure| failure.message);
                let _ = result_sender.send(if show_users { list } else { list.map(anonymize_jobs) });
            }
        })?;
        Ok(Self { requests, results, is_fetching: false })
    }

    /// The body of `/api/v1/jobs`.
    pub(super) fn api_json(&mut self) -> Result<String, String> {
        let list = self.fetch()?;
        Ok(jobs::format_json(&rows(&list), &list))
    }

    /// The data of the dashboard's jobs view. If the filter is invalid, all jobs match and the error is included.
    pub(super) fn dashboard_json(&mut self, search: &Search<'_>) -> Result<String, String> {
        #[derive(Serialize)]
        struct JobsResponse<'a> {
            jobs: Vec<JobJson<'a>>,
            matches: Vec<bool>,
            filter_error: Option<String>,
            /// The totals of the matching jobs.
            users: Vec<UserTotals<'a>>,
            notices: Vec<String>,
        }

        let list = self.fetch()?;
        let rows = rows(&list);
        let (matches, filter_error) = match search.jobs(&list.jobs) {
            Ok(matches) => (matches, None),
            Err(error) => (vec![true; rows.len()], Some(error)),
        };
        let matching_rows: Vec<_> =
            rows.iter().zip(&matches).filter(|(_, is_match)| **is_match).map(|(row, _)| *row).collect();

        let mut notices = down_hosts::job_notices(&list, search.table);
        if list.hides_names && !search.show_users {
            // The first notice is the one about hidden names.
            notices[0] = "this server hides the names of users and jobs (see peermon serve --people)".to_owned();
        }

        let response = JobsResponse {
            jobs: rows.iter().map(JobJson::from).collect(),
            matches,
            filter_error,
            users: jobs::totals_by_user(&matching_rows),
            notices,
        };
        Ok(serde_json::to_string(&response).expect("plain data serialises"))
    }

    /// A fetch that times out continues in the background. A later request gets its result from the cache.
    fn fetch(&mut self) -> FetchResult {
        // Fail at once while that fetch still runs. Once it has ended, `try_recv` discards its late result.
        if self.is_fetching && self.results.try_recv().is_err() {
            return Err(FETCH_TIMEOUT_MESSAGE.to_owned());
        }

        // The thread ends only with the process.
        let _ = self.requests.send(());
        let result = self.results.recv_timeout(FETCH_TIMEOUT);
        self.is_fetching = result.is_err();
        result.unwrap_or_else(|_| Err(FETCH_TIMEOUT_MESSAGE.to_owned()))
    }
}

fn rows(list: &JobList) -> Vec<JobRow<'_>> {
    list.jobs.iter().map(JobRow::from).collect()
}
