//! Finds hosts for a job, or for a login that waits or needs GPUs, and moves on to others when one fails.
//!
//! Each *round* ranks the hosts, asks the best for a *grant* (a reservation) if the work needs one, and probes their
//! sshd. Rounds repeat until enough hosts have passed both steps, or the time is up. A round that lacks hosts is
//! repeated. So is one that sets `are_hosts_unreachable`, if the request may wait. Any other failure is final.
//!
//! After a failure, a host can be *excluded*: it is not used for a while, or for good. A host that is blamed for
//! failing the user's jobs is *avoided*: it is used only if there are too few better ones.

use std::collections::BTreeMap;

use super::{GrantedReservation, HostSelectionRound, ReservationRequester};
use crate::cli::exit::Failure;
use crate::launch::launcher::{Destination, Launcher, SshConnection};
use crate::launch::ssh::last_host;
use crate::model::job::WaitReason;
use crate::model::{HostView, NodeId};
use crate::os::clock;
use crate::scheduler::dispatch::start_policy::{NextStep, StartMode, StartPolicy};
use crate::scheduler::dispatch::streak::SweepJob;
use crate::scheduler::placement::Ranking;
use crate::scheduler::reservation::waiter::QUEUED_HOSTS_MAX;

/// A chosen host with its grant.
#[derive(Debug)]
pub(crate) struct Connection {
    pub host: HostView,
    pub grant: Option<GrantedReservation>,
    /// `None` if the work starts on this machine without ssh.
    pub ssh: Option<SshConnection>,
    /// What the host needs to decide whether it declines the job of a sweep.
    pub sweep: SweepJob,
}

impl From<Destination> for Connection {
    fn from(Destination { host, ssh }: Destination) -> Self {
        Self { host, grant: None, ssh, sweep: SweepJob::default() }
    }
}

/// What one command has learned about the hosts in its attempts so far.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    /// A host that is known to be able to start the job, and so is asked first.
    pub preferred_host: Option<NodeId>,
    pub policy: StartPolicy,
    /// The latest failure on each host that the policy has excluded or avoided.
    failures: BTreeMap<NodeId, Failure>,
    last_excluded_host: Option<NodeId>,
    /// The hosts that the job could use in the latest round.
    possible_hosts: Vec<NodeId>,
}

impl Attempts {
    pub fn new(mode: StartMode) -> Self {
        Self { policy: StartPolicy::new(mode), ..Self::default() }
    }

    /// Returns the best hosts that grant the request and whose sshd answers, as many as `requester` requests, waiting as long
    /// as it allows. It holds no grant while it waits, so competing requests cannot deadlock.
    ///
    /// `filter_ranking` can change the ranking of each round, or fail the round.
    pub fn connect(
        &mut self,
        launcher: &Launcher<'_>,
        requester: &mut ReservationRequester,
        mut filter_ranking: impl FnMut(&mut Ranking<'_>) -> Result<(), Failure>,
    ) -> Result<Vec<Connection>, Failure> {
        if !launcher.chooses_by_rank() {
            requester.use_separate_queue();
        }

        // The daemon has already counted the work on this host, so `report` must not count it again.
        let mut counted_host = None;
        let (connections, reply) = requester.retry_until_hosts_acquired(
            launcher.query(),
            launcher.console(),
            |table| launcher.prepare_table(table),
            |requester, round| {
                let mut attempt = Attempt { attempts: self, launcher, requester, round };
                attempt.adjust_ranking();
                filter_ranking(&mut attempt.round.ranking)?;
                attempt.remove_avoided_hosts();
                counted_host = launcher.spread_burst(attempt.round.table, &mut attempt.round.ranking);

                match attempt.requester.host_count() {
                    1 => attempt.connect_to_one_host().map(|connection| vec![connection]),
                    count => attempt.connect_to_multiple_hosts(count),
                }
            },
        )?;

        let hosts: Vec<&HostView> = connections.iter().map(|connection| &connection.host).collect();
        launcher.report(reply.client, &hosts, counted_host);
        Ok(connections)
    }

    /// Keeps away from `host` as `step` says. If no other host is eligible, [`Self::connect`] waits, or fails with `failure`.
    pub fn take_step(&mut self, host: NodeId, step: NextStep, failure: Failure) {
        tracing::debug!("{}; next step: {step:?}", failure.message);
        self.policy.take_step(clock::now(), host, step);
        self.failures.insert(host, failure);
    }

    /// The permanently excluded host whose failure [`Self::connect`] has returned.
    pub fn last_excluded_host(&self) -> Option<NodeId> {
        self.last_excluded_host
    }

    pub fn failures(&self) -> &BTreeMap<NodeId, Failure> {
        &self.failures
    }

    pub fn possible_hosts(&self) -> Vec<NodeId> {
        self.possible_hosts.clone()
    }

    /// Puts the hosts of the job's previous attempt last, and the preferred host first.
    pub fn reorder(&self, ranking: &mut Ranking<'_>) {
        ranking.eligible.sort_by_key(|ranked| self.policy.has_failed_previous_attempt(ranked.host.id));
        if let Some(index) = ranking.eligible.iter().position(|ranked| Some(ranked.host.id) == self.preferred_host) {
            ranking.eligible[..=index].rotate_right(1);
        }
    }
}

/// One round of [`Attempts::connect`].
struct Attempt<'a, 'r> {
    attempts: &'a mut Attempts,
    launcher: &'a Launcher<'a>,
    requester: &'a mut ReservationRequester,
    round: &'a mut HostSelectionRound<'r>,
}

impl Attempt<'_, '_> {
    fn adjust_ranking(&mut self) {
        let Self { attempts, launcher, requester, round } = self;
        let has_failed = |id| attempts.policy.has_failed(id) || attempts.policy.has_failed_previous_attempt(id);
        if round.ranking.eligible.iter().any(|ranked| has_failed(ranked.host.id)) {
            requester.record_avoided_host();
        }

        launcher.adjust_ranking(&mut round.ranking, requester.is_first_round, |ranking| attempts.reorder(ranking));
        launcher.demote_refusing_hosts(&mut round.ranking, requester.is_first_round);
    }

    /// Removes the avoided hosts from the ranking if the job could use enough others.
    fn remove_avoided_hosts(&mut self) {
        let Self { attempts, launcher, requester, round } = self;
        let mut busy_hosts = launcher.busy_hosts(round.table, &round.ranking);
        busy_hosts.retain(|host| requester.could_ever_use(launcher.query(), round.table, host));
        let hosts = round.ranking.eligible.iter().map(|ranked| ranked.host).chain(busy_hosts);
        attempts.possible_hosts = hosts.map(|host| host.id).collect();

        let avoided = attempts.policy.hosts_to_avoid(clock::now(), &attempts.possible_hosts, requester.host_count());
        round.ranking.eligible.retain(|ranked| !avoided.contains(&ranked.host.id));
    }

    fn connect_to_one_host(&mut self) -> Result<Connection, Failure> {
        let (mut hosts, mut limit) = self.launcher.candidates(self.round.table, &self.round.ranking)?;
        self.attempts
            .policy
            .remove_excluded_hosts(clock::now(), &mut hosts, |host| host.id, 1)
            .map_err(|host| self.exclusion_failure(host))?;
        if self.requester.needs_reservation() {
            // Ask the hosts that seem to have room first, and then a shortlist of the busy ones.
            hosts = self.requester.order_candidates(hosts);
            if !self.launcher.has_candidate_limit() {
                // Hosts that seem to have room can refuse, so the limit grows with each host that has been asked.
                limit = limit.max(QUEUED_HOSTS_MAX) + self.requester.waiter.asked_host_count();
            }
        }
        hosts.truncate(limit);
        if self.requester.is_first_round {
            self.launcher.print_candidates(&hosts, self.round.table);
        }

        if !self.requester.needs_reservation() {
            let result = self.probe(&hosts);
            if let Err(failure) = &result {
                self.skip_unreachable_hosts(&hosts, failure);
                self.round.are_hosts_unreachable = true;
            }
            return result;
        }

        self.connect_to_first_granting_host(hosts)
    }

    fn connect_to_first_granting_host(&mut self, hosts: Vec<&HostView>) -> Result<Connection, Failure> {
        let mut last_failure = None;
        for host in hosts {
            // A host that was not chosen by rank, such as the user's last one, may be drained.
            last_host::check_not_drained(host)?;
            let Some(grant) = self.requester.request_reservation(self.round.daemon, host) else {
                continue;
            };
            match self.probe(&[host]) {
                Ok(connection) => {
                    // Report the start first, because the other hosts are about to wake the user's next request, which
                    // must then come after other users' requests.
                    self.requester.update_wait_reason(self.round.daemon, WaitReason::Starting);
                    // Return any other grants, but stay in those hosts' queues, because the login may still fail.
                    self.requester.release_keeping_queue_position(self.round.daemon, |id| id != host.id);
                    return Ok(Connection { grant: Some(grant), ..connection });
                }
                Err(failure) => {
                    self.skip_unreachable_hosts(&[host], &failure);
                    last_failure = Some(failure);
                }
            }
        }

        // Report a failed probe only if no other host may still grant the request.
        let failure = match last_failure {
            Some(failure) if !self.requester.may_get_grant_later() => Some(failure),
            _ => None,
        };
        self.round.are_hosts_unreachable = failure.is_some();
        Err(failure.unwrap_or_else(|| self.requester.refusal_error(self.round.daemon, self.round.table)))
    }

    /// Reserves `count` hosts and then probes them, replacing any that do not answer. Probing comes last, because sshd
    /// penalises unused connections.
    fn connect_to_multiple_hosts(&mut self, count: usize) -> Result<Vec<Connection>, Failure> {
        self.launcher.query().require_requested_host_count(&self.round.ranking, self.round.table, count)?;

        let mut probed_connections = BTreeMap::new();
        // As an exception, probe a host first if its exclusion has just ended. If its sshd is still down, the host is
        // idle and ranks well. Reserving it again and again would displace a busy host that is setting resources aside
        // for this job.
        for host in self.round.ranking.best(usize::MAX) {
            if self.requester.needs_reservation() && self.attempts.policy.mark_reprobed_if_due(clock::now(), host.id) {
                match self.probe(&[host]) {
                    Ok(connection) => {
                        probed_connections.insert(host.id, connection);
                    }
                    Err(failure) => self.skip_unreachable_hosts(&[host], &failure),
                }
            }
        }

        // A failed probe excludes its host, so the next pass tries another.
        loop {
            let eligible = &mut self.round.ranking.eligible;
            let result =
                self.attempts.policy.remove_excluded_hosts(clock::now(), eligible, |ranked| ranked.host.id, count);
            if let Err(host) = result {
                self.requester.release_keeping_queue_position(self.round.daemon, |_| true);
                return Err(self.exclusion_failure(host));
            }

            let mut hosts = self.round.ranking.best(usize::MAX);
            let mut grants = BTreeMap::new();
            if self.requester.needs_reservation() {
                grants.extend(
                    self.requester.reserve_enough_hosts_or_none(self.round, |reserved| reserved.len() == count)?,
                );
                hosts.retain(|host| grants.contains_key(&host.id));
            }

            let mut connections = Vec::new();
            for host in hosts.into_iter().take(count) {
                match probed_connections.remove(&host.id).map_or_else(|| self.probe(&[host]), Ok) {
                    Ok(connection) => connections.push(Connection { grant: grants.remove(&host.id), ..connection }),
                    Err(failure) => self.skip_unreachable_hosts(&[host], &failure),
                }
            }
            if connections.len() == count {
                return Ok(connections);
            }
            probed_connections.extend(connections.into_iter().map(|connection| (connection.host.id, connection)));
        }
    }

    /// Returns the hosts' grants and excludes the hosts for a few seconds.
    fn skip_unreachable_hosts(&mut self, hosts: &[&HostView], failure: &Failure) {
        for host in hosts {
            self.requester.release_keeping_queue_position(self.round.daemon, |id| id == host.id);
            self.attempts.take_step(host.id, NextStep::Wait, failure.clone());
        }
    }

    /// The failure of a round that has too few hosts because `host` is excluded.
    fn exclusion_failure(&mut self, host: NodeId) -> Failure {
        let is_permanent = self.attempts.policy.is_excluded_for_good(host);
        self.attempts.last_excluded_host = is_permanent.then_some(host);
        self.round.are_hosts_unreachable = !is_permanent;
        self.attempts.failures[&host].clone()
    }

    /// Each host's failure is reported once, however long the outage lasts.
    fn probe(&self, hosts: &[&HostView]) -> Result<Connection, Failure> {
        let have_failed_before = hosts.iter().all(|host| self.attempts.policy.has_failed(host.id));
        self.launcher.probe(hosts, have_failed_before).map(Connection::from)
    }
}
