//! Drives a reservation [`Waiter`] for a command with `--gpu` or `--wait`: talks to the daemon, sleeps and reports progress.

use std::thread;
use std::time::Duration;

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::{HostQuery, TableReply};
use crate::client::notifications::Subscription;
use crate::client::{Client, ClientError, HostTable};
use crate::config::values::WaitTime;
use crate::facts::{GpuRequest, Gpus, gpu_inventory};
use crate::model::reservation::{RequestId, Topic, lowest_bits};
use crate::model::{Claim, ClaimAnswer, HostView, NodeId, Timestamp};
use crate::os::{clock, entropy};
use crate::scheduler::placement::{Ranked, Ranking};
use crate::scheduler::reservation::waiter::{Obstacle, Verdict, WaitLimit, Waiter};

/// The pause between polls for a host's answer doubles from the first value to the second.
const POLL_MIN: Duration = Duration::from_millis(1);
const POLL_MAX: Duration = Duration::from_millis(32);

/// Minimum time between two progress messages.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// A daemon that has run for fewer seconds may not know all hosts yet.
const JOIN_GRACE_SECONDS: u64 = 5;

/// How long a job waits for a daemon that does not answer at first. Without it, a restart would fail most of a sweep.
const RESTART_TIMEOUT: Duration = Duration::from_secs(10);
const RESTART_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A host whose GPUs are unknown is assumed to match for this long, in case its sensor is starting.
const SENSOR_STARTUP_GRACE: Duration = Duration::from_secs(15);

/// Converts the value of `--wait [TIME]`.
pub(crate) fn to_wait_limit(wait: Option<Option<WaitTime>>) -> WaitLimit {
    match wait {
        None => WaitLimit::None,
        Some(None) => WaitLimit::Forever,
        Some(Some(WaitTime(limit))) => WaitLimit::For(limit),
    }
}

/// What the reservation is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The user starts the work, so there will be no holder.
    Listing,
    /// An ssh session.
    Session,
    /// A job of `peermon run`. It waits by default, so an impossible request is an error, and without GPUs it queues only
    /// if no host is eligible at first.
    Job,
    /// A worker of `peermon workers`. It may wait for days, so it queues only for GPUs.
    Worker,
}

/// Permission to start on a host.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Grant {
    pub claim: Claim,
    /// One bit per GPU.
    pub devices: u32,
}

/// One command's request, from the first claim to the last.
#[derive(Debug)]
pub(crate) struct Reserver {
    waiter: Waiter,
    topic: Topic,
    gpus: Option<GpuRequest>,
    wait_limit: WaitLimit,
    purpose: Purpose,
    /// The number of hosts that a job needs.
    host_count: usize,
    started: Timestamp,
    has_waited: bool,
    /// Whether a round has brought some hosts, but too few.
    is_contended: bool,
    is_feasibility_known: bool,
    /// Why this round's connection is unusable. After a timeout its next reply could belong to an earlier claim.
    connection_error: Option<ClientError>,
    subscription: Option<Subscription>,
    last_progress: Option<(Timestamp, String)>,
    /// The grants that `wait_for_hosts` obtained.
    grants: Vec<(NodeId, Grant)>,
}

impl Reserver {
    pub fn new(gpus: Option<&GpuRequest>, wait_limit: WaitLimit, purpose: Purpose) -> Self {
        let expects_holder = gpus.is_some() && purpose != Purpose::Listing;
        let id = RequestId { expects_holder, waiter: entropy::random_u64() as u32, attempt: 0 };
        let count = gpus.map_or(1, |request| u8::try_from(request.count).unwrap_or(u8::MAX));
        let started = clock::now();
        Self {
            waiter: Waiter::new(started, id, count, wait_limit),
            topic: Topic::Waiter(id.waiter),
            gpus: gpus.cloned(),
            wait_limit,
            purpose,
            host_count: 1,
            started,
            has_waited: false,
            is_contended: false,
            is_feasibility_known: false,
            connection_error: None,
            subscription: None,
            last_progress: None,
            grants: Vec::new(),
        }
    }

    /// Makes the request impossible unless this many hosts could satisfy it.
    pub fn with_host_count(self, host_count: usize) -> Self {
        Self { host_count, ..self }
    }

    /// A further request of the same kind. It repeats no warnings, and outlasts a restart of the daemon from the start.
    pub fn successor(&mut self) -> Self {
        self.subscription = None;
        let fresh = Self::new(self.gpus.as_ref(), self.wait_limit, self.purpose);
        Self { has_waited: true, is_feasibility_known: true, last_progress: self.last_progress.take(), ..fresh }
    }

    /// Whether a host has to agree before the work starts.
    pub fn needs_grant(&self) -> bool {
        let should_queue = match self.purpose {
            Purpose::Listing | Purpose::Session => true,
            Purpose::Job => self.has_waited,
            Purpose::Worker => false,
        };
        self.gpus.is_some() || self.wait_limit != WaitLimit::None && should_queue
    }

    /// Whether this is the first round.
    pub fn is_first_round(&self) -> bool {
        !self.has_waited
    }

    /// Starts a round by fetching the table. Once waiting has begun, it outlasts a restart of the daemon.
    pub fn begin_round(&mut self, query: &HostQuery, console: &Console) -> Result<TableReply, Failure> {
        self.connection_error = None;
        loop {
            match if self.has_waited { query.fetch() } else { query.fetch_and_warn(console) } {
                Ok(reply) => return self.check_feasible(query, &reply.table, console).map(|()| reply),
                // This includes an unknown label in `--where`: a restarted daemon knows no labels at first.
                Err(failure) if self.has_waited => self.wait_for_next_round(query, failure, console)?,
                Err(failure)
                    if failure.exit == Exit::NoDaemon && clock::now().since(self.started) < self.restart_timeout() =>
                {
                    self.report_progress(failure.message, console);
                    thread::sleep(RESTART_POLL_INTERVAL);
                }
                Err(failure) => return Err(failure),
            }
        }
    }

    fn restart_timeout(&self) -> Duration {
        match (self.purpose, self.wait_limit) {
            (Purpose::Job, WaitLimit::Forever) => RESTART_TIMEOUT,
            (Purpose::Job, WaitLimit::For(limit)) => limit.min(RESTART_TIMEOUT),
            _ => Duration::ZERO,
        }
    }

    /// Prints why the request is waiting, if the reason has changed.
    fn report_progress(&mut self, reason: String, console: &Console) {
        let now = clock::now();
        if self.last_progress.as_ref().is_none_or(|(reported_at, last_reason)| {
            *last_reason != reason && now.since(*reported_at) >= PROGRESS_INTERVAL
        }) {
            console.info(format_args!("waiting: {reason}"));
            self.last_progress = Some((now, reason));
        }
    }

    /// Orders the eligible hosts for asking: all that seem to have free GPUs, then a shortlist of the busy ones.
    pub fn order_candidates<'a>(&self, ranked: Vec<&'a HostView>) -> Vec<&'a HostView> {
        let seems_free = |host: &&HostView| self.gpus.as_ref().is_none_or(|request| request.fits(host) == Some(true));
        let (mut hosts, busy): (Vec<_>, Vec<_>) = ranked.into_iter().partition(seems_free);
        let shortlist = self.waiter.shortlist(busy.iter().map(|host| host.id).collect());
        hosts.extend(busy.into_iter().filter(|host| shortlist.contains(&host.id)));
        hosts
    }

    /// Asks `host` for a grant.
    pub fn request_grant(&mut self, client: &mut Client, host: &HostView, console: &Console) -> Option<Grant> {
        let matching_slots =
            self.gpus.as_ref().map_or(Claim::JOB_SLOT, |request| request.clone().including_busy().slot_mask(host));
        let (claim, mut poll_interval) = (self.waiter.build_claim(clock::now(), host.id, matching_slots), POLL_MIN);
        loop {
            let answer = self.send(client, host.id, claim);
            match self.waiter.interpret(clock::now(), host.id, answer) {
                Some(Verdict::Granted(devices)) => return Some(Grant { claim, devices }),
                Some(Verdict::Unreserved) => return self.grant_without_reservation(host, claim, console),
                Some(Verdict::Blocked(_)) => return None,
                None if self.connection_error.is_some() => return None,
                None => thread::sleep(poll_interval),
            }
            poll_interval = (poll_interval * 2).min(POLL_MAX);
        }
    }

    /// Returns grants and leaves the queues at the selected hosts.
    pub fn cancel(&mut self, client: &mut Client, is_selected: impl Fn(NodeId) -> bool) {
        for (host, claim) in self.waiter.cancel(false, is_selected) {
            self.send(client, host, claim);
        }
    }

    /// Whether a host asked in this round may grant the request later.
    pub fn may_be_granted_later(&self) -> bool {
        self.waiter.most_promising_host().is_some()
    }

    /// Explains why this round brought no grant.
    pub fn refusal_error(&self, table: &HostTable) -> Failure {
        if let Some(error) = &self.connection_error {
            return Failure::new(Exit::NoEligibleHost, format_args!("cannot reserve: {error}"), "try again");
        }
        let name = |id| table.hosts.iter().find(|host| host.id == id).map_or("a host", |host| host.name.as_str());
        let (reserved_message, hint) = match (&self.gpus, self.wait_limit) {
            (None, _) => ("all matching hosts are reserved", ""),
            (Some(_), WaitLimit::None) => {
                ("all matching GPUs are reserved or busy", "use --wait to queue; 'peermon gpus' lists reservations")
            }
            (Some(_), _) => ("all matching GPUs are reserved or busy", "'peermon gpus' lists reservations"),
        };
        let doctor_hint = "run 'peermon doctor' on that host";
        let (message, hint) = match self.waiter.most_promising_host() {
            Some((Obstacle::Settling, id)) => (format!("{} is not ready to reserve GPUs", name(id)), doctor_hint),
            Some((Obstacle::Silent, id)) => (format!("{} does not answer reservation requests", name(id)), doctor_hint),
            Some((Obstacle::Queued(ahead), id)) if self.wait_limit != WaitLimit::None => {
                (format!("{reserved_message} (queue position {} on {})", ahead + 1, name(id)), hint)
            }
            Some((Obstacle::Queued(_), _)) | None => (reserved_message.to_owned(), hint),
        };
        Failure::new(Exit::NoEligibleHost, message, hint)
    }

    /// Ends a round that failed with `failure`. Sleeps until the next round, or returns the error if there will be none.
    pub fn end_round(
        &mut self,
        query: &HostQuery,
        client: &mut Client,
        ranking: &Ranking<'_>,
        failure: Failure,
        console: &Console,
    ) -> Result<(), Failure> {
        let is_retryable = matches!(failure.exit, Exit::NoEligibleHost | Exit::Partial);
        if is_retryable && self.wait_limit != WaitLimit::None && self.purpose != Purpose::Worker {
            let filtered_out = ranking.filtered_out().filter(|host| self.has_hardware(host) == Some(true));
            for host in self.waiter.shortlist(filtered_out.map(|host| host.id).collect()) {
                let claim = self.waiter.build_claim(clock::now(), host, 0);
                // The first call may only collect the previous round's answer.
                self.send(client, host, claim).and_then(|_| self.send(client, host, claim));
            }
        }
        let result = if is_retryable { self.wait_for_next_round(query, failure, console) } else { Err(failure) };
        result.inspect_err(|_| self.cancel(client, |_| true))
    }

    /// Waits until at least `host_count` hosts have agreed and `missing_cpus` returns zero, and limits `query` to them.
    /// The returned table predates the grants, so it does not show them as taken.
    pub fn wait_for_hosts(
        &mut self,
        query: &mut HostQuery,
        host_count: usize,
        missing_cpus: impl Fn(&[Ranked<'_>]) -> u32,
        console: &Console,
    ) -> Result<TableReply, Failure> {
        *query = query.clone().including_busy_gpus();
        let min_hosts = query.min.map_or(1, |min| min.0 as usize).max(host_count);
        let is_enough = |hosts: &[Ranked<'_>]| hosts.len() >= min_hosts && missing_cpus(hosts) == 0;
        loop {
            let TableReply { mut client, table, .. } = self.begin_round(query, console)?;
            let ranking = query.rank(&table);
            let result = query.check_all_hosts(&ranking, &table, host_count).and_then(|()| {
                match missing_cpus(&ranking.eligible) {
                    0 => self
                        .reserve_all(&mut client, &ranking, is_enough, console)
                        .ok_or_else(|| self.refusal_error(&table)),
                    shortfall => {
                        let requested = missing_cpus(&[]);
                        let message =
                            format!("{} of {requested} CPUs are eligible", requested.saturating_sub(shortfall));
                        Err(Failure::new(
                            Exit::NoEligibleHost,
                            message,
                            "run with --explain and without --wait to see why",
                        ))
                    }
                }
            });
            match result {
                Ok(hosts) => {
                    query.limit_to(hosts.iter().map(|(host, _)| *host).collect());
                    self.grants = hosts;
                    return Ok(TableReply { client, table, warnings: Vec::new() });
                }
                Err(failure) => self.end_round(query, &mut client, &ranking, failure, console)?,
            }
        }
    }

    /// The slot mask of the GPUs that [`Self::wait_for_hosts`] reserved on `host`.
    pub fn granted_gpus(&self, host: NodeId) -> u32 {
        let grant = self.grants.iter().find(|(id, _)| *id == host && self.gpus.is_some());
        grant.map_or(0, |(_, grant)| grant.devices)
    }

    /// Takes enough hosts or none, so that two competing requests cannot deadlock.
    ///
    /// They could still take a part each in every round. Under contention they therefore ask in the same order, and stop
    /// as soon as the remaining hosts are too few.
    pub fn reserve_all(
        &mut self,
        client: &mut Client,
        ranking: &Ranking<'_>,
        is_enough: impl Fn(&[Ranked<'_>]) -> bool,
        console: &Console,
    ) -> Option<Vec<(NodeId, Grant)>> {
        let (mut reserved, mut grants) = (Vec::<Ranked<'_>>::new(), Vec::new());
        let ranked = |host: &HostView| ranking.eligible.iter().find(|ranked| ranked.host.id == host.id).copied();
        let mut hosts: Vec<_> =
            self.order_candidates(ranking.best(usize::MAX)).into_iter().filter_map(ranked).collect();
        if self.is_contended {
            hosts.sort_by_key(|ranked| ranked.host.id);
        }
        let mut remaining = &hosts[..];
        while let [next, rest @ ..] = remaining {
            remaining = rest;
            let Some(grant) = self.request_grant(client, next.host, console) else {
                if self.is_contended && !is_enough(&[&reserved[..], remaining].concat()) {
                    break;
                }
                continue;
            };
            grants.push((next.host.id, grant));
            reserved.push(*next);
            if is_enough(&reserved) {
                self.cancel(client, |host| grants.iter().all(|(id, _)| *id != host));
                return Some(grants);
            }
        }
        if !reserved.is_empty() {
            self.is_contended = true;
            self.waiter.wait_for_slow_hosts();
        }
        let is_unused = |host| reserved.iter().chain(remaining).any(|ranked| ranked.host.id == host);
        for (host, claim) in self.waiter.cancel(true, is_unused) {
            self.send(client, host, claim);
        }
        None
    }

    fn send(&mut self, client: &mut Client, host: NodeId, claim: Claim) -> Option<ClaimAnswer> {
        match &self.connection_error {
            // The first release has no reservations at all.
            Some(error) => error.is_from_older_daemon().then_some(ClaimAnswer::Open),
            None => client.claim(host, claim).unwrap_or_else(|error| {
                self.connection_error = Some(error);
                self.send(client, host, claim)
            }),
        }
    }

    /// Chooses from the host's metrics if an older daemon makes no reservation.
    fn grant_without_reservation(&self, host: &HostView, claim: Claim, console: &Console) -> Option<Grant> {
        let devices = self.gpus.as_ref().map(|request| lowest_bits(request.slot_mask(host), claim.count));
        if devices.is_some_and(|devices| devices.count_ones() < u32::from(claim.count)) {
            return None;
        }
        console
            .warn(format_args!("an older daemon made no reservation on {}; other jobs may start there too", host.name));
        Some(Grant { claim, devices: devices.unwrap_or(0) })
    }

    fn has_hardware(&self, host: &HostView) -> Option<bool> {
        self.gpus.as_ref().map_or(Some(true), |request| request.clone().including_busy().fits(host))
    }

    /// Fails or warns, once, if no known host could ever satisfy the request.
    fn check_feasible(&mut self, query: &HostQuery, table: &HostTable, console: &Console) -> Result<(), Failure> {
        if self.is_feasibility_known || self.gpus.is_none() && !matches!(self.purpose, Purpose::Job | Purpose::Worker) {
            return Ok(());
        }
        let candidate_hosts = || table.hosts.iter().filter(|host| !host.collector && query.could_match(host, table));
        let capable_count = candidate_hosts().filter(|host| self.has_hardware(host) == Some(true)).count();
        self.is_feasibility_known = capable_count >= self.host_count;
        let will_wait = self.wait_limit != WaitLimit::None;
        let awaits_sensor = self.gpus.is_some()
            && clock::now().since(self.started) < SENSOR_STARTUP_GRACE
            && candidate_hosts().any(|host| Gpus::from_host(host).is_none());
        if self.is_feasibility_known || will_wait && (table.up_seconds < JOIN_GRACE_SECONDS || awaits_sensor) {
            return Ok(());
        }
        self.is_feasibility_known = true;
        let (message, hint) = match self.gpus.as_ref().filter(|_| candidate_hosts().next().is_some()) {
            _ if capable_count > 0 => (
                format!("-n {}: only {capable_count} of the known hosts can satisfy this request", self.host_count),
                "'peermon query --all' lists the hosts",
            ),
            Some(request) => match gpu_inventory(candidate_hosts()) {
                inventory if inventory.is_empty() => (
                    format!("no host can satisfy --gpu {request}: no matching host reports a GPU"),
                    "run 'peermon doctor' on a host that has one",
                ),
                inventory => {
                    let same_host_note = if request.count > 1 { ": all GPUs must be on one host" } else { "" };
                    (
                        format!("no host can satisfy --gpu {request}{same_host_note} (known GPUs: {inventory})"),
                        "'peermon gpus' lists them by host",
                    )
                }
            },
            None => {
                let largest =
                    |size: fn(&HostView) -> Option<u32>| table.hosts.iter().filter_map(size).max().unwrap_or(0);
                let (cores, gib) = (largest(|host| host.cores), largest(|host| host.memory_total_mib) >> 10);
                let summary =
                    format!("known hosts: {}, with up to {cores} cores and {gib}G of memory", table.hosts.len());
                (format!("no host can satisfy this request ({summary})"), "'peermon query --all' lists the hosts")
            }
        };
        if !will_wait || self.purpose == Purpose::Job {
            return Err(Failure::new(Exit::NoEligibleHost, message, hint));
        }
        console.warn(message);
        Ok(())
    }

    /// Sleeps until the next round or a wake-up, or returns `failure` if the time is up.
    fn wait_for_next_round(&mut self, query: &HostQuery, failure: Failure, console: &Console) -> Result<(), Failure> {
        let now = clock::now();
        let is_brief = matches!(self.waiter.most_promising_host(), Some((Obstacle::Settling | Obstacle::Silent, _)))
            && now.since(self.started) < PROGRESS_INTERVAL;
        let Some(delay) = self.waiter.end_round(now) else {
            let WaitLimit::For(limit) = self.wait_limit else { return Err(failure) };
            return Err(Failure { message: format!("timed out after {limit:?}: {}", failure.message), ..failure });
        };
        self.has_waited = true;
        if !is_brief && self.wait_limit != WaitLimit::None {
            self.report_progress(failure.message, console);
        }
        let open = || Subscription::open(&query.daemon, &query.settings.environment, self.topic).ok();
        let subscription = self.subscription.take().or_else(open);
        self.subscription = subscription.and_then(|mut events| events.wait(delay).is_ok().then_some(events));
        if self.subscription.is_none() {
            thread::sleep(now.after(delay).since(clock::now()));
        }
        Ok(())
    }
}
