//! The runner: the one background process that offers a user's waiting jobs on this host. It exits when none is left.
//!
//! There is no lock. The latest runner to register itself stays, and the job records keep two from starting the same job.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::OpenOptions;
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, SystemTime};
use std::{env, thread};

use crossbeam::channel::{Sender, unbounded};
use nix::sys::signal::Signal;
use nix::unistd::setsid;
use signal_hook::iterator::Signals;

use super::logins::LoginHistory;
use super::queue::{Queue, RELAUNCH_SIGNAL, WAKE_SIGNAL};
use super::slots::{self, LaunchCandidate};
use super::submission::{SavedDaemonSelector, age, request_with_current_age};
use crate::cli::exit::{Exit, Failure};
use crate::client::notifications::Subscription;
use crate::client::{Client, DaemonSelector};
use crate::config::Environment;
use crate::launch::job::caller::status::io_error_mapper;
use crate::launch::job::records::{EndRecord, HostProcess, JobProgress, JobStore, local_hostname};
use crate::model::Timestamp;
use crate::model::job::{JobId, JobRequest, JobState};
use crate::os::process::background;
use crate::os::{clock, logind};

/// The longest sleep. Commands on other hosts cannot wake the runner.
const POLL_INTERVAL: Duration = Duration::from_secs(3);

/// Collects the wake-ups of a burst, because each pass reads the whole queue.
const SCAN_INTERVAL_MIN: Duration = Duration::from_millis(20);

const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);

/// Longer than the daemon keeps a silent connection.
const DAEMON_SILENCE_TIMEOUT: Duration = Duration::from_secs(60);

/// A job stalls when its launch process has died this often.
const LAUNCH_CRASHES_MAX: u8 = 3;

/// The file in a job's record that receives the messages of its launch process.
const MESSAGES_FILE: &str = "messages";

/// What a new runner prints once it has registered itself.
const READY_MESSAGE: &str = "ready";

/// Makes the runner read the queue, and starts one if there is none.
pub(super) fn wake_or_start_runner(store: &JobStore, queue: &Queue) -> Result<(), Failure> {
    if queue.wake_runner() {
        return Ok(());
    }
    let to_failure = io_error_mapper("start the process that launches waiting jobs");
    LoginHistory::for_queue(queue).forget_refusals();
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
        children_to_reap: Vec::new(),
        sender,
    };
    if !runner.queue.has_runner() {
        runner.queue.set_runner(&runner.process)?;
    }
    // The submitter may have been killed.
    let _ = writeln!(io::stdout(), "{READY_MESSAGE}");
    background::redirect_standard_streams(None, None)?;
    while runner.try_become_active_runner()? {
        runner.reap_launch_processes();
        runner.read_queue()?;
        if runner.jobs.is_empty() {
            // A submitter that still saw this runner has saved its job by now.
            runner.queue.clear_runner();
            runner.read_queue()?;
            if runner.jobs.is_empty() {
                runner.store.prune();
                return Ok(());
            }
            continue;
        }
        runner.expire_jobs();
        let runnable_jobs = runner.register_jobs();
        runner.assign_launch_processes(&runnable_jobs);
        thread::sleep(SCAN_INTERVAL_MIN);
        for event in events.recv_timeout(POLL_INTERVAL).into_iter().chain(events.try_iter()) {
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
    Ok(())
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
    /// Launch processes that are ending, or that coordinate a running job.
    children_to_reap: Vec<Child>,
    sender: Sender<Event>,
}

struct WaitingJob {
    request: JobRequest,
    submitted: SystemTime,
    wait_limit: Option<Duration>,
    daemon: SavedDaemonSelector,
    launch: Option<Child>,
    last_launch_time: Option<Timestamp>,
    crash_count: u8,
}

/// The jobs that one daemon has been told about.
#[derive(Default)]
struct DaemonRegistration {
    ids: BTreeSet<JobId>,
    is_stale: bool,
}

impl Runner {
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
        for (id, job) in &mut self.jobs {
            let Some(status) = job.launch.as_mut().and_then(|child| child.try_wait().ok().flatten()) else { continue };
            job.launch = None;
            job.crash_count += 1;
            if matches!(self.store.progress(*id), Ok(JobProgress::Started(_) | JobProgress::Ended(..))) {
                self.queue.remove(*id);
            } else if job.crash_count >= LAUNCH_CRASHES_MAX && self.queue.file(*id, "").exists() {
                let messages = self.store.dir(*id).join(MESSAGES_FILE);
                self.queue
                    .mark_job_stalled(*id, &format!("its launch keeps failing ({status}); see {}", messages.display()));
            }
        }
    }

    fn read_queue(&mut self) -> io::Result<()> {
        let waiting = self.queue.list()?.waiting;
        let removed_ids: Vec<JobId> = self.jobs.keys().filter(|id| !waiting.contains(id)).copied().collect();
        for id in removed_ids {
            self.stop_launch_process(id);
            self.jobs.remove(&id);
        }
        for id in waiting {
            if !self.jobs.contains_key(&id) {
                match self.load(id) {
                    Ok(job) => self.jobs.extend(job.map(|job| (id, job))),
                    Err(reason) => self.queue.mark_job_stalled(id, &reason),
                }
            }
        }
        Ok(())
    }

    /// Returns `None` if the job is not waiting, or not yet.
    fn load(&self, id: JobId) -> Result<Option<WaitingJob>, String> {
        if !self.queue.retain_if_waiting(&self.store, id).map_err(|error| error.to_string())? {
            return Ok(None);
        }
        let saved_submission =
            self.queue.read(id).map_err(|error| format!("cannot read its saved command: {error}"))?;
        Ok(Some(WaitingJob {
            request: saved_submission.request,
            submitted: saved_submission.submitted,
            wait_limit: saved_submission.wait_limit,
            daemon: saved_submission.daemon,
            launch: None,
            last_launch_time: None,
            crash_count: 0,
        }))
    }

    /// Applies `--wait`. A launch process does that itself.
    fn expire_jobs(&self) {
        for (id, job) in self.jobs.iter().filter(|(_, job)| job.launch.is_none()) {
            let Some(limit) = job.wait_limit.filter(|limit| age(job.submitted) >= *limit) else { continue };
            let message = format!("timed out after {limit:?} in the queue");
            let end = EndRecord::now(JobState::Failed, Some(Exit::WrapperFailed as i32), Some(message));
            match self.store.end_before_start(*id, &end) {
                Ok(_) => self.queue.remove(*id),
                Err(error) => self.queue.mark_job_stalled(*id, &format!("cannot write its record: {error}")),
            }
            let _ = self.sender.send(Event::Wake);
        }
    }

    /// Tells the daemons which jobs wait, and returns those whose turn it is.
    fn register_jobs(&mut self) -> BTreeSet<JobId> {
        for job in self.jobs.values() {
            if !self.registrations.contains_key(&job.daemon) {
                self.registrations.insert(job.daemon.clone(), DaemonRegistration::default());
                let (daemon, environment, sender) = (job.daemon.clone(), self.environment.clone(), self.sender.clone());
                thread::spawn(move || relay_queue_events(&daemon, &environment, &sender));
            }
        }
        let mut runnable_jobs = BTreeSet::new();
        for (daemon, registration) in &mut self.registrations {
            let mut jobs: Vec<&WaitingJob> = self.jobs.values().filter(|job| job.daemon == *daemon).collect();
            jobs.sort_by_key(|job| job.submitted);
            let answer = daemon.selector().and_then(|daemon| registration.update(&daemon, &self.environment, &jobs));
            registration.is_stale = answer.is_none();
            // Without the daemon's queue, the oldest job of each shape tries. Its launch reports what is wrong.
            runnable_jobs.extend(answer.unwrap_or_else(|| {
                let oldest_jobs: BTreeMap<u64, JobId> =
                    jobs.iter().rev().map(|job| (job.request.shape, job.request.id)).collect();
                oldest_jobs.into_values().collect()
            }));
        }
        runnable_jobs
    }

    fn assign_launch_processes(&mut self, runnable_jobs: &BTreeSet<JobId>) {
        let mut jobs: Vec<_> =
            self.jobs.iter().filter(|(id, job)| runnable_jobs.contains(id) || job.launch.is_some()).collect();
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
                (false, true) => match self.spawn_launch_process(id) {
                    Ok(child) => {
                        let job = self.jobs.get_mut(&id).expect("candidates are waiting jobs");
                        (job.launch, job.last_launch_time) = (Some(child), Some(clock::now()));
                    }
                    Err(error) => {
                        self.queue.mark_job_stalled(id, &format!("cannot launch it: {error}"));
                        let _ = self.sender.send(Event::Wake);
                    }
                },
                (true, true) | (false, false) => {}
            }
        }
    }

    fn spawn_launch_process(&self, id: JobId) -> io::Result<Child> {
        let mut submission = self.queue.read(id)?;
        if let Some(agent) = LoginHistory::for_queue(&self.queue).latest_agent_socket() {
            submission.replace_unreachable_ssh_agent(agent);
        }
        let path = self.store.dir(id).join(MESSAGES_FILE);
        let messages = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)?;
        submission.spawn_launch_process(submission.command().stdout(Stdio::null()).stderr(messages))
    }

    /// Stops the job's launch process, unless the job has started.
    fn stop_launch_process(&mut self, id: JobId) {
        if let Some(mut child) = self.jobs.get_mut(&id).and_then(|job| job.launch.take()) {
            child.stdin = None;
            self.children_to_reap.push(child);
        }
    }
}

impl DaemonRegistration {
    /// Sends the changes, and returns the jobs whose turn it is. `jobs` are in the order of submission.
    fn update(
        &mut self,
        daemon: &DaemonSelector,
        environment: &Environment,
        jobs: &[&WaitingJob],
    ) -> Option<Vec<JobId>> {
        let mut client = Client::connect(daemon, environment).ok()?;
        let ids: BTreeSet<JobId> = jobs.iter().map(|job| job.request.id).collect();
        let removed_ids: Vec<JobId> = self.ids.difference(&ids).copied().collect();
        if !removed_ids.is_empty() {
            client.dequeue(&removed_ids).ok()?;
        }
        let is_new = |job: &&&WaitingJob| self.is_stale || !self.ids.contains(&job.request.id);
        let new: Vec<JobRequest> =
            jobs.iter().filter(is_new).map(|job| request_with_current_age(&job.request, job.submitted)).collect();
        self.ids = ids;
        if new.is_empty() { client.jobs_allowed_to_claim().ok() } else { client.enqueue(&new).ok() }
    }
}

fn relay_queue_events(daemon: &SavedDaemonSelector, environment: &Environment, sender: &Sender<Event>) {
    let Some(selector) = daemon.selector() else { return };
    loop {
        let next_attempt = clock::now().after(RECONNECT_INTERVAL);
        if let Ok(mut subscription) = Subscription::subscribe_to_queue(&selector, environment) {
            let _ = sender.send(Event::Subscribed(daemon.clone()));
            while subscription.wait_for_event(DAEMON_SILENCE_TIMEOUT).is_ok_and(|has_event| has_event) {
                let _ = sender.send(Event::Wake);
            }
        }
        thread::sleep(next_attempt.since(clock::now()));
    }
}
