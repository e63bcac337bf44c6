//! Finds out which started jobs no longer count towards `--max-running`. The user's queue runs this as
//! `peermon hold ended`.

use super::session::JobSession;
use super::survey::survey;
use crate::cli::args::ClientArgs;
use crate::cli::console::Console;
use crate::cli::exit::Failure;
use crate::model::job::{JobId, JobState};

/// Prints, as a JSON array, those of `ids` that `peermon jobs` would show as ended or lost. As with that command, the
/// ends that hosts report are recorded.
pub(crate) fn run(ids: &[String], client: &ClientArgs, console: &Console) -> Result<(), Failure> {
    let session = JobSession::open(client, console)?;
    let snapshot = session.snapshot_for_jobs(&ids.iter().flat_map(|id| id.parse()).collect());

    let jobs = survey(&session, &snapshot, false).into_iter().map(|job| job.summary);
    let ended: Vec<JobId> =
        jobs.filter(|job| !matches!(job.state, JobState::Waiting | JobState::Running)).map(|job| job.id).collect();
    console.print(&serde_json::to_string(&ended).expect("only ids"))
}
