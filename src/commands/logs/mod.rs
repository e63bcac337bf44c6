//! `peermon logs`: prints the output of a detached job.

pub mod args;

use std::{fs, io, slice, thread};

use super::jobs::deferred_cancel;
use super::jobs::select::select;
use super::jobs::session::{JobLocation, JobSession, JobSnapshot};
use super::jobs::survey::survey;
use super::jobs::watch::{JobWatcher, POLL_INTERVAL, describe_job_end, describe_job_state, require_record};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::launch::job::control::log;
use crate::launch::job::control::remote::{RemoteError, RemoteHost};
use crate::launch::job::records::{JobProgress, JobRecord, StartRecord};
use crate::model::job::JobState;
use args::LogsArgs;

/// Prints the log, from a shared file system or over ssh.
pub fn run(args: &LogsArgs, console: &Console) -> Result<Exit, Failure> {
    let session = JobSession::open(&args.client, console)?;
    session.resume_stalled_jobs();
    let mut snapshot = session.snapshot(true)?;
    deferred_cancel::resume(&session, &snapshot);
    let id = select(&session, &snapshot, slice::from_ref(&args.job), true).remove(0)?;
    snapshot.retain_jobs(&[id].into());
    let record = require_record(&snapshot, id, "output")?;
    let mut watcher = JobWatcher::new(&session, [id]);
    let mut progress = snapshot.stored[0].progress.clone();
    if progress == JobProgress::Waiting {
        for job in survey(&session, &snapshot, false) {
            let reason = job.note.or(job.summary.reason.map(|reason| reason.to_string()));
            console.info(describe_job_state(id, job.summary.state, None, reason.as_deref()));
        }
    }
    let start = loop {
        match progress {
            JobProgress::Started(start) | JobProgress::Ended(Some(start), _) => break start,
            JobProgress::Ended(None, end) => {
                return Err(Failure::new(Exit::Failed, format_args!("no output: {}", describe_job_end(id, &end)), ""));
            }
            JobProgress::Waiting if !args.follow => return Ok(Exit::Success),
            JobProgress::Waiting => thread::sleep(POLL_INTERVAL),
        }
        progress = watcher.progress(id)?;
    };
    let job_log = JobLog { session: &session, snapshot: &snapshot, record, start: &start };
    let is_output_open = job_log.print(args.follow.then_some(&mut watcher))?;
    if args.follow
        && is_output_open
        && let JobProgress::Ended(_, end) = JobWatcher::new(&session, [id]).progress(id)?
        && end.state != JobState::Done
    {
        console.info(describe_job_end(id, &end));
    }
    Ok(Exit::Success)
}

struct JobLog<'a> {
    session: &'a JobSession<'a>,
    snapshot: &'a JobSnapshot,
    record: &'a JobRecord,
    start: &'a StartRecord,
}

impl JobLog<'_> {
    /// Follows the log if there is a `watcher`. Returns false if the reader has closed the output.
    fn print(&self, watcher: Option<&mut JobWatcher>) -> Result<bool, Failure> {
        let JobLocation::Remote { host, ssh } = self.snapshot.owner_process_location(self.record, self.start) else {
            return self.print_local_file(watcher);
        };
        let path = &self.record.log;
        let has_local_file = fs::metadata(path).is_ok_and(|file| file.is_file() && file.len() > 0);
        // Under a name without the id, this host may have an unrelated file, as in /tmp.
        if has_local_file && path.to_string_lossy().contains(&self.record.id.to_string()) {
            return self.print_local_file(watcher);
        }
        let remote =
            RemoteHost::new(&self.session.settings, &self.session.daemon, &host, self.snapshot.host(&host), &ssh, true);
        match remote.print_log(path, watcher.is_some().then(|| self.start.owner.clone())) {
            Ok(()) => Ok(true),
            Err(RemoteError::OutputClosed) => Ok(false),
            Err(error @ RemoteError::Login { .. }) if has_local_file => {
                self.session.console.warn(format_args!("{host}: {error}; reading {} on this host", path.display()));
                self.print_local_file(watcher)
            }
            Err(error) => {
                let exit = if matches!(error, RemoteError::Login { .. }) { Exit::Network } else { Exit::Failed };
                Err(Failure::new(exit, format_args!("cannot get the log from {host}: {error}"), error.hint(&host)))
            }
        }
    }

    fn print_local_file(&self, mut watcher: Option<&mut JobWatcher>) -> Result<bool, Failure> {
        // The caller's next look at the record reports an error.
        let is_job_running = || {
            watcher
                .as_mut()
                .is_some_and(|watcher| matches!(watcher.progress(self.record.id), Ok(JobProgress::Started(_))))
        };
        match log::copy_and_follow(&self.record.log, &mut io::stdout(), is_job_running) {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
            Err(error) if error.raw_os_error().is_some() => {
                Err(Failure::new(Exit::Failed, format_args!("cannot copy {}: {error}", self.record.log.display()), ""))
            }
            Err(error) => Err(Failure::new(Exit::Failed, error, "")),
        }
    }
}
