//! Tracks senders that still encrypt for an obsolete session: this host's before a restart, or that of the previous
//! owner of its address.
//!
//! Their datagrams cannot be decrypted, but answering one with a hello (a handshake request) lets a restarted host
//! rejoin. The source may be spoofed, so this module limits those replies. It also limits the refusals of hellos.

use std::net::IpAddr;
use std::num::NonZeroUsize;
use std::time::Duration;

use lru::LruCache;

use crate::model::Timestamp;

/// Maximum addresses tracked. One responding peer is enough to rejoin.
const TRACKED_ADDRESSES_MAX: NonZeroUsize = NonZeroUsize::new(64).expect("it is not zero");

/// Minimum time between two replies to an address, since our hello is already on its way.
const REPLY_INTERVAL: Duration = Duration::from_secs(1);

/// Traffic received and not yet answered.
#[derive(Clone, Debug)]
pub(super) struct UnauthenticatedSenders(LruCache<IpAddr, StaleSenderState>);

#[derive(Clone, Copy, Debug, Default)]
struct StaleSenderState {
    bytes: usize,
    next_reply_time: Timestamp,
}

impl UnauthenticatedSenders {
    pub fn new() -> Self {
        Self(LruCache::sparse(TRACKED_ADDRESSES_MAX))
    }

    /// Credits an unauthenticated datagram to its source address, and returns whether a reply of `reply_len` bytes may
    /// be sent there. If so, it is charged, so that replies never exceed what was received.
    pub fn allow_reply(&mut self, now: Timestamp, from: IpAddr, bytes: usize, reply_len: usize) -> bool {
        let state =
            self.0.get_or_insert_mut(from.to_canonical(), || StaleSenderState { bytes: 0, next_reply_time: now });

        state.bytes = (state.bytes + bytes).min(2 * reply_len);
        if state.bytes < reply_len || now < state.next_reply_time {
            return false;
        }

        *state = StaleSenderState { bytes: state.bytes - reply_len, next_reply_time: now.after(REPLY_INTERVAL) };
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_to_stale_sessions_are_rate_limited() {
        let at_millis = |millis| Timestamp::ZERO.after(Duration::from_millis(millis));
        let mut stale_senders = UnauthenticatedSenders::new();
        let mut receive =
            |millis, bytes| stale_senders.allow_reply(at_millis(millis), [192, 0, 2, 1].into(), bytes, 36);
        assert!(!receive(0, 34));
        assert!(receive(10, 34), "two heartbeats are longer than a hello");
        assert!(!receive(20, 40));
        assert!(!receive(999, 1_200));
        assert!(receive(1_010, 33));
        assert!(receive(2_010, 0), "the remaining credit covers one reply");
        assert!(!receive(3_010, 33));
    }
}
