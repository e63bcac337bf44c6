//! The conditions of `--retries`, `--max-running` and `--first`, which only a queue can apply.

use super::args::RunArgs;
use crate::cli::exit::{Exit, Failure};
use crate::config::values::WaitTime;
use crate::facts::SchedulingPolicy;
use crate::launch::launcher::Launcher;

/// Set in a job with `--retries` to the number of its attempt.
pub(super) const ATTEMPT_VAR: &str = "PEERMON_JOB_ATTEMPT";

/// Fails if the job has `--first`, and this host's daemon would ignore that. A daemon that does not answer is reported
/// when the job looks for a host.
pub(super) fn check_first(args: &RunArgs, launcher: &Launcher<'_>) -> Result<(), Failure> {
    if args.first
        && let Ok(reply) = launcher.query().fetch_host_table()
        && reply.table.own_host().is_some_and(|host| !SchedulingPolicy::orders_first_jobs(host))
    {
        let hint = "upgrade and restart the daemon, or omit --first";
        return Err(Failure::new(Exit::Failed, "--first needs a daemon of version 4.1.0 or later on this host", hint));
    }
    Ok(())
}

/// Fails if the job has `--retries` or `--max-running`, and could not use it.
pub(super) fn check(args: &RunArgs, launcher: &Launcher<'_>) -> Result<(), Failure> {
    let option = match (args.retries, args.max_running) {
        (Some(1..), _) => "--retries",
        (_, Some(_)) => "--max-running",
        (_, None) => return Ok(()),
    };

    if launcher.query().settings.files.ssh.keep_environment == Some(false) {
        let message =
            format!("{option} needs a saved copy of the job's environment, but ssh.keep_environment is false");
        return Err(Failure::new(Exit::Usage, message, format_args!("change that setting, or omit {option}")));
    }
    if args.no_wait || args.wait.flatten().is_some_and(|WaitTime(limit)| limit.is_zero()) {
        let message = format!("{option} needs a job that may wait in the queue");
        return Err(Failure::new(
            Exit::Usage,
            message,
            "to limit the wait of each attempt, use for example --wait 10m",
        ));
    }
    Ok(())
}
