//! `peermon cancel`: ends the user's waiting and running jobs.

pub mod args;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::jobs::select::{candidates, select};
use super::jobs::session::{Answer, Place, Session, Snapshot};
use super::jobs::survey::{Job, survey};
use super::jobs::watch::{describe_end, require_record};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::jobs::notices;
use crate::launch::job::control::{Action, Outcome, Subject, host};
use crate::launch::job::records::{End, Progress, SshArgs, StoredJob};
use crate::model::HostName;
use crate::model::job::{JobId, JobState};
use args::CancelArgs;

/// Cancels every job that it can, and fails if there is one that it cannot.
pub fn run(args: &CancelArgs, console: &Console) -> Result<Exit, Failure> {
    let session = Session::open(&args.client, console)?;
    let mut snapshot = session.snapshot(true)?;
    let ssh = SshArgs { login: args.login.clone(), options: args.options.clone(), config: args.config.clone() };
    let mut canceller = Canceller {
        session: &session,
        ssh,
        is_all: args.all,
        pending: BTreeSet::new(),
        cancelled: 0,
        exit: Exit::Success,
    };
    if args.all {
        canceller.select_all(&snapshot);
    }
    for selected in select(&session, &snapshot, &args.jobs, true) {
        match selected {
            Ok(id) => drop(canceller.pending.insert(id)),
            Err(failure) => canceller.fail(&failure),
        }
    }
    snapshot.retain(&canceller.pending);
    // Waiting jobs go first, or they would start in the place of the running ones. Some may have started meanwhile.
    if canceller.cancel_waiting(&snapshot) && !canceller.pending.is_empty() {
        snapshot = session.snapshot_of(&canceller.pending);
    }
    canceller.cancel_remaining(&snapshot);
    session.resume_stalled_jobs();
    match canceller.cancelled {
        0 if args.all && canceller.exit == Exit::Success => console.info("you have no waiting or running jobs"),
        0 => {}
        1 => console.info("cancelled 1 job"),
        count => console.info(format_args!("cancelled {count} jobs")),
    }
    Ok(canceller.exit)
}

struct Canceller<'a> {
    session: &'a Session<'a>,
    /// For jobs without a record.
    ssh: SshArgs,
    is_all: bool,
    /// The jobs that have no result yet.
    pending: BTreeSet<JobId>,
    cancelled: usize,
    /// The code of the first failure.
    exit: Exit,
}

type Requests = BTreeMap<Place, Vec<Subject>>;

impl Canceller<'_> {
    fn fail(&mut self, failure: &Failure) {
        self.session.console.print_failure(failure);
        if self.exit == Exit::Success {
            self.exit = failure.exit;
        }
    }

    fn select_all(&mut self, snapshot: &Snapshot) {
        self.pending.extend(candidates(snapshot).iter().filter(|job| job.is_unfinished).map(|job| job.id));
        self.pending.extend(snapshot.list.jobs.iter().map(|job| job.id));
        for (id, error) in &snapshot.unusable {
            self.session.console.warn(format_args!("skipped the record of job {id}: {error}"));
        }
        for notice in notices(&snapshot.list) {
            self.session.console.warn(notice);
        }
        if let Some(failure) = &snapshot.daemon_error {
            self.fail(&Failure {
                message: format!("cannot find foreground jobs: {}", failure.message),
                ..failure.clone()
            });
        }
    }

    /// Returns whether there was a waiting job.
    fn cancel_waiting(&mut self, snapshot: &Snapshot) -> bool {
        let mut recorded: Vec<&StoredJob> =
            snapshot.stored.iter().filter(|job| job.progress == Progress::Waiting).collect();
        // The newest first, so that no job moves to the front of the queue.
        recorded.sort_by_key(|job| Reverse(job.record.submitted_at));
        let cancel = |StoredJob { record, .. }: &StoredJob| Answer {
            id: record.id,
            place: Place::Here,
            outcome: Ok(host::cancel_before_start(&self.session.store, record)),
        };
        let mut answers: Vec<Answer> = recorded.into_iter().map(cancel).collect();
        let has_record: BTreeSet<JobId> = snapshot.stored.iter().map(|job| job.record.id).collect();
        let mut requests = Requests::new();
        for job in
            snapshot.list.jobs.iter().filter(|job| job.state == JobState::Waiting && !has_record.contains(&job.id))
        {
            self.add_listed_job(job.id, &job.pids, &self.ssh.clone(), snapshot, &mut requests);
        }
        answers.extend(self.session.act(Action::Cancel, requests, snapshot, true));
        let has_answers = !answers.is_empty();
        answers.retain(|answer| answer.outcome != Ok(Outcome::Running));
        self.report(answers);
        has_answers
    }

    fn cancel_remaining(&mut self, snapshot: &Snapshot) {
        let mut requests = Requests::new();
        let mut presumed_lost = Vec::new();
        let jobs = survey(self.session, snapshot, true);
        for job in &jobs {
            let id = job.summary.id;
            match &job.stored {
                _ if !self.pending.contains(&id) => {}
                Some(StoredJob { record, progress: Progress::Started(start) }) => {
                    let subject = Subject { id, owner: Some(start.owner.clone()) };
                    requests.entry(snapshot.owner_place(record, start)).or_default().push(subject);
                    presumed_lost.extend((job.summary.state == JobState::Lost).then_some(job));
                }
                Some(StoredJob { record, progress: Progress::Ended(start, end) }) => {
                    if start.is_some() {
                        self.add_listed_job(id, &job.summary.pids, &record.ssh, snapshot, &mut requests);
                    }
                    if !job.has_processes_or_waits() {
                        self.note_earlier_end(id, end);
                    }
                }
                Some(StoredJob { progress: Progress::Waiting, .. }) | None => {
                    self.add_listed_job(id, &job.summary.pids, &self.ssh.clone(), snapshot, &mut requests);
                }
            }
        }
        let mut answers = self.session.act(Action::Cancel, requests, snapshot, true);
        answers.retain(|answer| !presumed_lost.iter().any(|job| self.give_up_on(job, answer)));
        self.report(answers);
        for id in std::mem::take(&mut self.pending) {
            if snapshot.unusable.iter().any(|(unusable, _)| *unusable == id)
                && let Err(failure) = require_record(snapshot, id, "state")
            {
                self.fail(&failure);
            } else if !self.is_all {
                self.session.console.info(format_args!("job {id} has already ended"));
            }
        }
    }

    /// Records the loss of a job whose host is gone for good. Otherwise the job would stay in the list for ever.
    fn give_up_on(&mut self, job: &Job, answer: &Answer) -> bool {
        let end = End::now(JobState::Lost, None, job.note.clone());
        let is_recorded = answer.id == job.summary.id
            && answer.outcome.as_ref().is_err_and(|error| error.is_unreachable())
            && self.session.store.end(answer.id, &end).is_ok();
        if is_recorded {
            self.note_earlier_end(answer.id, &end);
        }
        is_recorded
    }

    fn note_earlier_end(&mut self, id: JobId, end: &End) {
        self.pending.remove(&id);
        if !self.is_all || end.state == JobState::Lost {
            self.session.console.info(format_args!("already ended: {}", describe_end(id, end)));
        }
    }

    /// Adds a request for each host on which the daemon lists a process of the job.
    fn add_listed_job(
        &mut self,
        id: JobId,
        pids: &[(HostName, u32)],
        ssh: &SshArgs,
        snapshot: &Snapshot,
        requests: &mut Requests,
    ) {
        let trusted_names = self.session.settings.files.ssh.names.as_ref();
        for host in pids.iter().map(|(host, _)| host).collect::<BTreeSet<_>>() {
            let place = if ssh.login.is_none() && snapshot.own_host().is_some_and(|own| own.name == *host) {
                Place::Here
            } else if trusted_names.is_none_or(|names| names.iter().any(|pattern| pattern.matches(host))) {
                Place::Remote { host: host.to_string(), ssh: ssh.clone() }
            } else {
                let message = format!("cannot cancel job {id}: {host} is not listed in [ssh] names");
                self.pending.remove(&id);
                self.fail(&Failure::new(Exit::Refused, message, format_args!("run this on {host}")));
                continue;
            };
            requests.entry(place).or_default().push(Subject { id, owner: None });
        }
    }

    /// A job on several hosts has several answers. Jobs that fail for one reason share a message.
    fn report(&mut self, answers: Vec<Answer>) {
        let mut failures: BTreeMap<(String, String, Exit), Vec<String>> = BTreeMap::new();
        let (mut cancelled, mut stopping, mut failed) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        let unreported = self.pending.clone();
        for Answer { id, place, outcome } in answers {
            self.pending.remove(&id);
            let host = match &place {
                Place::Here => "this host",
                Place::Remote { host, .. } => host.as_str(),
            };
            let failure = match outcome {
                Ok(Outcome::Ended(_) | Outcome::Gone) if !unreported.contains(&id) => continue,
                Ok(Outcome::Ended(end)) if end.state != JobState::Cancelled => {
                    self.note_earlier_end(id, &end);
                    continue;
                }
                Ok(outcome @ (Outcome::Ended(_) | Outcome::Gone | Outcome::Running)) => {
                    cancelled.insert(id);
                    stopping.extend((outcome == Outcome::Running).then_some(id));
                    continue;
                }
                Ok(Outcome::Failed(reason)) => (format!("on {host}: {reason}"), String::new(), Exit::Failed),
                Err(error) => (format!("on {host}: {error}"), error.hint(host), Exit::Network),
            };
            failed.insert(id);
            failures.entry(failure).or_default().push(id.to_string());
        }
        self.cancelled += cancelled.difference(&failed).count();
        for id in stopping {
            self.session.console.info(format_args!("job {id} is still stopping; it is killed after its --grace"));
        }
        for ((reason, hint, exit), ids) in failures {
            self.fail(&Failure::new(exit, format_args!("cannot cancel {} {reason}", ids.join(", ")), hint));
        }
    }
}
