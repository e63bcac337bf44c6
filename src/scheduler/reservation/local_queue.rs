//! The waiting jobs that were submitted on this host, by user and in order of submission.
//!
//! Jobs have the same *shape* if they ask for the same amounts under the same conditions. Only a user's oldest few jobs
//! of each shape have their *turn*, which lets them ask the target hosts for a reservation. The others sleep until they
//! are woken, so the length of the queue does not affect the traffic or the targets.

mod order;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::order::{EarlierStarts, Place, Rank};
use crate::model::job::{
    ClaimDetails, ClaimIntent, HELD_SHAPE, JobId, JobRequest, WAITING_JOBS_PER_USER_MAX, WaitReason,
};
use crate::model::reservation::{ProcessToken, QueuePosition, WaitStatus};
use crate::model::{ClaimOrder, SubmissionKey, Timestamp};

/// The turns for one user's jobs of one shape. With more than one, the user is still queued at every host while one job
/// starts.
const ACTIVE_JOBS_PER_GROUP_MAX: usize = 3;

/// The turns for all jobs of one user, which bounds the traffic if their shapes all differ.
const ACTIVE_JOBS_PER_USER_MAX: usize = 32;

/// A process that is silent for this long has been stopped. Sleeping ones renew their subscription every 30 s.
const PROCESS_INACTIVITY_TIMEOUT: Duration = Duration::from_secs(45);

/// Each tick checks this many living processes of a user in rotation, besides those that have a turn.
const PROCESS_CHECKS_PER_TICK: usize = 32;

/// A job is registered by its command, or by the runner of detached jobs and one child.
const PROCESSES_PER_JOB_MAX: usize = 4;

const MICROS_PER_SECOND: u64 = 1_000_000;

/// The current time on both clocks. Only the wall clock means anything to other hosts.
#[derive(Clone, Copy, Debug)]
pub struct ClockReadings {
    /// The monotonic clock.
    pub now: Timestamp,
    /// The wall clock.
    pub unix_micros: u64,
}

/// A process that registers jobs.
#[derive(Clone, Copy, Debug)]
pub struct QueueClient {
    /// Its user.
    pub uid: u32,
    /// The number that it chose.
    pub token: ProcessToken,
    /// Its id, if the daemon can see it.
    pub pid: Option<u32>,
}

/// The user would have more than [`WAITING_JOBS_PER_USER_MAX`] waiting jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueFull;

/// A job in the queue.
#[derive(Clone, Copy, Debug)]
pub struct WaitingJob<'a> {
    /// Its user's name; empty for the moment that the lookup takes.
    pub user: &'a str,
    /// What it asks for.
    pub request: &'a JobRequest,
    /// Time since it was submitted.
    pub age_seconds: u32,
    /// Why it waits; `None` before its first round has ended.
    pub reason: Option<WaitReason>,
    /// The process that registered it first.
    pub pid: Option<u32>,
}

/// The waiting jobs of all local users.
#[derive(Clone, Debug, Default)]
pub struct LocalQueue {
    users: BTreeMap<u32, UserQueue>,
    /// Increases with every registration, so that jobs of equal age keep their order.
    last_registration_micros: u64,
    processes_to_wake: BTreeSet<ProcessToken>,
}

#[derive(Clone, Debug, Default)]
struct UserQueue {
    name: String,
    entries: BTreeMap<(Place, JobId), Entry>,
    places: BTreeMap<JobId, Place>,
    processes: BTreeMap<ProcessToken, Process>,
    last_checked_process: Option<ProcessToken>,
    needs_rescheduling: bool,
}

#[derive(Clone, Copy, Debug)]
struct Process {
    pid: Option<u32>,
    last_heard: Timestamp,
    is_silent: bool,
    has_turn: bool,
}

#[derive(Clone, Debug)]
struct Entry {
    request: JobRequest,
    submitted_at: Timestamp,
    processes: Vec<ProcessToken>,
    reason: Option<WaitReason>,
    /// Whether it has long been avoiding hosts that others of its shape may be able to use.
    is_avoiding_hosts: bool,
    position: QueuePosition,
    first_active_unix_seconds: Option<u64>,
    earlier_starts: EarlierStarts,
    /// Whether a limit has held the job, and no process has looked for a host for it since.
    is_newly_released: bool,
    /// Whether the job has ever been reported as starting. It waits again if its login fails.
    has_tried_to_start: bool,
    /// The number of sleeping jobs that this one represents, so that target hosts can count them as waiting.
    followers: u32,
}

impl LocalQueue {
    /// Registers all of `jobs` or none, for the *runner*: the process that manages a user's detached jobs. A job that
    /// this client has already registered keeps its place, and gets the new shape.
    ///
    /// More jobs may follow, so turns are not assigned until another method is called.
    pub fn enqueue(
        &mut self,
        time: ClockReadings,
        client: QueueClient,
        jobs: Vec<JobRequest>,
    ) -> Result<(), QueueFull> {
        self.check_user_job_limit(client.uid, &jobs)?;
        for job in jobs {
            self.last_registration_micros = time.unix_micros.max(self.last_registration_micros + 1);
            let submitted = SubmissionKey(
                self.last_registration_micros.saturating_sub(u64::from(job.age_seconds) * MICROS_PER_SECOND),
            );

            let user = self.users.entry(client.uid).or_default();
            user.move_if_new_to_client(client.token, job.id, Place::new(time, &job, submitted));

            let shape = job.shape;
            let key = user.register(time, client, job, submitted);
            if let Some(entry) = user.entries.get_mut(&key).filter(|entry| entry.request.shape != shape) {
                entry.is_newly_released = entry.is_held();
                entry.request.shape = shape;
                entry.reason = None;
                entry.is_avoiding_hosts = false;
                user.needs_rescheduling = true;
            }
        }
        Ok(())
    }

    /// Registers `job` if necessary, and records its status.
    pub fn report_waiting(
        &mut self,
        time: ClockReadings,
        client: QueueClient,
        job: JobRequest,
        status: WaitStatus,
    ) -> Result<QueuePosition, QueueFull> {
        self.check_user_job_limit(client.uid, std::slice::from_ref(&job))?;
        let user = self.users.entry(client.uid).or_default();
        let key = user.register(time, client, job, status.submitted);

        if let Some(entry) = user.entries.get_mut(&key) {
            let before = (entry.is_starting(), entry.is_avoiding_hosts);
            entry.reason = status.reason;
            entry.is_avoiding_hosts = status.is_avoiding_hosts;
            user.needs_rescheduling |= before != (entry.is_starting(), entry.is_avoiding_hosts);
            user.needs_rescheduling |= std::mem::take(&mut entry.is_newly_released);
        }
        if status.reason == Some(WaitReason::Starting) {
            user.record_start(time, key);
        }

        user.select_active_jobs(time, &mut self.processes_to_wake);
        Ok(user.entries[&key].position)
    }

    /// Withdraws the client's registration of the jobs. A job stays while another process has registered it.
    pub fn dequeue(&mut self, time: ClockReadings, client: QueueClient, ids: &[JobId]) {
        let Some(user) = self.users.get_mut(&client.uid) else { return };
        user.withdraw(|id, token| token == client.token && ids.contains(&id));
        user.select_active_jobs(time, &mut self.processes_to_wake);
    }

    /// The client's jobs that have their turn, oldest first.
    pub fn turns(&mut self, time: ClockReadings, client: QueueClient) -> Vec<JobId> {
        self.record_activity(time, client);
        let entries = self.users.get(&client.uid).into_iter().flat_map(|user| user.entries.values());
        entries
            .filter(|entry| entry.position.has_turn && entry.processes.contains(&client.token))
            .map(|entry| entry.request.id)
            .collect()
    }

    /// Notes that the client is running.
    pub fn record_activity(&mut self, time: ClockReadings, client: QueueClient) {
        let Some(user) = self.users.get_mut(&client.uid) else { return };
        user.record_activity(time.now, client.token);
        user.select_active_jobs(time, &mut self.processes_to_wake);
    }

    /// Describes a job to a target host. A job that is not in the queue counts as submitted now.
    #[must_use]
    pub fn claim_details(
        &self,
        time: ClockReadings,
        uid: u32,
        user: String,
        job: &JobRequest,
        intent: ClaimIntent,
    ) -> ClaimDetails {
        let queued = self.users.get(&uid).and_then(|queue| {
            let place = *queue.places.get(&job.id)?;
            let entry = queue.entries.get(&(place, job.id))?;
            Some((queue.seniority(place, entry), entry))
        });
        let first_turn = queued.and_then(|(_, entry)| entry.first_active_unix_seconds);
        let first_turn_unix_seconds = first_turn.unwrap_or(time.unix_micros / MICROS_PER_SECOND);
        let key = queued.map_or(SubmissionKey(time.unix_micros), |(seniority, _)| seniority.submitted);
        let submission = key.submission(first_turn_unix_seconds);

        let order = if submission.is_interactive {
            ClaimOrder::Interactive { first_turn_unix_seconds }
        } else if job.hosts > 1 {
            ClaimOrder::MultiHost { first_turn_unix_seconds }
        } else {
            let date = queued.map(|(seniority, _)| seniority.date_unix_seconds);
            let date_unix_seconds = date.unwrap_or(time.unix_micros / MICROS_PER_SECOND);
            ClaimOrder::SingleHost { date_unix_seconds }
        };

        ClaimDetails {
            user,
            job: job.id,
            cpus: job.resources.cpus,
            memory_mib: job.resources.memory_mib,
            min_free_memory_mib: job.min_free_memory_mib,
            hosts: job.hosts,
            time_limit_seconds: job.time_limit_seconds,
            submitted_unix_micros: submission.unix_micros,
            order,
            followers: queued.map_or(0, |(_, entry)| entry.followers),
            intent,
            gpu_share_mib: job.resources.gpu_share_mib,
        }
    }

    /// Removes the jobs of dead processes, and passes over those of stopped ones.
    pub fn tick(&mut self, time: ClockReadings, is_alive: impl Fn(u32) -> bool) {
        self.users.retain(|_, user| {
            user.remove_dead_processes(time.now, &is_alive);
            user.select_active_jobs(time, &mut self.processes_to_wake);
            !user.entries.is_empty()
        });
    }

    /// Fills in the names of users that have none yet, or only a number such as `user 1000`.
    pub fn resolve_user_names(&mut self, mut name_of: impl FnMut(u32) -> Option<String>) {
        for (uid, user) in &mut self.users {
            let lacks_name = user.name.is_empty() || user.name.starts_with("user ");
            if lacks_name && let Some(name) = name_of(*uid) {
                user.name = name;
            }
        }
    }

    /// Returns the processes whose turns have changed since the last call.
    pub fn take_processes_to_wake(&mut self) -> BTreeSet<ProcessToken> {
        std::mem::take(&mut self.processes_to_wake)
    }

    /// All jobs, by user and then in order. Ages are inexact by up to a second, so none is allowed to exceed that of
    /// the job before it, unless that job has overtaken it.
    pub fn waiting_jobs(&self, now: Timestamp) -> impl Iterator<Item = WaitingJob<'_>> {
        self.users.values().flat_map(move |user| {
            let mut ages = BTreeMap::<Rank, Duration>::new();
            user.entries.iter().map(move |((place, _), entry)| {
                let age = ages.entry(place.rank).or_insert(Duration::MAX);
                *age = now.since(entry.submitted_at).min(*age);
                WaitingJob {
                    user: &user.name,
                    request: &entry.request,
                    age_seconds: u32::try_from(age.as_secs()).unwrap_or(u32::MAX),
                    reason: entry.listed_reason(),
                    pid: entry.processes.first().and_then(|token| user.processes.get(token)?.pid),
                }
            })
        })
    }

    /// Whether no timer is needed.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.users.is_empty()
    }

    fn check_user_job_limit(&self, uid: u32, jobs: &[JobRequest]) -> Result<(), QueueFull> {
        let Some(user) = self.users.get(&uid) else { return Ok(()) };
        let new_job_count = jobs.iter().filter(|job| !user.places.contains_key(&job.id)).count();
        if user.entries.len() + new_job_count <= WAITING_JOBS_PER_USER_MAX { Ok(()) } else { Err(QueueFull) }
    }
}

impl UserQueue {
    /// Returns the key of the job's entry.
    fn register(
        &mut self,
        time: ClockReadings,
        client: QueueClient,
        job: JobRequest,
        submitted: SubmissionKey,
    ) -> (Place, JobId) {
        let process = Process { pid: client.pid, last_heard: time.now, is_silent: false, has_turn: false };
        self.processes.entry(client.token).or_insert(process);
        self.record_activity(time.now, client.token);

        let key = (*self.places.entry(job.id).or_insert_with(|| Place::new(time, &job, submitted)), job.id);
        let entry = self.entries.entry(key).or_insert_with(|| Entry {
            submitted_at: time.now.before(Duration::from_secs(job.age_seconds.into())),
            request: job,
            processes: Vec::new(),
            reason: None,
            is_avoiding_hosts: false,
            position: QueuePosition { has_turn: false, ahead: 0 },
            first_active_unix_seconds: None,
            earlier_starts: EarlierStarts::default(),
            is_newly_released: false,
            has_tried_to_start: false,
            followers: 0,
        });

        if !entry.processes.contains(&client.token) {
            // If the list is full, the new process replaces the last one.
            entry.processes.truncate(PROCESSES_PER_JOB_MAX - 1);
            entry.processes.push(client.token);
            self.needs_rescheduling = true;
        }
        key
    }

    /// Notes a job's start on the user's later jobs, which target hosts then serve after those of other users with an
    /// equal share. A job that reserves nothing costs no job its place.
    ///
    /// Only the first try counts, or a job whose logins keep failing would keep its user's other jobs at the back.
    fn record_start(&mut self, time: ClockReadings, key: (Place, JobId)) {
        let Some(entry) = self.entries.get_mut(&key) else { return };
        if entry.has_tried_to_start || entry.request.resources.is_empty() {
            return;
        }
        entry.has_tried_to_start = true;

        let resources = entry.request.resources;
        for (_, later) in self.entries.range_mut(key..).skip(1) {
            later.earlier_starts.record(time, resources);
        }
    }

    /// Gives a job the runner's submission time, if only other processes have registered the job.
    ///
    /// After a restart of the daemon, the runner's child may register the job first. Ages are in whole seconds, so the
    /// child's time could put the job out of order.
    fn move_if_new_to_client(&mut self, token: ProcessToken, id: JobId, new_place: Place) {
        let Some(place) = self.places.get_mut(&id) else { return };
        let Some(entry) = self.entries.remove(&(*place, id)) else { return };
        if !entry.processes.contains(&token) {
            *place = new_place;
        }
        self.entries.insert((*place, id), entry);
    }

    fn record_activity(&mut self, now: Timestamp, token: ProcessToken) {
        if let Some(process) = self.processes.get_mut(&token) {
            process.last_heard = now;
            self.needs_rescheduling |= std::mem::take(&mut process.is_silent);
        }
    }

    /// Removes the selected registrations, and the jobs and processes that have none left.
    fn withdraw(&mut self, is_selected: impl Fn(JobId, ProcessToken) -> bool) {
        let mut registered_processes = BTreeSet::new();
        self.entries.retain(|(_, id), entry| {
            entry.processes.retain(|token| !is_selected(*id, *token));
            registered_processes.extend(entry.processes.iter().copied());
            if entry.processes.is_empty() {
                self.places.remove(id);
            }
            !entry.processes.is_empty()
        });

        self.processes.retain(|token, _| registered_processes.contains(token));
        self.needs_rescheduling = true;
    }

    /// Withdraws the registrations of dead processes. A process whose id is unknown counts as dead once it is silent.
    fn remove_dead_processes(&mut self, now: Timestamp, is_alive: impl Fn(u32) -> bool) {
        for process in self.processes.values_mut() {
            let is_silent = now.since(process.last_heard) > PROCESS_INACTIVITY_TIMEOUT;
            self.needs_rescheduling |= std::mem::replace(&mut process.is_silent, is_silent) != is_silent;
        }

        let mut dead = BTreeSet::new();
        // Check every process that has a turn, and a limited number of others, starting after the last one checked.
        // Dead processes do not use up checks, so a killed batch is removed in one tick.
        let mut checks_left = PROCESS_CHECKS_PER_TICK;
        let last_checked_token = self.last_checked_process;
        let processes_after_cursor = self.processes.iter().filter(|(token, _)| Some(**token) > last_checked_token);
        for (token, process) in
            processes_after_cursor.chain(self.processes.iter().filter(|(token, _)| Some(**token) <= last_checked_token))
        {
            if checks_left == 0 && !process.has_turn {
                continue;
            }
            if !process.pid.map_or(!process.is_silent, &is_alive) {
                dead.insert(*token);
            } else if checks_left > 0 {
                checks_left -= 1;
                self.last_checked_process = Some(*token);
            }
        }

        // `withdraw` also drops processes without a job, which `register` leaves behind if a job has too many.
        if !dead.is_empty() || self.processes.len() > self.entries.len() * PROCESSES_PER_JOB_MAX {
            self.withdraw(|_, token| dead.contains(&token));
        }
    }

    /// Gives turns to the oldest request of every group, then to the second oldest, and so on.
    ///
    /// A *group* is the requests of one shape. Those that avoid hosts form a separate group, so that they do not block
    /// the rest. A request that is starting keeps its turn without using one up, and a stopped or held one gets none.
    ///
    /// The jobs that a limit has released get their turns one after another, each when the previous one has begun to
    /// ask. If three began at once, any of them could win a free GPU.
    fn select_active_jobs(&mut self, time: ClockReadings, processes_to_wake: &mut BTreeSet<ProcessToken>) {
        if !std::mem::take(&mut self.needs_rescheduling) {
            return;
        }

        let is_running = |token: &ProcessToken| self.processes.get(token).is_some_and(|process| !process.is_silent);
        // For each group, keyed by shape and by whether it avoids hosts: its size, and the index of its oldest request.
        let mut groups = BTreeMap::<(u64, bool), (usize, usize)>::new();
        // For each request that could get a turn: its place in its group, its index, and the index of the group's
        // oldest request. With requests a1, a2 and b1 in groups a and b, sorting gives a1, b1, a2.
        let mut candidates = Vec::new();
        let mut released_shapes = BTreeSet::new();
        for (index, entry) in self.entries.values().enumerate() {
            if !entry.is_starting() && !entry.is_held() && entry.processes.iter().any(is_running) {
                let (size, oldest) = groups.entry((entry.request.shape, entry.is_avoiding_hosts)).or_insert((0, index));
                let follows_released_job = entry.is_newly_released && !released_shapes.insert(entry.request.shape);
                if *size < ACTIVE_JOBS_PER_GROUP_MAX && !follows_released_job {
                    candidates.push((*size, index, *oldest));
                }
                *size += 1;
            }
        }
        candidates.sort_unstable();
        candidates.truncate(ACTIVE_JOBS_PER_USER_MAX);

        // Each request that gets a turn, with the number of sleeping requests that it represents. A group's oldest
        // request represents that group, and the user's oldest represents the groups without a turn.
        let mut followers: BTreeMap<usize, usize> = candidates.iter().map(|(_, index, _)| (*index, 0)).collect();
        for (size, oldest) in groups.into_values() {
            let active_count = candidates.iter().filter(|(_, _, group)| *group == oldest).count();
            let representative = if active_count > 0 { oldest } else { candidates[0].1 };
            *followers.entry(representative).or_default() += size - active_count;
        }

        self.processes.values_mut().for_each(|process| process.has_turn = false);
        for (index, entry) in self.entries.values_mut().enumerate() {
            let has_turn = entry.is_starting() || followers.contains_key(&index);
            if has_turn != entry.position.has_turn {
                processes_to_wake.extend(entry.processes.iter().copied());
            }
            entry.position = QueuePosition { has_turn, ahead: index as u32 };
            entry.followers = followers.get(&index).map_or(0, |count| *count as u32);
            if has_turn {
                entry.first_active_unix_seconds.get_or_insert(time.unix_micros / MICROS_PER_SECOND);
                for token in &entry.processes {
                    self.processes.entry(*token).and_modify(|process| process.has_turn = true);
                }
            }
        }
        self.reorder_first_turns();
    }
}

impl Entry {
    fn listed_reason(&self) -> Option<WaitReason> {
        let may_start = self.position.has_turn && !self.is_held();
        if may_start { self.reason } else { Some(WaitReason::EarlierJobs) }
    }

    fn is_held(&self) -> bool {
        self.request.shape == HELD_SHAPE
    }

    fn is_starting(&self) -> bool {
        self.reason == Some(WaitReason::Starting)
    }
}
