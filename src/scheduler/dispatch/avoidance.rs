//! Remembers that a host has *declined* a user's job, as it does for a while after several of the user's jobs have
//! failed there.
//!
//! Later jobs that may wait, and are detached or have no terminal input, avoid the host without logging in. If it
//! declines at 12:00 for three minutes, they avoid it until 12:01 (`until`) and then ask again, in case a success has
//! ended the pause. The user is shown 12:03 (`due_at`).
//!
//! `jobs::sweep` shares the record through a file, so all times are by the wall clock.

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
    /// The Unix time at which the host's own pause ends.
    pub due_at: u64,
    /// How sure the host is that it causes the failures itself.
    pub blame: Blame,
    /// Whether a job has started there since the host declined. If so, `peermon jobs` stops warning about it.
    pub is_used: bool,
    /// When the user last cancelled a job that waited for the host. Later jobs report this to the host, which ends
    /// a long pause if no job has failed there since.
    cancelled_at_micros: Option<i64>,
}

impl Avoidance {
    /// Records that the host declines jobs for `pause`.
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

    /// Whether the host still counts as declining, which it does for `DECLINE_MEMORY` after `until`.
    #[must_use]
    pub fn is_recent(self, now: Timestamp) -> bool {
        unix_seconds(now) < self.until.saturating_add(DECLINE_MEMORY.as_secs())
    }
}

fn unix_seconds(time: Timestamp) -> u64 {
    time.since(Timestamp::ZERO).as_secs()
}
