//! The runner: the one background process that offers a user's waiting jobs on this host. It exits when none is left.
//!
//! There is no lock. The latest runner to register itself stays, and the job records keep two from starting the same job.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind, Read, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, SystemTime};
use std::{env, thread};

use crossbeam::channel::{Sender, unbounded};
use nix::sys::signal::Signal;
use nix::unistd::setsid;
use signal_hook::iterator::Signals;

use super::Cancellation;
use super::delays::{DelayedJobs, Delays, LaunchReport, Obstacle};
use super::launch_process::LaunchProcess;
use super::logins::LoginHistory;
use super::queue::{Queue, RELAUNCH_SIGNAL, WAKE_SIGNAL};
use super::registration::{self, DaemonRegistration};
use super::slots::{self, LaunchCandidate};
use super::submission::{SavedDaemonSelector, age, request_with_current_age};
use crate::cli::exit::{Exit, Failure};
use crate::config::Environment;
use crate::launch::job::caller::status::io_error_mapper;
use crate::launch::job::control::administrator;
use crate::launch::job::kerberos;
use crate::launch::job::records::{EndRecord, HostProcess, JobProgress, JobStore, RecordError, local_hostname};
use crate::model::Timestamp;
use crate::model::job::{JobId, JobRequest, JobState};
use crate::os::process::background;
use crate::os::{clock, logind};

/// The longest sleep. Commands on other hosts cannot wake the runner.
const POLL_INTERVAL: Duration = Duration::from_secs(3);

/// Collects the wake-ups of a burst, because each pass reads the whole queue.
const SCAN_INTERVAL_MIN: Duration = Duration::from_millis(20);

/// While jobs are being submitted, the interval grows with the queue, so that the passes take a constant share of a CPU.
const SCAN_INTERVAL_PER_JOB: Duration = Duration::from_micros(50);

/// A job is delayed when its launch process has died this often.
const LAUNCH_CRASHES_MAX: u8 = 3;

/// The shape under which delayed jobs are registered, so that they take no turns from jobs that can start.
const DELAYED_SHAPE: u64 = u64::MAX;

/// What a new runner prints once it has registered itself.
const READY_MESSAGE: &str = "ready";

/// Makes the runner read the queue, and starts one if there is none.
pub(super) fn wake_or_start_runner(store: &JobStore, queue: &Queue) -> Result<(), Failure> {
    if queue.wake_runner() {
        return Ok(());
    }
    let to_failure = io_error_mapper("start the process that launches waiting jobs");
    LoginHistory::for_queue(queue).forget_outdated_refusals();
    let mut command = command_surviving_logout(&env::current_exe().map_err(&to_failure)?)?;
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

/// Runs until the queue is empty or another runner has taken it over.
pub(crate) fn run(store: JobStore) -> io::Result<()> {
    background::close_inherited_files();
    setsid()?;
    let (sender, events) = unbounded();
    let mut signals = Signals::new([WAKE_SIGNAL as i32, RELAUNCH_SIGNAL as i32, Signal::SIGCHLD as i32])?;
    let signal_sender = sender.clone();
    let signal_to_event = |signal| if signal == RELAUNCH_SIGNAL as i32 { Event::Relaunch } else { Event::Wake };
    thread::spawn(move || signals.forever().map(signal_to_event).try_for_each(|event| signal_sender.send(event)));
    let mut runner = Runner {
        queue: Queue::of_host(&store, &local_hostname()),
        store,
        process: HostProcess::this_process()?,
        environment: Environment::of_process(),
        jobs: BTreeMap::new(),
        registrations: BTreeMap::new(),
        delays: Delays::default(),
        published_delays: None,
        children_to_reap: Vec::new(),
        sender,
    };
    // The submitter tries again, and reports a failure.
    let _ = kerberos::keep_own_ticket();
    if !runner.queue.has_runner() {
        runner.queue.set_runner(&runner.process)?;
    }
    // The submitter may have been killed.
    let _ = writeln!(io::stdout(), "{READY_MESSAGE}");
    background::redirect_standard_streams(None, None)?;
    loop {
        let known_job_count = runner.jobs.len();
        let timeout = match runner.update() {
            Ok(true) => runner.delays.time_until_next_check(clock::now()).unwrap_or(POLL_INTERVAL).min(POLL_INTERVAL),
            Ok(false) => return Ok(()),
            // The queue has been removed.
            Err(error) if error.kind() == ErrorKind::NotFound => return Err(error),
            // The home directory may be back later.
            Err(_) => POLL_INTERVAL,
        };
        let is_growing = runner.jobs.len() > known_job_count;
        let interval = if is_growing { SCAN_INTERVAL_PER_JOB * known_job_count as u32 } else { Duration::ZERO };
        thread::sleep(interval.max(SCAN_INTERVAL_MIN));
        for event in events.recv_timeout(timeout).into_iter().chain(events.try_iter()) {
            match event {
                Event::Wake => {}
                Event::Relaunch => {
                    for id in runner.jobs.keys().copied().collect::<Vec<_>>() {
                        runner.stop_launch_process(id);
                    }
                }
                Event::Subscribed(daemon) => runner.registrations.entry(daemon).or_default().is_stale = true,
            }
        }
    }
}

enum Event {
    Wake,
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
    delays: Delays,
    published_delays: Option<Vec<DelayedJobs>>,
    /// Launch processes that are ending, or that coordinate a running job.
    children_to_reap: Vec<Child>,
    sender: Sender<Event>,
}

struct WaitingJob {
    request: JobRequest,
    submitted: SystemTime,
    wait_limit: Option<Duration>,
    daemon: SavedDaemonSelector,
    /// Jobs of one group are delayed together.
    group: u64,
    launch: Option<LaunchProcess>,
    last_launch_time: Option<Timestamp>,
    crash_count: u8,
}

impl Runner {
    /// Makes one pass over the queue. Returns false if this runner is no longer needed.
    fn update(&mut self) -> io::Result<bool> {
        if !self.try_become_active_runner()? {
            return Ok(false);
        }
        Cancellation::apply_announced(&self.store);
        for id in administrator::cancelled_jobs().into_iter().filter(|id| self.jobs.contains_key(id)) {
            self.end_waiting_job(id, &administrator::cancelled_end(id));
        }
        self.reap_launch_processes();
        self.expire_jobs();
        let is_empty = self.read_queue()?;
        self.publish_delays();
        if is_empty {
            // A submitter that still saw this runner has saved its job by now.
            self.queue.clear_runner();
            if self.read_queue()? {
                self.store.prune();
                return Ok(false);
            }
            return self.update();
        }
        let runnable_jobs = self.register_jobs();
        self.assign_launch_processes(&runnable_jobs);
        self.start_due_check();
        Ok(true)
    }

    /// Returns false if another runner is registered, which is then woken.
    fn try_become_active_runner(&self) -> io::Result<bool> {
        match self.queue.runner() {
            Some(runner) if runner == self.process => Ok(true),
            Some(runner) if runner.signal(WAKE_SIGNAL) => Ok(false),
            _ => self.queue.set_runner(&self.process).map(|()| true),
        }
    }

    fn reap_launch_processes(&mut self) {
        self.children_to_reap.retain_mut(|child| matches!(child.try_wait(), Ok(None)));
        let mut reports = Vec::new();
        for (id, job) in &mut self.jobs {
            let Some(result) = job.launch.as_mut().and_then(LaunchProcess::try_finish) else { continue };
            let was_check = job.launch.take().is_some_and(|launch| launch.is_check);
            if matches!(self.store.progress(*id), Ok(JobProgress::Started(_) | JobProgress::Ended(..))) {
                self.queue.remove(*id);
                self.delays.record_progress(job.group);
                continue;
            }
            job.crash_count = job.crash_count.saturating_add(result.is_err().into());
            match result {
                Ok(report) => reports.push((*id, report)),
                Err(obstacle) if was_check || job.crash_count >= LAUNCH_CRASHES_MAX => {
                    reports.push((*id, LaunchReport::Blocked(obstacle)));
                }
                Err(_) => {}
            }
        }
        for (id, report) in reports {
            self.handle_report(id, report);
        }
    }

    fn handle_report(&mut self, id: JobId, report: LaunchReport) {
        let job = self.jobs.get_mut(&id).expect("reports are about waiting jobs");
        let LaunchReport::Blocked(obstacle) = report else { return self.delays.release(job.group) };
        if obstacle.concerns_only_this_job && job.group != id.as_u64() {
            self.delays.release(job.group);
            job.group = id.as_u64();
        }
        let group = job.group;
        let end = EndRecord::now(JobState::Failed, Some(obstacle.code), Some(obstacle.cause.clone()));
        let has_failed = self.delays.record_obstacle(group, id, obstacle, clock::now());
        let members: Vec<JobId> = self.jobs.iter().filter(|(_, job)| job.group == group).map(|(id, _)| *id).collect();
        for id in members {
            self.stop_launch_process(id);
            if has_failed {
                self.end_waiting_job(id, &end);
            }
        }
    }

    /// If the record cannot be written, the job stays in the queue, and a later pass ends it.
    fn end_waiting_job(&self, id: JobId, end: &EndRecord) {
        if self.store.end_before_start(id, end).is_ok() {
            self.queue.remove(id);
        }
    }

    /// Returns whether no job is left.
    fn read_queue(&mut self) -> io::Result<bool> {
        let waiting = self.queue.list()?.waiting;
        let removed_ids: Vec<JobId> = self.jobs.keys().filter(|id| !waiting.contains(id)).copied().collect();
        for id in removed_ids {
            if self.jobs[&id].launch.is_some() {
                self.delays.record_progress(self.jobs[&id].group);
            }
            self.stop_launch_process(id);
            self.jobs.remove(&id);
        }
        let mut has_unreadable_jobs = false;
        for id in waiting {
            if !self.jobs.contains_key(&id) {
                match self.load(id) {
                    Ok(Some(job)) => {
                        // The user may have repaired what delays its group.
                        self.delays.check_soon(job.group, clock::now());
                        self.jobs.insert(id, job);
                    }
                    Ok(None) => {}
                    Err(Some(reason)) => self.queue.mark_job_stalled(id, &reason),
                    Err(None) => has_unreadable_jobs = true,
                }
            }
        }
        Ok(self.jobs.is_empty() && !has_unreadable_jobs)
    }

    /// Returns `None` if the job is not waiting, or not yet. The error says what is damaged, or is `None` if the files cannot be
    /// read at present.
    fn load(&self, id: JobId) -> Result<Option<WaitingJob>, Option<String>> {
        let describe = |error: RecordError| {
            let is_temporary = matches!(&error, RecordError::Io { error, .. } if error.raw_os_error().is_some());
            (!is_temporary).then(|| error.to_string())
        };
        if !self.queue.retain_if_waiting(&self.store, id).map_err(describe)? {
            return Ok(None);
        }
        let submission = self.queue.read(id).map_err(|error| {
            error.raw_os_error().is_none().then(|| format!("cannot read its saved command: {error}"))
        })?;
        Ok(Some(WaitingJob {
            group: submission.group(),
            request: submission.request,
            submitted: submission.submitted,
            wait_limit: submission.wait_limit,
            daemon: submission.daemon,
            launch: None,
            last_launch_time: None,
            crash_count: 0,
        }))
    }

    /// Applies `--wait`. A launch process does that itself.
    fn expire_jobs(&self) {
        for (id, job) in self.jobs.iter().filter(|(_, job)| job.launch.is_none()) {
            let Some(limit) = job.wait_limit.filter(|limit| age(job.submitted) >= *limit) else { continue };
            let cause = self.delays.cause(job.group).map_or_else(String::new, |cause| format!(": {cause}"));
            let message = format!("timed out after {limit:?} in the queue{cause}");
            self.end_waiting_job(
                *id,
                &EndRecord::now(JobState::Failed, Some(Exit::WrapperFailed as i32), Some(message)),
            );
        }
    }

    /// Lets `jobs` show the causes, and forgets the groups that have no jobs left.
    fn publish_delays(&mut self) {
        let delayed_jobs = self.delays.retain_jobs(self.jobs.iter().map(|(id, job)| (*id, job.group)));
        if self.published_delays.as_ref() != Some(&delayed_jobs) {
            self.published_delays = self.queue.set_delays(&delayed_jobs).ok().map(|()| delayed_jobs);
        }
    }

    /// Tells the daemons which jobs wait, and returns those whose turn it is.
    fn register_jobs(&mut self) -> BTreeSet<JobId> {
        for job in self.jobs.values() {
            if !self.registrations.contains_key(&job.daemon) {
                self.registrations.insert(job.daemon.clone(), DaemonRegistration::default());
                let (daemon, environment, sender) = (job.daemon.clone(), self.environment.clone(), self.sender.clone());
                thread::spawn(move || {
                    registration::watch_queue(&daemon, &environment, |is_new_subscription| {
                        let _ = sender.send(if is_new_subscription {
                            Event::Subscribed(daemon.clone())
                        } else {
                            Event::Wake
                        });
                    });
                });
            }
        }
        let mut runnable_jobs = BTreeSet::new();
        for (daemon, registration) in &mut self.registrations {
            let mut jobs: Vec<&WaitingJob> = self.jobs.values().filter(|job| job.daemon == *daemon).collect();
            jobs.sort_by_key(|job| job.submitted);
            let shape = |job: &WaitingJob| self.delays.cause(job.group).map_or(job.request.shape, |_| DELAYED_SHAPE);
            let shapes: Vec<(JobId, u64)> = jobs.iter().map(|job| (job.request.id, shape(job))).collect();
            let request = |id| request_with_current_age(&self.jobs[&id].request, self.jobs[&id].submitted);
            runnable_jobs.extend(registration.update(daemon, &self.environment, &shapes, request));
        }
        runnable_jobs
    }

    fn assign_launch_processes(&mut self, runnable_jobs: &BTreeSet<JobId>) {
        let mut jobs: Vec<_> =
            self.jobs.iter().filter(|(id, job)| runnable_jobs.contains(id) || job.launch.is_some()).collect();
        jobs.retain(|(_, job)| self.delays.cause(job.group).is_none());
        jobs.sort_by_key(|(_, job)| job.submitted);
        let candidates: Vec<LaunchCandidate> = jobs
            .into_iter()
            .map(|(id, job)| LaunchCandidate {
                id: *id,
                shape: job.request.shape,
                has_process: job.launch.is_some(),
                last_launch_time: job.last_launch_time,
            })
            .collect();
        let chosen = slots::choose(&candidates, clock::now());
        for LaunchCandidate { id, has_process, .. } in candidates {
            match (has_process, chosen.contains(&id)) {
                (true, false) => self.stop_launch_process(id),
                (false, true) => self.start_launch_process(id, false),
                (true, true) | (false, false) => {}
            }
        }
    }

    fn start_due_check(&mut self) {
        let is_running = |id| self.jobs.get(&id).is_some_and(|job| job.launch.is_some());
        if let Some(id) = self.delays.take_due_check(clock::now(), is_running) {
            self.start_launch_process(id, true);
        }
    }

    fn start_launch_process(&mut self, id: JobId, is_check: bool) {
        match LaunchProcess::spawn(&self.store, &self.queue, id, is_check) {
            Ok(launch) => {
                let job = self.jobs.get_mut(&id).expect("only waiting jobs are launched");
                job.launch = Some(launch);
                job.last_launch_time = Some(clock::now());
            }
            // The job has just been cancelled.
            Err(_) if matches!(self.queue.file(id, "").try_exists(), Ok(false)) => {}
            Err(error) => {
                self.handle_report(id, LaunchReport::Blocked(Obstacle::new(format!("cannot launch it: {error}"))))
            }
        }
    }

    /// Stops the job's launch process, unless the job has started.
    fn stop_launch_process(&mut self, id: JobId) {
        self.children_to_reap.extend(self.jobs.get_mut(&id).and_then(|job| job.launch.take()).map(LaunchProcess::stop));
    }
}
