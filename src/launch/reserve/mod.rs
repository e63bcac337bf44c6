//! Makes a command wait until hosts have room for it, and reserves that room. `run`, `workers`, `smarterSSH --gpu` and
//! `--wait` use it.
//!
//! If a command has to queue, it first waits in the local daemon for its *turn* among its user's requests. It then
//! repeats *rounds* until it succeeds or its time is up. Each round ranks the hosts and sends *claims*, each of which
//! asks one host for resources. A host answers with a *grant*, or queues the claim. Once the work starts, a process on
//! the host, the *holder*, renews the grant. See `docs/internals/reservations.md`.

pub mod attempts;
mod claims;
mod feasibility;
pub mod listing;
mod open_claims;
mod suitability;
mod turns;

use std::cell::Cell;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::thread;
use std::time::Duration;

use open_claims::OpenClaims;

use super::ssh::candidates::is_name_allowed;
use crate::cli::console::Console;
use crate::cli::demo;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::{HostQuery, HostTableReply};
use crate::cli::host_table::is_lone_collector;
use crate::cli::settings::client_failure;
use crate::client::notifications::Subscription;
use crate::client::{Client, ClientError, HostTable, QueueError, Refusal};
use crate::config::values::WaitTime;
use crate::facts::GpuRequest;
use crate::model::job::{JobId, JobRequest, Resources, WaitReason};
use crate::model::parse::duration::format_limit;
use crate::model::reservation::{RequestId, SubscriptionTopic};
use crate::model::{Claim, HostView, Timestamp};
use crate::os::{clock, entropy};
use crate::scheduler::placement::{ExclusionReason, Ranking};
pub(crate) use crate::scheduler::reservation::waiter::WaitLimit;
use crate::scheduler::reservation::waiter::{BlockReason, Waiter};

/// Minimum time between two progress messages.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// How long a job waits for a daemon that does not answer at first. It covers a hang that the service's watchdog ends.
const DAEMON_RESTART_TIMEOUT: Duration = Duration::from_mins(2);
/// The same if nothing shows that a daemon is installed or was running.
const DAEMON_FIRST_START_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause between attempts to reach the daemon doubles, so that a thousand commands that start together do not overload it.
const RESTART_POLL_INTERVAL: Duration = Duration::from_millis(100);
const RESTART_POLL_INTERVAL_MAX: Duration = Duration::from_secs(3);

/// Converts the value of `--wait [TIME]`.
pub(crate) fn to_wait_limit(wait: Option<Option<WaitTime>>) -> WaitLimit {
    match wait {
        None => WaitLimit::None,
        Some(None) => WaitLimit::Forever,
        Some(Some(WaitTime(limit))) => WaitLimit::For(limit),
    }
}

/// Returns a number that is equal for requests that the same hosts can serve.
pub(crate) fn request_constraints_hash(query: &HostQuery, resources: Resources, hosts: u16) -> u64 {
    let mut hasher = DefaultHasher::new();
    query.hash_constraints(&mut hasher);
    (resources, hosts).hash(&mut hasher);
    hasher.finish()
}

/// Whether the host must reserve CPUs or memory for the job, or confirm that memory is free.
fn needs_cpus_or_memory(job: &JobRequest) -> bool {
    job.resources.cpus > 0 || job.resources.memory_mib > 0 || job.min_free_memory_mib > 0
}

/// What the reservation is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReservationPurpose {
    /// The user starts the work, so there will be no holder.
    Listing,
    /// An ssh session.
    Session,
    /// A job of `peermon run`. It waits by default, so an impossible request is an error. Without GPUs, CPUs or memory,
    /// it queues only after a round has found no eligible host.
    Job,
    /// A worker of `peermon workers`. It may wait for days, so it queues only for GPUs, CPUs or memory.
    Worker,
}

/// Permission to start on a host.
#[derive(Clone, Copy, Debug)]
pub(crate) struct GrantedReservation {
    pub claim: Claim,
    /// One bit per GPU.
    pub gpu_mask: u32,
    /// What the host has reserved.
    pub resources: Resources,
}

/// One round's connection to the local daemon.
struct DaemonConnection {
    client: Client,
    /// Why nothing more may be sent. After a timeout, the next reply could belong to an earlier claim.
    error: Option<ClientError>,
}

impl DaemonConnection {
    fn new(client: Client) -> Self {
        Self { client, error: None }
    }
}

/// The state that lasts for one round.
pub(crate) struct HostSelectionRound<'a> {
    daemon: &'a mut DaemonConnection,
    pub table: &'a HostTable,
    pub ranking: Ranking<'a>,
    /// Set if the round fails only because hosts cannot be reached at present.
    pub are_hosts_unreachable: bool,
}

/// One command's request. The submodules share this state: `turns` waits in the local queue, `claims` talks to the
/// hosts, `suitability` applies their limits, and `feasibility` rejects an impossible request.
#[derive(Debug)]
pub(crate) struct ReservationRequester {
    /// Interprets the hosts' answers, and decides when the next round starts and when the time is up.
    waiter: Waiter,
    job: JobRequest,
    /// Identifies the request in its claims.
    waiter_id: u32,
    gpus: Option<GpuRequest>,
    wait_limit: WaitLimit,
    /// The limit that the user gave. It exceeds `wait_limit` if the job has already waited in the queue.
    submitted_wait_limit: WaitLimit,
    purpose: ReservationPurpose,
    /// The number of hosts that a job needs.
    host_count: usize,
    started: Timestamp,
    started_unix_micros: u64,
    is_interactive: bool,
    /// Whether the request has been sent to the local daemon's queue, and must leave it.
    is_registered: bool,
    /// Why the last round failed.
    wait_reason: Option<WaitReason>,
    /// When the request first met an eligible host on which it had failed before. After 10 s, the user's later requests
    /// may overtake it.
    avoiding_hosts_since: Option<Timestamp>,
    open_claims: OpenClaims,
    /// Whether this request has waited, or continues or follows an earlier request. A failed fetch of the host table is
    /// then retried until the time is up.
    has_waited: bool,
    /// Only the first round prints the candidates and `--explain`.
    is_first_round: bool,
    /// Whether a round has failed for lack of an eligible host.
    has_seen_host_shortage: bool,
    /// Whether a round has brought some hosts, but too few. Later rounds then ask the hosts in id order.
    has_had_partial_grant: bool,
    /// Whether the check for an impossible request is over, even if it ended in a warning.
    is_feasibility_known: bool,
    subscription: Option<Subscription>,
    last_progress_message: Option<(Timestamp, String)>,
    /// The available memory that the progress message shows. It ignores changes of up to a tenth.
    reported_memory_mib: Cell<u32>,
}

impl ReservationRequester {
    pub fn new(gpus: Option<&GpuRequest>, wait_limit: WaitLimit, purpose: ReservationPurpose) -> Self {
        let job = JobRequest {
            id: JobId::from_random(entropy::random_u64()),
            label: String::new(),
            resources: gpus.map_or_default(GpuRequest::resources),
            min_free_memory_mib: 0,
            hosts: 1,
            time_limit_seconds: None,
            age_seconds: 0,
            shape: 0,
            is_first: false,
        };
        Self::for_job(job, gpus.cloned(), wait_limit, purpose)
    }

    /// Describes the job, including its number of hosts. Call it before the first round.
    pub fn with_job(self, job: JobRequest) -> Self {
        Self::for_job(job, self.gpus, self.wait_limit, self.purpose)
    }

    fn for_job(job: JobRequest, gpus: Option<GpuRequest>, wait_limit: WaitLimit, purpose: ReservationPurpose) -> Self {
        let expects_holder = (gpus.is_some() || needs_cpus_or_memory(&job)) && purpose != ReservationPurpose::Listing;
        let id = RequestId { expects_holder, waiter: entropy::random_u64() as u32, attempt: 0 };
        let started = clock::now();

        Self {
            // A request without GPUs still claims a count of one, because a count of zero cancels a claim.
            waiter: Waiter::new(started, id, job.resources.gpus.max(1), wait_limit)
                .with_job(job.hosts, needs_cpus_or_memory(&job)),
            waiter_id: id.waiter,
            host_count: job.hosts.into(),
            job,
            gpus,
            wait_limit,
            submitted_wait_limit: wait_limit,
            purpose,
            started,
            started_unix_micros: clock::unix_micros(),
            is_interactive: false,
            is_registered: false,
            wait_reason: None,
            avoiding_hosts_since: None,
            open_claims: OpenClaims::default(),
            has_waited: false,
            is_first_round: true,
            has_seen_host_shortage: false,
            has_had_partial_grant: false,
            is_feasibility_known: false,
            subscription: None,
            last_progress_message: None,
            reported_memory_mib: Cell::new(0),
        }
    }

    /// Continues a request that was accepted earlier, so that a daemon that is down or has just restarted only delays it.
    pub fn into_resumed(self, submitted_wait_limit: WaitLimit) -> Self {
        Self { submitted_wait_limit, has_waited: true, is_feasibility_known: true, ..self }
    }

    pub fn open_claims(&self) -> OpenClaims {
        self.open_claims.clone()
    }

    pub fn job_id(&self) -> JobId {
        self.job.id
    }

    /// Makes the checks of a job's first round, without queueing.
    pub fn check_request(&mut self, query: &HostQuery, console: &Console) -> Result<HostTableReply, Failure> {
        let query = query.clone().including_busy_gpus();
        let mut reply = self.fetch_first_table(&query, console, || query.fetch_and_print_warnings(console))?;
        loop {
            self.check_request_is_feasible(&query, &reply.table, console)?;
            if self.is_feasibility_known {
                return Ok(reply);
            }

            // The daemon has just started, and may still find a suitable host.
            thread::sleep(RESTART_POLL_INTERVAL);
            reply = self.fetch_first_table(&query, console, || query.fetch_host_table())?;
        }
    }

    pub fn host_count(&self) -> usize {
        self.host_count
    }

    /// A further request of the same kind. It repeats no warnings, and outlasts a restart of the daemon from the start.
    pub fn next_requester(&mut self) -> Self {
        self.subscription = None;
        let job = JobRequest { id: JobId::from_random(entropy::random_u64()), age_seconds: 0, ..self.job.clone() };
        let requester = Self::for_job(job, self.gpus.clone(), self.wait_limit, self.purpose);
        Self {
            has_waited: true,
            is_first_round: false,
            is_feasibility_known: true,
            last_progress_message: self.last_progress_message.take(),
            ..requester
        }
    }

    /// Whether a host has to agree before the work starts.
    fn needs_reservation(&self) -> bool {
        let should_queue = match self.purpose {
            ReservationPurpose::Listing | ReservationPurpose::Session => true,
            ReservationPurpose::Job => self.has_seen_host_shortage,
            ReservationPurpose::Worker => false,
        };
        self.gpus.is_some() || needs_cpus_or_memory(&self.job) || self.wait_limit != WaitLimit::None && should_queue
    }

    /// Whether `host` could serve the request once it is up and idle.
    pub fn could_ever_use(&self, query: &HostQuery, table: &HostTable, host: &HostView) -> bool {
        // A listing may be that of `peermon query`, which `[ssh] names` does not restrict.
        let is_allowed = self.purpose == ReservationPurpose::Listing || is_name_allowed(query, host);
        is_allowed && self.could_run_job(query, table, host) && self.exceeded_limit(host).is_none()
    }

    /// Whether the wait limit allows another round.
    pub fn may_wait(&self) -> bool {
        match self.wait_limit {
            WaitLimit::None => false,
            WaitLimit::For(limit) => clock::now().since(self.started) < limit,
            WaitLimit::Forever => true,
        }
    }

    /// Calls `attempt` with a new ranking until it succeeds, fails permanently or the wait limit is reached. Also returns the
    /// last round's table, which predates its grants.
    fn retry_until_hosts_acquired<T>(
        &mut self,
        query: &HostQuery,
        console: &Console,
        prepare_table: impl Fn(&mut HostTable),
        attempt: impl FnMut(&mut Self, &mut HostSelectionRound<'_>) -> Result<T, Failure>,
    ) -> Result<(T, HostTableReply), Failure> {
        if self.purpose == ReservationPurpose::Worker {
            // A pool of workers skips the hosts that it already uses, so its requests differ from all others.
            self.use_separate_queue();
        } else if self.job.shape == 0 {
            // Requests that the same hosts can serve have the same *shape*, and take turns in the local queue. Zero
            // means that the caller has set none.
            self.job.shape = request_constraints_hash(query, self.job.resources, self.job.hosts);
        }

        // Gossip lags behind releases, so hosts whose GPUs look taken are asked too.
        let result = self.run_rounds(&query.clone().including_busy_gpus(), console, prepare_table, attempt);
        self.leave_queue(query, result.is_ok());
        result
    }

    fn run_rounds<T>(
        &mut self,
        query: &HostQuery,
        console: &Console,
        prepare_table: impl Fn(&mut HostTable),
        mut attempt: impl FnMut(&mut Self, &mut HostSelectionRound<'_>) -> Result<T, Failure>,
    ) -> Result<(T, HostTableReply), Failure> {
        loop {
            let (mut daemon, mut table) = self.begin_selection_round(query, console)?;
            prepare_table(&mut table);
            let mut ranking = query.rank(&table);
            self.exclude_unsuitable_hosts(&mut ranking);

            let mut round =
                HostSelectionRound { daemon: &mut daemon, table: &table, ranking, are_hosts_unreachable: false };
            match attempt(self, &mut round) {
                Ok(value) => return Ok((value, HostTableReply { client: daemon.client, table, warnings: Vec::new() })),
                Err(failure) => self.end_failed_selection_round(query, &mut round, failure, console)?,
            }
        }
    }

    /// Waits for the request's turn and fetches the table. Once waiting has begun, it outlasts a restart of the daemon.
    fn begin_selection_round(
        &mut self,
        query: &HostQuery,
        console: &Console,
    ) -> Result<(DaemonConnection, HostTable), Failure> {
        loop {
            let HostTableReply { client, table, .. } = if self.has_waited {
                match query.fetch_host_table() {
                    Ok(reply) => reply,
                    // This includes an unknown label in `--where`: a restarted daemon knows no labels at first.
                    Err(failure) => {
                        self.wait_for_next_round(query, failure, console)?;
                        continue;
                    }
                }
            } else {
                self.fetch_first_table(query, console, || query.fetch_and_print_warnings(console))?
            };
            self.check_request_is_feasible(query, &table, console)?;

            let mut daemon = DaemonConnection::new(client);
            match self.enqueue_and_check_turn(&mut daemon.client) {
                Ok(true) => return Ok((daemon, table)),
                Err(error @ QueueError::Full(_)) => return Err(turns::queue_full_error(&error)),
                Err(QueueError::Client(error)) if error.refusal() == Some(Refusal::UnsupportedRequest) => {
                    return Err(client_failure(&error, &query.daemon));
                }
                Ok(false) => self.release_keeping_queue_position(&mut daemon, |_| true),
                // The daemon is restarting or overloaded, which sleeping outlasts.
                Err(_) => thread::sleep(RESTART_POLL_INTERVAL),
            }

            // A sleeping request needs only one of the daemon's connections, and no table.
            drop((daemon, table));
            self.sleep_until_turn(query, console);
        }
    }

    /// Checks that the daemon answers `query`, and waits for it as the first round would.
    pub fn await_daemon(&mut self, query: &HostQuery, console: &Console) -> Result<(), Failure> {
        self.fetch_first_table(query, console, || query.fetch_host_table()).map(drop)
    }

    fn fetch_first_table(
        &mut self,
        query: &HostQuery,
        console: &Console,
        fetch: impl Fn() -> Result<HostTableReply, Failure>,
    ) -> Result<HostTableReply, Failure> {
        demo::register_caller(&query.daemon);

        let started = clock::now();
        let mut pause = RESTART_POLL_INTERVAL;
        loop {
            match fetch() {
                Err(failure)
                    if failure.exit == Exit::NoDaemon && clock::now().since(started) < self.restart_timeout(query) =>
                {
                    self.report_progress(failure.message, console);
                    thread::sleep(pause.min(self.restart_timeout(query).saturating_sub(clock::now().since(started))));
                    pause = (pause * 2).min(RESTART_POLL_INTERVAL_MAX);
                }
                result => return result,
            }
        }
    }

    fn restart_timeout(&self, query: &HostQuery) -> Duration {
        let is_daemon_installed = query.daemon.appears_installed(&query.settings.environment);
        let timeout = if is_daemon_installed { DAEMON_RESTART_TIMEOUT } else { DAEMON_FIRST_START_TIMEOUT };
        match (self.purpose, self.wait_limit) {
            (ReservationPurpose::Job | ReservationPurpose::Worker, WaitLimit::Forever) => timeout,
            (ReservationPurpose::Job, WaitLimit::For(limit)) => limit.min(timeout),
            _ => Duration::ZERO,
        }
    }

    /// Prints why the request is waiting, if the reason has changed.
    fn report_progress(&mut self, reason: String, console: &Console) {
        let now = clock::now();
        if self.last_progress_message.as_ref().is_none_or(|(reported_at, last_reason)| {
            *last_reason != reason && now.since(*reported_at) >= PROGRESS_INTERVAL
        }) {
            console.info(format_args!("waiting: {reason}"));
            self.last_progress_message = Some((now, reason));
        }
    }

    /// Sleeps until the next round, or returns `failure` if there will be none.
    fn end_failed_selection_round(
        &mut self,
        query: &HostQuery,
        HostSelectionRound { daemon, table, ranking, are_hosts_unreachable }: &mut HostSelectionRound<'_>,
        mut failure: Failure,
        console: &Console,
    ) -> Result<(), Failure> {
        // A lack of hosts is retried until the time is up, which is very soon if the request may not wait. Unreachable
        // hosts are retried only if the request may wait. Any other failure is final.
        let lacks_hosts = !*are_hosts_unreachable && matches!(failure.exit, Exit::NoEligibleHost | Exit::Partial);
        let is_retryable = lacks_hosts || *are_hosts_unreachable && self.wait_limit != WaitLimit::None;
        self.has_seen_host_shortage |= lacks_hosts;

        let reason = match self.waiter.wait_reason() {
            _ if *are_hosts_unreachable => WaitReason::Unreachable,
            reason => reason.unwrap_or(WaitReason::NoEligibleHost),
        };
        self.update_wait_reason(daemon, reason);

        if let Some(host) = self.waiter.take_expired_set_aside_host() {
            let name = claims::host_name(table, host);
            console.info(format_args!("{name} has stopped setting resources aside for this request; it keeps waiting, and tries any other host"));
        }

        if lacks_hosts
            && ranking.eligible.len() < self.host_count
            && let Some(limits) = self.describe_exceeded_limits(table, ranking.hosts_excluded_by_filters())
        {
            failure.message += &format!("\n    {limits}");
        }

        if lacks_hosts && self.wait_limit != WaitLimit::None && self.purpose != ReservationPurpose::Worker {
            self.queue_at_ineligible_hosts(query, daemon, table, ranking);
        }

        if is_lone_collector(table) && self.wait_limit != WaitLimit::None {
            // Progress messages have no hint, and this wait may never end.
            failure.message += &format!("\n    {}", std::mem::take(&mut failure.hint));
        }

        let result = if is_retryable { self.wait_for_next_round(query, failure, console) } else { Err(failure) };
        if result.is_err() {
            self.cancel_claims(daemon, |_| true);
        }
        result
    }

    /// Takes a position at the hosts that may become eligible, so that they then serve the waiting requests in order.
    fn queue_at_ineligible_hosts(
        &mut self,
        query: &HostQuery,
        daemon: &mut DaemonConnection,
        table: &HostTable,
        ranking: &Ranking<'_>,
    ) {
        let mut hosts: Vec<_> = ranking.hosts_excluded_by_filters().collect();
        for (host, reason) in &ranking.excluded {
            let is_temporary = matches!(
                reason,
                ExclusionReason::Drained(_) | ExclusionReason::ConsoleInUse | ExclusionReason::Thrashing(_)
            );
            if is_temporary {
                hosts.push(*host);
            }
        }
        hosts.retain(|host| self.could_ever_use(query, table, host));

        let shortlist = self.waiter.choose_hosts_to_queue_at(hosts.iter().map(|host| host.id).collect());
        for host in hosts.into_iter().filter(|host| shortlist.contains(&host.id)) {
            // A claim that accepts no GPU or job slot only takes a place in the queue.
            let claim = self.waiter.build_claim(clock::now(), host.id, 0);
            // An immediate answer may belong to the previous round's claim, so send this claim again.
            if self.send_claim(daemon, host.id, claim).is_some() {
                self.send_claim(daemon, host.id, claim);
            }
        }
    }

    /// Sleeps until the next round or a wake-up, or returns `failure` if the time is up.
    fn wait_for_next_round(&mut self, query: &HostQuery, failure: Failure, console: &Console) -> Result<(), Failure> {
        let now = clock::now();
        // A *settling* host is sampling its GPUs or has just restarted.
        let is_wait_likely_brief =
            matches!(self.waiter.most_promising_host(), Some((BlockReason::Settling | BlockReason::Silent, _)))
                && now.since(self.started) < PROGRESS_INTERVAL;
        let Some(delay) = self.waiter.end_round(now) else {
            let WaitLimit::For(limit) = self.submitted_wait_limit else { return Err(failure) };
            let message = format!("timed out after {}: {}", format_limit(limit), failure.message);
            return Err(Failure { message, ..failure });
        };

        self.has_waited = true;
        self.is_first_round = false;
        if !is_wait_likely_brief && self.wait_limit != WaitLimit::None {
            self.report_progress(failure.message, console);
        }

        let topic = SubscriptionTopic::Waiter(self.waiter_id);
        let open = || Subscription::open(&query.daemon, &query.settings.environment, topic).ok();
        let subscription = self.subscription.take().or_else(open);
        self.subscription = subscription.and_then(|mut events| events.wait_for_event(delay).is_ok().then_some(events));
        if self.subscription.is_none() {
            thread::sleep(now.after(delay).since(clock::now()));
        }
        Ok(())
    }
}
