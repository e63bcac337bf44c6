//! The *launch* process, which finds a host for one detached job and starts the job there. It works like a foreground
//! `run`, but records the start before it permits it, so that no job starts twice.
//!
//! Its parent is normally the *runner*, the background process that serves the user's queue. If no host can start the
//! job, the launch reports why to the runner. An *attended* launch bypasses the queue: its parent is the submitting
//! command, so that ssh can ask for a password.
//!
//! The launch ends once the job has started. For a job on several hosts it stays as the *coordinator*, which writes the
//! log and records the end.

use std::collections::BTreeSet;
use std::env;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::{Arc, Mutex, MutexGuard};

use nix::sys::signal::{Signal, kill};
use nix::sys::stat::{Mode, umask};
use nix::unistd::{Pid, setsid};
use signal_hook::iterator::Signals;

use super::launch_process::LaunchReport;
use super::logins::{LoginHistory, LoginKey};
use super::queue::Queue;
use super::runner_log::RunnerLog;
use super::submission::{age, request_with_current_age};
use super::{Cancellation, Submission};
use super::{recheck, story};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::jobs::caller::foreground::LaunchObserver;
use crate::jobs::caller::host_search::{GiveUp, HostSearch, SkippedHost};
use crate::jobs::caller::plan::JobPlan;
use crate::jobs::caller::reader::rank_usage;
use crate::jobs::caller::status::JobStatus;
use crate::jobs::caller::transport::can_prompt_user;
use crate::jobs::control::administrator;
use crate::jobs::frames::{CANCEL_SIGNAL, Detachment, TIME_LIMIT_EXIT_CODE};
use crate::jobs::kerberos;
use crate::jobs::log;
use crate::jobs::paths;
use crate::jobs::records::{EndRecord, HostProcess, JobRecord, JobStore, StartRecord};
use crate::launch::reserve::attempts::Connection;
use crate::launch::ssh::command::EXIT_SSH_FAILED;
use crate::launch::ssh::credentials::Credentials;
use crate::model::job::JobState;
use crate::model::{HostView, NodeId};
use crate::os::fs::lock::Lock;
use crate::os::fs::nfs;
use crate::os::process::background;
use crate::os::{clock, threads};
use crate::scheduler::dispatch::delays::Obstacle;
use crate::scheduler::dispatch::start_policy::StartMode;
use crate::scheduler::reservation::waiter::WaitLimit;

/// One attempt to launch a detached job.
pub(crate) struct DetachedLaunch {
    pub submission: Submission,
    store: JobStore,
    queue: Queue,
    state: Mutex<State>,
    /// The causes already in the job's history, so that a failure that repeats all night appears once.
    reported_causes: Mutex<BTreeSet<String>>,
}

#[derive(Default)]
struct State {
    /// The start is recorded, so the job is never tried again.
    has_started: bool,
    /// The parent no longer wants the job to start.
    is_launch_aborted: bool,
    is_cancelled: bool,
    /// Why the start could not be recorded.
    failure: Option<Failure>,
    /// Held during a login that is not known to work.
    login_lock: Option<Lock>,
}

impl DetachedLaunch {
    /// Reads the job from standard input, and adopts its submitter's directory and umask.
    pub fn receive() -> io::Result<Arc<Self>> {
        let mut parent = File::from(io::stdin().as_fd().try_clone_to_owned()?);
        let submission = Submission::decode(&mut parent)?;
        nix::unistd::dup2_stdin(File::open("/dev/null")?)?;

        // A failure is ignored. Only a relative path to ssh or its configuration needs the directory.
        let _ = submission.current_directory.as_ref().map(env::set_current_dir);
        umask(Mode::from_bits_truncate(submission.process.umask));
        // Only a coordinator leaves the terminal's session. Any other launch may need the terminal for a password.
        if submission.has_coordinator() {
            setsid()?;
        }

        let store = submission.store();
        let queue = Queue::of_host(&store, &submission.record.origin);
        let launch =
            Arc::new(Self { submission, store, queue, state: Mutex::default(), reported_causes: Mutex::default() });

        let mut signals = Signals::new([CANCEL_SIGNAL as i32])?;
        let shared = Arc::clone(&launch);
        threads::spawn(move || signals.forever().for_each(|_| shared.cancel()));

        let shared = Arc::clone(&launch);
        threads::spawn(move || {
            // An error also means that the parent is gone.
            let _ = io::copy(&mut parent, &mut io::sink());
            shared.abort_unless_started();
        });
        Ok(launch)
    }

    /// Completes `plan`, which was built from the saved command line, with the submitter's request, directory and
    /// limits.
    pub fn apply_submission_to_plan(&self, plan: &mut JobPlan) {
        let submission = &self.submission;
        plan.request = request_with_current_age(&submission.request, submission.submitted);
        plan.spec.directory.clone_from(&submission.job_directory);
        plan.context.process = submission.process;
        plan.submitted_scripts.clone_from(&submission.script_versions);
        plan.has_concurrent_logins |= !submission.is_attended;
        plan.needs_unbuffered_output = true;
        plan.prints_host_name &= submission.is_attended && !submission.has_coordinator();
        plan.spec.detachment = (!submission.has_coordinator()).then(|| Detachment::Job {
            record: Box::new(submission.record.clone()),
            store: self.store.path().into(),
            host: None,
        });
    }

    pub fn start_mode(&self) -> StartMode {
        if self.submission.is_attended { StartMode::Foreground } else { StartMode::Queued }
    }

    /// Tells the runner whether the job could start now, without starting it. Such a launch is a *check*.
    pub fn check(&self, search: HostSearch<'_>) -> Result<JobStatus, GiveUp> {
        self.queue.check_writable().map_err(self.queue.failure("write to"))?;
        print_report(&recheck::run(&self.submission, search)?);
        Ok(JobStatus::from(0))
    }

    /// What is left of `--wait`.
    pub fn remaining_wait(&self, limit: WaitLimit) -> WaitLimit {
        match limit {
            WaitLimit::For(limit) if !self.submission.is_attended => {
                WaitLimit::For(limit.saturating_sub(age(self.submission.submitted)))
            }
            limit => limit,
        }
    }

    /// Records what has become of the job. `signal` is the first that this process received.
    pub fn finish(&self, result: Result<JobStatus, GiveUp>, signal: Option<Signal>, console: &Console) -> JobStatus {
        let mut state = self.state();
        let id = self.submission.record.id;
        let result = state.failure.take().map_or(result, |failure| Err(failure.into()));
        let has_reported = self.submission.is_check && result.is_ok();
        let has_login_failed = matches!(result, Err(GiveUp::LoginFailed(_)));
        let concerns_only_this_job = matches!(result, Err(GiveUp::NoHostForThisJob(_)));
        let status = result.unwrap_or_else(JobStatus::from);
        let message = status.message();

        if state.has_started && self.submission.has_coordinator() {
            let end = match signal {
                _ if state.is_cancelled => EndRecord::now(JobState::Cancelled, Some(status.code), None),
                Some(signal) => {
                    EndRecord::now(JobState::Lost, None, Some(format!("its coordinator received {signal}")))
                }
                None => multi_host_job_end(&status, message),
            };
            drop(state);

            let mut end = EndRecord { last_line: log::last_own_line(), ..end };
            if let Some(report) = rank_usage() {
                report.add_to(&mut end);
            }
            log::finish(&mut end);
            if let Err(error) = self.store.end_persistently(id, &end) {
                console.warn(format_args!("cannot record the end of the job: {error}"));
            }
        } else if !(state.has_started
            || self.submission.is_attended
            || state.is_launch_aborted
            || signal.is_some()
            || has_reported)
        {
            // A queued job has failed to start or to pass its check, and nobody has stopped this launch. The job fails
            // if `--wait` has expired. After refused logins it is set aside (*stalled*). Otherwise the runner tries
            // again later.
            let has_wait_expired =
                self.submission.wait_limit.is_some_and(|limit| age(self.submission.submitted) >= limit);
            let end = EndRecord::now(JobState::Failed, Some(status.code), message.clone());
            if has_wait_expired && self.store.end_before_start(id, &end).is_ok() {
                self.queue.remove(id);
            } else if has_login_failed && self.queue.check_writable().is_ok() {
                self.stall(&message.unwrap_or_default());
            } else {
                // On a full disk a refusal cannot be stored. The job is then delayed too, so that no job logs in until
                // there is space.
                print_report(&LaunchReport::Blocked(Obstacle { concerns_only_this_job, ..Obstacle::from(&status) }));
            }
        }
        status
    }

    fn record_end_before_start(&self, end: &EndRecord) {
        let id = self.submission.record.id;
        match self.store.end_before_start(id, end) {
            Ok(_) => self.queue.remove(id),
            Err(error) => self.stall(&format!("cannot write its record: {error}")),
        }
    }

    fn write_story(&self, text: &str) {
        let id = self.submission.record.id;
        // The user sees an attended launch, and the runner reports the result of a check.
        if !self.submission.is_attended && !self.submission.is_check {
            story::record(&self.store, id, text);
            RunnerLog::of_queue(&self.queue).add(format_args!("{id} {text}"));
        }
    }

    fn stall(&self, reason: &str) {
        match self.queue.mark_job_stalled(self.submission.record.id, reason) {
            Ok(()) => self.write_story(&format!("stalled: {reason}")),
            Err(error) => {
                print_report(&LaunchReport::Blocked(Obstacle::new(format!("{reason}; cannot set it aside: {error}"))));
            }
        }
    }

    fn cancel(&self) {
        let mut state = self.state();
        state.is_cancelled = true;
        if !state.has_started && !self.submission.is_attended {
            self.record_end_before_start(&administrator::cancelled_end(self.submission.record.id));
        }
        state.is_launch_aborted = true;
        kill(Pid::this(), Signal::SIGTERM).expect("a process may signal itself");
    }

    fn abort_unless_started(&self) {
        let mut state = self.state();
        if !state.has_started {
            state.is_launch_aborted = true;
            kill(Pid::this(), Signal::SIGTERM).expect("a process may signal itself");
        }
    }

    /// Returns false if the job was cancelled or another process has started it.
    fn record_start(&self, hosts: &[HostView], supervisor: Option<HostProcess>) -> Result<bool, String> {
        let record = &self.submission.record;
        let record_start_error = |error: io::Error| format!("cannot record the job's start: {error}");
        if Cancellation::announced(&self.store).iter().any(|cancellation| cancellation.contains(record.id)) {
            return Ok(false);
        }

        // A job on one host is owned by its `supervisor` there. Without one, this process is the coordinator.
        let log = if supervisor.is_none() { Some(paths::open_log(&record.log)?) } else { None };
        // Copy the Kerberos ticket now. The runner's copy may disappear as soon as the start is recorded.
        let ticket_warning = if log.is_some() { kerberos::keep_own_ticket().err() } else { None };
        let start = StartRecord {
            at: clock::wall_seconds(),
            hosts: hosts.iter().map(|host| host.name.clone()).collect(),
            owner: supervisor.map_or_else(HostProcess::this_process, Ok).map_err(record_start_error)?,
            address: if let [host] = hosts { Some(host.address) } else { None },
        };

        // The log exists by now, but NFS may have cached its absence since the check at submission.
        nfs::revalidate_parent(&record.log);
        if self.submission.is_attended {
            self.store.create(record, Some(&start)).map_err(record_start_error)?;
            // The id tells the submitter that the job has started. The write fails if the submitter was killed.
            let _ = writeln!(io::stdout(), "{}", record.id);
        } else {
            let is_first_to_start = self.store.start(record.id, &start).map_err(record_start_error)?;
            self.queue.remove(record.id);
            if !is_first_to_start {
                return Ok(false);
            }
        }

        if let Some(log) = log {
            background::redirect_standard_streams(Some(&log), Some(&log)).map_err(record_start_error)?;
            log::set(log, &record.log);
            log::mark_start();
            if let Some(warning) = ticket_warning {
                log::write_notice(&warning);
            }
        }
        Ok(true)
    }

    /// `None` if ssh can ask for a password, so that one refusal says nothing about the next login.
    fn login_key(&self) -> Option<LoginKey> {
        let Submission { record, is_attended, .. } = &self.submission;
        (!is_attended || !can_prompt_user())
            .then(|| LoginKey::new(&record.ssh, &Credentials::current(true), *is_attended))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("a panic ends the process")
    }
}

impl LaunchObserver for DetachedLaunch {
    fn try_authorize_start(&self, hosts: &[HostView], supervisor: Option<HostProcess>) -> bool {
        let mut state = self.state();
        // The logins have worked. Record that before releasing the lock, for the launches that wait for it.
        if let Some(_lock) = state.login_lock.take()
            && let Some(key) = self.login_key()
        {
            hosts.iter().for_each(|host| LoginHistory::for_queue(&self.queue).record_accepted_login(&key, host.id));
        }

        if state.has_started || state.is_launch_aborted {
            return false;
        }

        if let Err(message) = self.submission.check_script_is_unchanged() {
            if !self.submission.is_attended {
                let code = Exit::WrapperFailed as i32;
                self.record_end_before_start(&EndRecord::now(JobState::Failed, Some(code), Some(message.clone())));
            }
            state.is_launch_aborted = true;
            state.failure = Some(Failure::new(Exit::Failed, message, ""));
            return false;
        }

        match self.record_start(hosts, supervisor) {
            Ok(is_first_to_start) => {
                state.has_started = is_first_to_start;
                state.is_launch_aborted = !is_first_to_start;
            }
            Err(message) => state.failure = Some(Failure::new(Exit::Failed, message, "")),
        }
        self.queue.wake_runner();
        state.has_started
    }

    fn refused_logins(&self) -> Vec<(NodeId, Failure)> {
        let Some(key) = self.login_key() else { return Vec::new() };
        let history = LoginHistory::for_queue(&self.queue);
        if !self.submission.is_attended {
            return history.refused_logins(&key);
        }
        let mut refusals = history.recently_refused_logins(&key);
        for (_, failure) in &mut refusals {
            failure.message += " recently, and is not repeated for ten minutes or until 'peermon ssh-config prepare'";
        }
        refusals
    }

    fn record_refused_login(&self, host: NodeId, failure: &Failure) {
        if let Some(key) = self.login_key() {
            LoginHistory::for_queue(&self.queue).record_refusal(&key, host, failure);
        }
    }

    fn begin_logins(&self, connections: &[Connection]) {
        let Some(key) = self.login_key() else { return };
        let history = LoginHistory::for_queue(&self.queue);
        // A login to one host takes that host's lock. All jobs on several hosts share one lock.
        let name = if let [only] = connections { only.host.id.as_u64().to_string() } else { "ranks".to_owned() };
        let has_worked = |connection: &Connection| {
            connection.ssh.is_none() || history.has_check_passed_recently(&(&key, connection.host.id))
        };
        // Launches take turns at a login that has not worked recently, so that they are not all refused at once.
        let lock = history.lock(&name, || connections.iter().all(has_worked));
        self.state().login_lock = lock;
    }

    fn end_logins(&self) {
        self.state().login_lock = None;
    }

    fn record_skipped_hosts(&self, hosts: &[SkippedHost]) {
        if let Err(error) = self.queue.set_skipped_hosts(self.submission.record.id, hosts) {
            self.record_event("cannot publish the hosts that it avoids", &error.to_string());
        }
        for SkippedHost { name, cause, .. } in hosts {
            self.record_event(&format!("avoided {name}"), cause);
        }
    }

    fn record_event(&self, event: &str, cause: &str) {
        if self.reported_causes.lock().expect("a panic ends the process").insert(cause.to_owned()) {
            self.write_story(&format!("{event}: {cause}"));
        }
    }

    fn job_record(&self) -> Option<&JobRecord> {
        Some(&self.submission.record)
    }
}

/// If this fails, the runner treats the launch as one that has crashed.
fn print_report(report: &LaunchReport) {
    let _ = serde_json::to_writer(io::stdout(), report).map(|()| io::stdout().flush());
}

/// The end of a job on several hosts. A status without a failure is the command's own.
fn multi_host_job_end(status: &JobStatus, message: Option<String>) -> EndRecord {
    match (status.code, &status.failure) {
        (0, _) => EndRecord::now(JobState::Done, Some(0), None),
        (EXIT_SSH_FAILED, Some(_)) => EndRecord::now(JobState::Lost, None, message),
        (TIME_LIMIT_EXIT_CODE, Some(_)) => EndRecord::now(JobState::Timeout, Some(TIME_LIMIT_EXIT_CODE), message),
        (code, _) => EndRecord::now(JobState::Failed, Some(code), message),
    }
}
