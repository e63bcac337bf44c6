//! The conditions of `run --retries`.

use super::args::RunArgs;
use crate::cli::exit::{Exit, Failure};
use crate::config::values::WaitTime;
use crate::jobs::records::Attempt;
use crate::launch::launcher::Launcher;

/// Set in a job with `--retries` to the number of its attempt.
pub(super) const ATTEMPT_VAR: &str = "PEERMON_JOB_ATTEMPT";

/// Returns `None` without `--retries`, and fails if no retry could work.
pub(super) fn first_attempt(args: &RunArgs, launcher: &Launcher<'_>) -> Result<Option<Attempt>, Failure> {
    let Some(retries) = args.retries else { return Ok(None) };
    if retries > 0 && launcher.query().settings.files.ssh.keep_environment == Some(false) {
        let message = "--retries needs a saved copy of the job's environment, but ssh.keep_environment is false";
        return Err(Failure::new(Exit::Usage, message, "change that setting, or omit --retries"));
    }
    if retries > 0 && (args.no_wait || args.wait.flatten().is_some_and(|WaitTime(limit)| limit.is_zero())) {
        let message = "--retries needs a job that may wait in the queue";
        return Err(Failure::new(
            Exit::Usage,
            message,
            "to limit the wait of each attempt, use for example --wait 10m",
        ));
    }
    Ok(Some(Attempt { number: 1, retries }))
}
