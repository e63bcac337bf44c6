//! Carries the host table from the core thread to the history store, which the client thread owns, once per 5 s *step*.
//!
//! The core sends the table while it is awake anyway, so a sample costs one wake-up instead of the three of a snapshot
//! request.

use std::sync::Arc;
use std::time::Duration;

use crate::daemon::waker::WakingSender;
use crate::history::STEP_DURATION;
use crate::model::{BackfillMessage, NodeId, Row, Timestamp};

/// A peer's message that requests or supplies missed history, with the time of its arrival and its sender.
pub(crate) type ReceivedBackfill = (Timestamp, NodeId, BackfillMessage);

/// The table at one step.
#[derive(Debug)]
pub(crate) struct HistorySample {
    pub taken_at: Timestamp,
    pub local_id: NodeId,
    /// The time since a peer was last heard.
    pub silence: Duration,
    pub is_isolated: bool,
    /// The time since a suspend or stop that made live peers look dead.
    pub since_long_stall: Option<Duration>,
    /// The kernel's count of out-of-memory kills.
    pub oom_kills: Option<u64>,
    pub rows: Vec<Arc<Row>>,
}

/// The core's end of the channel.
#[derive(Debug)]
pub(crate) struct HistorySampleSender {
    /// The start of the next step.
    pub next_sample_time: Timestamp,
    pub samples: WakingSender<HistorySample>,
    pub oom_kills: OomKills,
}

/// Detects out-of-memory kills by a rise in the kernel's count. The count is saved in the history file, so kills that
/// happened while the daemon was down are detected too.
#[derive(Debug)]
pub(crate) struct OomKills {
    pub count: Option<u64>,
    raised_at: Option<Timestamp>,
}

impl OomKills {
    pub fn new(stored_count: Option<u64>) -> Self {
        Self { count: stored_count, raised_at: None }
    }

    /// Records the kernel's current count, and returns when it was last found to have risen.
    pub fn update(&mut self, now: Timestamp, count: Option<u64>) -> Option<Timestamp> {
        if self.count.is_some() && count > self.count {
            self.raised_at = Some(now);
        }
        self.count = count.or(self.count);
        self.raised_at
    }
}

impl HistorySampleSender {
    /// Sends the sample without blocking, and schedules the next. If the client thread has stalled, the history gets a
    /// gap.
    pub fn send(&mut self, sample: HistorySample) {
        let missed_intervals = sample.taken_at.since(self.next_sample_time).as_secs() / STEP_DURATION.as_secs();
        self.next_sample_time =
            self.next_sample_time.after(Duration::from_secs((missed_intervals + 1) * STEP_DURATION.as_secs()));
        if self.samples.sender.try_send(sample).is_ok() {
            self.samples.waker.wake();
        }
    }
}
