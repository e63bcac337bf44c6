//! Answers the queries that reach beyond the last day.

use std::collections::BTreeSet;

use super::archived_events::ArchivedEvent;
use super::cell::{Cell, Reading};
use super::timeline::{Timeline, hour_slot, read_host};
use super::{DAY_HOURS, EVENTS_MAX, History, Metric, STEPS_PER_HOUR, archive};
use crate::model::{
    HistoryPeriod, HistoryReply, HistorySpan, HostHistory, HostName, LabEvent, MetricSeries, NodeId, Timestamp,
};

const HOUR_SECONDS: u32 = 3_600;

/// Keeps a reply within the size of a frame.
const REPLY_EVENTS_MAX: usize = 20_000;

impl History {
    /// The hourly metrics and the events of the host `name` in `period`, or without a name, the events of all hosts.
    #[must_use]
    pub fn query_period(&self, now: Timestamp, name: Option<&HostName>, period: HistoryPeriod) -> HistoryReply {
        let mut reply = self.empty_reply(now, self.retention_hours);
        reply.without = self.unarchived_host_count();

        let mut timelines = self.timelines();
        if let Some(name) = name {
            timelines.retain(|other, _| *other == name);
            let since_seconds = period.since_seconds.min(reply.since_seconds);
            let covered = HistoryPeriod { since_seconds, ..period };
            reply.hosts = timelines.values().map(|timelines| self.hourly_history(now, timelines, covered)).collect();
        }

        let ids: BTreeSet<NodeId> = timelines.values().flatten().map(|timeline| timeline.id).collect();
        let archived = timelines.values().flatten().flat_map(|timeline| self.archived_events(now, timeline));
        let recent = self.day_events(now).filter(|(id, _)| name.is_none() || ids.contains(id)).map(|(_, event)| event);
        reply.events = archived.chain(recent).filter(|event| period.contains(event.ago_seconds)).collect();
        reply.events.sort_by_key(|event| std::cmp::Reverse(event.ago_seconds));

        if reply.events.len() > REPLY_EVENTS_MAX {
            reply.events.drain(..reply.events.len() - REPLY_EVENTS_MAX);
            reply.since_seconds = reply.events[0].ago_seconds;
        }
        reply
    }

    /// The number of hosts for which the day or the archive has no room.
    pub(super) fn unarchived_host_count(&self) -> u32 {
        if self.archive.hosts.len() < archive::HOSTS_MAX {
            return self.unrecorded_host_count;
        }
        self.unrecorded_host_count + self.hosts.keys().filter(|id| !self.archive.hosts.contains_key(id)).count() as u32
    }

    fn archived_events(&self, now: Timestamp, timeline: &Timeline<'_>) -> Vec<LabEvent> {
        let events = timeline.archived.into_iter().flat_map(|host| host.events.iter());
        events.map(|event| self.restore_event(now, timeline.name, event)).collect()
    }

    /// The events of the last day that were archived early because one of the two logs was full.
    pub(super) fn evicted_day_events(&self, now: Timestamp) -> impl Iterator<Item = (NodeId, LabEvent)> {
        let first_step = self.step.saturating_sub(u64::from(DAY_HOURS) * STEPS_PER_HOUR);
        let events = self.archive.hosts.iter().flat_map(move |(id, host)| {
            let name = self.hosts.get(id).map_or(&host.name, |ring| &ring.name);
            host.events.since(first_step).map(move |event| (*id, self.restore_event(now, name, event)))
        });
        events.take(REPLY_EVENTS_MAX - 2 * EVENTS_MAX)
    }

    fn restore_event(&self, now: Timestamp, name: &HostName, event: ArchivedEvent<'_>) -> LabEvent {
        LabEvent {
            ago_seconds: self.age_of_step(now, event.step),
            name: name.clone(),
            what: event.what.to_owned(),
            reason: event.reason.to_owned(),
        }
    }

    fn hourly_history(&self, now: Timestamp, timelines: &[Timeline<'_>], period: HistoryPeriod) -> HostHistory {
        let first_hour = self.step_at_age(now, period.since_seconds) / STEPS_PER_HOUR;
        let last_hour = self.step_at_age(now, period.until_seconds) / STEPS_PER_HOUR;
        let observed = self.observed_cells(self.day_cells());
        let cells: Vec<_> =
            (first_hour..=last_hour).map(|hour| read_host(timelines, &hour_slot(hour), &observed)).collect();

        let state = match timelines[0].ring {
            Some(ring) => ring.state.as_str(),
            None if archived_state(timelines, self.step) == Some("left") => "left",
            None => "dead",
        };
        let ended_seconds = self.age_of_step(now, last_hour * STEPS_PER_HOUR);
        HostHistory {
            name: timelines[0].name.clone(),
            state: state.to_owned(),
            recent: HistorySpan::default(),
            day: HistorySpan { step_seconds: HOUR_SECONDS, ended_seconds, figures: to_series(&cells) },
        }
    }

    /// The hosts at `step`, which is before the last day, with the metrics of that hour. Retired hosts are omitted.
    pub(super) fn archived_snapshot_at(&self, step: u64, ended_seconds: u64) -> Vec<HostHistory> {
        let hour = step / STEPS_PER_HOUR;
        let observed = self.observed_cells(hour_slot(hour));
        let mut hosts = Vec::new();
        for (name, timelines) in self.timelines() {
            let read = |hour| read_host(&timelines, &hour_slot(hour), &observed);
            let cell = read(hour);
            let has_returned = cell.down > 0 && timelines[0].ring.is_some();
            if !has_returned && (hour.saturating_sub(DAY_HOURS.into())..=hour).all(|hour| read(hour).up == 0) {
                continue;
            }

            let state = state_in_hour(&timelines, step, &cell);
            let figures = if matches!(state, "up" | "drained") { to_series(&[cell]) } else { Vec::new() };
            hosts.push(HostHistory {
                name: name.clone(),
                state: state.to_owned(),
                recent: HistorySpan { step_seconds: 0, ended_seconds, figures },
                day: HistorySpan::default(),
            });
        }
        hosts
    }
}

/// The state after the last archived change up to `step`.
fn archived_state(timelines: &[Timeline<'_>], step: u64) -> Option<&'static str> {
    let changes = state_changes(timelines).filter(|(change_step, _)| *change_step <= step);
    changes.max_by_key(|(step, _)| *step).map(|(_, state)| state)
}

fn state_changes(timelines: &[Timeline<'_>]) -> impl Iterator<Item = (u64, &'static str)> {
    let events = timelines.iter().filter_map(|timeline| timeline.archived).flat_map(|host| host.events.iter());
    events.filter_map(|event| Some((event.step, event.state()?)))
}

/// The state at `step`. Events may have been missed or evicted, so they count only if the hour's `cell` agrees.
fn state_in_hour(timelines: &[Timeline<'_>], step: u64, cell: &Cell) -> &'static str {
    let has_changed = state_changes(timelines).any(|(other, _)| other / STEPS_PER_HOUR == step / STEPS_PER_HOUR);
    match archived_state(timelines, step) {
        Some(state @ ("suspected" | "left" | "dead")) if cell.down > 0 || has_changed => state,
        Some("drained") if cell.up > 0 => "drained",
        _ if cell.up > 0 => "up",
        _ if cell.down > 0 => "dead",
        _ => "unknown",
    }
}

/// One series for each metric that has a value.
pub(super) fn to_series(cells: &[Cell]) -> Vec<MetricSeries> {
    let series = |metric: Metric| {
        let values = |value: fn(Reading) -> f64| {
            cells.iter().map(|cell| Some(value(cell.reading(metric)?).round() as u16)).collect()
        };
        MetricSeries {
            figure: metric.name().to_owned(),
            mean: values(|reading| reading.mean),
            max: values(|reading| reading.max),
        }
    };
    Metric::ALL.into_iter().map(series).filter(|series| series.mean.iter().any(Option::is_some)).collect()
}
