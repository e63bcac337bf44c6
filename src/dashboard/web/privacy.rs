//! What a server hides unless it may show users. Names are removed as soon as the data arrives, so that no route or
//! filter can reveal them.
//!
//! The number of users and console use stay in the table, because they affect the ranking. Routes and filters omit
//! those [fields](UserPresence::FIELDS).

use std::sync::Arc;

use crate::facts::{Consumers, Drain, Gpus, UserPresence};
use crate::model::HostView;
use crate::model::job::JobList;

/// Removes the names of all users and their programs.
pub(super) fn anonymize_host(host: &mut HostView) {
    UserPresence::anonymize(host);
    Consumers::anonymize(host);
    Gpus::anonymize(host);
    Drain::anonymize(host);
}

/// Removes the names of all jobs and their users.
pub(super) fn anonymize_jobs(list: Arc<JobList>) -> Arc<JobList> {
    let mut list = Arc::unwrap_or_clone(list);
    list.hides_names = !list.jobs.is_empty();
    for job in &mut list.jobs {
        job.user = None;
        job.label = None;
    }
    Arc::new(list)
}
