//! Finds the host for the next worker of `peermon workers`. The search has its own thread, because it can block.
//!
//! `Attempts::connect` searches in rounds, without a time limit. Each round ranks the hosts, applies `filter_ranking`,
//! and tries to reach one of the remaining hosts, with a reservation if the worker needs one.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use crossbeam::channel::{Receiver, Sender};

use super::Event;
use super::refusals::LoginRefusals;
use crate::cli::exit::{Exit, Failure};
use crate::facts::UserPresence;
use crate::jobs::frames::CANCEL_SIGNAL;
use crate::launch::launcher::Launcher;
use crate::launch::reserve::ReservationRequester;
use crate::launch::reserve::attempts::{Attempts, Connection};
use crate::model::NodeId;
use crate::os::clock;
use crate::scheduler::dispatch::start_policy::StartPolicy;
use crate::scheduler::dispatch::waves::Waves;
use crate::scheduler::placement::{ExclusionReason, Ranking};

/// The pool's needs. They can change during a search.
#[derive(Default)]
pub(super) struct WorkerDemand {
    pub wanted_workers: usize,
    /// Workers that are starting or running.
    pub active_workers: usize,
    /// Includes the hosts of workers that are leaving.
    pub occupied_hosts: BTreeSet<NodeId>,
    /// Pauses all starts after the command has failed.
    pub waves: Waves,
    /// Counts each host's failures, and excludes failing hosts.
    pub start_policy: StartPolicy,
    /// The hosts that have refused the login. They share one occasional retry, so that this host is not banned.
    pub login_refusals: LoginRefusals,
    /// Whether the command has started on any host.
    pub has_any_worker_started: bool,
}

pub(super) enum SearchResult {
    Host(Box<(Connection, ReservationRequester)>),
    NotNeeded,
    /// Every eligible host has refused the login.
    Refused(Failure),
    Failed(Failure),
}

/// Why the pool itself has ended a search. `Attempts::connect` only sees an error.
enum StopReason {
    /// The pool has enough workers, or the waiting worker was cancelled.
    NotNeeded,
    /// Every eligible host has refused the login.
    Refused(Failure),
}

/// Answers each request with one [`Event::SearchDone`]. `peermon cancel` ends a search, and the pool then starts another.
pub(super) fn serve_host_searches(
    mut launcher: Launcher<'_>,
    mut requester: ReservationRequester,
    demand: &Mutex<WorkerDemand>,
    requests: &Receiver<()>,
    events: &Sender<Event>,
) {
    let is_cancelled = Arc::new(AtomicBool::new(false));
    signal_hook::flag::register(CANCEL_SIGNAL as i32, Arc::clone(&is_cancelled)).expect("the signal can be caught");

    let mut attempts = Attempts::default();
    for () in requests {
        let mut stop_reason = None;
        let result = attempts.connect(&launcher, &mut requester, |ranking| {
            let demand = demand.lock().expect("a panic ends the process");
            if is_cancelled.swap(false, Ordering::Relaxed) || demand.active_workers >= demand.wanted_workers {
                stop_reason = Some(StopReason::NotNeeded);
                return Err(Failure::new(Exit::Failed, "the worker is no longer needed", ""));
            }
            demand.filter_ranking(ranking, &mut stop_reason)
        });

        // A successful search gives its requester to the worker, so the next search needs a new one.
        let next_worker_requester = requester.next_requester();
        let search_result = match result {
            Ok(mut connections) => {
                // `--min` applies only until the first worker starts.
                launcher.ignore_min_hosts();
                SearchResult::Host(Box::new((connections.remove(0), requester)))
            }
            Err(failure) => match stop_reason {
                Some(StopReason::NotNeeded) => SearchResult::NotNeeded,
                Some(StopReason::Refused(refusal)) => SearchResult::Refused(refusal),
                None => SearchResult::Failed(failure),
            },
        };
        requester = next_worker_requester;

        // The pool may have ended.
        let _ = events.send(Event::SearchDone(search_result));
    }
}

impl WorkerDemand {
    /// Keeps the hosts that can take a worker now. Sets `stop_reason` if it fails because of refused logins.
    ///
    /// After an error with `Exit::NoEligibleHost`, the search waits for another round. Other errors end it.
    fn filter_ranking(&self, ranking: &mut Ranking<'_>, stop_reason: &mut Option<StopReason>) -> Result<(), Failure> {
        let Self { wanted_workers, active_workers, occupied_hosts, login_refusals, has_any_worker_started, .. } = self;
        let now = clock::now();

        ranking.exclude(&ExclusionReason::ConsoleInUse, |host| {
            UserPresence::from_host(host).is_some_and(|presence| presence.console)
        });
        if ranking.eligible.is_empty() && occupied_hosts.is_empty() {
            // The launcher explains why the hosts are excluded.
            return Ok(());
        }

        // Skip the hosts that have refused the login, unless a retry is due. If that leaves none and no worker has ever
        // started, report the refusal instead of waiting.
        let login_failure = ranking.eligible.iter().find_map(|ranked| login_refusals.failure(ranked.host.id));
        ranking.eligible.retain(|ranked| login_refusals.may_ask(now, ranked.host.id));
        if let Some(failure) = login_failure
            && ranking.eligible.is_empty()
            && !has_any_worker_started
        {
            *stop_reason = Some(StopReason::Refused(failure.clone()));
            return Err(failure.clone());
        }

        ranking.eligible.retain(|ranked| !occupied_hosts.contains(&ranked.host.id));
        // Choose the message for the case that no host is left. Only the next filter, for pauses, can still remove
        // hosts.
        let wait_reason = if !ranking.eligible.is_empty() {
            "retrying after a delay"
        } else if login_failure.is_some() {
            "other hosts have refused the login, and will be tried again"
        } else {
            "no other host is eligible"
        };
        ranking
            .eligible
            .retain(|ranked| self.waves.may_start(now) && !self.start_policy.is_excluded(now, ranked.host.id));
        // Hosts that have not refused come first, those with the fewest failed workers leading. The others follow,
        // starting with the one that was asked longest ago.
        ranking.eligible.sort_by_key(|ranked| self.start_policy.worker_failure_count(now, ranked.host.id));
        ranking.eligible.sort_by_key(|ranked| login_refusals.asked_at(ranked.host.id));
        if ranking.eligible.is_empty() {
            return Err(Failure::new(
                Exit::NoEligibleHost,
                format_args!("{active_workers} of {wanted_workers} workers; {wait_reason}"),
                "",
            ));
        }
        Ok(())
    }
}
