//! Token bucket rate limiting.

use std::time::Duration;

use crate::model::Timestamp;

/// Holds up to `burst` tokens and gains one every `pause`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TokenBucket {
    burst: u32,
    pause: Duration,
    left: u32,
    counted: Timestamp,
}

impl TokenBucket {
    pub fn new(now: Timestamp, burst: u32, pause: Duration) -> Self {
        Self { burst, pause, left: burst, counted: now }
    }

    /// Takes one token if available.
    pub fn take(&mut self, now: Timestamp) -> bool {
        self.take_many(now, 1)
    }

    /// Takes `count` tokens if available, capped at the burst size.
    pub fn take_many(&mut self, now: Timestamp, count: u32) -> bool {
        self.refill(now);
        let count = count.min(self.burst);
        let is_granted = self.left >= count;
        self.left -= if is_granted { count } else { 0 };
        is_granted
    }

    /// Whether the bucket is full, and so equivalent to a new one.
    pub fn is_full(&mut self, now: Timestamp) -> bool {
        self.refill(now);
        self.left == self.burst
    }

    /// When the next token is available.
    pub fn ready(&self) -> Timestamp {
        if self.left > 0 { self.counted } else { self.counted.after(self.pause) }
    }

    fn refill(&mut self, now: Timestamp) {
        let pause = self.pause.as_micros().max(1);
        let earned = now.since(self.counted).as_micros() / pause;
        let earned = u32::try_from(earned).unwrap_or(u32::MAX);
        if self.left.saturating_add(earned) >= self.burst {
            self.left = self.burst;
            self.counted = now;
        } else if earned > 0 {
            self.left += earned;
            self.counted = self.counted.after(self.pause * earned);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_budget_grants_its_burst_and_then_one_a_pause() {
        let start = Timestamp::ZERO;
        let at = |millis| start.after(Duration::from_millis(millis));
        let mut budget = TokenBucket::new(start, 3, Duration::from_millis(500));
        assert!((0..3).all(|_| budget.take(start)));
        assert!(!budget.take(at(499)));
        assert_eq!(budget.ready(), at(500));
        assert!(budget.take(at(500)));
        assert!(!budget.take(at(900)));
        assert!(budget.take(at(1000)));
        assert_eq!((0..9).filter(|_| budget.take(at(60_000))).count(), 3);
    }
}
