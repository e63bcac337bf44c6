//! Handles a *stall*: a time in which this process was stopped or its host was suspended.
//!
//! The peers' silence during a stall is no evidence of failure, so the timers that judge it start again. Their reports
//! have aged all the same. If that has made a peer look dead, the table is unusable until a new report arrives.

use std::time::Duration;

use super::Node;
use crate::model::{HostState, Timestamp};

/// A step this late means that the process has stalled.
const PROCESS_STALL_THRESHOLD: Duration = Duration::from_millis(500);

/// A stall in which a fresh peer came to look dead.
#[derive(Clone, Copy, Debug)]
pub(super) struct LongStall {
    started_at: Timestamp,
    pub ended_at: Timestamp,
    /// When a member was last heard before it.
    pub last_heard: Option<Timestamp>,
    pub is_awaiting_report: bool,
}

impl Node {
    /// Call this before the live set is refreshed, which may remove the expired hosts.
    pub(super) fn detect_stall(&mut self, now: Timestamp) {
        let started_at = self.deadline;
        if now.since(started_at) <= PROCESS_STALL_THRESHOLD {
            return;
        }

        let has_outdated_table = self.roster.iter().any(|(id, host)| {
            let state_at = |time| self.live_set.state_of(time, host, id == self.id());
            host.is_verified() && state_at(started_at) == HostState::Fresh && state_at(now) == HostState::Dead
        });
        if has_outdated_table {
            let last_heard = self.components.discovery.last_heard();
            self.long_stall = Some(LongStall { started_at, ended_at: now, last_heard, is_awaiting_report: true });
        }

        self.reset_silence_timers(now);
        self.components.discovery.reset_isolation_timer(now);
    }

    /// The latest long stall, if no report has arrived since.
    pub(super) fn stall_awaiting_report(&self) -> Option<LongStall> {
        self.long_stall.filter(|stall| stall.is_awaiting_report)
    }

    /// Ends the wait if a peer has a new report or the last one has left, and fetches the other peers' reports.
    pub(super) fn check_for_report_after_stall(&mut self, now: Timestamp) {
        let Some(stall) = self.stall_awaiting_report() else { return };
        let has_new_report = self.roster.iter().any(|(id, host)| {
            let is_new = host.report.as_ref().is_some_and(|stored| stored.created_at > stall.started_at);
            is_new && id != self.id() && host.is_verified() && self.live_set.state_of(now, host, false).is_available()
        });

        if has_new_report || self.components.discovery.is_last_host {
            self.long_stall = Some(LongStall { is_awaiting_report: false, ..stall });
            self.components.initial_sync.start(now);
        }
    }
}
