//! Answers the daemon's clients when they ask about the past: for events, for one host's metrics, or for all hosts at a
//! given time. Time that was not observed is reported as unknown.
//!
//! Time is counted in *steps* of 5 s. A host's *ring* holds its metrics of the last day, and the *archive* holds older
//! ones. Its *log* holds its events, and its *presence*: when it was up or down.
//!
//! `self.step` is the present. `self.hosts` holds the rings, which expire at most a day after their host was last up.
//! Rings and logs are stored by id, which is derived from a host's address. They normally move to the new id when the
//! address changes, but a name can still have several ids. A *timeline* joins their data, the latest first.

use std::cmp::Reverse;

use super::cell::{Cell, to_series};
use super::event::{Event, EventKind};
use super::log::HostLog;
use super::presence::{Presence, Status, Steps};
use super::ring::HostRingBuffers;
use super::timeline::{Timeline, divide, slot_around};
use super::{DAY_HOURS, History, STEPS_PER_HOUR, archive};
use crate::model::{
    BackfilledPeriod, HistoryPeriod, HistoryQuery, HistoryReply, HistorySpan, HostHistory, HostName, LabEvent,
    MetricSeries, NodeId, Timestamp,
};

const HOUR_SECONDS: u32 = 3_600;

/// Keeps a reply within the size of a frame.
pub(super) const REPLY_ITEMS_MAX: usize = 20_000;

impl History {
    /// Answers a client's query.
    #[must_use]
    pub fn query(&self, now: Timestamp, query: &HistoryQuery) -> HistoryReply {
        let hours = if matches!(query, HistoryQuery::Then(_)) { self.retention_hours } else { DAY_HOURS };
        let mut reply = self.empty_reply(now, hours);
        let day = HistoryPeriod::last(HistoryPeriod::DAY_SECONDS);

        match query {
            HistoryQuery::Events => self.add_events(&mut reply, now, None, day),
            HistoryQuery::Host(name) => {
                let mut rings: Vec<_> = self.logs_named(Some(name)).filter_map(|(id, _)| self.hosts.get(id)).collect();
                rings.sort_by_key(|ring| Reverse(ring.last_step));
                for ring in rings {
                    let (recent, day) =
                        ring.to_spans(self.step, self.aggregate_count, self.age_of_step(now, self.step));
                    reply.hosts.push(HostHistory {
                        name: name.clone(),
                        state: self.latest_state(ring).to_owned(),
                        recent,
                        day,
                    });
                }
                self.add_events(&mut reply, now, Some(name), day);
            }
            HistoryQuery::Then(age_seconds) => {
                // `Then` asks for all hosts as they were `age_seconds` ago. A query for the present also lists the
                // hosts that have been down for days.
                let step = self.step_at_age(now, (*age_seconds).into());
                if step >= self.day_start() {
                    reply.hosts = self.snapshot_at(now, step);
                } else if u64::from(*age_seconds) <= reply.since_seconds {
                    reply.hosts = self.archived_snapshot_at(step, self.age_of_step(now, step));
                }
                if step == self.step {
                    reply.hosts.extend(self.long_gone_hosts(now));
                }
                reply.heard_from = self.sources(now, None, step..step + 1);
            }
        }
        reply
    }

    /// The hourly metrics and the events of the host `name` in `period`, or without a name, the events of all hosts.
    #[must_use]
    pub fn query_period(&self, now: Timestamp, name: Option<&HostName>, period: HistoryPeriod) -> HistoryReply {
        let mut reply = self.empty_reply(now, self.retention_hours);
        reply.without = self.unarchived_host_count();
        if let Some(timeline) = name.and_then(|name| self.timelines().remove(name)) {
            let since_seconds = period.since_seconds.min(reply.since_seconds);
            reply.hosts.push(self.hourly_history(now, &timeline, HistoryPeriod { since_seconds, ..period }));
        }
        self.add_events(&mut reply, now, name, period);
        reply
    }

    /// The first step at which any host is known.
    pub(super) fn first_step(&self) -> u64 {
        let known = self.logs.values().filter(|log| log.presence.end() > 0);
        known.map(|log| log.presence.start()).fold(self.step, u64::min)
    }

    /// A reply without hosts and events, to a query that reaches back at most `hours`. Its field `without` counts the
    /// hosts that the memory limit keeps out of the history.
    pub(super) fn empty_reply(&self, now: Timestamp, hours: u16) -> HistoryReply {
        let seconds_max = u64::from(hours.min(self.retention_hours)) * u64::from(HOUR_SECONDS);
        HistoryReply {
            since_seconds: self.age_of_step(now, self.first_step()).min(seconds_max),
            without: self.unrecorded_host_count,
            ..HistoryReply::default()
        }
    }

    /// The number of hosts that lack a ring or an archive because of the memory limits.
    pub(super) fn unarchived_host_count(&self) -> u32 {
        if self.archive.hosts.len() < archive::HOSTS_MAX {
            return self.unrecorded_host_count;
        }
        self.unrecorded_host_count + self.hosts.keys().filter(|id| !self.archive.hosts.contains_key(id)).count() as u32
    }

    fn logs_named(&self, name: Option<&HostName>) -> impl Iterator<Item = (&NodeId, &HostLog)> {
        self.logs.iter().filter(move |(_, log)| name.is_none_or(|name| log.name == *name))
    }

    fn add_events(&self, reply: &mut HistoryReply, now: Timestamp, name: Option<&HostName>, period: HistoryPeriod) {
        for (_, log) in self.logs_named(name) {
            for Event { step, kind, reason } in log.events() {
                let ago_seconds = self.age_of_step(now, step);
                if period.contains(ago_seconds) && step >= self.retention_start() {
                    let name = log.name.clone();
                    reply.events.push(LabEvent {
                        ago_seconds,
                        name,
                        what: kind.as_str().to_owned(),
                        reason: reason.to_owned(),
                    });
                }
            }
        }
        reply.events.sort_by_key(|event| Reverse(event.ago_seconds));
        if reply.events.len() > REPLY_ITEMS_MAX {
            reply.events.drain(..reply.events.len() - REPLY_ITEMS_MAX);
            reply.since_seconds = reply.events[0].ago_seconds;
        }

        let steps = self.step_at_age(now, period.since_seconds)..self.step_at_age(now, period.until_seconds) + 1;
        reply.heard_from = self.sources(now, name, steps);
    }

    /// The periods that overlap `steps` and were fetched from peers, each with its peer, oldest first.
    pub(super) fn sources(&self, now: Timestamp, name: Option<&HostName>, steps: Steps) -> Vec<BackfilledPeriod> {
        let mut fetched: Vec<(NodeId, Steps)> = Vec::new();
        for (_, log) in self.logs_named(name) {
            let runs = log.presence.runs(steps.clone());
            fetched.extend(runs.filter_map(|run| Some((run.source?, log.presence.at(run.steps.start).steps))));
        }
        fetched.sort_by_key(|(source, steps)| (*source, steps.start));
        fetched.dedup_by(|(source, steps), (earlier_source, earlier)| {
            let is_continuation = source == earlier_source && steps.start <= earlier.end;
            if is_continuation {
                earlier.end = earlier.end.max(steps.end);
            }
            is_continuation
        });
        fetched.sort_by_key(|(_, steps)| steps.start);

        let periods = fetched.into_iter().filter_map(|(source, steps)| {
            Some(BackfilledPeriod {
                name: self.logs.get(&source)?.name.clone(),
                from_seconds: self.age_of_step(now, steps.start),
                until_seconds: self.age_of_step(now, steps.end),
            })
        });
        periods.take(REPLY_ITEMS_MAX).collect()
    }

    /// The host's present state. A supposedly live host that is absent from the latest sample is `unknown`. It is
    /// `suspected` instead if this daemon expected to hear it while cut off from its peers.
    fn latest_state(&self, ring: &HostRingBuffers) -> &'static str {
        // `sampled_end` is the step after the latest sample, and `last_step` is the host's last step with readings.
        if !ring.state.is_alive() || ring.last_step + 1 >= self.sampled_end {
            return ring.state.as_str();
        }
        if ring.is_missing { "suspected" } else { "unknown" }
    }

    fn hourly_history(&self, now: Timestamp, timeline: &Timeline<'_>, period: HistoryPeriod) -> HostHistory {
        let last_step = self.step_at_age(now, period.until_seconds);
        let hours = divide(self.step_at_age(now, period.since_seconds)..last_step + 1, STEPS_PER_HOUR);
        let cells: Vec<Cell> = hours.map(|hour| timeline.read(&hour)).collect();

        let log = timeline.logs[0].1;
        let state = match timeline.ring() {
            Some(ring) => self.latest_state(ring),
            None => last_change(&log.events(), self.step)
                .filter(Event::is_departure)
                .map_or("unknown", |event| event.kind.as_str()),
        };
        let ended_seconds = self.age_of_step(now, slot_around(last_step, STEPS_PER_HOUR).start);
        HostHistory {
            name: log.name.clone(),
            state: state.to_owned(),
            recent: HistorySpan::default(),
            day: HistorySpan { step_seconds: HOUR_SECONDS, ended_seconds, figures: to_series(&cells) },
        }
    }

    /// All hosts known at `step`, which is within the last day. In the present, a host that is down is dated by its
    /// last sample.
    fn snapshot_at(&self, now: Timestamp, step: u64) -> Vec<HostHistory> {
        let latest_ids = self.latest_ids();
        let mut hosts = Vec::new();
        for (id, ring) in &self.hosts {
            let Some(log) = self.logs.get(id).filter(|log| log.presence.start() <= step) else { continue };
            let state = if step < self.step {
                state_at(log, &log.presence, Some(ring), step)
            } else if ring.last_step + 1 < self.sampled_end && latest_ids.get(&log.name) != Some(id) {
                // The host has had another address since.
                continue;
            } else if log.was_seen() {
                self.latest_state(ring)
            } else {
                // Omit a host that only a peer's history mentions. Listings and alerts must not rest on that alone.
                continue;
            };
            let figures = ring.values_at_step(step, self.step, self.aggregate_count);
            let is_down_now = step == self.step && matches!(state, "suspected" | "left" | "dead");
            let dated_step = if is_down_now { ring.last_step } else { step };
            hosts.push(snapshot_row(log, state, self.age_of_step(now, dated_step), figures));
        }
        hosts
    }

    /// The hosts that went down one to four days ago, without metrics. Each is dated when it was last up.
    fn long_gone_hosts(&self, now: Timestamp) -> Vec<HostHistory> {
        let start = self.step_at_age(now, HistoryPeriod::DOWN_HOST_SECONDS).max(self.retention_start());

        let mut hosts = Vec::new();
        for id in self.latest_ids().values().filter(|id| !self.hosts.contains_key(id)) {
            if let Some(log) = self.logs.get(id).filter(|log| log.was_seen())
                && let Some(last_up) = log.presence.ranges(start..self.step, Status::Up).last()
                && let Some(departure) = last_change(&log.events(), self.step).filter(Event::is_departure)
            {
                let age_seconds = self.age_of_step(now, last_up.end - 1);
                if age_seconds > HistoryPeriod::DAY_SECONDS {
                    hosts.push(snapshot_row(log, departure.kind.as_str(), age_seconds, Vec::new()));
                }
            }
        }
        hosts
    }

    /// The hosts at `step`, which is before the last day, with the metrics of that hour.
    fn archived_snapshot_at(&self, step: u64, ended_seconds: u64) -> Vec<HostHistory> {
        let hour = slot_around(step, STEPS_PER_HOUR);
        let day_before = hour.start.saturating_sub(u64::from(DAY_HOURS) * STEPS_PER_HOUR)..hour.end;
        let mut hosts = Vec::new();
        for timeline in self.timelines().values() {
            // Omit hosts that were long gone at `step`: not up in that hour or the 24 before. A host that was known
            // then and has been up within the last day is always shown.
            let is_listed = timeline.ring().is_some() && timeline.presence.start() <= step;
            if !is_listed && timeline.presence.count(day_before.clone(), Status::Up) == 0 {
                continue;
            }

            let last_up = |log: &HostLog| log.presence.ranges(0..step + 1, Status::Up).last().map(|steps| steps.end);
            let Some((_, log)) = timeline.logs.iter().max_by_key(|(_, log)| last_up(log)) else { continue };
            let state = state_at(log, &timeline.presence, timeline.ring(), step);
            let figures =
                if matches!(state, "up" | "drained") { to_series(&[timeline.read(&hour)]) } else { Vec::new() };
            hosts.push(snapshot_row(log, state, ended_seconds, figures));
        }
        hosts
    }
}

fn snapshot_row(log: &HostLog, state: &str, ended_seconds: u64, figures: Vec<MetricSeries>) -> HostHistory {
    HostHistory {
        name: log.name.clone(),
        state: state.to_owned(),
        recent: HistorySpan { step_seconds: 0, ended_seconds, figures },
        day: HistorySpan::default(),
    }
}

fn last_change<'a>(events: &[Event<'a>], step: u64) -> Option<Event<'a>> {
    events.iter().rfind(|event| event.step <= step && event.state().is_some()).copied()
}

/// The host's state at `step`. The presence decides whether it was up, and its last event only refines that, because
/// events may have been missed or evicted. A host that was down is `unknown` unless its last logged state is a
/// *departure*: suspected, left or dead.
fn state_at<'a>(log: &'a HostLog, presence: &Presence, ring: Option<&HostRingBuffers>, step: u64) -> &'a str {
    let events = log.events();
    let logged = last_change(&events, step).and_then(|event| event.state());
    // Before its first logged change of state, the host was drained if that change is an undrain. If none is logged,
    // its latest state is assumed to have held throughout.
    let was_drained_at_first = match events.iter().find(|event| event.state().is_some()) {
        Some(first) => first.kind == EventKind::Undrained,
        None => ring.is_some_and(|ring| ring.state.as_str() == "drained"),
    };

    match (presence.at(step).status, logged) {
        (Status::Up, Some("drained")) => "drained",
        (Status::Up, None) if was_drained_at_first => "drained",
        (Status::Up, _) => "up",
        (Status::Down, Some(state @ ("suspected" | "left" | "dead"))) => state,
        (Status::Down | Status::Unknown, _) => "unknown",
    }
}
