//! Lets the demo write a history without simulating every sample.

use super::cell::{Cell, Reading};
use super::{AGGREGATES_PER_HOUR, History, Metric, STEP_DURATION, STEPS_PER_HOUR};
use crate::model::{HostCapacity, HostView, LabEvent, NodeId, Timestamp};

impl History {
    /// Sets one metric in the latest sample of `host`, unless the host is down.
    pub(crate) fn record_value(&mut self, host: NodeId, metric: Metric, value: f64) {
        if let Some(ring) = self.hosts.get_mut(&host).filter(|ring| ring.state.is_alive()) {
            ring.record_sample(self.step, metric, Some(value));
        }
    }

    /// Sets the archived hour around `time` from the samples of each metric. Without any, the host was down.
    pub(crate) fn record_archived_hour(
        &mut self,
        time: Timestamp,
        host: &HostView,
        capacity: HostCapacity,
        samples: &[(Metric, f64)],
    ) {
        let mut cell = Cell::default();
        for (metric, value) in samples {
            let mut sample = Cell::default();
            sample.readings[*metric as usize] = Some(Reading { mean: *value, max: *value, weight: 1.0 });
            cell = cell.merge(sample);
        }
        if samples.is_empty() {
            cell.down = AGGREGATES_PER_HOUR as u32;
        } else {
            cell.up = AGGREGATES_PER_HOUR as u32;
        }

        let hour = self.step_at_age(time, 0) / STEPS_PER_HOUR;
        self.archive.record_hour(host.id, &host.name, capacity, hour, &cell);
    }

    /// Adds an event that is older than a day.
    pub(crate) fn record_archived_event(&mut self, host: NodeId, event: &LabEvent) {
        self.archive.record_event(host, self.step.saturating_sub(event.ago_seconds / STEP_DURATION.as_secs()), event);
    }
}
