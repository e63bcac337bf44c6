//! The byte strings that are signed. Each has a domain separator, and variable-length fields have a length prefix.

use std::net::IpAddr;

use super::keys::{SessionKeys, has_signed};
use crate::model::{Card, PublicKey, Signed, Suspicion};

/// Signs `card`, which must carry this session's public key.
pub fn sign_card(keys: &SessionKeys, card: &mut Card) {
    let words = card.signed.as_ref().map(|signed| of_card(card, signed));
    let signature = words.and_then(|words| keys.sign(&words));
    if let Some((signed, signature)) = card.signed.as_mut().zip(signature) {
        signed.signature = signature;
    }
}

/// Whether `signed`, the proof on `card`, shows that the card comes from its owner.
#[must_use]
pub fn is_its_owners(card: &Card, signed: &Signed) -> bool {
    has_signed(&signed.key, &of_card(card, signed), &signed.signature)
}

/// Signs a suspicion that this host raises.
pub fn sign_suspicion(keys: &SessionKeys, suspicion: &mut Suspicion) {
    suspicion.signature = keys.sign(&of_suspicion(suspicion)).map(Box::new);
}

/// Whether the owner of `key` raised the suspicion.
#[must_use]
pub fn is_its_accusers(suspicion: &Suspicion, key: &PublicKey) -> bool {
    suspicion.signature.as_ref().is_some_and(|signature| has_signed(key, &of_suspicion(suspicion), signature))
}

fn of_card(card: &Card, signed: &Signed) -> Vec<u8> {
    let mut words = b"peermon card 1".to_vec();
    words.extend(card.id.as_bytes());
    words.extend(card.version.incarnation.to_be_bytes());
    words.extend(card.version.sequence.to_be_bytes());
    words.extend(card.endpoint.port.to_be_bytes());
    words.extend(card.endpoint.salt.to_be_bytes());
    words.extend(card.session.get().to_be_bytes());
    words.extend(card.interval.as_hundredths().to_be_bytes());
    words.push(u8::from(card.collector));
    words.extend(signed.key);
    words.extend(signed.base.to_be_bytes());
    words.extend(signed.anchor);
    for part in [card.name.as_str().as_bytes(), &card.key_ids, &card.slow.0] {
        words.extend((part.len() as u64).to_be_bytes());
        words.extend(part);
    }
    for address in std::iter::once(&card.endpoint.address).chain(&card.more_addresses) {
        match address {
            IpAddr::V4(v4) => words.extend([&[4][..], &v4.octets()].concat()),
            IpAddr::V6(v6) => words.extend([&[6][..], &v6.octets()].concat()),
        }
    }
    words
}

fn of_suspicion(suspicion: &Suspicion) -> Vec<u8> {
    let mut words = b"peermon suspicion 1".to_vec();
    words.extend(suspicion.id.as_bytes());
    words.extend(suspicion.version.incarnation.to_be_bytes());
    words.extend(suspicion.version.sequence.to_be_bytes());
    words.extend(suspicion.by.as_bytes());
    words
}
