//! The ages at which a host becomes late, dead and is removed.

use std::time::Duration;

/// Age thresholds for one host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ExpiryThresholds {
    /// The larger of the host's interval and the median of all live hosts.
    pub interval: Duration,
}

impl ExpiryThresholds {
    /// Fresh up to this age.
    pub fn max_fresh_age(self) -> Duration {
        (self.interval * 2).max(Duration::from_secs(1))
    }

    /// Late up to this age, dead above it.
    pub fn dead_age(self) -> Duration {
        (self.interval * 6).max(Duration::from_secs(3))
    }

    /// Maximum record age for adding a host. It is half the dead age, so that a sync cannot revive a host that peers
    /// are about to drop.
    pub fn max_admission_age(self) -> Duration {
        self.dead_age() / 2
    }

    /// How long departed and dead hosts are kept in order to reject old copies of their records.
    pub fn tombstone_lifetime(self) -> Duration {
        self.dead_age() * 10
    }
}
