//! The byte strings that are signed. Each has a domain separator, and variable-length fields have a length prefix.

use std::net::IpAddr;

use super::keys::{SessionKeys, is_valid_signature};
use crate::model::{HostMetadata, OriginProof, PublicKey, Suspicion};

/// Signs `metadata`, which must carry this session's public key.
pub fn sign_metadata(keys: &SessionKeys, metadata: &mut HostMetadata) {
    let bytes = metadata.signed.as_ref().map(|signature_info| metadata_bytes(metadata, signature_info));
    let signature = bytes.and_then(|bytes| keys.sign(&bytes));
    if let Some((signature_info, signature)) = metadata.signed.as_mut().zip(signature) {
        signature_info.signature = signature;
    }
}

/// Whether `signature_info`, taken from `metadata`, shows that the record comes from its owner.
#[must_use]
pub fn verify_metadata(metadata: &HostMetadata, signature_info: &OriginProof) -> bool {
    is_valid_signature(&signature_info.key, &metadata_bytes(metadata, signature_info), &signature_info.signature)
}

/// Signs a suspicion that this host raises.
pub fn sign_suspicion(keys: &SessionKeys, suspicion: &mut Suspicion) {
    suspicion.signature = keys.sign(&suspicion_bytes(suspicion)).map(Box::new);
}

/// Whether the owner of `key` raised the suspicion.
#[must_use]
pub fn verify_suspicion(suspicion: &Suspicion, key: &PublicKey) -> bool {
    suspicion
        .signature
        .as_ref()
        .is_some_and(|signature| is_valid_signature(key, &suspicion_bytes(suspicion), signature))
}

fn metadata_bytes(metadata: &HostMetadata, signature_info: &OriginProof) -> Vec<u8> {
    let mut bytes = b"peermon card 1".to_vec();
    bytes.extend(metadata.id.as_bytes());
    bytes.extend(metadata.version.incarnation.to_be_bytes());
    bytes.extend(metadata.version.sequence.to_be_bytes());
    bytes.extend(metadata.endpoint.port.to_be_bytes());
    bytes.extend(metadata.endpoint.salt.to_be_bytes());
    bytes.extend(metadata.session.get().to_be_bytes());
    bytes.extend(metadata.interval.as_hundredths().to_be_bytes());
    bytes.push(u8::from(metadata.collector));
    bytes.extend(signature_info.key);
    bytes.extend(signature_info.base.to_be_bytes());
    bytes.extend(signature_info.anchor);

    for part in [metadata.name.as_str().as_bytes(), &metadata.key_ids, &metadata.slow.0] {
        bytes.extend((part.len() as u64).to_be_bytes());
        bytes.extend(part);
    }
    for address in std::iter::once(&metadata.endpoint.address).chain(&metadata.more_addresses) {
        match address {
            IpAddr::V4(v4) => bytes.extend([&[4][..], &v4.octets()].concat()),
            IpAddr::V6(v6) => bytes.extend([&[6][..], &v6.octets()].concat()),
        }
    }
    bytes
}

fn suspicion_bytes(suspicion: &Suspicion) -> Vec<u8> {
    let mut bytes = b"peermon suspicion 1".to_vec();
    bytes.extend(suspicion.id.as_bytes());
    bytes.extend(suspicion.version.incarnation.to_be_bytes());
    bytes.extend(suspicion.version.sequence.to_be_bytes());
    bytes.extend(suspicion.by.as_bytes());
    bytes
}
