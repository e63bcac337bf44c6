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
use super::slots::{self, Candidate};
use super::submission::{SavedDaemon, age, aged_request};
use crate::cli::exit::{Exit, Failure};
use crate::client::notifications::Subscription;
use crate::client::{Client, DaemonSelector};
use crate::config::Environment;
use crate::launch::job::caller::status::io_failure;
use crate::launch::job::records::{End, HostProcess, Progress, Store, this_host};
use crate::model::Timestamp;
use crate::model::job::{JobId, JobRequest, JobState};
use crate::os::process::background;
use crate::os::{clock, logind};

/// The longest sleep. Commands on other hosts cannot wake the runner.
const POLL_INTERVAL: Duration = Duration::from_secs(3);

/// Collects the wake-ups of a burst, because each pass reads the whole queue.
const PASS_INTERVAL_MIN: Duration = Duration::from_millis(20);

const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);

/// Longer than the daemon keeps a silent connection.
const DAEMON_SILENCE_TIMEOUT: Duration = Duration::from_secs(60);

/// A job stalls when its launch process has died this often.
const CRASHES_MAX: u8 = 3;

/// The file in a job's record that receives the messages of its launch process.
const MESSAGES_FILE: &str = "messages";

/// What a new runner prints once it has registered itself.
const READY: &str = "ready";

/// Makes the runner read the queue, and starts one if there is none.
pub(super) fn wake_or_start(store: &Store, queue: &Queue) -> Result<(), Failure> {
    if queue.wake_runner() {
        return Ok(());
    }
    let failed = io_failure("start the process that launches waiting jobs");
    LoginHistory::of(queue).forget_refusals();
    let mut command = command_surviving_logout(&env::current_exe().map_err(&failed)?)?;
    let (mut reader, writer) = io::pipe().map_err(&failed)?;
    command.args(["hold", "runner"]).arg(store.path()).current_dir("/");
    command.stdin(Stdio::null()).stdout(writer.try_clone().map_err(&failed)?).stderr(writer);
    background::exclude_from_jobs(&mut command).spawn().map_err(&failed)?;
    drop(command);
    let mut reply = String::new();
    reader.read_to_string(&mut reply).map_err(&failed)?;
    match reply.trim() {
        reply if reply.ends_with(READY) => Ok(()),
        "" => Err(failed(io::Error::other("it was killed"))),
        reply => Err(failed(io::Error::other(reply))),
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
pub(crate) fn run(store: Store) -> io::Result<()> {
    background::close_inherited_files();
    setsid()?;
    let (sender, events) = unbounded();
    let mut signals = Signals::new([WAKE_SIGNAL as i32, RELAUNCH_SIGNAL as i32, Signal::SIGCHLD as i32])?;
    let signal_sender = sender.clone();
    let to_event = |signal| if signal == RELAUNCH_SIGNAL as i32 { Event::Relaunch } else { Event::Wake };
    thread::spawn(move || signals.forever().map(to_event).try_for_each(|event| signal_sender.send(event)));
    let mut runner = Runner {
        queue: Queue::of_host(&store, &this_host()),
        store,
        process: HostProcess::this_process()?,
        environment: Environment::of_process(),
        jobs: BTreeMap::new(),
        daemons: BTreeMap::new(),
        released: Vec::new(),
        sender,
    };
    if !runner.queue.has_runner() {
        runner.queue.set_runner(&runner.process)?;
    }
    // The submitter may have been killed.
    let _ = writeln!(io::stdout(), "{READY}");
    background::redirect_standard_streams(None, None)?;
    while runner.is_in_charge()? {
        runner.reap_launches();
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
        let turns = runner.register_jobs();
        runner.assign_launches(&turns);
        thread::sleep(PASS_INTERVAL_MIN);
        for event in events.recv_timeout(POLL_INTERVAL).into_iter().chain(events.try_iter()) {
            match event {
                Event::Wake => {}
                Event::Relaunch => {
                    for id in runner.jobs.keys().copied().collect::<Vec<_>>() {
                        runner.release_launch(id);
                    }
                }
                Event::Subscribed(daemon) => runner.daemons.entry(daemon).or_default().is_stale = true,
            }
        }
    }
    Ok(())
}

enum Event {
    Wake,
    Relaunch,
    /// The daemon may have restarted.
    Subscribed(SavedDaemon),
}

struct Runner {
    store: Store,
    queue: Queue,
    process: HostProcess,
    environment: Environment,
    jobs: BTreeMap<JobId, WaitingJob>,
    daemons: BTreeMap<SavedDaemon, Registration>,
    /// Launch processes that are ending, or that coordinate a running job.
    released: Vec<Child>,
    sender: Sender<Event>,
}

struct WaitingJob {
    request: JobRequest,
    submitted: SystemTime,
    wait_limit: Option<Duration>,
    daemon: SavedDaemon,
    launch: Option<Child>,
    last_launch: Option<Timestamp>,
    crashes: u8,
}

/// The jobs that one daemon has been told about.
#[derive(Default)]
struct Registration {
    ids: BTreeSet<JobId>,
    is_stale: bool,
}

impl Runner {
    /// Returns false if another runner is registered, which is then woken.
    fn is_in_charge(&self) -> io::Result<bool> {
        match self.queue.runner() {
            Some(runner) if runner == self.process => Ok(true),
            Some(runner) if runner.signal(WAKE_SIGNAL) => Ok(false),
            _ => self.queue.set_runner(&self.process).map(|()| true),
        }
    }

    fn reap_launches(&mut self) {
        self.released.retain_mut(|child| matches!(child.try_wait(), Ok(None)));
        for (id, job) in &mut self.jobs {
            let Some(status) = job.launch.as_mut().and_then(|child| child.try_wait().ok().flatten()) else { continue };
            job.launch = None;
            job.crashes += 1;
            if matches!(self.store.progress(*id), Ok(Progress::Started(_) | Progress::Ended(..))) {
                self.queue.remove(*id);
            } else if job.crashes >= CRASHES_MAX && self.queue.file(*id, "").exists() {
                let messages = self.store.dir(*id).join(MESSAGES_FILE);
                self.queue.stall(*id, &format!("its launch keeps failing ({status}); see {}", messages.display()));
            }
        }
    }

    fn read_queue(&mut self) -> io::Result<()> {
        let waiting = self.queue.list()?.waiting;
        let gone: Vec<JobId> = self.jobs.keys().filter(|id| !waiting.contains(id)).copied().collect();
        for id in gone {
            self.release_launch(id);
            self.jobs.remove(&id);
        }
        for id in waiting {
            if !self.jobs.contains_key(&id) {
                match self.load(id) {
                    Ok(job) => self.jobs.extend(job.map(|job| (id, job))),
                    Err(reason) => self.queue.stall(id, &reason),
                }
            }
        }
        Ok(())
    }

    /// Returns `None` if the job is not waiting, or not yet.
    fn load(&self, id: JobId) -> Result<Option<WaitingJob>, String> {
        if !self.queue.check_waiting(&self.store, id).map_err(|error| error.to_string())? {
            return Ok(None);
        }
        let saved = self.queue.read(id).map_err(|error| format!("cannot read its saved command: {error}"))?;
        Ok(Some(WaitingJob {
            request: saved.request,
            submitted: saved.submitted,
            wait_limit: saved.wait_limit,
            daemon: saved.daemon,
            launch: None,
            last_launch: None,
            crashes: 0,
        }))
    }

    /// Applies `--wait`. A launch process does that itself.
    fn expire_jobs(&self) {
        for (id, job) in self.jobs.iter().filter(|(_, job)| job.launch.is_none()) {
            let Some(limit) = job.wait_limit.filter(|limit| age(job.submitted) >= *limit) else { continue };
            let message = format!("timed out after {limit:?} in the queue");
            let end = End::now(JobState::Failed, Some(Exit::WrapperFailed as i32), Some(message));
            match self.store.end_before_start(*id, &end) {
                Ok(_) => self.queue.remove(*id),
                Err(error) => self.queue.stall(*id, &format!("cannot write its record: {error}")),
            }
            let _ = self.sender.send(Event::Wake);
        }
    }

    /// Tells the daemons which jobs wait, and returns those whose turn it is.
    fn register_jobs(&mut self) -> BTreeSet<JobId> {
        for job in self.jobs.values() {
            if !self.daemons.contains_key(&job.daemon) {
                self.daemons.insert(job.daemon.clone(), Registration::default());
                let (daemon, environment, sender) = (job.daemon.clone(), self.environment.clone(), self.sender.clone());
                thread::spawn(move || relay_queue_events(&daemon, &environment, &sender));
            }
        }
        let mut turns = BTreeSet::new();
        for (daemon, registration) in &mut self.daemons {
            let mut jobs: Vec<&WaitingJob> = self.jobs.values().filter(|job| job.daemon == *daemon).collect();
            jobs.sort_by_key(|job| job.submitted);
            let answer = daemon.selector().and_then(|daemon| registration.update(&daemon, &self.environment, &jobs));
            registration.is_stale = answer.is_none();
            // Without the daemon's queue, the oldest job of each shape tries. Its launch reports what is wrong.
            turns.extend(answer.unwrap_or_else(|| {
                let oldest: BTreeMap<u64, JobId> =
                    jobs.iter().rev().map(|job| (job.request.shape, job.request.id)).collect();
                oldest.into_values().collect()
            }));
        }
        turns
    }

    fn assign_launches(&mut self, turns: &BTreeSet<JobId>) {
        let mut jobs: Vec<_> =
            self.jobs.iter().filter(|(id, job)| turns.contains(id) || job.launch.is_some()).collect();
        jobs.sort_by_key(|(_, job)| job.submitted);
        let candidates: Vec<Candidate> = jobs
            .into_iter()
            .map(|(id, job)| Candidate {
                id: *id,
                shape: job.request.shape,
                has_process: job.launch.is_some(),
                last_launch: job.last_launch,
            })
            .collect();
        let chosen = slots::choose(&candidates, clock::now());
        for Candidate { id, has_process, .. } in candidates {
            match (has_process, chosen.contains(&id)) {
                (true, false) => self.release_launch(id),
                (false, true) => match self.spawn_launch(id) {
                    Ok(child) => {
                        let job = self.jobs.get_mut(&id).expect("candidates are waiting jobs");
                        (job.launch, job.last_launch) = (Some(child), Some(clock::now()));
                    }
                    Err(error) => {
                        self.queue.stall(id, &format!("cannot launch it: {error}"));
                        let _ = self.sender.send(Event::Wake);
                    }
                },
                (true, true) | (false, false) => {}
            }
        }
    }

    fn spawn_launch(&self, id: JobId) -> io::Result<Child> {
        let mut submission = self.queue.read(id)?;
        if let Some(agent) = LoginHistory::of(&self.queue).latest_agent() {
            submission.replace_lost_agent(agent);
        }
        let path = self.store.dir(id).join(MESSAGES_FILE);
        let messages = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)?;
        submission.spawn_launch(submission.command().stdout(Stdio::null()).stderr(messages))
    }

    /// Stops the job's launch process, unless the job has started.
    fn release_launch(&mut self, id: JobId) {
        if let Some(mut child) = self.jobs.get_mut(&id).and_then(|job| job.launch.take()) {
            child.stdin = None;
            self.released.push(child);
        }
    }
}

impl Registration {
    /// Sends the changes, and returns the jobs whose turn it is. `jobs` are in the order of submission.
    fn update(
        &mut self,
        daemon: &DaemonSelector,
        environment: &Environment,
        jobs: &[&WaitingJob],
    ) -> Option<Vec<JobId>> {
        let mut client = Client::connect(daemon, environment).ok()?;
        let ids: BTreeSet<JobId> = jobs.iter().map(|job| job.request.id).collect();
        let gone: Vec<JobId> = self.ids.difference(&ids).copied().collect();
        if !gone.is_empty() {
            client.dequeue(&gone).ok()?;
        }
        let is_new = |job: &&&WaitingJob| self.is_stale || !self.ids.contains(&job.request.id);
        let new: Vec<JobRequest> =
            jobs.iter().filter(is_new).map(|job| aged_request(&job.request, job.submitted)).collect();
        self.ids = ids;
        if new.is_empty() { client.queue_turns().ok() } else { client.enqueue(&new).ok() }
    }
}

fn relay_queue_events(daemon: &SavedDaemon, environment: &Environment, sender: &Sender<Event>) {
    let Some(selector) = daemon.selector() else { return };
    loop {
        let next_attempt = clock::now().after(RECONNECT_INTERVAL);
        if let Ok(mut subscription) = Subscription::open_turns(&selector, environment) {
            let _ = sender.send(Event::Subscribed(daemon.clone()));
            while subscription.wait(DAEMON_SILENCE_TIMEOUT).is_ok_and(|has_event| has_event) {
                let _ = sender.send(Event::Wake);
            }
        }
        thread::sleep(next_attempt.since(clock::now()));
    }
}
