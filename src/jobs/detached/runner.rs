//! The *runner*: the background process that starts a user's detached jobs from this host, after the submitting
//! commands have exited. A submission starts it, and it exits when no job is left to start or retry.
//!
//! Each pass reads the queue and asks the daemon whose turn it is. The [`Dispatcher`] decides what to do, and the
//! runner does it. Chiefly it starts *launch* processes, each of which finds a host for one job. [`WaitState`] lists
//! the states of a job. See `docs/internals/dispatch.md`.
//!
//! There is no lock. Of two runners, the later one to register stays. The job records keep both from starting the same
//! job.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, ErrorKind, Read, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{mem, thread};

use crossbeam::channel::{Sender, unbounded};
use nix::sys::signal::Signal;
use nix::unistd::setsid;
use signal_hook::iterator::Signals;

use super::confirmation::Requests;
use super::launch_process::LaunchProcess;
use super::logins::{LoginHistory, Refusals};
use super::queue::{DelayedJobs, Queue, QueueListing, RELAUNCH_SIGNAL, WAKE_SIGNAL};
use super::registration::{self, DaemonRegistration, QueueNotice};
use super::retries::{self, Retries};
use super::runner_log::RunnerLog;
use super::started_jobs::StartedJobs;
use super::submission::{SavedDaemonSelector, age, request_with_current_age};
use super::survey::{self, Subject, Survey};
use super::{Cancellation, Submission, story};
use crate::cli::exit::{Exit, Failure};
use crate::config::Environment;
use crate::jobs::caller::status::io_error_mapper;
use crate::jobs::control::administrator;
use crate::jobs::kerberos;
use crate::jobs::records::{
    ChangedLimits, EndRecord, HostProcess, JobLimit, JobProgress, JobStore, RecordError, local_hostname,
};
use crate::model::Timestamp;
use crate::model::job::{JobId, JobRequest, JobState};
use crate::os::process::{background, executable};
use crate::os::{clock, logind, threads};
use crate::scheduler::dispatch::backoff::Backoff;
use crate::scheduler::dispatch::delays::Obstacle;
use crate::scheduler::dispatch::limits::counted_name;
use crate::scheduler::dispatch::queue::{
    Action, Decision, DelayedGroup, Dispatcher, Event, FailReason, LaunchResult, QueuedJob, WaitState,
};

/// The longest sleep. Commands on other hosts cannot wake the runner.
const POLL_INTERVAL: Duration = Duration::from_secs(3);

/// The longest sleep while a job is held. The end of a running job does not wake the runner.
const HELD_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The longest sleep while `peermon limit` waits for an earlier runner's launch to end.
const ORPHAN_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Collects the wake-ups of a burst, because each pass reads the whole queue.
const SCAN_INTERVAL_MIN: Duration = Duration::from_millis(20);

/// While jobs are being submitted, the interval grows with the queue, so that the passes take a constant share of a CPU.
const SCAN_INTERVAL_PER_JOB: Duration = Duration::from_micros(50);

/// How often in a row a runner queues stalled jobs again. They then wait for their user.
const STALLED_RETRIES_MAX: u32 = 2;

/// What a new runner prints once it has registered itself.
const READY_MESSAGE: &str = "ready";

/// Makes the runner read the queue, and starts one if there is none.
pub(super) fn wake_or_start_runner(store: &JobStore, queue: &Queue) -> Result<(), Failure> {
    if queue.wake_runner() {
        return Ok(());
    }

    let to_failure = io_error_mapper("start the process that launches waiting jobs");
    // Forget the refused logins if their retry is due, so that the new runner tries those hosts again.
    LoginHistory::for_queue(queue).expire_refusals(false);

    let mut command = command_surviving_logout(&executable::installed_path().map_err(&to_failure)?)?;
    let (mut reader, writer) = io::pipe().map_err(&to_failure)?;
    command.args(["hold", "runner"]).arg(store.path()).current_dir("/");
    command.stdin(Stdio::null()).stdout(writer.try_clone().map_err(&to_failure)?).stderr(writer);
    background::set_background_process_env(&mut command).spawn().map_err(&to_failure)?;
    drop(command);

    let mut reply = String::new();
    reader.read_to_string(&mut reply).map_err(&to_failure)?;
    match reply.trim() {
        reply if reply.ends_with(READY_MESSAGE) => Ok(()),
        "" => Err(to_failure(io::Error::other("it was killed"))),
        reply => Err(to_failure(io::Error::other(reply))),
    }
}

/// A command that runs `program` on this host beyond the user's logout.
pub(super) fn command_surviving_logout(program: &Path) -> Result<Command, Failure> {
    logind::command_surviving_logout(program).ok_or_else(|| {
        let message = "this host ends your processes at logout (KillUserProcesses), so the job cannot be detached";
        Failure::new(Exit::Failed, message, "run 'loginctl enable-linger', then try again")
    })
}

/// Runs until the queue is empty and no retry is possible, or another runner has taken it over.
pub(crate) fn run(store: JobStore) -> io::Result<()> {
    background::close_inherited_files();
    setsid()?;
    let (sender, events) = unbounded();
    let mut signals = Signals::new([WAKE_SIGNAL as i32, RELAUNCH_SIGNAL as i32, Signal::SIGCHLD as i32])?;
    let signal_sender = sender.clone();
    let signal_to_event = |signal| if signal == RELAUNCH_SIGNAL as i32 { Notice::Relaunch } else { Notice::Wake };
    threads::spawn(move || signals.forever().map(signal_to_event).try_for_each(|event| signal_sender.send(event)));

    let queue = Queue::of_host(&store, &local_hostname());
    let mut runner = Runner {
        log: RunnerLog::of_queue(&queue),
        retries: Retries::new(&store),
        started_jobs: StartedJobs::new(&store),
        survey: Survey::new(&store, &queue),
        queue,
        store,
        process: HostProcess::this_process()?,
        environment: Environment::of_process(),
        jobs: BTreeMap::new(),
        registrations: BTreeMap::new(),
        launches: BTreeMap::new(),
        dispatcher: Dispatcher::default(),
        limits: ChangedLimits::default(),
        unwritten_ends: BTreeMap::new(),
        next_refusal_check: clock::now().after(Backoff::REFUSED_LOGIN.pause(1)),
        stalled_retry_count: 0,
        published_reasons: Publication::Outdated,
        children_to_reap: Vec::new(),
        sender,
    };
    runner.log.check("keep the Kerberos ticket", kerberos::keep_own_ticket());
    if !runner.queue.has_runner() {
        runner.queue.set_runner(&runner.process)?;
    }
    // The submitter may have been killed.
    let _ = writeln!(io::stdout(), "{READY_MESSAGE}");
    background::redirect_standard_streams(None, None)?;
    runner.log.add(format_args!("runner {} started", runner.process.pid));

    loop {
        let known_job_count = runner.jobs.len();
        let timeout = match runner.update() {
            Ok(NextStep::Sleep(timeout)) => timeout,
            Ok(NextStep::Exit) => return Ok(()),
            // The queue has been removed.
            Err(error) if error.kind() == ErrorKind::NotFound => return Err(error),
            // The home directory may be back later.
            Err(error) => {
                runner.log.add(format_args!("cannot use the queue: {error}"));
                POLL_INTERVAL
            }
        };
        runner.log.flush();

        let is_growing = runner.jobs.len() > known_job_count;
        let interval = if is_growing { SCAN_INTERVAL_PER_JOB * known_job_count as u32 } else { Duration::ZERO };
        thread::sleep(interval.max(SCAN_INTERVAL_MIN));
        for event in events.recv_timeout(timeout).into_iter().chain(events.try_iter()) {
            match event {
                Notice::Wake => {}
                Notice::Relaunch => runner.handle(Event::CredentialsChanged),
                Notice::Subscribed(daemon) => runner.registrations.entry(daemon).or_default().is_stale = true,
            }
        }
    }
}

/// What wakes the runner.
enum Notice {
    Wake,
    /// Refused logins may work now, so the launches must start over.
    Relaunch,
    /// The daemon may have restarted.
    Subscribed(SavedDaemonSelector),
}

struct Runner {
    store: JobStore,
    queue: Queue,
    process: HostProcess,
    environment: Environment,
    jobs: BTreeMap<JobId, WaitingJob>,
    registrations: BTreeMap<SavedDaemonSelector, DaemonRegistration>,
    launches: BTreeMap<JobId, LaunchProcess>,
    dispatcher: Dispatcher,
    limits: ChangedLimits,
    retries: Retries,
    started_jobs: StartedJobs,
    survey: Survey,
    /// The ends that could not be recorded. Their jobs stay in the queue, and each pass tries again.
    unwritten_ends: BTreeMap<JobId, EndRecord>,
    next_refusal_check: Timestamp,
    /// How often stalled jobs have been queued again since a job last started.
    stalled_retry_count: u32,
    log: RunnerLog,
    published_reasons: Publication,
    /// Launch processes that are ending, or that coordinate a running job.
    children_to_reap: Vec<(JobId, Child)>,
    sender: Sender<Notice>,
}

struct WaitingJob {
    request: JobRequest,
    submitted: SystemTime,
    daemon: SavedDaemonSelector,
    submitted_limit: JobLimit,
}

/// What follows a pass.
enum NextStep {
    /// For at most this long.
    Sleep(Duration),
    Exit,
}

#[derive(PartialEq, Eq)]
enum Role {
    Active,
    /// Another runner has taken over the queue.
    Replaced,
}

#[derive(PartialEq, Eq)]
enum QueueContents {
    /// Stalled jobs do not count.
    Empty,
    Jobs,
}

/// What the queue's file of reasons says.
#[derive(PartialEq, Eq)]
enum Publication {
    /// This runner has not written it, or its last attempt has failed.
    Outdated,
    Current {
        delayed: Vec<DelayedGroup>,
        held_by_limit: BTreeMap<u32, BTreeSet<JobId>>,
    },
}

/// Why a job in the queue cannot be loaded.
enum LoadError {
    /// The file system may work again later.
    Temporary(String),
    /// The user or a newer peermon may be able to continue it.
    Unusable(String),
    Damaged(String),
}

impl Runner {
    /// Makes one pass over the queue.
    fn update(&mut self) -> io::Result<NextStep> {
        if self.claim_queue()? == Role::Replaced {
            return Ok(NextStep::Exit);
        }
        let requests = Requests::find(&self.queue);
        Cancellation::apply_announced(&self.store);
        for id in administrator::cancelled_jobs() {
            if self.jobs.contains_key(&id) {
                self.log.add(format_args!("{id} cancelled by the administrator"));
                self.end_waiting_job(id, &administrator::cancelled_end(id));
            }
        }
        self.reap_launch_processes();
        self.handle(Event::TimePassed);
        self.expire_refusals();
        self.receive_survey();
        let result = self.retries.update(|id| self.jobs.contains_key(&id), &mut self.log);
        self.log.check("watch the jobs that have retries", result);

        self.read_limits()?;
        let is_finished = self.read_queue()? == QueueContents::Empty
            && !retries::is_any_possible(&self.store)?
            && self.stalled_jobs_to_retry().is_empty();
        self.count_running_jobs()?;
        self.start_due_survey();
        self.publish_reasons();
        if !self.stopping_jobs().iter().any(|id| self.dispatcher.is_held(*id)) {
            requests.confirm();
        }
        if is_finished {
            return self.leave_queue();
        }

        let turns = self.register_jobs();
        self.handle(Event::Turns(turns));

        let longest = if requests.must_poll() {
            ORPHAN_POLL_INTERVAL
        } else if self.jobs_awaiting_an_end().next().is_some() {
            HELD_POLL_INTERVAL
        } else {
            POLL_INTERVAL
        };
        Ok(NextStep::Sleep(self.dispatcher.time_until_next_check(clock::now()).unwrap_or(longest).min(longest)))
    }

    /// Registers this runner, unless another one is alive, which is then woken.
    fn claim_queue(&self) -> io::Result<Role> {
        match self.queue.runner() {
            Some(runner) if runner == self.process => Ok(Role::Active),
            Some(runner) if runner.signal(WAKE_SIGNAL) => Ok(Role::Replaced),
            _ => self.queue.set_runner(&self.process).map(|()| Role::Active),
        }
    }

    /// Unregisters, and then reads the queue again: a submitter that still saw this runner has saved its job by then.
    fn leave_queue(&mut self) -> io::Result<NextStep> {
        self.log.add("no job is waiting");
        self.log.flush();
        self.queue.clear_runner();
        if self.read_queue()? == QueueContents::Empty && !retries::is_any_possible(&self.store)? {
            self.store.prune();
            return Ok(NextStep::Exit);
        }
        self.update()
    }

    /// Each held job, and its limit.
    fn held_jobs(&self) -> impl Iterator<Item = (JobId, u32)> {
        self.dispatcher.states().iter().filter_map(|(id, state)| match state {
            WaitState::Held { limit } => Some((*id, *limit)),
            WaitState::Admitted | WaitState::Delayed | WaitState::Stalled => None,
        })
    }

    /// The held jobs that are not paused, and so can start when a running job ends.
    fn jobs_awaiting_an_end(&self) -> impl Iterator<Item = JobId> {
        self.held_jobs().filter(|(_, limit)| *limit > 0).map(|(id, _)| id)
    }

    /// The jobs whose launch was stopped, and had not ended when this pass began.
    fn stopping_jobs(&self) -> BTreeSet<JobId> {
        self.children_to_reap.iter().map(|(id, _)| *id).collect()
    }

    fn stalled_jobs(&self) -> BTreeSet<JobId> {
        let stalled = self.dispatcher.states().iter().filter(|(_, state)| **state == WaitState::Stalled);
        stalled.map(|(id, _)| *id).collect()
    }

    /// Tells the dispatcher which limits have changed. While they cannot be read, no further job is launched, because
    /// it may be paused.
    fn read_limits(&mut self) -> io::Result<()> {
        let limits = self.store.changed_limits(&local_hostname()).map_err(io::Error::other)?;
        if limits == self.limits {
            return Ok(());
        }

        self.log.add("the user has changed limits");
        let to_event =
            |(id, job): (&JobId, &WaitingJob)| Event::LimitChanged(*id, limits.current(&job.submitted_limit));
        let events: Vec<Event> = self.jobs.iter().map(to_event).collect();
        events.into_iter().for_each(|event| self.handle(event));
        self.limits = limits;
        Ok(())
    }

    fn count_running_jobs(&mut self) -> io::Result<()> {
        if !self.dispatcher.has_limited_jobs() {
            return Ok(());
        }

        self.started_jobs.forget_ended();
        // Further running jobs could only hold more, so the slow search for them is skipped if all are held.
        if !self.dispatcher.would_hold_all(&self.started_jobs.count()) {
            self.started_jobs.search(|id| self.jobs.contains_key(&id))?;
        }
        self.handle(Event::Counted { running: self.started_jobs.count(), stopping: self.stopping_jobs() });
        Ok(())
    }

    /// Asks about the attempts that may be retried, and the running jobs for which held ones wait.
    fn start_due_survey(&mut self) {
        let held_jobs = self.jobs_awaiting_an_end().map(|id| &self.jobs[&id]);
        let held_by_name: BTreeMap<&str, &WaitingJob> =
            held_jobs.map(|job| (counted_name(&job.request.label), job)).collect();
        let awaited_jobs = self.started_jobs.iter().filter_map(|(&id, started)| {
            let held = held_by_name.get(counted_name(&started.name))?;
            let not_before = started.found_at.after(survey::INTERVAL_MIN);
            Some(Subject { id, daemon: &held.daemon, environment_of: held.request.id, not_before })
        });

        let subjects = self.retries.survey_subjects().chain(awaited_jobs).collect();
        self.log.check("ask whether running jobs have ended", self.survey.start_if_due(subjects));
    }

    fn receive_survey(&mut self) {
        if let Some(Some(result)) = self.log.check("ask whether running jobs have ended", self.survey.take_result()) {
            self.started_jobs.record_survey(&result);
            self.retries.record_survey(&result.report);
        }
    }

    fn handle(&mut self, event: Event) {
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            for action in self.dispatcher.handle_event(clock::now(), event) {
                events.extend(self.perform(action));
            }
        }
    }

    /// Returns the event that follows if a launch cannot be started.
    fn perform(&mut self, Action { job: id, decision }: Action) -> Option<Event> {
        self.log.add(format_args!("{id} {decision}"));
        match &decision {
            Decision::Launch | Decision::Check => {
                let result = self.start_launch_process(id, &decision);
                return result.err().map(|result| Event::LaunchEnded(id, result));
            }
            Decision::Stop(_) => {
                self.children_to_reap.extend(self.launches.remove(&id).map(|launch| (id, launch.stop())))
            }
            Decision::Delay { .. } | Decision::Release => story::record(&self.store, id, &decision),
            Decision::Fail(reason) => self.fail_job(id, reason),
        }
        None
    }

    fn start_launch_process(&mut self, id: JobId, decision: &Decision) -> Result<(), LaunchResult> {
        let mut submission = self.queue.read(id).map_err(|error| {
            let message = self.describe_unreadable_job(id, &error);
            if is_damage(&error) {
                return LaunchResult::Damaged(message);
            }
            // The job has just been cancelled, which the next pass notices.
            if error.kind() == ErrorKind::NotFound {
                return LaunchResult::Crashed(Obstacle::new(message));
            }
            LaunchResult::Blocked(Obstacle { concerns_only_this_job: true, ..Obstacle::new(message) })
        })?;
        submission.is_check = *decision == Decision::Check;

        // An earlier launch of this job may have left a list.
        self.log.check("remove a list of avoided hosts", self.queue.set_skipped_hosts(id, &[]));
        let launch = LaunchProcess::spawn(&self.store, &self.queue, submission)
            .map_err(|error| LaunchResult::Blocked(Obstacle::new(format!("cannot launch it: {error}"))))?;
        self.launches.insert(id, launch);
        Ok(())
    }

    fn describe_unreadable_job(&self, id: JobId, error: &io::Error) -> String {
        let problem = if is_damage(error) { " is damaged".to_owned() } else { format!(": {error}") };
        format!("cannot read its saved command: {}{problem}", self.queue.file(id, "").display())
    }

    fn fail_job(&mut self, id: JobId, reason: &FailReason) {
        let code = match reason {
            FailReason::Rejected { code, .. } => *code,
            FailReason::TimedOut { .. } | FailReason::Damaged(_) => Exit::WrapperFailed as i32,
        };
        self.end_waiting_job(id, &EndRecord::now(JobState::Failed, Some(code), Some(reason.to_string())));
    }

    fn end_waiting_job(&mut self, id: JobId, end: &EndRecord) {
        if self.log.check("record the end of a job", self.store.end_before_start(id, end)).is_some() {
            self.queue.remove(id);
        } else {
            self.unwritten_ends.insert(id, end.clone());
        }
        self.forget_job(id);
    }

    /// Lets the jobs retry refused logins once their pause is over. A refusal may be temporary, for example until the
    /// host has mounted the home directories.
    fn expire_refusals(&mut self) {
        if clock::now() < self.next_refusal_check {
            return;
        }

        let stalled_jobs = self.stalled_jobs_to_retry();
        let history = LoginHistory::for_queue(&self.queue);
        let had_refusals = !history.all_refused_logins().is_empty();
        if let Refusals::KeptFor(pause) = history.expire_refusals(false) {
            self.next_refusal_check = clock::now().after(pause);
            return;
        }

        self.next_refusal_check = clock::now().after(Backoff::REFUSED_LOGIN.pause(1));
        if had_refusals {
            // The launches must start over, just as with new credentials.
            self.handle(Event::CredentialsChanged);
            self.requeue(&stalled_jobs);
        }
    }

    /// The stalled jobs to queue again when refused logins are next retried. There are none unless the refused login
    /// has worked before, which suggests a temporary fault on the hosts.
    fn stalled_jobs_to_retry(&self) -> BTreeSet<JobId> {
        if self.stalled_retry_count >= STALLED_RETRIES_MAX
            || !LoginHistory::for_queue(&self.queue).has_refused_login_worked()
        {
            return BTreeSet::new();
        }
        self.stalled_jobs()
    }

    fn requeue(&mut self, stalled_jobs: &BTreeSet<JobId>) {
        if !stalled_jobs.is_empty() {
            self.stalled_retry_count += 1;
        }
        for id in stalled_jobs {
            self.log.add(format_args!("{id} queued again: refused logins may work now"));
            self.log.check("queue a stalled job again", self.queue.requeue(*id));
        }
    }

    fn forget_job(&mut self, id: JobId) {
        self.jobs.remove(&id);
        self.handle(Event::Removed(id));
    }

    fn reap_launch_processes(&mut self) {
        self.children_to_reap.retain_mut(|(_, child)| matches!(child.try_wait(), Ok(None)));
        let results: Vec<(JobId, LaunchResult)> =
            self.launches.iter_mut().filter_map(|(id, launch)| Some((*id, launch.try_finish()?))).collect();

        for (id, result) in results {
            self.launches.remove(&id);
            if matches!(self.store.progress(id), Ok(JobProgress::Started(_) | JobProgress::Ended(..))) {
                self.queue.remove(id);
            }
            // Without its file, the job has started, ended, stalled or been deleted, so the launch's result is moot.
            if matches!(self.queue.file(id, "").try_exists(), Ok(false)) {
                self.handle_removed_job(id);
                continue;
            }
            if let LaunchResult::Crashed(obstacle) = &result {
                self.log.add(format_args!("{id} {}", obstacle.cause));
            }
            self.handle(Event::LaunchEnded(id, result));
        }
    }

    fn handle_removed_job(&mut self, id: JobId) {
        // A job that has started shows that logins work again.
        if self.stalled_retry_count > 0
            && matches!(self.store.progress(id), Ok(JobProgress::Started(_) | JobProgress::Ended(Some(_), _)))
        {
            self.stalled_retry_count = 0;
        }
        if let Some(message) = self.queue.fail_if_deleted(&self.store, id) {
            self.log.add(format_args!("{id} failed: {message}"));
        }
        self.forget_job(id);
    }

    /// Tells the dispatcher which jobs have left the queue, have stalled or are new.
    fn read_queue(&mut self) -> io::Result<QueueContents> {
        let QueueListing { waiting, stalled, .. } = self.queue.list()?;
        let removed_ids: Vec<JobId> = self.jobs.keys().filter(|id| !waiting.contains(id)).copied().collect();
        for id in removed_ids {
            self.handle_removed_job(id);
        }

        // A job that is renamed during the listing can appear under both names.
        let stalled = &stalled - &waiting;
        for &id in self.stalled_jobs().symmetric_difference(&stalled) {
            self.handle(if stalled.contains(&id) { Event::Stalled(id) } else { Event::Removed(id) });
        }

        let unwritten_ends = mem::take(&mut self.unwritten_ends);
        let mut has_unreadable_jobs = false;
        for id in waiting {
            if let Some(end) = unwritten_ends.get(&id) {
                self.end_waiting_job(id, end);
                continue;
            }
            if self.jobs.contains_key(&id) {
                continue;
            }
            match self.load(id) {
                Ok(()) => {}
                Err(LoadError::Temporary(message)) => {
                    self.log.add(format_args!("{id} {message}"));
                    has_unreadable_jobs = true;
                }
                Err(LoadError::Unusable(reason)) => {
                    self.log.add(format_args!("{id} stalled: {reason}"));
                    if self.log.check("set a job aside", self.queue.mark_job_stalled(id, &reason)).is_some() {
                        self.handle(Event::Stalled(id));
                    }
                }
                Err(LoadError::Damaged(message)) => {
                    self.perform(Action { job: id, decision: Decision::Fail(FailReason::Damaged(message)) });
                }
            }
        }

        let is_empty = self.jobs.is_empty() && self.unwritten_ends.is_empty() && !has_unreadable_jobs;
        Ok(if is_empty { QueueContents::Empty } else { QueueContents::Jobs })
    }

    /// Adds the job to `self.jobs` if its record says that it waits.
    fn load(&mut self, id: JobId) -> Result<(), LoadError> {
        let is_waiting = self.queue.retain_if_waiting(&self.store, id).map_err(|error| match &error {
            RecordError::Io { error: cause, .. } if cause.raw_os_error().is_some() => {
                LoadError::Temporary(error.to_string())
            }
            _ => LoadError::Unusable(error.to_string()),
        })?;
        if !is_waiting {
            return Ok(());
        }

        let submission = self.queue.read(id).map_err(|error| match self.describe_unreadable_job(id, &error) {
            message if is_damage(&error) => LoadError::Damaged(message),
            message if error.raw_os_error().is_some() => LoadError::Temporary(message),
            message => LoadError::Unusable(message),
        })?;
        let submitted_limit = JobLimit::submitted(&submission.record);
        self.handle(Event::Submitted(to_queued_job(&submission, self.limits.current(&submitted_limit))));

        let Submission { request, submitted, daemon, .. } = submission;
        self.jobs.insert(id, WaitingJob { request, submitted, daemon, submitted_limit });
        Ok(())
    }

    /// Writes why jobs are delayed or held to the queue, for `peermon jobs`.
    fn publish_reasons(&mut self) {
        let delayed = self.dispatcher.delayed_groups();
        let mut held_by_limit: BTreeMap<u32, BTreeSet<JobId>> = BTreeMap::new();
        for (id, limit) in self.held_jobs() {
            held_by_limit.entry(limit).or_default().insert(id);
        }

        let reasons: Vec<DelayedJobs> =
            delayed.iter().map(describe_delayed).chain(held_by_limit.iter().map(describe_held)).collect();
        let publication = Publication::Current { delayed, held_by_limit };
        if publication != self.published_reasons {
            let is_written = self.log.check("publish why jobs are delayed", self.queue.set_delays(&reasons)).is_some();
            self.published_reasons = if is_written { publication } else { Publication::Outdated };
        }
    }

    /// Tells the daemons which jobs wait, and returns those whose turn it is.
    fn register_jobs(&mut self) -> BTreeSet<JobId> {
        for job in self.jobs.values() {
            if !self.registrations.contains_key(&job.daemon) {
                self.registrations.insert(job.daemon.clone(), DaemonRegistration::default());
                let daemon = job.daemon.clone();
                let environment = self.environment.clone();
                let sender = self.sender.clone();
                threads::spawn(move || {
                    registration::watch_queue(&daemon, &environment, |notice| {
                        // The runner may be exiting.
                        let _ = sender.send(match notice {
                            QueueNotice::TurnsChanged => Notice::Wake,
                            QueueNotice::Subscribed => Notice::Subscribed(daemon.clone()),
                        });
                    });
                });
            }
        }

        let mut runnable_jobs = BTreeSet::new();
        for (daemon, registration) in &mut self.registrations {
            let mut jobs: Vec<&WaitingJob> = self.jobs.values().filter(|job| job.daemon == *daemon).collect();
            jobs.sort_by_key(|job| (!job.request.is_first, job.submitted));
            let shapes: Vec<(JobId, u64)> =
                jobs.iter().map(|job| (job.request.id, self.dispatcher.shape(job.request.id))).collect();
            let request = |id| request_with_current_age(&self.jobs[&id].request, self.jobs[&id].submitted);
            runnable_jobs.extend(registration.update(daemon, &self.environment, &shapes, request, &mut self.log));
        }
        runnable_jobs
    }
}

fn to_queued_job(submission: &Submission, max_running: Option<u32>) -> QueuedJob {
    QueuedJob {
        id: submission.record.id,
        shape: submission.request.shape,
        group: submission.group(),
        submitted_at: clock::now().before(age(submission.submitted)),
        sequence: submission.submitted.duration_since(UNIX_EPOCH).unwrap_or_default().as_micros() as u64,
        is_first: submission.request.is_first,
        name: submission.request.label.clone(),
        max_running,
        wait_limit: submission.wait_limit,
    }
}

fn describe_delayed(group: &DelayedGroup) -> DelayedJobs {
    DelayedJobs {
        cause: group.cause.clone(),
        next_check_at: group.next_check_at.map(|at| clock::wall_seconds() + at.since(clock::now()).as_secs()),
        jobs: group.jobs.iter().copied().collect(),
        is_held: false,
    }
}

fn describe_held((limit, jobs): (&u32, &BTreeSet<JobId>)) -> DelayedJobs {
    let cause = if *limit == 0 { "paused".to_owned() } else { format!("held by --max-running {limit}") };
    DelayedJobs { cause, next_check_at: None, jobs: jobs.clone(), is_held: true }
}

fn is_damage(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::InvalidData)
}
