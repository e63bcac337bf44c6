//! Tracks senders that still encrypt for an obsolete session: this host's before a restart, or that of the previous
//! owner of its address.

use std::net::IpAddr;
use std::time::Duration;

use super::lru::Recent;
use crate::model::Timestamp;

/// Maximum addresses tracked. One responding peer is enough to rejoin.
const ADDRESSES_MAX: usize = 64;

/// Minimum time between two reports of an address, since our hello is already on its way.
const PAUSE: Duration = Duration::from_secs(1);

/// Traffic received and not yet answered.
#[derive(Clone, Debug)]
pub(super) struct Strays(Recent<IpAddr, StrayAddress>);

#[derive(Clone, Copy, Debug, Default)]
struct StrayAddress {
    bytes: usize,
    quiet_until: Timestamp,
}

impl Strays {
    pub fn new() -> Self {
        Self(Recent::new(ADDRESSES_MAX))
    }

    /// Credits an unauthenticated datagram to its source address, and returns whether a reply of `answer` bytes may be
    /// sent there. If so, it is charged, so that replies never exceed what was received.
    pub fn take(&mut self, now: Timestamp, from: IpAddr, bytes: usize, answer: usize) -> bool {
        let from = from.to_canonical();
        if self.0.get(from).is_none() {
            self.0.insert(from, StrayAddress { bytes: 0, quiet_until: now });
        }
        let Some(place) = self.0.touch(from) else { return false };
        place.bytes = (place.bytes + bytes).min(2 * answer);
        if place.bytes < answer || now < place.quiet_until {
            return false;
        }
        *place = StrayAddress { bytes: place.bytes - answer, quiet_until: now.after(PAUSE) };
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strays_are_answered_with_no_more_than_came_and_once_a_second() {
        let at = |millis| Timestamp::ZERO.after(Duration::from_millis(millis));
        let mut strays = Strays::new();
        let mut came = |millis, bytes| strays.take(at(millis), [192, 0, 2, 1].into(), bytes, 36);
        assert!(!came(0, 34));
        assert!(came(10, 34), "two heartbeats are longer than a hello");
        assert!(!came(20, 40));
        assert!(!came(999, 1_200));
        assert!(came(1_010, 33));
        assert!(came(2_010, 0), "what was saved up, and no more");
        assert!(!came(3_010, 33));
    }
}
