//! Rate and amplification limits for addresses that do not belong to a known member.
//!
//! An address earns *credit* for each authenticated datagram that comes from it, and our replies spend it. A spoofed
//! source therefore cannot make us flood a victim.

use std::net::IpAddr;
use std::num::NonZeroUsize;
use std::time::Duration;

use lru::LruCache;

use crate::cluster::rate_limit::{Rate, TokenBucket};
use crate::model::Timestamp;
use crate::wire::limits::DATAGRAM_LEN_MAX;

/// Maximum addresses tracked, enough for a mass join of a large network. An evicted address gets fresh budgets, but
/// must send again before anything is sent to it.
pub(super) const TRACKED_ADDRESSES_MAX: NonZeroUsize = NonZeroUsize::new(4_096).expect("it is not zero");

/// The hello rate per address: eight hosts, each sending one a second with each of four keys. The burst is twice that.
const HELLO_RATE: Rate = Rate { burst: 64, refill_interval: Duration::from_micros(31_250) };

/// The rate per address for non-members and for members that have not completed a handshake. A host is in that state
/// only for the few datagrams until its metadata arrives and its address responds.
const REQUEST_RATE: Rate = Rate { burst: 128, refill_interval: Duration::from_micros(15_625) };

/// The maximum credit of an address.
const REPLY_ALLOWANCE_MAX: ReplyAllowance = ReplyAllowance { datagrams: 128, bytes: 64 << 10 };

/// The credit of an address that answered our hello: enough for our metadata, our digest and one request. The welcome
/// proves that the peer receives traffic there and wants it.
const REPLY_ALLOWANCE_AFTER_HANDSHAKE: ReplyAllowance = ReplyAllowance { datagrams: 4, bytes: 2 * DATAGRAM_LEN_MAX };

/// The addresses from which a non-member's datagram was decrypted.
#[derive(Clone, Debug)]
pub(super) struct AddressLimits(LruCache<IpAddr, AddressState>);

/// Traffic received and not yet answered. Both datagrams and bytes are counted, so that no reply exceeds its request
/// whatever headers the network adds.
#[derive(Clone, Copy, Debug, Default)]
struct ReplyAllowance {
    datagrams: usize,
    /// Payload bytes.
    bytes: usize,
}

#[derive(Clone, Copy, Debug)]
struct AddressState {
    hello_rate_limit: TokenBucket,
    request_rate_limit: TokenBucket,
    reply_allowance: ReplyAllowance,
    /// The id of the key that decrypted the last datagram, which the peer therefore holds.
    key_id: u8,
}

impl AddressLimits {
    pub fn new() -> Self {
        Self(LruCache::sparse(TRACKED_ADDRESSES_MAX))
    }

    /// Whether a hello from this address may be answered.
    pub fn allow_hello(&mut self, now: Timestamp, address: IpAddr) -> bool {
        self.state_mut(now, address).hello_rate_limit.try_take(now)
    }

    /// Whether a datagram from a non-member at this address may be accepted.
    pub fn allow_request(&mut self, now: Timestamp, address: IpAddr) -> bool {
        self.state_mut(now, address).request_rate_limit.try_take(now)
    }

    /// Credits the address with one datagram of this size from a non-member.
    pub fn record_received(&mut self, now: Timestamp, address: IpAddr, bytes: usize, key_id: u8) {
        let state = self.state_mut(now, address);
        let ReplyAllowance { datagrams, bytes: credit_bytes } = state.reply_allowance;
        state.reply_allowance = ReplyAllowance {
            datagrams: (datagrams + 1).min(REPLY_ALLOWANCE_MAX.datagrams),
            bytes: (credit_bytes + bytes).min(REPLY_ALLOWANCE_MAX.bytes),
        };
        state.key_id = key_id;
    }

    /// Records that the address answered our hello.
    pub fn record_hello_reply(&mut self, now: Timestamp, address: IpAddr, key_id: u8) {
        let state = self.state_mut(now, address);
        state.reply_allowance = ReplyAllowance {
            datagrams: state.reply_allowance.datagrams.max(REPLY_ALLOWANCE_AFTER_HANDSHAKE.datagrams),
            bytes: state.reply_allowance.bytes.max(REPLY_ALLOWANCE_AFTER_HANDSHAKE.bytes),
        };
        state.key_id = key_id;
    }

    /// Whether a datagram of this size may be sent to the address. If so, it is charged.
    pub fn try_consume_allowance(&mut self, address: IpAddr, bytes: usize) -> bool {
        let Some(state) = self.0.get_mut(&address.to_canonical()) else { return false };
        let Some(datagrams) = state.reply_allowance.datagrams.checked_sub(1) else { return false };
        let Some(bytes) = state.reply_allowance.bytes.checked_sub(bytes) else { return false };

        state.reply_allowance = ReplyAllowance { datagrams, bytes };
        true
    }

    /// The key that the peer at this address holds.
    pub fn key_id(&self, address: IpAddr) -> Option<u8> {
        self.0.peek(&address.to_canonical()).map(|state| state.key_id)
    }

    fn state_mut(&mut self, now: Timestamp, address: IpAddr) -> &mut AddressState {
        self.0.get_or_insert_mut(address.to_canonical(), || AddressState {
            hello_rate_limit: TokenBucket::with_rate(now, HELLO_RATE),
            request_rate_limit: TokenBucket::with_rate(now, REQUEST_RATE),
            reply_allowance: ReplyAllowance::default(),
            key_id: 0,
        })
    }

    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.0.len()
    }
}
