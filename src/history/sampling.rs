//! Records the daemon's host table in the history: each host's readings, its events, and whether it was up. The daemon
//! calls this module once per *step* of 5 s. A host's `ring` holds its recent samples and state. Its `log` holds its
//! events, and when it was up or down.
//!
//! The main rule is that silence counts as a failure only if this daemon could have heard the host. It could not in two
//! cases:
//!
//! - This daemon was *absent*: stopped or suspended.
//! - This host has lost its network, so all peers look dead. `self.contact` detects that if there are several peers.
//!   It then confirms no failure until shortly after a peer is heard again.
//!
//! A host is *tracked* once it has been heard or found dead. It stops being tracked after an absence, or if it looks
//! down while this host has no network. This module logs the failures of tracked hosts, and `missing.rs` decides about
//! the others.

use super::event::{Event, EventKind};
use super::log::{HostLog, SUSPENDED, UNCLEAN_STOP};
use super::metric;
use super::presence::Status;
use super::problems::{self, OpenProblem};
use super::ring::HostRingBuffers;
use super::{HOSTS_MAX, History, Metric, RecordedHostState, STARTUP_STEPS, STEPS_PER_CELL};
use crate::facts::{Gpus, Problem};
use crate::model::{HostCapacity, HostView, NodeId, Timestamp};

/// A busy machine may skip this many samples without having been absent.
const SKIPPED_STEPS_MAX: u64 = 2;

/// Why this daemon stopped sampling.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stop {
    Clean,
    Unclean,
    Suspend,
}

impl History {
    /// Records a sample of all hosts.
    pub fn record_host_samples(&mut self, now: Timestamp, hosts: impl Iterator<Item = HostView>) {
        self.advance_to_step(self.step_at(now));
        self.bridge_to_sample();
        self.unrecorded_host_count = 0;

        if self.contact.latest.is_some_and(|contact| contact.is_isolated) {
            // `is_missing` marks the untracked hosts that this daemon should be hearing. They count as peers below.
            self.mark_missing_hosts();
        }
        let live_hosts =
            self.hosts.iter().filter(|(_, ring)| (ring.is_tracked || ring.is_missing) && ring.state.is_alive());
        self.contact.start_step(self.step, live_hosts.map(|(id, _)| *id));

        // The metric `NoGpuInLab` says whether no host has a GPU available. It is stored with the `observer`: this
        // host, or the first live one if this host's id is unknown.
        let mut observer = self.contact.local_id();
        let mut no_gpu_in_lab: Option<f64> = None;
        let mut newcomers = Vec::new();
        for host in hosts {
            if !host.state.is_available() {
                self.record_down_host(&host);
                continue;
            }

            observer.get_or_insert(host.id);
            if self.is_stored_under(host.id, &host.name) {
                self.record_live_host(&host, &mut no_gpu_in_lab);
            } else {
                // A known host may have changed its address, so check that before recording it.
                newcomers.push(host);
            }
        }
        self.follow_address_changes(&newcomers);
        for host in &newcomers {
            self.record_live_host(host, &mut no_gpu_in_lab);
        }

        // Judge the hosts without a sample, unless this host's network is in doubt. `true` waives the further test that
        // some peer was heard in the last second.
        if self.contact.confirms_failure(self.step, true) {
            self.record_missing_hosts();
            if let Some(ring) = observer.and_then(|id| self.hosts.get_mut(&id)) {
                ring.record_sample(self.step, Metric::NoGpuInLab, no_gpu_in_lab);
            }
        }
        self.sampled_end = self.step + 1;
        self.expire_day();
    }

    /// Accounts for the steps since the previous sample. If few were skipped, every host keeps its status through them.
    /// A longer pause is an absence.
    fn bridge_to_sample(&mut self) {
        if !std::mem::replace(&mut self.is_sampling, true) || self.step <= self.sampled_end {
            return;
        }

        // `sampled_end` is the step after the previous sample. The next sample was due in that step, unless a
        // simulation samples less often.
        let due_step = self.sampled_end + self.steps_per_sample - 1;
        let was_absent = self.step > due_step + SKIPPED_STEPS_MAX;
        let bridged = self.sampled_end..if was_absent { due_step } else { self.step };
        for presence in self.logs.values_mut().map(|log| &mut log.presence).chain([&mut self.coverage]) {
            presence.continue_through(bridged.clone());
        }
        if !was_absent {
            return;
        }

        // Start over as after a restart. Unless a stop of the daemon was recorded, the host is assumed to have been
        // suspended.
        self.absence.get_or_insert((due_step, Stop::Suspend));
        self.startup_end_step = self.step + STARTUP_STEPS;
        self.table_complete_step = None;
        self.contact.peer_count = 0;
        self.backfill = Default::default();
        for ring in self.hosts.values_mut() {
            ring.is_tracked = false;
        }
    }

    /// If an absence is still unrecorded, records that this host, `id`, was down from its start until `end`.
    pub(super) fn record_own_absence(&mut self, id: NodeId, end: u64) {
        let Some(log) = self.logs.get_mut(&id) else { return };
        let Some((start, stop)) = self.absence.take() else { return };
        log.presence.set(start..end, Status::Down, None);

        let (kind, reason) = match stop {
            Stop::Unclean => (EventKind::Dead, UNCLEAN_STOP),
            // A restart of the daemon is not worth an alert.
            Stop::Clean | Stop::Suspend if end < start + STARTUP_STEPS => return,
            Stop::Clean => (EventKind::Left, ""),
            Stop::Suspend => (EventKind::Dead, SUSPENDED),
        };
        self.log_event(id, Event { step: start.min(end), kind, reason });
        if let Some(ring) = self.hosts.get_mut(&id) {
            ring.state = RecordedHostState::Dead;
        }
    }

    fn record_down_host(&mut self, host: &HostView) {
        // A host that was never seen alive has no history.
        let Some(log) = self.logs.get_mut(&host.id).filter(|log| log.name == host.name) else { return };
        let Some(ring) = self.hosts.get_mut(&host.id) else { return };
        let state = RecordedHostState::from_host(host);
        let is_silent = state != RecordedHostState::Left;
        let was_silent = std::mem::replace(&mut ring.is_down_in_table, is_silent);

        if !is_silent && ring.state != state {
            // The host has shut down. Mark the step as observed, because only the events of observed steps are saved
            // and passed on.
            log.presence.set(self.step..self.step + 1, Status::Down, None);
        }
        if self.contact.blames_own_network() {
            ring.is_tracked = false;
        }

        // A shutdown is always recorded. Silence is a failure only if the host is tracked and `contact` does not doubt
        // this host's own network. If the host has only just fallen silent and there are several peers, some peer
        // must also have been heard in the last second.
        let has_failed = ring.is_tracked
            && ring.state != RecordedHostState::Left
            && self.contact.confirms_failure(self.step, was_silent);
        if has_failed || !is_silent {
            self.change_state(host.id, state);
        }
    }

    fn record_live_host(&mut self, host: &HostView, no_gpu_in_lab: &mut Option<f64>) {
        let values = metric::current_values(host);
        *no_gpu_in_lab = no_gpu_in_lab.iter().copied().chain(values[Metric::NoGpu as usize]).reduce(f64::min);

        let state = RecordedHostState::from_host(host);
        let step = self.step;
        if !self.hosts.contains_key(&host.id) && !self.add_host(host, &state) {
            self.unrecorded_host_count += 1;
            return;
        }
        if self.contact.local_id() == Some(host.id) {
            self.record_own_absence(host.id, step);
        } else {
            self.table_complete_step.get_or_insert(step + STARTUP_STEPS);
        }
        self.change_state(host.id, state);

        let (Some(ring), Some(log)) = (self.hosts.get_mut(&host.id), self.logs.get_mut(&host.id)) else { return };
        if log.name != host.name {
            log.name.clone_from(&host.name);
        }
        log.presence.set(step..step + 1, Status::Up, None);
        // The capacity is read at every sample in a host's first five minutes, and then once in five minutes.
        if !ring.has_enough_history_to_aggregate() || step / STEPS_PER_CELL != ring.last_step / STEPS_PER_CELL {
            log.capacity = capacity_of(host).or(log.capacity);
        }
        let seat = host.labels.iter().find(|label| label.key() == "seat").map(|label| label.value());
        if ring.seat.as_deref() != seat {
            ring.seat = seat.map(str::to_owned);
        }

        // The host is new or back after a gap, so there may be history to fetch, and its checks need time to report
        // again.
        if !ring.is_tracked || step > ring.last_step + self.steps_per_sample {
            self.backfill.review();
            for problem in ring.problems.values_mut() {
                *problem = OpenProblem::after_outage(problem.severity, step);
            }
        }
        ring.is_tracked = true;
        ring.is_missing = false;
        ring.is_down_in_table = false;
        ring.last_step = step;
        for metric in Metric::ALL {
            if self.should_record_user_counts || metric != Metric::Users {
                ring.record_sample(step, metric, values[metric as usize]);
            }
        }

        let problems = Problem::list(host).into_iter().chain(self.contact.problem_of(host.id));
        for (kind, reason) in problems::update(step, problems, &mut ring.problems) {
            self.log_event(host.id, Event { step, kind, reason: &reason });
        }
    }

    /// Returns whether there is room for the host.
    fn add_host(&mut self, host: &HostView, state: &RecordedHostState) -> bool {
        if self.hosts.len() >= HOSTS_MAX {
            return false;
        }
        self.hosts.insert(host.id, HostRingBuffers::new(self.step, state.clone()));
        if self.logs.contains_key(&host.id) {
            self.adopt_logged_state(host.id);
            return true;
        }

        self.logs.insert(host.id, HostLog::new(host.name.clone()));
        if self.step >= self.startup_end_step {
            self.log_event(host.id, Event { step: self.step, kind: EventKind::Joined, reason: state.drain_reason() });
        }
        true
    }

    pub(super) fn change_state(&mut self, id: NodeId, state: RecordedHostState) {
        let Some(ring) = self.hosts.get_mut(&id).filter(|ring| ring.state != state) else { return };
        let (kind, reason) = state.event(Some(&ring.state), ring.seat.as_deref());
        ring.state = state;
        self.log_event(id, Event { step: self.step, kind, reason: &reason });
    }

    /// Marks this step as down for the known hosts that have no sample in it.
    ///
    /// If a tracked host vanishes while alive, it gets 30 s to return, and is then logged as dead. An untracked host
    /// counts as down only once the table is *complete*. That is 30 s after this daemon first sees a peer, following
    /// its start or an absence.
    fn record_missing_hosts(&mut self) {
        let step = self.step;
        let is_table_complete = self.table_complete_step.is_some_and(|complete| step >= complete);
        if is_table_complete {
            // `coverage` holds the steps in which the whole lab was observed. After a gap in it, look for history to
            // fetch from the peers.
            if self.coverage.end() < step {
                self.backfill.review();
            }
            self.coverage.set(step..step + 1, Status::Up, None);
        }

        // An untracked host is logged as dead if it should have returned by now.
        self.record_overdue_hosts();

        let mut vanished = Vec::new();
        for (id, log) in self.logs.iter_mut().filter(|(_, log)| log.presence.end() <= step) {
            let ring = self.hosts.get(id);
            let is_tracked = ring.is_some_and(|ring| ring.is_tracked);
            if let Some(ring) = ring.filter(|ring| ring.state.is_alive() && is_tracked) {
                if step <= ring.last_step + STARTUP_STEPS {
                    continue;
                }
                vanished.push(*id);
            }
            if is_tracked || is_table_complete {
                log.presence.set(step..step + 1, Status::Down, None);
            }
        }
        for id in vanished {
            self.change_state(id, RecordedHostState::Dead);
        }
    }

    /// Sets a host's state and open problems from its logged events. A host that is tracked and alive keeps its state.
    pub(super) fn adopt_logged_state(&mut self, id: NodeId) {
        let (Some(ring), Some(log)) = (self.hosts.get_mut(&id), self.logs.get(&id)) else { return };
        let is_live = ring.is_tracked && ring.state.is_alive();
        let mut open_problems = ring.problems.clone();
        for event in log.events() {
            if let EventKind::Problem(severity) = event.kind {
                open_problems.insert(event.problem_name().to_owned(), OpenProblem::after_outage(severity, self.step));
            } else if event.kind == EventKind::Recovered {
                open_problems.remove(event.problem_name());
            } else if !is_live && let Some(state) = RecordedHostState::after(event) {
                ring.state = state;
            }
        }

        if is_live {
            // A problem that ended during the absence and has begun again is logged anew.
            ring.problems.retain(|name, _| open_problems.contains_key(name));
            open_problems.append(&mut ring.problems);
        }
        ring.problems = open_problems;
    }
}

fn capacity_of(host: &HostView) -> HostCapacity {
    let usable_gpus = Gpus::from_host(host).map(|gpus| gpus.list.iter().filter(|gpu| gpu.unusable.is_none()).count());
    HostCapacity {
        cores: host.cores.map(u64::from),
        memory_total_bytes: host.memory_total_mib.map(|mib| u64::from(mib) << 20),
        gpus: usable_gpus.map(|count| count as u64).filter(|count| *count > 0),
    }
}
