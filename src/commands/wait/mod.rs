//! `peermon wait`: waits for detached jobs and returns their status.

pub mod args;

use std::{process, thread};

use super::jobs::select::select;
use super::jobs::session::Session;
use super::jobs::watch::{POLL_INTERVAL, Watcher, describe_end, require_record};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::config::values::WaitTime;
use crate::launch::job::records::{End, Progress};
use crate::launch::ssh::command::EXIT_SSH_FAILED;
use crate::model::job::{JobId, JobState};
use crate::os::clock;
use args::WaitArgs;

/// As with timeout(1).
const EXIT_TIMED_OUT: i32 = 124;

/// The status of a command that SIGTERM ended.
const EXIT_TERMINATED: i32 = 128 + 15;

/// Exits with the status of the jobs. Returns only if peermon itself fails.
pub fn run(args: &WaitArgs, console: &Console) -> Result<Exit, Failure> {
    process::exit(wait(args, console).map_err(Failure::with_wrapper_exit_code)?)
}

fn wait(args: &WaitArgs, console: &Console) -> Result<i32, Failure> {
    let started = clock::now();
    let session = Session::open(&args.client, console)?;
    session.resume_stalled_jobs();
    let ids = select_detached_jobs(&session, &args.jobs)?;
    let mut watcher = Watcher::new(&session, ids.iter().copied());
    let mut status = 0;
    for id in ids {
        let end = loop {
            let state = match watcher.progress(id)? {
                Progress::Ended(_, end) => break end,
                Progress::Waiting => "has not started",
                Progress::Started(_) => "has not ended",
            };
            if let Some(WaitTime(timeout)) = args.timeout
                && clock::now().since(started) >= timeout
            {
                console.info(format_args!("timed out after {timeout:?}; job {id} {state}"));
                return Ok(EXIT_TIMED_OUT);
            }
            thread::sleep(POLL_INTERVAL);
        };
        if end.state != JobState::Done {
            console.info(describe_end(id, &end));
        }
        if status == 0 {
            status = exit_code(&end);
        }
    }
    Ok(status)
}

fn select_detached_jobs(session: &Session, words: &[String]) -> Result<Vec<JobId>, Failure> {
    let snapshot = session.snapshot(true)?;
    let ids = select(session, &snapshot, words, false).into_iter();
    ids.map(|id| Ok(require_record(&snapshot, id?, "exit status")?.id)).collect()
}

/// Only a job that is done gives 0, even if a stopped command exited with 0.
fn exit_code(end: &End) -> i32 {
    let own_code = end.exit_code.filter(|code| (1..=255).contains(code));
    match end.state {
        JobState::Done => 0,
        JobState::Timeout => EXIT_TIMED_OUT,
        JobState::Cancelled => own_code.unwrap_or(EXIT_TERMINATED),
        JobState::Lost => EXIT_SSH_FAILED,
        JobState::Failed | JobState::Waiting | JobState::Running | JobState::Stalled => {
            own_code.unwrap_or(Exit::WrapperFailed as i32)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_done_job_exits_with_zero() {
        for (state, own_code, expected) in [
            (JobState::Done, Some(0), 0),
            (JobState::Failed, Some(3), 3),
            (JobState::Failed, Some(256), 125),
            (JobState::Failed, None, 125),
            (JobState::Cancelled, Some(137), 137),
            (JobState::Cancelled, Some(0), 143),
            (JobState::Timeout, Some(0), 124),
            (JobState::Lost, None, 255),
        ] {
            assert_eq!(exit_code(&End::now(state, own_code, None)), expected, "{state:?}, {own_code:?}");
        }
    }
}
