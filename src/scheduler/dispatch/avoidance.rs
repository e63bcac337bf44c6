//! Saves a user's jobs from logging in to a host that would only turn them away.
//!
//! After several of the user's jobs have failed on a host, it *declines* more for a while. `jobs::sweep` stores that
//! answer in a file, which later jobs read, so all times are by the wall clock. Suppose that the host declines at 12:00
//! for three minutes. Unattended jobs skip it until 12:01, and then ask again, in case a success has ended the pause
//! early.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::evidence::DECLINE_MEMORY;
use super::start_policy::{FAILING_HOST_RECHECK_INTERVAL, NextStep};
use super::streak::Blame;
use crate::model::Timestamp;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Avoidance {
    /// The Unix time at which the host is asked again.
    pub until: u64,
    /// The Unix time at which the host's pause ends. It is only shown to the user.
    pub due_at: u64,
    /// How sure the host is that it causes the failures itself.
    pub blame: Blame,
    /// Whether a job has started there since the host declined. If so, `peermon jobs` stops warning about it.
    pub is_used: bool,
    /// When the user last cancelled a job that waited for the host. Later jobs tell the host, which may then end a long
    /// pause.
    cancelled_at_micros: Option<i64>,
}

impl Avoidance {
    #[must_use]
    pub fn after_decline(self, now: Timestamp, pause: Duration, blame: Blame) -> Self {
        let until = unix_seconds(now.after(pause.min(FAILING_HOST_RECHECK_INTERVAL)));
        // Keep a record that lasts longer and has more blame, because another process may have stored a later answer
        // first.
        if self.until > until && self.blame > blame {
            return self;
        }
        Self { until, due_at: unix_seconds(now.after(pause)), blame, is_used: false, ..self }
    }

    /// Records that the user has cancelled a job that waited for the host, which suggests that the failures were the
    /// user's own.
    #[must_use]
    pub fn after_cancellation(self, now: Timestamp) -> Self {
        Self { due_at: self.until, cancelled_at_micros: Some(now.as_micros()), ..self }
    }

    /// `None` if there was no cancellation, or if a host with a faster clock has dated it in the future.
    pub(super) fn time_since_cancellation(self, now: Timestamp) -> Option<Duration> {
        let cancelled_at = Timestamp::from_micros(self.cancelled_at_micros?);
        (cancelled_at <= now).then(|| now.since(cancelled_at))
    }

    /// How long a new job should avoid the host, or `None` if it is time to ask the host again.
    #[must_use]
    pub fn step(self, now: Timestamp) -> Option<NextStep> {
        let seconds = self.until.saturating_sub(unix_seconds(now));
        (seconds > 0).then_some(NextStep::Avoid(Duration::from_secs(seconds), self.blame))
    }

    /// Whether the host has declined in about the last 30 minutes. If so, jobs there whose results are unknown are not
    /// assumed to have succeeded.
    #[must_use]
    pub fn is_recent(self, now: Timestamp) -> bool {
        unix_seconds(now) < self.until.saturating_add(DECLINE_MEMORY.as_secs())
    }
}

fn unix_seconds(time: Timestamp) -> u64 {
    time.since(Timestamp::ZERO).as_secs()
}
