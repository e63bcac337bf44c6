//! Rate and amplification limits for addresses that do not belong to a known member.

use std::net::IpAddr;
use std::time::Duration;

use super::budget::{Rate, TokenBucket};
use super::lru::Recent;
use crate::model::Timestamp;
use crate::wire::limits::DATAGRAM_MAX;

/// Maximum addresses tracked, enough for a mass join of a large network. An evicted address gets fresh budgets, but
/// must send again before anything is sent to it.
pub(super) const ADDRESSES_MAX: usize = 4_096;

/// The hello rate per address: eight hosts, each sending one a second with each of four keys. The burst is twice that.
const HELLOS: Rate = Rate { burst: 64, pause: Duration::from_micros(31_250) };

/// The rate per address for non-members and for members that have not completed a handshake. A host is in that state
/// only for the few datagrams until its card arrives and its address responds.
const QUESTIONS: Rate = Rate { burst: 128, pause: Duration::from_micros(15_625) };

/// The maximum credit of an address.
const CREDIT_MAX: Credit = Credit { datagrams: 128, bytes: 64 << 10 };

/// The credit of an address that answered our hello: enough for our card, our digest and one request. The welcome
/// proves that the peer receives traffic there and wants it.
const WELCOME_CREDIT: Credit = Credit { datagrams: 4, bytes: 2 * DATAGRAM_MAX };

/// The addresses from which a non-member's datagram was decrypted.
#[derive(Clone, Debug)]
pub(super) struct Addresses(Recent<IpAddr, AddressState>);

/// Traffic received and not yet answered. Both datagrams and bytes are counted, so that no reply exceeds its request
/// whatever headers the network adds.
#[derive(Clone, Copy, Debug, Default)]
struct Credit {
    datagrams: usize,
    /// Payload bytes.
    bytes: usize,
}

#[derive(Clone, Copy, Debug)]
struct AddressState {
    hellos: TokenBucket,
    questions: TokenBucket,
    credit: Credit,
    /// The id of the key that decrypted the last datagram, which the peer therefore holds.
    key_id: u8,
}

impl Addresses {
    pub fn new() -> Self {
        Self(Recent::new(ADDRESSES_MAX))
    }

    /// Whether a hello from this address may be answered.
    pub fn take_hello(&mut self, now: Timestamp, address: IpAddr) -> bool {
        self.place(now, address).hellos.take(now, HELLOS)
    }

    /// Whether a datagram from a non-member at this address may be accepted.
    pub fn take_question(&mut self, now: Timestamp, address: IpAddr) -> bool {
        self.place(now, address).questions.take(now, QUESTIONS)
    }

    /// Credits the address with one datagram of this size from a non-member.
    pub fn receive(&mut self, now: Timestamp, address: IpAddr, bytes: usize, key_id: u8) {
        let place = self.place(now, address);
        let Credit { datagrams, bytes: saved } = place.credit;
        place.credit = Credit {
            datagrams: (datagrams + 1).min(CREDIT_MAX.datagrams),
            bytes: (saved + bytes).min(CREDIT_MAX.bytes),
        };
        place.key_id = key_id;
    }

    /// Records that the address answered our hello.
    pub fn welcome(&mut self, now: Timestamp, address: IpAddr, key_id: u8) {
        let place = self.place(now, address);
        place.credit = Credit {
            datagrams: place.credit.datagrams.max(WELCOME_CREDIT.datagrams),
            bytes: place.credit.bytes.max(WELCOME_CREDIT.bytes),
        };
        place.key_id = key_id;
    }

    /// Whether a datagram of this size may be sent to the address. If so, it is charged.
    pub fn spend(&mut self, address: IpAddr, bytes: usize) -> bool {
        let Some(place) = self.0.touch(address.to_canonical()) else { return false };
        let Credit { datagrams, bytes: saved } = place.credit;
        let (Some(datagrams), Some(bytes)) = (datagrams.checked_sub(1), saved.checked_sub(bytes)) else { return false };
        place.credit = Credit { datagrams, bytes };
        true
    }

    /// The key that the peer at this address holds.
    pub fn key_id(&self, address: IpAddr) -> Option<u8> {
        self.0.get(address.to_canonical()).map(|place| place.key_id)
    }

    fn place(&mut self, now: Timestamp, address: IpAddr) -> &mut AddressState {
        let address = address.to_canonical();
        if self.0.get(address).is_none() {
            let new = AddressState {
                hellos: TokenBucket::full(now, HELLOS),
                questions: TokenBucket::full(now, QUESTIONS),
                credit: Credit::default(),
                key_id: 0,
            };
            self.0.insert(address, new);
        }
        self.0.touch(address).expect("inserted above")
    }

    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.0.len()
    }
}
