//! Drives a reservation [`Waiter`] for a command with `--gpu` or `--wait`: talks to the daemon, sleeps and reports progress.

use std::thread;
use std::time::Duration;

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::{Question, TableAnswer};
use crate::client::notifications::Subscription;
use crate::client::{Client, ClientError, HostTable};
use crate::config::values::WaitTime;
use crate::facts::{GpuWish, Gpus, gpu_inventory};
use crate::model::reservation::{RequestId, Topic, lowest};
use crate::model::{Claim, ClaimAnswer, HostView, NodeId, Timestamp};
use crate::os::{clock, entropy};
use crate::scheduler::placement::{Ranked, Ranking};
use crate::scheduler::reservation::waiter::{Obstacle, Patience, Verdict, Waiter};

/// The pause between polls for a host's answer doubles from the first value to the second.
const POLL_MIN: Duration = Duration::from_millis(1);
const POLL_MAX: Duration = Duration::from_millis(32);

/// Minimum time between two progress messages.
const REPORT_GAP: Duration = Duration::from_secs(10);

/// A daemon that has run for fewer seconds may not know all hosts yet.
const JOINING_SECONDS: u64 = 5;

/// How long a job waits for a daemon that does not answer at first. Without it, a restart would fail most of a sweep.
const RESTART_TIMEOUT: Duration = Duration::from_secs(10);
const RESTART_POLL: Duration = Duration::from_millis(100);

/// A host whose GPUs are unknown is assumed to match for this long, in case its sensor is starting.
const SENSOR_STARTUP: Duration = Duration::from_secs(15);

/// Converts the value of `--wait [TIME]`.
pub(crate) fn patience(wait: Option<Option<WaitTime>>) -> Patience {
    match wait {
        None => Patience::None,
        Some(None) => Patience::Forever,
        Some(Some(WaitTime(limit))) => Patience::For(limit),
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
    gpus: Option<GpuWish>,
    patience: Patience,
    purpose: Purpose,
    /// The number of hosts that a job needs.
    hosts: usize,
    started: Timestamp,
    has_waited: bool,
    /// Whether a round has brought some hosts, but too few.
    is_contended: bool,
    is_feasibility_known: bool,
    /// Why this round's connection is unusable. After a timeout its next reply could belong to an earlier claim.
    broken: Option<ClientError>,
    subscription: Option<Subscription>,
    reported: Option<(Timestamp, String)>,
    /// What `wait_for` obtained.
    grants: Vec<(NodeId, Grant)>,
}

impl Reserver {
    pub fn new(gpus: Option<&GpuWish>, patience: Patience, purpose: Purpose) -> Self {
        let expects_holder = gpus.is_some() && purpose != Purpose::Listing;
        let id = RequestId { expects_holder, waiter: entropy::draw() as u32, attempt: 0 };
        let count = gpus.map_or(1, |request| u8::try_from(request.count).unwrap_or(u8::MAX));
        let started = clock::now();
        Self {
            waiter: Waiter::new(started, id, count, patience),
            topic: Topic::Waiter(id.waiter),
            gpus: gpus.cloned(),
            patience,
            purpose,
            hosts: 1,
            started,
            has_waited: false,
            is_contended: false,
            is_feasibility_known: false,
            broken: None,
            subscription: None,
            reported: None,
            grants: Vec::new(),
        }
    }

    /// Makes the request impossible unless this many hosts could satisfy it.
    pub fn for_hosts(self, hosts: usize) -> Self {
        Self { hosts, ..self }
    }

    /// A further request of the same kind. It repeats no warnings, and outlasts a restart of the daemon from the start.
    pub fn successor(&mut self) -> Self {
        self.subscription = None;
        let new = Self::new(self.gpus.as_ref(), self.patience, self.purpose);
        Self { has_waited: true, is_feasibility_known: true, reported: self.reported.take(), ..new }
    }

    /// Whether a host has to agree before the work starts.
    pub fn needs_grant(&self) -> bool {
        let queues = match self.purpose {
            Purpose::Listing | Purpose::Session => true,
            Purpose::Job => self.has_waited,
            Purpose::Worker => false,
        };
        self.gpus.is_some() || self.patience != Patience::None && queues
    }

    /// Whether this is the first round.
    pub fn is_first_round(&self) -> bool {
        !self.has_waited
    }

    /// Starts a round by fetching the table. Once waiting has begun, it outlasts a restart of the daemon.
    pub fn begin_round(&mut self, question: &Question, console: &Console) -> Result<TableAnswer, Failure> {
        self.broken = None;
        loop {
            match if self.has_waited { question.look() } else { question.ask(console) } {
                Ok(answer) => return self.check_feasible(question, &answer.table, console).map(|()| answer),
                // This includes an unknown label in `--where`: a restarted daemon knows no labels at first.
                Err(why) if self.has_waited => self.pause(question, why, console)?,
                Err(why) if why.exit == Exit::NoDaemon && clock::now().since(self.started) < self.restart_timeout() => {
                    self.report(why.what, console);
                    thread::sleep(RESTART_POLL);
                }
                Err(why) => return Err(why),
            }
        }
    }

    fn restart_timeout(&self) -> Duration {
        match (self.purpose, self.patience) {
            (Purpose::Job, Patience::Forever) => RESTART_TIMEOUT,
            (Purpose::Job, Patience::For(limit)) => limit.min(RESTART_TIMEOUT),
            _ => Duration::ZERO,
        }
    }

    /// Prints why the request is waiting, if the reason has changed.
    fn report(&mut self, why: String, console: &Console) {
        let now = clock::now();
        if self.reported.as_ref().is_none_or(|(at, what)| *what != why && now.since(*at) >= REPORT_GAP) {
            console.say(format_args!("waiting: {why}"));
            self.reported = Some((now, why));
        }
    }

    /// Orders the eligible hosts for asking: all that seem to have free GPUs, then a shortlist of the busy ones.
    pub fn order<'a>(&self, ranked: Vec<&'a HostView>) -> Vec<&'a HostView> {
        let seems_free = |host: &&HostView| self.gpus.as_ref().is_none_or(|request| request.fits(host) == Some(true));
        let (mut hosts, busy): (Vec<_>, Vec<_>) = ranked.into_iter().partition(seems_free);
        let shortlist = self.waiter.shortlist(busy.iter().map(|host| host.id).collect());
        hosts.extend(busy.into_iter().filter(|host| shortlist.contains(&host.id)));
        hosts
    }

    /// Asks `host` for a grant.
    pub fn ask(&mut self, client: &mut Client, host: &HostView, console: &Console) -> Option<Grant> {
        let fitting = self.gpus.as_ref().map_or(Claim::PLACE, |request| request.clone().even_busy().places(host));
        let (claim, mut pause) = (self.waiter.ask(clock::now(), host.id, fitting), POLL_MIN);
        loop {
            let answer = self.send(client, host.id, claim);
            match self.waiter.interpret(clock::now(), host.id, answer) {
                Some(Verdict::Granted(devices)) => return Some(Grant { claim, devices }),
                Some(Verdict::Unreserved) => return self.unreserved(host, claim, console),
                Some(Verdict::Blocked(_)) => return None,
                None if self.broken.is_some() => return None,
                None => thread::sleep(pause),
            }
            pause = (pause * 2).min(POLL_MAX);
        }
    }

    /// Returns grants and leaves the queues at the selected hosts.
    pub fn cancel(&mut self, client: &mut Client, is_meant: impl Fn(NodeId) -> bool) {
        for (host, claim) in self.waiter.cancel(false, is_meant) {
            self.send(client, host, claim);
        }
    }

    /// Whether a host asked in this round may grant the request later.
    pub fn has_prospect(&self) -> bool {
        self.waiter.best_prospect().is_some()
    }

    /// Explains why this round brought no grant.
    pub fn refusal(&self, table: &HostTable) -> Failure {
        if let Some(error) = &self.broken {
            return Failure::new(Exit::NobodyEligible, format_args!("cannot reserve: {error}"), "try again");
        }
        let name = |id| table.hosts.iter().find(|host| host.id == id).map_or("a host", |host| host.name.as_str());
        let (taken, hint) = match (&self.gpus, self.patience) {
            (None, _) => ("all matching hosts are reserved", ""),
            (Some(_), Patience::None) => {
                ("all matching GPUs are reserved or busy", "use --wait to queue; 'peermon gpus' lists reservations")
            }
            (Some(_), _) => ("all matching GPUs are reserved or busy", "'peermon gpus' lists reservations"),
        };
        let doctor = "run 'peermon doctor' on that host";
        let (what, hint) = match self.waiter.best_prospect() {
            Some((Obstacle::Settling, id)) => (format!("{} is not ready to reserve GPUs", name(id)), doctor),
            Some((Obstacle::Silent, id)) => (format!("{} does not answer reservation requests", name(id)), doctor),
            Some((Obstacle::Queued(ahead), id)) if self.patience != Patience::None => {
                (format!("{taken} (queue position {} on {})", ahead + 1, name(id)), hint)
            }
            Some((Obstacle::Queued(_), _)) | None => (taken.to_owned(), hint),
        };
        Failure::new(Exit::NobodyEligible, what, hint)
    }

    /// Ends a round that failed with `why`. Sleeps until the next round, or returns the error if there will be none.
    pub fn end_round(
        &mut self,
        question: &Question,
        client: &mut Client,
        ranking: &Ranking<'_>,
        why: Failure,
        console: &Console,
    ) -> Result<(), Failure> {
        let can_change = matches!(why.exit, Exit::NobodyEligible | Exit::NotAll);
        if can_change && self.patience != Patience::None && self.purpose != Purpose::Worker {
            let unfit = ranking.not_as_wanted().filter(|host| self.has_hardware(host) == Some(true));
            for host in self.waiter.shortlist(unfit.map(|host| host.id).collect()) {
                let claim = self.waiter.ask(clock::now(), host, 0);
                // The first call may only collect the previous round's answer.
                self.send(client, host, claim).and_then(|_| self.send(client, host, claim));
            }
        }
        let result = if can_change { self.pause(question, why, console) } else { Err(why) };
        result.inspect_err(|_| self.cancel(client, |_| true))
    }

    /// Waits until at least `hosts` hosts with no CPUs `missing` have agreed, and limits `question` to them. The returned
    /// table predates the grants, so it does not show them as taken.
    pub fn wait_for(
        &mut self,
        question: &mut Question,
        hosts: usize,
        missing: impl Fn(&[Ranked<'_>]) -> u32,
        console: &Console,
    ) -> Result<TableAnswer, Failure> {
        *question = question.clone().even_busy();
        let least = question.min.map_or(1, |min| min.0 as usize).max(hosts);
        let is_enough = |hosts: &[Ranked<'_>]| hosts.len() >= least && missing(hosts) == 0;
        loop {
            let TableAnswer { mut client, table, .. } = self.begin_round(question, console)?;
            let ranking = question.rank(&table);
            let taken = question.has_all(&ranking, &table, hosts).and_then(|()| match missing(&ranking.eligible) {
                0 => self.take_all(&mut client, &ranking, is_enough, console).ok_or_else(|| self.refusal(&table)),
                short => {
                    let wanted = missing(&[]);
                    let what = format!("{} of {wanted} CPUs are eligible", wanted.saturating_sub(short));
                    Err(Failure::new(Exit::NobodyEligible, what, "run with --explain and without --wait to see why"))
                }
            });
            match taken {
                Ok(hosts) => {
                    question.limit_to(hosts.iter().map(|(host, _)| *host).collect());
                    self.grants = hosts;
                    return Ok(TableAnswer { client, table, warnings: Vec::new() });
                }
                Err(why) => self.end_round(question, &mut client, &ranking, why, console)?,
            }
        }
    }

    /// The slot mask of the GPUs that [`Self::wait_for`] reserved on `host`.
    pub fn granted(&self, host: NodeId) -> u32 {
        let grant = self.grants.iter().find(|(id, _)| *id == host && self.gpus.is_some());
        grant.map_or(0, |(_, grant)| grant.devices)
    }

    /// Takes enough hosts or none, so that two competing requests cannot deadlock.
    ///
    /// They could still take a part each in every round. Under contention they therefore ask in the same order, and stop
    /// as soon as the remaining hosts are too few.
    pub fn take_all(
        &mut self,
        client: &mut Client,
        ranking: &Ranking<'_>,
        is_enough: impl Fn(&[Ranked<'_>]) -> bool,
        console: &Console,
    ) -> Option<Vec<(NodeId, Grant)>> {
        let (mut taken, mut grants) = (Vec::<Ranked<'_>>::new(), Vec::new());
        let ranked = |host: &HostView| ranking.eligible.iter().find(|ranked| ranked.host.id == host.id).copied();
        let mut hosts: Vec<_> = self.order(ranking.best(usize::MAX)).into_iter().filter_map(ranked).collect();
        if self.is_contended {
            hosts.sort_by_key(|ranked| ranked.host.id);
        }
        let mut unasked = &hosts[..];
        while let [next, rest @ ..] = unasked {
            unasked = rest;
            let Some(grant) = self.ask(client, next.host, console) else {
                if self.is_contended && !is_enough(&[&taken[..], unasked].concat()) {
                    break;
                }
                continue;
            };
            grants.push((next.host.id, grant));
            taken.push(*next);
            if is_enough(&taken) {
                self.cancel(client, |host| grants.iter().all(|(id, _)| *id != host));
                return Some(grants);
            }
        }
        if !taken.is_empty() {
            self.is_contended = true;
            self.waiter.wait_for_slow_hosts();
        }
        let is_unused = |host| taken.iter().chain(unasked).any(|ranked| ranked.host.id == host);
        for (host, claim) in self.waiter.cancel(true, is_unused) {
            self.send(client, host, claim);
        }
        None
    }

    fn send(&mut self, client: &mut Client, host: NodeId, claim: Claim) -> Option<ClaimAnswer> {
        match &self.broken {
            // The first release has no reservations at all.
            Some(error) => error.is_from_older_daemon().then_some(ClaimAnswer::Open),
            None => client.claim(host, claim).unwrap_or_else(|error| {
                self.broken = Some(error);
                self.send(client, host, claim)
            }),
        }
    }

    /// Chooses from the host's metrics if an older daemon makes no reservation.
    fn unreserved(&self, host: &HostView, claim: Claim, console: &Console) -> Option<Grant> {
        let devices = self.gpus.as_ref().map(|request| lowest(request.places(host), claim.count));
        if devices.is_some_and(|devices| devices.count_ones() < u32::from(claim.count)) {
            return None;
        }
        console
            .warn(format_args!("an older daemon made no reservation on {}; other jobs may start there too", host.name));
        Some(Grant { claim, devices: devices.unwrap_or(0) })
    }

    fn has_hardware(&self, host: &HostView) -> Option<bool> {
        self.gpus.as_ref().map_or(Some(true), |request| request.clone().even_busy().fits(host))
    }

    /// Fails or warns, once, if no known host could ever satisfy the request.
    fn check_feasible(&mut self, question: &Question, table: &HostTable, console: &Console) -> Result<(), Failure> {
        if self.is_feasibility_known || self.gpus.is_none() && !matches!(self.purpose, Purpose::Job | Purpose::Worker) {
            return Ok(());
        }
        let allowed = || table.hosts.iter().filter(|host| !host.collector && question.could_match(host, table));
        let capable = allowed().filter(|host| self.has_hardware(host) == Some(true)).count();
        self.is_feasibility_known = capable >= self.hosts;
        let waits = self.patience != Patience::None;
        let awaits_sensor = self.gpus.is_some()
            && clock::now().since(self.started) < SENSOR_STARTUP
            && allowed().any(|host| Gpus::of(host).is_none());
        if self.is_feasibility_known || waits && (table.up_seconds < JOINING_SECONDS || awaits_sensor) {
            return Ok(());
        }
        self.is_feasibility_known = true;
        let (what, hint) = match self.gpus.as_ref().filter(|_| allowed().next().is_some()) {
            _ if capable > 0 => (
                format!("-n {}: only {capable} of the known hosts can satisfy this request", self.hosts),
                "'peermon query --all' lists the hosts",
            ),
            Some(request) => match gpu_inventory(allowed()) {
                known if known.is_empty() => (
                    format!("no host can satisfy --gpu {request}: no matching host reports a GPU"),
                    "run 'peermon doctor' on a host that has one",
                ),
                known => {
                    let together = if request.count > 1 { ": all GPUs must be on one host" } else { "" };
                    (
                        format!("no host can satisfy --gpu {request}{together} (known GPUs: {known})"),
                        "'peermon gpus' lists them by host",
                    )
                }
            },
            None => {
                let largest =
                    |size: fn(&HostView) -> Option<u32>| table.hosts.iter().filter_map(size).max().unwrap_or(0);
                let (cores, gib) = (largest(|host| host.cores), largest(|host| host.memory_total_mib) >> 10);
                let known =
                    format!("known hosts: {}, with up to {cores} cores and {gib}G of memory", table.hosts.len());
                (format!("no host can satisfy this request ({known})"), "'peermon query --all' lists the hosts")
            }
        };
        if !waits || self.purpose == Purpose::Job {
            return Err(Failure::new(Exit::NobodyEligible, what, hint));
        }
        console.warn(what);
        Ok(())
    }

    /// Sleeps until the next round or a wake-up, or fails with `why` if the time is up.
    fn pause(&mut self, question: &Question, why: Failure, console: &Console) -> Result<(), Failure> {
        let now = clock::now();
        let is_brief = matches!(self.waiter.best_prospect(), Some((Obstacle::Settling | Obstacle::Silent, _)))
            && now.since(self.started) < REPORT_GAP;
        let Some(pause) = self.waiter.end_round(now) else {
            let Patience::For(limit) = self.patience else { return Err(why) };
            return Err(Failure { what: format!("timed out after {limit:?}: {}", why.what), ..why });
        };
        self.has_waited = true;
        if !is_brief && self.patience != Patience::None {
            self.report(why.what, console);
        }
        let open = || Subscription::open(&question.daemon, &question.settings.environment, self.topic).ok();
        let subscription = self.subscription.take().or_else(open);
        self.subscription = subscription.and_then(|mut events| events.wait(pause).is_ok().then_some(events));
        if self.subscription.is_none() {
            thread::sleep(now.after(pause).since(clock::now()));
        }
        Ok(())
    }
}
