//! Keeps trying to cancel jobs whose hosts did not answer `peermon cancel`, in a process that outlives that command.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Stdio;
use std::time::Duration;
use std::{io, thread};

use nix::unistd::setsid;

use super::session::{ActionReply, JobLocation, JobSession, JobSnapshot};
use crate::cli::args::ClientArgs;
use crate::cli::console::Console;
use crate::cli::exit::Failure;
use crate::jobs::control::{Action, Outcome, TargetJob};
use crate::jobs::ignore_error;
use crate::jobs::records::{CancelRequest, JobStore};
use crate::model::job::JobId;
use crate::os::process::{background, executable};
use crate::os::{clock, logind};

/// The pause between attempts grows with the outage.
const RETRY_INTERVAL_MIN: Duration = Duration::from_secs(2);
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// Starts the process for the pending cancellations of `snapshot`, in case a reboot has ended it.
pub(crate) fn resume(session: &JobSession, snapshot: &JobSnapshot) {
    let unfinished = snapshot.stored.iter().filter(|job| snapshot.unfinished_start(job).is_some());
    let ids = unfinished.map(|job| job.record.id);
    start(session, &ids.filter(|id| session.store.cancel_request(*id) == Some(CancelRequest::Pending)).collect());
}

/// Starts a process that cancels these jobs when their hosts answer.
pub(crate) fn start(session: &JobSession, ids: &BTreeSet<JobId>) {
    if !ids.is_empty()
        && let Err(error) = spawn(&session.client_args, ids)
    {
        session.console.warn(format_args!("cannot keep trying to cancel in the background: {error}"));
    }
}

fn spawn(ClientArgs { port, socket }: &ClientArgs, ids: &BTreeSet<JobId>) -> io::Result<()> {
    let mut command = logind::command_surviving_logout(&executable::installed_path()?)
        .ok_or_else(|| io::Error::other("this host ends your processes at logout; run 'loginctl enable-linger'"))?;
    command.args(["hold", "cancel"]).args(ids.iter().map(JobId::to_string));
    command.args(port.map(|port| format!("--port={port}"))).args(socket.iter().map(|path| format!("--socket={path}")));
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    background::set_background_process_env(&mut command).spawn().map(drop)
}

/// `peermon hold cancel`: runs until each job has been reached, has ended, or has had its login refused.
pub(crate) fn run(ids: &[String], client: &ClientArgs, console: &Console) -> Result<(), Failure> {
    background::close_inherited_files();
    let _ = setsid();
    let session = JobSession::open(client, console)?;
    let started = clock::now();

    // `?` skips a job that another process has locked. `ok()` keeps a job that cannot be locked, as on a file system
    // without locks, because delivering a request twice is harmless.
    let lock = |id: JobId| Some((id, session.store.lock_cancel_request(id).transpose()?.ok()));
    let mut locks: BTreeMap<_, _> = ids.iter().flat_map(|id| id.parse()).filter_map(lock).collect();

    while !locks.is_empty() {
        thread::sleep((clock::now().since(started) / 10).clamp(RETRY_INTERVAL_MIN, RETRY_INTERVAL_MAX));
        let snapshot = session.snapshot_for_jobs(&locks.keys().copied().collect());

        let mut requests: BTreeMap<JobLocation, Vec<TargetJob>> = BTreeMap::new();
        for job in &snapshot.stored {
            if let Some(start) = snapshot.unfinished_start(job)
                && session.store.cancel_request(job.record.id) != Some(CancelRequest::Refused)
            {
                let target = TargetJob::started(job.record.id, &start.owner);
                requests.entry(snapshot.owner_process_location(&job.record, start)).or_default().push(target);
            }
        }

        let replies = session.perform_job_action(Action::Cancel, requests, &snapshot, false);
        let mut remaining = jobs_to_retry(&session.store, &replies);
        // The home directory may be unreadable for a while.
        remaining.extend(snapshot.unusable_records.iter().map(|(id, _)| *id));
        locks.retain(|id, _| remaining.contains(id));
    }
    Ok(())
}

/// Returns the jobs whose cancellation has failed and should be repeated. A refused login is noted in the job's record
/// instead, because repeating it could lock the account.
pub(crate) fn jobs_to_retry<'a>(
    store: &JobStore,
    replies: impl IntoIterator<Item = &'a ActionReply>,
) -> BTreeSet<JobId> {
    let mut ids = BTreeSet::new();
    for ActionReply { id, outcome, .. } in replies {
        match outcome {
            Err(error) if error.is_refusal() => {
                ignore_error("record the refused login", store.set_cancel_request(*id, CancelRequest::Refused));
            }
            Err(_) | Ok(Outcome::Failed(_)) => {
                ids.insert(*id);
            }
            Ok(Outcome::Running | Outcome::Ended(_) | Outcome::Gone) => {}
        }
    }
    ids
}
