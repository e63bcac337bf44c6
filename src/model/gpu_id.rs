//! Ids of physical GPUs, by which separate peermon networks on one machine lock a GPU so that only one of them grants
//! it.
//!
//! A GPU's *slot*, its position in a daemon's list, can differ between the networks. An id is therefore the hash of a
//! name such as the GPU's UUID or PCI address.

use serde::{Deserialize, Serialize};

use super::{Claim, OptionalFacts};

/// The fact in which the sensor sends the ids to its daemon. It is never gossiped.
const FACT_NUMBER: u32 = 63;

/// A slot and a hash.
const ENCODED_LEN: usize = 9;

/// Two for each of 16 slots.
const IDS_MAX: usize = 32;

/// One name of a GPU. A GPU has several, because not every process can learn each of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GpuId {
    /// The GPU's slot on this host.
    pub slot: u8,
    /// The hash of the name.
    pub hash: u64,
}

impl GpuId {
    /// The GPU's bit in a reservation.
    #[must_use]
    pub fn mask(self) -> u32 {
        1 << self.slot
    }

    /// Encodes a list.
    #[must_use]
    pub fn encode_all(ids: &[Self]) -> Vec<u8> {
        ids.iter().take(IDS_MAX).flat_map(|id| [id.slot].into_iter().chain(id.hash.to_be_bytes())).collect()
    }

    /// Returns `None` unless `bytes` is a result of [`GpuId::encode_all`].
    #[must_use]
    pub fn decode_all(bytes: &[u8]) -> Option<Vec<Self>> {
        let (entries, []) = bytes.as_chunks::<ENCODED_LEN>() else { return None };
        if entries.len() > IDS_MAX {
            return None;
        }

        let decode = |&[slot, hash @ ..]: &[u8; ENCODED_LEN]| {
            // GPUs have bits 0 to 15 of a reservation's mask, below the bit `JOB_SLOT`, so a slot must be less than 16.
            (u32::from(slot) < Claim::JOB_SLOT.ilog2()).then_some(Self { slot, hash: u64::from_be_bytes(hash) })
        };
        entries.iter().map(decode).collect()
    }

    /// Adds `ids` to a sensor reading.
    pub fn add_to_sensor_facts(ids: &[Self], reading: &mut OptionalFacts) {
        if !ids.is_empty() {
            reading.put(FACT_NUMBER, &Self::encode_all(ids));
        }
    }

    /// The ids in a sensor reading.
    #[must_use]
    pub fn from_sensor_facts(reading: &OptionalFacts) -> Vec<Self> {
        reading.get(FACT_NUMBER).and_then(Self::decode_all).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_id_lists_are_rejected() {
        let ids = vec![GpuId { slot: 0, hash: 1 }, GpuId { slot: 15, hash: u64::MAX }];
        let bytes = GpuId::encode_all(&ids);
        assert_eq!(GpuId::decode_all(&bytes), Some(ids));
        for invalid in [bytes[1..].to_vec(), GpuId::encode_all(&[GpuId { slot: 16, hash: 1 }]), bytes.repeat(17)] {
            assert_eq!(GpuId::decode_all(&invalid), None);
        }
    }
}
