//! Decides when a refused ssh login may be repeated with the same credentials. Other credentials are tried at once.

use std::time::Duration;

use super::backoff::Backoff;
use crate::model::Timestamp;

/// A refusal that comes this long after the latest retry is assumed to have a new cause, and restarts the count.
const RETRY_MEMORY: Duration = Backoff::REFUSED_LOGIN.longest;

/// How often refused logins have been repeated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LoginRetries {
    pub count: u32,
    pub latest_at: Timestamp,
}

impl LoginRetries {
    /// Counts a retry if one is due, and otherwise returns the time until then. A user who is present may just have repaired
    /// the host, and so gets the first retry at once.
    pub fn try_begin(&mut self, now: Timestamp, refused_at: Timestamp, is_user_present: bool) -> Result<(), Duration> {
        let count = if refused_at.since(self.latest_at) < RETRY_MEMORY { self.count } else { 0 };
        let due_at = refused_at.after(Backoff::REFUSED_LOGIN.pause(count.saturating_add(1)));

        // A refusal that is dated far in the future means that the clock has been set back, so it causes no wait.
        let is_due = due_at <= now || refused_at.since(now) > RETRY_MEMORY;
        if is_due || is_user_present && count == 0 {
            *self = Self { count: count.saturating_add(1), latest_at: now };
            return Ok(());
        }
        Err(due_at.since(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The minutes at which a command that runs every second repeats a login that is always refused.
    fn retry_minutes(is_user_present: bool) -> Vec<i64> {
        let mut retries = LoginRetries::default();
        let mut refused_at = Timestamp::ZERO;
        let mut minutes = Vec::new();
        for second in 0..4 * 3600 {
            let now = Timestamp::from_micros(second * 1_000_000);
            if retries.try_begin(now, refused_at, is_user_present).is_ok() {
                refused_at = now;
                minutes.push(second / 60);
            }
        }
        minutes
    }

    #[test]
    fn polling_meets_growing_pauses() {
        assert_eq!(retry_minutes(false), [5, 15, 35, 75, 135, 195]);
        assert_eq!(retry_minutes(true), [0, 10, 30, 70, 130, 190]);
    }

    #[test]
    fn later_refusal_starts_afresh() {
        let now = Timestamp::ZERO.after(RETRY_MEMORY);
        assert_eq!(LoginRetries { count: 9, latest_at: Timestamp::ZERO }.try_begin(now, now, true), Ok(()));
    }
}
