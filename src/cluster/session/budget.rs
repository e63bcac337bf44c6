//! Token bucket rate limiters.

use std::time::Duration;

use crate::model::Timestamp;

/// The parameters of a [`TokenBucket`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Rate {
    /// The burst size.
    pub burst: u32,
    /// The time to gain one token.
    pub refill_interval: Duration,
}

/// One sender's remaining allowance under a [`Rate`].
#[derive(Clone, Copy, Debug)]
pub(super) struct TokenBucket {
    tokens: u32,
    refilled_at: Timestamp,
}

impl TokenBucket {
    /// A full bucket.
    pub fn full(now: Timestamp, rate: Rate) -> Self {
        Self { tokens: rate.burst, refilled_at: now }
    }

    /// Takes a token if one is available.
    pub fn try_take(&mut self, now: Timestamp, rate: Rate) -> bool {
        let earned = now.since(self.refilled_at).as_micros() / rate.refill_interval.as_micros().max(1);
        let earned = u32::try_from(earned).unwrap_or(u32::MAX);
        if self.tokens.saturating_add(earned) >= rate.burst {
            *self = Self::full(now, rate);
        } else {
            self.tokens += earned;
            self.refilled_at = self.refilled_at.after(rate.refill_interval * earned);
        }
        let granted = self.tokens > 0;
        self.tokens = self.tokens.saturating_sub(1);
        granted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_allows_burst_then_refills_at_rate() {
        let rate = Rate { burst: 3, refill_interval: Duration::from_millis(500) };
        let at_millis = |millis| Timestamp::ZERO.after(Duration::from_millis(millis));
        let mut budget = TokenBucket::full(at_millis(0), rate);
        let granted =
            |budget: &mut TokenBucket, millis| (0..9).filter(|_| budget.try_take(at_millis(millis), rate)).count();
        assert_eq!(granted(&mut budget, 0), 3);
        assert_eq!(granted(&mut budget, 499), 0);
        assert_eq!(granted(&mut budget, 1_200), 2);
        assert_eq!(granted(&mut budget, 1_499), 0);
        assert_eq!(granted(&mut budget, 1_500), 1);
        assert_eq!(granted(&mut budget, 60_000), 3);
    }
}
