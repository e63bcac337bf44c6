//! Token bucket rate limiting.

use std::time::Duration;

use crate::model::Timestamp;

/// The parameters of a [`TokenBucket`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rate {
    pub burst: u32,
    pub refill_interval: Duration,
}

/// Holds up to `burst` tokens and gains one every `refill_interval`. It starts full.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TokenBucket {
    burst: u32,
    refill_interval: Duration,
    tokens: u32,
    refilled_at: Timestamp,
}

impl TokenBucket {
    pub fn new(now: Timestamp, burst: u32, refill_interval: Duration) -> Self {
        Self { burst, refill_interval, tokens: burst, refilled_at: now }
    }

    pub fn with_rate(now: Timestamp, rate: Rate) -> Self {
        Self::new(now, rate.burst, rate.refill_interval)
    }

    /// Takes one token if available.
    pub fn try_take(&mut self, now: Timestamp) -> bool {
        self.try_take_many(now, 1)
    }

    /// Takes `count` tokens, or none if there are too few. A `count` above the burst size takes a full bucket.
    pub fn try_take_many(&mut self, now: Timestamp, count: u32) -> bool {
        self.refill(now);
        let count = count.min(self.burst);
        let is_granted = self.tokens >= count;
        self.tokens -= if is_granted { count } else { 0 };
        is_granted
    }

    /// The number of tokens that can be taken now.
    pub fn available(&mut self, now: Timestamp) -> u32 {
        self.refill(now);
        self.tokens
    }

    /// Whether the bucket is full, and so equivalent to a new one.
    pub fn is_full(&mut self, now: Timestamp) -> bool {
        self.refill(now);
        self.tokens == self.burst
    }

    /// When the next token is available.
    pub fn next_token_time(&self) -> Timestamp {
        if self.tokens > 0 { self.refilled_at } else { self.refilled_at.after(self.refill_interval) }
    }

    fn refill(&mut self, now: Timestamp) {
        let refill_micros = self.refill_interval.as_micros().max(1);
        let new_tokens = now.since(self.refilled_at).as_micros() / refill_micros;
        let new_tokens = u32::try_from(new_tokens).unwrap_or(u32::MAX);

        if self.tokens.saturating_add(new_tokens) >= self.burst {
            self.tokens = self.burst;
            self.refilled_at = now;
        } else if new_tokens > 0 {
            self.tokens += new_tokens;
            self.refilled_at = self.refilled_at.after(self.refill_interval * new_tokens);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_allows_burst_then_one_token_per_interval() {
        let start = Timestamp::ZERO;
        let at_millis = |millis| start.after(Duration::from_millis(millis));
        let mut bucket = TokenBucket::new(start, 3, Duration::from_millis(500));
        assert!((0..3).all(|_| bucket.try_take(start)));
        assert!(!bucket.try_take(at_millis(499)));
        assert_eq!(bucket.next_token_time(), at_millis(500));
        assert!(bucket.try_take(at_millis(500)));
        assert!(!bucket.try_take(at_millis(900)));
        assert!(bucket.try_take(at_millis(1000)));
        assert_eq!((0..9).filter(|_| bucket.try_take(at_millis(2_200))).count(), 2);
        assert!(!bucket.try_take(at_millis(2_499)));
        assert!(bucket.try_take(at_millis(2_500)), "a partial interval is carried over");
        assert_eq!((0..9).filter(|_| bucket.try_take(at_millis(60_000))).count(), 3);
    }
}
