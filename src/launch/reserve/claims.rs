//! Asks hosts to reserve resources for a command, and explains to the user why it has to wait.
//!
//! A *claim* asks one host, through the local daemon. The host answers with a *grant*, or queues the claim. See
//! `docs/internals/reservations.md`.
//!
//! A command asks in *rounds*, each with a new ranking. Its `waiter` builds the claims, interprets the answers and
//! remembers the round's refusals, but sends nothing.

use std::thread;
use std::time::Duration;

use super::{DaemonConnection, GrantedReservation, HostSelectionRound, ReservationRequester};
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::cli::render::fold::CommonDomain;
use crate::cli::render::units::{format_mib, format_mib_below};
use crate::client::{Client, HostTable};
use crate::facts::QueueState;
use crate::model::job::{AnswerDetails, WaitReason};
use crate::model::{Claim, ClaimAnswer, HostView, NodeId};
use crate::os::clock;
use crate::scheduler::placement::RankedHost;
use crate::scheduler::reservation::waiter::{BlockReason, ClaimOutcome, WaitLimit};

/// The pause between polls for a host's answer doubles from the first value to the second.
const POLL_INTERVAL_MIN: Duration = Duration::from_micros(250);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(32);

/// The available memory in the progress message is updated only if it changes by a tenth, because each change prints a
/// line.
const MEMORY_REPORT_STEPS: u32 = 10;

impl ReservationRequester {
    /// Orders the eligible hosts for asking: all that seem to have room, then a shortlist of the busy ones.
    pub(super) fn order_candidates<'a>(&self, ranked: Vec<&'a HostView>) -> Vec<&'a HostView> {
        let appears_to_have_capacity = |host: &&HostView| {
            let reserved = QueueState::from_host(host);
            let wanted = self.job.resources;
            let has_capacity_for = |wanted: u32, reserved: u32, total: Option<u32>| {
                wanted == 0 || total >= Some(wanted.saturating_add(reserved))
            };
            self.gpus.as_ref().is_none_or(|request| request.is_satisfiable_on(host) == Some(true))
                && has_capacity_for(wanted.cpus.into(), reserved.reserved_cpus, host.cores)
                && has_capacity_for(wanted.memory_mib, reserved.reserved_memory_mib, host.memory_total_mib)
        };

        let (mut hosts, busy): (Vec<_>, Vec<_>) = ranked.into_iter().partition(appears_to_have_capacity);
        let shortlist = self.waiter.choose_hosts_to_queue_at(busy.iter().map(|host| host.id).collect());
        hosts.extend(busy.into_iter().filter(|host| shortlist.contains(&host.id)));
        hosts
    }

    /// Asks `host` for a grant.
    pub(super) fn request_reservation(
        &mut self,
        daemon: &mut DaemonConnection,
        host: &HostView,
    ) -> Option<GrantedReservation> {
        // Claim any matching GPU, even a busy one, because the host decides which are free. Without GPUs, claim the
        // *job slot*, which keeps several waiting commands from starting on the same idle host.
        let matching_slot_mask = self
            .gpus
            .as_ref()
            .map_or(Claim::JOB_SLOT, |request| request.clone().including_busy().matching_gpu_mask(host));
        let claim = self.waiter.build_claim(clock::now(), host.id, matching_slot_mask);

        let mut poll_interval = POLL_INTERVAL_MIN;
        loop {
            let (answer, details) = self.send_claim(daemon, host.id, claim).unzip();
            if let Some(details) = details {
                self.waiter.record_answer_details(clock::now(), host.id, details);
            }

            match self.waiter.interpret_answer(clock::now(), host.id, answer) {
                Some(ClaimOutcome::Granted(gpu_mask)) => {
                    return Some(GrantedReservation { claim, gpu_mask, resources: self.job.resources });
                }
                Some(ClaimOutcome::Blocked(_)) => return None,
                None if daemon.error.is_some() => return None,
                None => thread::sleep(poll_interval),
            }
            poll_interval = (poll_interval * 2).min(POLL_INTERVAL_MAX);
        }
    }

    /// Returns the grants that no job took over, and leaves the queues of the selected hosts. If the daemon is down, the
    /// grants expire instead.
    pub fn release(&mut self, query: &HostQuery, should_leave_queue: impl Fn(NodeId) -> bool) {
        if let Ok(client) = Client::connect(&query.daemon, &query.settings.environment) {
            let mut daemon = DaemonConnection::new(client);
            self.cancel_claims(&mut daemon, should_leave_queue);
            self.release_keeping_queue_position(&mut daemon, |_| true);
        }
    }

    /// Returns grants and leaves the queues at the selected hosts.
    pub(super) fn cancel_claims(&mut self, daemon: &mut DaemonConnection, is_selected: impl Fn(NodeId) -> bool) {
        // `false` gives up the positions in the queues.
        for (host, claim) in self.waiter.cancel_claims(false, is_selected) {
            self.send_claim(daemon, host, claim);
        }
    }

    /// Returns the grants of the selected hosts, but keeps the request's positions in their queues.
    pub(super) fn release_keeping_queue_position(
        &mut self,
        daemon: &mut DaemonConnection,
        is_selected: impl Fn(NodeId) -> bool,
    ) {
        for (host, claim) in self.waiter.cancel_claims(self.wait_limit != WaitLimit::None, is_selected) {
            self.send_claim(daemon, host, claim);
        }
    }

    /// Whether a host asked in this round may grant the request later.
    pub(super) fn may_get_grant_later(&self) -> bool {
        self.waiter.most_promising_host().is_some()
    }

    /// Explains why this round brought no grant.
    pub(super) fn refusal_error(&self, daemon: &DaemonConnection, table: &HostTable) -> Failure {
        if let Some(error) = &daemon.error {
            return Failure::new(Exit::NoEligibleHost, format_args!("cannot reserve: {error}"), "try again");
        }

        let name = |id| host_name(table, id);
        let wait_reason_text = match (self.waiter.wait_reason(), &self.gpus) {
            (Some(WaitReason::Cpus), _) => "too few CPUs are free on the matching hosts",
            (Some(WaitReason::Memory), _) => "too little memory is free on the matching hosts",
            (Some(WaitReason::UserLimit), _) => "max_gpus_per_user allows you no more GPUs at present",
            (Some(WaitReason::SetAside), Some(_)) => {
                "all matching GPUs are reserved or busy, or set aside for another job"
            }
            (Some(WaitReason::SetAside), None) => "all matching hosts are reserved, or set aside for another job",
            (_, Some(gpus)) if gpus.count > 1 => {
                &format!("needs {} GPUs on one host, but too many are reserved or busy", gpus.count)
            }
            (_, Some(gpus)) if gpus.is_share() => "no matching GPU is free or has room for the share",
            (_, Some(_)) => "all matching GPUs are reserved or busy",
            (_, None) => "all matching hosts are reserved",
        };

        let hint = match (&self.gpus, self.wait_limit) {
            (None, _) => "'peermon jobs --all' lists the jobs",
            (Some(_), WaitLimit::None) => "use --wait to queue; 'peermon gpus' lists reservations",
            (Some(_), _) => "'peermon gpus' lists reservations",
        };
        let doctor_hint = "run 'peermon doctor' on that host";

        // A *settling* host is sampling its GPUs or has just restarted.
        let (message, hint) = match self.waiter.most_promising_host() {
            Some((BlockReason::Settling, id)) => (format!("{} is not ready to reserve GPUs", name(id)), doctor_hint),
            Some((BlockReason::Silent, id)) => {
                (format!("{} does not answer reservation requests", name(id)), doctor_hint)
            }
            Some((BlockReason::Queued(ahead), id)) if self.wait_limit != WaitLimit::None => {
                let set_aside_host_names = CommonDomain::of(&table.hosts).fold(self.waiter.set_aside_hosts().map(name));
                let note = if set_aside_host_names.is_empty() {
                    set_aside_host_names
                } else {
                    format!("; collecting resources on {set_aside_host_names}")
                };
                (format!("{wait_reason_text} (queue position {} on {}){note}", ahead + 1, name(id)), hint)
            }
            Some((BlockReason::Queued(_), _)) | None => (wait_reason_text.to_owned(), hint),
        };
        Failure::new(Exit::NoEligibleHost, message + &self.memory_note(table).unwrap_or_default(), hint)
    }

    /// Shows whether a request that lacks memory is anywhere near to starting. A figure that covers the request
    /// is omitted.
    fn memory_note(&self, table: &HostTable) -> Option<String> {
        self.waiter.wait_reason().filter(|reason| *reason == WaitReason::Memory)?;
        let asked_hosts = table.hosts.iter().filter(|host| self.waiter.has_asked(host.id));
        let most_mib = QueueState::most_available_memory_mib(asked_hosts)?;
        format_mib_below(most_mib, self.job.resources.memory_mib.max(self.job.min_free_memory_mib))?;

        if most_mib.abs_diff(self.reported_memory_mib.get()) > most_mib / MEMORY_REPORT_STEPS {
            self.reported_memory_mib.set(most_mib);
        }
        Some(format!("; the most that any has available is about {}", format_mib(self.reported_memory_mib.get())))
    }

    /// Takes enough hosts or none, so that two competing requests cannot deadlock.
    ///
    /// Two requests that both need hosts `a` and `b` could still take one each in every round. Once a request has got
    /// some hosts but too few, it therefore asks in the order of host ids. The request that loses `a` then stops, and
    /// leaves `b` to the other.
    pub(super) fn reserve_enough_hosts_or_none(
        &mut self,
        HostSelectionRound { daemon, table, ranking, .. }: &mut HostSelectionRound<'_>,
        has_enough_hosts: impl Fn(&[RankedHost<'_>]) -> bool,
    ) -> Result<Vec<(NodeId, GrantedReservation)>, Failure> {
        let mut reserved = Vec::<RankedHost<'_>>::new();
        let mut grants = Vec::new();
        let ranked = |host: &HostView| ranking.eligible.iter().find(|ranked| ranked.host.id == host.id).copied();
        let mut hosts: Vec<_> =
            self.order_candidates(ranking.best(usize::MAX)).into_iter().filter_map(ranked).collect();
        if self.has_had_partial_grant {
            hosts.sort_by_key(|ranked| ranked.host.id);
        }

        let mut remaining = &hosts[..];
        while let [next, rest @ ..] = remaining {
            remaining = rest;
            let Some(grant) = self.request_reservation(daemon, next.host) else {
                // A request that queues for several hosts may *probe*: it only asks which hosts would grant it. Such a
                // round must reach all of them.
                if self.has_had_partial_grant
                    && !self.waiter.is_probing()
                    && !has_enough_hosts(&[&reserved[..], remaining].concat())
                {
                    break;
                }
                continue;
            };

            grants.push((next.host.id, grant));
            reserved.push(*next);
            if has_enough_hosts(&reserved) {
                self.release_keeping_queue_position(daemon, |host| grants.iter().all(|(id, _)| *id != host));
                return Ok(grants);
            }
        }

        self.has_had_partial_grant |= !reserved.is_empty();
        // Return this round's grants. A request that queues for several hosts also chooses where resources are
        // *set aside*: kept idle until it fits.
        for (host, claim) in self.waiter.cancel_partial_grants() {
            self.send_claim(daemon, host, claim);
        }

        // Also cancel the claims at hosts that this round did not reach, unless they are setting resources aside for
        // the request. It keeps its positions in their queues.
        let set_aside_host_ids: Vec<NodeId> = self.waiter.set_aside_hosts().collect();
        let was_skipped =
            |host| remaining.iter().any(|ranked| ranked.host.id == host) && !set_aside_host_ids.contains(&host);
        self.release_keeping_queue_position(daemon, was_skipped);
        Err(self.refusal_error(daemon, table))
    }

    /// Sends `claim` through the local daemon. Returns `None` if there is no answer yet. An error is kept in `daemon`.
    pub(super) fn send_claim(
        &self,
        daemon: &mut DaemonConnection,
        host: NodeId,
        claim: Claim,
    ) -> Option<(ClaimAnswer, AnswerDetails)> {
        if daemon.error.is_some() {
            return None;
        }

        // `track` records the claim, so that a signal handler can withdraw it.
        let send = || daemon.client.claim_for_job(host, claim, self.job.clone(), self.waiter.intent(host));
        self.open_claims.track(host, claim, self.job.clone(), send).unwrap_or_else(|error| {
            daemon.error = Some(error);
            None
        })
    }
}

pub(super) fn host_name(table: &HostTable, id: NodeId) -> &str {
    table.hosts.iter().find(|host| host.id == id).map_or("a host", |host| host.name.as_str())
}
