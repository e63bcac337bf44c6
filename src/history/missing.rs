//! Decides whether a silent host has failed or was only switched off. The question arises after this daemon was itself
//! stopped, suspended or cut off, because it may then have missed the host's shutdown.
//!
//! `sampling` calls this module at each *step* of 5 s. A host that stays silent counts as dead, unless it probably shut
//! down while no peer was listening, as the last desktop does each night. The decision rests on stored data, so another
//! restart does not change it.

use super::event::EventKind;
use super::log::{HostLog, UNCLEAN_STOP};
use super::presence::{Status, length};
use super::{DAY_HOURS, History, RecordedHostState, STARTUP_STEPS, STEPS_PER_CELL, STEPS_PER_HOUR};
use crate::facts::Severity;
use crate::model::NodeId;

/// The time that a reboot may take: ten minutes.
const BOOT_STEPS: u64 = 120;

const DAY_STEPS: u64 = DAY_HOURS as u64 * STEPS_PER_HOUR;

/// More downtime than a week's maintenance, and less than one night.
const ALWAYS_ON_DOWN_STEPS_MAX: u64 = 4 * STEPS_PER_HOUR;

impl History {
    /// The peers in question: not heard since this daemon's interruption (`!is_tracked`), and not known to be dead or
    /// shut down. A `ring` holds a host's recent samples and state.
    fn unheard_hosts(&self) -> Vec<NodeId> {
        let unheard = self.hosts.iter().filter(|(id, ring)| {
            let is_gone = matches!(ring.state, RecordedHostState::Left | RecordedHostState::Dead);
            !ring.is_tracked && !is_gone && self.contact.local_id() != Some(**id)
        });
        unheard.map(|(id, _)| *id).collect()
    }

    /// Marks the hosts that an isolated daemon should hear. They are listed as suspected, without events.
    pub(super) fn mark_missing_hosts(&mut self) {
        for id in self.unheard_hosts() {
            if self.steps_to_return(id).is_some()
                && let Some(ring) = self.hosts.get_mut(&id)
            {
                ring.is_missing = true;
            }
        }
    }

    /// Records the hosts that should have returned as dead.
    pub(super) fn record_overdue_hosts(&mut self) {
        // Decide nothing until this daemon has finished starting and trusts its table.
        let Some(waited) = self.step.checked_sub(self.startup_end_step.max(self.contact.trusted_from_step)) else {
            return;
        };
        // A peer may have heard the host announce its shutdown, so wait until all peers have been asked, for at most
        // ten minutes. `table_complete_step` is `None` while no peer has been heard.
        if self.table_complete_step.is_some() && !self.backfill.has_asked_all_peers && waited < BOOT_STEPS {
            return;
        }

        for id in self.unheard_hosts() {
            let allowed = self.steps_to_return(id);
            let Some(ring) = self.hosts.get_mut(&id) else { continue };
            match allowed {
                None => ring.is_missing = false,
                Some(steps) if waited < steps => {}
                Some(_) => {
                    ring.is_tracked = true;
                    self.change_state(id, RecordedHostState::Dead);
                }
            }
        }
    }

    /// How long an unheard host may take to appear before it counts as dead. Its *witness* is the daemon, this one or a
    /// peer, that last saw it up.
    ///
    /// - No time if the host was already suspected, or if its witness saw it fail.
    /// - The time of a reboot if its witness was back within that time, or if the host has been running day and night.
    /// - `None` if it is not expected to appear: in all other cases, and always if this daemon has never seen it.
    fn steps_to_return(&self, id: NodeId) -> Option<u64> {
        let ring = self.hosts.get(&id)?;
        let log = self.logs.get(&id).filter(|log| log.was_seen())?;
        if ring.state == RecordedHostState::Suspected {
            return Some(0);
        }

        // `last_run` is the period in which the host was last up. Its `source` is the peer that supplied it, if any.
        let last_run = log.presence.at(ring.last_step);
        let end = last_run.steps.end;
        let witness = match last_run.source {
            // A peer is a witness only once its history has been fetched up to `end`, because the rest may contain the
            // host's shutdown.
            Some(peer) => self.logs.get(&peer).filter(|peer| peer.asked_about_lab >= end),
            None => self.contact.local_id().and_then(|id| self.logs.get(&id)),
        };
        if witness.is_some_and(|witness| saw_failure(witness, end)) {
            return Some(0);
        }

        let was_only_rebooting =
            witness.is_some_and(|witness| witness.presence.count(end + 1..end + BOOT_STEPS, Status::Up) > 0);
        (was_only_rebooting || was_always_on(log, end)).then_some(BOOT_STEPS)
    }
}

/// Whether a host that `witness` saw until `end` has failed, as opposed to shutting down unheard. A failure is assumed
/// if the witness kept running, was isolated at the time, or crashed then too, as in a power cut.
fn saw_failure(witness: &HostLog, end: u64) -> bool {
    if witness.presence.count(end..end + 2, Status::Up) == 2 {
        return true;
    }

    // An isolated daemon shows its peers as alive for a while, so its isolation is logged before `end`.
    let earlier = witness.stored_events.since(end.saturating_sub(STEPS_PER_HOUR)).take_while(|event| event.step <= end);
    let last_isolation = earlier.filter(|event| event.problem_name() == "isolated").last();
    if last_isolation.is_some_and(|event| event.kind == EventKind::Problem(Severity::Warning)) {
        return true;
    }

    let later = witness.stored_events.since(end.saturating_sub(STARTUP_STEPS));
    later.take_while(|event| event.step <= end + STEPS_PER_CELL).any(|event| event.reason == UNCLEAN_STOP)
}

/// Whether a host ran day and night in the week before `end`.
fn was_always_on(log: &HostLog, end: u64) -> bool {
    let week = log.presence.start().max(end.saturating_sub(7 * DAY_STEPS))..end;
    let up = log.presence.count(week.clone(), Status::Up);
    up >= DAY_STEPS && length(&week) - up <= ALWAYS_ON_DOWN_STEPS_MAX
}
