//! Warns when a job command, such as `wait` or `rerun`, skips jobs that have failed or may have. The user could
//! otherwise conclude that all went well.

use super::session::JobSession;
use super::survey::Job;
use crate::jobs::records::RecordError;
use crate::model::job::JobId;
use crate::os::shell;

/// For more jobs, a warning gives the command that lists them.
const LISTED_IDS_MAX: usize = 20;

/// Warns of failures that a reused name leaves out. For example, a job named `train` fails, and the user sees that and
/// submits another `train`. `wait train` then selects only the second, and the first is in an *earlier batch*. `words`
/// are the command's JOB arguments.
pub(super) fn warn_of_earlier_failures(session: &JobSession, ids: &[JobId], words: &[String]) {
    let remedy = match ids.len() {
        0 => return,
        1 => format!("job of an earlier batch; to include it, give its id: {}", ids[0]),
        2..=LISTED_IDS_MAX => format!("jobs of earlier batches; to include them, give their ids: {}", join_ids(ids)),
        _ => {
            let command = format!("peermon jobs --state failed,timeout,lost {}", shell::join(words));
            format!("jobs of earlier batches; to include them, give their ids from: {}", command.trim_end())
        }
    };
    session.console.warn(format_args!("left out {} failed {remedy}", ids.len()));
}

pub fn warn_of_unusable_record(session: &JobSession, id: JobId, error: &RecordError) {
    let remedy = match error {
        RecordError::Damaged { .. } => "; to forget the job, remove that directory",
        RecordError::NewerFormat { .. } => "; upgrade peermon on this host",
        RecordError::Missing | RecordError::Io { .. } => "",
    };
    session.console.warn(format_args!("skipped the record of job {id}: {error}{remedy}"));
}

/// Names the jobs that count as running only because their hosts cannot be asked, and returns their ids.
pub(crate) fn warn_of_unconfirmed_jobs(session: &JobSession, jobs: &[Job]) -> Vec<JobId> {
    let mut ids = Vec::new();
    for job in jobs.iter().filter(|job| job.is_presumed_running) {
        let id = job.summary.id;
        session.console.warn(format_args!("job {id} may be lost: {}", job.note.as_deref().unwrap_or_default()));
        ids.push(id);
    }
    ids
}

pub(crate) fn join_ids(ids: &[JobId]) -> String {
    ids.iter().map(JobId::to_string).collect::<Vec<_>>().join(" ")
}
