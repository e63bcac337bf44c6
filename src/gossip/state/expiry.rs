//! The ages at which a host is late, dead and forgotten.

use std::time::Duration;

/// What the ages of a host are compared with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Horizon {
    /// The larger of the host's own interval and the median of the living.
    pub interval: Duration,
}

impl Horizon {
    /// Fresh up to this age.
    pub fn fresh(self) -> Duration {
        (self.interval * 2).max(Duration::from_secs(1))
    }

    /// Late up to this age, dead above it.
    pub fn removal(self) -> Duration {
        (self.interval * 6).max(Duration::from_secs(3))
    }

    /// A host that is not in the table enters it only when its news is younger: half the removal time, so
    /// that no sync brings back a host which others are about to drop.
    pub fn entry(self) -> Duration {
        self.removal() / 2
    }

    /// Left and dead hosts are remembered this long, to keep old copies out.
    pub fn tombstone(self) -> Duration {
        self.removal() * 10
    }
}
