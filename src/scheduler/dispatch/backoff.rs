//! The pauses after each kind of failure.

use std::time::Duration;

/// A pause that grows with each failure in a row.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    factor: u32,
    pub longest: Duration,
}

impl Backoff {
    /// The network failed, or another job was faster. Either is usually over in seconds.
    pub const UNREACHABLE: Self = Self::from_seconds(1, 2, 8);

    /// A worker of `peermon workers` has ended. The pauses stay short, because its pool lacks a worker in the meantime.
    pub const WORKER: Self = Self::from_seconds(1, 2, 60);

    /// Something needs repair before a job can start. Each attempt costs a login.
    pub const START: Self = Self::from_seconds(2, 2, 5 * 60);

    /// An attempt of a job with `--retries` has failed quickly. Three retries outlast a fault of a minute.
    pub const RETRY: Self = Self::from_seconds(5, 3, 60);

    /// A login was refused. This stays below fail2ban's default of five failures in ten minutes.
    pub const REFUSED_LOGIN: Self = Self::from_seconds(5 * 60, 2, 3600);

    /// A host fails jobs that do better elsewhere. Each attempt costs a job, so the pauses allow only about six in a
    /// night.
    pub const FAILING_HOST: Self = Self::from_seconds(3 * 60, 4, 4 * 3600);

    const fn from_seconds(first: u64, factor: u32, longest: u64) -> Self {
        Self { first: Duration::from_secs(first), factor, longest: Duration::from_secs(longest) }
    }

    /// The pause after this many failures in a row.
    #[must_use]
    pub fn pause(self, failure_count: u32) -> Duration {
        let multiple = self.factor.saturating_pow(failure_count.saturating_sub(1));
        self.first.saturating_mul(multiple).min(self.longest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_grows_to_its_limit() {
        assert_eq!([1, 2, 8, 9, u32::MAX].map(|count| Backoff::START.pause(count).as_secs()), [2, 4, 256, 300, 300]);
    }
}
