//! Carries the table from the core to the history store once per step. The core sends it while it is awake anyway, so
//! a sample costs one wake-up instead of the three of a snapshot request.

use std::sync::Arc;
use std::time::Duration;

use crate::cluster::history::STEP_DURATION;
use crate::daemon::waker::WakingSender;
use crate::model::{NodeId, Row, Timestamp};

/// How long a sample may wait for another event to wake the core.
const SAMPLE_DELAY_TOLERANCE: Duration = Duration::from_millis(500);

/// The table at one step.
#[derive(Debug)]
pub(crate) struct HistorySample {
    pub taken_at: Timestamp,
    pub local_id: NodeId,
    /// The time since a peer was last heard.
    pub silence: Duration,
    pub is_isolated: bool,
    pub rows: Vec<Arc<Row>>,
}

/// The core's end of the channel.
#[derive(Debug)]
pub(crate) struct HistorySampleSender {
    /// The start of the next step.
    pub next_sample_time: Timestamp,
    pub samples: WakingSender<HistorySample>,
}

impl HistorySampleSender {
    /// When the core must wake for the next sample.
    pub fn deadline(&self) -> Timestamp {
        self.next_sample_time.after(SAMPLE_DELAY_TOLERANCE)
    }

    /// Never blocks. If the client thread has stalled, the history gets a gap.
    pub fn send(&mut self, sample: HistorySample) {
        let missed_intervals = sample.taken_at.since(self.next_sample_time).as_secs() / STEP_DURATION.as_secs();
        self.next_sample_time =
            self.next_sample_time.after(Duration::from_secs((missed_intervals + 1) * STEP_DURATION.as_secs()));
        if self.samples.sender.try_send(sample).is_ok() {
            self.samples.waker.wake();
        }
    }
}
